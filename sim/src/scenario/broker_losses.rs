//! The four data losses of a real broker.
//!
//! In each, a node restarts with metadata that is older than its data. Its store is at its last
//! checkpoint. Its log is intact, but it does not know yet which later entries are committed. In
//! the first three, the node receives heartbeats while its replies are lost, so it believes that it
//! is up to date although it learns nothing.

use super::driver::{MILLI, SECOND, ScenarioDriver, off_plot};
use crate::check::Verdict;
use crate::trace::{What, figure};
use holdfast_consensus::job::Lane;

/// The node that comes back.
const R: usize = 0;
/// The node that leads.
const L: usize = 1;
/// The third.
const M: usize = 2;

/// Formats a number of records.
fn count(records: u64) -> String {
    match records {
        1 => "1 record".to_owned(),
        some => format!("{some} records"),
    }
}

/// Ends the setup with a power failure on R.
fn lose_power(driver: &mut ScenarioDriver) {
    driver.world.note(None, || What::life(figure::SETUP_DONE, "the setup is complete"));
    driver.power_cut(R);
}

/// Everybody runs and R owns what it is to own.
fn opening(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    driver.create(L, "audit", &[L])?;
    age(driver)
}

/// R is restarted so that its store is as of now after its next crash, and L leads.
pub(super) fn age(driver: &mut ScenarioDriver) -> Verdict {
    driver.until_current(R)?;
    driver.world.run_for(2 * SECOND)?;
    driver.no_more_checkpoints();
    driver.world.crash(R, false);
    driver.world.start(R)?;
    driver.world.run_until_serving()?;
    driver.lead(L)?;
    driver.until_current(R)?;
    // The watermark of the quiet cluster becomes durable; nothing behind it will.
    driver.world.run_for(3 * SECOND)?;
    let applied = driver.world.status(R).map_or(0, |status| status.applied.last.index.0);
    driver.tell_of(
        R,
        format!("has applied index {applied}, and will not checkpoint any later metadata"),
    );
    Ok(())
}

/// While R is down the others go on, under a new leader, so that R hears of more than it has.
pub(super) fn meanwhile(driver: &mut ScenarioDriver) -> Verdict {
    driver.create(L, "later", &[M])?;
    driver.lead(M)?;
    driver.create(M, "latest", &[M])?;
    driver.tell_of(M, "takes over as the leader, and the cluster commits more entries");
    driver.world.run_for(500 * MILLI)
}

/// R comes back, hears the leader and is not heard.
fn comes_back(driver: &mut ScenarioDriver) -> Verdict {
    driver.start_unheard(R, M)?;
    let applied = driver.world.status(R).map_or(0, |status| status.applied.last.index.0);
    let committed = driver.world.committed_index().0;
    driver.tell_of(
        R,
        format!(
            "restarts with metadata from index {applied}, but the cluster is at index \
             {committed}; its outgoing messages are lost"
        ),
    );
    driver.world.run_for(3 * SECOND)?;
    driver.tell_of(R, "can reach the leader again and starts to catch up");
    driver.hear(R);
    driver.until_current(R)
}

/// A topic is created behind the last checkpoint, its data are written, and the node restarts. The
/// sweep of the start finds a directory of a topic that the old state does not know.
pub(super) fn orphan_sweep(driver: &mut ScenarioDriver) -> Verdict {
    opening(driver)?;
    let incarnation = driver.create(L, "orders", &[R])?;
    driver.until_current(R)?;
    driver
        .tell(format!("topic orders is created at index {incarnation}, and n1 owns its partition"));
    let records = driver.produce_all(R, "orders", 20)?;
    driver.tell(format!("n1 acknowledges {} for orders and stores the only copy", count(records)));
    lose_power(driver);
    meanwhile(driver)?;
    comes_back(driver)?;
    driver.finish(5 * SECOND)
}

/// The child is attached anew behind the last checkpoint. The old state knows the old attachment,
/// finds the cursor's file to be of another, anchors at the tail and overwrites it.
pub(super) fn stale_cursor(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    driver.create(L, "orders", &[R])?;
    driver.create(L, "retry", &[R])?;
    let dead = driver.attach(L, "retry", "orders", 20 * SECOND)?;
    age(driver)?;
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
    if driver.world.now() > attached + 900 * MILLI {
        return Err(off_plot("the power must fail before the watermark is durable"));
    }
    lose_power(driver);
    meanwhile(driver)?;
    comes_back(driver)?;
    driver.finish(25 * SECOND)
}

/// Records of a topic that was created behind the last checkpoint are accepted for an owner that
/// cannot be reached. The dispatcher of the restarted node takes the topic for deleted and moves
/// its checkpoint past them.
pub(super) fn discarded_records(driver: &mut ScenarioDriver) -> Verdict {
    opening(driver)?;
    driver.world.cut(R, L);
    let incarnation = driver.create(L, "orders", &[L])?;
    driver.until_current(R)?;
    driver
        .tell(format!("topic orders is created at index {incarnation}, and n2 owns its partition"));
    let records = driver.produce_all(R, "orders", 20)?;
    driver.tell(format!("n1 acknowledges {} for orders and queues them for n2", count(records)));
    lose_power(driver);
    meanwhile(driver)?;
    comes_back(driver)?;
    driver.finish(5 * SECOND)
}

/// Two of three nodes lose their power. The one that comes back first has a whole log and wins the
/// election, while its state is still at the last checkpoint. The third answers slowly: nothing is
/// committed yet in the new term.
pub(super) fn fresh_leader(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    driver.create(L, "orders", &[R])?;
    driver.create(L, "retry", &[R])?;
    let dead = driver.attach(L, "retry", "orders", 20 * SECOND)?;
    age(driver)?;
    // M misses what follows: it cannot win against R.
    driver.world.isolate(M);
    driver.detach(L, "retry")?;
    let live = driver.attach(L, "retry", "orders", 20 * SECOND)?;
    driver.until_current(R)?;
    driver.tell(format!(
        "retry is detached from orders and reattached: attachment {live} replaces {dead}"
    ));
    driver.until("the cursor runs", SECOND, |world| world.has_cursor(R, "retry", live))?;
    let records = driver.produce_all(R, "orders", 60)?;
    driver.tell(format!(
        "n1 acknowledges {} for orders, to be copied to retry after 20 s",
        count(records)
    ));
    lose_power(driver);
    driver.power_cut(L);
    driver.world.rejoin(M);
    driver.world.run_for(300 * MILLI)?;
    driver.world.start(R)?;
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
