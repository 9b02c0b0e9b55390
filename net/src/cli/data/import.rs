//! `holdfast kv import-etcd`. It writes through etcd's JSON gateway, because `/v1` accepts only smaller keys and values.

use super::super::ask::{Ask, ask, ask_identified, expect_success};
use super::super::{ClientArgs, Failure, print_line};
use super::etcd_dump::{self, Item, Record};
use super::values::shown;
use base64ct::{Base64, Encoding};
use holdfast_env::{self as env, process};
use holdfast_fsm::mvcc::{KEY_MAX, OPS_MAX, REQUEST_BYTES_MAX, Rejection};
use holdfast_fsm::rules::KV_RESERVED;
use holdfast_node::stderr::say;
use hyper::Method;
use serde::Serialize;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use tokio::sync::{Semaphore, mpsc, oneshot};

/// The number of keys that are parsed ahead of the writes.
const READ_AHEAD: usize = 16;
const SOURCE: &str = r#"the output of `etcdctl get "" --prefix -w json`"#;

#[derive(clap::Args)]
pub(in super::super) struct ImportArgs {
    /// File with the output of etcdctl; - reads standard input
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Replace the values of keys that already exist [default: keep them]
    #[arg(long)]
    overwrite: bool,
    /// Copy keys that have a lease as permanent keys [default: skip them, since nobody would release such a lock]
    #[arg(long)]
    include_leased: bool,
    /// Count the keys that would be imported, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Fail if revisions cannot continue above those of etcd. This is the default
    #[arg(long = "strict")]
    _strict: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// The number of keys with each outcome.
#[derive(Default, Serialize)]
struct Counts {
    imported: usize,
    existing: usize,
    leased: usize,
    rejected: usize,
}

pub(super) async fn import(args: &ImportArgs) -> Result<(), Failure> {
    let mut counts = Counts::default();
    if let Err(mut failure) = copy(args, &mut counts).await {
        if counts.imported > 0 && !args.dry_run {
            failure.message += &format!(
                "; keys imported so far: {}; the command is safe to repeat",
                counts.imported
            );
        }
        return Err(failure);
    }
    print_line(&if args.client.json {
        json!(counts).to_string()
    } else {
        summary(&counts, args.dry_run)
    });
    match counts.rejected {
        0 => Ok(()),
        count => Err(Failure::check(format!("{} could not be imported", keys(count)))),
    }
}

fn keys(count: usize) -> String {
    format!("{count} key{}", if count == 1 { "" } else { "s" })
}

fn summary(counts: &Counts, dry_run: bool) -> String {
    let (imported, skipped) =
        if dry_run { ("would import", "would skip") } else { ("imported", "skipped") };
    let mut text = format!("{imported} {}", keys(counts.imported));
    for (count, why) in [
        (counts.existing, "that already existed (see --overwrite)"),
        (counts.leased, "with a lease (see --include-leased)"),
    ] {
        if count > 0 {
            text += &format!("\n{skipped} {} {why}", keys(count));
        }
    }
    text
}

async fn copy(args: &ImportArgs, counts: &mut Counts) -> Result<(), Failure> {
    // An empty transaction checks the endpoint before anything is written to it.
    let mut revision = write(args, &[], counts).await?;
    let file = args.file.clone();
    // A simulated thread must not block, so it reads everything at once.
    let read_ahead = if env::has_threads() { READ_AHEAD } else { Semaphore::MAX_PERMITS };
    let (sender, mut records) = mpsc::channel(read_ahead);
    let (report, outcome) = oneshot::channel();
    // Unlike a blocking task, a thread that waits for input does not delay the exit after a failed write.
    env::thread("holdfast-input", move || async move { drop(report.send(read(&file, &sender))) })
        .map_err(|e| Failure::environment(format!("cannot start a thread: {e}")))?;
    let (mut batch, mut bytes, mut has_values) = (Vec::<Record>::new(), 0, false);
    while let Some(item) = records.recv().await {
        let record = match item {
            Item::Key(record) => record,
            Item::Revision(last) => {
                if last > revision && !args.dry_run {
                    skip_revisions(args, last).await?;
                    revision = last;
                }
                continue;
            }
        };
        has_values |= !record.value.is_empty();
        // A comparison repeats the key.
        let size = record.value.len() + record.key.len() * if args.overwrite { 1 } else { 2 };
        if record.is_leased && !args.include_leased {
            counts.leased += 1;
        } else if let Some(why) = rejection(&record.key, size) {
            say(format_args!("cannot import {:.200}: {why}", shown(&record.key, false)));
            counts.rejected += 1;
        } else {
            // A nested transaction counts as one more operation. Pages of a dump may overlap.
            let is_full = batch.len() == OPS_MAX - 1 || bytes + size > REQUEST_BYTES_MAX;
            if is_full || batch.iter().any(|earlier| earlier.key == record.key) {
                write(args, &std::mem::take(&mut batch), counts).await?;
                bytes = 0;
            }
            bytes += size;
            batch.push(record);
        }
    }
    outcome.await.expect("the reader reports its end unless it panics")?;
    write(args, &batch, counts).await?;
    if counts.imported > 0 && !has_values {
        say(format_args!(
            "all values are empty; if etcdctl had --keys-only, run it without, and import with --overwrite"
        ));
    }
    Ok(())
}

/// That takes an administrator, and every member must support it. Otherwise the import must fail, because a watch that
/// resumed at a revision of etcd would miss every write below it.
async fn skip_revisions(args: &ImportArgs, last: u64) -> Result<(), Failure> {
    let path = format!("/v1/cluster/etcd?after_revision={last}");
    let request = Ask { method: Method::POST, path: &path, body: bytes::Bytes::new() };
    let Err(mut failure) = ask(&args.client, request).await.and_then(expect_success) else {
        return Ok(());
    };
    failure.message = format!("revisions cannot continue above {last}: {}", failure.message);
    if failure.status == 1 {
        failure.message += "; run the import as an administrator, after all members are upgraded";
    }
    Err(failure)
}

fn read(file: &Path, records: &mpsc::Sender<Item>) -> Result<(), Failure> {
    let is_stdin = file == Path::new("-");
    let name = if is_stdin { "standard input".into() } else { file.to_string_lossy() };
    let unreadable = |e: io::Error| Failure::environment(format!("cannot read {name}: {e}"));
    let input: Box<dyn Read> = match is_stdin {
        true if process::is_terminal(&io::stdin()) => {
            return Err(Failure::usage(format!("give a file or a pipe with {SOURCE}")));
        }
        true => process::stdin(),
        false => Box::new(File::open(file).map_err(unreadable)?),
    };
    let result = etcd_dump::read(input, |it| records.blocking_send(it).is_ok());
    result.map_err(|e| match e {
        e if e.is_io() => unreadable(e.into()),
        e if e.is_eof() => {
            Failure::check(format!("{name} is empty or truncated; check that etcdctl succeeded"))
        }
        e => Failure::check(format!("{name} is not {SOURCE}: {e}")),
    })
}

fn rejection(key: &[u8], size: usize) -> Option<Rejection> {
    match key.len() {
        0 => Some(Rejection::EmptyKey),
        _ if key.starts_with(KV_RESERVED) => Some(Rejection::ReservedKey),
        1..=KEY_MAX => (size > REQUEST_BYTES_MAX).then_some(Rejection::RequestTooLarge),
        _ => Some(Rejection::KeyTooLong),
    }
}

/// Writes the keys in one transaction, with a nested one for each key. Returns the revision.
async fn write(args: &ImportArgs, batch: &[Record], counts: &mut Counts) -> Result<u64, Failure> {
    let operation = |record: &Record| {
        let [key, value] = [&record.key, &record.value].map(|bytes| Base64::encode_string(bytes));
        let put = (!args.dry_run).then(|| json!({ "request_put": { "key": key, "value": value } }));
        let mut txn = json!({ "success": put.as_slice() });
        if !args.overwrite {
            txn["compare"] = json!([{ "key": key, "target": "CREATE", "create_revision": 0 }]);
        }
        json!({ "request_txn": txn })
    };
    let body = json!({ "success": batch.iter().map(operation).collect::<Value>() });
    let request = Ask { method: Method::POST, path: "/v3/kv/txn", body: body.to_string().into() };
    let (answer, cluster) = ask_identified(&args.client, request).await?;
    // etcd accepts the same request.
    if cluster.is_none() {
        return Err(Failure::usage(
            "the endpoint is not a Holdfast node; --endpoint names the target of the import",
        ));
    }
    let response = expect_success(answer)?.json();
    let results = response["responses"].as_array().map_or(&[][..], Vec::as_slice);
    if results.len() != batch.len() {
        return Err(Failure::environment(
            "unexpected response to a transaction; check the endpoint",
        ));
    }
    let imported = results.iter().filter(|it| it["response_txn"]["succeeded"] == true).count();
    counts.imported += imported;
    counts.existing += batch.len() - imported;
    Ok(etcd_dump::revision(&response["header"]).unwrap_or(0))
}
