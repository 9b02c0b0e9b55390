//! The `--prefix` flag.

use super::super::ask::{Ask, ask, expect_success};
use super::super::listing::Listing;
use super::super::{ClientArgs, Failure, print_line};
use super::{ReadArgs, list_keys, shown};
use bytes::Bytes;
use holdfast_fsm::rules::KV_RESERVED;
use holdfast_node::client::escape;
use holdfast_server::http::unhex;
use hyper::Method;
use serde_json::{Value, json};

/// The prefix of a listing or a watch.
#[derive(clap::Args)]
pub(in crate::cli) struct PrefixArgs {
    /// Only names that start with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    pub(super) prefix: String,
    /// Optional, because the argument is always a prefix
    #[arg(long = "prefix")]
    _prefix_flag: bool,
}

impl PrefixArgs {
    /// True if the name of a row has the prefix, for routes that cannot filter.
    pub(in crate::cli) fn selects(&self, row: &Value) -> bool {
        row["name"].as_str().unwrap_or_default().starts_with(&self.prefix)
    }
}

/// Prints one line for each key.
pub(super) async fn get(prefix: &str, client: &ClientArgs, read: &ReadArgs) -> Result<(), Failure> {
    let path = format!("/v1/kv?prefix={}&values=true", escape(prefix));
    for row in Listing::fetch(client, read, &path).await?.rows()? {
        let row = row?;
        print_line(&if client.json { row.to_string() } else { line(&row)? });
    }
    Ok(())
}

/// The key or value of a listed row as printable text.
pub(super) fn field(row: &Value, name: &str) -> Option<String> {
    let exact = row[format!("{name}_hex")].as_str().and_then(unhex);
    let bytes = exact.as_deref().or(row[name].as_str().map(str::as_bytes));
    bytes.map(|bytes| shown(bytes, false))
}

fn line(row: &Value) -> Result<String, Failure> {
    let field = |name| field(row, name).ok_or_else(|| unexpected(row));
    Ok(format!("{}\t{}", field("key")?, field("value")?))
}

/// Lists the keys that [`delete`] would delete.
pub(super) async fn preview_delete(prefix: &str, client: &ClientArgs) -> Result<(), Failure> {
    if prefix.is_empty() || prefix.as_bytes().starts_with(KV_RESERVED) {
        return Err(Failure::check("the prefix of a deletion must not be empty or reserved"));
    }
    list_keys(prefix, false, client, &ReadArgs::NEWEST).await
}

/// Deletes batch after batch until no key is left.
pub(super) async fn delete(prefix: &str, client: &ClientArgs) -> Result<(), Failure> {
    let (path, mut deleted) = (format!("/v1/kv?prefix={}", escape(prefix)), 0);
    let index = loop {
        let request = Ask { method: Method::DELETE, path: &path, body: Bytes::new() };
        let answer = ask(client, request).await.and_then(expect_success);
        let batch = answer.map_err(|failure| interrupted(failure, deleted))?.json();
        deleted += batch["deleted"].as_u64().ok_or_else(|| unexpected(&batch))?;
        if batch["more"] != true {
            break batch["index"].clone();
        }
    };
    let keys = if deleted == 1 { "key" } else { "keys" };
    print_line(&match client.json {
        true => json!({ "prefix": prefix, "deleted": deleted, "index": index }).to_string(),
        false => {
            format!("deleted {deleted} {keys} with the prefix {}", shown(prefix.as_bytes(), false))
        }
    });
    Ok(())
}

/// Adds to a failure that earlier batches stay deleted.
fn interrupted(mut failure: Failure, deleted: u64) -> Failure {
    if deleted == 0 {
        return failure;
    }
    failure.message += &format!("; {deleted} keys were deleted before that: repeat the command");
    let mut answer = failure.json();
    answer["deleted"] = deleted.into();
    failure.with(answer)
}

fn unexpected(response: &Value) -> Failure {
    let text = shown(response.to_string().as_bytes(), false);
    Failure::environment(format!("unexpected response {text:.200}; check the endpoint"))
}
