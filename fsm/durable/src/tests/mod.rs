//! An application for the tests, and the conformance suite.

#[cfg(unix)]
mod backups;
mod compatibility;
mod deadlines;
mod defaults;
mod evolution;
mod examiner;
mod faults;
mod gate;
mod items;
mod large;
#[cfg(unix)]
mod preflight;
mod round_trip;
#[cfg(unix)]
mod rows;
#[cfg(unix)]
mod store;
mod versions;
mod view;

use crate::{Durable, decode_reply, encode, registry};
use bytes::Bytes;
use holdfast_consensus::conformance::{self, MachineFactory};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SNAPSHOT_CHUNK_MAX, SnapshotSink, SnapshotSource, StateMachine};
use holdfast_consensus::types::{Body, Entry, Index, LogId};
use holdfast_consensus::{Entries, codec};
use holdfast_disk::MemDisk;
use holdfast_disk::mem_disk::LoseAll;
use serde::{Deserialize, Serialize};

/// A list of lines. No command is idempotent, so a repeated one shows.
#[derive(Default, Serialize, Deserialize)]
struct Lines(Vec<String>);

#[derive(Serialize, Deserialize)]
enum Command {
    Push(String),
    Reject,
    PushAndPanic,
}

impl crate::App for Lines {
    type Command = Command;
    type Reply = Option<usize>;

    fn apply(&mut self, command: Command) -> Option<usize> {
        match command {
            Command::Push(line) => self.0.push(line),
            Command::Reject => return None,
            Command::PushAndPanic => {
                self.0.push("partial".into());
                panic!("a bug in the application");
            }
        }
        Some(self.0.len())
    }
}

type Machine<A = Lines> = Durable<A, MemDisk>;

fn open(disk: &MemDisk) -> Machine {
    Machine::open(disk.clone()).unwrap()
}

fn push(line: &str) -> Bytes {
    encode::<Lines>(&Command::Push(line.into()), 7).unwrap()
}

fn lines(machine: &Machine) -> Vec<String> {
    machine.view().read(|lines| lines.0.clone())
}

/// Applies commands as the next entries, and returns their results.
fn apply(machine: &mut impl StateMachine, commands: &[Bytes]) -> Result<Vec<Bytes>, StoreFault> {
    let entries =
        commands.iter().zip(machine.applied().last.index.0 + 1..).map(|(bytes, index)| Entry {
            id: LogId::new(1, index),
            time: index,
            body: Body::Command(bytes.clone()),
        });
    let mut replies = Vec::new();
    machine.apply(&Entries::new(entries.collect()).unwrap(), &mut replies)?;
    Ok(replies.into_iter().map(|(_, result)| result).collect())
}

/// Copies a snapshot of `from` into a restore of `to`.
fn transfer<M: StateMachine>(from: &mut impl StateMachine, to: &mut M) -> M::Restore {
    let (meta, mut image) = from.pin().unwrap();
    let mut restore = to.restore(&meta).unwrap();
    while let Some(chunk) = image.next_chunk().unwrap() {
        assert!(chunk.len() <= SNAPSHOT_CHUNK_MAX);
        restore.put_chunk(restore.offset(), &chunk).unwrap();
    }
    restore
}

struct Factory;

impl MachineFactory for Factory {
    type Machine = Machine;

    fn create(&mut self) -> Result<Machine, String> {
        Ok(open(&MemDisk::new()))
    }

    fn crash(&mut self, machine: Machine) -> Result<Machine, String> {
        Ok(open(&machine.disk().crash(&mut LoseAll)))
    }

    fn command(&self, n: u64) -> Bytes {
        push(&n.to_string())
    }

    fn refused(&self) -> Bytes {
        encode::<Lines>(&Command::Reject, 0).unwrap()
    }

    fn unknown(&self) -> Bytes {
        crate::entry::header(0x7fff, 0).into()
    }
}

#[test]
fn passes_the_conformance_suite() {
    assert_eq!(conformance::state_machine(&mut Factory), Ok(()));
}

#[test]
fn a_state_above_the_consensus_codec_limit_is_stored_and_transferred() {
    let (disk, line) = (MemDisk::new(), "x".repeat(codec::DECODE_MAX_BYTES + 1));
    let (mut from, mut to) = (open(&MemDisk::new()), open(&disk));
    apply(&mut from, &[push(&line)]).unwrap();
    let restore = transfer(&mut from, &mut to);
    to.adopt(restore).unwrap();
    drop(to);
    assert!(lines(&open(&disk)) == [line]);
}

#[test]
#[expect(clippy::disallowed_types, reason = "applications may use a HashMap")]
fn hash_map_order_does_not_affect_the_digest() {
    type Map = std::collections::HashMap<u32, u32>;
    #[derive(Default, Serialize, Deserialize)]
    struct Unordered(Map);
    impl crate::App for Unordered {
        type Command = u32;
        type Reply = Map;
        fn apply(&mut self, key: u32) -> Map {
            self.0.insert(key, key);
            self.0.clone()
        }
    }

    let [mut a, mut b, mut c] =
        [(); 3].map(|()| Machine::<Unordered>::open(MemDisk::new()).unwrap());
    let commands: Vec<_> = (0..64).map(|key| encode::<Unordered>(&key, 0).unwrap()).collect();
    apply(&mut a, &commands).unwrap();
    apply(&mut b, &commands).unwrap();
    let restore = transfer(&mut a, &mut c);
    c.adopt(restore).unwrap();
    assert_eq!([b.applied().digest, c.applied().digest], [a.applied().digest; 2]);
    assert_eq!(c.view().read(|map| map.0.len()), 64);
}

#[test]
fn the_registry_compares_and_sets_and_is_part_of_snapshots() {
    let (mut machine, mut other) = (open(&MemDisk::new()), open(&MemDisk::new()));
    let view = machine.view();
    let mut replace = |expected: Option<&'static str>, value: &'static str| {
        let before = view.group_changes();
        let entry = registry::replace(5, expected.map(Bytes::from), value.into(), 0);
        let replaced = registry::was_replaced(&apply(&mut machine, &[entry]).unwrap()[0]);
        assert_eq!(view.group_changes() != before, replaced);
        replaced
    };
    assert!(!replace(Some("a"), "b"));
    assert!(replace(None, "a"));
    assert!(!replace(None, "b") && !replace(Some("c"), "b"));
    assert!(replace(Some("a"), "b"));

    let view = other.view();
    let restore = transfer(&mut machine, &mut other);
    other.adopt(restore).unwrap();
    assert_eq!((view.group_record(5), view.group_record(6)), (Some("b".into()), None));
    assert_ne!(view.group_changes(), 0);
}

#[test]
fn the_view_reports_the_applied_membership() {
    let mut machine = open(&MemDisk::new());
    let mut replies = Vec::new();
    machine.apply(&conformance::history(&|_| push("a"), 2), &mut replies).unwrap();
    assert_eq!(machine.view().membership(), conformance::membership(3));
    assert_eq!((replies[0].0, decode_reply::<Lines>(&replies[0].1)), (Index(2), Ok(Some(1))));
}
