//! A log in memory.

use super::{MemorySnapshots, locked};
use crate::damage::{CorruptEntry, allows};
use crate::entries::Entries;
use crate::fault::LogFault;
use crate::io::Persist;
use crate::traits::{LogReader, LogStore, SnapshotStore, SpareWork};
use crate::types::{
    Body, Entry, HardState, Index, LogId, Membership, Micros, Recovered, Seq, SnapshotMeta, Term,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The entries per simulated segment. Compaction removes only whole segments.
const SEGMENT_ENTRIES: u64 = 8;
/// The number of steps needed to prepare a spare segment.
const SPARE_STEPS: u32 = 3;

#[derive(Debug, Default)]
struct State {
    hard: HardState,
    base: LogId,
    base_time: Micros,
    base_membership: Option<(Index, Membership)>,
    entries: Vec<Entry>,
    commit: Index,
    boot: u64,
    /// Incremented by a crash or an open. Handles of an older generation are rejected.
    generation: u64,
    /// Set by a failed write; cleared by reopen.
    poisoned: bool,
    /// The number of upcoming writes that will fail.
    failing: u32,
    full: bool,
    spare: bool,
    spare_in_flight: bool,
    /// Entries written since the last roll to another segment.
    in_segment: u64,
    /// The corrupt entries. The value is true if the entry's identity is still known.
    corrupt: BTreeMap<Index, bool>,
    /// Why the log is fenced, if it is.
    fenced: Option<String>,
}

impl State {
    fn last(&self) -> LogId {
        self.entries.last().map_or(self.base, |e| e.id)
    }

    fn first(&self) -> Index {
        self.base.index.next()
    }

    fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        if self.corrupt.get(&index) == Some(&false) {
            return None;
        }
        self.position(index).and_then(|p| self.entries.get(p)).map(|e| e.id.term)
    }

    /// True if `id` is in range and consistent with every term that is known in the log.
    fn may_hold(&self, id: LogId) -> bool {
        if id.index < self.base.index || id.index > self.last().index {
            return false;
        }
        match self.term_at(id.index) {
            Some(term) => term == id.term,
            None => allows(id, self.base.index, self.last(), |index| self.term_at(index)),
        }
    }

    fn corrupt_entry(&self, index: Index) -> CorruptEntry {
        let identity_kept = self.corrupt.get(&index).copied().unwrap_or(false);
        let entry =
            self.position(index).and_then(|p| self.entries.get(p)).filter(|_| identity_kept);
        CorruptEntry { index, known: entry.and_then(|e| e.identity().ok()) }
    }

    /// Rejects a replacement that cannot be the original of the corrupt entry.
    fn check_repair(&self, entry: &Entry) -> Result<(), LogFault> {
        let known = self.corrupt_entry(entry.id.index).known;
        let is_mismatch = known.is_some_and(|known| entry.identity() != Ok(known));
        if is_mismatch || !self.may_hold(entry.id) {
            return Err(LogFault::Refused(format!(
                "entry {} does not match the corrupt entry at its index",
                entry.id
            )));
        }
        Ok(())
    }

    fn position(&self, index: Index) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.first().0)?).ok()
    }

    /// Discards the entries up to `through`, which becomes the log's base.
    fn rebase(&mut self, through: LogId, time: Micros, membership: Option<(Index, Membership)>) {
        self.entries.retain(|e| e.id.index > through.index);
        self.corrupt.retain(|index, _| *index > through.index);
        self.base = through;
        self.base_time = time;
        self.base_membership = membership;
    }

    fn memberships(&self) -> Vec<(Index, Membership)> {
        let in_log = self.entries.iter().filter_map(|e| match &e.body {
            Body::Membership(m) if !self.corrupt.contains_key(&e.id.index) => {
                Some((e.id.index, m.as_ref().clone()))
            }
            _ => None,
        });
        self.base_membership.iter().cloned().chain(in_log).collect()
    }

    /// Entries that can be written on a full disk, counted from the start of this segment.
    const fn capacity(&self) -> u64 {
        if self.spare { 2 * SEGMENT_ENTRIES } else { SEGMENT_ENTRIES }
    }

    fn apply(&mut self, batch: &Persist) {
        if let Some(from) = batch.truncate_from {
            assert!(from > self.base.index, "a truncation never reaches into the base");
            self.entries.retain(|e| e.id.index < from);
            self.corrupt.retain(|index, _| *index < from);
            let last_is_known = self.term_at(self.last().index).is_some();
            assert!(last_is_known, "a log never ends with an entry of unknown identity");
        }
        for entry in &batch.append {
            assert_eq!(entry.id.index, self.last().index.next(), "an append leaves no gap");
            if self.in_segment >= SEGMENT_ENTRIES {
                self.spare = false;
                self.in_segment = 0;
            }
            self.in_segment += 1;
            self.entries.push(entry.clone());
        }
        if let Some(hard) = batch.hard {
            self.hard = hard;
        }
    }
}

/// The state of a [`MemoryLog`] that survives a crash, with controls for fault injection.
#[derive(Clone, Debug, Default)]
pub struct MemoryLogDisk {
    state: Arc<Mutex<State>>,
    snapshots: MemorySnapshots,
}

impl MemoryLogDisk {
    /// An empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Opens the log, increments the boot counter and invalidates all older handles.
    #[must_use]
    pub fn open(&self) -> MemoryLog {
        let mut state = locked(&self.state);
        state.generation += 1;
        state.boot += 1;
        state.poisoned = false;
        state.spare_in_flight = false;
        let generation = state.generation;
        drop(state);
        MemoryLog { disk: self.clone(), generation }
    }

    /// Simulates a process crash. Existing handles can no longer change anything.
    pub fn crash(&self) {
        locked(&self.state).generation += 1;
        self.snapshots.crash();
    }

    /// The next `count` persists fail and poison the log.
    pub fn fail_persists(&self, count: u32) {
        locked(&self.state).failing = count;
    }

    /// Corrupts the durable entry at an index. If `identity_kept` is true, its identity stays known. Handles
    /// notice on their next read or open. Returns false if there is no such entry, or if it is the
    /// last entry and its identity would be lost, which would fence the log.
    #[must_use]
    pub fn damage(&self, index: Index, identity_kept: bool) -> bool {
        let mut state = locked(&self.state);
        let within = state.position(index).is_some_and(|at| at < state.entries.len());
        let fits = within && (identity_kept || index < state.last().index);
        if fits {
            state.corrupt.insert(index, identity_kept);
        }
        fits
    }

    /// Fences the log from the next open onwards.
    pub fn hold(&self, why: &str) {
        locked(&self.state).fenced = Some(why.into());
    }

    /// While set, no spare segment can be allocated.
    pub fn set_full(&self, full: bool) {
        locked(&self.state).full = full;
    }

    /// The snapshot files beside the log.
    #[must_use]
    pub fn snapshots(&self) -> MemorySnapshots {
        self.snapshots.clone()
    }
}

/// An in-memory log. The module documentation describes its durability.
#[derive(Debug)]
pub struct MemoryLog {
    disk: MemoryLogDisk,
    generation: u64,
}

impl MemoryLog {
    /// A log on a fresh disk.
    #[must_use]
    pub fn new() -> Self {
        MemoryLogDisk::new().open()
    }

    /// Returns the log's disk.
    #[must_use]
    pub fn disk(&self) -> MemoryLogDisk {
        self.disk.clone()
    }

    fn check(&self, state: &State) -> Result<(), LogFault> {
        if state.generation != self.generation {
            return Err(LogFault::Poisoned { detail: "this handle is older than a crash".into() });
        }
        if let Some(why) = &state.fenced {
            return Err(LogFault::Fenced { why: why.clone() });
        }
        if state.poisoned {
            return Err(LogFault::Poisoned { detail: "an earlier write failed".into() });
        }
        Ok(())
    }
}

impl Default for MemoryLog {
    fn default() -> Self {
        Self::new()
    }
}

impl LogStore for MemoryLog {
    type Reader = MemoryLogReader;
    type Snapshots = MemorySnapshots;
    type Spare = MemorySpare;

    fn recovered(&self) -> Recovered {
        let state = locked(&self.disk.state);
        let mut terms: Vec<LogId> = Vec::new();
        for entry in &state.entries {
            if state.corrupt.get(&entry.id.index) == Some(&false) {
                continue;
            }
            if terms.last().is_none_or(|run| run.term != entry.id.term) {
                terms.push(entry.id);
            }
        }
        Recovered {
            hard: state.hard,
            first: state.first(),
            base: state.base,
            last: state.last(),
            time: state.entries.last().map_or(state.base_time, |e| e.time),
            terms,
            memberships: state.memberships(),
            snapshot: self.disk.snapshots.newest(),
            commit: state.commit,
            boot: state.boot,
            corrupt: state.corrupt.keys().map(|index| state.corrupt_entry(*index)).collect(),
            fenced: state.fenced.clone(),
        }
    }

    fn reader(&self) -> MemoryLogReader {
        MemoryLogReader { state: Arc::clone(&self.disk.state) }
    }

    fn snapshots(&self) -> MemorySnapshots {
        self.disk.snapshots.clone()
    }

    fn persist(&mut self, batches: &[Persist]) -> Result<Seq, LogFault> {
        let mut state = locked(&self.disk.state);
        self.check(&state)?;
        let Some(last) = batches.last() else { return Ok(Seq(0)) };
        if state.failing > 0 {
            state.failing -= 1;
            state.poisoned = true;
            return Err(LogFault::Poisoned { detail: "a failure was asked for".into() });
        }
        let appended: u64 = batches.iter().map(|b| b.append.len() as u64).sum();
        if state.full && state.in_segment + appended > state.capacity() {
            return Err(LogFault::Full { detail: "no spare segment in memory".into() });
        }
        batches.iter().for_each(|batch| state.apply(batch));
        Ok(last.seq)
    }

    fn watermark(&mut self, commit: Index) -> Result<(), LogFault> {
        let mut state = locked(&self.disk.state);
        self.check(&state)?;
        state.commit = state.commit.max(commit);
        Ok(())
    }

    fn repair(&mut self, entries: &[Entry]) -> Result<Vec<Index>, LogFault> {
        let mut state = locked(&self.disk.state);
        self.check(&state)?;
        if state.failing > 0 {
            state.failing -= 1;
            state.poisoned = true;
            return Err(LogFault::Poisoned { detail: "a failure was asked for".into() });
        }
        let is_corrupt = |e: &&Entry| state.corrupt.contains_key(&e.id.index);
        let is_identical = |e: &&Entry| {
            let at = state.position(e.id.index).filter(|_| !is_corrupt(e));
            at.is_some_and(|at| state.entries[at] == **e)
        };
        let mut filled: Vec<Index> =
            entries.iter().filter(is_identical).map(|e| e.id.index).collect();
        let mut replacements: Vec<Entry> = entries.iter().filter(is_corrupt).cloned().collect();
        replacements.sort_by_key(|e| e.id.index);
        let mut previous_term = Term(0);
        for entry in &replacements {
            state.check_repair(entry)?;
            if entry.id.term < previous_term {
                return Err(LogFault::Refused("terms fall along the entries".into()));
            }
            previous_term = entry.id.term;
        }
        for entry in replacements {
            let index = entry.id.index;
            let at = state.position(index).expect("a corrupt entry is within the log");
            state.entries[at] = entry;
            state.corrupt.remove(&index);
            filled.push(index);
        }
        filled.sort_unstable();
        Ok(filled)
    }

    fn spare(&mut self) -> Option<MemorySpare> {
        let mut state = locked(&self.disk.state);
        if state.spare || state.spare_in_flight || self.check(&state).is_err() {
            return None;
        }
        state.spare_in_flight = true;
        drop(state);
        Some(MemorySpare {
            state: Arc::clone(&self.disk.state),
            generation: self.generation,
            left: SPARE_STEPS,
        })
    }

    fn add_spare(&mut self, _spare: MemorySpare) -> Result<(), LogFault> {
        let mut state = locked(&self.disk.state);
        self.check(&state)?;
        state.spare = true;
        Ok(())
    }

    fn low(&self) -> bool {
        let state = locked(&self.disk.state);
        state.full && !state.spare
    }

    fn compact(&mut self, through: Index) -> Result<Index, LogFault> {
        let mut state = locked(&self.disk.state);
        self.check(&state)?;
        let through = through.min(state.last().index);
        let whole =
            (through.0.saturating_sub(state.base.index.0) / SEGMENT_ENTRIES) * SEGMENT_ENTRIES;
        let mut cut = Index(state.base.index.0 + whole);
        while cut > state.base.index && state.term_at(cut).is_none() {
            cut = cut.prev();
        }
        if cut > state.base.index {
            let position = state.position(cut).expect("the cut lies inside the log");
            let (id, time) = (state.entries[position].id, state.entries[position].time);
            let membership = state.memberships().into_iter().rfind(|(at, _)| *at <= cut);
            state.rebase(id, time, membership);
        }
        Ok(state.first())
    }

    fn reset(&mut self, to: &SnapshotMeta) -> Result<LogId, LogFault> {
        let mut state = locked(&self.disk.state);
        self.check(&state)?;
        if to.last.index < state.base.index {
            return Ok(state.last());
        }
        if !state.may_hold(to.last) {
            state.entries.clear();
            state.corrupt.clear();
        }
        let membership = Some((to.membership_index, to.membership.clone()));
        state.rebase(to.last, to.time, membership);
        Ok(state.last())
    }

    fn reopen(&mut self) -> Result<Recovered, LogFault> {
        let mut state = locked(&self.disk.state);
        if state.generation != self.generation {
            return Err(LogFault::Poisoned { detail: "this handle is older than a crash".into() });
        }
        state.poisoned = false;
        state.spare_in_flight = false;
        drop(state);
        Ok(self.recovered())
    }
}

/// Reads a [`MemoryLog`].
#[derive(Clone, Debug)]
pub struct MemoryLogReader {
    state: Arc<Mutex<State>>,
}

impl LogReader for MemoryLogReader {
    fn read(&self, from: Index, to: Index, max_bytes: usize) -> Result<Entries, LogFault> {
        let state = locked(&self.state);
        if from < state.first() {
            return Err(LogFault::Compacted { first: state.first() });
        }
        if from > to || to > state.last().index {
            let last_index = state.last().index;
            return Err(LogFault::Refused(format!(
                "{from}..={to} is not within the durable {last_index}"
            )));
        }
        let (start, end) = (state.position(from), state.position(to.next()));
        let (Some(start), Some(end)) = (start, end) else {
            return Err(LogFault::Refused(format!("{from}..={to} is out of range")));
        };
        let first_corrupt = state.corrupt.range(from..=to).next().map(|(index, _)| *index);
        if first_corrupt == Some(from) {
            let run = (from.0..=to.0).take_while(|at| state.corrupt.contains_key(&Index(*at)));
            let last = run.last().map_or(from, Index);
            let detail = "injected corruption".into();
            return Err(LogFault::Damaged { first: from, last, detail });
        }
        let end = first_corrupt.and_then(|index| state.position(index)).unwrap_or(end);
        let entries = Entries::new(state.entries[start..end].to_vec());
        Ok(entries.expect("a log holds ordered entries").within(max_bytes))
    }

    fn corrupt(&self, from: Index, to: Index) -> Vec<CorruptEntry> {
        let state = locked(&self.state);
        (from.0..=to.0).map(|index| state.corrupt_entry(Index(index))).collect()
    }
}

/// A spare segment of a [`MemoryLog`]. It only counts steps.
#[derive(Debug)]
pub struct MemorySpare {
    state: Arc<Mutex<State>>,
    generation: u64,
    left: u32,
}

impl SpareWork for MemorySpare {
    fn step(&mut self) -> Result<bool, LogFault> {
        let state = locked(&self.state);
        if state.full && state.generation == self.generation {
            return Err(LogFault::Full { detail: "a spare segment in memory".into() });
        }
        self.left = self.left.saturating_sub(1);
        Ok(self.left == 0)
    }
}

/// The replica drops a spare that it does not want yet, and expects another one later.
impl Drop for MemorySpare {
    fn drop(&mut self) {
        let mut state = locked(&self.state);
        if state.generation == self.generation {
            state.spare_in_flight = false;
        }
    }
}
