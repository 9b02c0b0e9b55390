//! Idempotency keys: a write may be retried until it gets a response, and takes effect only once.
//!
//! The key and the request become two digests in the entry, its ticket. Every replica stores the response under the
//! first digest, so a retry may go to any node.

use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::{Index, LogId};
use holdfast_fsm::transaction::IdempotencyTicket;
use holdfast_fsm::{Answer, Command, Once, OnceAnswer, Ticket};
use holdfast_node::auth::caller::Principal;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::store::{propose, submit};
use sha2::{Digest, Sha256};
use std::fmt::Display;

/// The idempotency key of a request, if it has one.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdempotencyKey(Option<String>);

impl IdempotencyKey {
    /// Appends the user's id, so that no user can fetch the response to another. Keys contain no spaces.
    pub(super) fn new(key: Option<String>, who: &Principal) -> Self {
        match who {
            Principal::User { id, .. } => Self(key.map(|key| format!("{key} {id}"))),
            Principal::Anybody | Principal::Owner | Principal::Member(_) => Self(key),
        }
    }

    /// True if the request has a key, and may therefore be sent again.
    pub(super) const fn is_given(&self) -> bool {
        self.0.is_some()
    }

    /// The ticket of the write at position `part` of the request. `more` is any other input that it depends on.
    pub(super) fn ticket(
        &self,
        part: usize,
        command: &Command,
        more: &[u8],
    ) -> Result<Option<Ticket>, Error> {
        let encode = || {
            let mut command = command.clone();
            if let Command::CreateTopic(create) = &mut command {
                // The node sets the timestamp, so it differs between attempts.
                create.created_at_ms = 0;
            }
            command.encode(None)
        };
        self.ticket_for(part, encode, more)
    }

    /// The ticket of a request that has the same encoding in every attempt.
    pub(crate) fn ticket_for(
        &self,
        part: usize,
        encode: impl FnOnce() -> Result<Bytes, CodecError>,
        more: &[u8],
    ) -> Result<Option<Ticket>, Error> {
        let Some(key) = &self.0 else { return Ok(None) };
        let bytes = encode().map_err(|e| Error::invalid(e.to_string()))?;
        Ok(Some(Ticket {
            key: digest_of_key(part, key),
            request: digest(&[b"request", &(bytes.len() as u64).to_le_bytes(), &bytes, more]),
        }))
    }

    /// The ticket of a request that is not a [`Command`], made from all of its inputs.
    pub(super) fn ticket_of(&self, what: &str, request: &[&[u8]]) -> Option<Ticket> {
        let key = digest_of_key(0, self.0.as_ref()?);
        let lengths: Vec<u8> =
            request.iter().flat_map(|part| (part.len() as u64).to_le_bytes()).collect();
        let parts = [&[what.as_bytes(), &lengths][..], request].concat();
        Some(Ticket { key, request: digest(&parts) })
    }
}

/// Binds a ticket that a client chose to its user and its request, so that it cannot fetch another result.
pub(super) fn bind(given: IdempotencyTicket, who: &Principal, request: &[u8]) -> IdempotencyTicket {
    let user = if let Principal::User { id, .. } = who { id.as_str() } else { "" };
    let key = digest(&[format!("binary {} {user}", given.ticket.key).as_bytes()]);
    IdempotencyTicket { ticket: Ticket { key, request: digest(&[request]) }, ..given }
}

/// A ticket whose response is stored for retries even if a comparison fails.
pub(super) const fn final_attempt(ticket: Ticket) -> IdempotencyTicket {
    IdempotencyTicket { ticket, keeps_misses: true }
}

fn digest_of_key(part: usize, key: &str) -> u64 {
    digest(&[b"key", &(part as u64).to_le_bytes(), key.as_bytes()])
}

fn digest(parts: &[&[u8]]) -> u64 {
    let hash = parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize();
    let first = hash.first_chunk().expect("the digest has 32 bytes");
    u64::from_le_bytes(*first)
}

/// Validates and proposes a command, once for all requests with the same ticket. This checks no rights.
pub(super) async fn propose_once(
    node: &Node,
    command: &Command,
    repeated: Option<IdempotencyTicket>,
    timeout_ms: Option<u64>,
) -> Result<Committed, Error> {
    let Some(repeated) = repeated else { return propose(node, command, timeout_ms).await };
    let (at, response) = submit_once(node, command, repeated, timeout_ms).await?;
    decode_response(at, response)
}

/// Like [`propose_once`], but leaves the response of the command encoded.
pub(super) async fn submit_once(
    node: &Node,
    command: &Command,
    IdempotencyTicket { ticket, keeps_misses }: IdempotencyTicket,
    timeout_ms: Option<u64>,
) -> Result<(LogId, OnceAnswer), Error> {
    command.validate().map_err(Error::broken)?;
    let bytes = Once::new(ticket, keeps_misses, command)
        .and_then(|once| once.encode(node.request_id()))
        .map_err(|e| Error::invalid(e.to_string()))?;
    let (at, result) = submit(node, bytes, timeout_ms).await?;
    Ok((at, OnceAnswer::decode(&result).map_err(|e| undecodable(at, &e))?))
}

/// The entry that executed a command, which may be that of an earlier attempt, and its response.
pub(super) fn decode_response(at: LogId, answer: OnceAnswer) -> Result<Committed, Error> {
    let (at, answer) = settled(at, answer)?;
    Ok((at, Answer::decode(&answer).map_err(|e| undecodable(at, &e))?))
}

pub(super) fn undecodable(at: LogId, why: &dyn Display) -> Error {
    Error::internal(format!("undecodable response for entry {at}: {why}"))
}

/// Like [`decode_response`], but leaves the response encoded.
pub(crate) fn settled(at: LogId, answer: OnceAnswer) -> Result<(LogId, Bytes), Error> {
    match answer {
        OnceAnswer::Done(answer) => Ok((at, answer)),
        OnceAnswer::Before { index, answer } => {
            Ok((LogId { index: Index(index), ..LogId::default() }, answer))
        }
        OnceAnswer::OtherRequest { index } => Err(Error::new(
            Kind::Unprocessable,
            "idempotency_key_reused",
            "nothing was written: this Idempotency-Key was used for a different request; use a new key for each request",
        )
        .with("index", index)
        .not_committed()),
        OnceAnswer::Full => Err(Error::new(
            Kind::Busy,
            "busy",
            "nothing was written: too many idempotency keys were used in the last minute; try again in a moment, \
             or without an Idempotency-Key",
        )
        .not_committed()),
        other => Err(Error::internal(format!("unexpected response {other:?}"))),
    }
}

/// The entry that executed a command, and the response of the state machine.
pub(super) type Committed = (LogId, Answer);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_scoped_to_the_user_not_the_credentials() {
        let by = |id: &str, by_password| {
            let who = Principal::User { name: "bob".into(), id: id.into(), by_password };
            IdempotencyKey::new(Some("k".to_owned()), &who).ticket_of("x", &[]).map(|of| of.key)
        };
        assert_eq!(by("1", false), by("1", true));
        assert_ne!(by("1", false), by("2", false));
    }

    #[test]
    fn ticket_depends_only_on_the_request() {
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
