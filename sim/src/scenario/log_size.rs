//! Scenarios in which the size of the log, not the number of its entries, must trigger snapshots.

use super::driver::{MILLI, SECOND, ScenarioDriver};
use super::stress::write;
use crate::check::{Verdict, Violation};
use holdfast_fsm::Command;
use holdfast_log::mem_disk::Op;

const A: usize = 0;
const C: usize = 2;
const ALL: [usize; 3] = [0, 1, 2];
const SEGMENT: u64 = 64 << 10;
const MINIMUM: u64 = 2 * SEGMENT;

fn broken(why: String) -> Violation {
    Violation::new("log-size", why)
}

/// The size of a node's segments, without its spares.
fn log_bytes(driver: &ScenarioDriver, node: usize) -> u64 {
    let files = driver.world.disk(node).files();
    let is_segment = |path: &str| path.starts_with("log/0");
    files.iter().filter(|(path, _)| is_segment(path)).map(|(_, bytes)| bytes.len() as u64).sum()
}

/// Starts a cluster whose entry counts never trigger a snapshot or a compaction.
fn open(driver: &mut ScenarioDriver, segment: u64) -> Verdict {
    driver.world.set_segments(segment);
    driver.world.set_snapshots(u64::MAX, u64::MAX);
    driver.open()?;
    driver.lead(A)
}

/// One large value is rewritten, first with all nodes and then with a follower down.
pub(super) fn large_values(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.set_min_log_bytes(MINIMUM);
    open(driver, SEGMENT)?;
    let rewrite = Command::KvPut { key: "document".into(), value: "v".repeat(10_000).into() };
    for is_down in [false, true] {
        if is_down {
            driver.power_cut(C);
            driver.world.run_for(6 * SECOND)?;
        }
        for _ in 0..100 {
            driver.world.propose(A, &rewrite)?;
        }
        driver.world.run_for(SECOND)?;
        let largest = ALL.map(|node| log_bytes(driver, node)).into_iter().max().unwrap_or(0);
        driver.tell(format!("after 1 MB of writes, the largest log has {largest} bytes"));
        let has_snapshot = driver.world.status(A).is_some_and(|status| status.snapshot.0 > 0);
        if !has_snapshot || largest > 2 * MINIMUM + 3 * SEGMENT {
            return Err(broken(format!("a log of {largest} bytes was not compacted")));
        }
    }
    driver.world.start(C)?;
    driver.until_current(C)?;
    driver.finish(SECOND)
}

/// A snapshot of a growing state would write more than it releases, so it waits until values are rewritten.
/// Entries that a reopened store replays must not count as growth again.
pub(super) fn growing_state(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.set_min_log_bytes(MINIMUM);
    // Large segments and values keep the padding small.
    open(driver, 16 * SEGMENT)?;
    // The other members stagger their snapshots, and take them earlier.
    let member = |node: &usize| driver.world.status(*node).map(|status| status.member);
    let node = ALL.into_iter().min_by_key(member).unwrap_or(A);
    let write_keys = |driver: &mut ScenarioDriver, keys: std::ops::Range<u32>| {
        for key in keys {
            let (key, value) = (format!("{}", key % 36).into(), "v".repeat(64_000).into());
            driver.world.propose(A, &Command::KvPut { key, value })?;
        }
        driver.world.run_for(SECOND)?;
        Ok(driver.world.status(node).map_or(0, |status| status.snapshot.0))
    };
    let (first, grown) = (write_keys(driver, 0..20)?, write_keys(driver, 20..36)?);
    driver.world.disk(node).fail_next(Op::Sync, "store/");
    write_keys(driver, 36..37)?;
    driver.world.run_for(20 * SECOND)?;
    if driver.world.disk(node).counts().failed == 0 {
        return Err(broken("no sync of the store failed".to_owned()));
    }
    driver.tell_of(node, "rebuilds its store after a failed sync");
    let rewritten = write_keys(driver, 37..52)?;
    let snapshots = format!("the snapshot is at {first}, then {grown}, then {rewritten}");
    if first == 0 || grown != first || rewritten == grown {
        return Err(broken(snapshots));
    }
    driver.tell(format!("the state grows to 2.3 MB, and then 16 keys are rewritten: {snapshots}"));
    driver.finish(SECOND)
}

/// Nodes that count only entries fill their disks with log. After an upgrade they have no free space
/// for a snapshot, so they must use the store's reserve.
pub(super) fn full_of_log(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.reserve_store_space();
    open(driver, SEGMENT)?;
    write(driver, A, 100)?;
    driver.world.run_for(2 * SECOND)?;
    if !ALL.iter().all(|node| driver.world.status(*node).is_some_and(|it| it.first.0 == 1)) {
        return Err(broken("a log was compacted before its disk was full".to_owned()));
    }
    for node in ALL {
        let disk = driver.world.disk(node);
        disk.set_budget(Some(disk.used()));
        driver.power_cut(node);
    }
    driver.tell("every disk is full of log");
    driver.world.set_min_log_bytes(32 * SEGMENT);
    for node in ALL {
        driver.world.start(node)?;
        driver.world.run_for(500 * MILLI)?;
    }
    driver.until("the nodes compact their logs", 20 * SECOND, |world| {
        ALL.iter().all(|n| world.status(*n).is_some_and(|s| s.first.0 > 1 && s.no_space.is_none()))
    })?;
    write(driver, A, 200)?;
    driver.tell("200 more writes succeed on the same disks");
    driver.finish(SECOND)
}
