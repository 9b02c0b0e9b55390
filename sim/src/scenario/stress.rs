//! Scenarios that stress one mechanism: snapshot installation, a stale leader or a full disk. They
//! need no broker. The usual properties must hold, and every node must end with all acknowledged
//! writes.

use super::driver::{MILLI, SECOND, ScenarioDriver, off_plot};
use crate::check::{Verdict, Violation};
use holdfast_consensus::job::{Call, Lane};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Index, LogId};
use holdfast_fsm::Command;

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

pub(super) fn put(number: u64) -> Command {
    let value = format!("{number:->120}").into();
    Command::KvPut { key: format!("k{}", number % 7).into(), value }
}

/// Writes through a node, with retries, until `count` writes are acknowledged.
pub(super) fn write(
    driver: &mut ScenarioDriver,
    node: usize,
    count: u64,
) -> Result<LogId, Violation> {
    let (mut acknowledged, mut last) = (0, LogId::default());
    for attempt in 0..count * 20 {
        if acknowledged == count {
            return Ok(last);
        }
        match driver.world.propose(node, &put(attempt))? {
            Some(Outcome::Committed { at, .. }) => {
                acknowledged += 1;
                last = at;
            }
            _ => driver.world.run_for(100 * MILLI)?,
        }
    }
    Err(off_plot(format!("only {acknowledged} of {count} writes were acknowledged")))
}

/// Attempts `count` writes, and returns how many were acknowledged.
pub(super) fn try_to_write(
    driver: &mut ScenarioDriver,
    node: usize,
    count: u64,
) -> Result<u64, Violation> {
    let mut acknowledged = 0;
    for number in 0..count {
        if let Some(Outcome::Committed { .. }) = driver.world.propose(node, &put(number))? {
            acknowledged += 1;
        }
        driver.world.run_for(20 * MILLI)?;
    }
    Ok(acknowledged)
}

/// A follower needs a snapshot, and repeatedly crashes at a random disk operation while it installs
/// it.
pub(super) fn snapshot_restore(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.set_snapshots(8, 0);
    driver.open_led_by(A)?;
    write(driver, A, 4)?;
    driver.power_cut(C);
    write(driver, A, 40)?;
    driver.tell(
        "n3 is down while the others write 40 entries, take a snapshot and compact their logs",
    );
    for round in 0..6 {
        let left = driver.world.draw(1, 160);
        driver.world.start(C)?;
        driver.world.disk(C).set_fuse(Some(left));
        let limit = driver.world.now() + SECOND;
        let blown = driver.world.run_until_true(|world| world.disk(C).is_blown(), limit)?;
        driver.tell_of(
            C,
            match blown {
                true => format!("crashes after {left} disk operations (round {round})"),
                false => {
                    format!("finished in fewer than {left} operations (round {round})")
                }
            },
        );
        driver.world.crash_losing_all(C);
        driver.world.run_for(100 * MILLI)?;
    }
    driver.world.start(C)?;
    driver.until_current(C)?;
    write(driver, A, 10)?;
    driver.finish(SECOND)
}

/// A leader is paused while its successor commits, and resumes with pending reads.
pub(super) fn stale_leader(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(A)?;
    write(driver, A, 5)?;
    for round in 0..3 {
        // Pause the leader with a heartbeat round in flight, so that the responses wait for it.
        let early = driver.world.call(A, Call::Barrier, 5 * SECOND)?;
        driver.world.pause(A);
        driver.tell_of(A, "is paused and still believes that it is the leader");
        driver.until("another node becomes the leader", 10 * SECOND, |world| {
            world.leader().is_some_and(|l| l != A)
        })?;
        let leader = driver.world.leader().unwrap_or(B);
        let written = write(driver, leader, 3)?;
        driver.tell_of(leader, format!("is the leader and has acknowledged {written}"));
        driver.world.resume(A);
        let read = driver.world.ask(A, Call::Barrier, 2 * SECOND)?;
        read_covers(driver, A, read.as_ref(), written.index)?;
        if let Some(Outcome::Ready { applied, .. }) = early.and_then(|t| driver.world.outcome(t)) {
            // This read started before the write, so it need not include it.
            let text = format!("serves the earlier read at {applied}");
            driver.tell_of(A, text);
        }
        driver.until_current(A)?;
        driver.lead(A)?;
        driver.tell(format!("round {round} is over"));
    }
    driver.finish(SECOND)
}

fn read_covers(
    driver: &mut ScenarioDriver,
    node: usize,
    read: Option<&Outcome>,
    floor: Index,
) -> Verdict {
    match read {
        Some(Outcome::Ready { applied, .. }) if *applied < floor => Err(Violation::new(
            "reads",
            format!("n{} serves a read at {applied}, although {floor} was acknowledged", node + 1),
        )),
        Some(Outcome::Ready { applied, .. }) => {
            let text = format!("serves a read at {applied}, which covers {floor}");
            driver.tell_of(node, text);
            Ok(())
        }
        other => {
            driver.tell_of(node, format!("does not serve a read: {other:?}"));
            Ok(())
        }
    }
}

fn fill(driver: &mut ScenarioDriver, node: usize) {
    let left = driver.world.draw(0, 60_000);
    let disk = driver.world.disk(node);
    disk.set_budget(Some(disk.used() + left));
    driver.tell_of(node, format!("has {left} bytes of free disk space"));
}

fn free(driver: &mut ScenarioDriver, node: usize) {
    driver.world.disk(node).set_budget(None);
    driver.tell_of(node, "has free disk space again");
}

/// The leader's disk fills up under writes, and has space again.
pub(super) fn full_leader(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(A)?;
    write(driver, A, 5)?;
    fill(driver, A);
    // Each write through n1 waits until its deadline for n1's stalled store.
    let some = try_to_write(driver, A, 40)? + try_to_write(driver, B, 160)?;
    driver.tell(format!("{some} of 200 writes through n1 and n2 are acknowledged meanwhile"));
    free(driver, A);
    write(driver, B, 10)?;
    driver.finish(SECOND)
}

/// Two of three disks fill up.
pub(super) fn full_majority(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(A)?;
    write(driver, A, 5)?;
    fill(driver, A);
    fill(driver, B);
    let some = try_to_write(driver, A, 300)?;
    driver.tell(format!("{some} of 300 writes are acknowledged meanwhile"));
    free(driver, A);
    free(driver, B);
    write(driver, A, 10)?;
    driver.finish(SECOND)
}

/// Disks fill up while snapshots are taken and sent.
pub(super) fn full_snapshot(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.set_snapshots(6, 0);
    driver.open_led_by(A)?;
    write(driver, A, 4)?;
    driver.power_cut(C);
    write(driver, A, 30)?;
    fill(driver, A);
    fill(driver, C);
    driver.world.start(C)?;
    let some = try_to_write(driver, A, 100)?;
    driver.tell(format!("{some} of 100 writes are acknowledged while n3 needs a snapshot"));
    free(driver, A);
    free(driver, C);
    driver.finish(SECOND)
}

/// The followers have no free space when they must persist a vote.
pub(super) fn full_vote(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(A)?;
    write(driver, A, 5)?;
    for node in [B, C] {
        let disk = driver.world.disk(node);
        disk.set_budget(Some(disk.used()));
        driver.tell_of(node, "has no free disk space");
    }
    driver.power_cut(A);
    driver.world.run_for(5 * SECOND)?;
    let leader = driver.world.leader();
    driver.tell(format!(
        "after 5 s without n1, {} leads",
        match leader {
            Some(node) => format!("n{}", node + 1),
            None => "nobody".to_owned(),
        }
    ));
    free(driver, B);
    free(driver, C);
    driver.world.start(A)?;
    write(driver, B, 10)?;
    driver.finish(SECOND)
}

/// A node restarts while its disk is full to the last byte.
pub(super) fn full_restart(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(A)?;
    write(driver, A, 20)?;
    for node in [A, B, C] {
        driver.power_cut(node);
        let disk = driver.world.disk(node);
        disk.set_budget(Some(disk.used()));
        driver.tell_of(node, "has no free disk space");
    }
    for node in [A, B, C] {
        let started = driver.world.start(node);
        driver.tell_of(
            node,
            match driver.world.is_running(node) {
                true => "starts on its full disk",
                false => "does not start on its full disk",
            },
        );
        started?;
    }
    driver.world.run_for(5 * SECOND)?;
    for node in [A, B, C] {
        free(driver, node);
    }
    driver.finish(SECOND)
}

/// A node's store stalls while its log continues, and then catches up.
pub(super) fn slow_store(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(A)?;
    driver.world.stall_lane(B, Lane::Apply);
    write(driver, A, 20)?;
    let applied = driver.world.status(B).map_or(Index(0), |status| status.applied.last.index);
    driver.tell_of(B, format!("has applied {applied} while its store stands still"));
    driver.world.free_lane(B, Lane::Apply);
    driver.until_current(B)?;
    driver.finish(SECOND)
}
