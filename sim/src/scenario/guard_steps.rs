//! One scenario per step of the guard. In each, that step is the only protection against data loss.
//!
//! Steps that are always backed by another have no scenario, and are tested in `fsm` and
//! `consensus` instead. A claim based on a tombstone needs neither a current replica nor a leader.
//! A claim that the leader confirmed is checked again once the local state reaches the response's
//! index.

use super::driver::{SECOND, ScenarioDriver, off_plot};
use super::variants::orders;
use crate::check::{Verdict, Violation};
use holdfast_consensus::job::{Call, Lane};
use holdfast_consensus::message::Outcome;
use holdfast_partitions::guard::Claim;
use holdfast_partitions::guard::inquiry::Question;

const R: usize = 0;
const L: usize = 1;
const M: usize = 2;

/// Creates `orders` with 20 durable records on `owner`.
fn set_up(driver: &mut ScenarioDriver, owner: usize) -> Result<u64, Violation> {
    driver.open_led_by(L)?;
    let incarnation = driver.create(L, "orders", &[owner])?;
    driver.until_current(owner)?;
    driver.produce_all(owner, "orders", 20)?;
    driver.world.run_for(SECOND)?;
    Ok(incarnation)
}

/// A partition moves from `n1` to `n3`, whose disk then fails. An operator copies the old data from
/// `n1` to `n2`. The metadata says that this copy is obsolete, but a stamp from another volume must
/// be quarantined regardless.
pub(super) fn rescued_copy(driver: &mut ScenarioDriver) -> Verdict {
    let incarnation = set_up(driver, R)?;
    driver.power_cut(R);
    driver.move_partition(L, &orders(incarnation), Some(R), M)?;
    driver.tell("n1 is down; n3 has copied its partition of 20 records and owns it");
    driver.world.run_for(SECOND)?;
    driver.power_cut(M);
    driver.world.lose_topics(M);
    driver.power_cut(L);
    driver.world.move_copies(R, L);
    driver.tell("n3's disk is lost with its copy; an operator puts n1's old copy on n2");
    driver.world.start(L)?;
    driver.world.start(M)?;
    driver.world.run_until_serving()?;
    driver.world.run_for(5 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// A normal move follows a forced one. The current copy is longer than the first owner's, but has
/// different records.
pub(super) fn forced_before(driver: &mut ScenarioDriver) -> Verdict {
    let incarnation = set_up(driver, R)?;
    driver.power_cut(R);
    driver.tell(
        "n1 is down for a long time; its partition is reassigned to n3 by force, without its \
         records",
    );
    driver.move_partition(L, &orders(incarnation), None, M)?;
    driver.until_current(M)?;
    driver.produce_all(M, "orders", 30)?;
    driver.move_partition(L, &orders(incarnation), Some(M), L)?;
    driver.tell("n3 accepts 30 other records and moves the partition to n2 normally");
    driver.world.start(R)?;
    driver.until_current(R)?;
    driver.world.run_for(5 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// The old owner accepts records after the copy and before the move completes. Its copy is longer
/// than the new owner reported, so it must be kept.
pub(super) fn grown_copy(driver: &mut ScenarioDriver) -> Verdict {
    let incarnation = set_up(driver, R)?;
    let place = orders(incarnation);
    let moving = driver.begin_move(L, &place, M)?;
    driver.until_current(M)?;
    let length = driver.world.copy_partition(&place, R, M)?;
    driver.produce_all(R, "orders", 10)?;
    driver.tell(format!("n3 has copied {length} records; n1, still the owner, accepts 10 more"));
    driver.complete_move(L, &place, moving, length, false)?;
    driver.tell(format!("n3 owns the partition with the {length} records that it reported"));
    driver.world.run_for(5 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// A move's target has a copy whose placement is not in force yet. Another node still owns the
/// partition and has the same number of records.
pub(super) fn copy_ahead(driver: &mut ScenarioDriver) -> Verdict {
    let incarnation = set_up(driver, M)?;
    let place = orders(incarnation);
    driver.move_partition(L, &place, Some(M), L)?;
    driver.world.run_for(4 * SECOND)?;
    let moving = driver.begin_move(L, &place, R)?;
    driver.until_current(R)?;
    let length = driver.world.copy_partition(&place, L, R)?;
    driver.tell(format!(
        "n2 owns the partition; n1 has copied its {length} records, but the move is not \
         complete"
    ));
    driver.world.run_for(5 * SECOND)?;
    driver.complete_move(L, &place, moving, length, false)?;
    driver.tell("the move is completed: n1 owns the partition");
    driver.world.run_for(5 * SECOND)?;
    driver.finish(3 * SECOND)
}

/// Power is lost right after the first records of a new topic were acknowledged. The directory, its
/// stamp and its name were durable before the first of them.
pub(super) fn fresh_copy(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(L)?;
    driver.create_orders(L, R, 5)?;
    driver.tell("orders is created, and n1 has acknowledged its first 5 records");
    driver.power_cut(R);
    driver.world.run_for(SECOND)?;
    driver.world.start(R)?;
    driver.until_current(R)?;
    driver.finish(3 * SECOND)
}

/// A leader is queried while its state is at the last checkpoint. It may respond only from a state
/// that covers everything committed before the query.
pub(super) fn replaying_responder(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    driver.no_more_checkpoints();
    driver.world.crash(M, false);
    driver.world.start(M)?;
    driver.world.run_until_serving()?;
    driver.lead(L)?;
    driver.create(L, "orders", &[R])?;
    for node in [R, M] {
        driver.until_current(node)?;
    }
    driver.power_cut(M);
    driver.world.start(M)?;
    driver.world.stall_lane(M, Lane::Apply);
    driver.until("n3 is running", 3 * SECOND, |world| world.is_connected(M, L))?;
    driver.world.run_for(SECOND)?;
    driver.lead_if_possible(M)?;
    driver.until("n3 leads", 5 * SECOND, |world| world.leader() == Some(M))?;
    driver.until("n1 knows it", 5 * SECOND, |world| {
        world.status(R).is_some_and(|status| status.leader == Some(world.member(M)))
    })?;
    driver.tell_of(M, "is the leader but has not applied its log yet");
    ask_about_orders(driver, 1)?;
    driver.world.free_lane(M, Lane::Apply);
    driver.until_current(M)?;
    if !ask_about_orders(driver, 2)? {
        return Err(off_plot("the leader does not respond, although it has applied its log"));
    }
    driver.finish(SECOND)
}

/// Asks the leader through R whether `orders` is deleted. Returns `true` if it responded.
fn ask_about_orders(driver: &mut ScenarioDriver, nonce: u64) -> Result<bool, Violation> {
    let view = driver.world.view(R).ok_or_else(|| off_plot("n1 is down"))?;
    let topic = view.topic("orders").ok().and_then(|at| at.value);
    let topic = topic.ok_or_else(|| off_plot("n1 does not know orders"))?;
    let question = Question {
        cluster: topic.stamp.cluster,
        epoch: topic.stamp.epoch,
        asker: driver.world.member(R),
        nonce,
        claim: Claim::Gone(topic.stamp),
    };
    let question = question.encode().map_err(|e| off_plot(e.to_string()))?;
    let floor = driver.world.committed_index();
    match driver.world.ask(R, Call::Confirm { question }, 2 * SECOND)? {
        Some(Outcome::Confirmed(answer)) if answer.index < floor => Err(Violation::new(
            "reads",
            format!(
                "the leader answers a query from its state at {}, although {floor} was \
                 committed before the query",
                answer.index
            ),
        )),
        Some(Outcome::Confirmed(answer)) => {
            driver.tell(format!("the leader responds from its state at {}", answer.index));
            Ok(true)
        }
        _ => {
            driver.tell("the leader does not respond");
            Ok(false)
        }
    }
}
