//! The storage traits that the replica driver needs: a log and a state machine. `holdfast-log` and
//! `holdfast-fsm` implement them. Test your own implementations with [`crate::conformance`].
//!
//! All methods are blocking. The log lane owns the log and the apply lane owns the state machine,
//! and each calls its object from one thread at a time. Readers, views and snapshot handles may be
//! used concurrently from any thread.

use crate::damage::CorruptEntry;
use crate::entries::Entries;
use crate::fault::{LogFault, StoreFault};
use crate::io::Persist;
use crate::types::{Entry, Index, LogId, Micros, Recovered, Seq, SnapshotMeta};
use crate::verdict::Standing;
use bytes::Bytes;

/// A durable log with its hard state. Owned by the log lane: a single writer.
pub trait LogStore: Send + 'static {
    /// Concurrent reader of durable entries.
    type Reader: LogReader;
    /// The snapshot files that belong to the log.
    type Snapshots: SnapshotStore;
    /// A spare segment, prepared outside the log lane.
    type Spare: SpareWork;

    /// Returns the state verified by the last open, reset or reopen.
    fn recovered(&self) -> Recovered;
    /// A reader.
    fn reader(&self) -> Self::Reader;
    /// The snapshot store.
    fn snapshots(&self) -> Self::Snapshots;
    /// Writes all batches in order, then makes them durable with a single sync. Returns the highest
    /// sequence number.
    ///
    /// # Errors
    /// [`LogFault::Full`] if there was no space and nothing was written. The log is unchanged and
    /// the call may be retried. Any other error poisons the log: this process must not treat any of
    /// these batches as durable, and must call [`LogStore::reopen`]. While the log is
    /// [low](LogStore::low) on space, it rejects commands before it rejects votes and other
    /// entries.
    fn persist(&mut self, batches: &[Persist]) -> Result<Seq, LogFault>;
    /// Records the durable position and this commit index. The record becomes durable with the next
    /// batch, or after a second call with no write in between. `commit` must not exceed
    /// [`Core::durable_commit`](crate::core::Core::durable_commit).
    ///
    /// # Errors
    /// As [`LogStore::persist`].
    fn watermark(&mut self, commit: Index) -> Result<(), LogFault>;
    /// Durably replaces corrupt entries with these copies, using one sync. Returns the ascending
    /// indexes at which the given entry is now readable. That includes entries that were intact all
    /// along and were reported corrupt after a transient read error. A different entry at an index
    /// that is not corrupt is skipped. The bytes of the corrupt record are left in place.
    ///
    /// The caller is responsible for the entries being correct, but the log checks what it can. It
    /// returns [`LogFault::Refused`] if an entry differs from the recorded identity or its term
    /// does not fit between its neighbours. In that case nothing is written and the log is not
    /// poisoned.
    ///
    /// # Errors
    /// As [`LogStore::persist`], and [`LogFault::Refused`].
    fn repair(&mut self, entries: &[Entry]) -> Result<Vec<Index>, LogFault>;
    /// Returns a spare segment to prepare, if one is needed and none is in progress.
    fn spare(&mut self) -> Option<Self::Spare>;
    /// Takes a finished spare.
    ///
    /// # Errors
    /// As [`LogStore::persist`].
    fn add_spare(&mut self, spare: Self::Spare) -> Result<(), LogFault>;
    /// True while the log could not roll to another segment and keep the one that a restart needs.
    fn low(&self) -> bool;
    /// False while the log is low and would reject even a small command.
    fn has_room(&self) -> bool {
        true
    }
    /// Removes whole segments whose entries are all at or below `through`, and returns the first
    /// remaining index. The entry before that index becomes the base, whose term must be known, so
    /// it is never a corrupt entry of unknown identity.
    ///
    /// # Errors
    /// As [`LogStore::persist`].
    fn compact(&mut self, through: Index) -> Result<Index, LogFault>;
    /// Durably sets the log's base to `to.last`. If the entry there has the same term, the suffix
    /// is retained. Otherwise the log is empty after the base. A corrupt entry of unknown identity
    /// counts as matching if its neighbours allow the term ([`Recovered::may_hold`]). Returns the
    /// new last entry.
    ///
    /// # Errors
    /// As [`LogStore::persist`].
    fn reset(&mut self, to: &SnapshotMeta) -> Result<LogId, LogFault>;
    /// Reopens the log after a fault. Data that is not known to be durable is truncated or
    /// rewritten before it counts.
    ///
    /// # Errors
    /// Any [`LogFault`]; may be tried again.
    fn reopen(&mut self) -> Result<Recovered, LogFault>;
}

/// Reads durable entries from any thread, concurrently with the writer.
pub trait LogReader: Clone + Send + Sync + 'static {
    /// Entries `from..=to`, stopping after `max_bytes` of weight (but at least one entry), and
    /// before the first one that does not verify.
    ///
    /// # Errors
    /// [`LogFault::Compacted`], [`LogFault::Damaged`] if the entry at `from` does not verify, or
    /// [`LogFault::Poisoned`]; asking for entries that are not durable is [`LogFault::Refused`].
    fn read(&self, from: Index, to: Index, max_bytes: usize) -> Result<Entries, LogFault>;
    /// Returns a [`CorruptEntry`] for every index in `from..=to`, with the entry's identity if the log has
    /// it in memory. A log that stores no identities apart from its records reports them all as
    /// unknown.
    fn corrupt(&self, from: Index, to: Index) -> Vec<CorruptEntry> {
        (from.0..=to.0).map(|index| CorruptEntry { index: Index(index), known: None }).collect()
    }
    /// Returns the disk space of the log. The driver's thread calls this after each log job, so it
    /// must not block. A log that returns `None` is compacted by entry counts alone.
    fn space(&self) -> Option<LogSpace> {
        None
    }
}

/// The disk space of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogSpace {
    /// The segments that [`LogStore::compact`] can remove, oldest first. Each has the lowest bound
    /// that removes it, and its size in bytes. The bounds never decrease.
    pub segments: Vec<(Index, u64)>,
    /// The free bytes on the log's disk when they were last measured, if known.
    pub available: Option<u64>,
}

/// A spare segment being prepared in bounded steps on its own lane.
pub trait SpareWork: Send + 'static {
    /// Does the next piece; true when the spare is complete and durable.
    ///
    /// # Errors
    /// [`LogFault::Full`] if there is no space (nothing is left behind), or another fault.
    fn step(&mut self) -> Result<bool, LogFault>;
    /// True if it reuses a compacted segment, so that it can be prepared on a full disk.
    #[doc(hidden)]
    fn is_recycled(&self) -> bool {
        false
    }
}

/// The snapshot files of a replica.
pub trait SnapshotStore: Clone + Send + 'static {
    /// Writes one.
    type Writer: SnapshotSink;
    /// Reads one.
    type Reader: SnapshotSource;

    /// Creates a snapshot file, or resumes a partial file with the same metadata at
    /// [`SnapshotSink::offset`].
    ///
    /// # Errors
    /// [`StoreFault::Full`], [`StoreFault::Poisoned`] or [`StoreFault::Snapshot`].
    fn create(&self, meta: &SnapshotMeta) -> Result<Self::Writer, StoreFault>;
    /// Completes a snapshot: reads it back to verify it, syncs and renames it, syncs the directory,
    /// and removes all but the newest two. Returns the metadata with the length in bytes.
    ///
    /// # Errors
    /// As [`SnapshotStore::create`]; then nothing was published.
    fn publish(&self, writer: Self::Writer) -> Result<SnapshotMeta, StoreFault>;
    /// The newest published snapshot that verified.
    fn newest(&self) -> Option<SnapshotMeta>;
    /// Opens a published snapshot for reading its content from `offset` (a chunk boundary).
    ///
    /// # Errors
    /// [`StoreFault::Snapshot`] if there is none with that metadata or it does not verify.
    fn open(&self, meta: &SnapshotMeta, offset: u64) -> Result<Self::Reader, StoreFault>;
}

/// Largest chunk that a [`SnapshotSource`] may return, in bytes.
pub const SNAPSHOT_CHUNK_MAX: usize = 256 << 10;

/// Yields the content of a snapshot, chunk by chunk.
pub trait SnapshotSource: Send + 'static {
    /// The next chunk (at most [`SNAPSHOT_CHUNK_MAX`] bytes), or `None` at the end.
    ///
    /// # Errors
    /// [`StoreFault::Snapshot`] or [`StoreFault::Poisoned`].
    fn next_chunk(&mut self) -> Result<Option<Bytes>, StoreFault>;
}

/// Takes the content of a snapshot, chunk by chunk.
pub trait SnapshotSink: Send + 'static {
    /// The offset that the next chunk must have.
    fn offset(&self) -> u64;
    /// Writes the chunk at `offset`.
    ///
    /// # Errors
    /// [`StoreFault::Snapshot`] if the offset is not the expected one. Otherwise any disk fault.
    fn put_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreFault>;
}

/// A state machine's progress.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// Last entry whose effects the machine holds.
    pub last: LogId,
    /// Last entry whose effects are durable (the last completed checkpoint).
    pub durable: LogId,
    /// State digest at `last`.
    pub digest: u128,
    /// The number of already applied entries that were skipped since open.
    pub skipped: u64,
}

/// What a state machine with a disk budget asks of the driver.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct DiskPlan {
    /// The log's share of the budget, in bytes.
    pub log_share: u64,
    /// What the log may take beyond its share while a follower catches up.
    pub log_loan: u64,
    /// The size to which the log should shrink, unless the configuration retains more.
    pub log_target: u64,
    /// The estimated bytes that a checkpoint would write.
    pub checkpoint_bytes: u64,
    /// Call [`StateMachine::begin_checkpoint`] now, even if every entry is durable.
    pub wants_checkpoint: bool,
    /// The newest snapshot takes much more space than a new one would.
    pub wants_snapshot: bool,
    /// Entries should wait until a checkpoint or a snapshot has advanced.
    pub wants_pause: bool,
    /// A checkpoint releases the log, and a snapshot is written only for a peer.
    pub snapshots_on_demand: bool,
    /// About the size that a snapshot would have.
    pub state_bytes: u64,
}

/// A deterministic state machine. Owned by the apply lane.
///
/// Determinism: `apply` may read nothing but its arguments and its own state. The same entries in
/// the same order give the same state, replies and digest on every replica.
pub trait StateMachine: Send + 'static {
    /// Local reads from any thread.
    type View: Clone + Send + Sync + 'static;
    /// An immutable image of the state; must not borrow from the machine.
    type Image: SnapshotSource;
    /// A second state under construction beside the live one.
    type Restore: SnapshotSink;

    /// Returns the machine's progress.
    fn applied(&self) -> Applied;
    /// A view for local reads.
    fn view(&self) -> Self::View;
    /// Applies entries in one transaction. If the replies grow too large, the machine may stop
    /// early, and the driver passes the remaining entries again. Entries at or below
    /// `applied().last` are skipped and counted. A gap is [`StoreFault::Untrusted`]. A
    /// deterministic rejection is a reply, not an error. After an error, either none of the batch
    /// took effect or the store must be reopened.
    ///
    /// # Errors
    /// [`StoreFault::UnknownType`] stops the replica; others are retried after
    /// [`StateMachine::reopen`].
    fn apply(
        &mut self,
        entries: &Entries,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<Applied, StoreFault>;
    /// True if nothing that [`Self::apply`] does can survive a crash before the next checkpoint. The
    /// driver may then apply a committed entry before the local log holds it, which hides a slow
    /// disk. By default it waits for the log, so `apply` may commit to a database.
    fn applies_in_memory(view: &Self::View) -> bool {
        let _ = view;
        false
    }
    /// Makes all effects durable: afterwards `durable == last`. The driver calls it only when the
    /// log's durable watermark covers `last`.
    ///
    /// # Errors
    /// Any store fault.
    fn checkpoint(&mut self) -> Result<Applied, StoreFault>;
    /// Like [`StateMachine::checkpoint`], but may return before the sync completes, so that entries
    /// can be applied meanwhile. A later call then reports the higher `durable`. While a checkpoint
    /// is in progress, this only reports its status and starts no other. A machine that is
    /// [low](StateMachine::low) on space may put the checkpoint off until a later call.
    ///
    /// # Errors
    /// Any store fault, including one from the checkpoint in progress.
    fn begin_checkpoint(&mut self) -> Result<Applied, StoreFault> {
        self.checkpoint()
    }
    /// True if a checkpoint should start early because it would otherwise take too long. The
    /// driver's thread calls this after each apply, so it must not block.
    fn wants_checkpoint(view: &Self::View) -> bool {
        let _ = view;
        false
    }
    /// The bytes that a checkpoint would write now. The driver waits for as many bytes of entries,
    /// or one second per megabyte, if that exceeds its configured interval. The
    /// driver's thread calls this often, so it must not block.
    fn checkpoint_bytes(view: &Self::View) -> u64 {
        let _ = view;
        0
    }
    /// No replica may replay the entries up to this index, for example because a later build could
    /// misread them. The driver takes a snapshot that covers them, and treats them as compacted. The
    /// driver's thread calls this often, so it must not block.
    fn replay_floor(view: &Self::View) -> Index {
        let _ = view;
        Index(0)
    }
    /// Returns the net number of bytes by which entries have grown the state since it was opened.
    /// `reopen` and `adopt` do not reset it. The driver uses it to predict the size of the next
    /// snapshot, so an estimate is enough. The driver's thread calls this often, so it must not block.
    fn growth(view: &Self::View) -> i64 {
        let _ = view;
        0
    }
    /// Pins an image and its metadata from one read transaction. The metadata contains the
    /// configuration in effect at `last`.
    ///
    /// # Errors
    /// Any store fault.
    fn pin(&mut self) -> Result<(SnapshotMeta, Self::Image), StoreFault>;
    /// Creates a second state next to the live one, to restore a snapshot into.
    ///
    /// # Errors
    /// Any store fault.
    fn restore(&mut self, meta: &SnapshotMeta) -> Result<Self::Restore, StoreFault>;
    /// Verifies the restored state against its metadata, makes it durable and swaps it in. If the
    /// machine has already applied more, it drops the restored state and returns its current
    /// progress.
    ///
    /// # Errors
    /// [`StoreFault::Snapshot`] if verification fails. The live state is unchanged.
    fn adopt(&mut self, restored: Self::Restore) -> Result<Applied, StoreFault>;
    /// What [`Self::store_standing`] has stored, also in an earlier process.
    fn standing(&self) -> Standing {
        Standing::default()
    }
    /// Durably stores what the comparisons of digests have established. A machine that keeps the default forgets at a
    /// restart that its state is a copy, or in dispute.
    ///
    /// # Errors
    /// Any store fault; may be tried again.
    fn store_standing(&mut self, standing: Standing) -> Result<(), StoreFault> {
        let _ = standing;
        Ok(())
    }
    /// True while the machine is low on disk space. It keeps applying entries, but new commands
    /// should be rejected.
    fn low(&self) -> bool {
        false
    }
    /// Returns the system's error for the low space, so that an operator can tell a quota or file
    /// size limit from a full disk.
    fn lacks(&self) -> Option<String> {
        None
    }
    /// Tries to reserve space. Called periodically while the machine is low on it, and after a
    /// snapshot of its own state has used the space from [`StateMachine::give_room`].
    fn make_room(&mut self) {}
    /// Returns the fault that has closed the store, if any. It is called after [`Self::make_room`], because
    /// no other job may reach the store while the log waits for space.
    #[doc(hidden)]
    fn check_open(&self) -> Result<(), StoreFault> {
        Ok(())
    }
    /// Releases reserved space because a snapshot needs it: one that will replace this state, or one
    /// that lets the log be compacted. Entries may be applied meanwhile. If possible, the machine
    /// should stay [low](StateMachine::low) until [`StateMachine::make_room`] or an install.
    fn give_room(&mut self) {}
    /// Reopens the store after a fault. It may return a lower `last`, and the driver then replays
    /// the missing entries. A machine that rejected a job with [`StoreFault::Full`] before touching
    /// its store need not close it.
    ///
    /// The driver also calls this periodically while the machine is behind the start of the log and has no snapshot.
    ///
    /// # Errors
    /// Any store fault; may be tried again.
    fn reopen(&mut self) -> Result<Applied, StoreFault>;

    /// True if applying the command frees space. Such commands are accepted while a disk is full,
    /// so that clients can make room. A wrong result costs space but never data.
    fn frees(command: &Bytes) -> bool {
        let _ = command;
        false
    }

    /// Like [`Self::frees`], for a machine in which that depends on the state. The leader calls it for every proposal,
    /// so it must be quick.
    fn frees_in(view: &Self::View, command: &Bytes) -> bool {
        let _ = view;
        Self::frees(command)
    }

    /// True if the leader must reject a command because the state has reached its quota. `pending`
    /// bytes of other calls are not applied yet. It must be quick, and must not read the disk.
    #[doc(hidden)]
    fn exceeds_quota(view: &Self::View, command: &Bytes, pending: u64) -> bool {
        let _ = (view, command, pending);
        false
    }

    /// For a command that [exceeds the quota](Self::exceeds_quota) only in some states, returns a query. The leader
    /// passes it to [`Self::confirm`] in a job, and accepts the command if there is an answer.
    #[doc(hidden)]
    fn exemption_query(command: &Bytes) -> Option<Bytes> {
        let _ = command;
        None
    }

    /// A machine that returns a plan gets a call of [`Self::make_room`] every second. The driver's
    /// thread calls this often, so it must not block.
    #[doc(hidden)]
    fn disk_plan(view: &Self::View) -> Option<DiskPlan> {
        let _ = view;
        None
    }

    /// Answers a query for [`crate::replica::Call::Confirm`]. Returns the response and the applied
    /// index of the read that produced it. It is called on a confirmed leader, from any thread.
    /// `None` means "unknown": the query is malformed, the read failed or the state is not trusted.
    /// A machine that supports no queries can keep the default.
    fn confirm(view: &Self::View, question: &Bytes) -> Option<(Index, Bytes)> {
        let (_, _) = (view, question);
        None
    }
}

/// The latest contact with the current leader, for the deletion guard. It covers only messages from
/// this leader since startup and the last snapshot install, because earlier ones do not describe
/// the current state.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Contact {
    /// The leader.
    pub leader: crate::types::MemberId,
    /// Its term.
    pub term: crate::types::Term,
    /// Its uncapped commit index.
    pub commit: Index,
    /// True if it has committed an entry of its own term.
    pub own_term: bool,
    /// When the message arrived.
    pub at: Micros,
}
