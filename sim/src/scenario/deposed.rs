//! The broker's losses on a stale leader, which is cut off and has not noticed that it was deposed.
//!
//! Its metadata misses later entries but never reverts. It can therefore lose data only by acting on
//! something that those entries have replaced.

use super::broker_losses::{L, M, R, linked_topics, reattach};
use super::confirmations::{depose, join};
use super::driver::{SECOND, ScenarioDriver, off_plot};
use crate::check::{Verdict, Violation};
use crate::world::clocks::TRUE_RATE;

/// Makes R a stale leader, and returns its successor.
fn make_stale(driver: &mut ScenarioDriver) -> Result<usize, Violation> {
    driver.lead(R)?;
    driver.world.run_for(SECOND)?;
    depose(driver, &[R])
}

/// Reconnects R, which must still consider itself the leader.
fn reconnect(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.run_for(2 * SECOND)?;
    if driver.world.status(R).and_then(|status| status.leader) != Some(driver.world.member(R)) {
        return Err(off_plot("n1 has already stepped down"));
    }
    driver.tell_of(R, "still believes that it is the leader; it reconnects and catches up");
    driver.world.clock_at(R, TRUE_RATE);
    join(driver, &[R]);
    driver.until_current(R)
}

/// The stale leader misses a reattachment and keeps accepting records. When it catches up, it
/// starts the new cursor at the tail, after those records.
pub(super) fn stale_cursor(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    let old = linked_topics(driver)?;
    let leader = make_stale(driver)?;
    driver.detach(leader, "retry")?;
    let new = driver.attach(leader, "retry", "orders", 20 * SECOND)?;
    driver.tell(format!("the majority reattaches retry: attachment {new} replaces {old}"));
    // A connected node would start the new cursor in this time.
    driver.world.run_for(SECOND)?;
    driver.produce_all(R, "orders", 60)?;
    driver.tell_of(R, "acknowledges 60 records for orders, to be copied to retry after 20 s");
    reconnect(driver)?;
    driver.finish(25 * SECOND)
}

/// The stale leader queues records only for topics that it knows, so it discards none.
pub(super) fn discarded_records(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    driver.create(L, "orders", &[L])?;
    let leader = make_stale(driver)?;
    driver.create(leader, "later", &[M])?;
    driver.produce_all(R, "orders", 20)?;
    driver.tell_of(R, "acknowledges 20 records for orders and queues them for n2");
    let accepted = driver.produce(R, "later", 20)?;
    driver.tell_of(R, format!("accepts {accepted} of 20 records for a topic that it has missed"));
    reconnect(driver)?;
    driver.finish(5 * SECOND)
}

/// The stale leader is elected again. It has not restarted, so it still knows the attachment of its
/// cursor.
pub(super) fn fresh_leader(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    let old = linked_topics(driver)?;
    reattach(driver, old)?;
    let leader = make_stale(driver)?;
    driver.create(leader, "later", &[M])?;
    reconnect(driver)?;
    driver.lead(R)?;
    driver.tell_of(R, "is elected again");
    driver.finish(25 * SECOND)
}
