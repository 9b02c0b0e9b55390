//! Reads and crashes give the same results wherever a change is: in the overlay, in a checkpoint or in the file.
#![forbid(unsafe_code)]

use crate::common::*;
use holdfast_consensus::Index;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::store::STORE_FILE;
use holdfast_fsm::{Command, MemoryShares, Metastore, StoreOptions, View, Writeback};
use holdfast_log::MemDisk;
use holdfast_log::mem_disk::LoseAll;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};

type Keys = BTreeMap<String, String>;

fn with_cache(disk: &MemDisk, cache_bytes: usize) -> (Metastore<MemDisk>, Receiver<Writeback>) {
    let options = StoreOptions { cache_bytes, ..options() };
    let mut machine = Metastore::open(disk.clone(), options).expect("the store opens");
    let (sender, checkpoints) = channel();
    machine.write_behind(move |due| sender.send(due).expect("the test listens"));
    (machine, checkpoints)
}

fn keys(view: &View) -> Keys {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
    let rows = view.kv_scan(b"k", None, 10_000).expect("read").value;
    rows.iter().map(|(key, row)| (text(key), text(&row.value))).collect()
}

/// The expected keys after each entry, and the entries that changed nothing.
struct History {
    states: Vec<Keys>,
    idle: Vec<Index>,
}

impl History {
    fn new() -> Self {
        Self { states: vec![Keys::new()], idle: Vec::new() }
    }

    fn apply(&mut self, machine: &mut Metastore<MemDisk>, rng: &mut SplitMix64) {
        let (index, key) = (self.states.len(), format!("k{}", rng.between(0, 60)));
        let mut state = self.states[index - 1].clone();
        let command = if rng.between(0, 3) == 0 {
            if state.remove(&key).is_none() {
                self.idle.push(Index(index as u64));
            }
            Command::KvDelete { key: bytes(&key) }
        } else {
            let value = format!("{index:>200}");
            state.insert(key.clone(), value.clone());
            put(&key, &value)
        };
        apply_one(machine, None, &command);
        self.states.push(state);
    }

    fn check(&self, view: &View) {
        let last = view.applied().expect("read").0.index;
        let expected = &self.states[usize::try_from(last.0).expect("small")];
        assert_eq!(&keys(view), expected, "at {last}");
        for key in (0..60).map(|n| format!("k{n}")) {
            let found = view.kv_get(key.as_bytes()).expect("read").value.map(|row| row.value);
            assert_eq!(found, expected.get(&key).map(|value| bytes(value)), "{key} at {last}");
        }
        let idle = self.idle.iter().copied().filter(|index| *index <= last).collect();
        assert_eq!(view.idle(Index(1), last).expect("read"), Some(idle));
        view.verify_digest().expect("the digest matches");
    }
}

#[test]
fn reads_and_crashes_match_model_during_checkpoints() {
    for (seed, cache_bytes) in (0..).zip([0, 8 << 10, 16 << 10, 1 << 20].repeat(3)) {
        let (disk, mut rng, mut history) = (MemDisk::new(), SplitMix64::new(seed), History::new());
        let (mut machine, checkpoints) = with_cache(&disk, cache_bytes);
        if seed % 3 == 2 {
            // The overlay grows with the keys, and about half of them fit into the cache of rows.
            machine.share_memory(MemoryShares { overlay: 16 << 10, ..MemoryShares::of(32 << 10) });
        }
        let (mut due, mut pinned) = (None, Vec::new());
        for _ in 0..400 {
            match rng.between(0, 40) {
                0 | 1 => drop(machine.begin_checkpoint().expect("the checkpoint starts")),
                2 => pinned.push((
                    machine.view().walk().expect("the scan starts"),
                    machine.applied().last,
                )),
                3..18 => due = checkpoints.try_iter().last().or(due).filter(Writeback::step),
                _ => history.apply(&mut machine, &mut rng),
            }
            history.check(&machine.view());
            if rng.between(0, 10) == 0 {
                history.check(&open(&MemDisk::from_files(disk.files())).view());
            }
        }
        for (mut scan, at) in pinned {
            let step = scan.step(usize::MAX).expect("the state has not changed during the scan");
            assert_eq!(step, holdfast_fsm::WalkStep::Passed, "pinned at {at}");
        }
        let durable = machine.applied().durable;
        drop(machine);
        let reopened = open(&disk.crash(&mut LoseAll));
        assert!(reopened.applied().last >= durable && durable.index > Index(0));
        history.check(&reopened.view());
    }
}

#[test]
fn full_overlay_spills_without_becoming_durable() {
    let disk = MemDisk::new();
    let (mut machine, _checkpoints) = with_cache(&disk, 64 << 10);
    for n in 0..2000 {
        apply_one(&mut machine, None, &put(&format!("k{n}"), &"v".repeat(1000)));
    }
    let written = disk.counts().store.bytes_written;
    assert!(written > 2000 * 1000 - 2 * (64 << 10), "only {written} bytes have left memory");
    drop(machine);
    assert_eq!(open(&disk.kill()).applied().last.index, Index(0));
}

#[test]
fn overwrites_between_two_checkpoints_do_not_touch_the_file() {
    let disk = MemDisk::new();
    let mut machine = open(&disk);
    let before = disk.trace_hash();
    for n in 0..5000 {
        apply_one(&mut machine, None, &put(&format!("k{}", n % 100), &"v".repeat(1000)));
    }
    assert_eq!(disk.trace_hash(), before);
}

/// A store with a budget of 4 MiB, and this many keys in its file.
fn with_budget(disk: &MemDisk, keys: u64) -> Metastore<MemDisk> {
    let shares = MemoryShares::of(4 << 20);
    let (mut machine, _) = with_cache(disk, 16 << 10);
    machine.write_behind(Writeback::finish);
    machine.share_memory(shares);
    overwrite(&mut machine, 0..keys);
    machine.checkpoint().expect("the checkpoint completes");
    machine
}

fn overwrite(machine: &mut Metastore<MemDisk>, keys: std::ops::Range<u64>) {
    keys.for_each(|n| drop(apply_one(machine, None, &put(&format!("k{n:04}"), &"v".repeat(200)))));
}

#[test]
fn only_a_large_state_postpones_its_checkpoint() {
    let schedule = |machine: &Metastore<MemDisk>| {
        let view = machine.view();
        (
            Metastore::<MemDisk>::checkpoint_bytes(&view),
            Metastore::<MemDisk>::wants_checkpoint(&view),
        )
    };
    let mut small = with_budget(&MemDisk::new(), 300);
    overwrite(&mut small, 0..100);
    assert_eq!(schedule(&small), (0, false));

    let mut large = with_budget(&MemDisk::new(), 2000);
    overwrite(&mut large, 0..10);
    assert_eq!(schedule(&large), (10 * 4096, false), "a page for each changed row");
    overwrite(&mut large, 0..1000);
    assert_eq!(schedule(&large), (512 << 10, false), "at most the overlay's share");
    overwrite(&mut large, 1000..1300);
    assert_eq!(schedule(&large), (0, true), "the overlay is filling up");
}

#[test]
fn large_state_overwrites_and_reads_cached_rows_without_the_file() {
    let disk = MemDisk::new();
    let mut machine = with_budget(&disk, 1200);
    let before = disk.counts().store.bytes_read;
    overwrite(&mut machine, 200..700);
    for n in 700..1200 {
        assert!(machine.view().kv_get(format!("k{n:04}").as_bytes()).unwrap().value.is_some());
    }
    assert_eq!(disk.counts().store.bytes_read, before);
    machine.view().verify_digest().expect("the digest matches");
}

#[test]
fn large_state_reuses_the_pages_that_a_finished_reader_had_pinned() {
    let disk = MemDisk::new();
    let mut machine = with_budget(&disk, 2000);
    let rewrite = |machine: &mut Metastore<MemDisk>| {
        overwrite(machine, 0..1200);
        machine.checkpoint().expect("the checkpoint completes");
        let is_used = |page: &&[u8]| page.iter().any(|byte| *byte != 0);
        disk.files()[STORE_FILE].chunks(4096).filter(is_used).count()
    };
    let reader = machine.view().walk().expect("the scan starts");
    let pinned = [(); 3].map(|()| rewrite(&mut machine));
    drop(reader);
    let (growth, after) = (pinned[2] - pinned[1], rewrite(&mut machine));
    assert!(after - pinned[2] < growth / 4, "{pinned:?} pages, and then {after}");
}

#[test]
fn adjacent_new_keys_fill_their_pages() {
    let disk = MemDisk::new();
    let mut machine = with_cache(&disk, 64 << 20).0;
    machine.write_behind(Writeback::finish);
    overwrite(&mut machine, 0..5000);
    let before = disk.counts().store.bytes_written;
    machine.checkpoint().expect("the checkpoint completes");
    let written = disk.counts().store.bytes_written - before;
    assert!(written < 5000 * 300, "{written} bytes for rows of 222");
}

#[test]
fn reads_are_consistent_during_concurrent_checkpoints() {
    let (mut machine, checkpoints) = with_cache(&MemDisk::new(), 16 << 10);
    machine.share_memory(MemoryShares::of(128 << 10));
    let (view, (stop, stopped)) = (machine.view(), channel::<()>());
    let writer = std::thread::spawn(move || checkpoints.iter().for_each(Writeback::finish));
    let reader = std::thread::spawn(move || {
        while stopped.try_recv().is_err() {
            view.verify_digest().expect("the records match the header");
        }
    });
    let (mut rng, mut history) = (SplitMix64::new(7), History::new());
    for n in 0..3000 {
        history.apply(&mut machine, &mut rng);
        if n % 20 == 0 {
            machine.begin_checkpoint().expect("the checkpoint starts");
        }
    }
    history.check(&machine.view());
    stop.send(()).expect("it is still reading");
    reader.join().expect("every read was consistent");
    drop(machine);
    writer.join().expect("no panic");
}

#[test]
fn large_overlay_leaves_space_for_the_log() {
    let disk = MemDisk::new();
    let options = StoreOptions { reserve: true, cache_bytes: 16 << 20, ..options() };
    let mut machine = Metastore::open(disk.clone(), options).expect("the store opens");
    disk.set_budget(Some(24 << 20));
    for n in 0..2000 {
        apply_one(&mut machine, None, &put(&format!("k{n}"), &"v".repeat(1000)));
        assert!(disk.used() <= 12 << 20, "{} bytes after {n} rows", disk.used());
    }
}

#[test]
fn extra_reserve_is_released_after_checkpoint() {
    let disk = MemDisk::new();
    let options = StoreOptions { reserve: true, cache_bytes: 16 << 20, ..options() };
    let mut machine = Metastore::open(disk.clone(), options).expect("the store opens");
    for n in 0..2000 {
        apply_one(&mut machine, None, &put(&format!("k{n}"), &"v".repeat(1000)));
    }
    let reserved = disk.used();
    disk.set_budget(Some(reserved));
    machine.checkpoint().expect("the reserve holds the whole overlay");
    (0..2).for_each(|_| machine.make_room());
    let file = machine.view().disk_usage().expect("it has a reserve").file;
    assert!(disk.used() <= file + (2 << 20), "{} for {file}", disk.used());
}

#[test]
fn in_memory_store_completes_checkpoints() {
    let mut machine = Metastore::look(MemDisk::new(), options()).expect("the store opens");
    apply_one(&mut machine, None, &put("k", "v"));
    assert_eq!(machine.begin_checkpoint().expect("the checkpoint starts").durable.index, Index(1));
}
