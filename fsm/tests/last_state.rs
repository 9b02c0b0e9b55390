//! The last state of a stopped member has exactly the entries that a start would keep.
#![forbid(unsafe_code)]

use crate::common::start::{MEMBER, formed, history, persist, try_start};
use crate::common::{command, fresh, put, run, snapshot};
use holdfast_consensus::traits::{LogStore, SnapshotSink, SnapshotStore, StateMachine};
use holdfast_consensus::{Entry, Index, LogId};
use holdfast_fsm::StoreOptions;
use holdfast_fsm::backup::{BackupError, last_state_of};
use holdfast_fsm::store::STORE_FILE;
use holdfast_log::mem_disk::{KeepAll, LoseAll, Op};
use holdfast_log::restore::install_snapshot;
use holdfast_log::{HomeError, HomeOptions, LogOptions, MemDisk, Overlay};
use std::assert_matches;
use std::collections::BTreeSet;

/// The last entry of a deposed leader, which has committed only its first one.
const DEAD_TAIL: LogId = LogId::new(1, 30);
/// The snapshot of the next leader.
const SNAPSHOT: LogId = LogId::new(2, 10);

/// What a power loss leaves at each step of the snapshot's installation.
fn interrupted_installs() -> Vec<MemDisk> {
    let disk = formed();
    let mut started = try_start(&disk).expect("the disk works");
    persist(&mut started, &history(DEAD_TAIL.index.0).starting_at(Index(2)));
    let mut leader = fresh();
    leader.apply(&history(1), &mut Vec::new()).expect("the disk works");
    let committed = (2..=SNAPSHOT.index.0)
        .map(|at| Entry { id: LogId::new(2, at), ..command(at, None, &put("k", "acknowledged")) });
    leader.apply(&run(committed.collect()), &mut Vec::new()).expect("the disk works");
    let (meta, chunks) = snapshot(&mut leader);

    disk.watch();
    let mut file = started.log.snapshots().create(&meta).expect("the disk works");
    chunks.iter().for_each(|chunk| file.put_chunk(file.offset(), chunk).expect("the disk works"));
    let meta = started.log.snapshots().publish(file).expect("the disk works");
    started.log.reset(&meta).expect("the disk works");
    install_snapshot(&started.log, &meta, &mut started.store).expect("the disk works");
    let points = disk.take_points().into_iter().chain([disk.point()]);
    points.flat_map(|point| [point.whole(&mut LoseAll), point.whole(&mut KeepAll)]).collect()
}

fn read_last_entry(disk: &MemDisk, force: bool) -> Result<LogId, BackupError> {
    let log = LogOptions { segment_bytes: 32_768 };
    let options = HomeOptions { name: "n1".to_owned(), fresh_member: MEMBER, log };
    let preview = Overlay::over(disk.clone()).expect("the disk works");
    last_state_of(preview, 0, &options, StoreOptions::small, force).map(|state| state.last)
}

fn last_entry(disk: &MemDisk, force: bool) -> Option<LogId> {
    read_last_entry(disk, force).ok()
}

#[test]
fn a_failed_read_of_the_only_copy_is_told_from_corruption() {
    let mut files = interrupted_installs().pop().unwrap().files();
    files.retain(|path, _| !path.ends_with(".snap"));
    let disk = MemDisk::from_files(files.clone());
    disk.fail_after(Op::Read, STORE_FILE, 1);
    let error = read_last_entry(&disk, true).unwrap_err();
    assert_matches!(error, BackupError::Home(HomeError::Disk(_)));
    assert_eq!(last_entry(&disk, true), Some(SNAPSHOT));

    files.get_mut(STORE_FILE).unwrap().fill(1);
    let error = read_last_entry(&MemDisk::from_files(files), true).unwrap_err();
    assert_matches!(error, BackupError::Refused(_));
}

#[test]
fn a_failed_read_of_a_fenced_store_is_no_accepted_loss() {
    let mut files = interrupted_installs().pop().unwrap().files();
    files.retain(|path, _| !path.ends_with(".snap"));
    let mut failures = 0;
    for successes in 0..40 {
        let disk = MemDisk::from_files(files.clone());
        holdfast_log::home::fence(&disk, "it was rolled back").unwrap();
        disk.fail_after(Op::Read, STORE_FILE, successes);
        match last_entry(&disk, true) {
            Some(last) => assert_eq!(last, SNAPSHOT, "after {successes} reads"),
            None => failures += 1,
        }
    }
    assert!(failures > 0);
}

#[test]
fn no_recovery_replays_a_dead_tail_over_a_snapshot() {
    let mut seen = BTreeSet::new();
    for disk in interrupted_installs() {
        let is_published = disk.paths().iter().any(|path| path.ends_with(".snap"));
        let expected = if is_published { SNAPSHOT } else { DEAD_TAIL };
        assert_eq!(last_entry(&disk, false), Some(expected));
        assert_eq!(last_entry(&disk, true), Some(expected), "with force");
        holdfast_log::home::fence(&disk, "it was rolled back").unwrap();
        assert_eq!(last_entry(&disk, false), None, "fenced");
        assert_eq!(last_entry(&disk, true), Some(expected), "fenced, with force");
        seen.insert(expected);
    }
    assert_eq!(seen.len(), 2, "both outcomes occur");
}
