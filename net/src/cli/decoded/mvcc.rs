//! Entries of revision history and leases. Lease ids are in hexadecimal, as etcdctl prints them.

use super::several::listed;
use super::{Description, bytes, quoted};
use holdfast_fsm::mvcc::{
    Comparison, KeyRange, LeaseId, MvccCommand, Op, Operand, Put, RangeEnd, Relation, Retention,
    SkipRevisions, Txn,
};
use serde_json::{Value, json};

pub(super) fn skip(SkipRevisions(last): SkipRevisions) -> Description {
    let text = format!("history skip through revision {last}");
    Description { text, fields: json!({ "revision": last }) }.named("history_skip")
}

fn id(lease: LeaseId) -> String {
    format!("{lease:016x}")
}

fn text(command: &MvccCommand) -> String {
    match command {
        MvccCommand::Enable => "history enable".to_owned(),
        MvccCommand::Txn(txn) => format!("etcd {}", txn_text(txn)),
        MvccCommand::Grant { lease, ttl } => format!("lease grant {} for {ttl} s", id(*lease)),
        MvccCommand::Renew(leases) => format!("lease renew {}", listed(leases, |it| id(*it))),
        MvccCommand::Revoke { lease, .. } => format!("lease revoke {}", id(*lease)),
        MvccCommand::Expire(lease) => format!("lease expire {}", id(*lease)),
        MvccCommand::Compact(revision) => format!("history compact below revision {revision}"),
        MvccCommand::Trim(Retention { age, bytes, .. }) => {
            format!("history trim to {} ms and {bytes} bytes", age / 1000)
        }
    }
}

fn txn_text(Txn { compare, success, failure }: &Txn) -> String {
    let (then, otherwise) = (listed(success, op_text), listed(failure, op_text));
    if compare.is_empty() {
        return then;
    }
    let comparison = |it: &Comparison| {
        let (field, operand) = operand(&it.operand);
        format!("{field} of {} {} {operand}", keys_text(&it.keys), sign(it.relation))
    };
    format!("if {}, then {then}, else {otherwise}", listed(compare, comparison))
}

fn op_text(op: &Op) -> String {
    match op {
        Op::Range(range) => format!("get {}", keys_text(&range.keys)),
        Op::Delete(delete) => format!("delete {}", keys_text(&delete.keys)),
        Op::Txn(nested) => format!("({})", txn_text(nested)),
        Op::Put(Put { key, value, lease, .. }) => {
            let value = value.as_deref().map_or("its current value".to_owned(), quoted);
            let lease = match lease {
                None => " with its current lease".to_owned(),
                Some(0) => String::new(),
                Some(lease) => format!(" with lease {}", id(*lease)),
            };
            format!("put {} = {value}{lease}", quoted(key))
        }
    }
}

fn keys_text(KeyRange { start, end }: &KeyRange) -> String {
    match end {
        RangeEnd::Single => quoted(start),
        RangeEnd::Before(end) => format!("{}..{}", quoted(start), quoted(end)),
        RangeEnd::Unbounded => format!("{}..", quoted(start)),
    }
}

const fn sign(relation: Relation) -> &'static str {
    match relation {
        Relation::Equal => "=",
        Relation::Greater => ">",
        Relation::Less => "<",
        Relation::NotEqual => "!=",
    }
}

fn operand(operand: &Operand) -> (&'static str, Value) {
    match operand {
        Operand::Version(version) => ("version", json!(version)),
        Operand::Created(revision) => ("created", json!(revision)),
        Operand::Modified(revision) => ("modified", json!(revision)),
        Operand::Value(value) => ("value", bytes(value)),
        Operand::Lease(lease) => ("lease", id(*lease).into()),
    }
}

pub(super) fn describe(command: &MvccCommand) -> Description {
    let (word, fields) = match command {
        MvccCommand::Enable => ("history_enable", json!({})),
        MvccCommand::Txn(txn) => ("etcd_transaction", txn_fields(txn)),
        MvccCommand::Grant { lease, ttl } => {
            ("lease_grant", json!({ "lease": id(*lease), "ttl_s": ttl }))
        }
        MvccCommand::Renew(leases) => {
            ("lease_renew", json!({ "leases": leases.iter().copied().map(id).collect::<Value>() }))
        }
        MvccCommand::Revoke { lease, unchanged_since } => {
            ("lease_revoke", json!({ "lease": id(*lease), "unchanged_since": unchanged_since }))
        }
        MvccCommand::Expire(lease) => ("lease_expire", json!({ "lease": id(*lease) })),
        MvccCommand::Compact(revision) => ("history_compact", json!({ "revision": revision })),
        MvccCommand::Trim(Retention { age, bytes, grace }) => {
            ("history_trim", json!({ "age_us": age, "bytes": bytes, "grace_us": grace }))
        }
    };
    Description { text: text(command), fields }.named(word)
}

fn txn_fields(txn: &Txn) -> Value {
    let comparison = |it: &Comparison| {
        let (field, operand) = operand(&it.operand);
        with_keys(&it.keys, json!({ field: operand, "relation": sign(it.relation) }))
    };
    json!({
        "compare": txn.compare.iter().map(comparison).collect::<Value>(),
        "then": txn.success.iter().map(op_fields).collect::<Value>(),
        "else": txn.failure.iter().map(op_fields).collect::<Value>(),
    })
}

fn op_fields(op: &Op) -> Value {
    match op {
        Op::Range(range) => {
            let options = json!({ "revision": range.revision, "limit": range.limit });
            json!({ "get": with_keys(&range.keys, options) })
        }
        Op::Delete(delete) => json!({ "delete": with_keys(&delete.keys, json!({})) }),
        Op::Txn(nested) => json!({ "transaction": txn_fields(nested) }),
        Op::Put(Put { key, value, lease, .. }) => {
            let (value, lease) = (value.as_deref().map(bytes), lease.map(id));
            json!({ "put": { "key": bytes(key), "value": value, "lease": lease } })
        }
    }
}

/// Adds `key`, and for a range its exclusive `end`, which is null if there is none.
fn with_keys(keys: &KeyRange, mut fields: Value) -> Value {
    fields["key"] = bytes(&keys.start);
    match &keys.end {
        RangeEnd::Single => {}
        RangeEnd::Before(end) => fields["end"] = bytes(end),
        RangeEnd::Unbounded => fields["end"] = Value::Null,
    }
    fields
}
