//! Moves rows from the overlay to the file, one slice at a time.
//!
//! A checkpoint freezes the changes so far together with the header, writes them in transactions that are not durable,
//! and then commits durably. Any thread may run its steps while entries are applied to a new layer.
//!
//! Invariants:
//! - A durable commit contains exactly the changes up to the entry in its header. Rows of the active layer therefore
//!   reach the file only while no checkpoint is in progress.
//! - A row leaves the overlay at the same instant at which readers get a transaction that contains it.
//!
//! A separate thread writes the frozen rows in key order, and ends with a durable commit. It also
//! syncs every MiB, so that no long sync delays the log on the same disk. If the rows add many
//! keys to a range, it rebuilds that range with full pages.

use super::file::Transaction;
use super::overlay::Layer;
use super::pace::Pace;
use super::summary::Totals;
use super::{Engine, Meta, disk_fault, reader};
use holdfast_consensus::fault::StoreFault;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

/// A step that deletes chunks writes almost nothing, so it covers this many slices.
const DELETED_SLICES: usize = 4;

/// Coordinates the threads that run the steps of a checkpoint.
#[derive(Debug, Default)]
pub(super) struct Flush {
    state: Mutex<State>,
    step_ended: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// Present while a checkpoint is in progress.
    checkpoint: Option<Arc<Pace>>,
    is_stepping: bool,
    /// The number of steps that have ended.
    steps: u64,
    /// An older reader prevented the last durable commit from freeing pages.
    has_pinned_pages: bool,
    /// Rows were written since the last durable commit.
    has_new_rows: bool,
    /// The sizes of the state whose header was staged last. Each durable commit has that state.
    totals: Totals,
    /// The bytes that had been written to the file at the last durable commit.
    written_before: u64,
    /// The bytes that the last checkpoint wrote.
    checkpoint_bytes: u64,
}

impl Flush {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn stage_totals(&self, totals: Totals) {
        self.lock().totals = totals;
    }

    /// Waits for the end of the step that another thread is running, if any.
    fn wait<'a>(&self, state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        let steps = state.steps;
        let is_same_step = |state: &mut State| state.is_stepping && state.steps == steps;
        self.step_ended.wait_while(state, is_same_step).unwrap_or_else(PoisonError::into_inner)
    }
}

/// A step in progress. Dropping it publishes the outcome, even if the step panicked.
struct Step<'a, M: Meta> {
    store: &'a Engine<M>,
    /// Whether the checkpoint is complete; `None` until the step returns.
    outcome: Option<Result<bool, StoreFault>>,
}

impl<M: Meta> Drop for Step<'_, M> {
    fn drop(&mut self) {
        let panicked = || Err(StoreFault::Poisoned { detail: "a checkpoint panicked".to_owned() });
        let mut state = self.store.flush.lock();
        match self.outcome.take().unwrap_or_else(panicked) {
            Ok(true) => state.checkpoint = None,
            Ok(false) => {}
            Err(fault) => self.store.gate().fail(fault),
        }
        (state.is_stepping, state.steps) = (false, state.steps + 1);
        self.store.flush.step_ended.notify_all();
    }
}

impl<M: Meta> Engine<M> {
    /// Starts a checkpoint of the current state.
    pub(crate) fn freeze(&self) {
        assert!(!self.is_checkpointing(), "only one checkpoint is in progress at a time");
        self.stage_header();
        self.update(|state| state.frozen = std::mem::take(&mut state.active));
        let pace = self.pacer.begin_checkpoint(self.backlog().cost);
        self.flush.lock().checkpoint = Some(pace);
    }

    /// Adds the current header and the extent of the queue to the changes, as the rows under which the file stores them.
    fn stage_header(&self) {
        let totals = self.update(|state| {
            let active = Arc::make_mut(&mut state.active);
            active.insert(state.meta.header_row(state.queue.is_used()));
            if state.queue.is_used() {
                active.insert(state.queue.row());
            }
            state.trimmed = 0;
            state.meta.totals()
        });
        self.flush.stage_totals(totals);
    }

    /// The bytes that the last checkpoint wrote.
    pub(crate) fn last_checkpoint_bytes(&self) -> u64 {
        self.flush.lock().checkpoint_bytes
    }

    /// True from [`Self::freeze`] until that checkpoint is durable.
    pub(crate) fn is_checkpointing(&self) -> bool {
        self.flush.lock().checkpoint.is_some()
    }

    /// Runs one step of the checkpoint, or waits for the one that another thread is running. Returns false if no
    /// checkpoint is in progress, or if it [waits for space](Self::is_blocked).
    pub(crate) fn step(&self) -> Result<bool, StoreFault> {
        let mut state = self.flush.lock();
        self.gate().check()?;
        let Some(pace) = state.checkpoint.clone().filter(|_| !self.is_blocked()) else {
            return Ok(false);
        };
        if state.is_stepping {
            drop(self.flush.wait(state));
            return Ok(true);
        }
        state.is_stepping = true;
        drop(state);
        let mut step = Step { store: self, outcome: None };
        let outcome = match self.gate().check_open() {
            Err(e) => Err(disk_fault("write a checkpoint", &e)),
            Ok(()) => self.advance_checkpoint(),
        };
        pace.set_remaining(self.read().frozen.cost());
        step.outcome = Some(outcome.clone());
        outcome.map(|_| true)
    }

    /// Does the work of one step. Returns true if the checkpoint is complete.
    fn advance_checkpoint(&self) -> Result<bool, StoreFault> {
        if self.backlog().frozen > 0 {
            self.write_slice(self.limits().slice, |state| &mut state.frozen)?;
            return Ok(false);
        }
        if self.delete_trimmed_chunks()? {
            return Ok(false);
        }
        self.commit(|_| Ok(()))?;
        // A commit that waits for space is not durable. It is repeated once there is some.
        Ok(!self.is_blocked())
    }

    /// Deletes some of the chunks before the extent in the file. Returns false if none was left.
    ///
    /// Invariant: no row of the next durable commit is deleted. A later trim has not reached the file, so it does not count.
    fn delete_trimmed_chunks(&self) -> Result<bool, StoreFault> {
        let base = Arc::clone(&self.read().base);
        let Some(chunks) = &base.chunks else { return Ok(false) };
        let bytes = DELETED_SLICES * self.limits().slice;
        let Some(last) = chunks.removable(base.extent()?.front, bytes)? else { return Ok(false) };
        drop(base);
        self.write(false, |txn| txn.delete_chunks(last), |_| {})?;
        Ok(true)
    }

    /// True while writes wait in memory because the disk is full. No more rows should be written.
    pub(crate) fn is_blocked(&self) -> bool {
        self.file.io.is_buffering()
    }

    /// Retries those writes. Returns the system's error if they still do not fit.
    pub(crate) fn unblock(&self) -> Result<Option<std::io::Error>, StoreFault> {
        match self.file.io.flush_buffered() {
            Err(e) if !self.file.io.can_wait(&e) => Err(disk_fault("write the store back", &e)),
            result => Ok(result.err()),
        }
    }

    /// Shrinks the overlay by a slice. Only the thread that applies entries may call it, while no checkpoint is in
    /// progress.
    pub(crate) fn shrink(&self) -> Result<(), StoreFault> {
        self.write_slice(self.limits().slice, |state| &mut state.active)
    }

    /// Writes all changes to the file without making them durable.
    /// Only the thread that applies entries may call it.
    pub(crate) fn drain(&self) -> Result<(), StoreFault> {
        assert!(!self.is_checkpointing(), "no later change reaches the file during a checkpoint");
        self.write_slice(usize::MAX, |state| &mut state.active)
    }

    /// Makes the current state durable in the calling thread, together with what `extra` writes.
    pub(crate) fn save_with(
        &self,
        extra: impl FnOnce(&Transaction<'_>) -> Result<(), StoreFault>,
    ) -> Result<(), StoreFault> {
        self.stage_header();
        self.drain()?;
        while self.delete_trimmed_chunks()? {}
        self.commit(extra)
    }

    /// Frees the pages that a finished reader had pinned. This
    /// needs a commit, so it is skipped if the commit would make any row durable. No checkpoint may
    /// be in progress.
    pub(crate) fn free_pinned_pages(&self) -> Result<(), StoreFault> {
        let State { has_pinned_pages, has_new_rows, .. } = *self.flush.lock();
        if !has_pinned_pages || has_new_rows || self.file.readers() > 1 || self.is_blocked() {
            return Ok(());
        }
        self.commit(|_| Ok(()))
    }

    /// Seals the file and waits for the step in progress. No checkpoint continues afterwards.
    pub(crate) fn abandon(&self) {
        self.gate().seal();
        drop(self.flush.wait(self.flush.lock()));
    }

    /// Writes about `bytes` from the front of a layer, which no other thread may change meanwhile.
    fn write_slice(
        &self,
        bytes: usize,
        layer: fn(&mut reader::State<M>) -> &mut Arc<Layer>,
    ) -> Result<(), StoreFault> {
        // Keeping the reader would make the apply thread copy each leaf that it changes.
        let (rows, notes_from) = {
            let mut state = reader::State::clone(&self.read());
            (layer(&mut state).front(bytes), state.notes_from)
        };
        if rows.is_empty() && notes_from.is_none() {
            return Ok(());
        }
        self.flush.lock().has_new_rows = true;
        self.write(
            false,
            |txn| txn.write_rows(&rows),
            |state| {
                Arc::make_mut(layer(state)).drop_front(&rows);
            },
        )?;
        self.file.io.sync_if_due().map_err(|e| disk_fault("write the store back", &e))
    }

    /// Makes the rows in the file durable. The rows are not part of this transaction,
    /// because redb frees the pages that a transaction replaces only if no reader is older than it.
    fn commit(
        &self,
        extra: impl FnOnce(&Transaction<'_>) -> Result<(), StoreFault>,
    ) -> Result<(), StoreFault> {
        self.flush.lock().has_pinned_pages = self.file.readers() > 1;
        self.write(true, extra, |_| {})?;
        let written = self.file.io.written();
        let mut state = self.flush.lock();
        if std::mem::take(&mut state.has_new_rows) {
            state.checkpoint_bytes = written - state.written_before;
        }
        state.written_before = written;
        let totals = state.totals;
        drop(state);
        self.store_summary(totals);
        Ok(())
    }

    /// Runs a transaction of the file. Readers see its result and the effect of `then` at the same instant.
    fn write(
        &self,
        durable: bool,
        change: impl FnOnce(&Transaction<'_>) -> Result<(), StoreFault>,
        then: impl FnOnce(&mut reader::State<M>),
    ) -> Result<(), StoreFault> {
        let notes_from = self.read().notes_from;
        self.file.write(durable, |txn| {
            notes_from.map_or(Ok(()), |first| txn.create_idle_table(first))?;
            change(txn)
        })?;
        let base = Arc::new(self.file.read()?);
        let replaced = self.update(|state| {
            then(state);
            state.notes_from = None;
            std::mem::replace(&mut state.base, base)
        });
        // Ending a read transaction takes redb's locks, so it must not happen under ours.
        drop(replaced);
        Ok(())
    }
}
