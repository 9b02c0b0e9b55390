//! The [`StateMachine`] implementation for a database.
//!
//! Invariant: after any error that may have changed the database, the store is closed until it is reopened. The state in
//! memory is then read from its notes again.
//!
//! Invariant: a database whose sync has failed is never used again. The kernel may have dropped its writes, and would
//! report success the next time. The machine reopens empty, and the replica rebuilds it from the snapshot and the log.

use super::folders::Folders;
use super::hash::{self, Hashed};
use super::stream::{self, Header};
use super::transaction::{self, AfterCommit, failed};
use super::{Error, OnDisk, Store, notes};
use crate::advice::Advised;
use crate::batch::Batch;
use crate::checkpoint::{self, DIRECTORY, check_not_diverged};
use crate::format::{BUFFER_BYTES, LoadError, RUN_COMPATIBLE};
use crate::snapshot::{Image, check_chunk, check_content, check_type};
use crate::spool::{SharedSpool, Spool};
use crate::state::{CapturedHash, State};
use crate::view::View;
use bytes::Bytes;
use holdfast_consensus::Entries;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, SnapshotSink, StateMachine};
use holdfast_consensus::types::{Index, SnapshotMeta};
use holdfast_disk::{Disk, RealDisk};
use std::io::{self, BufReader, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const RESTORE_SPOOL: &str = "store/restore.tmp";
const REBUILD: &str = "If it is corrupt, move that folder out of the data directory and restart, and the member \
    rebuilds it from the snapshot and the log";

fn folder_fault(error: io::Error) -> StoreFault {
    checkpoint::fault("manage the databases in", DIRECTORY, &error)
}

fn closed() -> StoreFault {
    StoreFault::Poisoned { detail: "the database is closed after an error".to_owned() }
}

/// A state machine that keeps its state in a [`Store`].
pub struct StoreMachine<S: Store> {
    view: View<OnDisk<S>>,
    /// As of the last batch that has committed.
    applied: Applied,
    /// Set when the store closes, to end the computation of a hash.
    is_closed: Arc<AtomicBool>,
    /// The last entry of the live database, if its sync has failed and it is not set aside yet.
    unsynced: Option<Index>,
    folders: Folders,
}

impl<S: Store> StoreMachine<S> {
    /// Opens the database in a locked data directory, or creates it.
    pub fn open(disk: &RealDisk) -> Result<Self, Advised<StoreFault>> {
        Self::open_in(disk, Folders::open)
    }

    /// Opens a temporary copy of the database.
    pub(super) fn open_copy(disk: &RealDisk) -> Result<Self, Advised<StoreFault>> {
        Self::open_in(disk, Folders::copy)
    }

    fn open_in(
        disk: &RealDisk,
        folders: fn(&RealDisk) -> io::Result<Folders>,
    ) -> Result<Self, Advised<StoreFault>> {
        check_not_diverged(disk)?;
        if disk.is_dir(checkpoint::FILE).is_ok() {
            let why = format!("the directory holds the state of an `App`; {RUN_COMPATIBLE}");
            return Err(Advised::incompatible(StoreFault::Untrusted(why)));
        }
        let mut machine = Self {
            view: View::new(State::new(OnDisk::default())),
            applied: Applied::default(),
            is_closed: Arc::default(),
            unsynced: None,
            folders: folders(disk).map_err(folder_fault)?,
        };
        machine.open_live()?;
        Ok(machine)
    }

    /// Builds a database with the rows of an export and the notes of a state.
    fn stage(
        &self,
        state: &mut State<OnDisk<S>>,
        export: Option<&mut dyn Read>,
    ) -> Result<(), StoreFault> {
        let build = || {
            let directory = self.folders.stage().map_err(folder_fault)?;
            let mut store = S::open(&directory).map_err(failed("open"))?;
            if let Some(export) = export {
                store.import(export).map_err(failed("import"))?;
            }
            let mut transaction = store.begin().map_err(failed("begin"))?;
            notes::write_all(&mut transaction, state).map_err(failed("set_note"))?;
            S::commit(transaction).map_err(failed("commit"))?;
            store.sync().map_err(failed("sync"))
        };
        // A partial database would occupy space that the log needs.
        build().or_else(|fault| self.folders.remove_staged().map_err(folder_fault).and(Err(fault)))
    }

    /// Handles the failed sync of the live database, which is closed and has the entries up to `last`.
    fn sync_failed(&mut self, error: Error, last: Index) -> StoreFault {
        let fault = failed("sync")(error);
        // ext4 and XFS report a lack of space when the database writes, so the kernel has dropped nothing. A rebuild
        // would need more space.
        if matches!(fault, StoreFault::Full { .. }) {
            return fault;
        }
        self.unsynced = Some(last);
        match self.set_aside_unsynced() {
            Ok(()) => fault,
            Err(also) => StoreFault::Poisoned { detail: format!("{fault}; then {also}") },
        }
    }

    fn set_aside_unsynced(&mut self) -> Result<(), StoreFault> {
        if let Some(last) = self.unsynced {
            self.folders.set_aside(last).map_err(folder_fault)?;
            self.unsynced = None;
        }
        Ok(())
    }

    /// Opens the live database of a closed machine, or creates an empty one.
    fn open_live(&mut self) -> Result<(), Advised<StoreFault>> {
        self.set_aside_unsynced()?;
        if self.folders.live().map_err(folder_fault)?.is_none() {
            self.stage(&mut State::new(OnDisk::default()), None)?;
            self.folders.promote().map_err(folder_fault)?;
        }
        let live = self.folders.live().map_err(folder_fault)?;
        let (directory, name) = live.ok_or_else(|| folder_fault(io::ErrorKind::NotFound.into()))?;
        let unopened = |fault| match fault {
            StoreFault::Poisoned { detail } => {
                StoreFault::Poisoned { detail: format!("in {name}, {detail}. {REBUILD}") }
            }
            fault => fault,
        };
        let store = S::open(&directory).map_err(failed("open")).map_err(unopened)?;
        let notes = store.notes().map_err(failed("notes")).map_err(unopened)?;
        let describe = |error: &LoadError| match error {
            LoadError::Corrupt(_) => format!("{name} {error}. {REBUILD}"),
            _ => format!("{name} {error}"),
        };
        let loaded = notes::read(notes).and_then(Header::into_state);
        let mut state =
            loaded.map_err(|error| error.advised(describe).map(StoreFault::Untrusted))?;
        // A process that was killed may have committed without a sync.
        let last = state.metadata.applied.index;
        if let Err(error) = store.sync() {
            drop(store);
            return Err(self.sync_failed(error, last).into());
        }
        self.folders.remove_replaced().map_err(folder_fault)?;
        self.folders.remove_unsynced(last).map_err(folder_fault)?;
        state.app.store = Some(store);
        self.record_progress(&state);
        self.applied.durable = self.applied.last;
        self.is_closed = Arc::default();
        self.view.replace(state);
        Ok(())
    }

    fn record_progress(&mut self, state: &State<OnDisk<S>>) {
        self.applied.last = state.metadata.applied;
        self.applied.digest = state.metadata.digest;
    }

    /// Drops the store, and the reader of a hash, which could keep its files locked.
    fn close(&self) {
        self.is_closed.store(true, Relaxed);
        let mut state = self.view.lock_to_discard();
        if let Some(hash) = state.extension.captured.take() {
            hash.get();
        }
        state.app.store = None;
    }

    fn close_after<T>(&self, result: Result<T, StoreFault>) -> Result<T, StoreFault> {
        result.inspect_err(|_| self.close())
    }

    fn apply_batch(
        &mut self,
        batch: Batch<'_, OnDisk<S>>,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<(), StoreFault> {
        let view = self.view.clone();
        let mut state = view.lock_mut()?;
        let mut store = state.app.store.take().ok_or_else(closed)?;
        let (executed, after_commit) = transaction::commit(&mut store, &view, &mut state, batch)?;
        match after_commit {
            Some(AfterCommit::Capture) => {
                state.extension.captured = Some(self.hash(&store, state.metadata.applied.index)?);
            }
            Some(AfterCommit::Trial) => {
                let trial = transaction::trial(&mut store, &state.metadata);
                view.record_trial(state.metadata.applied.index, trial);
            }
            None => {}
        }
        state.app.store = Some(store);
        self.record_progress(&state);
        executed.publish(&view, &state, replies);
        Ok(())
    }

    /// Starts to hash the export of the state, which is at this index.
    fn hash(&self, store: &S, at: Index) -> Result<CapturedHash, StoreFault> {
        let reader = store.reader().map_err(failed("reader"))?;
        let is_closed = Arc::clone(&self.is_closed);
        let summary = self.view.shared_summary();
        summary.lock().export_hash = Some((at, None));
        let hash = CapturedHash::lazy(move || {
            let hashed = hash::of_export::<S>(reader, &is_closed);
            let mut summary = summary.lock();
            if let Ok(Hashed { len, .. }) = hashed {
                summary.checkpoint_bytes = len;
            }
            let hash = hashed.map(|hashed| hashed.hash());
            if summary.export_hash == Some((at, None)) {
                summary.export_hash = Some((at, Some(hash.clone())));
            }
            hash.ok()
        });
        if self.folders.disk.is_simulated() {
            hash.get();
            return Ok(hash);
        }
        Ok(hash.started())
    }
}

/// A snapshot that is being copied to a temporary file.
pub struct Spooled {
    meta: SnapshotMeta,
    spool: Spool<RealDisk>,
}

impl SnapshotSink for Spooled {
    fn offset(&self) -> u64 {
        self.spool.len
    }

    fn put_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreFault> {
        check_chunk(&self.meta, self.offset(), offset, chunk)?;
        self.spool
            .write_all(chunk)
            .map_err(|error| checkpoint::fault("write", RESTORE_SPOOL, &error))
    }
}

impl<S: Store> StateMachine for StoreMachine<S> {
    type View = View<OnDisk<S>>;
    type Image = Image;
    type Restore = Spooled;

    fn applied(&self) -> Applied {
        self.applied
    }

    fn view(&self) -> Self::View {
        self.view.clone()
    }

    fn apply(
        &mut self,
        entries: &Entries,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<Applied, StoreFault> {
        let mut batch = Batch::decode(&self.view, entries, self.applied.last)?;
        let skipped = batch.skipped;
        batch.end_at_capture();
        if !batch.is_empty() {
            let result = self.apply_batch(batch, replies);
            self.close_after(result)?;
        }
        self.applied.skipped += skipped;
        Ok(self.applied)
    }

    fn checkpoint(&mut self) -> Result<Applied, StoreFault> {
        let sync = || Ok(self.view.lock()?.app.store.as_ref().ok_or_else(closed)?.sync());
        let last = self.applied.last;
        if let Err(error) = self.close_after(sync())? {
            self.close();
            return Err(self.sync_failed(error, last.index));
        }
        self.applied.durable = last;
        self.folders.remove_unsynced(last.index).map_err(folder_fault)?;
        Ok(self.applied)
    }

    fn replay_floor(view: &Self::View) -> Index {
        view.summary_mut().replay_floor
    }

    fn pin(&mut self) -> Result<(SnapshotMeta, Image), StoreFault> {
        let capture = || {
            let state = self.view.lock()?;
            let store = state.app.store.as_ref().ok_or_else(closed)?;
            Ok((Header::of(&state), store.reader().map_err(failed("reader"))?))
        };
        let (header, reader) = self.close_after(capture())?;
        let meta = header.metadata.snapshot_meta();
        let mut spool = Image::spool(self.folders.disk.clone());
        let summary = self.view.shared_summary();
        let export = move || {
            stream::write_export::<S>(&header, reader, &mut spool)?;
            summary.lock().checkpoint_bytes = spool.len;
            Ok(spool)
        };
        Ok((meta, Image::reading(SharedSpool::new(Box::new(export)))))
    }

    fn restore(&mut self, meta: &SnapshotMeta) -> Result<Spooled, StoreFault> {
        check_type::<OnDisk<S>>(meta)?;
        let spool = Spool::new(self.folders.disk.clone(), RESTORE_SPOOL, true);
        Ok(Spooled { meta: meta.clone(), spool })
    }

    fn adopt(&mut self, Spooled { meta, spool }: Spooled) -> Result<Applied, StoreFault> {
        if meta.last.index <= self.applied.last.index {
            return Ok(self.applied);
        }
        // Invariant: `import` gets only bytes whose checksum has matched.
        let verified = stream::verify(&mut spool.reader(0));
        let export = verified.as_ref().map_or(0..0, |(_, export)| export.clone());
        let loaded = verified.and_then(|(header, _)| header.into_state());
        let mut state = check_content(&self.view, &meta, loaded)?;
        let rows = spool.reader(export.start).take(export.end - export.start);
        self.stage(&mut state, Some(&mut BufReader::with_capacity(BUFFER_BYTES, rows)))?;
        self.view.summary_mut().checkpoint_bytes = spool.len;
        drop((state, spool));
        self.close();
        self.set_aside_unsynced()?;
        self.folders.promote().map_err(folder_fault)?;
        self.reopen()
    }

    fn reopen(&mut self) -> Result<Applied, StoreFault> {
        if !self.is_closed.load(Relaxed) && self.view.lock().is_ok() {
            // The fault was not one of the live database.
            return self.checkpoint();
        }
        self.close();
        self.open_live().map_err(|advised| advised.error)?;
        Ok(self.applied)
    }
}

impl<S: Store> Drop for StoreMachine<S> {
    /// Views outlive the machine, but the database must be closed before its directory is unlocked.
    fn drop(&mut self) {
        self.close();
    }
}
