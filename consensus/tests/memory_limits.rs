//! The faults and the limits of the storage in memory, on which the other tests rely.

use holdfast_consensus::conformance::history;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::io::Persist;
use holdfast_consensus::memory::*;
use holdfast_consensus::traits::*;
use holdfast_consensus::{Body, Entries, Entry, Index, LogId, Seq, SnapshotMeta};
use std::ops::RangeInclusive;

fn write(
    log: &mut MemoryLog,
    from: Option<u64>,
    indexes: RangeInclusive<u64>,
) -> Result<Seq, LogFault> {
    let entry = |index| Entry { id: LogId::new(1, index), time: 0, body: Body::Blank };
    let append = Entries::new(indexes.map(entry).collect()).expect("they are ordered");
    log.persist(&[Persist { seq: Seq(1), truncate_from: from.map(Index), append, hard: None }])
}

fn log_of(count: u64) -> MemoryLog {
    let mut log = MemoryLog::new();
    write(&mut log, None, 1..=count).expect("they fit");
    log
}

#[test]
fn a_truncation_removes_only_the_corruption_that_it_covers() {
    for (from, remaining) in [(2, vec![]), (3, vec![2]), (4, vec![2]), (5, vec![2, 4])] {
        let mut log = log_of(5);
        assert!([2, 4].into_iter().all(|index| log.disk().damage(Index(index), true)));
        write(&mut log, Some(from), from..=5).unwrap();
        assert_eq!(Vec::from_iter(log.recovered().corrupt.iter().map(|it| it.index.0)), remaining);
    }
}

#[test]
fn only_a_stored_entry_can_be_damaged_and_the_last_keeps_its_identity() {
    for (index, keeps_identity, expected) in
        [(0, true, false), (4, false, true), (5, false, false), (5, true, true), (6, true, false)]
    {
        assert_eq!(log_of(5).disk().damage(Index(index), keeps_identity), expected, "{index}");
    }
}

#[test]
fn a_full_disk_takes_the_rest_of_the_segment_and_a_prepared_spare() {
    for (stored, has_spare, room) in [(3, false, 5), (3, true, 13), (11, false, 5)] {
        let mut log = log_of(stored);
        if has_spare {
            let mut spare = log.spare().unwrap();
            assert!(log.spare().is_none() && !spare.is_recycled());
            assert_eq!([(); 3].map(|()| spare.step().unwrap()), [false, false, true]);
            log.add_spare(spare).unwrap();
        }
        log.disk().set_full(true);
        assert_eq!((log.low(), log.has_room()), (!has_spare, true));
        assert!(write(&mut log, None, stored + 1..=stored + room + 1).is_err());
        write(&mut log, None, stored + 1..=stored + room).unwrap();
    }
}

#[test]
fn a_compaction_removes_whole_segments_up_to_an_entry_with_a_known_term() {
    for (through, unknown, first) in [(7, 1, 1), (8, 1, 9), (99, 1, 17), (16, 16, 16)] {
        let mut log = log_of(20);
        assert!(log.disk().damage(Index(unknown), false));
        assert_eq!(log.compact(Index(through)), Ok(Index(first)));
    }
}

#[test]
fn a_crash_or_another_open_ends_every_earlier_handle() {
    for crashes in [true, false] {
        let mut log = MemoryLog::new();
        let mut machine = MemoryMachine::new();
        let mut file = log.snapshots().create(&SnapshotMeta::default()).unwrap();
        file.put_chunk(0, b"a").unwrap();
        if crashes {
            log.disk().crash();
            machine.disk().crash();
        } else {
            assert_eq!(log.disk().open().recovered().boot, 2);
            drop(machine.disk().open());
            log.snapshots().create(&SnapshotMeta::default()).unwrap();
        }
        assert!(log.watermark(Index(0)).is_err() && log.reopen().is_err());
        assert!(machine.checkpoint().is_err() && machine.reopen().is_err());
        assert!(file.put_chunk(1, b"b").is_err() && log.snapshots().publish(file).is_err());
    }
}

#[test]
fn an_injected_failure_strikes_as_often_as_it_was_asked_for() {
    let mut log = MemoryLog::new();
    log.disk().fail_persists(2);
    log.snapshots().fail_publish(1);
    let results = [(); 3].map(|()| {
        let file = log.snapshots().create(&SnapshotMeta::default()).unwrap();
        log.reopen().unwrap();
        (log.repair(&[]).is_ok(), log.snapshots().publish(file).is_ok())
    });
    assert_eq!(results, [(false, false), (false, true), (true, true)]);
}

#[test]
fn a_machine_without_the_optional_methods_asks_nothing_of_its_driver() {
    let add = MemoryCommand::Add { name: "n".into(), amount: 3 }.encode();
    let mut machine = MemoryMachine::new();
    machine.apply(&history(&|_| add.clone(), 2), &mut Vec::new()).unwrap();
    let view = machine.view();
    assert_eq!((view.counter("n"), machine.low(), machine.lacks()), (3, false, None));
    assert!(!MemoryMachine::wants_checkpoint(&view) && !MemoryMachine::frees_in(&view, &add));
    assert_eq!((MemoryMachine::checkpoint_bytes(&view), MemoryMachine::growth(&view)), (0, 0));
    assert_eq!(MemoryMachine::exemption_query(&add), None);
}
