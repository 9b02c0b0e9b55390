//! `DELETE /v1/kv?prefix=`: deletes the keys of a prefix, one bounded batch for each request.
//!
//! Invariant: the keys are listed after a read barrier, so a lagging node neither misses a key nor
//! reports the prefix as empty. The batch is one transaction, which never names a reserved key.

use super::guard::{call, scan};
use super::once::IdempotencyKey;
use super::{ApiError, deadline, newest_view, reading, txn};
use crate::auth::grants::{Access, Subject};
use crate::node::Node;
use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use bytes::Bytes;
use holdfast_fsm::View;
use holdfast_fsm::rules::KV_RESERVED;
use holdfast_fsm::transaction::{Operation, Outcome, PARTS_MAX, Repeated, Transaction};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Instant;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PrefixQuery {
    /// Delete keys that start with this text. It must not be empty.
    prefix: String,
    timeout_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct PrefixDeleted {
    prefix: String,
    /// How many keys this request deleted, at most 128.
    deleted: usize,
    /// True if keys remain: send the request again, with a new `Idempotency-Key`.
    more: bool,
    /// The index of the entry that deleted the keys, or of a state that had none.
    index: u64,
}

/// Rejects a prefix inside the reserved range, for every caller.
pub(super) fn reject_reserved(prefix: &str) -> Result<(), ApiError> {
    if !prefix.as_bytes().starts_with(KV_RESERVED) {
        return Ok(());
    }
    let why = "keys under _holdfast/ belong to the cluster and cannot be read or deleted by prefix";
    Err(ApiError::new(StatusCode::FORBIDDEN, "forbidden", why))
}

pub(super) async fn delete(
    State(node): State<Arc<Node>>,
    query: Result<Query<PrefixQuery>, QueryRejection>,
    once: IdempotencyKey,
) -> Result<Json<PrefixDeleted>, ApiError> {
    let Query(query) = query?;
    let (call, action) = (call()?, format!("delete keys with the prefix {}", query.prefix));
    // An unset variable in a script must not delete everything.
    if query.prefix.is_empty() {
        return Err(ApiError::invalid("the prefix must not be empty; nothing was deleted"));
    }
    holdfast_fsm::rules::kv_key(query.prefix.as_bytes()).map_err(ApiError::broken)?;
    let result = async {
        reject_reserved(&query.prefix)?;
        call.caller().must(Access::Write, Subject::Keys(query.prefix.as_bytes()))?;
        delete_batch(&node, query, &once).await
    };
    let result = result.await;
    call.note_deed(&node, &action, result.as_ref().map_or_else(|why| why.said().0, |_| "done"));
    result.map(Json)
}

async fn delete_batch(
    node: &Node,
    PrefixQuery { prefix, timeout_ms }: PrefixQuery,
    once: &IdempotencyKey,
) -> Result<PrefixDeleted, ApiError> {
    let until = Instant::now() + deadline(node, timeout_ms);
    let view = newest_view(node, timeout_ms).await.map_err(|e| e.with("may_commit", false))?;
    let (keys, index) = first_keys(&view, &prefix, PARTS_MAX).await?;
    // The ticket names the prefix, not the keys: a retry gets the first result and deletes nothing.
    let ticket = once.ticket_of("delete prefix", &[prefix.as_bytes()]);
    // With a ticket even an empty batch is committed, so that a delayed duplicate has no effect.
    if keys.is_empty() && ticket.is_none() {
        return Ok(PrefixDeleted { prefix, deleted: 0, more: false, index });
    }
    let then = keys.into_iter().map(|key| Operation::Delete { key }).collect();
    let transaction = Transaction { then, ..Transaction::default() };
    let repeated = ticket.map(|ticket| Repeated { ticket, keeps_misses: true });
    let left = u64::try_from(until.saturating_duration_since(Instant::now()).as_millis()).ok();
    let (at, _, outcomes) = txn::transact(node, &transaction, repeated, left).await?;
    let deleted = outcomes.iter().filter(|outcome| **outcome == Outcome::Deleted).count();
    // The batch is committed. If this read fails, the next request reports the error.
    let more = !first_keys(&view, &prefix, 1).await.is_ok_and(|(keys, _)| keys.is_empty());
    Ok(PrefixDeleted { prefix, deleted, more, index: at.index.0 })
}

/// The first keys of a prefix outside the reserved range, and the index of the state that was read.
async fn first_keys(
    view: &View,
    prefix: &str,
    limit: usize,
) -> Result<(Vec<Bytes>, u64), ApiError> {
    let prefix = prefix.to_owned();
    let read = move |view: &View| scan(view, &[KV_RESERVED], prefix.as_bytes(), None, limit);
    let found = reading(view, read).await??;
    Ok((found.value.into_iter().map(|(key, _)| key).collect(), found.applied.0))
}
