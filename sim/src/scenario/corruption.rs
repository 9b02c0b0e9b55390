//! Corruption of synced data on one member, on a majority and on all members ("Protocol-Aware
//! Recovery for Consensus-Based Storage", FAST 2018). An entry with an intact copy is repaired
//! everywhere. An entry without one halts the cluster, and is never invented.

use super::driver::{SECOND, ScenarioDriver, off_plot};
use super::stress::{put, write};
use crate::check::{Verdict, Violation};
use crate::world::{World, corruption};
use holdfast_consensus::Index;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_log::inspect;

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;
const ALL: [usize; 3] = [A, B, C];

/// How long members may take to repair one another.
const TIMEOUT: u64 = 15 * SECOND;

/// Commits twenty writes and waits until every log's watermark covers them.
fn set_up(driver: &mut ScenarioDriver) -> Verdict {
    driver.open_led_by(A)?;
    write(driver, A, 20)?;
    driver.world.run_for(2 * SECOND)
}

/// Corrupts the entries at these indexes in a node's log.
pub(super) fn corrupt_entries(
    driver: &mut ScenarioDriver,
    node: usize,
    indexes: &[u64],
) -> Verdict {
    let unreadable = |e| off_plot(format!("cannot inspect the log: {e}"));
    let records = inspect::records(&driver.world.disk(node)).map_err(unreadable)?;
    let mut hit = Vec::new();
    for record in records {
        let record = record.map_err(unreadable)?;
        let entry = record.kind == "entry" || record.kind == "repair";
        if entry && record.ok && indexes.contains(&record.index.0) {
            hit.push((record.file, record.offset + record.len - 9));
        }
    }
    if hit.len() < indexes.len() {
        return Err(off_plot(format!("{} of {} entries were found", hit.len(), indexes.len())));
    }
    for (file, offset) in hit {
        driver.world.flip(node, &file, offset, 3)?;
    }
    driver.tell_of(node, format!("has corrupt log entries at {indexes:?}"));
    Ok(())
}

/// Corrupts an entry and the side index record that identifies it.
fn corrupt_identity(driver: &mut ScenarioDriver, node: usize, index: u64) -> Verdict {
    let unreadable = |e| off_plot(format!("cannot inspect the log: {e}"));
    let all = corruption::identities(&driver.world.disk(node)).map_err(unreadable)?;
    let (_, both) = all
        .into_iter()
        .find(|(at, _)| *at == index)
        .ok_or_else(|| off_plot(format!("entry {index} was not found")))?;
    for (file, at) in both {
        driver.world.flip(node, &file, at, 3)?;
    }
    let report = inspect::verify(&driver.world.disk(node)).map_err(unreadable)?;
    if !report.corrupt.iter().any(|entry| entry.index.0 == index && entry.term.is_none()) {
        return Err(off_plot(format!("entry {index} can still be identified: {report:?}")));
    }
    driver.tell_of(node, format!("has lost entry {index} and the metadata that identifies it"));
    Ok(())
}

/// Corrupts both copies of the newest segment's header, so that recovery cannot place its records.
fn corrupt_headers(driver: &mut ScenarioDriver, node: usize) -> Verdict {
    let files = driver.world.disk(node).files();
    let newest = files.into_keys().rfind(|path| path.starts_with("log/0"));
    let newest = newest.ok_or_else(|| off_plot("there is no segment"))?;
    for offset in [48, 4096 + 48] {
        driver.world.flip(node, &newest, offset, 3)?;
    }
    driver.tell_of(node, "has lost the header of its newest segment");
    Ok(())
}

fn all_down(driver: &mut ScenarioDriver) {
    for node in ALL {
        driver.power_cut(node);
    }
}

/// Requires that every running member is repaired and serves clients.
fn require_repaired(driver: &mut ScenarioDriver) -> Verdict {
    let limit = driver.world.now() + TIMEOUT;
    let is_intact = |world: &World| {
        let is_intact = |node: usize| match world.status(node) {
            Some(status) => status.damaged.is_none(),
            None => world.is_kept_down(node),
        };
        world.is_serving() && ALL.into_iter().all(is_intact)
    };
    match driver.world.run_until_true(is_intact, limit)? {
        true => {
            driver.tell("every member is repaired and serves clients");
            Ok(())
        }
        false => Err(Violation::new(
            "progress",
            format!(
                "not repaired within {} s, although every entry is intact on some member",
                TIMEOUT / SECOND
            ),
        )),
    }
}

/// Requires that no node leads, accepts a write or serves a read.
fn require_halted(driver: &mut ScenarioDriver) -> Result<String, Violation> {
    driver.world.run_for(TIMEOUT)?;
    let wrong = |what: String| Violation::new("serves-what-is-lost", what);
    if let Some(leader) = driver.world.leader() {
        return Err(wrong(format!("n{} leads", leader + 1)));
    }
    let mut reasons = Vec::new();
    for node in ALL {
        let command = put(99).encode(None).map_err(|e| off_plot(e.to_string()))?;
        let write = driver.world.ask(node, Call::Propose { command }, SECOND)?;
        if matches!(write, Some(Outcome::Committed { .. })) {
            return Err(wrong(format!("n{} accepts a write: {write:?}", node + 1)));
        }
        let read = driver.world.ask(node, Call::Barrier, SECOND)?;
        if matches!(read, Some(Outcome::Ready { .. })) {
            return Err(wrong(format!("n{} serves a read: {read:?}", node + 1)));
        }
        let why = match driver.world.status(node) {
            Some(status) => {
                status.not_ready.ok_or_else(|| wrong("it reports that it is ready".into()))?
            }
            None => "is down".to_owned(),
        };
        driver.tell_of(node, why.clone());
        reasons.push(why);
    }
    reasons.into_iter().next().ok_or_else(|| off_plot("no node is running"))
}

/// One member starts with three corrupt entries, and its peers repair them.
pub(super) fn one(driver: &mut ScenarioDriver) -> Verdict {
    set_up(driver)?;
    driver.power_cut(B);
    corrupt_entries(driver, B, &[5, 9, 14])?;
    driver.world.start(B)?;
    require_repaired(driver)?;
    write(driver, B, 5)?;
    driver.finish(SECOND)
}

/// Two members have the same corrupt entries, which are intact on the third. Then two members have
/// different ones.
pub(super) fn majority(driver: &mut ScenarioDriver) -> Verdict {
    set_up(driver)?;
    all_down(driver);
    corrupt_entries(driver, B, &[5, 9])?;
    corrupt_entries(driver, C, &[5, 9])?;
    driver.world.start_all();
    require_repaired(driver)?;
    write(driver, A, 5)?;
    driver.world.run_for(2 * SECOND)?;
    all_down(driver);
    corrupt_entries(driver, A, &[6, 12])?;
    corrupt_entries(driver, C, &[7, 11])?;
    driver.world.start_all();
    require_repaired(driver)?;
    write(driver, C, 5)?;
    driver.finish(SECOND)
}

/// Every log is corrupt somewhere, but each entry is intact on two members. No member may campaign,
/// so repair must work without a leader.
pub(super) fn disjoint(driver: &mut ScenarioDriver) -> Verdict {
    set_up(driver)?;
    all_down(driver);
    for node in ALL {
        let mine: Vec<u64> = (3..=20).filter(|index| index % 3 == node as u64).collect();
        corrupt_entries(driver, node, &mine)?;
    }
    driver.world.start_all();
    require_repaired(driver)?;
    write(driver, B, 5)?;
    driver.finish(SECOND)
}

/// Two members each lose an entry and its identity, and the third log is too short to win an
/// election. The peers must repair both without a leader. Then the leader fails permanently, and
/// one survivor is corrupted again.
pub(super) fn unknown(driver: &mut ScenarioDriver) -> Verdict {
    set_up(driver)?;
    driver.world.isolate(C);
    write(driver, A, 5)?;
    driver.tell("n3 is cut off while the others write 5 entries");
    driver.world.run_for(2 * SECOND)?;
    all_down(driver);
    corrupt_identity(driver, A, 5)?;
    corrupt_identity(driver, B, 7)?;
    driver.world.rejoin(C);
    driver.world.start_all();
    require_repaired(driver)?;
    driver.lead(A)?;
    driver.power_cut(C);
    write(driver, A, 5)?;
    driver.world.run_for(2 * SECOND)?;
    all_down(driver);
    corrupt_identity(driver, B, 9)?;
    driver.tell("n1 is down permanently; n3 lacks the latest entries of the other two");
    driver.world.start(B)?;
    driver.world.start(C)?;
    require_repaired(driver)?;
    write(driver, C, 5)?;
    driver.finish(SECOND)
}

/// A member's only configuration entry is corrupt, so it knows no peer to ask. One peer is
/// permanently down, and the other has a shorter log.
pub(super) fn configuration(driver: &mut ScenarioDriver) -> Verdict {
    set_up(driver)?;
    driver.world.isolate(C);
    write(driver, A, 5)?;
    driver.world.run_for(2 * SECOND)?;
    all_down(driver);
    corrupt_entries(driver, B, &[1])?;
    driver.world.rejoin(C);
    driver.tell("n1 is down permanently; n3 lacks the latest entries of the other two");
    driver.world.start(B)?;
    driver.world.start(C)?;
    require_repaired(driver)?;
    write(driver, C, 5)?;
    driver.finish(SECOND)
}

/// An acknowledged entry is corrupt on every member. The cluster must halt and report why.
pub(super) fn everywhere(driver: &mut ScenarioDriver) -> Verdict {
    set_up(driver)?;
    all_down(driver);
    for node in ALL {
        corrupt_entries(driver, node, &[7])?;
    }
    driver.world.start_all();
    let why = require_halted(driver)?;
    driver.end_halted(why);
    Ok(())
}

/// Two of three members are fenced, so the third has no quorum.
pub(super) fn fenced_majority(driver: &mut ScenarioDriver) -> Verdict {
    set_up(driver)?;
    all_down(driver);
    corrupt_headers(driver, A)?;
    corrupt_headers(driver, B)?;
    driver.world.start_all();
    let why = require_halted(driver)?;
    driver.end_halted(why);
    Ok(())
}

/// Entries in a sealed segment of a running member are corrupted, and never read. Only a scrub
/// finds them and triggers their repair. It then continues and finds later corruption.
pub(super) fn scrub(driver: &mut ScenarioDriver) -> Verdict {
    set_up(driver)?;
    write(driver, A, 20)?;
    // A restart evicts the old entries from the cache.
    driver.power_cut(B);
    driver.world.start(B)?;
    driver.world.run_until_serving()?;
    driver.world.run_for(SECOND)?;
    corrupt_entries(driver, B, &[5, 9])?;
    driver.world.run_for(30 * SECOND)?;
    require(driver, "scrub-off", |corrupt, status| {
        let seen = status.is_some_and(|s| s.damaged.is_some());
        corrupt == [Index(5), Index(9)] && !seen
    })?;
    driver.tell(
        "without scrubbing, the corruption goes unnoticed: two entries would be missing at \
         the next startup",
    );
    driver.world.scrub_every(SECOND / 10);
    require_scrub_repair(driver)?;
    driver.tell("scrubbing finds the corrupt entries, and they are repaired from peers");
    corrupt_entries(driver, B, &[7])?;
    require_scrub_repair(driver)?;
    driver.tell("scrubbing continues and finds the next corrupt entry");
    write(driver, B, 5)?;
    driver.finish(SECOND)
}

/// Checks a condition on the corrupt entries on B's disk and on B's own status.
fn require(
    driver: &ScenarioDriver,
    property: &'static str,
    is_expected: impl Fn(&[Index], Option<&ReplicaStatus>) -> bool,
) -> Verdict {
    let unreadable = |e| off_plot(format!("cannot inspect the log: {e}"));
    let report = inspect::verify(&driver.world.disk(B)).map_err(unreadable)?;
    let corrupt: Vec<Index> = report.corrupt.iter().map(|entry| entry.index).collect();
    let status = driver.world.status(B);
    if is_expected(&corrupt, status.as_ref()) {
        return Ok(());
    }
    let known = status.and_then(|status| status.damaged);
    Err(Violation::new(property, format!("missing on disk: {corrupt:?}; known: {known:?}")))
}

/// Requires that B detects its corrupt entries and repairs them.
fn require_scrub_repair(driver: &mut ScenarioDriver) -> Verdict {
    let limit = driver.world.now() + TIMEOUT;
    let notices = |world: &World| world.status(B).is_some_and(|s| s.damaged.is_some());
    if !driver.world.run_until_true(notices, limit)? {
        return require(driver, "scrub-on", |_, _| false);
    }
    require_repaired(driver)?;
    require(driver, "scrub-on", |corrupt, _| corrupt.is_empty())
}

/// The negative control of the scrub scenario: it expects a repair with scrubbing off, and must fail.
pub fn repair_without_scrub(driver: &mut ScenarioDriver) -> Verdict {
    set_up(driver)?;
    corrupt_entries(driver, B, &[5])?;
    require_scrub_repair(driver)
}
