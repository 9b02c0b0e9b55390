//! A hand-written state machine that sums up its commands. The way it stores its state is pluggable.

use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{Applied, SnapshotSink, SnapshotSource, StateMachine};
use holdfast_consensus::{Body, Entries, Index, LogId, SnapshotMeta};
use holdfast_log::disk::{Disk, DiskFile, Mode, atomic_file, is_full};
use holdfast_sim::lab::{Harness, MemDisk, Simulation};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// The applied index, with the configuration that a snapshot needs.
    pub(super) applied: SnapshotMeta,
    pub(super) sum: u64,
}

/// How a counter stores its state.
#[derive(Copy, Clone)]
pub(super) struct Storage {
    pub(super) save: fn(&MemDisk, &State) -> io::Result<()>,
    pub(super) load: fn(&MemDisk) -> io::Result<State>,
    /// It saves each batch, as a database does.
    pub(super) commits_in_apply: bool,
    /// It lets the driver apply entries that its log does not hold yet.
    pub(super) applies_in_memory: bool,
}

pub(super) const CORRECT: Storage = Storage {
    save: |disk, state| replace(disk, "store/state", state),
    load: |disk| read(disk, "store/state"),
    commits_in_apply: false,
    applies_in_memory: true,
};

pub(super) fn simulation(storage: Storage) -> Simulation<Storage> {
    Simulation::new(storage, |random| 1 + random.below(9))
}

/// Writes a file and renames it into place. Only its content is synced.
pub(super) fn write_and_rename(
    disk: &MemDisk,
    path: &str,
    value: &impl Serialize,
) -> io::Result<()> {
    disk.make_dir("store")?;
    disk.sync_dir("")?;
    match disk.unlink("store/new") {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = disk.open("store/new", Mode::CreateNew)?;
    file.write_at(0, &serde_json::to_vec(value)?)?;
    file.sync()?;
    disk.rename("store/new", path)
}

/// Replaces a file atomically and durably.
pub(super) fn replace(disk: &MemDisk, path: &str, value: &impl Serialize) -> io::Result<()> {
    write_and_rename(disk, path, value)?;
    disk.sync_dir("store")
}

pub(super) fn read<T: Default + DeserializeOwned>(disk: &MemDisk, path: &str) -> io::Result<T> {
    let Some(bytes) = atomic_file::read(disk, path, 1 << 20)? else { return Ok(T::default()) };
    // A process that was killed may have renamed the file without syncing the directory.
    disk.sync_dir("store")?;
    Ok(serde_json::from_slice(&bytes)?)
}

fn fault(error: impl Into<io::Error>) -> StoreFault {
    let error = error.into();
    let detail = error.to_string();
    if is_full(&error) { StoreFault::Full { detail } } else { StoreFault::Poisoned { detail } }
}

pub(super) struct Counter {
    storage: Storage,
    disk: MemDisk,
    state: State,
    durable: LogId,
    sum: Arc<AtomicU64>,
}

#[derive(Clone)]
pub(super) struct View {
    sum: Arc<AtomicU64>,
    applies_in_memory: bool,
}

impl Counter {
    fn publish(&self) -> Applied {
        self.sum.store(self.state.sum, Relaxed);
        self.applied()
    }

    fn store(&mut self, state: State) -> Result<Applied, StoreFault> {
        (self.storage.save)(&self.disk, &state).map_err(fault)?;
        (self.durable, self.state) = (state.applied.last, state);
        Ok(self.publish())
    }
}

/// A snapshot, on its way out or in.
pub(super) struct Snapshot(Vec<u8>);

impl SnapshotSource for Snapshot {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, StoreFault> {
        Ok(Some(std::mem::take(&mut self.0).into()).filter(|chunk: &Bytes| !chunk.is_empty()))
    }
}

impl SnapshotSink for Snapshot {
    fn offset(&self) -> u64 {
        self.0.len() as u64
    }

    fn put_chunk(&mut self, _: u64, chunk: &[u8]) -> Result<(), StoreFault> {
        self.0.extend(chunk);
        Ok(())
    }
}

impl StateMachine for Counter {
    type View = View;
    type Image = Snapshot;
    type Restore = Snapshot;

    fn applied(&self) -> Applied {
        Applied { last: self.state.applied.last, durable: self.durable, digest: 0, skipped: 0 }
    }

    fn view(&self) -> Self::View {
        View { sum: Arc::clone(&self.sum), applies_in_memory: self.storage.applies_in_memory }
    }

    fn applies_in_memory(view: &View) -> bool {
        view.applies_in_memory
    }

    fn apply(
        &mut self,
        entries: &Entries,
        replies: &mut Vec<(Index, Bytes)>,
    ) -> Result<Applied, StoreFault> {
        let State { applied, sum } = &mut self.state;
        for entry in &entries.starting_at(applied.last.index.next()) {
            match &entry.body {
                Body::Command(amount) => {
                    *sum += serde_json::from_slice::<u64>(amount).map_err(fault)?;
                    replies.push((entry.id.index, sum.to_string().into()));
                }
                Body::Membership(members) => {
                    (applied.membership, applied.membership_index) =
                        ((**members).clone(), entry.id.index);
                }
                Body::Blank => {}
            }
            (applied.last, applied.time) = (entry.id, entry.time);
        }
        if self.storage.commits_in_apply {
            return self.checkpoint();
        }
        Ok(self.publish())
    }

    fn checkpoint(&mut self) -> Result<Applied, StoreFault> {
        self.store(self.state.clone())
    }

    fn pin(&mut self) -> Result<(SnapshotMeta, Snapshot), StoreFault> {
        Ok((self.state.applied.clone(), Snapshot(serde_json::to_vec(&self.state).map_err(fault)?)))
    }

    fn restore(&mut self, _: &SnapshotMeta) -> Result<Snapshot, StoreFault> {
        Ok(Snapshot(Vec::new()))
    }

    fn adopt(&mut self, restored: Snapshot) -> Result<Applied, StoreFault> {
        let state: State = serde_json::from_slice(&restored.0).map_err(fault)?;
        if state.applied.last.index <= self.state.applied.last.index {
            return Ok(self.applied());
        }
        self.store(state)
    }

    fn reopen(&mut self) -> Result<Applied, StoreFault> {
        self.state = (self.storage.load)(&self.disk).map_err(fault)?;
        self.durable = self.state.applied.last;
        Ok(self.publish())
    }
}

impl Harness for Storage {
    type Machine = Counter;
    type Command = u64;
    type Reply = String;
    type State = u64;

    fn open(&self, disk: MemDisk) -> Result<Counter, StoreFault> {
        let (state, durable, sum) = Default::default();
        let mut counter = Counter { storage: *self, disk, state, durable, sum };
        counter.reopen()?;
        Ok(counter)
    }

    fn state(&self, view: &View) -> Result<u64, StoreFault> {
        Ok(view.sum.load(Relaxed))
    }

    fn encode(&self, amount: &u64, _: u128) -> Bytes {
        amount.to_string().into()
    }

    fn decode(&self, reply: &[u8]) -> String {
        String::from_utf8_lossy(reply).into_owned()
    }
}

#[test]
fn the_correct_counter_passes() {
    let report = simulation(CORRECT).try_run().unwrap_or_else(|failure| panic!("{failure}"));
    assert!(report.commands > 0 && report.reads > 0, "{report}");
    assert!(report.crashes > 0 && report.snapshots > 0, "{report}");
}

#[test]
fn a_counter_may_commit_in_apply_unless_it_claims_to_apply_in_memory() {
    let claims = Storage { commits_in_apply: true, ..CORRECT };
    let failure =
        simulation(claims).shrink_runs(0).try_run().expect_err("it gets ahead of its log");
    assert!(failure.violation.evidence.contains("the store has applied"), "{failure}");
    simulation(Storage { applies_in_memory: false, ..claims }).run();
}
