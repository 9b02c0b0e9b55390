//! Keys: get, list, put with conditions and TTLs, delete, and delete by prefix.

use super::idempotency::{Committed, decode_response, final_attempt, submit_once};
use super::long_keys::Deleted;
use super::preconditions::{Preconditions, tag};
use super::transactions::{self, Executed};
use super::write::WRITE_KEYS;
use super::{Consistency, Context, Need, Read, Service, page_size};
use bytes::Bytes;
use holdfast_consensus::LogId;
use holdfast_fsm::answer::CURRENT_VALUE_MAX;
use holdfast_fsm::records::KvValue;
use holdfast_fsm::rules::{self, KV_RESERVED};
use holdfast_fsm::transaction::{
    Compare, IdempotencyTicket, Operation, Outcome, PARTS_MAX, Transaction,
};
use holdfast_fsm::view::{At, ValueWithTtl};
use holdfast_fsm::{Answer, Command, Current, OnceAnswer, ReadError, View};
use holdfast_node::auth::caller::Caller;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::{Error, Kind};
use holdfast_node::hex::hex;
use holdfast_node::store::{Reader, newest_view, reading};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// The most bytes of values in one page, unless it has only one.
const PAGE_BYTES: usize = 1 << 20;

/// A value with its remaining TTL.
pub struct Stored {
    pub value: KvValue,
    pub ttl_ms: Option<u64>,
}

/// A request for a page of keys.
pub struct ListKeys {
    pub prefix: String,
    pub after: Option<Bytes>,
    pub limit: Option<usize>,
    /// The caller wants the values, which limits the page to `PAGE_BYTES` and excludes reserved keys.
    pub values: bool,
}

pub struct KeyPage {
    pub keys: Vec<(Bytes, KvValue)>,
    /// True if another page may follow.
    pub more: bool,
}

/// A request to store a value.
pub struct Put {
    pub key: String,
    pub value: Bytes,
    pub condition: Condition,
    pub ttl_ms: Option<u64>,
}

/// What a key must hold for a put to take effect.
pub enum Condition {
    None,
    /// This value, or no value.
    Value(Option<Bytes>),
    /// A value whose entity tag satisfies these preconditions.
    Tags(Preconditions),
}

#[derive(Serialize, JsonSchema)]
pub struct Written {
    index: u64,
    key: String,
}

#[derive(Serialize, JsonSchema)]
pub struct PrefixDeleted {
    prefix: String,
    /// How many keys this request deleted, at most 128.
    deleted: usize,
    /// True if keys remain: send the request again, with a new `Idempotency-Key`.
    more: bool,
    /// The index of the entry that deleted the keys, or of a state that had none.
    index: u64,
}

impl Service {
    pub async fn get(
        &self,
        cx: &Context,
        key: &[u8],
        consistency: Consistency,
    ) -> Result<Read<Stored>, Error> {
        let read = |view: Reader, _| async move {
            let wanted = Bytes::copy_from_slice(key);
            let found = reading(&view, move |view| view.kv_with_ttl(&wanted)).await??;
            let applied = found.applied.0;
            let ValueWithTtl { held, over_at, now } =
                found.value.ok_or_else(|| not_found(&text(key)).with("applied", applied))?;
            let ttl_ms =
                over_at.map(|at| at.saturating_sub(self.node.log_time(now)).div_ceil(1000));
            Ok((applied, Stored { value: held, ttl_ms }))
        };
        self.read(cx, consistency, |caller| self.admit_get(caller, key), read).await
    }

    pub async fn list_keys(
        &self,
        cx: &Context,
        list: ListKeys,
        consistency: Consistency,
    ) -> Result<Read<KeyPage>, Error> {
        let ListKeys { prefix, after, limit, values } = list;
        let (limit, prefix) = (page_size(limit)?, Bytes::from(prefix));
        let wanted = prefix.clone();
        if values {
            reject_reserved(&prefix)?;
        }
        let read = |view: Reader, caller: Arc<Caller>| async move {
            let hidden = if values { &[KV_RESERVED] } else { hidden(&caller, &wanted) };
            let page = move |view: &View| {
                let At { value: mut keys, applied } =
                    scan(view, hidden, &wanted, after.as_deref(), limit)?;
                let largest =
                    PAGE_BYTES.max(keys.first().map_or(0, |(_, first)| first.value.len()));
                let mut bytes = 0;
                keys.retain(|(_, stored)| {
                    bytes += stored.value.len();
                    !values || bytes <= largest
                });
                // Large values end a page early, so only another scan shows whether it is the last one.
                let more = match keys.last() {
                    Some(_) if keys.len() == limit => true,
                    Some((last, _)) => {
                        !scan(view, hidden, &wanted, Some(last), 1)?.value.is_empty()
                    }
                    None => false,
                };
                Ok((applied.0, KeyPage { keys, more }))
            };
            reading(&view, page).await?
        };
        self.read(cx, consistency, |caller| admit_list(caller, &prefix), read).await
    }

    pub async fn put(&self, cx: &Context, put: Put) -> Result<Written, Error> {
        let Put { key: name, value, condition, ttl_ms } = put;
        let key = Bytes::from(name.clone());
        let (command, tags) = match condition {
            Condition::None => (Command::KvPut { key, value }, None),
            Condition::Value(expected) => (Command::KvCas { key, expected, value }, None),
            Condition::Tags(tags) => (Command::KvPut { key, value }, Some(tags)),
        };
        let mut options = tags.as_ref().map(Preconditions::bytes).unwrap_or_default();
        options.extend(ttl_ms.iter().flat_map(|ttl_ms| ttl_ms.to_le_bytes()));
        let repeated = cx.key.ticket(0, &command, &options)?.map(final_attempt);
        let committed = match tags {
            None => self.store(cx, &command, ttl_ms, repeated, cx.timeout_ms()).await?,
            Some(tags) => Box::pin(self.store_if(cx, &command, &tags, ttl_ms, repeated)).await?,
        };
        stored(name, committed)
    }

    /// Executes a put or a compare-and-set. With a TTL it becomes a transaction that has the same response.
    async fn store(
        &self,
        cx: &Context,
        command: &Command,
        ttl_ms: Option<u64>,
        repeated: Option<IdempotencyTicket>,
        timeout_ms: Option<u64>,
    ) -> Result<Committed, Error> {
        let Some(ttl_ms) = ttl_ms else {
            let Some(repeated) = repeated else {
                return self.write(cx, command, None, timeout_ms).await;
            };
            let audit = self.admit(cx, command)?;
            let result =
                submit_once(&self.node, command, repeated, timeout_ms).await.and_then(decode_put);
            audit.finish_command(&result);
            return result;
        };
        let (key, value) = key_and_value(command)?;
        let compare = match command {
            Command::KvCas { expected: Some(old), .. } => {
                Some(Compare::Value { key: key.clone(), value: old.clone() })
            }
            Command::KvCas { expected: None, .. } => Some(Compare::Absent { key: key.clone() }),
            _ => None,
        };
        let transaction = Transaction {
            otherwise: compare.iter().map(|_| Operation::Get { key: key.clone() }).collect(),
            compare: compare.into_iter().collect(),
            then: vec![Operation::Put { key, value, ttl_ms: Some(ttl_ms) }],
        };
        Box::pin(self.store_by_transaction(cx, &transaction, repeated, timeout_ms)).await
    }

    async fn store_by_transaction(
        &self,
        cx: &Context,
        transaction: &Transaction,
        repeated: Option<IdempotencyTicket>,
        timeout_ms: Option<u64>,
    ) -> Result<Committed, Error> {
        let audit = self.admit(cx, transaction)?;
        let response =
            transactions::submit_transaction(&self.node, transaction, repeated, timeout_ms).await;
        let result = response.and_then(decode_put);
        audit.of_branch(!matches!(result, Ok((_, Answer::CasMissed { .. })))).finish(&result);
        result
    }

    /// Executes a put if the preconditions hold for the value that it replaces. They are evaluated on the current
    /// value, and the entry compares exactly that value, or its index if it is too large for a command. If another
    /// write came first, they are evaluated again.
    async fn store_if(
        &self,
        cx: &Context,
        put: &Command,
        preconditions: &Preconditions,
        ttl_ms: Option<u64>,
        repeated: Option<IdempotencyTicket>,
    ) -> Result<Committed, Error> {
        // A failed precondition reveals the value, so the caller is authorized before the read.
        self.check(cx, put)?;
        let ((key, value), deadline) = (key_and_value(put)?, cx.deadline(&self.node));
        // A lost race is not the final response, so it must not be stored for retries.
        let repeated =
            repeated.map(|repeated| IdempotencyTicket { keeps_misses: false, ..repeated });
        loop {
            let (ticket, wanted) = (repeated.map(|repeated| repeated.ticket), key.clone());
            let read = move |view: &View| view.kv_get(&wanted);
            let (earlier, found) = self.read_for_write(ticket, deadline, read).await?;
            if let Some(earlier) = earlier {
                return decode_put((LogId::default(), earlier));
            }
            let large = found.value.as_ref().filter(|old| old.value.len() > rules::KV_VALUE_MAX);
            let large =
                large.map(|old| Compare::Modified { key: key.clone(), index: old.modified });
            let expected = found.value.map(|stored| stored.value);
            if preconditions.hold(expected.as_deref().map(tag).as_deref()).is_err() {
                let at = LogId { index: found.applied, ..LogId::default() };
                return Ok((at, Answer::CasMissed { current: current(expected) }));
            }
            let (key, value, left_ms) = (key.clone(), value.clone(), deadline.left_ms());
            let committed = if let Some(unchanged) = large {
                let (compare, then) =
                    (vec![unchanged], vec![Operation::Put { key, value, ttl_ms }]);
                let transaction = Transaction { compare, then, otherwise: Vec::new() };
                self.store_by_transaction(cx, &transaction, repeated, left_ms).await?
            } else {
                let command = Command::KvCas { key, expected, value };
                self.store(cx, &command, ttl_ms, repeated, left_ms).await?
            };
            match committed {
                (_, Answer::CasMissed { .. }) => {}
                other => return Ok(other),
            }
        }
    }

    /// Restarts the TTL of a key, if the entry `modified` wrote its value.
    pub async fn renew_key(
        &self,
        cx: &Context,
        key: String,
        modified: u64,
        ttl_ms: u64,
    ) -> Result<Written, Error> {
        let bytes = Bytes::from(key.clone());
        let transaction = Transaction {
            compare: vec![Compare::Modified { key: bytes.clone(), index: modified }],
            then: vec![Operation::Renew { key: bytes, ttl_ms }],
            otherwise: Vec::new(),
        };
        let renewal = self.transact(cx, &transaction);
        let Executed { at, succeeded, .. } = self.renewing_once(cx, ttl_ms, renewal).await?;
        if succeeded {
            return Ok(Written { index: at.index.0, key });
        }
        let why = format!("key {key} does not exist, or was not last written at index {modified}");
        Err(mismatch(why, at))
    }

    pub async fn delete(&self, cx: &Context, key: Bytes) -> Result<Written, Error> {
        let (name, command) = (text(&key), Command::KvDelete { key: key.clone() });
        let repeated = cx.key.ticket(0, &command, b"")?.map(final_attempt);
        if !self.is_long_key(&key)? {
            return deleted(name, self.write(cx, &command, repeated, cx.timeout_ms()).await?);
        }
        self.authorize(cx, Need::Recent, WRITE_KEYS, |it| it.must_command(&command))?;
        match Box::pin(self.delete_long_keys(cx, vec![key], repeated)).await? {
            Deleted { kept_newer: true, revision, .. } => {
                let why = "the key was written after the first attempt of this request, and keeps its new value";
                Err(mismatch(why.to_owned(), LogId::new(0, revision)))
            }
            Deleted { count: 0, .. } => Err(not_found(&name)),
            Deleted { revision, .. } => Ok(Written { index: revision, key: name }),
        }
    }

    /// Deletes a batch of keys of a prefix in one transaction, which never names a reserved key.
    ///
    /// Invariant: the keys are listed after a barrier, so a lagging node neither misses a key nor reports the prefix
    /// as empty.
    pub async fn delete_prefix(
        &self,
        cx: &Context,
        prefix: String,
    ) -> Result<PrefixDeleted, Error> {
        // An unset variable in a script must not delete everything.
        if prefix.is_empty() {
            return Err(Error::invalid("the prefix must not be empty; nothing was deleted"));
        }
        self.check_stored_key(prefix.as_bytes())?;
        let audit = self.audit(cx, [format!("delete keys with the prefix {prefix}").into()]);
        let result = self.delete_batch(cx, prefix).await;
        audit.finish(&result);
        result
    }

    async fn delete_batch(&self, cx: &Context, prefix: String) -> Result<PrefixDeleted, Error> {
        reject_reserved(prefix.as_bytes())?;
        cx.client(Need::Recent)?.must(Access::Write, Subject::Keys(prefix.as_bytes()))?;
        let deadline = cx.deadline(&self.node);
        let view = newest_view(&self.node, cx.timeout_ms()).await.map_err(Error::not_committed)?;
        let cursor = self.node.take_prefix_cursor(&prefix);
        let (keys, index) = next_keys(&view, &prefix, cursor, PARTS_MAX).await?;
        let cursor = keys.last().cloned();
        // The ticket names the prefix, not the keys: a retry gets the first result and deletes nothing.
        let repeated = cx.key.ticket_of("delete prefix", &[prefix.as_bytes()]).map(final_attempt);
        // With a ticket even an empty batch is committed, so that a delayed duplicate has no effect.
        if keys.is_empty() && repeated.is_none() {
            return Ok(PrefixDeleted { prefix, deleted: 0, more: false, index });
        }
        let (deleted, index) = if keys.iter().any(|key| key.len() > rules::KV_KEY_MAX) {
            let cx = cx.clone().with_timeout(deadline.left_ms());
            let done = Box::pin(self.delete_long_keys(&cx, keys, repeated)).await?;
            (done.count, done.revision)
        } else {
            let then = keys.into_iter().map(|key| Operation::Delete { key }).collect();
            let transaction = Transaction { then, ..Transaction::default() };
            let done = self.run_transaction(cx, &transaction, repeated, deadline.left_ms()).await?;
            let deleted = done.outcomes.iter().filter(|outcome| **outcome == Outcome::Deleted);
            (deleted.count(), done.at.index.0)
        };
        // The batch is committed. If this read fails, the next request reports the error.
        let rest = next_keys(&view, &prefix, cursor.clone(), 1).await;
        let more = !rest.is_ok_and(|(keys, _)| keys.is_empty());
        if let Some(cursor) = cursor.filter(|_| more) {
            self.node.store_prefix_cursor(prefix.clone(), cursor);
        }
        Ok(PrefixDeleted { prefix, deleted, more, index })
    }

    /// Authorizes and validates the read of a key.
    pub(super) fn admit_get(&self, caller: &Caller, key: &[u8]) -> Result<(), Error> {
        caller.must(Access::Read, Subject::Key(key))?;
        self.check_stored_key(key)
    }

    /// Rejects a key that no API of this cluster can have written.
    fn check_stored_key(&self, key: &[u8]) -> Result<(), Error> {
        if self.is_long_key(key)? { Ok(()) } else { rules::kv_key(key).map_err(Error::broken) }
    }
}

/// Authorizes a listing. It must also omit the [`hidden`] ranges.
pub(super) fn admit_list(caller: &Caller, prefix: &[u8]) -> Result<(), Error> {
    caller.must(Access::Read, Subject::Keys(prefix))
}

/// True if a listing of this prefix asks for the cluster's own keys.
pub fn asks_for_reserved(prefix: &[u8]) -> bool {
    prefix.starts_with(KV_RESERVED.trim_suffix(b"/"))
}

/// The ranges that a listing of this prefix omits for this caller.
pub(super) fn hidden(caller: &Caller, prefix: &[u8]) -> &'static [&'static [u8]] {
    if asks_for_reserved(prefix) { caller.hidden() } else { &[KV_RESERVED] }
}

/// Rejects a prefix inside the reserved range, for every caller.
fn reject_reserved(prefix: &[u8]) -> Result<(), Error> {
    let why = "keys under _holdfast/ belong to the cluster and cannot be read or deleted by prefix";
    if prefix.starts_with(KV_RESERVED) { Err(Error::forbidden(why)) } else { Ok(()) }
}

/// Like [`View::kv_scan`], without the keys that start with one of `hidden`, which must be sorted.
pub(super) fn scan(
    view: &View,
    hidden: &[&[u8]],
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: usize,
) -> Result<At<Vec<(Bytes, KvValue)>>, ReadError> {
    let mut found = view.kv_scan(prefix, after, limit)?;
    let hides = |key: &[u8]| hidden.iter().position(|hidden| key.starts_with(hidden));
    let first = found.value.iter().enumerate().find_map(|(at, (key, _))| Some((at, hides(key)?)));
    let Some((first, range)) = first else { return Ok(found) };
    found.value.truncate(first);
    // No reserved key is longer than this one, so it sorts after the whole range.
    let end = [hidden[range], &[0xff; rules::KV_KEY_MAX]].concat();
    let rest = scan(view, &hidden[range + 1..], prefix, Some(&end), limit - first)?;
    found.value.extend(rest.value);
    Ok(found)
}

/// Keys of a prefix outside the reserved range, and the index of the state that was read. They follow `cursor` if a
/// whole page does, and are otherwise the first ones.
async fn next_keys(
    view: &Reader,
    prefix: &str,
    cursor: Option<Bytes>,
    limit: usize,
) -> Result<(Vec<Bytes>, u64), Error> {
    let prefix = prefix.to_owned();
    let read = move |view: &View| {
        let scan_after = |after: Option<&[u8]>, limit| {
            scan(view, &[KV_RESERVED], prefix.as_bytes(), after, limit)
        };
        let found = scan_after(cursor.as_deref(), limit)?;
        if cursor.is_none() || found.value.len() == limit {
            return Ok(found);
        }
        // Large values also make a page short.
        match found.value.last() {
            Some((last, _)) if !scan_after(Some(last), 1)?.value.is_empty() => Ok(found),
            _ => scan_after(None, limit),
        }
    };
    let found = reading(view, read).await??;
    Ok((found.value.into_iter().map(|(key, _)| key).collect(), found.applied.0))
}

fn key_and_value(command: &Command) -> Result<(Bytes, Bytes), Error> {
    match command {
        Command::KvPut { key, value } | Command::KvCas { key, value, .. } => {
            Ok((key.clone(), value.clone()))
        }
        other => Err(Error::internal(format!("{other:?} stores no value"))),
    }
}

/// Decodes the response to a put. The attempt that executed it may have been a command or a transaction, whatever this
/// attempt is: that depends on the value that it replaced. No response to a transaction has the tag of one to a put.
fn decode_put((at, response): (LogId, OnceAnswer)) -> Result<Committed, Error> {
    match decode_response(at, response.clone()) {
        Ok(put @ (_, Answer::KvStored | Answer::CasMissed { .. } | Answer::Invalid(_))) => Ok(put),
        _ => transactions::decode(at, response).map(as_put),
    }
}

/// The response of a put for the transaction that [`Service::store`] made of it.
fn as_put(Executed { at, succeeded, mut outcomes }: Executed) -> Committed {
    let current = match outcomes.pop() {
        _ if succeeded => return (at, Answer::KvStored),
        Some(Outcome::Value { value, .. }) => current(Some(value)),
        Some(Outcome::Large { bytes, .. }) => Current::Large { bytes },
        _ => Current::Absent,
    };
    (at, Answer::CasMissed { current })
}

/// What the state machine reports of a value that a compare-and-set did not expect.
fn current(value: Option<Bytes>) -> Current {
    match value {
        None => Current::Absent,
        Some(value) if value.len() <= CURRENT_VALUE_MAX => Current::Value(value),
        Some(value) => Current::Large { bytes: value.len() as u64 },
    }
}

/// The result of a put or a compare-and-set.
pub(super) fn stored(key: String, (at, answer): Committed) -> Result<Written, Error> {
    let current = match answer {
        Answer::KvStored => return Ok(Written { index: at.index.0, key }),
        Answer::CasMissed { current: Current::Absent } => Value::Null,
        Answer::CasMissed { current: Current::Large { bytes } } => json!({ "bytes": bytes }),
        Answer::CasMissed { current: Current::Value(value) } => match std::str::from_utf8(&value) {
            Ok(text) => json!({ "text": text }),
            Err(_) => json!({ "hex": hex(&value) }),
        },
        other => return Err(Error::unexpected(&other)),
    };
    let why = format!("key {key} does not hold the expected value; read it and decide again");
    Err(mismatch(why, at).with("current", current))
}

/// The result of a delete.
pub(super) fn deleted(key: String, (at, answer): Committed) -> Result<Written, Error> {
    match answer {
        Answer::KvDeleted => Ok(Written { index: at.index.0, key }),
        Answer::NotFound => Err(not_found(&key)),
        other => Err(Error::unexpected(&other)),
    }
}

fn mismatch(why: String, at: LogId) -> Error {
    Error::new(Kind::PreconditionFailed, "cas_mismatch", why).with("index", at.index.0)
}

fn text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

fn not_found(key: &str) -> Error {
    let why = format!("key {key} not found in this node's applied state");
    Error::new(Kind::NotFound, "key_not_found", why)
}
