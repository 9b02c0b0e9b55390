//! `holdfast kv txn`.

use super::super::ask::{Ask, ask, expect_success};
use super::super::{ClientArgs, Failure, input};
use super::{done, shown};
use bytes::Bytes;
use hyper::Method;
use serde_json::Value;
use std::path::Path;

/// Largest transaction, in bytes of JSON.
const MOST: usize = 1 << 20;

/// Sends a transaction, and prints the branch that ran and the result of each operation.
pub(super) async fn txn(file: &Path, client: &ClientArgs) -> Result<(), Failure> {
    let body = input::text(file, MOST)?;
    let request = Ask { method: Method::POST, path: "/v1/txn", body: Bytes::from(body) };
    let answer = expect_success(ask(client, request).await?)?;
    let said = answer.json();
    let mut text = format!("{} at {}", said["branch"].as_str().unwrap_or("?"), said["index"]);
    for result in said["results"].as_array().into_iter().flatten() {
        text.push('\n');
        text.push_str(&line(result));
    }
    done(client, &answer, &text);
    Ok(())
}

/// The result of an operation, with control characters escaped.
fn line(result: &Value) -> String {
    let text = |value: &Value| shown(value.as_str().unwrap_or_default().as_bytes(), false);
    let key = text(&result["key"]);
    let is = |what: &str| result[what].as_bool();
    match (is("stored"), is("deleted"), is("renewed")) {
        (Some(_), ..) => format!("stored {key}"),
        (_, Some(true), _) => format!("deleted {key}"),
        (.., Some(true)) => format!("renewed {key}"),
        _ if result["value"].is_string() => format!("{key} = {}", text(&result["value"])),
        _ if result["value_hex"].is_string() => {
            let digits = result["value_hex"].as_str().unwrap_or_default();
            format!("{key} has {} bytes of binary data", digits.len() / 2)
        }
        _ if result["bytes"].is_u64() => format!("{key} has {} bytes: read it", result["bytes"]),
        _ => format!("no key {key}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_result_is_a_line() {
        for (result, text) in [
            (json!({ "key": "a\n", "stored": true }), "stored a\\n"),
            (json!({ "key": "a", "deleted": true }), "deleted a"),
            (json!({ "key": "a", "deleted": false }), "no key a"),
            (json!({ "key": "a", "renewed": true }), "renewed a"),
            (json!({ "key": "a", "value": "x", "modified": 3 }), "a = x"),
            (
                json!({ "key": "a", "value_hex": "ff00", "modified": 3 }),
                "a has 2 bytes of binary data",
            ),
            (json!({ "key": "a", "bytes": 9, "modified": 3 }), "a has 9 bytes: read it"),
            (json!({ "key": "a", "absent": true }), "no key a"),
        ] {
            assert_eq!(line(&result), text, "{result}");
        }
    }
}
