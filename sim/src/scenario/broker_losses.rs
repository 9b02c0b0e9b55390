//! The four data losses of a real broker.
//!
//! In each, a [`Rollback`] restarts a node with metadata that is older than its data. After a power
//! failure its log is intact, but it does not know yet which later entries are committed. In the
//! first three, the node then receives heartbeats while its replies are lost, so it believes that
//! it is up to date although it learns nothing.

use super::driver::{MILLI, SECOND, ScenarioDriver, off_plot};
use super::rollback::{Rollback, applied_index};
use crate::check::{Verdict, Violation};
use holdfast_consensus::Micros;
use holdfast_consensus::job::Lane;

/// The node that restarts.
pub(super) const R: usize = 0;
/// The initial leader.
pub(super) const L: usize = 1;
/// The third node.
pub(super) const M: usize = 2;

/// Formats a number of records.
fn count(records: u64) -> String {
    match records {
        1 => "1 record".to_owned(),
        some => format!("{some} records"),
    }
}

/// Starts the cluster with one topic, and prepares the rollback.
fn set_up(driver: &mut ScenarioDriver, rollback: Rollback) -> Verdict {
    rollback.open(driver)?;
    driver.create(L, "audit", &[L])?;
    rollback.prepare(driver)
}

/// Creates `orders` and its child `retry` on R, and returns their attachment.
pub(super) fn linked_topics(driver: &mut ScenarioDriver) -> Result<u64, Violation> {
    driver.create(L, "orders", &[R])?;
    driver.create(L, "retry", &[R])?;
    driver.attach(L, "retry", "orders", 20 * SECOND)
}

/// Replaces the attachment, and appends 60 records that `retry` must receive. Returns the time at
/// which R learned of the new attachment.
fn reattach(driver: &mut ScenarioDriver, dead: u64) -> Result<Micros, Violation> {
    driver.detach(L, "retry")?;
    let live = driver.attach(L, "retry", "orders", 20 * SECOND)?;
    driver.until_current(R)?;
    driver.tell(format!(
        "retry is detached from orders and reattached: attachment {live} replaces {dead}"
    ));
    let attached = driver.world.now();
    driver.until("the cursor runs", SECOND, |world| world.has_cursor(R, "retry", live))?;
    let records = driver.produce_all(R, "orders", 60)?;
    driver.tell(format!(
        "n1 acknowledges {} for orders, to be copied to retry after 20 s",
        count(records)
    ));
    Ok(attached)
}

/// Restarts R without checkpoints, so that its next crash reverts its store to the current state.
/// Makes L the leader.
pub(super) fn freeze_checkpoint(driver: &mut ScenarioDriver) -> Verdict {
    driver.until_current(R)?;
    driver.world.run_for(2 * SECOND)?;
    driver.no_more_checkpoints();
    driver.world.crash(R, false);
    driver.world.start(R)?;
    driver.world.run_until_serving()?;
    driver.lead(L)?;
    driver.until_current(R)?;
    // Let the idle cluster's watermark become durable. No later watermark will.
    driver.world.run_for(3 * SECOND)?;
    let applied = applied_index(driver);
    driver.tell_of(
        R,
        format!("has applied index {applied}, and will not checkpoint any later metadata"),
    );
    Ok(())
}

/// Commits more entries under a new leader while R is down, so that R's log lags.
pub(super) fn advance_cluster(driver: &mut ScenarioDriver) -> Verdict {
    driver.create(L, "later", &[M])?;
    driver.lead(M)?;
    driver.create(M, "latest", &[M])?;
    driver.tell_of(M, "takes over as the leader, and the cluster commits more entries");
    driver.world.run_for(500 * MILLI)
}

/// Stops R with the fault, restarts it after the cluster has advanced, and later lets it catch up.
fn restart_stale(driver: &mut ScenarioDriver, rollback: Rollback) -> Verdict {
    rollback.strike(driver, false)?;
    advance_cluster(driver)?;
    let is_unheard = rollback == Rollback::PowerFailure;
    if is_unheard {
        driver.start_unheard(R, M)?;
    } else {
        // R knows which entries are committed, so only a stalled replay keeps it stale.
        rollback.restart(driver)?;
        driver.world.stall_lane(R, Lane::Apply);
    }
    let (applied, committed) = (applied_index(driver), driver.world.committed_index().0);
    let why = if is_unheard { "its outgoing messages are lost" } else { "its replay stalls" };
    driver.tell_of(
        R,
        format!(
            "restarts with metadata from index {applied}, but the cluster is at index \
             {committed}; {why}"
        ),
    );
    driver.world.run_for(3 * SECOND)?;
    if is_unheard {
        driver.tell_of(R, "can reach the leader again and starts to catch up");
        driver.hear(R);
    } else {
        driver.tell_of(R, "continues to replay its log");
        driver.world.free_lane(R, Lane::Apply);
    }
    driver.until_current(R)
}

/// A topic is created after the last checkpoint and receives data. The node restarts, and its first
/// sweep finds the directory of a topic that its stale state lacks.
pub(super) fn orphan_sweep(driver: &mut ScenarioDriver, rollback: Rollback) -> Verdict {
    set_up(driver, rollback)?;
    let incarnation = driver.create(L, "orders", &[R])?;
    driver.until_current(R)?;
    driver
        .tell(format!("topic orders is created at index {incarnation}, and n1 owns its partition"));
    let records = driver.produce_all(R, "orders", 20)?;
    driver.tell(format!("n1 acknowledges {} for orders and stores the only copy", count(records)));
    restart_stale(driver, rollback)?;
    driver.finish(5 * SECOND)
}

/// A child is reattached after the last checkpoint. The stale state has the old attachment, which
/// does not match the cursor file. The broker resets the cursor to the tail.
pub(super) fn stale_cursor(driver: &mut ScenarioDriver, rollback: Rollback) -> Verdict {
    rollback.open(driver)?;
    let dead = linked_topics(driver)?;
    rollback.prepare(driver)?;
    let attached = reattach(driver, dead)?;
    if driver.world.now() > attached + 900 * MILLI {
        return Err(off_plot("the power must fail before the watermark is durable"));
    }
    restart_stale(driver, rollback)?;
    driver.finish(25 * SECOND)
}

/// A node accepts records for an unreachable owner, in a topic created after the last checkpoint.
/// After a restart, its dispatcher considers the topic deleted and discards them.
pub(super) fn discarded_records(driver: &mut ScenarioDriver, rollback: Rollback) -> Verdict {
    set_up(driver, rollback)?;
    driver.world.cut(R, L);
    let incarnation = driver.create(L, "orders", &[L])?;
    driver.until_current(R)?;
    driver
        .tell(format!("topic orders is created at index {incarnation}, and n2 owns its partition"));
    let records = driver.produce_all(R, "orders", 20)?;
    driver.tell(format!("n1 acknowledges {} for orders and queues them for n2", count(records)));
    restart_stale(driver, rollback)?;
    driver.finish(5 * SECOND)
}

/// Two of three nodes stop. The first to restart has a complete log and wins the election, although
/// its state has reverted. The third node is slow, so the new term commits nothing yet.
pub(super) fn fresh_leader(driver: &mut ScenarioDriver, rollback: Rollback) -> Verdict {
    rollback.open(driver)?;
    let dead = linked_topics(driver)?;
    rollback.prepare(driver)?;
    // M misses the next entries, so it cannot win against R.
    driver.world.isolate(M);
    reattach(driver, dead)?;
    rollback.strike(driver, true)?;
    driver.power_cut(L);
    driver.world.rejoin(M);
    driver.world.run_for(300 * MILLI)?;
    rollback.restart(driver)?;
    driver.tell_of(R, "restarts with stale metadata and a complete log");
    driver.until("n1 leads", 10 * SECOND, |world| world.leader() == Some(R))?;
    driver.world.stall_lane(M, Lane::Log);
    let (term, applied) = driver
        .world
        .status(R)
        .map_or((0, 0), |status| (status.hard.term.0, status.applied.last.index.0));
    let committed = driver.world.committed_index().0;
    driver.tell_of(
        R,
        format!(
            "wins term {term} with metadata from index {applied}, although index {committed} \
             is committed; n3's disk stalls, so nothing commits"
        ),
    );
    driver.world.run_for(SECOND)?;
    driver.tell("n3's disk recovers, and n2 restarts");
    driver.world.free_lane(M, Lane::Log);
    driver.world.start(L)?;
    driver.until_current(R)?;
    driver.finish(25 * SECOND)
}
