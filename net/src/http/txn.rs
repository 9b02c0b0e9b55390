//! `/v1/txn`: several keys compared and changed at once, all of it or nothing.
//!
//! A value with a time to live is stored by the same kind of entry.

pub(super) mod binary;

use super::batch::large_json;
use super::guard::{Call, caller, permit};
use super::kv::{DeleteQuery, value_of};
use super::once::{IdempotencyKey, settled};
use super::{ApiError, hex, submit};
use crate::auth::caller::Caller;
use crate::auth::grants::{Access, Subject};
use crate::node::Node;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use bytes::Bytes;
use holdfast_consensus::LogId;
use holdfast_fsm::answer::CURRENT_VALUE_MAX;
use holdfast_fsm::transaction::{
    Compare, Operation, Outcome, PARTS_MAX, Repeated, Transaction, TransactionAnswer,
    TransactionRule,
};
use holdfast_fsm::{Answer, Command, Current, OnceAnswer};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::fmt;
use std::sync::Arc;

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
    then: Vec<Deed>,
    /// The operations to apply otherwise.
    #[serde(default, rename = "else")]
    otherwise: Vec<Deed>,
}

/// One condition on a key, or the incarnation that a topic must have.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Comparison {
    key: Option<String>,
    /// It holds this text.
    value: Option<String>,
    /// It holds these bytes.
    value_hex: Option<String>,
    /// There is no such key.
    #[serde(default)]
    absent: bool,
    /// There is such a key.
    #[serde(default)]
    exists: bool,
    /// This entry wrote its value.
    modified: Option<u64>,
    topic: Option<String>,
    incarnation: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Deed {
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
    fn read(self) -> Result<Compare, ApiError> {
        let wrong = || {
            ApiError::invalid(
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

impl Deed {
    fn read(self) -> Result<Operation, ApiError> {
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
    read: impl Fn(T) -> Result<U, ApiError>,
    check: impl Fn(&U) -> Result<(), TransactionRule>,
) -> Result<Vec<U>, ApiError> {
    let one = |(position, part)| {
        let part = read(part).and_then(|part| check(&part).map_err(broken).map(|()| part));
        part.map_err(|e| e.of_part(what, position))
    };
    parts.into_iter().enumerate().map(one).collect()
}

impl Txn {
    fn read(self) -> Result<Transaction, ApiError> {
        // Before the parts are looked at.
        if self.compare.len() + self.then.len() + self.otherwise.len() > PARTS_MAX {
            return Err(broken(TransactionRule::Parts));
        }
        let operations =
            |what, deeds: Vec<Deed>| parts(what, deeds, Deed::read, Operation::validate);
        let transaction = Transaction {
            compare: parts("compare", self.compare, Comparison::read, Compare::validate)?,
            then: operations("then", self.then)?,
            otherwise: operations("else", self.otherwise)?,
        };
        transaction.validate().map_err(broken)?;
        Ok(transaction)
    }
}

fn broken(rule: TransactionRule) -> ApiError {
    match rule {
        TransactionRule::Common(rule) => ApiError::broken(rule),
        TransactionRule::Parts | TransactionRule::Bytes | TransactionRule::Reads => {
            ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", rule.to_string())
                .with("may_commit", false)
        }
        other => ApiError::invalid(other.to_string()),
    }
}

/// The writes of a branch as the commands that would do the same alone: by these they are judged and written down.
fn writes(branch: &[Operation]) -> impl Iterator<Item = Command> {
    branch.iter().filter_map(|operation| match operation {
        Operation::Put { key, .. } | Operation::Renew { key, .. } => {
            Some(Command::KvPut { key: key.clone(), value: Bytes::new() })
        }
        Operation::Delete { key } => Some(Command::KvDelete { key: key.clone() }),
        Operation::Get { .. } => None,
    })
}

/// Requires the right to read everything that a transaction compares or gets, in both branches.
fn authorize_reads(caller: &Caller, transaction: &Transaction) -> Result<(), ApiError> {
    for compare in &transaction.compare {
        match compare {
            Compare::Topic { name, .. } => caller.must(Access::Read, Subject::Topic(name))?,
            Compare::Value { key, .. }
            | Compare::Absent { key }
            | Compare::Exists { key }
            | Compare::Modified { key, .. } => caller.must(Access::Read, Subject::Key(key))?,
        }
    }
    for operation in transaction.then.iter().chain(&transaction.otherwise) {
        if let Operation::Get { key } = operation {
            caller.must(Access::Read, Subject::Key(key))?;
        }
    }
    Ok(())
}

/// Rejects a transaction unless the caller may do every part of both branches.
fn judge(node: &Node, transaction: &Transaction) -> Result<Option<Call>, ApiError> {
    authorize_reads(&*caller()?, transaction)?;
    let mut call = None;
    for write in writes(&transaction.then).chain(writes(&transaction.otherwise)) {
        call = Some(permit(node, &write)?);
    }
    Ok(call)
}

/// Carries a transaction out, if the caller may do what it says, and writes down what is worth it.
pub(super) async fn transact(
    node: &Node,
    transaction: &Transaction,
    repeated: Option<Repeated>,
    timeout_ms: Option<u64>,
) -> Result<(LogId, bool, Vec<Outcome>), ApiError> {
    let call = judge(node, transaction)?;
    let done = propose(node, transaction, repeated, timeout_ms).await;
    let Some(call) = call else { return done };
    let (branches, outcome) = match &done {
        Ok((_, true, _)) => (vec![&transaction.then], "done"),
        Ok((_, false, _)) => (vec![&transaction.otherwise], "done"),
        Err(why) => (vec![&transaction.then, &transaction.otherwise], why.said().0),
    };
    for write in branches.into_iter().flat_map(|branch| writes(branch)) {
        call.note(node, &write, outcome);
    }
    done
}

/// Carries a transaction out, whoever asks: its place, whether all held, and what became of that branch.
pub(super) async fn propose(
    node: &Node,
    transaction: &Transaction,
    repeated: Option<Repeated>,
    timeout_ms: Option<u64>,
) -> Result<(LogId, bool, Vec<Outcome>), ApiError> {
    let bytes = transaction
        .encode(repeated, node.request_id())
        .map_err(|e| ApiError::invalid(e.to_string()))?;
    let (at, reply) = submit(node, bytes, timeout_ms).await?;
    let answer = OnceAnswer::decode(&reply)
        .map_err(|e| ApiError::internal(format!("undecodable response for entry {at}: {e}")))?;
    first_answer(at, answer)
}

/// The place and the answer of the entry that carried a transaction out, whichever it was.
fn first_answer(at: LogId, answer: OnceAnswer) -> Result<(LogId, bool, Vec<Outcome>), ApiError> {
    let (at, answer) = settled(at, answer)?;
    match TransactionAnswer::decode(&answer) {
        Ok(TransactionAnswer::Done { held, outcomes }) => Ok((at, held, outcomes)),
        Ok(TransactionAnswer::Invalid(rule)) => Err(broken(rule)),
        Ok(other) => Err(ApiError::internal(format!("unexpected response {other:?}"))),
        Err(e) => Err(ApiError::internal(format!("undecodable response for entry {at}: {e}"))),
    }
}

pub(super) async fn txn(
    State(node): State<Arc<Node>>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
    once: IdempotencyKey,
    body: Body,
) -> Result<Json<Value>, ApiError> {
    let Query(query) = query?;
    let (_room, body) = large_json(body, BODY_MAX).await?;
    let wrong = |why: &dyn fmt::Display| {
        let form = r#"{"compare": [...], "then": [...], "else": [...]}"#;
        ApiError::invalid(format!("the body must be {form}: {why}"))
    };
    // A list would be read as the fields in their order.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(wrong(&"it is not an object"));
    }
    let asked: Txn = serde_json::from_slice(&body).map_err(|e| wrong(&e))?;
    let transaction = asked.read()?;
    let ticket = once.ticket_for(0, || transaction.encode(None, 0), b"")?;
    let repeated = ticket.map(|ticket| Repeated { ticket, keeps_misses: true });
    let (at, held, outcomes) = transact(&node, &transaction, repeated, query.timeout_ms).await?;
    let branch = if held { &transaction.then } else { &transaction.otherwise };
    let results: Vec<Value> =
        branch.iter().zip(outcomes).map(|(operation, outcome)| told(operation, outcome)).collect();
    let branch = if held { "then" } else { "else" };
    Ok(Json(json!({ "branch": branch, "results": results, "index": at.index.0 })))
}

/// What became of an operation.
fn told(operation: &Operation, outcome: Outcome) -> Value {
    let key = String::from_utf8_lossy(operation.key());
    let happened = !matches!(outcome, Outcome::Missing);
    match (operation, outcome) {
        (_, Outcome::Value { modified, value }) => match std::str::from_utf8(&value) {
            Ok(text) => json!({ "key": key, "value": text, "modified": modified }),
            Err(_) => json!({ "key": key, "value_hex": hex(&value), "modified": modified }),
        },
        (_, Outcome::Large { modified, bytes }) => {
            json!({ "key": key, "bytes": bytes, "modified": modified })
        }
        (Operation::Put { .. }, _) => json!({ "key": key, "stored": true }),
        (Operation::Delete { .. }, _) => json!({ "key": key, "deleted": happened }),
        (Operation::Get { .. }, _) => json!({ "key": key, "absent": true }),
        (Operation::Renew { .. }, _) => json!({ "key": key, "renewed": happened }),
    }
}

/// Stores a value that lives for a time, as the command would store it for good, and answers as that would.
pub(super) async fn store(
    node: &Node,
    command: &Command,
    ttl_ms: u64,
    repeated: Option<Repeated>,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    let (key, value, compare) = match command.clone() {
        Command::KvPut { key, value } => (key, value, None),
        Command::KvCas { key, expected: Some(old), value } => {
            (key.clone(), value, Some(Compare::Value { key, value: old }))
        }
        Command::KvCas { key, expected: None, value } => {
            (key.clone(), value, Some(Compare::Absent { key }))
        }
        other => return Err(ApiError::internal(format!("{other:?} stores no value"))),
    };
    let transaction = Transaction {
        otherwise: compare.iter().map(|_| Operation::Get { key: key.clone() }).collect(),
        compare: compare.into_iter().collect(),
        then: vec![Operation::Put { key, value, ttl_ms: Some(ttl_ms) }],
    };
    transaction.validate().map_err(broken)?;
    transact(node, &transaction, repeated, timeout_ms).await.map(stored)
}

/// What [`store`] has answered a request that came before.
pub(super) fn stored_before(answer: OnceAnswer) -> Result<(LogId, Answer), ApiError> {
    first_answer(LogId::default(), answer).map(stored)
}

fn stored((at, held, mut outcomes): (LogId, bool, Vec<Outcome>)) -> (LogId, Answer) {
    let current = match outcomes.pop() {
        _ if held => return (at, Answer::KvStored),
        Some(Outcome::Value { value, .. }) if value.len() <= CURRENT_VALUE_MAX => {
            Current::Value(value)
        }
        Some(Outcome::Value { value, .. }) => Current::Large { bytes: value.len() as u64 },
        Some(Outcome::Large { bytes, .. }) => Current::Large { bytes },
        _ => Current::Absent,
    };
    (at, Answer::CasMissed { current })
}

/// Lets a key live for so long from now on, if the entry `modified` wrote its value; false if it did not.
pub(super) async fn renew(
    node: &Node,
    (key, modified): (Bytes, u64),
    ttl_ms: u64,
    once: &IdempotencyKey,
    timeout_ms: Option<u64>,
) -> Result<(LogId, bool), ApiError> {
    let transaction = Transaction {
        compare: vec![Compare::Modified { key: key.clone(), index: modified }],
        then: vec![Operation::Renew { key, ttl_ms }],
        otherwise: Vec::new(),
    };
    transaction.validate().map_err(broken)?;
    let ticket = once.ticket_for(0, || transaction.encode(None, 0), b"")?;
    let repeated = ticket.map(|ticket| Repeated { ticket, keeps_misses: true });
    let (at, held, _) = transact(node, &transaction, repeated, timeout_ms).await?;
    Ok((at, held))
}
