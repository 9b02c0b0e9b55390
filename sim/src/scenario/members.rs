//! Membership changes under load, with crashes, and with logs that have lost their configuration
//! entries.

use super::corruption::corrupt_entries;
use super::driver::{MILLI, SECOND, ScenarioDriver, off_plot};
use super::stress::{put, write};
use crate::check::{Verdict, Violation};
use crate::world::World;
use holdfast_consensus::Body;
use holdfast_consensus::job::Call;

const FIVE: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

/// Bootstraps a cluster on one machine. The others wait to join.
fn alone(driver: &mut ScenarioDriver) -> Verdict {
    driver.replace_nodes(&FIVE);
    driver.world.keep_spare(4);
    // Use one large segment, so that no later segment repeats the configuration.
    driver.world.set_segments(1 << 20);
    driver.open()?;
    write(driver, 0, 3).map(drop)
}

/// Changes the voters to these machines. With `load`, clients write and a node crashes every
/// second.
fn become_members(driver: &mut ScenarioDriver, members: &[usize], load: bool) -> Verdict {
    let mut dead = None;
    for turn in 0..1_200 {
        if driver.world.ask_for_voters(members)? && dead.is_none() {
            driver.tell(format!("the members are {members:?}, counted from 0"));
            return Ok(());
        }
        if load {
            disturb(driver, turn, &mut dead)?;
        }
        driver.world.run_for(50 * MILLI)?;
    }
    let what = format!("the membership does not become {members:?}: {}", driver.world.who_stands());
    Err(Violation::new("progress", what))
}

/// Sends a write to a random node, and periodically crashes or restarts a node.
fn disturb(driver: &mut ScenarioDriver, turn: u64, dead: &mut Option<usize>) -> Verdict {
    let command = put(turn).encode(None).map_err(|e| off_plot(e.to_string()))?;
    let mut random_node = || usize::try_from(driver.world.draw(0, 5)).unwrap_or(0);
    let (node, victim) = (random_node(), random_node());
    driver.world.call(node, Call::Propose { command }, SECOND)?;
    match (turn % 20, *dead) {
        (5, None) if driver.world.is_running(victim) => {
            let power = driver.world.draw(0, 2) == 0;
            driver.world.crash(victim, power);
            *dead = Some(victim);
        }
        (12, Some(victim)) => {
            driver.world.start(victim)?;
            *dead = None;
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn grow_and_shrink(driver: &mut ScenarioDriver) -> Verdict {
    alone(driver)?;
    for members in [&[0, 1, 2][..], &[0, 1, 2, 3, 4], &[2, 3, 4], &[3]] {
        become_members(driver, members, true)?;
    }
    write(driver, 3, 10)?;
    driver.finish(2 * SECOND)
}

/// The intact part of the bootstrap node's log names no other member. Its store knows the peers
/// that can repair the rest.
pub(super) fn damage_after_growth(driver: &mut ScenarioDriver) -> Verdict {
    alone(driver)?;
    become_members(driver, &[0, 1, 2], false)?;
    driver.lead(1)?;
    driver.until_current(0)?;
    driver.world.run_for(2 * SECOND)?;
    let configures = |body: &Body| matches!(body, Body::Membership(_));
    let entries = driver.world.entries(0)?;
    let changes = entries.iter().filter(|entry| configures(&entry.body)).skip(1);
    let changes: Vec<u64> = changes.map(|entry| entry.id.index.0).collect();
    driver.power_cut(0);
    corrupt_entries(driver, 0, &changes)?;
    driver.world.start(0)?;
    if let Some(why) = driver.world.refused(0) {
        return Err(Violation::new(
            "restart",
            format!("two other members have the lost entries: {why}"),
        ));
    }
    driver.until_current(0)?;
    driver.finish(2 * SECOND)
}

/// The bootstrap node is wiped before it replicates any entry. One or both peers have already
/// joined its cluster, so they must not bootstrap another.
pub(super) fn founder_lost(driver: &mut ScenarioDriver) -> Verdict {
    let adopters = if driver.world.draw(0, 2) == 0 { 1 } else { 2 };
    driver.world.start_all();
    let adopted = |world: &World| (1..3).filter(|node| world.status(*node).is_some()).count();
    if !driver.world.run_until_true(|world| adopted(world) >= adopters, 5 * SECOND)? {
        return Err(off_plot("no node joins the bootstrap node"));
    }
    driver.world.wipe(0);
    driver
        .tell_of(0, format!("is lost, and {adopters} of the other nodes have joined its cluster"));
    become_members(driver, &[1, 2], false)?;
    become_members(driver, &[0, 1, 2], false)?;
    write(driver, 1, 3)?;
    driver.finish(2 * SECOND)
}

/// Two nodes commit entries that the third never receives. One of the two is then rolled back
/// within the same term. With the third, it would form a majority that lacks those entries.
fn rolled_back(driver: &mut ScenarioDriver, victim: usize) -> Verdict {
    driver.open_led_by(0)?;
    write(driver, 0, 3)?;
    driver.until_current(2)?;
    driver.world.back_up(victim);
    driver.world.isolate(2);
    write(driver, 0, 10)?;
    driver.world.run_for(200 * MILLI)?;
    driver.world.roll_back(victim)?;
    driver.tell_of(victim, "starts from its backup and is fenced");
    let intact = 1 - victim;
    driver.power_cut(intact);
    driver.world.rejoin(2);
    driver.world.run_for(3 * SECOND)?;
    driver.world.start(intact)?;
    driver.world.wipe(victim);
    become_members(driver, &[intact, 2], false)?;
    become_members(driver, &[0, 1, 2], false)?;
    driver.finish(2 * SECOND)
}

pub(super) fn leader_from_backup(driver: &mut ScenarioDriver) -> Verdict {
    rolled_back(driver, 0)
}

pub(super) fn follower_from_backup(driver: &mut ScenarioDriver) -> Verdict {
    rolled_back(driver, 1)
}

pub(super) fn moved(driver: &mut ScenarioDriver) -> Verdict {
    driver.open()?;
    for node in 0..3 {
        driver.lead(node)?;
        write(driver, node, 5)?;
        driver.world.move_directory(node);
        driver.world.start(node)?;
        driver.world.run_until_serving()?;
    }
    driver.finish(SECOND)
}
