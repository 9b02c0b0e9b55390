//! The keys and encodings of the rows under [`PREFIX`]. They are frozen.
//!
//! Each row is a [`KvValue`](crate::records::KvValue) whose `modified` is zero. No entry has that index, so a key that a
//! client wrote before history was on cannot pass for one of them.
//!
//! Numbers in the keys are big-endian binary, with 4 bytes for a position and 8 otherwise.
//!
//! | key after `_holdfast/mvcc/` | value |
//! |---|---|
//! | `head` | the revision, the floor, the newest trimmed revision, the size of the changes, and the numbers of leases and rows |
//! | `gaps` | the ranges of revisions that imports and recoveries have skipped |
//! | `change/REVISION POSITION` | the log time; the key, its old row and its new row, each after its length; for a re-created key, the revision and position of its deletion |
//! | `deleted/KEY` | the revision and position of the key's deletion |
//! | `lease/ID` | the TTL, the expiry time, the last entry that attached a key, and the number and size of its keys |
//! | `leased/ID KEY` | empty |
//! | `due/TIME ID` | empty; the expiry queue |
//!
//! The row of a key that is written with history on has 28 more bytes after its value: the creation
//! revision, the version, the lease and the position of its change.

use super::{KeyValue, LeaseId, PREFIX, corrupt};
use crate::records::TableId;
use crate::storage::overlay::Row;
use crate::storage::queue;
use bytes::{Buf, BufMut, Bytes};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Micros, codec};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The bytes of a `KvValue` before its value: the index and the length.
const ROW_HEAD: usize = 16;
/// The bytes after the value of a key that was written with history on.
pub(crate) const TAIL: usize = 28;

/// A kind of row.
#[derive(Copy, Clone)]
pub(crate) enum Section {
    /// A [`Change`], by its [`ChangeId`].
    Change,
    /// The [`ChangeId`] of a deletion, by key.
    Deleted,
    /// Empty, by expiry time and lease.
    Due,
    /// The [`Gaps`](super::Gaps).
    Gaps,
    Head,
    /// A [`Lease`], by id.
    Lease,
    /// Empty, by lease and key.
    Leased,
    /// The [`Skips`](super::Skips).
    Skips,
}

impl Section {
    /// Each of these is one row that stays in memory, because threads that must not read the file need it.
    pub(crate) const RESIDENT: [Self; 3] = [Self::Gaps, Self::Head, Self::Skips];

    /// The full key of a row. Numbers in keys are big-endian.
    pub(crate) fn key(self, first: &[u8], second: &[u8]) -> Vec<u8> {
        let name = match self {
            Self::Change => return [queue::PREFIX, first, second].concat(),
            Self::Deleted => "deleted/",
            Self::Due => "due/",
            Self::Gaps => "gaps",
            Self::Head => "head",
            Self::Lease => "lease/",
            Self::Leased => "leased/",
            Self::Skips => "skips",
        };
        [&[TableId::Kv as u8], PREFIX, name.as_bytes(), first, second].concat()
    }

    pub(crate) fn prefix(self) -> Vec<u8> {
        self.key(&[], &[])
    }
}

/// True for the full key of a deletion marker.
pub(crate) fn is_marker(key: &[u8]) -> bool {
    key[1..].strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with(b"deleted/"))
}

/// The extent of the history.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The last entry that changed a visible key, or else the one that switched history on.
    pub revision: u64,
    /// The oldest revision that can be read, or at which a watch can start.
    pub floor: u64,
    /// The newest revision whose changes are not all stored.
    pub trimmed: u64,
    /// The size of the stored changes.
    pub bytes: u64,
    pub leases: u64,
    /// The number of rows under [`PREFIX`].
    pub rows: u64,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// In seconds.
    pub ttl: u64,
    /// In log time.
    pub expires_at: Micros,
    /// The last entry that granted it or attached a key.
    pub attached: u64,
    pub keys: u64,
    /// The size of its keys and their values.
    pub bytes: u64,
}

/// Orders all changes.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeId {
    pub(crate) revision: u64,
    pub(crate) position: u32,
}

impl ChangeId {
    /// The end of its key: the revision, and then the position.
    pub(crate) fn number(self) -> queue::Id {
        u128::from(self.revision) << u32::BITS | u128::from(self.position)
    }

    pub(crate) fn key(self) -> queue::Key {
        queue::key_of(self.number())
    }

    pub(crate) fn of_key(key: &[u8]) -> Result<Self, StoreFault> {
        let mut id = &key.last_chunk::<12>().ok_or_else(|| corrupt("a key is too short"))?[..];
        Ok(Self { revision: id.get_u64(), position: id.get_u32() })
    }
}

/// Writes the start of a row whose value has `length` bytes.
fn put_row_head(out: &mut impl BufMut, modified: u64, length: usize) {
    out.put_u64_le(modified);
    out.put_u64_le(length as u64);
}

pub(crate) fn encode<T: Serialize>(record: &T) -> Vec<u8> {
    let value = codec::encode("history row", record).expect("it has a few numbers");
    let mut row = Vec::with_capacity(ROW_HEAD + value.len());
    put_row_head(&mut row, 0, value.len());
    row.put_slice(&value);
    row
}

pub(crate) fn decode<T: DeserializeOwned>(row: &[u8]) -> Result<T, StoreFault> {
    codec::decode("history row", Version::decode(row)?.value).map_err(|e| corrupt(&e.to_string()))
}

/// The record of a key, borrowed from its row.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct Version<'a> {
    /// The change that wrote it.
    pub(crate) id: ChangeId,
    pub(crate) value: &'a [u8],
    pub(crate) created: u64,
    pub(crate) number: u64,
    pub(crate) lease: LeaseId,
}

impl<'a> Version<'a> {
    /// The version that a put creates.
    pub(crate) fn after(
        previous: Option<Version<'_>>,
        id: ChangeId,
        (value, lease): (&'a [u8], LeaseId),
    ) -> Self {
        let (created, number) = previous.map_or((id.revision, 1), |it| (it.created, it.number + 1));
        Self { id, value, created, number, lease }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut row = Vec::with_capacity(self.encoded_len());
        self.put(&mut row);
        row
    }

    /// The record of this key.
    pub(crate) fn to_row(self, key: &[u8]) -> Row {
        Row::encode(TableId::Kv as u8, key, self.encoded_len(), |mut value| self.put(&mut value))
    }

    const fn encoded_len(&self) -> usize {
        ROW_HEAD + self.value.len() + TAIL
    }

    fn put(&self, row: &mut impl BufMut) {
        put_row_head(row, self.id.revision, self.value.len());
        row.put_slice(self.value);
        row.put_u64_le(self.created);
        row.put_u64_le(self.number);
        row.put_i64_le(self.lease);
        row.put_u32_le(self.id.position);
    }

    pub(crate) fn decode(row: &'a [u8]) -> Result<Self, StoreFault> {
        let malformed = || StoreFault::Untrusted("a kv record has the wrong length".to_owned());
        Self::parse(row).ok_or_else(malformed)
    }

    /// The version in a key's row, if the key exists.
    pub(crate) fn of(row: Option<&'a Row>) -> Result<Option<Self>, StoreFault> {
        row.and_then(Row::value).map(Self::decode).transpose()
    }

    fn parse(mut row: &'a [u8]) -> Option<Self> {
        let revision = row.try_get_u64_le().ok()?;
        let value = take_bytes(&mut row)?;
        let (created, number, lease, position) = match row.len() {
            0 => (revision, 1, 0, 0),
            TAIL => (row.get_u64_le(), row.get_u64_le(), row.get_i64_le(), row.get_u32_le()),
            _ => return None,
        };
        Some(Self { id: ChangeId { revision, position }, value, created, number, lease })
    }

    /// The bytes that it counts towards the limits of a lease or a transaction.
    pub(crate) const fn size(&self, key: &[u8]) -> u64 {
        (key.len() + self.value.len()) as u64
    }

    pub(crate) fn to_record(self, key: Bytes) -> KeyValue {
        let Self { id, value, created, number: version, lease } = self;
        let value = Bytes::copy_from_slice(value);
        KeyValue { key, value, created, modified: id.revision, version, lease }
    }
}

fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(rest.try_get_u64_le().ok()?).ok()?;
    rest.split_off(..length)
}

/// What one revision did to one key.
pub(crate) struct Change<'a> {
    /// The log time of its entry.
    pub(crate) time: Micros,
    pub(crate) key: &'a [u8],
    /// The key's rows.
    pub(crate) before: Option<&'a [u8]>,
    pub(crate) after: Option<&'a [u8]>,
    /// If it creates the key: the deletion that came before, unless that was already trimmed.
    pub(crate) deletion: Option<ChangeId>,
}

impl<'a> Change<'a> {
    /// Appends its row.
    pub(crate) fn encode(&self, row: &mut Vec<u8>) {
        let parts = [self.key, self.before.unwrap_or_default(), self.after.unwrap_or_default()];
        let fixed = 8 + 3 * 8 + self.deletion.map_or(0, |_| 12);
        put_row_head(row, 0, fixed + parts.iter().map(|part| part.len()).sum::<usize>());
        row.put_u64_le(self.time);
        for part in parts {
            row.put_u64_le(part.len() as u64);
            row.put_slice(part);
        }
        if let Some(deletion) = self.deletion {
            row.put_u64_le(deletion.revision);
            row.put_u32_le(deletion.position);
        }
    }

    pub(crate) fn decode(row: &'a [u8]) -> Result<Self, StoreFault> {
        Self::parse(Version::decode(row)?.value).ok_or_else(|| corrupt("a change is malformed"))
    }

    fn parse(mut rest: &'a [u8]) -> Option<Self> {
        let (time, key) = (rest.try_get_u64_le().ok()?, take_bytes(&mut rest)?);
        let mut row = || take_bytes(&mut rest).map(|row| (!row.is_empty()).then_some(row));
        let (before, after) = (row()?, row()?);
        let deletion = match rest.len() {
            0 => None,
            12 => Some(ChangeId { revision: rest.get_u64_le(), position: rest.get_u32_le() }),
            _ => return None,
        };
        Some(Self { time, key, before, after, deletion })
    }
}
