//! The replicated state, and its serialized form in checkpoints and snapshots.
//!
//! The serialized form is the magic, the version (`u32`), the [`Metadata`], the application's state
//! and a CRC-32C of everything before it (`u32`). Both integers are little-endian.

use crate::entry::{self, Operation};
use crate::{App, encoding};
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::types::{Body, Entry, Index, LogId, Membership, Micros, SnapshotMeta};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use thiserror::Error;

const MAGIC: [u8; 8] = *b"HFAPPSTA";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = MAGIC.len() + size_of::<u32>();
const CHECKSUM_BYTES: usize = size_of::<u32>();
/// The multiplier of 128-bit FNV.
const DIGEST_PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;

/// Everything that is replicated besides the application's state.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) applied: LogId,
    time: Micros,
    /// A running hash of the applied entries.
    pub(crate) digest: u128,
    newest_type: u16,
    pub(crate) membership: Membership,
    membership_index: Index,
    pub(crate) groups: BTreeMap<u64, Bytes>,
    /// The last entry that changed `groups`.
    pub(crate) groups_index: Index,
}

impl Metadata {
    pub(crate) fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last: self.applied,
            time: self.time,
            membership: self.membership.clone(),
            membership_index: self.membership_index,
            digest: self.digest,
            newest_type: self.newest_type,
            ..SnapshotMeta::default()
        }
    }

    fn advance(&mut self, entry: &Entry) {
        let checksum = match &entry.body {
            Body::Blank => 0,
            Body::Command(bytes) => crc32c::crc32c(bytes),
            Body::Membership(membership) => {
                self.membership = membership.as_ref().clone();
                self.membership_index = entry.id.index;
                0
            }
        };
        for word in [entry.id.term.0, entry.id.index.0, checksum.into()] {
            self.digest = (self.digest ^ u128::from(word)).wrapping_mul(DIGEST_PRIME);
        }
        self.applied = entry.id;
        self.time = entry.time;
    }
}

/// Why a serialized state cannot be loaded.
#[derive(Debug, Error)]
pub(crate) enum LoadError {
    #[error("is corrupt: {0}")]
    Corrupt(&'static str),
    #[error(
        "has format version {0}, but this build reads version {VERSION}; install a newer build"
    )]
    Version(u32),
    #[error(
        "is intact, but does not match this build's state type ({0}); run a build with the type \
         that wrote it"
    )]
    Type(CodecError),
}

/// Invariant: the applied index and the application's state change and are stored together.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct State<A> {
    pub(crate) metadata: Metadata,
    pub(crate) app: A,
}

impl<A: App> State<A> {
    /// Applies an entry. If it is a command, `operation` is its content and a result is returned.
    pub(crate) fn apply(
        &mut self,
        entry: &Entry,
        operation: Option<Operation<A>>,
    ) -> Option<Bytes> {
        let result = operation.map(|operation| self.execute(entry.id.index, operation));
        self.metadata.advance(entry);
        result
    }

    fn execute(&mut self, index: Index, operation: Operation<A>) -> Bytes {
        let metadata = &mut self.metadata;
        metadata.newest_type = metadata.newest_type.max(operation.kind());
        match operation {
            Operation::Command(command) => entry::reply(&self.app.apply(command)),
            Operation::Registry(replace) => {
                let matches = metadata.groups.get(&replace.group) == replace.expected.as_ref();
                if matches {
                    metadata.groups.insert(replace.group, replace.value);
                    metadata.groups_index = index;
                }
                entry::reply(&matches)
            }
            Operation::Truncated => entry::error("the entry is truncated and was not applied"),
        }
    }

    /// Serializes the state. The result must pass [`State::verify`] before it is stored.
    pub(crate) fn serialize(&self) -> Result<Bytes, CodecError> {
        let header = [&MAGIC[..], &VERSION.to_le_bytes()].concat();
        let mut bytes = encoding::append("state", header, self)?;
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        Ok(bytes.into())
    }

    /// Checks that the output of [`State::serialize`] can be loaded. That can depend on the values
    /// in the state, so it is checked every time.
    pub(crate) fn verify(bytes: &[u8]) -> Result<(), CodecError> {
        encoding::read_back::<Self>("state", &bytes[HEADER_BYTES..bytes.len() - CHECKSUM_BYTES])
    }

    pub(crate) fn load(bytes: &[u8]) -> Result<Self, LoadError> {
        let truncated = || LoadError::Corrupt("it is truncated");
        let (content, checksum) = bytes.split_last_chunk().ok_or_else(truncated)?;
        if crc32c::crc32c(content) != u32::from_le_bytes(*checksum) {
            return Err(LoadError::Corrupt("its checksum does not match"));
        }
        let content = content.strip_prefix(&MAGIC).ok_or(LoadError::Corrupt("wrong magic"))?;
        let (version, body) = content.split_first_chunk().ok_or_else(truncated)?;
        match u32::from_le_bytes(*version) {
            VERSION => encoding::decode("state", body).map_err(LoadError::Type),
            other => Err(LoadError::Version(other)),
        }
    }
}
