//! The segmented log, which stores Raft's persistent state (Raft paper, Figure 2). It has one
//! writer and syncs once per batch.

use crate::disk::{Disk, DiskFile};
use crate::fault::{at_reopen, at_start, is_full, poison};
use crate::format::position::{BLOCK, LOG_DIR, Name, Position, align_up};
use crate::format::record::Item;
use crate::format::segment::{Owner, Segment};
use crate::format::side_index::PendingIndex;
use crate::options::LogOptions;
use crate::read::reader::{Changes, Reader, Table};
use crate::recovery::rebuild::remove_superseded;
use crate::recovery::{self, Start};
use crate::snapshot_files::SnapshotFiles;
use crate::state::State;
use crate::sync::{Ordering, RwLock};
use crate::write::newest_segment::NewestMarker;
use crate::write::spare::{Spare, SpareFile, SpareStatus, rename_with_loan, shortest_spare};
use crate::write::writer::Planned;
use holdfast_consensus::fault::{LogFault, Problem};
use holdfast_consensus::io::Persist;
use holdfast_consensus::traits::{LogStore, SnapshotStore};
use holdfast_consensus::{Entry, Index, LogId, Membership, Recovered, Seq, SnapshotMeta};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

/// The number of spares that writes may not use. Recovery needs a new segment, so this reserve lets
/// a node restart on a full disk.
pub(crate) const RESERVED_SPARES: usize = 1;

/// Compacted segments that are kept for reuse. Under heavy load one compaction frees about this many. On a
/// full disk they keep the log going, because another process could take the space of a deleted one.
const RETIRED_MAX: usize = 2;

/// The space assumed for a batch of small commands, in bytes.
const SMALL_BATCH_BYTES: u64 = 4 * BLOCK;

/// A startup check that can reject a log. It sees the log as stored, before a snapshot becomes its
/// base.
pub(crate) type Admission<'a> = dyn FnMut(&Recovered) -> Result<(), Problem> + 'a;

/// A durable log in the directory `log` of a disk, with its snapshot files in `snap`.
#[derive(Debug)]
pub struct Log<D: Disk> {
    pub(crate) disk: D,
    pub(crate) options: LogOptions,
    pub(crate) owner: Owner,
    pub(crate) state: State,
    pub(crate) segments: BTreeMap<u64, Arc<Segment<D::File>>>,
    pub(crate) active: Arc<Segment<D::File>>,
    /// Length of the active file in bytes.
    pub(crate) bytes: u64,
    /// Offset of the next batch in the active file; a multiple of 4096.
    pub(crate) offset: u64,
    /// CRC of the last record written.
    pub(crate) chain: u32,
    /// The end of the acknowledged records. It never passes the last successful sync.
    pub(crate) durable: Position,
    /// Highest sequence number that was made durable.
    pub(crate) seq: Seq,
    /// Highest number in any file name: no unique id is used twice.
    pub(crate) highest: u64,
    /// Spares; the last one is used first.
    pub(crate) spares: Vec<SpareFile>,
    /// Files that recovery superseded but could not remove yet.
    pub(crate) superseded: Vec<String>,
    /// The numbers of compacted segments that will become spares again.
    pub(crate) retired: Vec<u64>,
    pub(crate) spare_status: Arc<SpareStatus>,
    pub(crate) table: Arc<RwLock<Table<D::File>>>,
    /// Changes that become visible with the next sync.
    pub(crate) changes: Changes,
    /// A watermark is written and not synced yet.
    pub(crate) unsynced: bool,
    /// The durable position and commit of the last watermark written.
    pub(crate) last_watermark: (Position, Index),
    pub(crate) newest: Option<NewestMarker<D::File>>,
    /// The reason the member is fenced, if any. A fenced log is never written.
    pub(crate) fenced: Option<String>,
    /// The fault that makes the log reject writes until it is reopened.
    pub(crate) poisoned: Option<String>,
    /// True if a write may have been left incomplete. A reopen must then run recovery.
    pub(crate) dirty: bool,
    pub(crate) buffer: Vec<u8>,
    /// The side index to write with the next batch.
    pub(crate) pending: PendingIndex,
    pub(crate) snapshots: SnapshotFiles<D>,
    /// This process has written the first entry of a cluster that another member created.
    pub(crate) follows_bootstrap_node: bool,
}

impl<D: Disk> Log<D> {
    /// Opens and verifies the log, or creates it if there is none. The owner's id is durable in a
    /// segment header before this returns, so a restart uses the same id. For an existing log,
    /// `owner` must match.
    ///
    /// This does not act on a published snapshot that is ahead of the log. Either a crash occurred
    /// between publishing a received snapshot and resetting the log, or an older log was restored,
    /// and only the state machine's store can tell which. [`Replica::open`] compares them and then
    /// moves the base. If you use the log on its own, check [`Recovered::needs_reset_to`] and then
    /// call [`LogStore::reset`].
    ///
    /// [`Replica::open`]: holdfast_consensus::replica::Replica::open
    ///
    /// # Errors
    /// [`LogFault::Damaged`] or [`LogFault::Refused`] with every byte untouched; [`LogFault::Full`]
    /// or [`LogFault::Unopened`] for I/O errors.
    pub fn open(disk: D, owner: Owner, options: LogOptions) -> Result<Self, LogFault> {
        Self::open_if(disk, owner, options, None)
    }

    /// Like [`Log::open`], but runs `admit` before the first write. If the check passes, a
    /// published snapshot that is ahead of the log becomes its base. A fenced log is neither
    /// checked nor modified.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub(crate) fn open_if(
        disk: D,
        owner: Owner,
        options: LogOptions,
        admit: Option<&mut Admission<'_>>,
    ) -> Result<Self, LogFault> {
        Self::try_open(disk, owner, options, admit).map_err(at_start)
    }

    fn try_open(
        disk: D,
        owner: Owner,
        options: LogOptions,
        mut admit: Option<&mut Admission<'_>>,
    ) -> Result<Self, LogFault> {
        options.check()?;
        let (mut found, checked) = (None, admit.is_some());
        let mut check = |state: &State| {
            let Some(admit) = admit.as_deref_mut() else { return Ok(()) };
            let published = SnapshotFiles::find(&disk)?;
            // Check the log as stored. Resetting it to the snapshot first would hide lost entries.
            let recovered = Recovered { snapshot: published.last().cloned(), ..state.recovered() };
            found = Some(published);
            admit(&recovered).map_err(LogFault::NeedsOperator)
        };
        let opened = match recovery::open(&disk, owner, &options, Start::Fresh, &mut check) {
            // An earlier start has used the reserved spare. The space of the next snapshot is all that is left.
            Err(LogFault::Full { .. }) => {
                let released = SnapshotFiles::open(disk.clone(), None)?.release_space();
                released.map_err(|error| poison("release the space of a snapshot", error))?;
                recovery::open(&disk, owner, &options, Start::Fresh, &mut check)?
            }
            opened => opened?,
        };
        let snapshots = match opened.fenced {
            Some(_) => SnapshotFiles::open_read_only(disk.clone())?,
            None => SnapshotFiles::open(disk.clone(), found)?,
        };
        let table = Table::of(&opened.state, &opened.segments);
        let mut log = Self {
            disk,
            options,
            owner: opened.owner,
            last_watermark: (opened.durable, opened.state.commit),
            state: opened.state,
            segments: opened.segments,
            active: opened.active,
            bytes: opened.bytes,
            offset: opened.offset,
            chain: opened.chain,
            durable: opened.durable,
            seq: Seq(0),
            highest: opened.highest,
            spares: opened.spares,
            superseded: opened.superseded,
            retired: Vec::new(),
            spare_status: Arc::default(),
            table: Arc::new(RwLock::new(table)),
            changes: Changes::default(),
            unsynced: false,
            newest: opened.newest,
            fenced: opened.fenced,
            poisoned: None,
            dirty: false,
            buffer: Vec::new(),
            pending: opened.pending,
            snapshots,
            follows_bootstrap_node: false,
        };
        // Reset only after the check. A reset erases the evidence that the log lost its last
        // entries and votes.
        if checked
            && let Some(meta) = log.snapshots.newest().filter(|_| log.fenced.is_none())
            && log.state.recovered().needs_reset_to(meta.last)
        {
            log.reset(&meta)?;
        }
        log.measure_disk();
        Ok(log)
    }

    /// Returns the log's owner.
    #[must_use]
    pub fn owner(&self) -> Owner {
        self.owner
    }

    /// Adds a configuration that the state machine has applied, if its entry in this log is
    /// corrupt. Without it, an older configuration would be in effect until the entry is repaired.
    pub fn recall(&mut self, at: Index, membership: &Membership) {
        self.state.recall(Some(&(at, membership.clone())));
    }

    /// Sets the cluster and recovery epoch for future segment headers.
    pub(crate) fn set_cluster(&mut self, cluster: holdfast_consensus::ClusterId, epoch: u64) {
        (self.owner.cluster, self.owner.epoch) = (cluster, epoch);
    }

    pub(crate) fn check_writable(&self) -> Result<(), LogFault> {
        if let Some(why) = &self.fenced {
            return Err(LogFault::Fenced { why: why.clone() });
        }
        match &self.poisoned {
            Some(detail) => Err(LogFault::Poisoned { detail: detail.clone() }),
            None => Ok(()),
        }
    }

    /// Runs a write operation. Any fault poisons the log, except for a full disk that is detected
    /// before the first byte is written.
    pub(crate) fn poison_on_error<T>(
        &mut self,
        run: impl FnOnce(&mut Self) -> Result<T, LogFault>,
    ) -> Result<T, LogFault> {
        self.check_writable()?;
        let fault = match run(self) {
            Ok(done) => return Ok(done),
            Err(fault) => fault,
        };
        let detail = fault.to_string();
        match fault {
            LogFault::Full { .. } if !self.dirty => Err(fault),
            LogFault::Full { .. } => {
                self.poisoned = Some(detail.clone());
                Err(LogFault::Poisoned { detail })
            }
            fault => {
                self.poisoned = Some(detail);
                Err(fault)
            }
        }
    }

    fn publish_table(&mut self) {
        let table = Table::of(&self.state, &self.segments);
        *self.table.write().unwrap_or_else(PoisonError::into_inner) = table;
    }

    /// Tells readers how much space is free. It is called whenever the log has taken or released a segment.
    fn measure_disk(&self) {
        let available = self.disk.available();
        self.table.write().unwrap_or_else(PoisonError::into_inner).available = available;
    }

    pub(crate) fn exceeds_limit(&self) -> bool {
        let sealed: u64 = self.segments.values().rev().skip(1).map(|it| it.header.bytes).sum();
        self.table
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .limit
            .is_some_and(|it| sealed > it)
    }

    fn try_reset(&mut self, to: &SnapshotMeta) -> Result<LogId, LogFault> {
        if to.last.index <= self.state.base.index {
            return Ok(self.state.last);
        }
        // A reset may need a segment, and then releases the others.
        self.reader().limit_growth(None);
        let kept = self.state.keeps_suffix(to.last);
        let item = Item::base(to, kept).map_err(|e| LogFault::Refused(e.0))?;
        let mut planned = Planned::of(vec![item]);
        self.ensure_spares(&self.segments_needed(&planned))?;
        if !kept && to.last.index.next() < self.active.header.first {
            // As with a truncation, start a new segment. A segment never continues below its first
            // index, so that it can be replayed without older segments.
            let room = planned.bytes * 2;
            self.ensure_spares(&[self.fresh_size(room)])?;
            self.seal(self.state.hard)?;
            self.state.rebase(to, false).map_err(LogFault::Refused)?;
            self.enter_fresh_segment(room)?;
            let meta = self.state.meta_at(self.state.last);
            planned.begin_with(Item::meta(&meta).map_err(|e| LogFault::Refused(e.0))?);
        }
        self.write_and_sync(planned)?;
        Ok(self.state.last)
    }

    fn try_compact(&mut self, through: Index) -> Result<Index, LogFault> {
        let through = through.min(self.state.last.index);
        while let Some((&oldest, segment)) = self.segments.first_key_value() {
            // Keep the segment with the durable position, because a reopen requires it.
            if oldest == self.active.header.unique || oldest == self.durable.segment {
                break;
            }
            // A truncation below a segment's first index starts a new segment. This segment's live
            // entries therefore end before the first index of every later segment, even if some
            // were repaired there.
            let later = self.segments.range(oldest + 1..).map(|(_, s)| s.header.first);
            let last_live = later.min().unwrap_or_default().prev();
            let live = last_live > self.state.base.index;
            // The base's term must be known.
            let unknown = self.state.corrupt.get(&last_live) == Some(&false);
            if live && (last_live > through || unknown) {
                break;
            }
            // Remove older files first. Recovery would otherwise treat this segment as lost (row
            // S12).
            remove_superseded(&self.disk, &mut self.superseded)?;
            let segment = Arc::clone(segment);
            // Hide the segment from readers first. Remove segments oldest first and sync each
            // removal, so that a crash never leaves a gap in the chain.
            self.state.compact(last_live);
            self.segments.remove(&oldest);
            self.table
                .write()
                .unwrap_or_else(PoisonError::into_inner)
                .compact(self.state.first(), oldest);
            // If the removal fails, a reopen must list the directory again.
            self.dirty = true;
            self.release_segment(segment)?;
            self.dirty = false;
        }
        self.measure_disk();
        Ok(self.state.first())
    }

    /// Removes a compacted segment, or keeps its file for reuse as a spare. Zero-filling a new file
    /// for every segment would double the bytes written. A file that a reader may still reference
    /// is never reused.
    fn release_segment(&mut self, segment: Arc<Segment<D::File>>) -> Result<(), LogFault> {
        let path = segment.path.clone();
        let least = shortest_spare(self.options.segment_bytes);
        let usual = (least..=self.options.segment_bytes).contains(&segment.header.bytes);
        let wanted = usual && self.retired.len() < RETIRED_MAX;
        let owned = wanted.then(|| Arc::into_inner(segment)).flatten();
        let mut recycle = owned.is_some_and(|segment| !segment.file.is_shared());
        let released = if recycle {
            self.highest += 1;
            let to = Name::Unfinished { number: self.highest }.path();
            let renamed =
                match self.spares.last().map(|it| Name::Spare { number: it.number }.path()) {
                    Some(lender) => {
                        rename_with_loan(&self.disk, (&path, &to), &lender, least, |_, _| Ok(()))
                    }
                    None => self.disk.rename(&path, &to),
                };
            match renamed {
                // A new name can need space, for example under a quota. A removal needs none.
                Err(e) if is_full(&e) => {
                    recycle = false;
                    self.disk.unlink(&path)
                }
                renamed => renamed,
            }
        } else {
            self.disk.unlink(&path)
        };
        released
            .and_then(|()| self.disk.sync_dir(LOG_DIR))
            .map_err(|e| poison("release a compacted segment", e))?;
        self.retired.extend(recycle.then_some(self.highest));
        Ok(())
    }

    fn try_reopen(&mut self) -> Result<(), LogFault> {
        let start = Start::Reopen { limit: self.durable };
        let opened = recovery::open(&self.disk, self.owner, &self.options, start, &mut |_| Ok(()))
            .map_err(at_reopen)?;
        self.state = opened.state;
        self.segments = opened.segments;
        self.active = opened.active;
        (self.bytes, self.offset, self.chain) = (opened.bytes, opened.offset, opened.chain);
        self.durable = opened.durable;
        self.highest = self.highest.max(opened.highest);
        self.spares = opened.spares;
        self.superseded = opened.superseded;
        self.pending = opened.pending;
        self.fenced = opened.fenced;
        self.newest = opened.newest;
        self.last_watermark = (opened.durable, self.state.commit);
        Ok(())
    }
}

impl<D: Disk> LogStore for Log<D> {
    type Reader = Reader<D>;
    type Snapshots = SnapshotFiles<D>;
    type Spare = Spare<D>;

    fn recovered(&self) -> Recovered {
        let snapshot = self.snapshots.newest();
        Recovered { snapshot, fenced: self.fenced.clone(), ..self.state.recovered() }
    }

    fn reader(&self) -> Self::Reader {
        Reader { table: Arc::clone(&self.table) }
    }

    fn snapshots(&self) -> Self::Snapshots {
        self.snapshots.clone()
    }

    fn persist(&mut self, batches: &[Persist]) -> Result<Seq, LogFault> {
        self.poison_on_error(|log| log.try_persist(batches))
    }

    fn watermark(&mut self, commit: Index) -> Result<(), LogFault> {
        self.poison_on_error(|log| log.try_watermark(commit))
    }

    fn repair(&mut self, entries: &[Entry]) -> Result<Vec<Index>, LogFault> {
        self.check_writable()?;
        let (items, filled) = self.plan_repair(entries)?;
        if items.is_empty() {
            return Ok(filled);
        }
        self.poison_on_error(|log| {
            let planned = Planned::of(items);
            log.ensure_spares(&log.segments_needed(&planned))?;
            log.write_and_sync(planned)
        })?;
        Ok(filled)
    }

    fn spare(&mut self) -> Option<Self::Spare> {
        // A short segment, such as the first one, is not recycled. Without a spare in its place, the log could not
        // continue on a full disk.
        let is_short = self.bytes < shortest_spare(self.options.segment_bytes);
        if self.fenced.is_some()
            || self.spares.len() > RESERVED_SPARES + usize::from(is_short)
            || self.spare_status.busy.load(Ordering::Acquire)
        {
            return None;
        }
        Some(self.next_spare(0, Arc::clone(&self.spare_status)))
    }

    fn add_spare(&mut self, spare: Self::Spare) -> Result<(), LogFault> {
        let Some(file) = spare.finished() else {
            return Err(LogFault::Refused("the spare segment is not finished".into()));
        };
        self.spare_status.failed.store(false, Ordering::Release);
        let known = self.spares.iter().any(|s| s.number == file.number);
        // A concurrent reopen may already have found and used this spare.
        let path = Name::Spare { number: file.number }.path();
        if !known && self.disk.open(&path, crate::disk::Mode::Read).is_ok() {
            self.spares.push(file);
        }
        self.measure_disk();
        Ok(())
    }

    fn low(&self) -> bool {
        self.spares.len() <= RESERVED_SPARES && self.spare_status.failed.load(Ordering::Acquire)
    }

    fn has_room(&self) -> bool {
        !self.low() || self.fits_commands(SMALL_BATCH_BYTES)
    }

    fn compact(&mut self, through: Index) -> Result<Index, LogFault> {
        self.poison_on_error(|log| log.try_compact(through))
    }

    fn reset(&mut self, to: &SnapshotMeta) -> Result<LogId, LogFault> {
        self.poison_on_error(|log| log.try_reset(to))
    }

    fn reopen(&mut self) -> Result<Recovered, LogFault> {
        if self.poisoned.is_some() {
            // Without an incomplete write, the in-memory state matches the disk. Skipping recovery
            // then avoids the need for free space.
            if self.dirty {
                self.try_reopen()?;
            }
            self.changes.clear();
            (self.unsynced, self.dirty, self.poisoned) = (false, false, None);
            self.publish_table();
        }
        Ok(self.recovered())
    }
}

impl<D: Disk> Log<D> {
    /// True if the active file has room for `size` bytes of records and for its seal.
    pub(crate) fn fits(&self, size: u64) -> bool {
        align_up(self.offset + size) + crate::format::position::BLOCK <= self.bytes
    }

    /// Makes what was just synced visible.
    pub(crate) fn acknowledge(&mut self) {
        for segment in self.segments.values().rev() {
            if segment.header.unique == self.active.header.unique {
                segment.publish(self.offset);
            }
        }
        let table = &mut *self.table.write().unwrap_or_else(PoisonError::into_inner);
        table.catch_up(&self.state, &self.segments, &mut self.changes);
        self.durable =
            Position { segment: self.active.header.unique, offset: self.offset, seq: self.seq.0 };
        self.unsynced = false;
        self.dirty = false;
    }
}
