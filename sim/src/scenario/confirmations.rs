//! Scenarios in which a leader's confirmation is missing or misleading: minority leaders, lost
//! responses, reused names and restored clusters.

use super::broker_losses::{advance_cluster, freeze_checkpoint, linked_topics};
use super::delayed_actions::copied_to;
use super::driver::{SECOND, ScenarioDriver, off_plot};
use crate::check::{Verdict, Violation};
use crate::world::World;
use crate::world::clocks::TRUE_RATE;
use crate::world::restored_cluster::ClusterBackup;
use holdfast_fsm::command::{AssignPartition, PartitionRef, SetTarget};
use holdfast_fsm::{Answer, Command};

const R: usize = 0;
const L: usize = 1;
const M: usize = 2;

/// Partitions these nodes from all others. They stay connected to each other.
fn split(driver: &mut ScenarioDriver, off: &[usize]) {
    let all = driver.world.names().len();
    for node in off {
        for other in (0..all).filter(|other| !off.contains(other)) {
            driver.world.cut(*node, other);
            driver.world.cut(other, *node);
        }
    }
}

/// Undoes [`split`].
fn join(driver: &mut ScenarioDriver, off: &[usize]) {
    let all = driver.world.names().len();
    for node in off {
        for other in (0..all).filter(|other| !off.contains(other)) {
            driver.world.mend(*node, other);
            driver.world.mend(other, *node);
        }
    }
}

/// A leader and the node that queries it are in a minority partition and have slow clocks. Both
/// still trust that leader long after the majority has replaced it.
pub(super) fn minority_leader(driver: &mut ScenarioDriver) -> Verdict {
    driver.replace_nodes(&["n1", "n2", "n3", "n4", "n5"]);
    minority(driver, &[R, L])
}

/// Like [`minority_leader`], but the minority's leader queries itself.
pub(super) fn minority_self(driver: &mut ScenarioDriver) -> Verdict {
    minority(driver, &[R])
}

/// Cuts off these nodes, of which the last is the leader, and slows their clocks. Returns the
/// majority's new leader.
pub(super) fn depose(driver: &mut ScenarioDriver, off: &[usize]) -> Result<usize, Violation> {
    let leader = off[off.len() - 1];
    for node in off {
        driver.world.clock_at(*node, TRUE_RATE / 50);
    }
    split(driver, off);
    driver.tell_of(leader, "is the leader, has a slow clock, and is cut off from the majority");
    let elected = |world: &World| {
        let best = (0..world.names().len()).filter(|node| !off.contains(node)).find(|node| {
            world.status(*node).is_some_and(|status| status.leader == Some(world.member(*node)))
        });
        best.is_some()
    };
    driver.until("the majority has a leader", 10 * SECOND, elected)?;
    Ok(driver.world.leader().unwrap_or(M))
}

fn minority(driver: &mut ScenarioDriver, off: &[usize]) -> Verdict {
    let leader = off[off.len() - 1];
    driver.open_led_by(leader)?;
    let moving = copied_to(driver, R, M)?;
    let next = depose(driver, off)?;
    moving.complete(driver, next)?;
    driver.tell("the majority completes a move to n1, whose copy is now the authoritative one");
    driver.tell_of(leader, "still believes that it is the leader, and n1 sweeps");
    driver.world.sweep_now(R)?;
    moving.leave_one_copy(driver)?;
    let believed = driver.world.status(R).and_then(|status| status.leader);
    if believed != Some(driver.world.member(leader)) {
        return Err(off_plot("n1 has already lost its leader"));
    }
    driver.tell_of(M, "no longer has a copy");
    driver.take_stock()?;
    driver.world.run_for(SECOND)?;
    for node in off {
        driver.world.clock_at(*node, TRUE_RATE);
    }
    driver.world.run_for(SECOND)?;
    join(driver, off);
    driver.until_current(R)?;
    driver.world.run_for(3 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// Like `orphan-sweep`, with the link cut in the other direction: queries arrive, but every
/// response is lost.
pub(super) fn unanswered(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    driver.create(L, "audit", &[L])?;
    freeze_checkpoint(driver)?;
    driver.create_orders(L, R, 20)?;
    driver.tell("orders is created, and n1 stores its 20 records");
    driver.power_cut(R);
    advance_cluster(driver)?;
    driver.world.start(R)?;
    driver.until("n1 is connected", 3 * SECOND, |world| world.is_connected(R, M))?;
    for other in [L, M] {
        driver.world.cut(other, R);
    }
    driver.tell("n1 restarts with stale metadata; its queries arrive, but every response is lost");
    driver.world.run_for(4 * SECOND)?;
    for other in [L, M] {
        driver.world.mend(other, R);
    }
    driver.until_current(R)?;
    driver.finish(3 * SECOND)
}

/// An isolated follower misses a reattachment and keeps accepting records. When it catches up, it
/// starts the new cursor at the tail, after those records.
pub(super) fn late_attachment(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    linked_topics(driver)?;
    driver.until_current(R)?;
    driver.world.isolate(R);
    driver.detach(L, "retry")?;
    driver.attach(L, "retry", "orders", 20 * SECOND)?;
    driver.tell_of(R, "is cut off, and misses that retry is reattached to orders");
    // A connected node would start the new cursor in this time.
    driver.world.run_for(SECOND)?;
    driver.produce_all(R, "orders", 60)?;
    driver.tell_of(R, "acknowledges 60 records for orders, and then reconnects");
    driver.finish(25 * SECOND)
}

/// The leader's responses are reordered, so the cleanup of an old cursor removes the new one's file.
pub(super) fn late_cleanup(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    linked_topics(driver)?;
    driver.world.run_for(SECOND)?;
    driver.world.slow_notes(L, R, SECOND);
    driver.detach(L, "retry")?;
    driver.question_is_out(R)?;
    driver.world.slow_notes(L, R, 0);
    driver.attach(L, "retry", "orders", 20 * SECOND)?;
    driver.tell("retry is reattached to orders, while responses about its detachment are delayed");
    driver.world.run_for(3 * SECOND)?;
    driver.produce_all(R, "orders", 60)?;
    driver.power_cut(R);
    driver.finish(25 * SECOND)
}

/// A cursor's parent is recreated while its node is down. The new parent's offsets start at 0, but
/// the cursor file has an offset in the old one.
pub(super) fn parent_recreated(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    driver.create(L, "orders", &[R])?;
    driver.create(L, "retry", &[R])?;
    let old = driver.attach(L, "retry", "orders", SECOND)?;
    driver.until_current(R)?;
    driver.until("the cursor runs", SECOND, |world| world.has_cursor(R, "retry", old))?;
    driver.produce_all(R, "orders", 60)?;
    driver.world.run_for(3 * SECOND)?;
    driver.power_cut(R);
    driver.delete(L, "orders")?;
    let again = driver.create(L, "orders", &[R])?;
    let new = driver.attach(L, "retry", "orders", SECOND)?;
    driver.tell(format!(
        "retry has received 60 records from orders; orders is deleted, recreated \
         ({again}), and attached to retry again ({new})"
    ));
    driver.world.start(R)?;
    driver.until_current(R)?;
    driver.produce_all(R, "orders", 30)?;
    driver.tell("n1 restarts and accepts 30 records for the new orders");
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// The cluster is restored from an export that predates a topic. The leader correctly reports that
/// the topic does not exist, but its data is still on disk.
pub(super) fn older_cluster(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    driver.create(L, "audit", &[L])?;
    driver.until_current(R)?;
    driver.world.run_for(2 * SECOND)?;
    let past = driver.world.backup(L)?;
    driver.create_orders(L, R, 20)?;
    driver.tell("orders is created, and n1 stores its 20 records");
    driver.world.run_for(SECOND)?;
    driver.world.put_back(&past)?;
    driver.tell(
        "the logs and stores of all nodes are restored from an earlier export; the partition \
         data remains",
    );
    serve_again(driver)
}

/// All nodes lose their logs and stores and bootstrap a new cluster, which correctly reports that
/// it has no topics.
pub(super) fn rival_cluster(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    driver.create_orders(L, R, 20)?;
    driver.tell("n1 stores the 20 records of orders");
    driver.world.run_for(SECOND)?;
    driver.world.put_back(&ClusterBackup::default())?;
    driver.tell(
        "all nodes lose their logs and stores, and bootstrap a new cluster on the old \
         partition data",
    );
    serve_again(driver)
}

fn serve_again(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.start_all();
    driver.world.run_until_serving()?;
    driver.until("a leader is elected", 10 * SECOND, |world| world.leader().is_some())?;
    let leader = driver.world.leader().unwrap_or(L);
    driver.create(leader, "later", &[leader])?;
    driver.until_current(R)?;
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// An orchestrator presumes that a hung process is dead, and starts another on its directory.
pub(super) fn two_processes(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    driver.create_orders(L, R, 20)?;
    driver.world.pause(R);
    driver.tell_of(R, "hangs and is presumed dead");
    driver.world.run_for(3 * SECOND)?;
    driver.world.start_beside(R)?;
    driver.world.resume(R);
    driver.world.run_for(SECOND)?;
    driver.world.start_beside(R)?;
    driver.power_cut(R);
    driver.world.start(R)?;
    driver.until_current(R)?;
    driver.finish(3 * SECOND)
}

/// `n2` presumes that `n1` is dead and gives its partition to `n3`, based on metadata from before
/// `n1` owned it. Both attempts are rejected: an owned partition cannot be assigned again, and a
/// move must name the current placement.
pub(super) fn dead_mark(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    let incarnation = driver.create_orders(L, R, 20)?;
    driver.tell("n2 presumes that n1 is dead and that the partition has no owner yet");
    let to = PartitionRef { topic: "orders".to_owned(), incarnation, partition: 0 };
    let owner = driver.owner(M);
    let assign = AssignPartition { to: to.clone(), owner: owner.clone() };
    let assigned = driver.commit(L, &Command::AssignPartition(assign))?;
    driver.tell(format!("it is assigned to n3: {assigned:?}"));
    // Use the view from before the assignment, in which only the topic existed.
    let moved = SetTarget { of: to, placed: incarnation, target: owner };
    let moved = driver.commit(L, &Command::SetTarget(moved))?;
    driver.tell(format!("it is moved to n3: {moved:?}"));
    if let Answer::MoveStarted { incarnation: moving } = moved {
        driver.complete_move(L, &super::variants::orders(incarnation), moving, 20, false)?;
    }
    driver.until_current(R)?;
    driver.world.run_for(3 * SECOND)?;
    let records = driver.produce(R, "orders", 10)?;
    if records != 10 {
        return Err(off_plot(format!("{records} of 10 records were acknowledged")));
    }
    driver.finish(3 * SECOND)
}
