//! A follower catches up over a link that loses nothing. The seed chooses its bandwidth and latency.

use super::driver::{MILLI, SECOND, ScenarioDriver, off_plot};
use crate::check::efficiency::PROPERTY;
use crate::check::{Verdict, Violation};
use crate::profile::Limits;
use holdfast_fsm::Command;

const LEADER: usize = 0;
const FOLLOWER: usize = 2;
const VALUES: u64 = 200;
const VALUE_BYTES: usize = 15_000;

pub(super) fn from_log(driver: &mut ScenarioDriver) -> Verdict {
    catch_up(driver, false)
}

pub(super) fn from_snapshot(driver: &mut ScenarioDriver) -> Verdict {
    driver.world.set_snapshots(VALUES * 3 / 4, 0);
    catch_up(driver, true)
}

fn catch_up(driver: &mut ScenarioDriver, needs_snapshot: bool) -> Verdict {
    driver.open_led_by(LEADER)?;
    driver.power_cut(FOLLOWER);
    driver.world.run_for(6 * SECOND)?;
    for key in 0..VALUES {
        let (key, value) = (key.to_string().into(), "v".repeat(VALUE_BYTES).into());
        driver.world.propose(LEADER, &Command::KvPut { key, value })?;
    }
    driver.world.run_for(SECOND)?;
    let leader =
        driver.world.status(LEADER).filter(|it| (it.first.0 > VALUES / 2) == needs_snapshot);
    let leader = leader.ok_or_else(|| off_plot("the leader has compacted the wrong entries"))?;
    // From 1 MB/s down to 16 kB/s.
    let (pace, latency) = (MILLI << driver.world.draw(0, 6), driver.world.draw(0, 60) * MILLI);
    driver.world.throttle(LEADER, FOLLOWER, pace, latency);
    driver.world.throttle(FOLLOWER, LEADER, pace, latency);
    driver.world.start(FOLLOWER)?;
    let (backlog, started) = (VALUES * VALUE_BYTES as u64, driver.world.now());
    // The leader takes another snapshot meanwhile, which the follower must not need too.
    driver.world.run_for(SECOND)?;
    for _ in 0..VALUES * 3 / 4 {
        driver.world.propose(LEADER, &Command::KvDelete { key: "none".into() })?;
    }
    let in_log = (leader.commit.0 - leader.snapshot.0) * VALUE_BYTES as u64;
    // The window for entries is small here, and each takes a round trip.
    let round_trips = 10 + in_log / Limits::USUAL.window_bytes as u64;
    let limit = backlog / 1024 * pace * 13 / 10 + round_trips * 2 * latency + SECOND;
    let has_arrived = driver.world.run_until_true(
        |it| it.status(FOLLOWER).is_some_and(|it| it.commit >= leader.commit),
        started + limit,
    )?;
    let (took, sent) = (driver.world.now() - started, driver.world.carried(LEADER, FOLLOWER));
    let result = format!(
        "at {pace} us per kilobyte and {latency} us of latency, {backlog} bytes take {sent} bytes and {took} of {limit} us"
    );
    if !has_arrived || sent > backlog * 12 / 10 {
        return Err(Violation::new(PROPERTY, result));
    }
    driver.tell(result);
    driver.finish(SECOND)
}
