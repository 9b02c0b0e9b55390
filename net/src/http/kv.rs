//! `/v1/kv/{key}`: values are raw bodies; compare-and-set is a PUT with a condition.

use super::guard::{caller, scan};
use super::intake::{unescaped, whole};
use super::once::{IdempotencyKey, first_answer, keep, write_once};
use super::preconditions::{Preconditions, tag};
use super::prefix::reject_reserved;
use super::{
    ApiError, Level, MODIFIED, TTL, deadline, hex, newest_view, number_header, reading, txn,
    unexpected, unhex, view, write,
};
use crate::auth::caller::Caller;
use crate::auth::grants::{Access, Subject};
use crate::node::Node;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::header::{CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::IntoResponse;
use bytes::Bytes;
use holdfast_consensus::LogId;
use holdfast_fsm::answer::CURRENT_VALUE_MAX;
use holdfast_fsm::records::KvValue;
use holdfast_fsm::rules::KV_RESERVED;
use holdfast_fsm::transaction::Repeated;
use holdfast_fsm::view::Living;
use holdfast_fsm::{Answer, Command, Current, OnceAnswer, ReadError, Rule, Ticket, View, rules};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Instant;

/// Keys in one page unless the caller asks for fewer.
const PAGE: usize = 1000;
/// The most bytes of values in one page.
const PAGE_BYTES: usize = 1 << 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListQuery {
    /// Only keys that begin with this text.
    #[serde(default)]
    prefix: String,
    /// Also return the values. A page then has at most 1 MiB of them.
    #[serde(default)]
    values: bool,
    after: Option<String>,
    /// In place of `after`: `next_hex` of the previous page.
    after_hex: Option<String>,
    limit: Option<usize>,
    #[serde(default)]
    level: Level,
    max_age_ms: Option<u64>,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadQuery {
    #[serde(default)]
    level: Level,
    max_age_ms: Option<u64>,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PutQuery {
    /// Store only if the key holds this text.
    expected: Option<String>,
    /// Store only if the key holds these bytes.
    expected_hex: Option<String>,
    /// Store only if the key is absent.
    #[serde(default)]
    absent: bool,
    /// The time to live, in milliseconds. Without it the key never expires.
    ttl_ms: Option<u64>,
    /// Restart the TTL with `ttl_ms` if the key was last written at this index. The value is unchanged.
    renew: Option<u64>,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteQuery {
    pub(super) timeout_ms: Option<u64>,
}

fn not_found(key: &str) -> ApiError {
    ApiError::new(
        StatusCode::NOT_FOUND,
        "key_not_found",
        format!("key {key} not found in this node's applied state"),
    )
}

/// The key that a path names. Slashes may be written as they are; but what clients and proxies would
/// take out of a path on the way must be escaped.
fn key_of(uri: &Uri) -> Result<String, ApiError> {
    let text = uri.path().strip_prefix("/v1/kv/").unwrap_or_default();
    let read = |part: &str| unescaped(part).and_then(|bytes| String::from_utf8(bytes).ok());
    let is_dots = |part: &str| read(part).is_some_and(|part| part == "." || part == "..");
    if text.contains('/') && text.split('/').any(is_dots) {
        return Err(ApiError::invalid(
            "a . or .. between slashes changes the meaning of a path: write the slashes of this key as %2F",
        ));
    }
    let key = read(text).ok_or_else(|| ApiError::invalid("the key is not UTF-8"))?;
    rules::kv_key(key.as_bytes()).map_err(ApiError::broken)?;
    Ok(key)
}

/// True if a listing of this prefix asks for the cluster's own keys.
pub(crate) fn asks_for_reserved(prefix: &[u8]) -> bool {
    prefix.starts_with(KV_RESERVED.strip_suffix(b"/").unwrap_or(KV_RESERVED))
}

/// The ranges that a listing of this prefix omits for this caller.
pub(super) fn omitted(caller: &Caller, prefix: &[u8]) -> &'static [&'static [u8]] {
    if asks_for_reserved(prefix) { caller.hidden() } else { &[KV_RESERVED] }
}

pub(super) async fn list(
    State(node): State<Arc<Node>>,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let Query(query) = query?;
    if query.limit == Some(0) {
        return Err(ApiError::invalid("limit must be at least 1"));
    }
    let limit = query.limit.unwrap_or(PAGE).min(PAGE);
    let after =
        match (query.after, query.after_hex) {
            (after, None) => after.map(Bytes::from),
            (None, Some(digits)) => Some(unhex(&digits).ok_or_else(|| {
                ApiError::invalid("after_hex must be pairs of hexadecimal digits")
            })?),
            (Some(_), Some(_)) => {
                return Err(ApiError::invalid("give only one of after and after_hex"));
            }
        };
    let (caller, values) = (caller()?, query.values);
    if values {
        reject_reserved(&query.prefix)?;
    }
    caller.must(Access::Read, Subject::Keys(query.prefix.as_bytes()))?;
    let (view, age) = view(&node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let (found, more) = reading(&view, move |view| {
        let prefix = query.prefix.as_bytes();
        let hidden = if values { &[KV_RESERVED] } else { omitted(&caller, prefix) };
        let (mut found, mut bytes) = (scan(view, hidden, prefix, after.as_deref(), limit)?, 0);
        found.value.retain(|(_, held)| {
            bytes += held.value.len();
            !values || bytes <= PAGE_BYTES
        });
        // Large values end a page early: only a look behind it tells whether it was the last one.
        let more = match found.value.last() {
            Some(_) if found.value.len() == limit => true,
            Some((last, _)) => !scan(view, hidden, prefix, Some(last), 1)?.value.is_empty(),
            None => false,
        };
        Ok::<_, ApiError>((found, more))
    })
    .await??;
    let next = found.value.last().map(|(key, _)| key).filter(|_| more);
    let mut body = json!({
        "keys": found.value.iter().map(|(key, held)| row(key, held, values)).collect::<Value>(),
        "next": next.map(|key| String::from_utf8_lossy(key)),
        "applied": found.applied.0,
    });
    if let Some(digits) = next.and_then(|key| hex_unless_text(key)) {
        body["next_hex"] = digits.into();
    }
    Ok((age.headers(found.applied.0), Json(body)))
}

/// The binary protocol can store keys that are not UTF-8. Their lossy text sorts differently, so
/// it cannot serve as a cursor.
fn hex_unless_text(bytes: &[u8]) -> Option<String> {
    std::str::from_utf8(bytes).is_err().then(|| hex(bytes))
}

fn row(key: &[u8], held: &KvValue, with_value: bool) -> Value {
    let text = String::from_utf8_lossy;
    let mut row = json!({ "key": text(key), "bytes": held.value.len(), "modified": held.modified });
    if let Some(digits) = hex_unless_text(key) {
        row["key_hex"] = digits.into();
    }
    match with_value.then(|| hex_unless_text(&held.value)) {
        Some(Some(digits)) => row["value_hex"] = digits.into(),
        Some(None) => row["value"] = text(&held.value).into(),
        None => {}
    }
    row
}

pub(super) async fn read(
    State(node): State<Arc<Node>>,
    uri: Uri,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (key, Query(query)) = (key_of(&uri)?, query?);
    let (view, age) = view(&node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let bytes = Bytes::from(key.clone());
    let found = reading(&view, move |view| view.kv_living(&bytes)).await??;
    let applied = found.applied.0;
    let Living { held, over_at, now } =
        found.value.ok_or_else(|| age.told_with(not_found(&key).with("applied", applied)))?;
    let headers = (age.headers(applied), [number_header(MODIFIED, held.modified)]);
    let left = over_at.map(|over_at| over_at.saturating_sub(node.log_time(now)).div_ceil(1000));
    let left = left.map(|left| [number_header(TTL, left)]);
    let kind = "application/octet-stream".to_owned();
    Ok(([(CONTENT_TYPE, kind), (ETAG, tag(&held.value))], headers, left, held.value))
}

pub(super) async fn put(
    State(node): State<Arc<Node>>,
    uri: Uri,
    query: Result<Query<PutQuery>, QueryRejection>,
    once: IdempotencyKey,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    let (key, Query(query)) = (key_of(&uri)?, query?);
    let (timeout_ms, preconditions) = (query.timeout_ms, Preconditions::of(&headers)?);
    let expected = condition(query.expected, query.expected_hex, query.absent)?;
    if expected.is_some() && !preconditions.are_none() {
        return Err(ApiError::invalid(
            "give a condition in the query or in the headers, not in both",
        ));
    }
    let value = whole(body, rules::KV_VALUE_MAX, ApiError::broken(Rule::KvValue)).await?;
    if let Some(modified) = query.renew {
        let plain = expected.is_none() && preconditions.are_none() && value.is_empty();
        let ttl_ms = query.ttl_ms.filter(|_| plain).ok_or_else(|| {
            ApiError::invalid(
                "renew takes ttl_ms, no other condition, and no body: the value stays as it is",
            )
        })?;
        return renew(&node, &key, modified, (ttl_ms, &once, timeout_ms)).await.map(Json);
    }
    // As forms send it, which most libraries do; people who type it may mean the plus itself.
    let plus = match uri.query().is_some_and(|query| query.contains('+')) {
        true => " (a + in a query is a space; write a plus as %2B)",
        false => "",
    };
    let key_bytes = Bytes::from(key.clone());
    let command = match expected {
        Some(expected) => Command::KvCas { key: key_bytes.clone(), expected, value: value.clone() },
        None => Command::KvPut { key: key_bytes.clone(), value: value.clone() },
    };
    let mut more = preconditions.bytes();
    more.extend(query.ttl_ms.iter().flat_map(|ttl_ms| ttl_ms.to_le_bytes()));
    let manner = Manner { ticket: once.ticket(0, &command, &more)?, ttl_ms: query.ttl_ms };
    let (at, answer) = match preconditions.are_none() {
        true => manner.store(&node, &command, true, timeout_ms).await?,
        false => put_if(&node, &preconditions, (key_bytes, value), manner, timeout_ms).await?,
    };
    stored(&key, plus, at, &answer).map(Json)
}

/// How a value is stored, whatever the condition.
#[derive(Copy, Clone)]
struct Manner {
    ticket: Option<Ticket>,
    ttl_ms: Option<u64>,
}

impl Manner {
    /// A comparison that missed is only kept as the answer if this is the last try.
    async fn store(
        self,
        node: &Node,
        command: &Command,
        keeps_misses: bool,
        timeout_ms: Option<u64>,
    ) -> Result<(LogId, Answer), ApiError> {
        match (self.ttl_ms, self.ticket) {
            (Some(ttl_ms), ticket) => {
                let repeated = ticket.map(|ticket| Repeated { ticket, keeps_misses });
                txn::store(node, command, ttl_ms, repeated, timeout_ms).await
            }
            (None, Some(ticket)) => keep(node, ticket, keeps_misses, command, timeout_ms).await,
            (None, None) => write(node, command, timeout_ms).await,
        }
    }

    /// The answer that a request had before.
    fn first_answer(self, before: OnceAnswer) -> Result<(LogId, Answer), ApiError> {
        match self.ttl_ms {
            Some(_) => txn::stored_before(before),
            None => first_answer(LogId::default(), before),
        }
    }
}

async fn renew(
    node: &Node,
    key: &str,
    modified: u64,
    (ttl_ms, once, timeout_ms): (u64, &IdempotencyKey, Option<u64>),
) -> Result<Value, ApiError> {
    let of = (Bytes::copy_from_slice(key.as_bytes()), modified);
    match txn::renew(node, of, ttl_ms, once, timeout_ms).await? {
        (at, true) => Ok(json!({ "key": key, "index": at.index.0 })),
        (at, false) => Err(ApiError::new(
            StatusCode::PRECONDITION_FAILED,
            "cas_mismatch",
            format!("key {key} does not exist, or was not last written at index {modified}"),
        )
        .with("index", at.index.0)),
    }
}

/// What became of a value that was to be stored. `hint` says what else may be wrong with the condition.
pub(super) fn stored(key: &str, hint: &str, at: LogId, answer: &Answer) -> Result<Value, ApiError> {
    match answer {
        Answer::KvStored => Ok(json!({ "key": key, "index": at.index.0 })),
        Answer::CasMissed { current } => Err(ApiError::new(
            StatusCode::PRECONDITION_FAILED,
            "cas_mismatch",
            format!("key {key} does not hold the expected value; read it and decide again{hint}"),
        )
        .with("current", render(current))
        .with("index", at.index.0)),
        other => Err(unexpected(other)),
    }
}

/// What became of a key that was to be deleted.
pub(super) fn deleted(key: &str, at: LogId, answer: &Answer) -> Result<Value, ApiError> {
    match answer {
        Answer::KvDeleted => Ok(json!({ "key": key, "index": at.index.0 })),
        Answer::NotFound => Err(not_found(key)),
        other => Err(unexpected(other)),
    }
}

/// Stores a value if the preconditions hold for the very value that it replaces: they are judged on what
/// the key holds, and the entry demands just that. If somebody was quicker they are judged again.
async fn put_if(
    node: &Node,
    preconditions: &Preconditions,
    (key, value): (Bytes, Bytes),
    manner: Manner,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    let until = Instant::now() + deadline(node, timeout_ms);
    let left = || {
        let left = until.saturating_duration_since(Instant::now());
        u64::try_from(left.as_millis()).ok()
    };
    loop {
        let view = newest_view(node, left()).await?;
        let wanted = key.clone();
        let read = move |view: &View| {
            let before = manner.ticket.map(|ticket| view.once(ticket)).transpose()?;
            Ok::<_, ReadError>((before.and_then(|before| before.value), view.kv_get(&wanted)?))
        };
        let (before, found) = reading(&view, read).await??;
        if let Some(before) = before {
            node.metrics()
                .stored_response(matches!(before, holdfast_fsm::OnceAnswer::Before { .. }));
            return manner.first_answer(before);
        }
        let held = found.value.map(|held| held.value);
        if preconditions.hold(held.as_deref().map(tag).as_deref()).is_err() {
            let at = LogId { index: found.applied, ..LogId::default() };
            return Ok((at, Answer::CasMissed { current: current(held) }));
        }
        let command = Command::KvCas { key: key.clone(), expected: held, value: value.clone() };
        match manner.store(node, &command, false, left()).await? {
            (_, Answer::CasMissed { .. }) => {}
            other => return Ok(other),
        }
    }
}

/// What the state machine answers of a value that was not expected.
fn current(held: Option<Bytes>) -> Current {
    match held {
        None => Current::Absent,
        Some(value) if value.len() <= CURRENT_VALUE_MAX => Current::Value(value),
        Some(value) => Current::Large { bytes: value.len() as u64 },
    }
}

/// A value as JSON has it.
pub(super) fn value_of(text: Option<String>, digits: Option<String>) -> Result<Bytes, ApiError> {
    match (text, digits) {
        (Some(text), None) => Ok(Bytes::from(text)),
        (None, Some(digits)) => unhex(&digits)
            .ok_or_else(|| ApiError::invalid("value_hex must be pairs of hexadecimal digits")),
        _ => Err(ApiError::invalid("give the value as value or as value_hex")),
    }
}

/// `None` to store unconditionally, else what the key must hold (`None` inside: nothing).
pub(super) fn condition(
    expected: Option<String>,
    expected_hex: Option<String>,
    absent: bool,
) -> Result<Option<Option<Bytes>>, ApiError> {
    match (expected, expected_hex, absent) {
        (None, None, false) => Ok(None),
        (None, None, true) => Ok(Some(None)),
        (Some(text), None, false) => Ok(Some(Some(Bytes::from(text)))),
        (None, Some(digits), false) => match unhex(&digits) {
            Some(bytes) => Ok(Some(Some(bytes))),
            None => Err(ApiError::invalid("expected_hex must be pairs of hexadecimal digits")),
        },
        _ => Err(ApiError::invalid("give only one of expected, expected_hex and absent")),
    }
}

fn render(current: &Current) -> Value {
    match current {
        Current::Absent => Value::Null,
        Current::Large { bytes } => json!({ "bytes": bytes }),
        Current::Value(value) => match std::str::from_utf8(value) {
            Ok(text) => json!({ "text": text }),
            Err(_) => json!({ "hex": hex(value) }),
        },
    }
}

pub(super) async fn delete(
    State(node): State<Arc<Node>>,
    uri: Uri,
    query: Result<Query<DeleteQuery>, QueryRejection>,
    once: IdempotencyKey,
) -> Result<impl IntoResponse, ApiError> {
    let (key, Query(query)) = (key_of(&uri)?, query?);
    let command = Command::KvDelete { key: Bytes::from(key.clone()) };
    let ticket = once.ticket(0, &command, b"")?;
    let (at, answer) = write_once(&node, ticket, &command, query.timeout_ms).await?;
    deleted(&key, at, &answer).map(Json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_its_key_with_plain_and_with_escaped_slashes() {
        let key = |path: &str| key_of(&format!("/v1/kv/{path}").parse().expect("a URI")).ok();
        for (path, expected) in [
            ("app/db/host", "app/db/host"),
            ("app%2Fdb%2fhost", "app/db/host"),
            ("a//b", "a//b"),
            ("/lead", "/lead"),
            ("trail/", "trail/"),
            ("a+b%20c", "a+b c"),
            ("..", ".."),
            ("..%2F.", "../."),
            ("a/.b", "a/.b"),
        ] {
            assert_eq!(key(path).as_deref(), Some(expected), "{path}");
        }
        for bad in ["", "a/../b", "a/.", "./a", "a/%2e%2E/b"] {
            assert_eq!(key(bad), None, "{bad}");
        }
    }
}
