//! The identity file, which records the owner of a data directory. It never substitutes for a lost
//! log: a member that forgot its vote but kept its id could vote twice in a term (Raft paper,
//! section 5.2).

use crate::disk::{Disk, atomic_file};
use crate::format::record::u32_at;
use crate::home::or_replace;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::{ClusterId, MemberId, Membership, codec};
use serde::{Deserialize, Serialize};
use std::io;

/// The progress of bootstrap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityState {
    /// The member has a durable id and belongs to no cluster yet.
    Empty,
    /// This member is bootstrapping the cluster. Its first entry may not be durable yet.
    Founding {
        /// The first configuration.
        membership: Membership,
    },
    /// The member belongs to the cluster.
    Formed,
}

/// The contents of a data directory's identity file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The member; must equal the id in the log's segment headers.
    pub member: MemberId,
    /// The configured node name.
    pub name: String,
    /// The cluster; zero while there is none.
    pub cluster: ClusterId,
    /// Recovery epoch, as in the log's segment headers.
    pub epoch: u64,
    /// The progress of bootstrap.
    pub state: IdentityState,
    /// Inode number and birth time of this file in nanoseconds, to recognise a copied directory; not
    /// recorded yet.
    pub place: Option<(u64, u64)>,
}

/// The identity file.
pub(crate) use crate::layout::IDENTITY;
const MAGIC: [u8; 8] = *b"HFIDENTY";
/// Version of the identity file that this build reads and writes.
const FORMAT: u32 = 1;
/// The maximum size of an identity file, in bytes.
const BYTES_MAX: u64 = 1 << 20;

/// Why an identity file cannot be used.
#[derive(Debug)]
pub(crate) enum BadIdentity {
    Disk(io::Error),
    /// The text describes the mismatch and the remedy.
    Refused(Problem),
}

impl Identity {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, String> {
        let body = codec::encode("identity", self).map_err(|e| e.to_string())?;
        let len = u32::try_from(body.len()).map_err(|e| e.to_string())?;
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&len.to_le_bytes());
        bytes.extend_from_slice(&body);
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        Ok(bytes)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() < 20 || bytes[..8] != MAGIC {
            return Err("it is not an identity file".into());
        }
        let version = u32_at(bytes, 8);
        if version != FORMAT {
            return Err(format!(
                "it has identity format {version}, this build reads {FORMAT}; install the build that wrote it"
            ));
        }
        let (body, crc) = bytes.split_at(bytes.len() - 4);
        if crc32c::crc32c(body) != u32_at(crc, 0) || u32_at(bytes, 12) as usize != body.len() - 16 {
            return Err("its checksum does not match".into());
        }
        codec::decode("identity", &body[16..]).map_err(|e| e.to_string())
    }

    /// Reads the identity of a directory; `None` if there is none.
    pub(crate) fn read<D: Disk>(disk: &D) -> Result<Option<Self>, BadIdentity> {
        Self::read_in_group(disk, 0)
    }

    pub(crate) fn read_in_group<D: Disk>(
        disk: &D,
        group: u64,
    ) -> Result<Option<Self>, BadIdentity> {
        let refused = |why: String| {
            BadIdentity::Refused(or_replace(
                group,
                &format!(
                    "the file `{IDENTITY}` of the data directory cannot be used: {why}; nothing \
                 was changed. Check the disk, and try again. If the file is corrupt, put it back \
                 from a copy of this same directory"
                ),
            ))
        };
        match atomic_file::read(disk, IDENTITY, BYTES_MAX) {
            Ok(bytes) => bytes.map(|bytes| Self::decode(&bytes).map_err(refused)).transpose(),
            Err(e) if e.kind() == io::ErrorKind::InvalidData => Err(refused(e.to_string())),
            Err(e) => Err(BadIdentity::Disk(e)),
        }
    }

    /// Replaces the identity of a directory; durable when it returns.
    pub(crate) fn write<D: Disk>(&self, disk: &D) -> Result<(), BadIdentity> {
        let bytes = self.encode().map_err(|why| BadIdentity::Refused(why.into()))?;
        atomic_file::replace(disk, IDENTITY, &bytes).map_err(BadIdentity::Disk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Identity {
        Identity {
            member: MemberId(7),
            name: "a".into(),
            cluster: ClusterId(9),
            epoch: 3,
            state: IdentityState::Formed,
            place: None,
        }
    }

    #[test]
    fn identity_round_trips_and_detects_corruption() {
        let bytes = example().encode().unwrap();
        assert_eq!(Identity::decode(&bytes).unwrap(), example());
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 0x10;
            assert!(Identity::decode(&bad).is_err(), "byte {at}");
        }
        for len in 0..bytes.len() {
            assert!(Identity::decode(&bytes[..len]).is_err(), "length {len}");
        }
    }

    #[test]
    fn identity_matches_golden_bytes() {
        let bytes = example().encode().unwrap();
        let mut expected = b"HFIDENTY".to_vec();
        expected.extend_from_slice(&[1, 0, 0, 0, 46, 0, 0, 0]);
        expected.extend_from_slice(&7u64.to_le_bytes());
        expected.extend_from_slice(&1u64.to_le_bytes());
        expected.extend_from_slice(b"a");
        expected.extend_from_slice(&9u128.to_le_bytes());
        expected.extend_from_slice(&3u64.to_le_bytes());
        expected.extend_from_slice(&2u32.to_le_bytes());
        expected.push(0);
        assert_eq!(bytes[..bytes.len() - 4], expected);
    }

    #[test]
    fn newer_identity_error_names_both_versions() {
        let mut bytes = example().encode().unwrap();
        bytes[8] = 2;
        let why = Identity::decode(&bytes).unwrap_err();
        assert!(why.contains("format 2") && why.contains("reads 1"), "{why}");
    }
}
