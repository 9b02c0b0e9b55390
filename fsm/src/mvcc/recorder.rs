//! Records the changes of keys, for entries of every type.
//!
//! A write changes the key's row immediately. The history is appended at the end of the entry, so a
//! key that the entry writes several times gets one change.

use super::layout::{self, Change, ChangeId, Head, Section, Version};
use super::{Abort, LeaseId, PREFIX, Rejection, SkipRevisions, Skips, leases};
use crate::header::Header;
use crate::records::{self, TableId};
use crate::rows::Rows;
use crate::rules::KV_RESERVED;
use crate::storage::overlay::Row;
use holdfast_command::transaction;
use holdfast_consensus::Entry;
use holdfast_consensus::fault::StoreFault;

/// The history during one transaction of the overlay.
#[derive(Default)]
pub(crate) struct Recorder {
    /// Its row is written once, at the end. The revision is zero while history is off.
    pub(crate) head: Head,
    stored: Head,
    /// The keys that the current entry has written, in the order of their first write.
    pending: Vec<Pending>,
}

struct Pending {
    before: Option<Row>,
    /// The newest record or the removal.
    after: Row,
}

impl Pending {
    /// The key without the number of its table.
    fn key(&self) -> &[u8] {
        &self.after.key()[1..]
    }
}

impl Recorder {
    pub(crate) const fn is_on(&self) -> bool {
        self.head.revision > 0
    }

    /// True if changes of this key must be made with [`put`] and [`delete`].
    pub(crate) fn records(&self, key: &[u8]) -> bool {
        self.is_on() && !key.starts_with(KV_RESERVED)
    }

    /// True if a command must not name this key.
    pub(crate) fn owns(&self, key: &[u8]) -> bool {
        self.is_on() && key.starts_with(PREFIX)
    }

    /// The position of a key's change in the current entry, and the key's row before that entry. `current` is its row now.
    fn position(&self, key: &[u8], current: Option<&Row>) -> (usize, Option<Row>) {
        // Only a `Transaction` can write a key twice.
        let mut earlier = self.pending.iter().take(transaction::PARTS_MAX);
        match earlier.position(|change| change.key() == key) {
            Some(position) => (position, self.pending[position].before.clone()),
            None => (self.pending.len(), current.cloned()),
        }
    }

    fn set(&mut self, position: usize, change: Pending) {
        match self.pending.get_mut(position) {
            Some(earlier) => *earlier = change,
            None => self.pending.push(change),
        }
    }
}

pub(crate) fn begin_batch(rows: &mut Rows<'_>, header: &Header) -> Result<(), StoreFault> {
    let head = rows.source().head(header)?.unwrap_or_default();
    rows.history = Recorder { head, stored: head, pending: Vec::new() };
    Ok(())
}

pub(crate) fn end_batch(rows: &mut Rows<'_>) -> Result<(), StoreFault> {
    let Recorder { head, stored, .. } = rows.history;
    if head == stored { Ok(()) } else { write_head(rows) }
}

fn write_head(rows: &mut Rows<'_>) -> Result<(), StoreFault> {
    rows.put_internal(&Section::Head.prefix(), &layout::encode(&rows.history.head))
}

pub(crate) fn enable(rows: &mut Rows<'_>, index: u64) -> Result<(), Abort> {
    if rows.history.is_on() {
        return Ok(());
    }
    if !rows.first_keys(&records::key(TableId::Kv, PREFIX), 1)?.is_empty() {
        return Err(Rejection::PrefixInUse.into());
    }
    rows.history.head =
        Head { revision: index, floor: index, trimmed: index - 1, ..Head::default() };
    Ok(write_head(rows)?)
}

pub(crate) fn skip(rows: &mut Rows<'_>, index: u64, skip: SkipRevisions) -> Result<(), Abort> {
    if !rows.history.is_on() {
        return Err(Rejection::Disabled.into());
    }
    let key = Section::Skips.prefix();
    let mut skips: Skips = rows.source().get(&key)?.unwrap_or_default();
    skips.add(index, skip)?;
    rows.history.head.revision = index;
    Ok(rows.put_internal(&key, &layout::encode(&skips))?)
}

fn change_id(revision: u64, position: usize) -> ChangeId {
    ChangeId { revision, position: u32::try_from(position).expect("at most CHANGED_KEYS_MAX") }
}

/// `current` is the key's row before this call.
pub(crate) fn put(
    rows: &mut Rows<'_>,
    (key, value, lease): (&[u8], &[u8], LeaseId),
    current: Option<&Row>,
    index: u64,
) -> Result<(), StoreFault> {
    let (position, before) = rows.history.position(key, current);
    let previous = Version::of(before.as_ref())?;
    let after = Version::after(previous, change_id(index, position), (value, lease)).to_row(key);
    rows.replace(current, after.clone());
    rows.history.set(position, Pending { before, after });
    Ok(())
}

/// Returns true if the key existed.
pub(crate) fn delete(rows: &mut Rows<'_>, key: &[u8]) -> Result<bool, StoreFault> {
    let Some(current) = rows.source().row(key)? else { return Ok(false) };
    let (position, before) = rows.history.position(key, Some(&current));
    rows.history.set(position, Pending { before, after: Row::new(current.key(), None) });
    rows.remove_raw(TableId::Kv, current.key())
}

/// Appends the changes of an entry, and updates deletion markers and leases.
pub(crate) fn end_entry(rows: &mut Rows<'_>, entry: &Entry) -> Result<(), StoreFault> {
    if rows.history.pending.is_empty() {
        return Ok(());
    }
    let mut pending = std::mem::take(&mut rows.history.pending);
    for (position, change) in pending.drain(..).enumerate() {
        let key = change.key();
        let before = change.before.as_ref().and_then(Row::value);
        let after = change.after.value();
        let id = change_id(entry.id.index.0, position);
        let marker = || Section::Deleted.key(key, &[]);
        let mut deletion = None;
        match (before, after) {
            (None, None) => continue,
            (None, Some(_)) => deletion = rows.source().get(&marker())?,
            (Some(_), None) => rows.put_internal(&marker(), &layout::encode(&id))?,
            (Some(_), Some(_)) => {}
        }
        if deletion.is_some() {
            rows.remove_internal(&marker())?;
        }
        leases::update(rows, key, (before, after))?;
        rows.append_change(id, &Change { time: entry.time, key, before, after, deletion })?;
    }
    rows.history.pending = pending;
    Ok(())
}
