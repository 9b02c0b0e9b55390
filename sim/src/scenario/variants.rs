//! Variants of the four losses that a naive fix misses.

use super::broker_losses::{advance_cluster, freeze_checkpoint};
use super::driver::{SECOND, ScenarioDriver, off_plot};
use crate::broker::ledger::Place;
use crate::check::Verdict;
use crate::world::script::Part;
use holdfast_consensus::job::Lane;
use holdfast_log::mem_disk::Op;

const R: usize = 0;
const L: usize = 1;
const M: usize = 2;

pub(super) fn orders(incarnation: u64) -> Place {
    Place { topic: "orders".to_owned(), incarnation, partition: 0 }
}

/// Deletes a topic and waits until n1 has queried n2 about it. The response is delayed.
fn deleted_while_asking(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    let first = driver.create_orders(L, R, 3)?;
    driver.world.slow_notes(L, R, SECOND);
    driver.delete(L, "orders")?;
    driver.tell(format!("orders ({first}) is deleted; responses from n2 to n1 take a second"));
    driver.question_is_out(R)
}

/// A topic is recreated between the query and the action. The leader's response about the name is
/// correct when sent, but outdated when it arrives.
pub(super) fn recreated(driver: &mut ScenarioDriver) -> Verdict {
    deleted_while_asking(driver)?;
    let second = driver.create_orders(L, R, 20)?;
    driver.tell(format!("orders is recreated ({second}), and 20 records are acknowledged"));
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// The stale state includes the deletion of the first incarnation, but not the second incarnation,
/// whose data is on disk. Only a tombstone of the exact incarnation proves a deletion.
pub(super) fn recreated_behind(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    let first = driver.create_orders(L, R, 3)?;
    driver.delete(L, "orders")?;
    freeze_checkpoint(driver)?;
    let second = driver.create_orders(L, R, 20)?;
    driver
        .tell(format!("orders ({first}) was deleted, and is recreated ({second}) with 20 records"));
    driver.power_cut(R);
    advance_cluster(driver)?;
    driver.start_unheard(R, M)?;
    driver.world.run_for(3 * SECOND)?;
    driver.hear(R);
    driver.until_current(R)?;
    driver.finish(3 * SECOND)
}

/// The restarted node queries a leader that is still replaying its own log.
pub(super) fn fresh_responder(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    driver.create(L, "audit", &[L])?;
    freeze_checkpoint(driver)?;
    // Restart the future leader too, so that its state will be as stale as R's.
    driver.world.crash(M, false);
    driver.world.start(M)?;
    driver.world.run_until_serving()?;
    driver.world.run_for(2 * SECOND)?;
    driver.lead(L)?;
    let incarnation = driver.create(L, "orders", &[R])?;
    driver.until_current(R)?;
    driver.until_current(M)?;
    driver.produce_all(R, "orders", 20)?;
    driver.tell(format!("orders is created at index {incarnation}; n1 stores its 20 records"));
    for node in [R, L, M] {
        driver.power_cut(node);
    }
    driver.world.start(M)?;
    driver.world.stall_lane(M, Lane::Apply);
    driver.world.start(R)?;
    driver.world.stall_lane(R, Lane::Apply);
    driver.until("a leader is elected", 10 * SECOND, |world| world.leader().is_some())?;
    driver.lead_if_possible(M)?;
    driver.tell("n3 is the leader; neither n3 nor n1 has applied its log yet");
    driver.world.run_for(3 * SECOND)?;
    driver.world.free_lane(M, Lane::Apply);
    driver.world.free_lane(R, Lane::Apply);
    driver.finish(3 * SECOND)
}

/// The store of a node is closed after a fault, and its reads fail.
pub(super) fn read_error(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    driver.create_orders(L, R, 20)?;
    driver.world.stall_lane(R, Lane::Apply);
    driver.world.disk(R).fail_next(Op::Write, "store/");
    driver.create(L, "audit", &[L])?;
    driver.world.free_lane(R, Lane::Apply);
    driver.tell_of(R, "has a failing store");
    driver.until("reads fail", 5 * SECOND, |world| {
        world.view(R).is_some_and(|view| view.topic("orders").is_err())
    })?;
    driver.world.stall_lane(R, Lane::Apply);
    driver.world.run_for(3 * SECOND)?;
    driver.world.free_lane(R, Lane::Apply);
    driver.finish(3 * SECOND)
}

/// One node's volume is mounted on another node, which owns none of its partitions.
pub(super) fn wrong_volume(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    driver.create_orders(L, R, 20)?;
    driver.world.run_for(SECOND)?;
    driver.power_cut(R);
    driver.power_cut(M);
    driver.world.move_topics(R, M);
    driver.tell("n1's data volume is mounted on n3; n1 restarts without it");
    driver.world.start(M)?;
    driver.world.start(R)?;
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// A partition is reassigned by force. The old owner returns with the only copy of its records.
pub(super) fn forced_move(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    let incarnation = driver.create_orders(L, R, 20)?;
    driver.world.run_for(SECOND)?;
    driver.power_cut(R);
    driver.tell(
        "n1 is down for a long time; its partition is reassigned to n3 by force, without its \
         records",
    );
    driver.move_partition(L, &orders(incarnation), None, M)?;
    driver.world.start(R)?;
    driver.until_current(R)?;
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// A partition moves away and back between the query and the action.
pub(super) fn flip_back(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    let incarnation = driver.create_orders(L, R, 20)?;
    driver.world.run_for(SECOND)?;
    driver.world.slow_notes(L, R, SECOND);
    driver.move_partition(L, &orders(incarnation), Some(R), M)?;
    driver.tell("n3 has copied the partition and owns it; responses from n2 to n1 take a second");
    driver.question_is_out(R)?;
    driver.move_partition(L, &orders(incarnation), Some(M), R)?;
    driver.until_current(R)?;
    driver.tell("the partition moves back to n1, which accepts 10 more records");
    match driver.produce(R, "orders", 10)? {
        10 => {}
        some => return Err(off_plot(format!("{some} of 10 records were acknowledged"))),
    }
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// Like [`recreated`], but the leader is deposed after it responds, and its successor recreates the
/// topic.
pub(super) fn deposed_leader(driver: &mut ScenarioDriver) -> Verdict {
    deleted_while_asking(driver)?;
    driver.lead(M)?;
    let second = driver.create_orders(M, R, 20)?;
    driver.tell(format!("n3 is now the leader; orders is recreated ({second}) with 20 records"));
    driver.world.run_for(4 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// A node's store is restored from a backup that is older than its log and data.
pub(super) fn store_from_backup(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    driver.create(L, "audit", &[L])?;
    driver.until_current(R)?;
    driver.world.run_for(2 * SECOND)?;
    let backup = driver.world.image(R);
    let incarnation = driver.create_orders(L, R, 20)?;
    driver.tell(format!("orders is created at index {incarnation}; n1 stores its 20 records"));
    driver.power_cut(R);
    driver.world.restore(R, &backup, Part::Store);
    driver.tell("n1's store is restored from an earlier backup; its log and partition data remain");
    advance_cluster(driver)?;
    driver.start_unheard(R, M)?;
    driver.world.run_for(3 * SECOND)?;
    driver.hear(R);
    driver.until_current(R)?;
    driver.finish(3 * SECOND)
}
