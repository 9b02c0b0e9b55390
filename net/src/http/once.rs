//! `Idempotency-Key`: a write that may be sent again until somebody answers (IETF draft "The
//! Idempotency-Key HTTP Header Field").
//!
//! Key and request become two digests in the entry. Every replica keeps the answer under the first, so it
//! does not matter which node is asked again, nor what happened to the one that was asked before.

use super::guard::caller;
use super::{ApiError, permitted, propose, submit};
use crate::auth::caller::Who;
use crate::node::Node;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::{Index, LogId};
use holdfast_fsm::{Answer, Command, Once, OnceAnswer, Ticket};
use sha2::{Digest, Sha256};

/// The header.
pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// Longest key, in bytes.
const KEY_MAX: usize = 255;

/// The key that a request came with, if any. Behind that of a user stands who it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct IdempotencyKey(Option<String>);

impl<S: Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(Self::of(&parts.headers)?.by(&caller()?.who))
    }
}

impl IdempotencyKey {
    fn of(headers: &HeaderMap) -> Result<Self, ApiError> {
        let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
        let (first, second) = (values.next(), values.next());
        let Some(first) = first else { return Ok(Self(None)) };
        let key = if second.is_none() { parse(first) } else { None };
        key.map(|key| Self(Some(key))).ok_or_else(|| {
            ApiError::invalid(format!(
                "Idempotency-Key must be one key of 1 to {KEY_MAX} visible characters, with or without double quotes \
                 around it; use a random UUID for each request"
            ))
        })
    }

    /// The same key of another user is another one: what was answered is for whoever has asked. No key has a space.
    fn by(self, who: &Who) -> Self {
        match who {
            Who::User { id, .. } => Self(self.0.map(|key| format!("{key} {id}"))),
            Who::Anybody | Who::Owner | Who::Member(_) => self,
        }
    }

    /// True if the request has a key, and may therefore be sent again.
    pub(super) const fn is_given(&self) -> bool {
        self.0.is_some()
    }

    /// What names the write at place `part` of the request; `more` is what else it depends on.
    pub(super) fn ticket(
        &self,
        part: usize,
        command: &Command,
        more: &[u8],
    ) -> Result<Option<Ticket>, ApiError> {
        let encode = || {
            let mut command = command.clone();
            if let Command::CreateTopic(create) = &mut command {
                // The node writes it down, not the caller.
                create.created_at_ms = 0;
            }
            command.encode(None)
        };
        self.ticket_for(part, encode, more)
    }

    /// The same for what has these bytes whenever it is asked for.
    pub(super) fn ticket_for(
        &self,
        part: usize,
        encode: impl FnOnce() -> Result<Bytes, CodecError>,
        more: &[u8],
    ) -> Result<Option<Ticket>, ApiError> {
        let Some(key) = &self.0 else { return Ok(None) };
        let bytes = encode().map_err(|e| ApiError::invalid(e.to_string()))?;
        Ok(Some(Ticket {
            key: digest_of_key(part, key),
            request: digest(&[b"request", &(bytes.len() as u64).to_le_bytes(), &bytes, more]),
        }))
    }

    /// What names a request that is no [`Command`], by all that it depends on.
    pub(super) fn ticket_of(&self, what: &str, request: &[&[u8]]) -> Option<Ticket> {
        let key = digest_of_key(0, self.0.as_ref()?);
        let lengths: Vec<u8> =
            request.iter().flat_map(|part| (part.len() as u64).to_le_bytes()).collect();
        let parts = [&[what.as_bytes(), &lengths][..], request].concat();
        Some(Ticket { key, request: digest(&parts) })
    }
}

/// The key in a value: a string as structured fields have it, or the bare text that most clients send.
fn parse(value: &HeaderValue) -> Option<String> {
    let text = value.to_str().ok()?.trim();
    let quoted = text.strip_prefix('"');
    let key = match quoted {
        Some(rest) => rest.strip_suffix('"')?,
        None => text,
    };
    let fits = (1..=KEY_MAX).contains(&key.len());
    let is_plain = key.bytes().all(|b| b.is_ascii_graphic() && !matches!(b, b'"' | b'\\'));
    (fits && is_plain).then(|| key.to_owned())
}

fn digest_of_key(part: usize, key: &str) -> u64 {
    digest(&[b"key", &(part as u64).to_le_bytes(), key.as_bytes()])
}

fn digest(parts: &[&[u8]]) -> u64 {
    let hash = parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize();
    let first = hash.first_chunk().expect("the digest has 32 bytes");
    u64::from_le_bytes(*first)
}

/// Carries a command out if the caller may give it, once for all requests with this ticket; without one as
/// [`write`](super::write) does.
pub(super) async fn write_once(
    node: &Node,
    ticket: Option<Ticket>,
    command: &Command,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    permitted(node, command, carry_out(node, ticket, command, timeout_ms)).await
}

/// The same, whoever the caller is.
pub(super) async fn carry_out(
    node: &Node,
    ticket: Option<Ticket>,
    command: &Command,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    match ticket {
        Some(ticket) => propose_once(node, ticket, true, command, timeout_ms).await,
        None => propose(node, command, timeout_ms).await,
    }
}

/// As [`write_once`]; a comparison that missed is only kept as the answer if this is the last try.
pub(super) async fn keep(
    node: &Node,
    ticket: Ticket,
    keeps_misses: bool,
    command: &Command,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    permitted(node, command, propose_once(node, ticket, keeps_misses, command, timeout_ms)).await
}

async fn propose_once(
    node: &Node,
    ticket: Ticket,
    keeps_misses: bool,
    command: &Command,
    timeout_ms: Option<u64>,
) -> Result<(LogId, Answer), ApiError> {
    command.validate().map_err(ApiError::broken)?;
    let bytes = Once::new(ticket, keeps_misses, command)
        .and_then(|once| once.encode(node.request_id()))
        .map_err(|e| ApiError::invalid(e.to_string()))?;
    let (at, result) = submit(node, bytes, timeout_ms).await?;
    match OnceAnswer::decode(&result) {
        Ok(answer) => first_answer(at, answer),
        Err(e) => Err(ApiError::internal(format!("undecodable response for entry {at}: {e}"))),
    }
}

/// The place and the answer of the entry that carried a command out, whichever it was.
pub(super) fn first_answer(at: LogId, answer: OnceAnswer) -> Result<(LogId, Answer), ApiError> {
    let (at, answer) = settled(at, answer)?;
    match Answer::decode(&answer) {
        Ok(answer) => Ok((at, answer)),
        Err(e) => Err(ApiError::internal(format!("undecodable response for entry {at}: {e}"))),
    }
}

/// The same, with the answer still encoded.
pub(super) fn settled(at: LogId, answer: OnceAnswer) -> Result<(LogId, Bytes), ApiError> {
    match answer {
        OnceAnswer::Done(answer) => Ok((at, answer)),
        OnceAnswer::Before { index, answer } => {
            Ok((LogId { index: Index(index), ..LogId::default() }, answer))
        }
        OnceAnswer::OtherRequest { index } => Err(ApiError::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "idempotency_key_reused",
            "nothing was written: this Idempotency-Key was used for a different request; use a new key for each request",
        )
        .with("index", index)
        .with("may_commit", false)),
        OnceAnswer::Full => Err(ApiError::new(
            StatusCode::TOO_MANY_REQUESTS,
            "busy",
            "nothing was written: too many idempotency keys were used in the last minute; try again in a moment, \
             or without an Idempotency-Key",
        )
        .with("may_commit", false)),
        other => Err(ApiError::internal(format!("unexpected response {other:?}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_the_same_with_and_without_quotes() {
        let of = |values: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(IDEMPOTENCY_KEY, HeaderValue::from_static(value));
            }
            IdempotencyKey::of(&headers)
        };
        assert_eq!(of(&["\"a-1\""]).expect("good"), of(&["a-1"]).expect("good"));
        assert_eq!(of(&[]).expect("none"), IdempotencyKey(None));
        for bad in [&["", "a"][..], &[""], &["\"a"], &["a b"], &["\"\""], &["a", "a"]] {
            assert!(of(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_key_is_that_of_its_user_however_he_is_known() {
        let by = |id: &str, by_password| {
            let who = Who::User { name: "bob".into(), id: id.into(), by_password };
            IdempotencyKey(Some("k".to_owned())).by(&who).ticket_of("x", &[]).map(|of| of.key)
        };
        assert_eq!(by("1", false), by("1", true));
        assert_ne!(by("1", false), by("2", false));
    }

    #[test]
    fn a_ticket_follows_what_is_asked_for_and_nothing_else() {
        let key = IdempotencyKey(Some("k".to_owned()));
        let ticket = |part, command: &Command, more: &[u8]| {
            key.ticket(part, command, more).expect("small").expect("there is a key")
        };
        let create = |created_at_ms| {
            Command::CreateTopic(holdfast_fsm::CreateTopic {
                name: "t".to_owned(),
                partitions: 1,
                retention_ms: None,
                created_at_ms,
            })
        };
        let first = ticket(0, &create(1), b"");
        assert_eq!(ticket(0, &create(2), b""), first);
        assert_ne!(ticket(1, &create(1), b"").key, first.key);
        let other = Command::KvDelete { key: Bytes::from_static(b"t") };
        for changed in [ticket(0, &other, b""), ticket(0, &create(1), b"x")] {
            assert!(changed.key == first.key && changed.request != first.request);
        }
    }
}
