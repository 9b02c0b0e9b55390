//! Commands and their envelope. Type numbers, payloads and the order of variants are frozen, so
//! every later build can apply today's entries.
//!
//! An encoded command is `type: u16`, `flags: u8`, then `client: u64, sequence: u64` if flag bit 0
//! is set, then `request: u128` if flag bit 1 is set, then the bincode payload. All integers are
//! little-endian.
//!
//! The other flag bits will always be zero for existing types. A build that needs more flags must
//! use new type numbers, so that an older build stops at the entry instead of misreading it. A
//! known type with an unknown flag is undecodable, which is a response and not a fault.
//!
//! The request id makes the bytes of each request unique. A node that has lost track of a forwarded
//! write can then recognise the write when it is applied, and does not send it twice. The state
//! machine ignores the id.
//!
//! The module `kind` lists all types. These have a payload or a rule that their name does not tell:
//!
//! | type | command |
//! |---|---|
//! | 1013 | a command of type 1, 3 or 1010 to 1012 with an idempotency key |
//! | 1014 | transaction: the comparisons, both branches, and the idempotency key if there is one |
//! | 1015 | delete expired keys, each identified by the entry that wrote its value |
//! | 1018 | create a topic with a schema or with settings that type 1 cannot express |
//! | 1019 | remove tombstones: their minimum age and up to 128 stamps |
//! | 1020 | a stream command; the metadata group has only the command that records the streams' group number |
//! | 1021 | assign partition, with the owner's member id; it has no effect unless the applied configuration has that id under the owner's name |
//! | 1022 | create a topic as type 1018 does, together with its link to a parent |
//! | 1023 | revision history: enable, transaction, grant, renew, revoke, expire, compact or trim; a transaction is the list of its parts in preorder |
//! | 1024 | a command of type 13, 1016 to 1018 or 1022, a change of compatibility or visibility timeout, and the versions and parent link of each topic whose schema was compared |
//! | 1025 | the payload of type 1020, followed by the stream's `delete_acknowledged`; it has no effect in the metadata group, where older logs have it |
//! | 1026 | the start of a move, and a flag: force it at once, or only rename the owner |
//! | 1027 | a revision of etcd's API to continue above; `_holdfast/mvcc/skips` lists the index and revision of each such entry |
//! | 1028 | delete a topic as type 3 does, if it still has the given incarnation and version |
//!
//! Type 1024 has no effect if one of those topics has changed. Types 13, 1017, 1022 and 1024 have
//! no effect if they omit a topic that needs a comparison.
//!
//! The payloads of types 1016 to 1018, 1020, 1022, 1024, 1025 and 1028 start with the digests of the
//! `Idempotency-Key`, if the request had one.

mod placement;

use crate::payload::{Format, Payload};
use crate::rules::{self, Rule};
use bytes::{BufMut, Bytes, BytesMut};
use holdfast_consensus::MemberId;
use holdfast_consensus::codec::{self, CodecError};
pub use placement::{
    AbortMove, AssignPartition, AttachChild, CompleteMove, DetachChild, PartitionRef, SetTarget,
};
use serde::{Deserialize, Serialize};

/// Entry type numbers. Those below 1000 come from the original broker's feature list, and those
/// from 1000 are Holdfast's own.
pub mod kind {
    /// Create a topic.
    pub const CREATE_TOPIC: u16 = 1;
    /// Delete a topic.
    pub const DELETE_TOPIC: u16 = 3;
    /// Give a partition its first owner.
    pub const ASSIGN_PARTITION: u16 = 5;
    /// A member joins, or renews its record.
    pub const PUT_MEMBER: u16 = 6;
    /// Attach a child topic to its parent.
    pub const ATTACH_CHILD: u16 = 13;
    /// Detach a child topic.
    pub const DETACH_CHILD: u16 = 14;
    /// Start moving a partition.
    pub const SET_TARGET: u16 = 15;
    /// Complete the move of a partition.
    pub const COMPLETE_MOVE: u16 = 16;
    /// Abort the move of a partition.
    pub const ABORT_MOVE: u16 = 17;
    /// Register a client session.
    pub const REGISTER_SESSION: u16 = 1000;
    /// Close a client session.
    pub const CLOSE_SESSION: u16 = 1001;
    /// Put a key.
    pub const KV_PUT: u16 = 1010;
    /// Compare and set a key.
    pub const KV_CAS: u16 = 1011;
    /// Delete a key.
    pub const KV_DELETE: u16 = 1012;
    /// Execute a command at most once across retries ([`Once`](crate::once::Once)).
    pub const ONCE: u16 = 1013;
    /// Compare and change several keys atomically ([`Transaction`](crate::transaction::Transaction)).
    pub const TRANSACTION: u16 = 1014;
    /// Delete expired keys ([`Expire`](crate::expire::Expire)).
    pub const EXPIRE: u16 = 1015;
    /// Alter a topic ([`AlterTopic`](crate::topics::AlterTopic)).
    pub const ALTER_TOPIC: u16 = 1016;
    /// Add a schema to a topic ([`AddSchema`](crate::topics::AddSchema)).
    pub const ADD_SCHEMA: u16 = 1017;
    /// Create a topic with all of its settings ([`CreateWhole`](crate::topics::CreateWhole)).
    pub const CREATE_WHOLE_TOPIC: u16 = 1018;
    /// Remove tombstones that are no longer needed ([`Reap`](crate::reap::Reap)).
    pub const REAP: u16 = 1019;
    /// A command for event streams ([`StreamCommand`](crate::streams::StreamCommand)).
    pub const STREAM: u16 = 1020;
    /// Give a partition its first owner, if that is still a member
    /// ([`AssignToMember`](crate::assign::AssignToMember)).
    pub const ASSIGN_TO_MEMBER: u16 = 1021;
    /// Create a topic together with its link ([`CreateChild`](crate::child::CreateChild)).
    pub const CREATE_CHILD: u16 = 1022;
    /// A command for revision history or leases.
    pub const MVCC: u16 = 1023;
    /// A topic command that sets a [policy](crate::policy), or that names the schema versions it was
    /// checked against.
    pub const CHECKED_TOPIC: u16 = 1024;
    /// A stream command with a setting that [`STREAM`] cannot express
    /// ([`StreamRequest`](crate::streams::StreamRequest)).
    pub const STREAM_SETTING: u16 = 1025;
    /// Change a partition's owner without a move.
    pub const REASSIGN: u16 = 1026;
    /// Continue the revisions of etcd's API above a number ([`SkipRevisions`](crate::mvcc::SkipRevisions)).
    pub const SKIP_REVISIONS: u16 = 1027;
    /// Delete a topic unless it was altered ([`DeleteUnaltered`](crate::topics::DeleteUnaltered)).
    pub const DELETE_UNALTERED_TOPIC: u16 = 1028;

    /// The newest type that this build applies. A store or snapshot that has applied a newer type
    /// is rejected.
    ///
    /// Only the metadata group waits until every member supports a type. So a new type for streams must be written
    /// there first.
    pub const NEWEST: u16 = DELETE_UNALTERED_TOPIC;

    /// Every type that this build decodes, in order.
    pub fn all() -> impl Iterator<Item = u16> {
        (0..=u16::MAX).filter(|kind| super::Format::of(*kind).is_some())
    }
}

pub(crate) const WHAT: &str = "command";
const FLAG_SESSION: u8 = 1;
/// A request id follows, after the session if there is one.
const FLAG_REQUEST: u8 = 2;

/// Identifies a command within a client session, so that a retry gets the original response. A
/// session has one command in flight at a time. Sequence numbers start at 1 and increase.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionRef {
    /// The session id returned by its registration.
    pub client: u64,
    /// The command's number within the session.
    pub sequence: u64,
}

/// Payload of [`Command::CreateTopic`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateTopic {
    /// Name ([`rules::topic_name`]).
    pub name: String,
    /// Number of partitions ([`rules::partitions`]).
    pub partitions: u32,
    /// How long records are kept, in milliseconds; `None` keeps them forever.
    pub retention_ms: Option<u64>,
    /// Wall time at the proposer, in milliseconds since 1970.
    pub created_at_ms: u64,
}

/// Payload of [`Command::DeleteTopic`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteTopic {
    /// Name.
    pub name: String,
    /// Delete only this incarnation. `None` deletes the current one.
    pub incarnation: Option<u64>,
}

/// Payload of [`Command::PutMember`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutMember {
    /// The member.
    pub member: MemberId,
    /// Its configured node name.
    pub name: String,
    /// Base address of its HTTP API.
    pub http: String,
    /// Its build.
    pub build: String,
    /// The newest entry type that it applies.
    pub newest_type: u16,
}

/// A change of the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Create a topic (type 1).
    CreateTopic(CreateTopic),
    /// Delete a topic, leaving a tombstone (type 3).
    DeleteTopic(DeleteTopic),
    /// Add a member or replace its record (type 6).
    PutMember(PutMember),
    /// Register a client session (type 1000).
    RegisterSession,
    /// Close a client session (type 1001).
    CloseSession {
        /// The session.
        client: u64,
    },
    /// Put a key (type 1010).
    KvPut {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
    },
    /// Put a key if it holds the expected value (type 1011).
    KvCas {
        /// The key.
        key: Bytes,
        /// What it must hold; `None` if it must be absent.
        expected: Option<Bytes>,
        /// The value.
        value: Bytes,
    },
    /// Delete a key (type 1012).
    KvDelete {
        /// The key.
        key: Bytes,
    },
    /// Give a partition its first owner (type 5).
    AssignPartition(AssignPartition),
    /// Attach a child topic to its parent (type 13).
    AttachChild(AttachChild),
    /// Detach a child topic, leaving a tombstone (type 14).
    DetachChild(DetachChild),
    /// Start moving a partition (type 15).
    SetTarget(SetTarget),
    /// Complete the move of a partition (type 16).
    CompleteMove(CompleteMove),
    /// Abort the move of a partition, leaving a tombstone (type 17).
    AbortMove(AbortMove),
}

impl Command {
    /// The entry type.
    #[must_use]
    pub const fn kind(&self) -> u16 {
        match self {
            Self::CreateTopic(_) => kind::CREATE_TOPIC,
            Self::DeleteTopic(_) => kind::DELETE_TOPIC,
            Self::PutMember(_) => kind::PUT_MEMBER,
            Self::RegisterSession => kind::REGISTER_SESSION,
            Self::CloseSession { .. } => kind::CLOSE_SESSION,
            Self::KvPut { .. } => kind::KV_PUT,
            Self::KvCas { .. } => kind::KV_CAS,
            Self::KvDelete { .. } => kind::KV_DELETE,
            Self::AssignPartition(_) => kind::ASSIGN_PARTITION,
            Self::AttachChild(_) => kind::ATTACH_CHILD,
            Self::DetachChild(_) => kind::DETACH_CHILD,
            Self::SetTarget(_) => kind::SET_TARGET,
            Self::CompleteMove(_) => kind::COMPLETE_MOVE,
            Self::AbortMove(_) => kind::ABORT_MOVE,
        }
    }

    /// Checks the limits, for the API before it proposes. `apply` checks them again.
    ///
    /// # Errors
    /// The [`Rule`] that is violated.
    pub fn validate(&self) -> Result<(), Rule> {
        match self {
            Self::CreateTopic(c) => {
                rules::topic_name(&c.name)?;
                rules::partitions(c.partitions)?;
                rules::retention(c.retention_ms)
            }
            Self::DeleteTopic(c) => rules::topic_name(&c.name),
            Self::PutMember(c) => c.validate(),
            Self::RegisterSession | Self::CloseSession { .. } => Ok(()),
            Self::KvPut { key, value } => {
                rules::kv_key(key)?;
                rules::kv_value(value)
            }
            Self::KvCas { key, expected, value } => {
                rules::kv_key(key)?;
                rules::kv_value(value)?;
                expected.as_deref().map_or(Ok(()), rules::kv_value)
            }
            Self::KvDelete { key } => rules::kv_key(key),
            Self::AssignPartition(c) => c.validate(),
            Self::AttachChild(c) => c.validate(),
            Self::DetachChild(c) => rules::topic_name(&c.child),
            Self::SetTarget(c) => c.validate(),
            Self::CompleteMove(c) => c.of.validate(),
            Self::AbortMove(c) => c.of.validate(),
        }
    }

    /// The bytes of an entry's command: envelope and payload.
    ///
    /// # Errors
    /// [`CodecError::Unencodable`] if a field exceeds every limit.
    pub fn encode(&self, session: Option<SessionRef>) -> Result<Bytes, CodecError> {
        self.encode_with(session, None)
    }

    /// Like [`Command::encode`], with a unique request id so that the bytes can be passed to
    /// [`Call::ProposeUnique`](holdfast_consensus::job::Call::ProposeUnique). The state machine
    /// ignores the id.
    ///
    /// # Errors
    /// As [`Command::encode`].
    pub fn encode_unique(
        &self,
        session: Option<SessionRef>,
        request: u128,
    ) -> Result<Bytes, CodecError> {
        self.encode_with(session, Some(request))
    }

    fn encode_with(
        &self,
        session: Option<SessionRef>,
        request: Option<u128>,
    ) -> Result<Bytes, CodecError> {
        let payload = match self {
            Self::CreateTopic(c) => codec::encode(WHAT, c)?,
            Self::DeleteTopic(c) => codec::encode(WHAT, c)?,
            Self::PutMember(c) => codec::encode(WHAT, c)?,
            Self::RegisterSession => Vec::new(),
            Self::CloseSession { client } => codec::encode(WHAT, client)?,
            Self::KvPut { key, value } => codec::encode(WHAT, &(key, value))?,
            Self::KvCas { key, expected, value } => codec::encode(WHAT, &(key, expected, value))?,
            Self::KvDelete { key } => codec::encode(WHAT, key)?,
            Self::AssignPartition(c) => codec::encode(WHAT, c)?,
            Self::AttachChild(c) => codec::encode(WHAT, c)?,
            Self::DetachChild(c) => codec::encode(WHAT, c)?,
            Self::SetTarget(c) => codec::encode(WHAT, c)?,
            Self::CompleteMove(c) => codec::encode(WHAT, c)?,
            Self::AbortMove(c) => codec::encode(WHAT, c)?,
        };
        Ok(encode_envelope(self.kind(), session, request, &payload))
    }
}

/// Wraps an encoded payload in an envelope.
pub(crate) fn encode_envelope(
    kind: u16,
    session: Option<SessionRef>,
    request: Option<u128>,
    payload: &[u8],
) -> Bytes {
    let mut out = BytesMut::with_capacity(35 + payload.len());
    out.put_u16_le(kind);
    let flag = |set: bool, flag: u8| if set { flag } else { 0 };
    out.put_u8(flag(session.is_some(), FLAG_SESSION) | flag(request.is_some(), FLAG_REQUEST));
    if let Some(session) = session {
        out.put_u64_le(session.client);
        out.put_u64_le(session.sequence);
    }
    if let Some(request) = request {
        out.put_u128_le(request);
    }
    out.put_slice(payload);
    out.freeze()
}

impl PutMember {
    fn validate(&self) -> Result<(), Rule> {
        let fits = self.member != MemberId::default()
            && (1..=rules::MEMBER_NAME_MAX).contains(&self.name.len())
            && self.http.len() <= rules::MEMBER_TEXT_MAX
            && self.build.len() <= rules::MEMBER_TEXT_MAX;
        fits.ok_or(Rule::Member)
    }
}

/// The envelope of a command, its payload still encoded.
#[derive(Copy, Clone, Debug)]
pub struct Envelope<'a> {
    /// The entry type; one of [`kind::all`].
    pub kind: u16,
    /// The session that the command belongs to, if any.
    pub session: Option<SessionRef>,
    /// The request id that makes the bytes unique, if any.
    pub request: Option<u128>,
    /// The bytes that [`Envelope::decode`] reads.
    pub payload: &'a [u8],
    format: Format,
}

/// Why an envelope could not be opened.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum EnvelopeFault {
    /// An unknown type, written by a newer build. The replica must stop and never skip the entry.
    Unknown {
        /// The type.
        kind: u16,
    },
    /// The envelope is too short or has an unknown flag, which no build produces. Every replica
    /// returns the same response.
    Malformed,
}

impl<'a> Envelope<'a> {
    /// Opens the envelope.
    ///
    /// # Errors
    /// [`EnvelopeFault`].
    pub fn open(bytes: &'a [u8]) -> Result<Self, EnvelopeFault> {
        let (kind, rest) = bytes.split_first_chunk::<2>().ok_or(EnvelopeFault::Malformed)?;
        let kind = u16::from_le_bytes(*kind);
        let format = Format::of(kind).ok_or(EnvelopeFault::Unknown { kind })?;
        let (flags, mut payload) = rest.split_first().ok_or(EnvelopeFault::Malformed)?;
        if flags & !(FLAG_SESSION | FLAG_REQUEST) != 0 {
            return Err(EnvelopeFault::Malformed);
        }
        let mut session = None;
        if flags & FLAG_SESSION != 0 {
            let client = u64::from_le_bytes(take(&mut payload)?);
            let sequence = u64::from_le_bytes(take(&mut payload)?);
            session = Some(SessionRef { client, sequence });
        }
        let mut request = None;
        if flags & FLAG_REQUEST != 0 {
            request = Some(u128::from_le_bytes(take(&mut payload)?));
        }
        Ok(Self { kind, session, request, payload, format })
    }

    /// Decodes the payload.
    ///
    /// # Errors
    /// [`CodecError`]. It is the same on every replica, so the entry gets [`Envelope::undecodable_response`].
    pub fn decode(&self) -> Result<Payload, CodecError> {
        (self.format.decode)(self)
    }

    /// The response to an entry of this type whose payload cannot be decoded.
    #[must_use]
    pub fn undecodable_response(&self) -> Bytes {
        self.format.response.undecodable()
    }
}

impl From<EnvelopeFault> for CodecError {
    fn from(fault: EnvelopeFault) -> Self {
        let why = match fault {
            EnvelopeFault::Unknown { kind } => format!("type {kind} is unknown"),
            EnvelopeFault::Malformed => {
                "the envelope is truncated or has an unknown flag".to_owned()
            }
        };
        Self::Malformed { what: WHAT, why }
    }
}

/// Adds a request id to an encoded command that has none. The result is the same as from
/// [`Command::encode_unique`].
///
/// # Errors
/// [`EnvelopeFault`], also if there is a request id already.
pub fn stamped(bytes: &[u8], request: u128) -> Result<Bytes, EnvelopeFault> {
    let envelope = Envelope::open(bytes)?;
    let head = bytes.len() - envelope.payload.len();
    if envelope.request.is_some() {
        return Err(EnvelopeFault::Malformed);
    }
    let mut out = BytesMut::with_capacity(bytes.len() + 16);
    out.put_slice(&bytes[..head]);
    out[2] |= FLAG_REQUEST;
    out.put_u128_le(request);
    out.put_slice(envelope.payload);
    Ok(out.freeze())
}

/// Takes a fixed number of bytes off the front.
fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], EnvelopeFault> {
    let (head, rest) = bytes.split_first_chunk::<N>().ok_or(EnvelopeFault::Malformed)?;
    *bytes = rest;
    Ok(*head)
}

/// Reverses [`Command::encode`].
///
/// # Errors
/// [`CodecError`] if the bytes cannot be decoded, or have a type that is not a [`Command`].
pub fn decode(bytes: &[u8]) -> Result<(Option<SessionRef>, Command), CodecError> {
    let envelope = Envelope::open(bytes)?;
    let Payload::Command(command) = envelope.decode()? else {
        let why = format!("type {} has a payload of its own", envelope.kind);
        return Err(CodecError::Malformed { what: WHAT, why });
    };
    Ok((envelope.session, command))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamped_matches_encode_unique() {
        let command = Command::KvPut { key: "k".into(), value: "v".into() };
        for session in [None, Some(SessionRef { client: 7, sequence: 9 })] {
            let plain = command.encode(session).expect("small");
            let unique = command.encode_unique(session, 1 << 100).expect("small");
            assert_eq!(stamped(&plain, 1 << 100), Ok(unique.clone()));
            assert_eq!(stamped(&unique, 5), Err(EnvelopeFault::Malformed));
        }
        assert_eq!(stamped(&[1, 0], 5), Err(EnvelopeFault::Malformed));
    }
}
