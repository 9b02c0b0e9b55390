//! The state's header, which contains everything other than the records. It is written in the same
//! transaction as the effects it describes, and comes first in every snapshot.

use crate::command::kind;
use crate::records::Counts;
pub(crate) use crate::storage::HEADER_KEY;
use holdfast_consensus::codec;
use holdfast_consensus::{ClusterId, Index, LogId, Membership, Micros, SnapshotMeta};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Magic of the header row of a store.
pub const STORE_MAGIC: [u8; 4] = *b"HFST";
/// The newest version of a store. It keeps its revision history in chunks.
pub const STORE_VERSION: u16 = 3;
/// The version of a store without chunks, which 0.1.6 can read too. It is also that of the header in a snapshot.
const PLAIN_VERSION: u16 = 2;

/// The checksum starts from the version, so that no flipped bit turns one version into the other.
fn checksum(version: u16, body: &[u8]) -> u32 {
    crc32c::crc32c_append(u32::from(version - PLAIN_VERSION), body)
}

/// The header of a state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The cluster.
    pub cluster: ClusterId,
    /// Recovery epoch of the log that feeds the state.
    pub epoch: u64,
    /// State epoch, for stamps: zero until an import changes it.
    pub state_epoch: u64,
    /// The Raft group.
    pub group: u64,
    /// The last applied entry.
    pub last: LogId,
    /// Log time of that entry.
    pub time: Micros,
    /// The last *applied* configuration.
    pub membership: Membership,
    /// Index of the entry that carries it; zero before the first.
    pub membership_index: Index,
    /// State digest: the sum of the hashes of all records.
    pub digest: u128,
    /// Newest entry type ever applied; never decreases.
    pub newest_type: u16,
    /// Rows per table.
    pub counts: Counts,
}

/// Why a header cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum HeaderFault {
    /// Not a header, or one whose checksum does not match.
    #[error("{0}")]
    Damaged(String),
    /// Written by a newer build.
    #[error(
        "written in format {found}, and this build knows formats up to {known}; install a newer build"
    )]
    NewerFormat {
        /// The format found.
        found: u16,
        /// The newest that this build knows.
        known: u16,
    },
    /// Written by a build from before the first release.
    #[error(
        "written in format {found}, which no released build ever wrote, and this build reads format {known}; use the build that wrote it"
    )]
    OlderFormat {
        /// The format found.
        found: u16,
        /// The one that this build reads.
        known: u16,
    },
    /// It has applied an entry type that this build does not know.
    #[error(
        "has applied entry type {found}, and this build knows types up to {known}; install a newer build"
    )]
    NewerType {
        /// The newest type applied.
        found: u16,
        /// The newest that this build knows.
        known: u16,
    },
}

impl HeaderFault {
    /// The message as the rest of a sentence whose subject is the store.
    pub(crate) fn predicate(&self) -> String {
        match self {
            Self::Damaged(why) => format!("is corrupt: {why}"),
            Self::NewerFormat { .. } | Self::OlderFormat { .. } => format!("was {self}"),
            Self::NewerType { .. } => self.to_string(),
        }
    }

    /// The fault for an unsupported format version.
    pub(crate) const fn other_format(found: u16, known: u16) -> Self {
        if found < known {
            Self::OlderFormat { found, known }
        } else {
            Self::NewerFormat { found, known }
        }
    }
}

impl Header {
    /// Encodes it as `magic, version: u16, crc32c: u32 of the body, body`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.encode_for_store(false)
    }

    /// The same with the version that a store needs. An older build then rejects the store, instead of missing its chunks.
    pub(crate) fn encode_for_store(&self, has_chunks: bool) -> Vec<u8> {
        let version = if has_chunks { STORE_VERSION } else { PLAIN_VERSION };
        let body = codec::encode("header", self)
            .expect("a header is a few hundred bytes, far below the codec's limit");
        let mut out = Vec::with_capacity(10 + body.len());
        out.extend_from_slice(&STORE_MAGIC);
        out.extend_from_slice(&version.to_le_bytes());
        out.extend_from_slice(&checksum(version, &body).to_le_bytes());
        out.extend_from_slice(&body);
        out
    }

    /// Decodes and verifies it.
    ///
    /// # Errors
    /// [`HeaderFault`].
    pub fn decode(bytes: &[u8]) -> Result<Self, HeaderFault> {
        let corrupt = |what: &str| HeaderFault::Damaged(what.to_owned());
        let (magic, rest) =
            bytes.split_first_chunk::<4>().ok_or_else(|| corrupt("the header is cut short"))?;
        if *magic != STORE_MAGIC {
            return Err(corrupt("the header has the wrong magic number"));
        }
        let (version, rest) =
            rest.split_first_chunk::<2>().ok_or_else(|| corrupt("the header is cut short"))?;
        let found = u16::from_le_bytes(*version);
        if !(PLAIN_VERSION..=STORE_VERSION).contains(&found) {
            return Err(HeaderFault::other_format(
                found,
                found.clamp(PLAIN_VERSION, STORE_VERSION),
            ));
        }
        let (crc, body) =
            rest.split_first_chunk::<4>().ok_or_else(|| corrupt("the header is cut short"))?;
        if checksum(found, body) != u32::from_le_bytes(*crc) {
            return Err(corrupt("the header's checksum does not match"));
        }
        let header: Self =
            codec::decode("header", body).map_err(|e| HeaderFault::Damaged(e.to_string()))?;
        if header.newest_type > kind::NEWEST {
            let (found, known) = (header.newest_type, kind::NEWEST);
            return Err(HeaderFault::NewerType { found, known });
        }
        Ok(header)
    }

    /// Returns the metadata for a snapshot of this state, without the length.
    #[must_use]
    pub fn label(&self) -> SnapshotMeta {
        SnapshotMeta {
            last: self.last,
            time: self.time,
            membership: self.membership.clone(),
            membership_index: self.membership_index,
            group: self.group,
            cluster: self.cluster,
            epoch: self.epoch,
            digest: self.digest,
            bytes: 0,
            newest_type: self.newest_type,
        }
    }

    /// Returns the first field in which snapshot metadata differs from this header, if any.
    #[must_use]
    pub fn differs_from(&self, label: &SnapshotMeta) -> Option<&'static str> {
        let own = self.label();
        [
            (own.last == label.last, "last entry"),
            (own.time == label.time, "log time"),
            (own.membership == label.membership, "configuration"),
            (own.membership_index == label.membership_index, "index of the configuration"),
            (own.group == label.group, "group"),
            (own.cluster == label.cluster, "cluster"),
            (own.epoch == label.epoch, "recovery epoch"),
            (own.digest == label.digest, "digest"),
            (own.newest_type == label.newest_type, "newest entry type"),
        ]
        .into_iter()
        .find_map(|(equal, field)| (!equal).then_some(field))
    }
}
