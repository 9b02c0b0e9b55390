//! The check at startup of the snapshot, the log and the pending migrations.

use super::evolution::new;
use super::gate::{Counter, member, start};
use super::rows::{Database, FAULT, real, started};
use super::{Lines, apply};
use crate::entry::{self, upgrade};
use crate::internal::check_log;
use crate::schema::Schema;
use crate::{Durable, encode};
use bytes::Bytes;
use holdfast_consensus::io::Persist;
use holdfast_consensus::memory::MemoryLog;
use holdfast_consensus::traits::{LogStore, SnapshotSink, SnapshotStore, StateMachine};
use holdfast_consensus::{Body, Entries, Entry, Index, LogId, Seq};
use holdfast_disk::MemDisk;
use std::io::ErrorKind;

fn log_of(commands: &[Bytes]) -> MemoryLog {
    let entry = |(index, bytes): (u64, &Bytes)| Entry {
        id: LogId::new(1, index),
        time: index,
        body: Body::Command(bytes.clone()),
    };
    let append = Entries::new((1..).zip(commands).map(entry).collect()).unwrap();
    let mut log = MemoryLog::new();
    log.persist(&[Persist { seq: Seq(1), truncate_from: None, append, hard: None }]).unwrap();
    log
}

#[track_caller]
fn assert_verdict(checked: Result<(), impl ToString>, expected: Option<&str>) {
    let text = checked.err().map(|problem| problem.to_string());
    let is_expected = text.as_ref().zip(expected).is_some_and(|(text, part)| text.contains(part));
    assert!(is_expected || text.is_none() && expected.is_none(), "{text:?}, not {expected:?}");
}

#[test]
fn a_build_starts_only_if_it_can_apply_the_log() {
    let to_version_0 = upgrade::<Counter<0>>(&Schema::of::<Counter<0>>(), 0);
    let positional = encode::<Counter<1>>(&0, 0).unwrap();
    for (commands, expected) in [
        (vec![start::<0>(), to_version_0.clone()], None),
        (vec![start::<0>(), start::<2>()], Some("entry i2: it needs version 2")),
        (vec![entry::start::<Lines>(0).unwrap()], Some("entry i1")),
        (vec![positional, to_version_0], Some("has no field names")),
    ] {
        assert_verdict(check_log(&member(&[]).view(), &log_of(&commands)), expected);
    }
    // A corrupt or fenced log is left to the replica.
    let log = log_of(&[start::<2>()]);
    assert!(log.disk().damage(Index(1), true));
    assert_verdict(check_log(&member(&[]).view(), &log), None);
    let log = log_of(&[start::<2>()]);
    log.disk().hold("fenced");
    assert_verdict(check_log(&member(&[]).view(), &log), None);
}

#[test]
fn the_snapshot_is_checked_only_if_the_state_needs_it() {
    let mut later = new::<Counter<2>>();
    apply(&mut later, &[start::<2>()]).unwrap();
    let meta = later.pin().unwrap().0;
    let intact = later.view().image().unwrap();
    for (applied, content, expected) in [
        (vec![], &intact[..], Some("the snapshot needs version 2")),
        (vec![], &intact[1..], None),
        (vec![start::<1>()], &intact[..], None),
    ] {
        let log = MemoryLog::new();
        let mut file = log.snapshots().create(&meta).unwrap();
        content.chunks(9).for_each(|chunk| file.put_chunk(file.offset(), chunk).unwrap());
        log.snapshots().publish(file).unwrap();
        assert_verdict(check_log(&member(&applied).view(), &log), expected);
    }
}

#[test]
fn a_migration_that_fails_stops_the_start_while_a_rollback_is_possible() {
    let upgraded = upgrade::<Counter<3>>(&Schema::of::<Counter<3>>(), 0);
    for (commands, applied, expected) in [
        (vec![start::<0>()], 0, None),
        (vec![start::<0>()], 1, Some("`migrate` to version 3 panics: a bug in the migration")),
        (vec![start::<0>(), upgraded], 1, None),
    ] {
        let mut machine = Durable::<Counter<3>, _>::open(MemDisk::new()).unwrap();
        apply(&mut machine, &commands[..applied]).unwrap();
        assert_verdict(check_log(&machine.view(), &log_of(&commands)), expected);
    }
    let disk = MemDisk::new();
    drop(started(&disk));
    let database = Database::<2>::open(&real(&disk)).unwrap();
    for (method, expected) in [("import", None), ("migrate", Some("version 1 fails"))] {
        FAULT.set(Some((method, ErrorKind::Other)));
        assert_verdict(check_log(&database.view(), &MemoryLog::new()), expected);
        assert_eq!(FAULT.get(), None, "the trial has run");
    }
}
