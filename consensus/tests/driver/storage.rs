//! The storage in memory, with the optional parts of the traits under the control of a test.

use bytes::Bytes;
use holdfast_consensus::damage::CorruptEntry;
use holdfast_consensus::fault::{LogFault, StoreFault};
use holdfast_consensus::io::Persist;
use holdfast_consensus::memory::*;
use holdfast_consensus::traits::*;
use holdfast_consensus::verdict::Standing;
use holdfast_consensus::{Entries, Entry, Index, LogId, Recovered, Seq, SnapshotMeta};
use std::sync::{Arc, Mutex, MutexGuard};

/// The size of a segment, which has eight entries.
pub(super) const SEGMENT: u64 = 1_000_000;

/// A plan that asks for nothing.
pub(super) const PLAN: DiskPlan = DiskPlan {
    log_share: u64::MAX,
    log_loan: 0,
    log_target: u64::MAX,
    checkpoint_bytes: 0,
    wants_checkpoint: false,
    wants_snapshot: false,
    wants_pause: false,
    snapshots_on_demand: false,
    state_bytes: 0,
};

/// What the log and the state machine report.
#[derive(Default)]
pub(super) struct Reports {
    pub(super) plan: Option<DiskPlan>,
    pub(super) is_low: bool,
    pub(super) is_database: bool,
    pub(super) wants_checkpoint: bool,
    /// A checkpoint that has begun does not end while this is set.
    pub(super) is_syncing: bool,
    pub(super) checkpoint_bytes: u64,
    pub(super) replay_floor: Index,
    pub(super) growth: i64,
    pub(super) quota: Option<u64>,
    pub(super) standing: Standing,
    pub(super) has_segments: bool,
    pub(super) available: Option<u64>,
}

#[derive(Clone, Default)]
pub(super) struct Shared(Arc<Mutex<Reports>>);

impl Shared {
    pub(super) fn get(&self) -> MutexGuard<'_, Reports> {
        self.0.lock().expect("no test panics with this lock")
    }
}

/// Implements these methods by calling those of `$inner`.
macro_rules! delegate {
    ($self:ident => $inner:expr; $(fn $name:ident($($argument:ident: $type:ty),*) -> $output:ty;)*) => {$(
        fn $name(&mut $self, $($argument: $type),*) -> $output {
            $inner.$name($($argument),*)
        }
    )*};
}

#[derive(Clone)]
pub(super) struct Log(pub(super) Arc<Mutex<MemoryLog>>, pub(super) Shared);

impl Log {
    pub(super) fn inner(&self) -> MutexGuard<'_, MemoryLog> {
        self.0.lock().expect("no test panics with this lock")
    }
}

impl LogStore for Log {
    type Reader = Self;
    type Snapshots = MemorySnapshots;
    type Spare = MemorySpare;

    delegate! { self => self.inner();
        fn persist(batches: &[Persist]) -> Result<Seq, LogFault>;
        fn watermark(commit: Index) -> Result<(), LogFault>;
        fn repair(entries: &[Entry]) -> Result<Vec<Index>, LogFault>;
        fn spare() -> Option<MemorySpare>;
        fn add_spare(spare: MemorySpare) -> Result<(), LogFault>;
        fn compact(through: Index) -> Result<Index, LogFault>;
        fn reset(to: &SnapshotMeta) -> Result<LogId, LogFault>;
        fn reopen() -> Result<Recovered, LogFault>;
    }

    fn recovered(&self) -> Recovered {
        self.inner().recovered()
    }

    fn reader(&self) -> Self {
        self.clone()
    }

    fn snapshots(&self) -> MemorySnapshots {
        self.inner().snapshots()
    }

    fn low(&self) -> bool {
        self.inner().low()
    }
}

impl LogReader for Log {
    fn read(&self, from: Index, to: Index, max_bytes: usize) -> Result<Entries, LogFault> {
        self.inner().reader().read(from, to, max_bytes)
    }

    fn corrupt(&self, from: Index, to: Index) -> Vec<CorruptEntry> {
        self.inner().reader().corrupt(from, to)
    }

    fn space(&self) -> Option<LogSpace> {
        let reports = self.1.get();
        reports.has_segments.then(|| {
            let log = self.recovered();
            let ends = (log.first.0..=log.last.index.0).filter(|index| index.is_multiple_of(8));
            let mut space = LogSpace::default();
            space.segments.extend(ends.map(|end| (Index(end), SEGMENT)));
            space.available = reports.available;
            space
        })
    }
}

pub(super) struct Machine(pub(super) MemoryMachine, pub(super) Shared);

impl StateMachine for Machine {
    type View = (MemoryView, Shared);
    type Image = MemoryImage;
    type Restore = MemoryRestore;

    delegate! { self => self.0;
        fn apply(entries: &Entries, replies: &mut Vec<(Index, Bytes)>) -> Result<Applied, StoreFault>;
        fn checkpoint() -> Result<Applied, StoreFault>;
        fn pin() -> Result<(SnapshotMeta, MemoryImage), StoreFault>;
        fn restore(meta: &SnapshotMeta) -> Result<MemoryRestore, StoreFault>;
        fn adopt(restored: MemoryRestore) -> Result<Applied, StoreFault>;
        fn reopen() -> Result<Applied, StoreFault>;
    }

    fn applied(&self) -> Applied {
        self.0.applied()
    }

    fn view(&self) -> Self::View {
        (self.0.view(), self.1.clone())
    }

    fn begin_checkpoint(&mut self) -> Result<Applied, StoreFault> {
        if self.1.get().is_syncing { Ok(self.applied()) } else { self.checkpoint() }
    }

    fn standing(&self) -> Standing {
        self.1.get().standing
    }

    fn store_standing(&mut self, standing: Standing) -> Result<(), StoreFault> {
        self.1.get().standing = standing;
        Ok(())
    }

    fn low(&self) -> bool {
        self.1.get().is_low
    }

    fn applies_in_memory(view: &Self::View) -> bool {
        !view.1.get().is_database
    }

    fn wants_checkpoint(view: &Self::View) -> bool {
        view.1.get().wants_checkpoint
    }

    fn checkpoint_bytes(view: &Self::View) -> u64 {
        view.1.get().checkpoint_bytes
    }

    fn replay_floor(view: &Self::View) -> Index {
        view.1.get().replay_floor
    }

    fn growth(view: &Self::View) -> i64 {
        view.1.get().growth
    }

    fn disk_plan(view: &Self::View) -> Option<DiskPlan> {
        view.1.get().plan
    }

    fn frees(command: &Bytes) -> bool {
        command.ends_with(b"free")
    }

    fn exceeds_quota(view: &Self::View, command: &Bytes, pending: u64) -> bool {
        view.1.get().quota.is_some_and(|quota| pending + command.len() as u64 > quota)
    }

    /// The text after a question mark. The machine in memory answers only one of eight bytes.
    fn exemption_query(command: &Bytes) -> Option<Bytes> {
        Some(command.slice(command.iter().position(|byte| *byte == b'?')? + 1..))
    }

    fn confirm(view: &Self::View, question: &Bytes) -> Option<(Index, Bytes)> {
        MemoryMachine::confirm(&view.0, question)
    }
}
