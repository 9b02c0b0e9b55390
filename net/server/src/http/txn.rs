//! `/v1/txn`: compares and changes several keys atomically.

use super::ApiError;
use super::batch::large_json;
use super::kv::{DeleteQuery, hex_unless_text, value_of};
use super::once::Idempotent;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use bytes::Bytes;
use holdfast_fsm::transaction::{
    Compare, Operation, Outcome, PARTS_MAX, Transaction, TransactionRule,
};
use holdfast_node::error::Error;
use holdfast_service::Service;
use holdfast_service::transactions::{Executed, broken};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Largest body.
const BODY_MAX: usize = 1 << 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Txn {
    /// The comparisons that select the branch.
    #[serde(default)]
    compare: Vec<Comparison>,
    /// The operations to apply if all comparisons are true.
    #[serde(default)]
    then: Vec<Step>,
    /// The operations to apply otherwise.
    #[serde(default, rename = "else")]
    otherwise: Vec<Step>,
}

/// One condition on a key, or the incarnation that a topic must have.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Comparison {
    key: Option<String>,
    /// The value equals this text.
    value: Option<String>,
    /// The value equals these bytes, in hexadecimal.
    value_hex: Option<String>,
    /// The key does not exist.
    #[serde(default)]
    absent: bool,
    /// The key exists.
    #[serde(default)]
    exists: bool,
    /// The key was last written at this index.
    modified: Option<u64>,
    topic: Option<String>,
    incarnation: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Deed")]
enum Step {
    Put(Put),
    Delete(Named),
    Get(Named),
    /// Restart the TTL of a key, without changing its value.
    Renew(Renew),
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Put {
    key: String,
    value: Option<String>,
    value_hex: Option<String>,
    /// The time to live, in milliseconds. Without it the key never expires.
    ttl_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Named {
    key: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Renew {
    key: String,
    ttl_ms: u64,
}

impl Comparison {
    fn read(self) -> Result<Compare, Error> {
        let wrong = || {
            Error::invalid(
                "compare a key with one of value, value_hex, absent, exists and modified, or a topic with its \
                 incarnation",
            )
        };
        let has_value = self.value.is_some() || self.value_hex.is_some();
        let wanted = [has_value, self.absent, self.exists, self.modified.is_some()];
        let compares = wanted.into_iter().filter(|wanted| *wanted).count();
        match (self.key, self.topic, self.incarnation) {
            (None, Some(name), Some(incarnation)) if compares == 0 => {
                Ok(Compare::Topic { name, incarnation })
            }
            (Some(key), None, None) if compares == 1 => {
                let key = Bytes::from(key);
                Ok(match self.modified {
                    Some(index) => Compare::Modified { key, index },
                    None if self.absent => Compare::Absent { key },
                    None if self.exists => Compare::Exists { key },
                    None => Compare::Value { key, value: value_of(self.value, self.value_hex)? },
                })
            }
            _ => Err(wrong()),
        }
    }
}

impl Step {
    fn read(self) -> Result<Operation, Error> {
        Ok(match self {
            Self::Put(Put { key, value, value_hex, ttl_ms }) => {
                let value = value_of(value, value_hex)?;
                Operation::Put { key: key.into(), value, ttl_ms }
            }
            Self::Delete(Named { key }) => Operation::Delete { key: key.into() },
            Self::Get(Named { key }) => Operation::Get { key: key.into() },
            Self::Renew(Renew { key, ttl_ms }) => Operation::Renew { key: key.into(), ttl_ms },
        })
    }
}

/// Reads the parts of a list, and names the one that is wrong.
fn parts<T, U>(
    what: &str,
    parts: Vec<T>,
    read: impl Fn(T) -> Result<U, Error>,
    check: impl Fn(&U) -> Result<(), TransactionRule>,
) -> Result<Vec<U>, Error> {
    let one = |(position, part)| {
        let part = read(part).and_then(|part| check(&part).map_err(broken).map(|()| part));
        part.map_err(|e| e.of_part(what, position))
    };
    parts.into_iter().enumerate().map(one).collect()
}

impl Txn {
    fn read(self) -> Result<Transaction, Error> {
        // Check this before parsing the parts.
        if self.compare.len() + self.then.len() + self.otherwise.len() > PARTS_MAX {
            return Err(broken(TransactionRule::Parts));
        }
        let operations =
            |what, deeds: Vec<Step>| parts(what, deeds, Step::read, Operation::validate);
        Ok(Transaction {
            compare: parts("compare", self.compare, Comparison::read, Compare::validate)?,
            then: operations("then", self.then)?,
            otherwise: operations("else", self.otherwise)?,
        })
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Transacted {
    /// The branch that was executed.
    branch: Branch,
    /// The index of the entry that executed the transaction.
    index: u64,
    /// One for each operation of the branch, in request order.
    results: Vec<OperationResult>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Branch {
    Then,
    Else,
}

/// The result of one operation. Which fields are present depends on the operation.
#[derive(Default, Serialize, JsonSchema)]
struct OperationResult {
    /// Set by a get if the key does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    absent: Option<bool>,
    /// Set by a get in a retried request: the length of a value that was too large to store for retries.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    /// Set by a delete: false if the key did not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    key: String,
    /// Set by a get: the index of the entry that wrote the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    modified: Option<u64>,
    /// Set by a renewal: false if the key did not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    renewed: Option<bool>,
    /// Set by a put.
    #[serde(skip_serializing_if = "Option::is_none")]
    stored: Option<bool>,
    /// Set by a get.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// Set by a get if the value is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
}

pub(super) async fn txn(
    State(service): State<Service>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
    Idempotent(cx): Idempotent,
    body: Body,
) -> Result<Json<Transacted>, ApiError> {
    let cx = cx.with_timeout(query?.timeout_ms);
    let (_room, body) = large_json(&service, body, BODY_MAX).await?;
    let wrong = |why: &dyn fmt::Display| {
        let form = r#"{"compare": [...], "then": [...], "else": [...]}"#;
        ApiError::invalid(format!("the body must be {form}: {why}"))
    };
    // Serde would also accept an array of the fields in order.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(wrong(&"it is not an object"));
    }
    let asked: Txn = serde_json::from_slice(&body).map_err(|e| wrong(&e))?;
    let transaction = asked.read()?;
    let Executed { at, succeeded, outcomes } = service.transact(&cx, &transaction).await?;
    let (branch, operations) = match succeeded {
        true => (Branch::Then, &transaction.then),
        false => (Branch::Else, &transaction.otherwise),
    };
    let results = operations.iter().zip(outcomes).map(result_of).collect();
    Ok(Json(Transacted { branch, index: at.index.0, results }))
}

fn result_of((operation, outcome): (&Operation, Outcome)) -> OperationResult {
    let key = String::from_utf8_lossy(operation.key()).into_owned();
    let mut result = OperationResult { key, ..OperationResult::default() };
    let existed = !matches!(outcome, Outcome::Missing);
    match (operation, outcome) {
        (_, Outcome::Value { modified, value }) => {
            result.modified = Some(modified);
            result.value = std::str::from_utf8(&value).ok().map(str::to_owned);
            result.value_hex = hex_unless_text(&value);
        }
        (_, Outcome::Large { modified, bytes }) => {
            (result.modified, result.bytes) = (Some(modified), Some(bytes));
        }
        (Operation::Put { .. }, _) => result.stored = Some(true),
        (Operation::Delete { .. }, _) => result.deleted = Some(existed),
        (Operation::Get { .. }, _) => result.absent = Some(true),
        (Operation::Renew { .. }, _) => result.renewed = Some(existed),
    }
    result
}
