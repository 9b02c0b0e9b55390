//! Crashes a data directory at every point of its first open, bootstrap, join and recovery. The
//! member id must be stable, bootstrap must be atomic, and the directory must always open.

use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{ClusterId, LogId, MemberId, Membership};
use holdfast_log::mem_disk::Reach;
use holdfast_log::{DataDir, HomeOptions, IdentityState, LogOptions, MemDisk};
use std::collections::BTreeSet;

const REACH: Reach = Reach { bound: 2048, samples: 32, draws: 1, seed: 3 };
const CLUSTER: ClusterId = ClusterId(5);
const EPOCH: u64 = 6;

/// An operation on a data directory.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Operation {
    Open,
    Bootstrap,
    Adopt,
}

/// The states that recovery may produce.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Expected {
    /// No member id has been returned yet.
    AnyMember,
    /// Member 7, in no cluster.
    Alone,
    AloneOrBootstrapped,
    Bootstrapped,
    AloneOrAdopted,
    Adopted,
}

fn open(disk: &MemDisk, fresh: u64) -> Result<DataDir<MemDisk>, String> {
    let log = LogOptions { segment_bytes: LogOptions::SEGMENT_MIN };
    let options = HomeOptions { name: "a".into(), fresh_member: MemberId(fresh), log };
    DataDir::open(disk.clone(), &options).map_err(|e| e.to_string())
}

fn voters() -> Membership {
    Membership::of_voters([7, 8].map(|id| (MemberId(id), format!("n{id}"))))
}

/// Opens the directory with a different fresh member id, and checks the result.
fn check(disk: &MemDisk, expected: Expected) -> Result<(), String> {
    let mut dir = open(disk, 99)?;
    let identity = dir.identity().clone();
    let found = dir.log().recovered();
    let member = identity.member.0;
    let alone = identity.state == IdentityState::Empty && found.last == LogId::default();
    let formed = identity.state == IdentityState::Formed
        && (identity.cluster, identity.epoch) == (CLUSTER, EPOCH)
        && disk.files().contains_key("formed");
    let bootstrapped = formed
        && found.last == LogId::new(1, 1)
        && found.memberships.last().is_some_and(|(_, m)| *m == voters());
    let adopted = formed && found.last == LogId::default();
    let holds = match expected {
        Expected::AnyMember => (member == 7 || member == 99) && alone,
        Expected::Alone => member == 7 && alone,
        Expected::AloneOrBootstrapped => member == 7 && (alone || bootstrapped),
        Expected::Bootstrapped => member == 7 && bootstrapped,
        Expected::AloneOrAdopted => member == 7 && (alone || adopted),
        Expected::Adopted => member == 7 && adopted,
    };
    if holds { Ok(()) } else { Err(format!("{expected:?}: {identity:?}, last {}", found.last)) }
}

/// Runs the operations with a crash at every point, including during recovery. Returns the number
/// of distinct images.
fn explore(operations: &[(Operation, Expected, Expected)]) -> Result<usize, String> {
    let disk = MemDisk::new();
    disk.watch();
    let (mut points, mut dir) = (Vec::new(), None);
    for (operation, during, after) in operations {
        match operation {
            Operation::Open => dir = Some(open(&disk, 7)?),
            Operation::Bootstrap => {
                let dir = dir.as_mut().ok_or("not open")?;
                dir.bootstrap(CLUSTER, EPOCH, voters()).map_err(|e| e.to_string())?;
            }
            Operation::Adopt => {
                let dir = dir.as_mut().ok_or("not open")?;
                dir.adopt(CLUSTER, EPOCH).map_err(|e| e.to_string())?;
            }
        }
        points.extend(disk.take_points().into_iter().map(|point| (point, *during)));
        points.push((disk.point(), *after));
    }
    let mut seen: BTreeSet<(u64, Expected, bool)> = BTreeSet::new();
    let mut inner = Vec::new();
    for (point, expected) in &points {
        point.outcomes(&REACH, &mut |outcome| {
            if !seen.insert((outcome.hash, *expected, false)) {
                return Ok(());
            }
            let disk = outcome.disk();
            disk.watch();
            check(&disk, *expected)
                .map_err(|why| format!("before {}: {why}{outcome}", point.next()))?;
            inner.extend(disk.take_points().into_iter().map(|point| (point, *expected)));
            Ok(())
        })?;
    }
    for (point, expected) in &inner {
        point.outcomes(&Reach { draws: 0, ..REACH }, &mut |outcome| {
            if !seen.insert((outcome.hash, *expected, true)) {
                return Ok(());
            }
            check(&outcome.disk(), *expected)
                .map_err(|why| format!("in a recovery, before {}: {why}{outcome}", point.next()))
        })?;
    }
    Ok(seen.len())
}

const OPEN: (Operation, Expected, Expected) =
    (Operation::Open, Expected::AnyMember, Expected::Alone);

#[test]
fn member_id_survives_every_crash() {
    let images = explore(&[OPEN]).unwrap_or_else(|why| panic!("{why}"));
    assert!(images > 200, "{images} images");
}

#[test]
fn bootstrap_is_atomic() {
    let operations =
        [OPEN, (Operation::Bootstrap, Expected::AloneOrBootstrapped, Expected::Bootstrapped)];
    let images = explore(&operations).unwrap_or_else(|why| panic!("{why}"));
    assert!(images > 400, "{images} images");
}

#[test]
fn join_is_atomic() {
    let operations = [OPEN, (Operation::Adopt, Expected::AloneOrAdopted, Expected::Adopted)];
    let images = explore(&operations).unwrap_or_else(|why| panic!("{why}"));
    assert!(images > 400, "{images} images");
}

#[test]
fn wrong_expectations_fail() {
    for operations in [
        [(Operation::Open, Expected::Alone, Expected::Alone)].as_slice(),
        &[OPEN, (Operation::Bootstrap, Expected::Bootstrapped, Expected::Bootstrapped)],
        &[OPEN, (Operation::Bootstrap, Expected::Alone, Expected::Bootstrapped)],
        &[OPEN, (Operation::Adopt, Expected::AloneOrAdopted, Expected::Alone)],
    ] {
        assert!(explore(operations).is_err(), "{operations:?}");
    }
}
