//! The broker's losses with a stale leader, which is cut off and has not noticed that it was deposed.
//!
//! It cannot pass a read barrier, so it answers no query. It can still replicate committed entries
//! that later ones have reversed. Only a move is reversible: a deletion or detachment is final.
//!
//! Each scenario takes the initial `leader`, and cuts off L. Another leader than L gives the control
//! run with an isolated follower.

use super::broker_losses::{L, M, R};
use super::confirmations::depose;
use super::driver::{SECOND, ScenarioDriver, off_plot};
use super::variants::orders;
use crate::check::{Verdict, Violation};
use crate::world::World;
use crate::world::clocks::TRUE_RATE;

/// Cuts off L unless the run has no fault, and returns the majority's leader.
fn cut_off(driver: &mut ScenarioDriver, leader: usize) -> Result<usize, Violation> {
    driver.until_current(L)?;
    if driver.has_fault { depose(driver, &[L]) } else { Ok(leader) }
}

/// Reconnects L, which must not have stepped down if it was the leader.
fn reconnect(driver: &mut ScenarioDriver, leader: usize) -> Verdict {
    driver.world.run_for(SECOND)?;
    let believed = driver.world.status(L).and_then(|n2| n2.leader);
    if leader == L && believed != Some(driver.world.member(L)) {
        return Err(off_plot("n2 has already stepped down"));
    }
    driver.tell_of(L, "still believes that it is the leader; it reconnects and catches up");
    driver.world.clock_at(L, TRUE_RATE);
    driver.world.heal_everything()?;
    driver.until_current(L)
}

/// A partition moves away from R and back while R is unreachable. The stale leader then sends R
/// only the first move, and R removes the last copy.
pub(super) fn orphan_sweep(driver: &mut ScenarioDriver, leader: usize) -> Verdict {
    driver.replace_nodes(&["n1", "n2", "n3", "n4", "n5"]);
    driver.open_led_by(leader)?;
    let place = orders(driver.create_orders(leader, R, 20)?);
    let away = driver.begin_move(leader, &place, M)?;
    driver.until_current(M)?;
    let length = driver.world.copy_partition(&place, R, M)?;
    driver.world.isolate(R);
    driver.complete_move(leader, &place, away, length, false)?;
    driver.tell_of(R, "is unreachable, and misses that its 20 records of orders have moved to n3");
    let moved = driver.world.committed_index();
    driver.world.run_for(SECOND)?;
    let next = cut_off(driver, leader)?;
    driver.until_current(next)?;
    let back = driver.begin_move(next, &place, R)?;
    driver.complete_move(next, &place, back, length, false)?;
    driver.tell("the majority moves orders back to n1, whose copy is still complete");
    // Cuts are counted, and deposing L has added a second one.
    for (from, to) in [(R, L), (L, R)].repeat(1 + usize::from(driver.has_fault)) {
        driver.world.mend(from, to);
    }
    let knows = |world: &World| world.status(R).is_some_and(|n1| n1.applied.last.index >= moved);
    if driver.world.run_until_true(knows, driver.world.now() + 8 * SECOND)? {
        driver
            .tell_of(R, "reaches only n2, accepts it as the leader, and learns of the first move");
    } else if leader == L {
        return Err(off_plot("n1 has not learned of the first move from n2"));
    }
    driver.world.sweep_now(R)?;
    reconnect(driver, leader)?;
    driver.finish(5 * SECOND)
}

/// Cuts off L while it runs a cursor and accepts records, and then reconnects it.
fn cut_off_with_cursor(driver: &mut ScenarioDriver, leader: usize) -> Verdict {
    driver.open_led_by(leader)?;
    driver.create(L, "orders", &[L])?;
    driver.create(L, "retry", &[L])?;
    let link = driver.attach(L, "retry", "orders", 20 * SECOND)?;
    driver.until("the cursor runs", SECOND, |world| world.has_cursor(L, "retry", link))?;
    let next = cut_off(driver, leader)?;
    driver.create(next, "later", &[M])?;
    driver.produce_all(L, "orders", 60)?;
    driver.tell_of(L, "acknowledges 60 records for orders, to be copied to retry after 20 s");
    reconnect(driver, leader)
}

/// The stale leader's metadata is never older than its cursor, so it keeps the cursor.
pub(super) fn stale_cursor(driver: &mut ScenarioDriver, leader: usize) -> Verdict {
    cut_off_with_cursor(driver, leader)?;
    driver.finish(25 * SECOND)
}

/// The stale leader queues records only for topics that it knows, so it discards none.
pub(super) fn discarded_records(driver: &mut ScenarioDriver, leader: usize) -> Verdict {
    driver.open_led_by(leader)?;
    driver.create(L, "orders", &[R])?;
    let next = cut_off(driver, leader)?;
    driver.create(next, "later", &[M])?;
    driver.produce_all(L, "orders", 20)?;
    driver.tell_of(L, "acknowledges 20 records for orders and queues them for n1");
    let accepted = driver.produce(L, "later", 20)?;
    driver.tell_of(L, format!("accepts {accepted} of 20 records for a topic that it has missed"));
    reconnect(driver, leader)?;
    driver.finish(5 * SECOND)
}

/// The stale leader is elected again. It has not restarted, so it still knows the attachment of its
/// cursor.
pub(super) fn fresh_leader(driver: &mut ScenarioDriver, leader: usize) -> Verdict {
    cut_off_with_cursor(driver, leader)?;
    driver.lead(L)?;
    driver.tell_of(L, "is elected again");
    driver.finish(25 * SECOND)
}
