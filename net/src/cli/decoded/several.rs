//! Entries that change several rows: transactions, key expiry, tombstone removal and streams.

use super::{bytes, quoted, streams};
use holdfast_consensus::{Body, Entry};
use holdfast_fsm::Ticket;
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::expire::Expire;
use holdfast_fsm::reap::Reap;
use holdfast_fsm::records::Stamp;
use holdfast_fsm::streams::StreamRequest;
use holdfast_fsm::transaction::{Compare, Operation, Transaction};
use serde_json::{Value, json};

pub(super) enum Several {
    Transaction(Option<Ticket>, Transaction),
    Expire(Expire),
    Reap(Reap),
    Stream(StreamRequest),
}

/// Decodes the entry, if it is one of these.
pub(super) fn of(entry: &Entry) -> Option<Several> {
    let Body::Command(bytes) = &entry.body else { return None };
    let envelope = Envelope::open(bytes).ok()?;
    match envelope.kind {
        kind::TRANSACTION => {
            let (repeated, transaction) = Transaction::open(&envelope).ok()?;
            Some(Several::Transaction(repeated.map(|repeated| repeated.ticket), transaction))
        }
        kind::EXPIRE => Expire::open(&envelope).ok().map(Several::Expire),
        kind::REAP => Reap::open(&envelope).ok().map(Several::Reap),
        kind::STREAM | kind::STREAM_SETTING => {
            StreamRequest::open(&envelope).ok().map(|(_, it)| Several::Stream(it))
        }
        _ => None,
    }
}

impl Several {
    pub(super) fn text(&self) -> String {
        match self {
            Self::Stream(command) => streams::text(command),
            Self::Expire(expire) => {
                let keys = expire.keys.iter();
                let keys = keys.map(|of| format!("{} of entry {}", quoted(&of.key), of.modified));
                format!("kv expire {}", keys.collect::<Vec<_>>().join(", "))
            }
            Self::Reap(Reap { keep_ms, stamps }) => {
                let told = |of: &Stamp| {
                    format!("{} {:?} of entry {}", of.kind.word(), of.name, of.incarnation)
                };
                format!("reap the tombstones, if {keep_ms} ms old, of {}", listed(stamps, told))
            }
            Self::Transaction(ticket, transaction) => {
                let Transaction { compare, then, otherwise } = transaction;
                let once = ticket.map(|of| format!(" (once for request {:016x})", of.key));
                format!(
                    "transaction{}: if {}, then {}, else {}",
                    once.unwrap_or_default(),
                    listed(compare, compared),
                    listed(then, operation),
                    listed(otherwise, operation),
                )
            }
        }
    }

    pub(super) fn json(&self) -> Value {
        match self {
            Self::Stream(command) => streams::fields(command),
            Self::Expire(expire) => {
                let keys = expire.keys.iter();
                let keys = keys.map(|of| json!({ "key": bytes(&of.key), "modified": of.modified }));
                json!({ "command": "kv_expire", "type": kind::EXPIRE, "keys": keys.collect::<Vec<_>>() })
            }
            Self::Reap(Reap { keep_ms, stamps }) => {
                let told = |of: &Stamp| json!({ "kind": of.kind.word(), "name": of.name, "incarnation": of.incarnation });
                let tombstones: Vec<Value> = stamps.iter().map(told).collect();
                json!({ "command": "reap", "type": kind::REAP, "keep_ms": keep_ms, "tombstones": tombstones })
            }
            Self::Transaction(ticket, transaction) => {
                let operations = |of: &[Operation]| of.iter().map(fields).collect::<Vec<_>>();
                let mut value = json!({
                    "command": "transaction", "type": kind::TRANSACTION,
                    "compare": transaction.compare.iter().map(comparison).collect::<Vec<_>>(),
                    "then": operations(&transaction.then),
                    "else": operations(&transaction.otherwise),
                });
                if let Some(ticket) = ticket {
                    value["once"] = json!(format!("{:016x}", ticket.key));
                }
                value
            }
        }
    }
}

pub(super) fn listed<T>(parts: &[T], text: impl Fn(&T) -> String) -> String {
    match parts {
        [] => "nothing".to_owned(),
        parts => parts.iter().map(text).collect::<Vec<_>>().join(" and "),
    }
}

fn compared(compare: &Compare) -> String {
    match compare {
        Compare::Value { key, value } => format!("{} = {}", quoted(key), quoted(value)),
        Compare::Absent { key } => format!("{} is absent", quoted(key)),
        Compare::Exists { key } => format!("{} exists", quoted(key)),
        Compare::Modified { key, index } => format!("{} is of entry {index}", quoted(key)),
        Compare::Topic { name, incarnation } => {
            format!("topic {name:?} is of incarnation {incarnation}")
        }
    }
}

fn operation(operation: &Operation) -> String {
    match operation {
        Operation::Put { key, value, ttl_ms } => {
            let ttl = ttl_ms.map(|ms| format!(" for {ms} ms")).unwrap_or_default();
            format!("put {} = {}{ttl}", quoted(key), quoted(value))
        }
        Operation::Delete { key } => format!("delete {}", quoted(key)),
        Operation::Get { key } => format!("get {}", quoted(key)),
        Operation::Renew { key, ttl_ms } => format!("renew {} for {ttl_ms} ms", quoted(key)),
    }
}

fn comparison(compare: &Compare) -> Value {
    match compare {
        Compare::Value { key, value } => json!({ "key": bytes(key), "value": bytes(value) }),
        Compare::Absent { key } => json!({ "key": bytes(key), "absent": true }),
        Compare::Exists { key } => json!({ "key": bytes(key), "exists": true }),
        Compare::Modified { key, index } => json!({ "key": bytes(key), "modified": index }),
        Compare::Topic { name, incarnation } => {
            json!({ "topic": name, "incarnation": incarnation })
        }
    }
}

fn fields(operation: &Operation) -> Value {
    match operation {
        Operation::Put { key, value, ttl_ms } => {
            json!({ "put": { "key": bytes(key), "value": bytes(value), "ttl_ms": ttl_ms } })
        }
        Operation::Delete { key } => json!({ "delete": { "key": bytes(key) } }),
        Operation::Get { key } => json!({ "get": { "key": bytes(key) } }),
        Operation::Renew { key, ttl_ms } => {
            json!({ "renew": { "key": bytes(key), "ttl_ms": ttl_ms } })
        }
    }
}
