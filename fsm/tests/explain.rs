//! Compares `explain` with real starts on intact, truncated, corrupt and mismatched directories.
//! Both must have the same outcome and reason, and change the same files from the same offset.
//! `explain` must not modify the directory.
#![forbid(unsafe_code)]

use crate::common::*;
use holdfast_consensus::io::Persist;
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::traits::{
    LogStore, SnapshotSink, SnapshotSource, SnapshotStore, StateMachine,
};
use holdfast_consensus::{Body, Entries, Index, MemberId, Membership, Seq};
use holdfast_fsm::explain::{Configured, End, Explained, Stage, explain};
use holdfast_fsm::records::VolumeId;
use holdfast_fsm::start::StoreFacts;
use holdfast_fsm::startup::preflight;
use holdfast_fsm::{Metastore, PartitionStorage, Plan, StoreOptions, start};
use holdfast_log::mem_disk::{LoseAll, RandomLoss};
use holdfast_log::overlay::{Change, Changed};
use holdfast_log::{DataDir, HomeOptions, LogOptions, MemDisk};
use std::collections::{BTreeMap, BTreeSet};

type Files = BTreeMap<String, Vec<u8>>;

const SEGMENT: u64 = 32_768;

fn configured() -> Configured {
    Configured {
        name: Some("n1".to_owned()),
        segment_bytes: Some(SEGMENT),
        store: StoreOptions::small,
    }
}

fn home_options() -> HomeOptions {
    let log = LogOptions { segment_bytes: SEGMENT };
    HomeOptions { name: "n1".to_owned(), fresh_member: MemberId(u64::MAX), log }
}

fn voters(others: u64) -> Membership {
    Membership::of_voters((1..=1 + others).map(|n| (MemberId(n), format!("n{n}"))))
}

/// The disk of a member with `others` peers. It has `logged` entries, of which `applied` are
/// applied and checkpointed. With `compacted`, a snapshot has replaced the start of the log.
fn member_disk(others: u64, logged: u64, applied: u64, compacted: bool) -> MemDisk {
    let disk = MemDisk::new();
    let options = HomeOptions { fresh_member: MemberId(1), ..home_options() };
    let mut home = DataDir::open(disk.clone(), &options).expect("the data directory opens");
    home.bootstrap(CLUSTER, 1, voters(others)).expect("bootstraps");
    let mut started = start(home, disk.clone(), store_options()).expect("starts");
    let mut bootstrap = entry(1, Body::Membership(voters(others).into()));
    bootstrap.time = 0;
    let mut entries = vec![bootstrap];
    entries.extend((2..=logged).map(|n| command(n, None, &put(&format!("k{n}"), "v"))));
    let all = Entries::new(entries).expect("a run");
    let mut left = all.starting_at(Index(2));
    for seq in 1.. {
        let append = left.take(20);
        let Some(last) = append.last().map(|last| last.index) else { break };
        left = left.starting_at(last.next());
        let persist = Persist { seq: Seq(seq), truncate_from: None, append, hard: None };
        started.log.persist(&[persist]).expect("the log takes it");
    }
    let applied = usize::try_from(applied).expect("small");
    started.store.apply(&all.take(applied), &mut Vec::new()).expect("applies");
    started.store.checkpoint().expect("checkpoints");
    started.log.watermark(Index(applied as u64)).expect("a watermark");
    started.log.watermark(Index(applied as u64)).expect("a watermark");
    if compacted {
        let (meta, mut image) = started.store.pin().expect("pins");
        let snapshots = started.log.snapshots();
        let mut writer = snapshots.create(&meta).expect("creates");
        while let Some(chunk) = image.next_chunk().expect("streams") {
            writer.put_chunk(writer.offset(), &chunk).expect("writes");
        }
        snapshots.publish(writer).expect("publishes");
        started.log.compact(meta.last.index).expect("compacts");
    }
    disk
}

fn store_options() -> StoreOptions {
    options()
}

/// Performs the start as a node does.
fn real_start(disk: &MemDisk) -> End {
    let rejected = |by: Stage, why: String| End::Refused { by, why };
    let home = match preflight::open(disk.clone(), &home_options(), StoreOptions::small) {
        Ok(home) => home,
        Err((by, e)) => return rejected(by, e.to_string()),
    };
    if !home.is_formed() {
        return End::Waits;
    }
    let cluster = home.identity().cluster;
    let options = StoreOptions::small(cluster, home.identity().epoch);
    let mut started = match start(home, disk.clone(), options) {
        Ok(started) => started,
        Err(e) => return rejected(Stage::Store, e.to_string()),
    };
    let config = ReplicaConfig::new(started.identity.member);
    let (log, store) = (&mut started.log, &mut started.store);
    match Replica::<_, Metastore<MemDisk>>::open(config, 0, log, store, 0) {
        Err(why) => rejected(Stage::Replica, why.to_string()),
        Ok(replica) => {
            if let Err(e) = PartitionStorage::open(disk.clone(), cluster, "n1", VolumeId(u128::MAX))
            {
                return rejected(Stage::Plane, e.to_string());
            }
            End::Runs {
                plan: started.plan.clone(),
                recovered: Box::new(started.log.recovered()),
                status: Box::new(replica.status(0)),
            }
        }
    }
}

/// Asserts that exactly the predicted files changed, from the predicted offsets.
fn assert_changes(before: &Files, after: &Files, changes: &[Changed], what: &str) {
    let mut predicted = BTreeSet::new();
    let of_files = |c: &&Changed| c.change != Some(Change::Made(None));
    for Changed { path, to, change } in changes.iter().filter(of_files) {
        predicted.insert(path);
        predicted.extend(to);
        let here = to.as_ref().unwrap_or(path);
        match change {
            None => assert_eq!(after[here], before[path], "{what}: {path}"),
            Some(Change::Removed) => assert!(before.contains_key(path), "{what}: {path}"),
            Some(Change::Made(Some(len)) | Change::Replaced(len)) => {
                assert_eq!(after[here].len() as u64, *len, "{what}: {path}");
            }
            Some(Change::Made(None)) => {}
            Some(Change::Rewritten { from, before: was, now }) => {
                let (old, new) = (&before[path], &after[here]);
                assert_eq!((old.len() as u64, new.len() as u64), (*was, *now), "{what}: {path}");
                let from = usize::try_from(*from).expect("small");
                assert_eq!(old[..from], new[..from], "{what}: {path}");
                assert_ne!(old.get(from), new.get(from), "{what}: {path} at {from}");
            }
        }
    }
    let paths = before.keys().chain(after.keys());
    let differ: BTreeSet<_> = paths.filter(|path| before.get(*path) != after.get(*path)).collect();
    let has_changed =
        |path: &&&String| !before.contains_key(**path) || before.get(**path) != after.get(**path);
    assert_eq!(
        predicted.iter().filter(has_changed).copied().collect::<BTreeSet<_>>(),
        differ,
        "{what}"
    );
}

/// Runs `explain` and then the real start, and compares them.
fn compare(files: &Files, what: &str) -> Explained {
    let disk = MemDisk::from_files(files.clone());
    let trace = disk.trace_hash();
    let explained = explain(&disk, &configured()).expect("it can be read");
    assert!(disk.trace_hash() == trace, "{what}: nothing was written");
    assert!(disk.files() == *files, "{what}: not a byte has changed");
    assert_eq!(explained.end, real_start(&disk), "{what}");
    assert_changes(files, &disk.files(), &explained.changes, what);
    if matches!(explained.end, End::Refused { .. }) {
        let mut after = disk.files();
        if !files.contains_key("lock") {
            after.remove("lock");
        }
        let differ: Vec<_> = after
            .iter()
            .filter(|(path, bytes)| files.get(*path) != Some(bytes))
            .map(|f| f.0)
            .collect();
        assert!(
            after == *files,
            "{what}: a rejected start changed {differ:?}: {:?}",
            explained.end
        );
    }
    explained
}

/// A short name for the outcome, to check that every outcome is covered.
fn outcome_name(explained: &Explained) -> &'static str {
    match &explained.end {
        End::Waits => "waits",
        End::Refused { by: Stage::Home, .. } => "home",
        End::Refused { by: Stage::Plane, .. } => "plane",
        End::Refused { by: Stage::Store, .. } => "store",
        End::Refused { by: Stage::Replica, .. } => "replica",
        End::Runs { plan, status, .. } => match plan {
            _ if status.damaged.is_some() => "damaged",
            Plan::Fresh => "fresh",
            Plan::Replay { .. } => "replay",
            Plan::Install { .. } => "install",
            Plan::SetAside { .. } => "set aside",
            Plan::Look { .. } => "look",
            Plan::Refuse(_) => "refuse",
        },
    }
}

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
    assert!(matches!(explained.store, Some(StoreFacts::Holds(last)) if last.index == Index(30)));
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
    assert!(why.contains("`n1`") && why.contains("`n7`"), "{why}");
}

#[test]
fn explain_matches_start_after_power_loss() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..40 {
        let disk = member_disk(2, 30 + seed * 7, 20 + seed * 3, seed % 3 == 0);
        let after = match seed % 4 {
            0 => disk.crash(&mut LoseAll),
            _ => disk.crash(&mut RandomLoss::new(seed)),
        };
        outcomes.insert(outcome_name(&compare(&after.files(), &format!("seed {seed}"))));
    }
    assert!(outcomes.contains("replay"), "{outcomes:?}");
}

/// Corrupts random files: flips a bit, deletes or truncates a file, or zeroes a part of it.
fn corrupt_randomly(files: &mut Files, rng: &mut SplitMix64) {
    let paths: Vec<String> = files.keys().filter(|path| !path.contains("spare")).cloned().collect();
    for _ in 0..rng.between(1, 3) {
        let at = rng.between(0, paths.len() as u64 - 1);
        let path = &paths[usize::try_from(at).expect("small")];
        let kind = rng.between(0, 9);
        let Some(bytes) = files.get_mut(path).filter(|bytes| !bytes.is_empty()) else { continue };
        let any = rng.between(0, bytes.len() as u64 - 1);
        // Half of the time, choose an offset among the first records of a segment.
        let low = if rng.chance(500) { any } else { any % 24_576 };
        let offset = usize::try_from(low).expect("small").min(bytes.len() - 1);
        match kind {
            0 => {
                files.remove(path);
            }
            1 => bytes.truncate(offset),
            2 => bytes.iter_mut().skip(offset).take(4096).for_each(|byte| *byte = 0),
            _ => bytes[offset] ^= 1 << rng.between(0, 7),
        }
    }
}

#[test]
fn explain_matches_start_after_random_corruption() {
    let intact = [
        member_disk(2, 300, 250, false).files(),
        member_disk(2, 300, 250, true).files(),
        member_disk(0, 90, 60, false).files(),
    ];
    let mut outcomes: BTreeMap<&'static str, u32> = BTreeMap::new();
    for seed in 0..600u64 {
        let mut rng = SplitMix64::new(seed);
        let mut files = intact[usize::try_from(seed % 3).expect("small")].clone();
        corrupt_randomly(&mut files, &mut rng);
        let explained = compare(&files, &format!("seed {seed}"));
        *outcomes.entry(outcome_name(&explained)).or_default() += 1;
    }
    println!("{outcomes:?}");
    for end in ["replay", "damaged", "look", "home", "replica"] {
        assert!(outcomes.get(end).is_some_and(|n| *n > 2), "{end} is too rare: {outcomes:?}");
    }
}
