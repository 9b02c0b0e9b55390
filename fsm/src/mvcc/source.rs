//! Reads the rows of history, in the same way for a view and for an entry that is being applied.

use super::layout::{self, Change, ChangeId, Head, Lease, Section, Version};
use super::{Abort, KeyRange, LeaseId, RangeEnd, Rejection, corrupt};
use crate::command::kind;
use crate::header::Header;
use crate::reader::{Flow, Reader};
use crate::records::{self, TableId};
use crate::rows::after_prefix;
use crate::rules::KV_RESERVED;
use crate::storage::draft::Draft;
use crate::storage::overlay::{Order, Row};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use serde::de::DeserializeOwned;

/// The smallest key that sorts after all reserved keys.
const AFTER_RESERVED: &[u8] = b"_holdfast0";

/// Receives a key and its record.
pub(crate) type Visitor<'a> = dyn FnMut(&[u8], Version<'_>) -> Result<(), Abort> + 'a;

/// Counts the rows that a request reads. The count depends only on the state, so all replicas agree on it.
pub(crate) struct Budget {
    pub(crate) used: usize,
    pub(crate) max: usize,
}

impl Budget {
    pub(super) fn spend(&mut self, row: &[u8]) -> Result<(), Rejection> {
        self.spend_rows(1 + row.len() / 1024)
    }

    pub(super) const fn spend_rows(&mut self, rows: usize) -> Result<(), Rejection> {
        self.used += rows;
        if self.used > self.max { Err(Rejection::TooManyReads { max: self.max }) } else { Ok(()) }
    }
}

/// A state, with the changes of an open transaction of the overlay on top.
#[derive(Copy, Clone)]
pub(crate) struct Source<'a> {
    pub(crate) reader: &'a Reader,
    pub(crate) newer: &'a Draft,
}

impl<'a> Source<'a> {
    pub(crate) const fn of(reader: &'a Reader) -> Self {
        Self { reader, newer: Draft::EMPTY }
    }

    pub(crate) fn with<T>(
        self,
        key: &[u8],
        take: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, StoreFault> {
        self.reader.with_newer(self.newer, key, take)
    }

    pub(crate) fn get<T: DeserializeOwned>(self, key: &[u8]) -> Result<Option<T>, StoreFault> {
        self.with(key, layout::decode)?.transpose()
    }

    /// The row of a [resident section](Section::RESIDENT).
    fn resident_row(self, section: Section) -> Option<&'a [u8]> {
        let key = section.prefix();
        self.newer.layer().get(&key).or_else(|| self.reader.resident.get(&key)).and_then(Row::value)
    }

    /// Like [`Self::get`], for a resident section. It never reads the file.
    pub(crate) fn resident<T: DeserializeOwned + Default>(
        self,
        section: Section,
    ) -> Result<T, StoreFault> {
        self.resident_row(section).map_or_else(|| Ok(T::default()), layout::decode)
    }

    /// `None` while history is off.
    pub(crate) fn head(self, header: &Header) -> Result<Option<Head>, StoreFault> {
        if header.newest_type < kind::MVCC {
            return Ok(None);
        }
        let decode = |row: &[u8]| match Version::decode(row)?.id.revision {
            0 => layout::decode(row).map(Some),
            _ => Ok(None),
        };
        self.resident_row(Section::Head).map_or(Ok(None), decode)
    }

    pub(crate) fn lease(self, id: LeaseId) -> Result<Option<Lease>, StoreFault> {
        self.get(&Section::Lease.key(&id.to_be_bytes(), &[]))
    }

    fn scan<E: From<StoreFault>>(
        self,
        (from, end): (&[u8], &[u8]),
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, E>,
    ) -> Result<(), E> {
        let mut result = Ok(());
        if from < end {
            self.reader.scan(self.newer, (from, Some(end)), Order::Ascending, |key, row| {
                Ok(visit(key, row).unwrap_or_else(|error| {
                    result = Err(error);
                    Flow::Stop
                }))
            })?;
        }
        result
    }

    /// Decodes what follows `prefix` in each of the first `limit` full keys that start with it.
    pub(crate) fn suffixes<T>(
        self,
        prefix: &[u8],
        limit: usize,
        decode: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Vec<T>, StoreFault> {
        let mut found = Vec::new();
        self.scan::<StoreFault>((prefix, &after_prefix(prefix)), |key, _| {
            if found.len() == limit {
                return Ok(Flow::Stop);
            }
            found.push(decode(&key[prefix.len()..]).ok_or_else(|| corrupt("a key is malformed"))?);
            Ok(Flow::Continue)
        })?;
        Ok(found)
    }

    /// The smallest suffix of a key with this prefix that does not sort before `from`.
    pub(crate) fn first_suffix(
        self,
        prefix: &[u8],
        from: &[u8],
    ) -> Result<Option<Vec<u8>>, StoreFault> {
        let mut found = None;
        self.scan::<StoreFault>((&[prefix, from].concat(), &after_prefix(prefix)), |key, _| {
            found = Some(key[prefix.len()..].to_vec());
            Ok(Flow::Stop)
        })?;
        Ok(found)
    }

    /// Visits the changes from `revision` on, each with its full key and its row.
    pub(super) fn changes(
        self,
        revision: u64,
        mut visit: impl FnMut(ChangeId, Change<'_>, (&[u8], &[u8])) -> Result<Flow, StoreFault>,
    ) -> Result<(), StoreFault> {
        let from = ChangeId { revision, position: 0 }.key();
        self.scan((&from, &after_prefix(&Section::Change.prefix())), |key, row| {
            visit(ChangeId::of_key(key)?, Change::decode(row)?, (key, row))
        })
    }

    /// Visits the rows whose full key is `prefix` followed by a key of the range.
    ///
    /// Invariant: no reserved key is visited, so none can be read, compared or deleted.
    pub(crate) fn visible(
        self,
        prefix: &[u8],
        keys: &KeyRange,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<Flow, Abort>,
    ) -> Result<(), Abort> {
        let full = |key: &[u8]| [prefix, key].concat();
        let from = full(&keys.start);
        let end = match &keys.end {
            RangeEnd::Single if keys.start.starts_with(KV_RESERVED) => return Ok(()),
            RangeEnd::Single => {
                return self
                    .with(&from, |row| visit(&keys.start, row).map(drop))?
                    .unwrap_or(Ok(()));
            }
            RangeEnd::Before(end) => full(end),
            RangeEnd::Unbounded => after_prefix(prefix),
        };
        let (before, after) = (full(KV_RESERVED), full(AFTER_RESERVED));
        let mut flow = Flow::Continue;
        for (from, end) in [(&from, (&before).min(&end)), ((&after).max(&from), &end)] {
            if flow == Flow::Continue {
                self.scan((from, end), |key, row| {
                    visit(&key[prefix.len()..], row).inspect(|next| flow = *next)
                })?;
            }
        }
        Ok(())
    }

    /// The current row of a key.
    pub(crate) fn row(self, key: &[u8]) -> Result<Option<Row>, StoreFault> {
        self.reader.record(self.newer, &records::key(TableId::Kv, key))
    }

    /// The current value of a key that exists.
    pub(super) fn value(self, key: &[u8]) -> Result<Bytes, StoreFault> {
        let copy = |row: &[u8]| Version::decode(row).map(|it| Bytes::copy_from_slice(it.value));
        let value = self.with(&records::key(TableId::Kv, key), copy)?;
        value.ok_or_else(|| corrupt("a listed key is missing"))?
    }

    /// Visits the keys of a range as they were at `past`, which must not be below the floor. Without it, visits the
    /// current keys, and only those come in key order.
    pub(crate) fn versions(
        self,
        keys: &KeyRange,
        past: Option<u64>,
        budget: &mut Budget,
        visit: &mut Visitor<'_>,
    ) -> Result<(), Abort> {
        self.visible(&[TableId::Kv as u8], keys, |key, row| {
            budget.spend(row)?;
            let current = Version::decode(row)?;
            match past.filter(|past| *past < current.id.revision) {
                Some(past) => self.undo(current.id, past, budget, visit)?,
                None => visit(key, current)?,
            }
            Ok(Flow::Continue)
        })?;
        let Some(past) = past else { return Ok(()) };
        self.visible(&Section::Deleted.prefix(), keys, |_, marker| {
            budget.spend(marker)?;
            self.undo(layout::decode(marker)?, past, budget, visit).map(|()| Flow::Continue)
        })
    }

    /// Follows the changes of a key back from `last`, and visits its record at `past` if it had one.
    pub(super) fn undo(
        self,
        last: ChangeId,
        past: u64,
        budget: &mut Budget,
        visit: &mut Visitor<'_>,
    ) -> Result<(), Abort> {
        let mut next = Some(last);
        while let Some(id) = next.filter(|id| id.revision > past) {
            let step = |row: &[u8]| {
                budget.spend(row)?;
                let change = Change::decode(row)?;
                match change.before.map(Version::decode).transpose()? {
                    Some(before) if before.id.revision <= past => {
                        visit(change.key, before).map(|()| None)
                    }
                    Some(before) => Ok(Some(before.id)),
                    None => Ok(change.deletion),
                }
            };
            next = self.with(&id.key(), step)?.ok_or_else(|| corrupt("a change is missing"))??;
        }
        Ok(())
    }
}
