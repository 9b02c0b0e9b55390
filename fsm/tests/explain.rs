//! Compares `explain` with real starts on intact, truncated, corrupt and mismatched directories.
//! Both must have the same outcome and reason, and change the same files from the same offset.
//! `explain` must not modify the directory.
#![forbid(unsafe_code)]

use crate::common::explain::{Files, compare, configured, member_disk, outcome_name};
use crate::common::*;
use holdfast_consensus::Index;
use holdfast_fsm::explain::{Configured, End, Stage, explain};
use holdfast_fsm::records::VolumeId;
use holdfast_fsm::startup::decision::StoreFacts;
use holdfast_fsm::{Plan, StoreOptions};
use holdfast_log::MemDisk;
use holdfast_partitions::plane::PartitionStorage;
use std::assert_matches;

fn without(files: &Files, prefix: &str) -> Files {
    files
        .iter()
        .filter(|(p, _)| !p.starts_with(prefix))
        .map(|(p, b)| (p.clone(), b.clone()))
        .collect()
}

/// The files of one directory, with the log of another.
fn with_log_of(files: &Files, other: &Files) -> Files {
    let mut mixed = without(files, "log/");
    mixed.extend(
        other.iter().filter(|(p, _)| p.starts_with("log/")).map(|(p, b)| (p.clone(), b.clone())),
    );
    mixed
}

/// Corrupts both headers of the newest segment.
fn corrupt_segment_headers(files: &Files) -> Files {
    let mut files = files.clone();
    let (_, newest) = files.iter_mut().rfind(|(path, _)| path.starts_with("log/0")).expect("one");
    for at in [48, 4096 + 48] {
        newest[at] ^= 8;
    }
    files
}

fn changed(files: &Files, path: &str, change: impl FnOnce(&mut Vec<u8>)) -> Files {
    let mut files = files.clone();
    change(files.get_mut(path).expect("it is there"));
    files
}

#[test]
fn explain_predicts_every_outcome() {
    let (short, intact) =
        (member_disk(2, 40, 30, false).files(), member_disk(2, 300, 250, false).files());
    let compacted = member_disk(2, 300, 250, true).files();
    let alone = member_disk(0, 400, 30, false).files();
    let snapshot = compacted.keys().find(|path| path.ends_with(".snap")).expect("one").clone();
    let other = MemDisk::new();
    PartitionStorage::open(other.clone(), CLUSTER, "n9", VolumeId(5))
        .expect("the partition storage opens");
    let mut foreign_partitions = intact.clone();
    foreign_partitions.extend(other.files());
    let empty_log = with_log_of(&intact, &Files::new());
    // The store is ahead of its log, and the newest snapshot reaches further than both.
    let ahead = with_log_of(&member_disk(2, 300, 100, false).files(), &short);
    let snapshots = compacted.iter().filter(|(path, _)| path.starts_with("snap/"));
    let covered: Files =
        ahead.into_iter().chain(snapshots.map(|(p, b)| (p.clone(), b.clone()))).collect();
    let left = without(&without(&intact, "log/"), "identity");
    let cases: Vec<(&str, &str, Files)> = vec![
        ("a log that lost its end, below a newer snapshot", "store", covered),
        ("log and identity gone, and the store left", "store", left.clone()),
        (
            "nothing but snapshots left",
            "store",
            without(&without(&without(&compacted, "log/"), "identity"), "store/"),
        ),
        ("an empty directory", "waits", Files::new()),
        ("an intact one", "replay", intact.clone()),
        ("one that is not compacted, without a store", "replay", without(&intact, "store/")),
        (
            "the only member, store and snapshot gone",
            "store",
            without(&member_disk(0, 300, 250, true).files(), "s"),
        ),
        ("a compacted one", "replay", compacted.clone()),
        ("a compacted one without a store", "install", without(&compacted, "store/")),
        (
            "a compacted one, store and snapshot gone",
            "install",
            without(&without(&compacted, "store/"), "snap/"),
        ),
        (
            "a compacted one, store gone, snapshot corrupt",
            "install",
            without(&changed(&compacted, &snapshot, |bytes| bytes[300] ^= 1), "store/"),
        ),
        (
            "a store that was cut short",
            "set aside",
            changed(&intact, "store/meta.redb", |b| b.truncate(100)),
        ),
        ("the log of an older backup", "store", with_log_of(&intact, &short)),
        ("the log gone", "home", empty_log),
        ("the identity file gone", "home", without(&intact, "identity")),
        ("a corrupt identity file", "home", changed(&intact, "identity", |bytes| bytes[20] ^= 1)),
        ("both headers of the newest segment corrupt", "look", corrupt_segment_headers(&intact)),
        ("the same in a cluster of one", "replica", corrupt_segment_headers(&alone)),
        ("partitions of another node", "plane", foreign_partitions),
    ];
    for (what, expected, files) in cases {
        let explained = compare(&files, what);
        assert_eq!(outcome_name(&explained), expected, "{what}: {:?}", explained.end);
        if expected == "look" {
            assert_eq!(explained.changes.iter().filter(|c| c.path.starts_with("log")).count(), 0);
        }
    }
}

#[test]
fn explain_describes_intact_directory() {
    let explained = compare(&member_disk(2, 40, 30, false).files(), "whole");
    let report = explained.log.expect("the log is verified");
    assert!(report.healthy() && report.last.index == Index(40), "{report:?}");
    assert_eq!(explained.identity.map(|identity| identity.name), Some("n1".to_owned()));
    assert_matches!(explained.store, Some(StoreFacts::Holds(last)) if last.index == Index(30));
    let End::Runs { plan, recovered, status } = explained.end else { panic!("it runs") };
    assert_eq!(plan, Plan::Replay { from: Index(31) });
    assert_eq!(recovered.boot, 2, "the boot counter of the predicted start");
    assert_eq!((status.durable.index, status.proved.index), (Index(40), Index(40)));
}

#[test]
fn explain_infers_configuration_from_directory() {
    let files = member_disk(2, 300, 250, false).files();
    let unconfigured = Configured { name: None, segment_bytes: None, store: StoreOptions::small };
    let disk = MemDisk::from_files(files.clone());
    let (explained, exact) = (explain(&disk, &unconfigured), explain(&disk, &configured()));
    assert_eq!(explained.expect("it can be read"), exact.expect("it can be read"));
    let renamed = Configured { name: Some("n7".to_owned()), ..unconfigured };
    let explained = explain(&disk, &renamed).expect("it can be read");
    let End::Refused { by: Stage::Home, why } = explained.end else {
        panic!("{:?}", explained.end)
    };
    assert!(why.message.contains("`n1`") && why.message.contains("`n7`"), "{why}");
}
