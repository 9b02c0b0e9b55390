//! Compares `explain` with a real start.

use crate::common::*;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::io::Persist;
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::traits::{
    LogStore, SnapshotSink, SnapshotSource, SnapshotStore, StateMachine,
};
use holdfast_consensus::{Body, Entries, Index, MemberId, Membership, Seq};
use holdfast_fsm::explain::{Configured, End, Explained, Stage, explain};
use holdfast_fsm::records::VolumeId;
use holdfast_fsm::startup::preflight;
use holdfast_fsm::{Metastore, Plan, StoreOptions, start};
use holdfast_log::overlay::{Change, Changed};
use holdfast_log::{DataDir, HomeOptions, LogOptions, MemDisk};
use holdfast_partitions::plane::PartitionStorage;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) type Files = BTreeMap<String, Vec<u8>>;

pub(crate) const SEGMENT: u64 = 32_768;

pub(crate) fn configured() -> Configured {
    Configured {
        name: Some("n1".to_owned()),
        segment_bytes: Some(SEGMENT),
        store: StoreOptions::small,
    }
}

pub(crate) fn home_options() -> HomeOptions {
    let log = LogOptions { segment_bytes: SEGMENT };
    HomeOptions { name: "n1".to_owned(), fresh_member: MemberId(u64::MAX), log }
}

pub(crate) fn voters(others: u64) -> Membership {
    Membership::of_voters((1..=1 + others).map(|n| (MemberId(n), format!("n{n}"))))
}

/// The disk of a member with `others` peers. It has `logged` entries, of which `applied` are
/// applied and checkpointed. With `compacted`, a snapshot has replaced the start of the log.
pub(crate) fn member_disk(others: u64, logged: u64, applied: u64, compacted: bool) -> MemDisk {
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

pub(crate) fn store_options() -> StoreOptions {
    options()
}

/// Performs the start as a node does.
pub(crate) fn real_start(disk: &MemDisk) -> End {
    let rejected = |by: Stage, why: Problem| End::Refused { by, why };
    let home = match preflight::open(disk.clone(), &home_options(), StoreOptions::small) {
        Ok(home) => home,
        Err((by, e)) => return rejected(by, Problem::of(&e)),
    };
    if !home.is_formed() {
        return End::Waits;
    }
    let cluster = home.identity().cluster;
    let options = StoreOptions::small(cluster, home.identity().epoch);
    let mut started = match start(home, disk.clone(), options) {
        Ok(started) => started,
        Err(e) => return rejected(Stage::Store, Problem::of(&e)),
    };
    let config = ReplicaConfig::new(started.identity.member);
    let (log, store) = (&mut started.log, &mut started.store);
    match Replica::<_, Metastore<MemDisk>>::open(config, 0, log, store, 0) {
        Err(why) => rejected(Stage::Replica, Problem::of(&why)),
        Ok(replica) => {
            if let Err(e) = PartitionStorage::open(disk.clone(), cluster, "n1", VolumeId(u128::MAX))
            {
                return rejected(Stage::Plane, Problem::of(&e));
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
pub(crate) fn assert_changes(before: &Files, after: &Files, changes: &[Changed], what: &str) {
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
pub(crate) fn compare(files: &Files, what: &str) -> Explained {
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
pub(crate) fn outcome_name(explained: &Explained) -> &'static str {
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
            Plan::SetAside { .. } | Plan::Keep { .. } => "set aside",
            Plan::Look { .. } => "look",
            Plan::Refuse(_) => "refuse",
        },
    }
}
