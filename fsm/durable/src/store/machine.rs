//! The [`StateMachine`] implementation for a database.
//!
//! Invariant: after any error that may have changed the database, the store is closed until it is reopened. The state in
//! memory is then read from its notes again.
//!
//! Invariant: after a sync that may have failed, no later sync of the same writes is trusted. The kernel may have dropped
//! them, and would report success the next time. [`Repair`] lists what happens instead.

use super::failure::{Cause, Failure, failed};
use super::folders::{Folders, Temporary};
use super::settings::StoreSettings;
use super::space::is_disk_full;
use super::stream::{self, Header};
use super::transaction::{self, Uncommitted};
use super::{Error, OnDisk, Store, hash, notes, scratch};
use crate::batch::Batch;
use crate::checkpoint::{self, DIRECTORY, check_not_diverged};
use crate::examiner::{Kind, Progress, Work};
use crate::format::incompatible;
use crate::format::{BUFFER_BYTES, LoadError, RUN_COMPATIBLE};
use crate::lease::Lease;
use crate::snapshot::{Image, check_chunk, check_content, check_type};
use crate::spool::{SharedSpool, Spool};
use crate::state::{CapturedHash, State};
use crate::view::View;
use bytes::Bytes;
use holdfast_consensus::Entries;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, SnapshotSink, StateMachine};
use holdfast_consensus::types::{Index, SnapshotMeta};
use holdfast_consensus::verdict::Standing;
use holdfast_disk::{Disk, RealDisk};
use std::io::{self, BufReader, Read, Write};
use std::time::Duration;

const RESTORE_SPOOL: &str = "store/restore.tmp";
const REBUILD: &str = "If it is corrupt, move that folder out of the data directory and restart, and the member \
    rebuilds it from the snapshot and the log";
const IN_USE: &str =
    "If it is in use, wait until this process has dropped every `Reader`, as when an export ends";
/// How long a machine that ends waits for cancelled exports. Their readers could keep the files locked at the next start.
const READERS_WITHIN: Duration = Duration::from_secs(2);

fn folder_fault(error: io::Error) -> StoreFault {
    checkpoint::fault("manage the databases in", DIRECTORY, &error)
}

fn closed() -> StoreFault {
    StoreFault::Poisoned { detail: "the database is closed after an error".to_owned() }
}

/// What the live database needs before it is opened again.
#[derive(Copy, Clone)]
enum Repair {
    /// Its sync has failed, and it has the entries up to `last`. The machine reopens empty, and the replica rebuilds it
    /// from the snapshot and the log.
    SetAside { last: Index },
    /// An error may hide a failed sync, but it may also strike every member or leave no room for a rebuild. So the files
    /// stay, and are [rewritten](Folders::rewrite).
    Rewrite {
        /// The free space, if the disk was full.
        full_at: Option<u64>,
    },
}

/// A state machine that keeps its state in a [`Store`].
pub struct StoreMachine<S: Store> {
    view: View<OnDisk<S>>,
    /// As of the last batch that has committed.
    applied: Applied,
    is_closed: bool,
    repair: Option<Repair>,
    folders: Folders,
    /// Holds the folders of a machine that works on a copy.
    _preview: Option<Temporary>,
}

impl<S: Store> StoreMachine<S> {
    /// Opens the database in a locked data directory, or creates it.
    pub fn open(disk: &RealDisk) -> Result<Self, StoreFault> {
        Self::open_with(disk, &StoreSettings::default())
    }

    pub(super) fn open_with(disk: &RealDisk, settings: &StoreSettings) -> Result<Self, StoreFault> {
        Self::open_in(Self::folders(disk, settings)?, None)
    }

    /// Opens a temporary copy of the database.
    pub(super) fn open_copy(disk: &RealDisk, settings: &StoreSettings) -> Result<Self, StoreFault> {
        let (folders, preview) = Self::folders(disk, settings)?.copy().map_err(folder_fault)?;
        Self::open_in(folders, Some(preview))
    }

    fn folders(disk: &RealDisk, settings: &StoreSettings) -> Result<Folders, StoreFault> {
        check_not_diverged(disk)?;
        let has_checkpoint = holdfast_disk::tree::exists(disk, checkpoint::FILE);
        if has_checkpoint
            .map_err(|error| checkpoint::fault("look for", checkpoint::FILE, &error))?
        {
            let why = format!("the directory holds the state of an `App`; {RUN_COMPATIBLE}");
            return Err(StoreFault::NeedsOperator(incompatible(why)));
        }
        Folders::open(disk, settings).map_err(folder_fault)
    }

    fn open_in(folders: Folders, preview: Option<Temporary>) -> Result<Self, StoreFault> {
        let is_suspect = folders.is_rewrite_requested().map_err(folder_fault)?;
        let mut machine = Self {
            view: View::new(State::new(OnDisk::default())),
            applied: Applied::default(),
            is_closed: true,
            repair: is_suspect.then_some(Repair::Rewrite { full_at: None }),
            folders,
            _preview: preview,
        };
        machine.open_live()?;
        Ok(machine)
    }

    fn failed<'a>(&'a self, method: &'a str) -> impl FnOnce(Error) -> StoreFault + 'a {
        failed(&self.folders.disk, method)
    }

    /// Builds a database with the rows of an export and the notes of a state.
    fn stage(
        &self,
        state: &mut State<OnDisk<S>>,
        export: Option<&mut dyn Read>,
    ) -> Result<(), StoreFault> {
        let build = || {
            let directory = self.folders.stage().map_err(folder_fault)?;
            let mut store = S::open(&directory).map_err(self.failed("open"))?;
            if let Some(export) = export {
                store.import(export).map_err(self.failed("import"))?;
            }
            let mut transaction = store.begin().map_err(self.failed("begin"))?;
            notes::write_all(&mut transaction, state).map_err(self.failed("set_note"))?;
            S::commit(transaction).map_err(self.failed("commit"))?;
            store.sync().map_err(self.failed("sync"))
        };
        // A partial database would occupy space that the log needs.
        build().or_else(|fault| self.folders.remove_staged().map_err(folder_fault).and(Err(fault)))
    }

    /// Handles an error that may be a failed sync of the live database, which is closed. `if_unknown` is the repair
    /// after an error that shows no cause.
    fn distrust(&mut self, failure: Failure, if_unknown: Repair) -> StoreFault {
        self.repair = match failure.cause {
            // ext4 and XFS report a lack of space when the database writes, so the kernel has dropped nothing.
            Cause::Full => None,
            Cause::ProbablyFull => Some(Repair::Rewrite { full_at: self.folders.disk.available() }),
            Cause::Unknown => Some(if_unknown),
        };
        let mut failure = failure;
        if let Err(also) = self.record_repair() {
            failure.detail = format!("{}; then {also}", failure.detail);
        }
        failure.into()
    }

    /// Handles the failed sync of the live database, which is closed and has the entries up to `last`.
    fn sync_failed(&mut self, failure: Failure, last: Index) -> StoreFault {
        self.distrust(failure, Repair::SetAside { last })
    }

    /// Takes the step of the repair that a restart must not miss.
    fn record_repair(&mut self) -> Result<(), StoreFault> {
        match self.repair {
            Some(Repair::SetAside { last }) => {
                self.folders.set_aside(last).map_err(folder_fault)?;
                self.repair = None;
            }
            Some(Repair::Rewrite { .. }) => self.folders.request_rewrite().map_err(folder_fault)?,
            None => {}
        }
        Ok(())
    }

    fn complete_repair(&mut self) -> Result<(), StoreFault> {
        self.record_repair()?;
        let Some(Repair::Rewrite { full_at }) = self.repair else { return Ok(()) };
        let disk = &self.folders.disk;
        // Otherwise every retry on a full disk would rewrite the whole database.
        if full_at.is_some() && disk.available() <= full_at && is_disk_full(disk) {
            return Err(StoreFault::Full { detail: "the database cannot grow".to_owned() });
        }
        if !self.view.examiner().leases.are_released(Duration::ZERO) {
            let detail = "a cancelled `Store::export` still uses the database".to_owned();
            return Err(StoreFault::Poisoned { detail });
        }
        self.folders.rewrite().map_err(folder_fault)?;
        self.repair = None;
        Ok(())
    }

    /// Opens the live database of a closed machine, or creates an empty one.
    fn open_live(&mut self) -> Result<(), StoreFault> {
        self.complete_repair()?;
        if self.folders.live().map_err(folder_fault)?.is_none() {
            self.stage(&mut State::new(OnDisk::default()), None)?;
            self.folders.promote().map_err(folder_fault)?;
        }
        let live = self.folders.live().map_err(folder_fault)?;
        let (directory, name) = live.ok_or_else(|| folder_fault(io::ErrorKind::NotFound.into()))?;
        let unopened = |fault| match fault {
            StoreFault::Poisoned { detail } => {
                StoreFault::Poisoned { detail: format!("in {name}, {detail}. {IN_USE}. {REBUILD}") }
            }
            fault => fault,
        };
        let store = S::open(&directory).map_err(self.failed("open")).map_err(unopened)?;
        let notes = store.notes().map_err(self.failed("notes")).map_err(unopened)?;
        let describe = |error: &LoadError| match error {
            LoadError::Corrupt(_) => format!("{name} {error}. {REBUILD}"),
            _ => format!("{name} {error}"),
        };
        let loaded = notes::read(notes).and_then(Header::into_state);
        let mut state = loaded.map_err(|error| error.fault(describe))?;
        // A process that was killed may have committed without a sync.
        let last = state.metadata.applied.index;
        if let Err(error) = store.sync() {
            let failure = Failure::new(&self.folders.disk, "sync", &error);
            drop(store);
            return Err(self.sync_failed(failure, last));
        }
        self.folders.remove_replaced().map_err(folder_fault)?;
        self.folders.remove_unsynced(last).map_err(folder_fault)?;
        state.app.store = Some(store);
        state.app.folders = Some(self.folders.clone());
        self.record_progress(&state);
        self.applied.durable = self.applied.last;
        self.is_closed = false;
        self.view.replace(state);
        Ok(())
    }

    fn record_progress(&mut self, state: &State<OnDisk<S>>) {
        self.applied.last = state.metadata.applied;
        self.applied.digest = state.metadata.digest;
    }

    /// Drops the store. It cancels the exports, whose readers could keep its files locked, but does not wait for them.
    fn close(&mut self) {
        self.is_closed = true;
        let mut state = self.view.lock_to_discard();
        self.view.examiner().cancel();
        state.app.store = None;
    }

    fn close_after<T>(&mut self, result: Result<T, StoreFault>) -> Result<T, StoreFault> {
        result.inspect_err(|_| self.close())
    }

    fn apply_batch(
        &mut self,
        batch: Batch<'_, OnDisk<S>>,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<(), Uncommitted> {
        let view = self.view.clone();
        let mut state = view.lock_mut().map_err(StoreFault::from)?;
        let mut store = state.app.store.take().ok_or_else(closed)?;
        let (executed, after_commit) =
            transaction::commit(&mut store, &self.folders.disk, &view, &mut state, batch)?;
        if let Some(kind) = after_commit {
            self.examine(&store, &mut state, kind)?;
        }
        state.app.store = Some(store);
        self.record_progress(&state);
        executed.publish(&view, &state, replies);
        Ok(())
    }

    /// Starts the work that the last entry has asked for.
    fn examine(
        &self,
        store: &S,
        state: &mut State<OnDisk<S>>,
        kind: Kind,
    ) -> Result<(), StoreFault> {
        let at = state.metadata.applied.index;
        let examiner = self.view.examiner().clone();
        let Some(reservation) = examiner.reserve(kind, at) else { return Ok(()) };
        let reader = store.reader().map_err(self.failed("reader"))?;
        let work: Work = match kind {
            Kind::Hash => {
                // The comparison of an earlier release does not wait for the export either.
                state.extension.captured = Some(CapturedHash::lazy(move || {
                    let Progress::Done(hash) = examiner.progress(at) else { return None };
                    hash.ok()
                }));
                let summary = self.view.shared_summary();
                Box::new(move |lease| {
                    let hashed = hash::of_export::<S>(reader, &|| lease.check());
                    let hashed = hashed.map_err(|error| error.to_string())?;
                    summary.lock().checkpoint_bytes = hashed.len;
                    Ok(hashed.hash())
                })
            }
            Kind::Trial => {
                let folders = self.folders.clone();
                let metadata = state.metadata.clone();
                Box::new(move |lease| {
                    let trial =
                        scratch::trial::<S>(&folders, &at.0.to_string(), &metadata, reader, lease);
                    trial.map_err(|error| error.to_string())
                })
            }
        };
        reservation.start(work);
        Ok(())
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
        self.view.examiner().store_standing(&self.folders.disk)?;
        if !batch.is_empty()
            && let Err(uncommitted) = self.apply_batch(batch, replies)
        {
            self.close();
            return Err(match uncommitted {
                Uncommitted::BeforeCommit(fault) => fault,
                Uncommitted::InCommit(failure) => {
                    self.distrust(failure, Repair::Rewrite { full_at: None })
                }
            });
        }
        self.applied.skipped += skipped;
        // A restart does not replay a verdict that has committed. If this fails, the next call reports that.
        drop(self.view.examiner().store_standing(&self.folders.disk));
        Ok(self.applied)
    }

    fn checkpoint(&mut self) -> Result<Applied, StoreFault> {
        self.view.examiner().store_standing(&self.folders.disk)?;
        let sync = || Ok(self.view.lock()?.app.store.as_ref().ok_or_else(closed)?.sync());
        let synced = sync();
        let last = self.applied.last;
        if let Err(error) = self.close_after(synced)? {
            let failure = Failure::new(&self.folders.disk, "sync", &error);
            self.close();
            return Err(self.sync_failed(failure, last.index));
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
            Ok((Header::of(&state), store.reader().map_err(self.failed("reader"))?))
        };
        let captured = capture();
        let (header, reader) = self.close_after(captured)?;
        let meta = header.metadata.snapshot_meta();
        let is_simulated = self.folders.disk.is_simulated();
        let mut spool = Image::spool(self.folders.disk.clone());
        let summary = self.view.shared_summary();
        let lease = self.view.examiner().leases.take();
        let export = move |lease: &Lease| {
            stream::write_export::<S>(&header, reader, &mut spool, &|| lease.check())?;
            summary.lock().checkpoint_bytes = spool.len;
            Ok(spool)
        };
        // A stop waits for the thread that reads the image.
        let finish = move || if is_simulated { export(&lease) } else { lease.run(export) };
        Ok((meta, Image::reading(SharedSpool::new(Box::new(finish)))))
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
        self.view.examiner().before_install(&self.folders.disk)?;
        self.record_repair()?;
        self.folders.promote().map_err(folder_fault)?;
        self.reopen()
    }

    fn standing(&self) -> Standing {
        self.view.examiner().digest_standing()
    }

    fn reopen(&mut self) -> Result<Applied, StoreFault> {
        if !self.is_closed && self.view.lock().is_ok() {
            // The fault was not one of the live database.
            return self.checkpoint();
        }
        self.close();
        self.open_live()?;
        Ok(self.applied)
    }
}

impl<S: Store> Drop for StoreMachine<S> {
    /// Views outlive the machine, but the database must be closed before its directory is unlocked.
    fn drop(&mut self) {
        self.close();
        if !self.folders.disk.is_simulated() {
            self.view.examiner().leases.are_released(READERS_WITHIN);
        }
    }
}
