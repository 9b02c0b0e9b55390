//! A compact copy of the store, built slice by slice in a second file while entries are applied.
//!
//! redb reuses freed pages, but shrinks its file only from the end, and its own compaction needs exclusive access.
//! So after large deletes the records are copied into a new file, which then replaces the old one.
//!
//! Invariant: a record at or below the cursor is equal in both files, unless its key is in `changed`. The copy is
//! complete only if its own digest equals that of the live store.

use super::draft::Draft;
use super::file::NoteRows;
use super::notes::{EFFECTS, IDLE};
use super::overlay::Row;
use super::reader::{Flow, State};
use super::{Engine, HEADER_KEY, Meta};
use crate::digest::record_hash;
use holdfast_consensus::fault::StoreFault;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// The fixed cost of copying a record, in bytes.
const RECORD_COST: usize = 64;

/// The outcome of one compaction of the store's file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compaction {
    /// A compact file replaced the old one.
    Done {
        /// Length of the old file, in bytes.
        before: u64,
        /// Length of the new file, in bytes.
        after: u64,
    },
    /// The copy could not be written. The old file stays in use, and the store retries later.
    Failed(StoreFault),
}

/// The compaction state that the apply thread shares with the views.
#[derive(Debug, Default)]
pub(crate) struct CompactionStatus {
    /// Receives the outcome of the compaction that was requested.
    request: Mutex<Option<Arc<OnceLock<Compaction>>>>,
}

impl CompactionStatus {
    fn lock(&self) -> MutexGuard<'_, Option<Arc<OnceLock<Compaction>>>> {
        self.request.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Concurrent requests share one compaction.
    pub(crate) fn request(&self) -> Arc<OnceLock<Compaction>> {
        Arc::clone(self.lock().get_or_insert_default())
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.lock().is_some()
    }

    pub(crate) fn finish(&self, outcome: &Compaction) {
        if let Some(request) = self.lock().take() {
            request.get_or_init(|| outcome.clone());
        }
    }
}

/// Records that were read from the live store for one step.
pub(crate) struct Slice<M> {
    /// Full keys with their values; `None` for a record that was removed.
    records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Present in the last slice.
    trailer: Option<Trailer<M>>,
}

/// The store's header and per-entry notes, which are copied last.
struct Trailer<M> {
    meta: M,
    idle: NoteRows,
    effects: NoteRows,
}

/// The copy under construction. Until it is complete, its header marks it as empty.
pub(crate) struct StoreCopy<M> {
    pub(crate) target: Engine<M>,
    digest: u128,
    /// The last key that was copied.
    cursor: Vec<u8>,
    changed: BTreeSet<Vec<u8>>,
}

impl<M: Meta> StoreCopy<M> {
    /// Starts a copy into an empty store.
    pub(crate) fn new(target: Engine<M>) -> Self {
        let (cursor, changed) = (HEADER_KEY.to_vec(), BTreeSet::new());
        Self { target, digest: 0, cursor, changed }
    }

    /// Records keys that were written or removed in the live store, so that they are copied again.
    pub(crate) fn record_changes(&mut self, keys: Vec<Vec<u8>>) {
        self.changed.extend(keys.into_iter().filter(|key| *key <= self.cursor));
    }

    /// Reads the changed records, and about `bytes` of those after the cursor. An error is a fault
    /// of the live store.
    pub(crate) fn read(&mut self, live: &Engine<M>, bytes: usize) -> Result<Slice<M>, StoreFault> {
        let reader = live.read();
        let mut records = Vec::new();
        for key in std::mem::take(&mut self.changed) {
            let value = reader.with(&key, <[u8]>::to_vec)?;
            records.push((key, value));
        }
        let trailer = match self.read_after_cursor(&reader, bytes, &mut records)? {
            Flow::Stop => None,
            Flow::Continue => Some(Trailer {
                meta: reader.meta.clone(),
                idle: live.notes(IDLE)?,
                effects: live.notes(EFFECTS)?,
            }),
        };
        Ok(Slice { records, trailer })
    }

    /// Moves the cursor. Returns [`Flow::Stop`] if it stopped before the end.
    fn read_after_cursor(
        &mut self,
        reader: &State<M>,
        mut bytes: usize,
        records: &mut Vec<(Vec<u8>, Option<Vec<u8>>)>,
    ) -> Result<Flow, StoreFault> {
        let (from, mut flow) = (self.cursor.clone(), Flow::Continue);
        reader.scan_from(&from, |key, value| {
            if bytes == 0 {
                flow = Flow::Stop;
            } else if key != from {
                bytes = bytes.saturating_sub(key.len() + value.len() + RECORD_COST);
                records.push((key.to_vec(), Some(value.to_vec())));
                key.clone_into(&mut self.cursor);
            }
            Ok(flow)
        })?;
        Ok(flow)
    }

    /// The changes that a slice makes to the copy. A row of the queue never changes, and the slice has those that
    /// were added or removed in order.
    fn draft(&mut self, slice: &Slice<M>) -> Result<Draft, StoreFault> {
        let copied = self.target.read();
        let mut draft = Draft::new(copied.queue);
        for (key, value) in &slice.records {
            let hash = |value: &[u8]| record_hash(key[0], &key[1..], value);
            let old = copied.with(key, |old| (hash(old), key.len() + old.len()))?;
            let new_hash = value.as_deref().map_or(0, hash);
            match (old, value) {
                (None, None) => {}
                (None, Some(value)) => draft.add(key, value, new_hash)?,
                (Some((_, bytes)), None) => draft.remove(key, bytes as u64)?,
                (Some(_), Some(value)) => drop(draft.insert(Row::record(key, value, new_hash))),
            }
            let old_hash = old.map_or(0, |(hash, _)| hash);
            self.digest = self.digest.wrapping_sub(old_hash).wrapping_add(new_hash);
        }
        Ok(draft)
    }

    /// Writes a slice durably. Returns true once the copy is complete. An error affects only the
    /// copy.
    pub(crate) fn write(&mut self, slice: &Slice<M>) -> Result<bool, StoreFault> {
        let draft = self.draft(slice)?;
        self.target.write_layer(draft, |_, _| {});
        let Some(trailer) = &slice.trailer else {
            return self.target.save_with(|_| Ok(())).map(|()| false);
        };
        if self.digest != trailer.meta.digest() {
            let why = "the copied records do not match the store's digest";
            return Err(StoreFault::Untrusted(why.to_owned()));
        }
        self.target.update(|state| state.meta = trailer.meta.clone());
        self.target.save_with(|txn| {
            txn.write_notes(IDLE, &trailer.idle)?;
            txn.write_notes(EFFECTS, &trailer.effects)
        })?;
        Ok(true)
    }
}
