//! Entries that change several rows: transactions, key expiry and tombstone removal.

use super::{Description, bytes, quoted};
use holdfast_fsm::Ticket;
use holdfast_fsm::expire::Expire;
use holdfast_fsm::reap::Reap;
use holdfast_fsm::records::Stamp;
use holdfast_fsm::transaction::{Compare, Operation, Transaction};
use serde_json::{Value, json};

pub(super) fn expire(Expire { keys }: &Expire) -> Description {
    let texts = keys.iter().map(|of| format!("{} of entry {}", quoted(&of.key), of.modified));
    let objects = keys.iter().map(|of| json!({ "key": bytes(&of.key), "modified": of.modified }));
    let text = format!("kv expire {}", Vec::from_iter(texts).join(", "));
    Description { text, fields: json!({ "keys": Value::from_iter(objects) }) }.named("kv_expire")
}

pub(super) fn reap(Reap { keep_ms, stamps }: &Reap) -> Description {
    let name = |of: &Stamp| format!("{} {:?} of entry {}", of.kind.word(), of.name, of.incarnation);
    let tombstones = stamps.iter().map(
        |of| json!({ "kind": of.kind.word(), "name": of.name, "incarnation": of.incarnation }),
    );
    let text = format!("reap the tombstones, if {keep_ms} ms old, of {}", listed(stamps, name));
    let fields = json!({ "keep_ms": keep_ms, "tombstones": Value::from_iter(tombstones) });
    Description { text, fields }.named("reap")
}

pub(super) fn transaction(ticket: Option<Ticket>, transaction: &Transaction) -> Description {
    let Transaction { compare, then, otherwise } = transaction;
    let fields = json!({
        "compare": Value::from_iter(compare.iter().map(comparison)),
        "then": Value::from_iter(then.iter().map(fields)),
        "else": Value::from_iter(otherwise.iter().map(fields)),
    });
    let mut description =
        Description { text: "transaction".to_owned(), fields }.with_ticket(ticket);
    description.text += &format!(
        ": if {}, then {}, else {}",
        listed(compare, compared),
        listed(then, operation),
        listed(otherwise, operation),
    );
    description.named("transaction")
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
