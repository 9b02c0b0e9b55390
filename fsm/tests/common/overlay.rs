//! A model of the overlay, and stores whose checkpoints a test controls.

use crate::common::*;
use holdfast_consensus::Index;
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::StateMachine;
use holdfast_fsm::{Command, MemoryShares, Metastore, StoreOptions, View, Writeback};
use holdfast_log::MemDisk;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};

pub(crate) type Keys = BTreeMap<String, String>;

pub(crate) fn with_cache(
    disk: &MemDisk,
    cache_bytes: usize,
) -> (Metastore<MemDisk>, Receiver<Writeback>) {
    let options = StoreOptions { cache_bytes, ..options() };
    let mut machine = Metastore::open(disk.clone(), options).expect("the store opens");
    let (sender, checkpoints) = channel();
    machine.write_behind(move |due| sender.send(due).expect("the test listens"));
    (machine, checkpoints)
}

pub(crate) fn keys(view: &View) -> Keys {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
    let rows = view.kv_scan(b"k", None, 10_000).expect("read").value;
    rows.iter().map(|(key, row)| (text(key), text(&row.value))).collect()
}

/// The expected keys after each entry, and the entries that changed nothing.
pub(crate) struct History {
    pub(crate) states: Vec<Keys>,
    pub(crate) idle: Vec<Index>,
}

impl History {
    pub(crate) fn new() -> Self {
        Self { states: vec![Keys::new()], idle: Vec::new() }
    }

    pub(crate) fn apply(&mut self, machine: &mut Metastore<MemDisk>, rng: &mut SplitMix64) {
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

    pub(crate) fn check(&self, view: &View) {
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

/// A store with a budget of 4 MiB, and this many keys in its file.
pub(crate) fn with_budget(disk: &MemDisk, keys: u64) -> Metastore<MemDisk> {
    let shares = MemoryShares::of(4 << 20);
    let (mut machine, _) = with_cache(disk, 16 << 10);
    machine.write_behind(Writeback::finish);
    machine.share_memory(shares);
    overwrite(&mut machine, 0..keys);
    machine.checkpoint().expect("the checkpoint completes");
    machine
}

pub(crate) fn overwrite(machine: &mut Metastore<MemDisk>, keys: std::ops::Range<u64>) {
    keys.for_each(|n| drop(apply_one(machine, None, &put(&format!("k{n:04}"), &"v".repeat(200)))));
}
