//! Sends the transactions of the lock protocol over HTTP.

use super::super::ask::{Ask, ask, ask_quietly, expect_success};
use super::super::{ClientArgs, Failure};
use bytes::Bytes;
use holdfast_client::locking::{Purpose, Transport};
use holdfast_client::{Compare, Operation, Outcome, Transacted, Transaction};
use holdfast_host::clock;
use holdfast_server::http::hex;
use hyper::Method;
use serde_json::{Value, json};
use std::time::Duration;

/// Timeout of a release, in seconds. If it fails, the lock expires.
const RELEASE_TIMEOUT: f64 = 2.0;
/// Timeout of a renewal, in seconds. It is long because the protocol sends another renewal beside
/// a slow one, and cancels both at its own deadline.
const RENEW_TIMEOUT: f64 = 300.0;

#[derive(Clone)]
pub(super) struct Http(pub(super) ClientArgs);

impl Transport for Http {
    type Error = Failure;

    fn now(&self) -> Duration {
        Duration::from_micros(clock::now())
    }

    async fn send(
        &self,
        transaction: Transaction,
        purpose: Purpose,
    ) -> Result<Transacted, Failure> {
        let body = json!({
            "compare": transaction.compare.iter().map(comparison).collect::<Value>(),
            "then": transaction.then.iter().map(operation).collect::<Value>(),
            "else": transaction.otherwise.iter().map(operation).collect::<Value>(),
        });
        let request = Ask { method: Method::POST, path: "/v1/txn", body: body.to_string().into() };
        let within = |timeout| ClientArgs { timeout, ..self.0.clone() };
        // Concurrent requests of one process start at different endpoints.
        let answer = match purpose {
            Purpose::Acquire => ask(&self.0, request).await,
            Purpose::Renew { .. } => ask_quietly(&within(RENEW_TIMEOUT), request).await,
            Purpose::Release => ask_quietly(&within(RELEASE_TIMEOUT), request).await,
        };
        result(&expect_success(answer?)?.json())
            .ok_or_else(|| Failure::environment("the response is not that of a transaction"))
    }
}

fn comparison(compare: &Compare) -> Value {
    let text = String::from_utf8_lossy;
    match compare {
        Compare::Value { key, value } => json!({ "key": text(key), "value_hex": hex(value) }),
        Compare::Absent { key } => json!({ "key": text(key), "absent": true }),
        Compare::Exists { key } => json!({ "key": text(key), "exists": true }),
        Compare::Modified { key, index } => json!({ "key": text(key), "modified": index }),
        Compare::Topic { name, incarnation } => {
            json!({ "topic": name, "incarnation": incarnation })
        }
    }
}

fn operation(operation: &Operation) -> Value {
    let key = String::from_utf8_lossy(operation.key());
    match operation {
        Operation::Put { value, ttl_ms, .. } => {
            json!({ "put": { "key": key, "value_hex": hex(value), "ttl_ms": ttl_ms } })
        }
        Operation::Delete { .. } => json!({ "delete": { "key": key } }),
        Operation::Get { .. } => json!({ "get": { "key": key } }),
        Operation::Renew { ttl_ms, .. } => json!({ "renew": { "key": key, "ttl_ms": ttl_ms } }),
    }
}

/// Of the outcomes, the protocol needs only the text values that were read.
fn result(response: &Value) -> Option<Transacted> {
    let value = |result: &Value| {
        let value = Bytes::from(result["value"].as_str()?.to_owned());
        Some(Outcome::Value { modified: result["modified"].as_u64()?, value })
    };
    Some(Transacted {
        index: response["index"].as_u64()?,
        succeeded: response["branch"].as_str()? == "then",
        outcomes: response["results"].as_array()?.iter().filter_map(value).collect(),
    })
}
