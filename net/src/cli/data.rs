//! `holdfast topic` and `holdfast kv`.

mod alter;
mod child;
mod etcd_dump;
mod import;
mod key;
mod prefix;
mod txn;
mod values;

use super::ask::{Ask, ask, ask_if, expect_success};
use super::credentials::LocalArgs;
use super::listing::{Layout, Listing};
use super::show::table;
use super::watch::watch;
use super::{ClientArgs, Failure, print_line};
use alter::{AlterArgs, MoreArgs};
pub(super) use alter::{Kept, kept, time};
use bytes::Bytes;
use child::ChildArgs;
use clap::Subcommand;
use holdfast_fsm::Rule;
use holdfast_fsm::rules::KV_RESERVED;
use holdfast_node::client::{Answer, escape};
use holdfast_node::config::duration;
use holdfast_server::http::{MODIFIED, TTL, asks_for_reserved};
use hyper::Method;
use hyper::header::HeaderValue;
use import::ImportArgs;
use key::KeyArgs;
pub(super) use prefix::PrefixArgs;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;
use txn::txn;
use values::ValueArgs;
pub(super) use values::{print_value, shown};

#[derive(Subcommand)]
pub(super) enum TopicCommand {
    /// Create a topic
    ///
    /// Waits briefly for the partitions to be assigned, up to 1.5 seconds with --json.
    #[command(verbatim_doc_comment)]
    Create {
        /// Name of the topic
        name: String,
        /// Number of partitions
        #[arg(long, default_value_t = 1, allow_negative_numbers = true)]
        partitions: u32,
        /// Retention time of records; a bare number is milliseconds
        #[arg(long, value_name = "TIME", allow_negative_numbers = true, value_parser = retention)]
        retention_ms: Option<u64>,
        /// How long records are kept, such as 7d or 12h [default: forever]
        #[arg(long, value_name = "TIME", value_parser = alter::time, conflicts_with = "retention_ms")]
        retention: Option<Kept>,
        #[command(flatten)]
        more: Box<MoreArgs>,
        #[command(flatten)]
        child: Box<ChildArgs>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Change the given settings of a topic atomically
    Alter(Box<AlterArgs>),
    /// List the topics
    List {
        #[command(flatten)]
        only: PrefixArgs,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Show one topic
    Describe {
        /// Name of the topic
        name: String,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Delete a topic
    Delete {
        /// Name of the topic
        name: String,
        /// Delete only this incarnation, as shown by `describe` and `create --json`
        #[arg(long)]
        incarnation: Option<u64>,
        #[command(flatten)]
        local: LocalArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Check with a quorum whether an incarnation was deleted. Exits with 0 if it was, 1 if it
    /// exists, and 3 if that is unknown
    ConfirmGone {
        /// The topic's name
        name: String,
        /// The incarnation, as `describe` and `create --json` show it
        #[arg(long, allow_negative_numbers = true)]
        incarnation: u64,
        #[command(flatten)]
        client: ClientArgs,
    },
}

impl TopicCommand {
    pub(super) fn client(&self) -> &ClientArgs {
        match self {
            Self::Create { client, .. }
            | Self::List { client, .. }
            | Self::Describe { client, .. }
            | Self::Delete { client, .. }
            | Self::ConfirmGone { client, .. } => client,
            Self::Alter(args) => &args.client,
        }
    }
}

impl KvCommand {
    pub(super) fn client(&self) -> &ClientArgs {
        match self {
            Self::List { client, .. }
            | Self::Get { client, .. }
            | Self::Put { client, .. }
            | Self::Cas { client, .. }
            | Self::Txn { client, .. }
            | Self::Delete { client, .. }
            | Self::Watch { client, .. } => client,
            Self::ImportEtcd(args) => &args.client,
        }
    }
}

#[derive(clap::Args)]
pub(super) struct ReadArgs {
    /// Read everything that was committed before the call, which needs a quorum. This is the default
    #[arg(long)]
    linearizable: bool,
    /// Read the state of one node, which needs no quorum and may be stale
    #[arg(long, conflicts_with_all = ["linearizable", "max_age"])]
    local: bool,
    /// Accept data that is at most this stale, such as 500ms or 2s; a bare number is milliseconds
    #[arg(long, value_name = "TIME", conflicts_with = "linearizable", value_parser = duration::millis)]
    max_age: Option<u64>,
}

impl ReadArgs {
    pub(super) const NEWEST: Self = Self { linearizable: true, local: false, max_age: None };
}

#[derive(Subcommand)]
pub(super) enum KvCommand {
    /// List the keys, with the size of each value
    ///
    /// Keys under `_holdfast/` are listed only if the prefix names them.
    #[command(verbatim_doc_comment)]
    List {
        #[command(flatten)]
        only: PrefixArgs,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Print the value of a key. Output to a file or pipe is byte-exact
    ///
    /// On a terminal, control characters are escaped and a newline is added. The JSON has the remaining TTL
    /// as `ttl_ms`, and the age of the read as `age_ms`.
    #[command(verbatim_doc_comment)]
    Get {
        #[command(flatten)]
        key: KeyArgs,
        /// Print every key that starts with KEY, a tab and its escaped value; with --json, one object per key with the
        /// exact value. Exits with 0 if none matches
        #[arg(long, conflicts_with = "hex")]
        prefix: bool,
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        read: ReadArgs,
    },
    /// Store a value
    #[command(alias = "set")]
    Put {
        /// The key
        key: String,
        #[command(flatten)]
        value: ValueArgs,
        /// Delete the key after this time, unless it is written again: 500ms, 30s, 5m, 1h, 7d [default: no TTL]
        #[arg(long, value_name = "TIME", value_parser = duration::parse)]
        ttl: Option<Duration>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Compare and set: store a value only if the key has the expected value
    Cas {
        /// The key
        key: String,
        #[command(flatten)]
        value: ValueArgs,
        /// The expected value; without this flag the key must not exist
        #[arg(long, allow_hyphen_values = true)]
        expected: Option<String>,
        /// The expected value in hexadecimal, as shown by `kv get --json`
        #[arg(long, value_name = "HEX", conflicts_with = "expected")]
        expected_hex: Option<String>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Compare and change several keys atomically
    ///
    /// Prints the branch that ran, the log index, and one line per operation. Exits with 0 for both
    /// branches.
    #[command(verbatim_doc_comment)]
    Txn {
        /// File with the transaction in JSON, as `POST /v1/txn` takes it; - reads standard input
        file: PathBuf,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Delete a key, or all keys with a prefix
    Delete {
        #[command(flatten)]
        key: KeyArgs,
        /// Delete every key that starts with KEY, in atomic batches of up to 128 keys. Exits with 0 if none matches. If
        /// it fails partway, run it again
        #[arg(long, conflicts_with = "hex")]
        prefix: bool,
        /// List the keys that would be deleted, and change nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Copy the keys of an etcd cluster, from the output of `etcdctl get "" --prefix -w json`
    ///
    /// Run `holdfast cluster etcd` and stop the writers first. Leases and users are not copied.
    /// New revisions continue above those of etcd, which needs an administrator.
    /// The import is not atomic; after an interruption, repeat it. etcdctl holds its whole response in
    /// memory, so copy a large store one prefix at a time, with --prefix.
    ///
    /// Exits with 1 if the cluster then differs from the dump: a key has another value, or the dump lacks
    /// it. Only --overwrite replaces a value, and only `--other-keys delete` deletes a key. Keys that have
    /// a lease in the cluster and are not in the dump are ignored.
    ///
    /// A key is skipped, with exit status 1, if it is under `_holdfast/`, is longer than 4 KiB, or exceeds
    /// 1.5 MiB with its value. Without --overwrite, the key counts twice towards that size.
    ///
    /// JSON fields: `imported`, `existing`, `different`, `leased`, `rejected`, `other` and `deleted`.
    #[command(verbatim_doc_comment)]
    ImportEtcd(ImportArgs),
    /// Print changes as they happen, until interrupted
    ///
    /// Prints one line per change with its log index, or with --json one object per entry, as `/v1/watch`
    /// does. Warns if you may read only part of the prefix.
    ///
    /// If its node stops, loses its quorum or is silent for 10 seconds, the watch resumes on another
    /// endpoint without missing a change. Exits with 3 if no node accepts it within --timeout, and with 1
    /// on `compacted`, `history_changed`, `forbidden` or `unauthorized`.
    #[command(verbatim_doc_comment)]
    Watch {
        #[command(flatten)]
        only: PrefixArgs,
        /// Start at the entry with this index instead of the next change
        #[arg(long, value_name = "INDEX")]
        from: Option<u64>,
        /// Resume after this position, as printed by --json; fails if the cluster was recovered or imported since
        #[arg(long, value_name = "POSITION", conflicts_with = "from")]
        after: Option<holdfast_client::watch::Position>,
        #[command(flatten)]
        client: ClientArgs,
    },
}

/// Kafka users may write -1 for unlimited retention, so that gets a specific error.
fn retention(text: &str) -> Result<u64, String> {
    let is_negative = text.parse::<f64>().is_ok_and(|number| number < 0.0);
    duration::millis(text).map_err(|e| match is_negative {
        true => Rule::TopicRetention.to_string(),
        false => e,
    })
}

/// The query parameter for the level of a read.
pub(super) fn level(read: &ReadArgs, joint: char) -> String {
    match read.max_age {
        Some(age) => format!("{joint}max_age_ms={age}"),
        None if read.local => format!("{joint}level=local"),
        None => format!("{joint}level=linearizable"),
    }
}

/// Prints the answer's JSON, or `text` for people.
pub(super) fn done(client: &ClientArgs, answer: &Answer, text: &str) {
    if client.json {
        print_line(&String::from_utf8_lossy(&answer.body));
    } else {
        print_line(text);
    }
}

pub(super) async fn topic(command: TopicCommand) -> Result<(), Failure> {
    match command {
        TopicCommand::Alter(args) => alter::alter(*args).await?,
        TopicCommand::Create { name, partitions, retention_ms, retention, more, child, client } => {
            let mut body = more.fields();
            body.insert("name".to_owned(), name.as_str().into());
            body.insert("partitions".to_owned(), partitions.into());
            body.extend(child.link().map(|link| ("link".to_owned(), link)));
            let kept = retention_ms.or(retention.and_then(|Kept(ms)| ms));
            body.extend(kept.map(|ms| ("retention_ms".to_owned(), ms.into())));
            // After a leader change, assigning owners takes a second. A program may need the
            // owners, but a person prefers a quick response.
            let within = if client.json { 1500 } else { 400 };
            let request = Ask {
                method: Method::POST,
                path: &format!("/v1/topics?owners_within_ms={within}"),
                body: Bytes::from(Value::from(body).to_string()),
            };
            let answer = expect_success(ask(&client, request).await?)?;
            let text = format!("created topic {name}{}", owners_text(&answer.json()));
            done(&client, &answer, &text);
        }
        TopicCommand::List { only, client, read } => {
            let topics = Listing::fetch(&client, &read, "/v1/topics").await?;
            topics.print(&client, "topics", &TOPICS, |topic| only.selects(topic))?;
        }
        TopicCommand::Describe { name, client, read } => {
            let path = format!("/v1/topics/{}{}", escape(&name), level(&read, '?'));
            let answer = expect_success(ask(&client, Ask::get(&path)).await?)?;
            let topic = answer.json();
            let text = [TOPICS.table_of(&topic), alter::said(&topic), owners_table(&topic)];
            done(&client, &answer, &text.concat());
        }
        TopicCommand::Delete { name, incarnation, client, .. } => {
            let path = format!("/v1/topics/{}", escape(&name));
            let request = Ask { method: Method::DELETE, path: &path, body: Bytes::new() };
            let tag = incarnation.map(|number| HeaderValue::try_from(format!("\"{number}-*\"")));
            let tag = tag.transpose().map_err(|e| Failure::usage(e.to_string()))?;
            let answer = expect_success(ask_if(&client, request, tag).await?)?;
            done(&client, &answer, &format!("deleted topic {name}"));
        }
        TopicCommand::ConfirmGone { name, incarnation, client } => {
            confirm_gone(&client, &name, incarnation).await?;
        }
    }
    Ok(())
}

async fn confirm_gone(client: &ClientArgs, name: &str, incarnation: u64) -> Result<(), Failure> {
    let body = json!({ "kind": "topic", "name": name, "incarnation": incarnation }).to_string();
    let request = Ask { method: Method::POST, path: "/v1/confirm", body: Bytes::from(body) };
    let answer = expect_success(ask(client, request).await?)?;
    let said = answer.json();
    let text = match said["verdict"].as_str() {
        Some("gone") => format!("gone: deleted by entry {}", said["deleted_at"]),
        Some("live") => "exists".to_owned(),
        _ => return Err(Failure::environment(format!("no verdict in {said}"))),
    };
    let text = format!(
        "topic {name} incarnation {incarnation}: {text} (leader {} of term {} at {})",
        said["leader"].as_str().unwrap_or("?"),
        said["term"],
        said["index"]
    );
    done(client, &answer, &text);
    if said["verdict"] == "live" {
        return Err(Failure::check(format!("topic {name} incarnation {incarnation} is not gone")));
    }
    Ok(())
}

/// A summary of the owners, printed after a new topic's name.
fn owners_text(topic: &Value) -> String {
    let owners = topic["owners"].as_array().cloned().unwrap_or_default();
    if owners.is_empty() {
        return "; no partition has an owner yet: `holdfast node list` shows who may get one"
            .to_owned();
    }
    let mut nodes: Vec<_> = owners.iter().filter_map(|owner| owner["node"].as_str()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    format!("; {} of {} partitions on {}", owners.len(), topic["partitions"], nodes.join(", "))
}

/// The owners, one a line.
fn owners_table(topic: &Value) -> String {
    let owners = topic["owners"].as_array().cloned().unwrap_or_default();
    if owners.is_empty() {
        return "\n\nno partition has an owner yet: `holdfast node list` shows who may get one"
            .to_owned();
    }
    let mut rows = vec![["PARTITION", "OWNER", "VOLUME", "MOVING TO"].map(str::to_owned).to_vec()];
    for owner in &owners {
        rows.push(vec![
            owner["partition"].to_string(),
            owner["node"].as_str().unwrap_or_default().to_owned(),
            owner["volume"].as_str().unwrap_or_default().to_owned(),
            owner["moving_to"].as_str().unwrap_or("-").to_owned(),
        ]);
    }
    format!("\n\n{}", table(&rows))
}

const TOPICS: Layout = Layout {
    heads: &["NAME", "PARTITIONS", "RETENTION", "VISIBILITY", "OWNER", "INCARNATION"],
    cells: |topic| {
        vec![
            topic["name"].as_str().unwrap_or_default().to_owned(),
            topic["partitions"].to_string(),
            alter::kept(&topic["retention_ms"]),
            topic["visibility"].as_str().unwrap_or("-").to_owned(),
            topic["owner"].as_str().unwrap_or("-").to_owned(),
            topic["incarnation"].to_string(),
        ]
    },
};

const KEYS: Layout = Layout {
    heads: &["KEY", "BYTES", "MODIFIED"],
    cells: |row| {
        let key = prefix::field(row, "key").unwrap_or_default();
        vec![key, row["bytes"].to_string(), row["modified"].to_string()]
    },
};

pub(super) async fn kv(command: KvCommand) -> Result<(), Failure> {
    match command {
        KvCommand::List { only, client, read } => {
            list_keys(&only.prefix, asks_for_reserved(only.prefix.as_bytes()), &client, &read).await
        }
        KvCommand::Get { key, prefix: true, client, read } => {
            prefix::get(&key.key, &client, &read).await
        }
        KvCommand::Get { key, prefix: false, client, read } => {
            get(&key.bytes()?, &client, &read).await
        }
        KvCommand::Watch { only, from, after, client } => {
            watch(&client, &only.prefix, from, after).await
        }
        KvCommand::ImportEtcd(args) => import::import(&args).await,
        KvCommand::Txn { file, client } => txn(&file, &client).await,
        KvCommand::Put { key, value, ttl, client } => {
            let ttl = ttl.map(|ttl| format!("?ttl_ms={}", ttl.as_millis())).unwrap_or_default();
            let path = format!("/v1/kv/{}{ttl}", escape(&key));
            put(&client, &path, &key, value.bytes()?).await
        }
        KvCommand::Cas { key, value, expected, expected_hex, client } => {
            let condition = match (expected, expected_hex) {
                (Some(text), _) => format!("expected={}", escape(&text)),
                (None, Some(digits)) => format!("expected_hex={}", escape(&digits)),
                (None, None) => "absent=true".to_owned(),
            };
            let path = format!("/v1/kv/{}?{condition}", escape(&key));
            put(&client, &path, &key, value.bytes()?).await
        }
        KvCommand::Delete { key, dry_run: true, prefix: false, client } => {
            preview_delete(&key.bytes()?, &client).await
        }
        KvCommand::Delete { key, dry_run: true, client, .. } => {
            prefix::preview_delete(&key.key, &client).await
        }
        KvCommand::Delete { key, prefix: true, client, .. } => {
            prefix::delete(&key.key, &client).await
        }
        KvCommand::Delete { key, prefix: false, client, .. } => {
            let key = key.bytes()?;
            let path = key::path(&key);
            let request = Ask { method: Method::DELETE, path: &path, body: Bytes::new() };
            let answer = expect_success(ask(&client, request).await?)?;
            done(&client, &answer, &format!("deleted key {}", shown(&key, false)));
            Ok(())
        }
    }
}

/// Checks that a key exists, without deleting it.
async fn preview_delete(key: &[u8], client: &ClientArgs) -> Result<(), Failure> {
    let path = key::path(key) + &level(&ReadArgs::NEWEST, '?');
    expect_success(ask(client, Ask::get(&path)).await?)?;
    print_line(&match client.json {
        true => json!({ "keys": [{ "key": String::from_utf8_lossy(key) }] }).to_string(),
        false => format!("would delete key {}", shown(key, false)),
    });
    Ok(())
}

async fn put(client: &ClientArgs, path: &str, key: &str, value: Bytes) -> Result<(), Failure> {
    let request = Ask { method: Method::PUT, path, body: value };
    let answer = expect_success(ask(client, request).await?)?;
    done(client, &answer, &format!("stored key {}", shown(key.as_bytes(), false)));
    Ok(())
}

async fn list_keys(
    prefix: &str,
    with_reserved: bool,
    client: &ClientArgs,
    read: &ReadArgs,
) -> Result<(), Failure> {
    let path = format!("/v1/kv?prefix={}", escape(prefix));
    let keys = Listing::fetch(client, read, &path).await?;
    // A node lists reserved keys for the prefix `_holdfast`, but a deletion of that prefix leaves them out.
    let is_reserved = |key: &str| key.as_bytes().starts_with(KV_RESERVED);
    keys.print(client, "keys", &KEYS, |row| {
        with_reserved || !row["key"].as_str().is_some_and(is_reserved)
    })
}

async fn get(key: &[u8], client: &ClientArgs, read: &ReadArgs) -> Result<(), Failure> {
    let path = key::path(key) + &level(read, '?');
    let answer = expect_success(ask(client, Ask::get(&path)).await?)?;
    if client.json {
        let text = std::str::from_utf8(&answer.body).ok();
        let hex = holdfast_node::hex::hex(&answer.body);
        let body = json!({
            "key": String::from_utf8_lossy(key),
            "value": text,
            "value_hex": hex,
            "modified": answer.number(MODIFIED),
            "ttl_ms": answer.number(TTL),
            "applied": answer.number(holdfast_server::http::APPLIED),
            "age_ms": answer.number(holdfast_server::http::AGE),
        });
        print_line(&body.to_string());
        return Ok(());
    }
    print_value(&answer.body);
    Ok(())
}
