//! Elections and log reconciliation between divergent logs, which a campaign rarely leaves
//! undisturbed for long enough. These scenarios need no broker. A leader must be elected, the
//! replicas must converge, and the usual properties must hold.

use super::driver::{MILLI, SECOND, ScenarioDriver, off_plot};
use super::stress::{put, write};
use crate::check::{Verdict, Violation};
use holdfast_consensus::Micros;
use holdfast_consensus::job::Call;

/// How long an election or a repair may take.
const TIMEOUT: Micros = 15 * SECOND;

/// Isolates a leader, appends entries to its log, and waits for its successor.
fn write_alone(driver: &mut ScenarioDriver, node: usize, count: u64) -> Verdict {
    driver.world.isolate(node);
    for number in 0..count {
        let command = put(number).encode(None).map_err(|e| off_plot(e.to_string()))?;
        driver.world.call(node, Call::Propose { command }, SECOND)?;
    }
    driver.tell_of(node, format!("is isolated with {count} entries that no other node has"));
    driver.world.run_for(50 * MILLI)?;
    driver.until("another node becomes the leader", TIMEOUT, move |world| {
        world.leader().is_some_and(|l| l != node)
    })
}

/// Requires that a condition becomes true, because no remaining fault could prevent it.
fn require(
    driver: &mut ScenarioDriver,
    what: &str,
    done: impl FnMut(&crate::world::World) -> bool,
) -> Verdict {
    let limit = driver.world.now() + TIMEOUT;
    match driver.world.run_until_true(done, limit)? {
        true => Ok(()),
        false => {
            let text = format!("{what}: not within {} s without any fault", TIMEOUT / SECOND);
            Err(Violation::new("progress", text))
        }
    }
}

/// Of the two running members, one has the longer log and the other has committed entries of a
/// later term. The second must win, because logs are compared by last term first (Raft 5.4.1). In
/// openraft a48a3282, term and index were compared together, and neither member won.
pub(super) fn longer_older_log(driver: &mut ScenarioDriver) -> Verdict {
    const A: usize = 0;
    driver.open_led_by(A)?;
    write(driver, A, 3)?;
    write_alone(driver, A, 12)?;
    let leader = driver.world.leader().ok_or_else(|| off_plot("there is no leader"))?;
    let written = write(driver, leader, 2)?;
    driver.tell_of(leader, format!("is the leader and has committed {written}"));
    for other in [1, 2] {
        driver.power_cut(other);
    }
    driver.world.rejoin(A);
    driver.world.start(leader)?;
    driver.tell(
        "one of the two nodes that committed it returns and connects to the node with the \
         longer log",
    );
    require(driver, "a leader is elected in a later term", |world| {
        let leader = world.leader().and_then(|leader| world.status(leader));
        leader.is_some_and(|status| status.hard.term > written.term)
    })?;
    driver.until_current(A)?;
    driver.finish(SECOND)
}

/// A follower has a long uncommitted tail that conflicts with the leader's log. There is no
/// snapshot and no further write. The leader must backtrack to the conflict instead of probing one
/// index forever (openraft 6d53aa12, yugabyte-db #32876).
pub(super) fn divergent_tail(driver: &mut ScenarioDriver) -> Verdict {
    const A: usize = 0;
    driver.open_led_by(A)?;
    write(driver, A, 3)?;
    write_alone(driver, A, 30)?;
    let leader = driver.world.leader().ok_or_else(|| off_plot("there is no leader"))?;
    write(driver, leader, 3)?;
    let other = 3 - leader;
    driver.lead(other)?;
    driver.tell_of(other, "is the leader, with entries from two more terms");
    driver.world.rejoin(A);
    require(driver, "n1 agrees with the others", |world| {
        let applied = world.status(A).map(|status| status.applied.last.index);
        applied.is_some_and(|applied| applied >= world.committed_index())
    })?;
    driver.finish(SECOND)
}

/// Two members have the longer log and two the higher term, and the fifth, which led, is gone.
/// Neither pair can win before a rejected pre-vote has taught it the higher term (openraft #1796,
/// etcd #8501).
pub(super) fn two_cohorts(driver: &mut ScenarioDriver) -> Verdict {
    const GONE: usize = 0;
    const LONG: [usize; 3] = [GONE, 1, 2];
    const HIGH: [usize; 2] = [3, 4];
    let term = |world: &crate::world::World, node: usize| {
        world.status(node).map_or(0, |status| status.hard.term.0)
    };
    driver.replace_nodes(&["n1", "n2", "n3", "n4", "n5"]);
    driver.open_led_by(GONE)?;
    write(driver, GONE, 3)?;
    driver.until_current(HIGH[0])?;
    let before = term(&driver.world, GONE);
    for high in HIGH {
        LONG.iter().for_each(|long| driver.world.cut(high, *long));
    }
    let to = driver.world.member(HIGH[0]);
    driver.world.call(GONE, Call::Transfer { to }, SECOND)?;
    driver.until("n4 and n5 are in a later term", SECOND, |world| {
        HIGH.iter().all(|high| term(world, *high) > before)
    })?;
    for high in HIGH {
        LONG.iter().for_each(|long| driver.world.cut(*long, high));
    }
    driver.tell("n4 campaigned and reached only n5; both are in a later term");
    write(driver, GONE, 2)?;
    driver.power_cut(GONE);
    driver.tell("n1 replicated two more entries to n2 and n3, and is now down");
    for high in HIGH {
        for long in LONG {
            driver.world.mend(high, long);
            driver.world.mend(long, high);
        }
    }
    require(driver, "a leader is elected", |world| world.leader().is_some_and(|l| l != GONE))?;
    driver.finish(SECOND)
}
