//! The metadata state machine, which applies entries to an overlay in memory and checkpoints it to one redb file.

mod admission;
mod batch;
mod checkpointing;
mod compacting;
mod rebuilding;
mod reserving;

use crate::command::{Envelope, EnvelopeFault, kind};
use crate::header::Header;
use crate::image::Image;
use crate::mvcc::Head;
use crate::mvcc::source::Source;
use crate::notice::{Notice, Observer};
use crate::records::Counts;
use crate::restore::Restore;
use crate::storage::backend::Gate;
use crate::storage::corruption_marker::{self, Marker, read_marker, suspect};
use crate::storage::space::{SPOOL_PREFIX, Space};
use crate::storage::summary::{Summary, SummaryFile};
use crate::store::{
    NEW_FILE, OpenError, STORE_DIR, STORE_FILE, Store, StoreOptions, disk_fault, open_existing,
};
use crate::view::{Slot, View};
use batch::apply_batch;
use bytes::Bytes;
use checkpointing::CheckpointState;
use compacting::CompactionState;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, DiskPlan, SNAPSHOT_CHUNK_MAX, StateMachine};
use holdfast_consensus::verdict::Standing;
use holdfast_consensus::{Body, Entries, Index, LogId, SnapshotMeta};
use holdfast_log::disk::tree;
use holdfast_log::disk::{Disk, Mode};
use holdfast_log::{Reader, SnapshotFiles, standing};
use rebuilding::Doubt;
use std::sync::Arc;

/// Release 0.1.3 may have left this file.
const PROBE_FILE: &str = "store/probe";
pub(crate) const RESTORE_PREFIX: &str = "restore-";
/// The maximum page cache of a store that is being restored, in bytes. Rows arrive in key order, so
/// no page is needed twice.
const RESTORE_CACHE: usize = 2 << 20;

/// The replicated metadata store of one replica. The thread that applies entries owns it.
///
/// Invariant: while the store is open, `header` is what its newest transaction wrote.
pub struct Metastore<D: Disk> {
    disk: D,
    options: StoreOptions,
    slot: Arc<Slot>,
    header: Header,
    history: Head,
    /// Last entry covered by a completed checkpoint of the file in use.
    durable: LogId,
    checkpointing: CheckpointState,
    compacting: CompactionState,
    skipped: u64,
    /// The number of restores started since the store was opened. It makes their file names unique.
    restores: u64,
    /// The gate of the latest restore's file, until that file is adopted.
    restoring: Option<Arc<Gate>>,
    /// The file is missing or superseded, so it must be replaced by an empty store.
    must_recreate: bool,
    /// A sync of the file failed. The kernel may drop the pages and report success the next time,
    /// so the file must not be used as it is.
    sync_failed: bool,
    /// Present if the options ask for a reserve.
    space: Option<Space<D>>,
    /// The files from which a corrupt store is rebuilt. A store without a replica has none.
    log: Option<(Reader<D>, SnapshotFiles<D>)>,
    /// A snapshot is using the ballast.
    is_ballast_lent: bool,
    /// False once every store that was set aside is known to be empty.
    has_stale_stores: bool,
    /// The file was found corrupt while it was in use.
    corruption: Option<Marker>,
    /// The file has failed to open. It stays in place until it has a successor.
    doubt: Option<Doubt>,
    standing: Standing,
    /// False after a failed write of the standing, which may or may not have taken effect.
    is_standing_stored: bool,
    /// The open store is an empty one in memory, because the file cannot be used.
    is_standing_in: bool,
    /// A read of the file has failed. Only a scan shows whether all of it can be read again.
    needs_scan: bool,
    /// The store replaced one that was set aside, and no snapshot has replaced it since.
    is_rebuilt: bool,
    /// The last error occurred before the store was modified, so the store need not be reopened.
    can_skip_reopen: bool,
    /// The newest entry type that it applies.
    newest_type: u16,
    /// The size of the largest chunk of its snapshots.
    chunk_bytes: usize,
    observer: Option<Observer>,
    on_revision: Option<Box<dyn Fn() + Send + Sync>>,
}

impl<D: Disk> std::fmt::Debug for Metastore<D> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Metastore")
            .field("last", &self.header.last)
            .field("durable", &self.durable)
            .finish_non_exhaustive()
    }
}

impl<D: Disk> Drop for Metastore<D> {
    fn drop(&mut self) {
        // Views may outlive the state machine. Close the store so that they fail and nothing more
        // is written.
        let cause = StoreFault::Poisoned { detail: "it was shut down".to_owned() };
        self.slot.close(self.header.last.index, cause);
        self.abandon();
    }
}

impl<D: Disk> Metastore<D> {
    /// Opens a replica's store, or creates an empty one. Removes leftovers of an unfinished restore
    /// or creation. An unusable store is rejected without being modified.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(disk: D, options: StoreOptions) -> Result<Self, OpenError> {
        Self::open_with(disk, options, |machine| machine.open_file(None))
    }

    /// Like [`Self::open`], with `open` in place of opening the file.
    fn open_with(
        disk: D,
        options: StoreOptions,
        open: impl FnOnce(&mut Self) -> Result<(), OpenError>,
    ) -> Result<Self, OpenError> {
        let present = store_exists(&disk)?;
        if !present {
            disk.make_dir(STORE_DIR).map_err(|e| disk_fault("make the store's directory", &e))?;
            disk.sync_dir("").map_err(|e| disk_fault("sync the data directory", &e))?;
        }
        let space = options.reserve.then(|| Space::new(disk.clone(), options.group));
        let mut machine = Self::closed(disk, options);
        (machine.space, machine.must_recreate) = (space, !present);
        machine.corruption = read_marker(&machine.disk)?;
        machine.standing = read_standing(&machine.disk)?;
        open(&mut machine)?;
        // Clean up last, so that a rejected directory stays unmodified.
        remove_leftovers(&machine.disk, &[RESTORE_PREFIX, SPOOL_PREFIX])?;
        machine.configure_space(|_| {});
        Ok(machine)
    }

    fn closed(disk: D, options: StoreOptions) -> Self {
        Self {
            disk,
            options,
            slot: Arc::default(),
            header: Header::default(),
            history: Head::default(),
            durable: LogId::default(),
            checkpointing: CheckpointState::default(),
            compacting: CompactionState::default(),
            skipped: 0,
            restores: 0,
            restoring: None,
            must_recreate: false,
            sync_failed: false,
            space: None,
            log: None,
            is_ballast_lent: false,
            has_stale_stores: true,
            corruption: None,
            doubt: None,
            standing: Standing::default(),
            is_standing_stored: true,
            is_standing_in: false,
            needs_scan: false,
            is_rebuilt: false,
            can_skip_reopen: false,
            newest_type: kind::NEWEST,
            chunk_bytes: SNAPSHOT_CHUNK_MAX,
            observer: None,
            on_revision: None,
        }
    }

    /// Makes a store that was just opened the live one.
    fn install(&mut self, store: Store, header: Header) {
        (self.durable, self.header) = (header.last, header);
        let store = Arc::new(store);
        self.checkpointing.set_store(&store);
        self.compacting.on_opened(&store);
        self.space.iter_mut().for_each(Space::invalidate);
        self.slot.set_rebuilt(self.is_rebuilt || self.is_standing_in);
        self.slot.install(store);
    }

    /// Opens a fenced member's store read-only. Nothing is written to it or next to it. If there is
    /// no usable store, an empty in-memory one is used.
    ///
    /// # Errors
    /// [`OpenError`] if the store belongs to another cluster or cannot be read.
    pub fn look(disk: D, options: StoreOptions) -> Result<Self, OpenError> {
        let found = match store_exists(&disk)? {
            true => Some(match read_marker(&disk)? {
                Some(marker) => Err(OpenError::Untrusted(marker.why)),
                None => Store::open_read_only(&disk, STORE_FILE, &options),
            }),
            false => None,
        };
        let mut doubt = None;
        let (store, header) = match found {
            Some(Ok(found)) => found,
            None => Store::in_memory(&options)?,
            Some(Err(error @ (OpenError::Untrusted(_) | OpenError::Unreadable(_)))) => {
                doubt = Some(Doubt::new(error.into()));
                Store::in_memory(&options)?
            }
            Some(Err(error)) => return Err(error),
        };
        let mut machine = Self::closed(disk, options);
        machine.doubt = doubt;
        machine.install(store, header);
        Ok(machine)
    }

    /// Describes the store, if there is one, without writing. Used for the startup decision and for
    /// forensics.
    ///
    /// # Errors
    /// [`OpenError`] if it must not be used.
    pub fn inspect(disk: &D, options: &StoreOptions) -> Result<Option<Header>, OpenError> {
        if !store_exists(disk)? {
            return Ok(None);
        }
        match read_marker(disk)? {
            Some(marker) => Err(OpenError::Untrusted(marker.why)),
            None => Store::inspect(disk, STORE_FILE, options).map(Some),
        }
    }

    /// Treats entry types above this one as unknown, to imitate an older build.
    pub fn act_as(&mut self, newest_type: u16) {
        self.newest_type = newest_type.min(kind::NEWEST);
    }

    /// Cuts snapshots into smaller chunks, so that a small simulated state has many.
    pub fn limit_chunks(&mut self, bytes: usize) {
        self.chunk_bytes = bytes.clamp(1, SNAPSHOT_CHUNK_MAX);
    }

    /// Calls `observer` for each [`Notice`], after its entry is applied and before the response is sent. An entry
    /// that is replayed after a restart is reported again.
    pub fn observe(&mut self, observer: impl Fn(Index, Notice) + Send + Sync + 'static) {
        self.observer = Some(Arc::new(observer));
    }

    /// Calls `wake` after entries are applied with revision history on. It must not block.
    pub fn on_revision(&mut self, wake: impl Fn() + Send + Sync + 'static) {
        self.on_revision = Some(Box::new(wake));
    }

    /// Records that this store replaced one that was set aside. The deletion guard does not trust
    /// it until a snapshot replaces it or the node restarts.
    pub(crate) fn mark_rebuilt(&mut self) {
        self.is_rebuilt = true;
        self.slot.set_rebuilt(true);
    }

    /// The disk that the store is on.
    #[must_use]
    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// Rows per table.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.header.counts
    }

    /// The header of the current state.
    #[must_use]
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Opens the file, after recreating it if necessary, and makes it the live store. Without a `summary` from writing it,
    /// this looks for a stored one.
    fn open_file(&mut self, mut summary: Option<Summary>) -> Result<(), OpenError> {
        self.abandon();
        self.abandon_compaction()?;
        self.settle_failed_sync()?;
        if self.must_recreate {
            self.replace_with_empty()?;
        }
        if let Some(marker) = self.binding_marker() {
            return Err(OpenError::Untrusted(marker.why.clone()));
        }
        self.compact_in_place()?;
        let (disk, spare) = (&self.disk, self.ballast());
        let needs_scan = self.needs_scan || self.doubt.is_some();
        if summary.is_none() && self.space.is_some() && !needs_scan {
            summary = Summary::read(disk, &*open_existing(disk, STORE_FILE, Mode::Read)?.0);
        }
        let (store, header) =
            Store::open(disk, STORE_FILE, &self.options, spare, summary, &mut self.sync_failed)?;
        if self.corruption.is_some() {
            // The pages have just been verified. The marker may be about the records in them.
            store.read().verify()?;
            self.clear_corruption_marker()?;
        }
        self.keep_summary(&store);
        // Otherwise a crash could lose the directory entry, and with it a completed checkpoint.
        sync_dir(&self.disk)?;
        self.history = Source::of(&store.read()).head(&header)?.unwrap_or_default();
        self.doubt = None;
        self.is_standing_in = false;
        self.needs_scan = false;
        self.install(store, header);
        Ok(())
    }

    /// Only a store that manages its disk space adds a file to it. If that cannot be opened, the next start scans the store.
    fn keep_summary(&self, store: &Store) {
        if self.space.is_some()
            && let Ok(file) = SummaryFile::open(&self.disk)
        {
            store.keep_summary(file);
        }
    }

    /// Creates an empty store in a temporary file and renames it into place.
    fn replace_with_empty(&mut self) -> Result<(), StoreFault> {
        remove(&self.disk, NEW_FILE)?;
        let header = Header {
            cluster: self.options.cluster,
            epoch: self.options.epoch,
            group: self.options.group,
            ..Header::default()
        };
        drop(Store::create(&self.disk, NEW_FILE, &self.options, &header, 0)?);
        self.disk
            .rename(NEW_FILE, STORE_FILE)
            .map_err(|e| disk_fault(&format!("rename {NEW_FILE}"), &e))?;
        sync_dir(&self.disk)?;
        (self.must_recreate, self.sync_failed) = (false, false);
        self.clear_corruption_marker()
    }

    /// Removes the corruption marker after the file was replaced or verified.
    fn clear_corruption_marker(&mut self) -> Result<(), StoreFault> {
        let Some(marker) = &self.corruption else { return Ok(()) };
        // The marker is the only record that the stored dispute has been decided.
        if marker.is_final {
            standing::store(&self.disk, self.standing, None)
                .map_err(|e| disk_fault(&format!("write {}", standing::FILES), &e))?;
            sync_dir(&self.disk)?;
        }
        self.corruption = None;
        corruption_marker::clear(&self.disk)
    }

    fn status(&self) -> Applied {
        Applied {
            last: self.header.last,
            durable: self.durable,
            digest: self.header.digest,
            skipped: self.skipped,
        }
    }

    /// Runs `f` on the open store. Any fault closes the store, because redb rejects all work
    /// after an error until the file is reopened.
    fn with_store<T>(
        &mut self,
        f: impl FnOnce(&mut Self, &Arc<Store>) -> Result<T, StoreFault>,
    ) -> Result<T, StoreFault> {
        let result = self.slot.store().and_then(|store| {
            let result = store.gate().check().and_then(|()| f(self, &store));
            self.sync_failed |= store.gate().sync_failed();
            result
        });
        if let Err(fault) = &result {
            self.slot.close(self.header.last.index, fault.clone());
            if let StoreFault::Untrusted(why) = fault {
                // If the marker cannot be written, this run still stops using the file. The next
                // start must then detect the corruption again.
                let why = match suspect(&self.disk, why) {
                    Ok(()) => why.clone(),
                    Err(e) => format!("{why}; the corruption marker cannot be written: {e}"),
                };
                self.corruption.get_or_insert(Marker { why, is_final: false });
            }
        }
        result
    }

    /// Returns the entries after the applied index. A gap, or a different entry at the applied
    /// index, shows that the log and the store do not belong together.
    fn unapplied(&self, entries: &Entries) -> Result<Entries, StoreFault> {
        let last = self.header.last;
        let unapplied = entries.starting_at(last.index.next());
        if let Some(first) = unapplied.first()
            && first.index != last.index.next()
        {
            return Err(StoreFault::Untrusted(format!(
                "it has applied up to {last}, and the log continues at {first}: entries between them are missing"
            )));
        }
        let same = entries.iter().find(|entry| entry.id.index == last.index);
        if let Some(entry) = same
            && entry.id != last
        {
            return Err(StoreFault::Untrusted(format!(
                "it has applied {last}, and the log holds {} at that index",
                entry.id
            )));
        }
        Ok(unapplied)
    }

    /// Applies as many entries as fit into one transaction. The transaction becomes visible only
    /// once the overlay has room for it.
    fn apply_entries(&mut self, entries: &Entries) -> Result<Vec<(Index, Bytes)>, StoreFault> {
        let is_copying = self.compacting.is_copying();
        let has_driver = self.space.as_ref().is_some_and(|space| space.log.is_some());
        let (batch, prepared) = self.with_store(|_, store| {
            let cost_max = if has_driver { store.pacer.batch_cost() } else { u64::MAX };
            store.prepare(|rows, header| {
                rows.journal = is_copying.then(Vec::new);
                apply_batch(rows, header, entries.as_slice(), cost_max)
            })
        })?;
        let bytes = batch.bytes.unwrap_or_else(|| entries.weight());
        let header = self.with_store(|this, store| {
            if !this.throttle(store, bytes)? {
                return Ok(None);
            }
            let header = store.publish(prepared);
            let rows = header.counts.total().saturating_sub(batch.history.rows);
            this.schedule_checkpoint(store, header.last, rows);
            Ok(Some(header))
        })?;
        let header = header.ok_or_else(|| self.reject())?;
        // Invalidate caches before any client gets a response.
        if batch.changed_reserved {
            self.slot.on_reserved_change();
        }
        self.slot.versions.increment(batch.touched);
        self.slot.growth.fetch_add(batch.growth, std::sync::atomic::Ordering::Release);
        self.slot.unscanned_bytes.fetch_add(bytes as u64, std::sync::atomic::Ordering::Relaxed);
        self.compacting.record_changes(batch.growth, batch.journal);
        // A store that applies entries is not waiting to be replaced.
        (self.header, self.history, self.restoring) = (header, batch.history, None);
        self.maintain(|_, _| Ok(()));
        self.on_revision.iter().filter(|_| batch.bytes.is_some()).for_each(|wake| wake());
        if let Some(observer) = &self.observer {
            batch.notices.into_iter().for_each(|(at, notice)| observer(at, notice));
        }
        Ok(batch.replies)
    }
}

/// Rejects an entry whose type is unknown or above `newest`, before anything is written.
fn reject_unknown_types(entries: &Entries, newest: u16) -> Result<(), StoreFault> {
    for entry in entries {
        let Body::Command(bytes) = &entry.body else { continue };
        let unknown = match Envelope::open(bytes) {
            Ok(envelope) => Some(envelope.kind).filter(|kind| *kind > newest),
            Err(EnvelopeFault::Unknown { kind }) => Some(kind),
            Err(EnvelopeFault::Malformed) => None,
        };
        if let Some(kind) = unknown {
            return Err(StoreFault::UnknownType { at: entry.id.index, kind });
        }
    }
    Ok(())
}

impl<D: Disk> StateMachine for Metastore<D> {
    type View = View;
    type Image = Image;
    type Restore = Restore;

    fn applied(&self) -> Applied {
        self.status()
    }

    fn view(&self) -> View {
        View::new(Arc::clone(&self.slot))
    }

    fn apply(
        &mut self,
        entries: &Entries,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<Applied, StoreFault> {
        let unapplied = self.unapplied(entries)?;
        reject_unknown_types(&unapplied, self.newest_type)?;
        if !unapplied.is_empty() {
            self.end_stand_in()?;
            replies.extend(self.apply_entries(&unapplied)?);
        }
        self.skipped += (entries.len() - unapplied.len()) as u64;
        self.poll_checkpoint();
        Ok(self.status())
    }

    fn frees(command: &Bytes) -> bool {
        admission::frees(command)
    }

    fn frees_in(view: &View, command: &Bytes) -> bool {
        admission::frees_in(view, command)
    }

    fn exceeds_quota(view: &View, command: &Bytes, pending: u64) -> bool {
        admission::exceeds_quota(view, command, pending)
    }

    fn exemption_query(command: &Bytes) -> Option<Bytes> {
        admission::exemption_query(command)
    }

    fn disk_plan(view: &View) -> Option<DiskPlan> {
        view.disk_plan()
    }

    fn confirm(view: &View, question: &Bytes) -> Option<(Index, Bytes)> {
        match question.strip_prefix(admission::EXEMPTION_QUERY) {
            Some(command) => admission::exempt(view, &question.slice_ref(command)),
            None => holdfast_partitions::guard::inquiry::answer(view, question),
        }
    }

    fn applies_in_memory(_: &Self::View) -> bool {
        true
    }

    fn checkpoint(&mut self) -> Result<Applied, StoreFault> {
        while self.durable != self.header.last {
            self.run_checkpoint(true)?;
        }
        Ok(self.status())
    }

    fn begin_checkpoint(&mut self) -> Result<Applied, StoreFault> {
        self.run_checkpoint(false).map(|()| self.status())
    }

    fn wants_checkpoint(view: &View) -> bool {
        view.is_checkpoint_due()
    }

    fn checkpoint_bytes(view: &View) -> u64 {
        view.checkpoint_wait()
    }

    fn growth(view: &View) -> i64 {
        view.growth()
    }

    fn pin(&mut self) -> Result<(SnapshotMeta, Image), StoreFault> {
        self.with_store(|this, store| {
            let mut image = Image::new(Arc::clone(store));
            image.measures_density = this.space.as_ref().is_some_and(|it| it.status.needs_density);
            image.chunk_bytes = this.chunk_bytes;
            image.pace_writes();
            Ok((image.reader().header.label(), image))
        })
    }

    fn restore(&mut self, meta: &SnapshotMeta) -> Result<Restore, StoreFault> {
        if meta.newest_type > self.newest_type {
            let (at, kind) = (meta.last.index, meta.newest_type);
            return Err(StoreFault::UnknownType { at, kind });
        }
        let options = &self.options;
        if (meta.cluster, meta.epoch, meta.group) != (options.cluster, options.epoch, options.group)
        {
            return Err(StoreFault::Snapshot(format!(
                "it is of cluster {}, epoch {} and group {}, and this store of {}, {} and {}",
                meta.cluster, meta.epoch, meta.group, options.cluster, options.epoch, options.group,
            )));
        }
        self.check_successor(meta.last.index)?;
        self.abandon_compaction()?;
        remove_leftovers(&self.disk, &[RESTORE_PREFIX])?;
        self.restores += 1;
        let path = format!("{STORE_DIR}/{RESTORE_PREFIX}{}.redb", self.restores);
        // The header of the unfinished file marks it as empty, in case it is ever opened.
        let header = Header::default();
        // Ask for more than the last attempt has found. An attempt that cannot succeed then writes nothing.
        let full_at = self.restoring.as_ref().map_or(0, |gate| gate.full_at());
        let bytes = meta.bytes.max(full_at + full_at / 8);
        self.make_room_for_restore(meta, bytes)?;
        let cache_bytes = self.options.cache_bytes.min(RESTORE_CACHE);
        let options = StoreOptions { cache_bytes, ..self.options.clone() };
        let store = Store::create(&self.disk, &path, &options, &header, bytes);
        let store = store.inspect_err(|_| self.can_skip_reopen = true)?;
        self.restoring = Some(Arc::clone(store.gate()));
        Ok(Restore::new(store, path, meta.clone()))
    }

    fn adopt(&mut self, restored: Restore) -> Result<Applied, StoreFault> {
        let path = restored.path().to_owned();
        if restored.label().last.index <= self.header.last.index {
            // A newer state is never replaced by an older one: reads would go back in time.
            drop(restored);
            remove(&self.disk, &path)?;
            return Ok(self.status());
        }
        if !restored.is_complete() {
            return Err(StoreFault::Snapshot(
                "the stream ended before its footer: nothing was installed".to_owned(),
            ));
        }
        let summary = restored.into_summary();
        let cause = StoreFault::Poisoned { detail: "it is being replaced".to_owned() };
        self.slot.close(self.header.last.index, cause);
        self.abandon();
        self.give_up_file()?;
        self.disk
            .rename(&path, STORE_FILE)
            .map_err(|e| disk_fault(&format!("rename {path}"), &e))?;
        (self.must_recreate, self.sync_failed) = (false, false);
        self.restoring = None;
        self.clear_corruption_marker()?;
        self.is_rebuilt = false;
        self.needs_scan = false;
        self.open_file(Some(summary))?;
        self.is_ballast_lent = false;
        self.with_store(|this, store| this.update_space(store))?;
        Ok(self.status())
    }

    fn standing(&self) -> Standing {
        self.standing
    }

    fn store_standing(&mut self, standing: Standing) -> Result<(), StoreFault> {
        let stored = self.is_standing_stored.then_some(self.standing);
        self.standing = standing;
        let result = standing::store(&self.disk, standing, stored);
        self.is_standing_stored = result.is_ok();
        self.can_skip_reopen |= result.is_err();
        result.map_err(|e| disk_fault(&format!("write {}", standing::FILES), &e))
    }

    fn low(&self) -> bool {
        self.space.as_ref().is_some_and(|space| space.low.is_some())
    }

    fn lacks(&self) -> Option<String> {
        self.space.as_ref()?.low.clone()
    }

    fn make_room(&mut self) {
        self.is_ballast_lent = false;
        self.compacting.count_down();
        self.maintain(|this, store| {
            this.space.iter_mut().for_each(|space| space.tick(store.pacer.churn()));
            this.release_stale_stores(this.low());
            this.unblock(store)?;
            // The last measurement may be of a file that has been compacted since.
            this.update_space(store)?;
            this.close_if_oversized()
        });
    }

    fn check_open(&self) -> Result<(), StoreFault> {
        self.slot.store().map(drop)
    }

    fn give_room(&mut self) {
        self.is_ballast_lent = true;
        self.maintain(|this, _| {
            this.set_low("a snapshot is using its reserved space");
            this.space.iter().try_for_each(Space::release_ballast)
        });
    }

    fn reopen(&mut self) -> Result<Applied, StoreFault> {
        // It may be the restore's file, and not the live one, that ran out of space.
        let restore_lacked_space = self.restoring.as_ref().is_some_and(|gate| gate.full_at() > 0);
        if restore_lacked_space {
            self.abandon_compaction()?;
            remove_leftovers(&self.disk, &[RESTORE_PREFIX])?;
        }
        if (std::mem::take(&mut self.can_skip_reopen) || restore_lacked_space)
            && !self.must_recreate
            && !self.sync_failed
            && self.doubt.is_none()
            && self.slot.store().is_ok()
        {
            // A store that rejects entries gets no space until it notices that its checkpoint has
            // ended.
            self.poll_checkpoint();
            return Ok(self.status());
        }
        self.needs_scan |= matches!(self.slot.store(), Err(StoreFault::Unreadable { .. }));
        let cause = StoreFault::Poisoned { detail: "it is being reopened".to_owned() };
        self.slot.close(self.header.last.index, cause);
        let reopened = self.reopen_or_stand_in();
        self.end_turn();
        reopened?;
        Ok(self.status())
    }
}

/// Invariant: every verdict ends its dispute, including one against this store.
pub(crate) fn read_standing<D: Disk>(disk: &D) -> Result<Standing, StoreFault> {
    let mut standing =
        standing::load(disk).map_err(|e| disk_fault(&format!("read {}", standing::FILES), &e))?;
    if read_marker(disk)?.is_some_and(|marker| marker.is_final) {
        standing.disputed_at = None;
    }
    Ok(standing)
}

fn list_store_dir<D: Disk>(disk: &D) -> Result<Vec<String>, StoreFault> {
    tree::names(disk, STORE_DIR).map_err(|e| disk_fault("list the directory of the store", &e))
}

fn store_exists<D: Disk>(disk: &D) -> Result<bool, StoreFault> {
    Ok(list_store_dir(disk)?.iter().any(|name| STORE_FILE.ends_with(&format!("/{name}"))))
}

fn remove_leftovers<D: Disk>(disk: &D, prefixes: &[&str]) -> Result<(), StoreFault> {
    for name in list_store_dir(disk)? {
        let path = format!("{STORE_DIR}/{name}");
        if prefixes.iter().any(|it| name.starts_with(it)) || path == NEW_FILE || path == PROBE_FILE
        {
            remove(disk, &path)?;
        }
    }
    Ok(())
}

fn remove<D: Disk>(disk: &D, path: &str) -> Result<(), StoreFault> {
    tree::remove_file(disk, path).map_err(|e| disk_fault(&format!("remove {path}"), &e))
}

fn sync_dir<D: Disk>(disk: &D) -> Result<(), StoreFault> {
    disk.sync_dir(STORE_DIR).map_err(|e| disk_fault("sync the directory of the store", &e))
}
