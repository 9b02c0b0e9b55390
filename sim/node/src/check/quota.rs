//! The quota is what the manual says on every member, it rejects growth exactly when the data has reached it, and a node stays within
//! the budget that the operator has set.

use super::ensure;
use super::quorum::{GROUPS, SAMPLE_EVERY, published, truth};
use crate::clients::bulk::VALUE_BYTES;
use crate::clients::operator::voters;
use crate::clients::request::Request;
use crate::storage::disks::Contents;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{SECOND, World};
use holdfast_consensus::Micros;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_fsm::snapshot::{Parser, Part};
use holdfast_fsm::{DiskUsage, View};
use holdfast_log::{Disk, DiskFile, Mode};

/// Each log takes this many segments of the budget.
const FIXED_SEGMENTS: u64 = 6;
/// What a row counts besides its key and its value.
const ROW_BYTES: u64 = 17;
/// The node rounds down at each step of its calculation.
const ROUNDING_BYTES: u64 = 64;
/// The leader counts the writes in flight as data, apart from this fraction of the quota.
const IN_FLIGHT_DIVISOR: u64 = 64;
/// A node measures its volume once a second.
pub(crate) const MEASURED_WITHIN: Micros = 2 * SECOND;
/// A budget may differ from the exact value by this fraction.
const BUDGET_STEP_DIVISOR: u64 = 64;
/// The cost of 256 bytes of state in two snapshots and in pages that are half empty.
const ASSUMED_COST: u64 = 528 + 512;

#[derive(Default)]
pub(crate) struct Quota {
    /// When a leader was last at its quota.
    reached_at: Option<Micros>,
    /// For each group, when a leader was last below its quota.
    below_at: [Micros; 2],
}

pub(super) fn usage(machine: &Machine, group: usize) -> Option<DiskUsage> {
    let node = machine.node()?;
    if group == 0 {
        node.view()?.disk_usage()
    } else {
        node.streams().running()?.view().disk_usage()
    }
}

/// The quota of a budget on a machine with this many groups, at this cost of the state.
fn specified(world: &World, budget: u64, groups: u64, cost: u64) -> u64 {
    let fixed = groups * FIXED_SEGMENTS * world.setup.segment_bytes;
    let flexible = budget.saturating_sub(fixed).max(budget / 8);
    let for_bursts = if world.setup.disks.setting(0).is_some() { flexible / 8 } else { 0 };
    let for_log_and_checkpoints = (flexible - for_bursts) / 12;
    let largest_state = (flexible - for_bursts - for_log_and_checkpoints) * 256 / cost;
    let for_history = largest_state / 32;
    largest_state - for_history
}

/// The budget of an idle node, less what an operator has set aside. The node's own figures must be those of its disk.
fn budget_beside_set_aside(world: &World, machine: &Machine) -> Result<u64, String> {
    let usage = usage(machine, 0).ok_or("a voter has no budget")?;
    let disk = machine.disk();
    let size_of = |folders: &[&str]| {
        let is_in = |path: &String| {
            folders.iter().any(|folder| path.starts_with(&format!("{DATA_DIR}/{folder}")))
        };
        let files = disk.paths().into_iter().filter(is_in);
        files.filter_map(|path| disk.open(&path, Mode::Read).ok()?.allocated().ok()).sum::<u64>()
    };
    let set_aside = size_of(&["before-recovery-"]);
    let own = set_aside + size_of(&["log/", "snap/", "store/", "groups/"]);
    let measured = disk.available().map(|available| own + available);
    // After a power loss, a simulated disk can hold more than its capacity.
    let limits = [world.setup.disks.setting(machine.number), measured, disk.capacity()];
    let exact = limits.into_iter().flatten().min();
    let is_close = |exact: u64| exact.abs_diff(usage.budget) <= usage.budget / BUDGET_STEP_DIVISOR;
    ensure!(
        exact.is_some_and(is_close) && usage.set_aside >= set_aside,
        "{} has {exact:?} bytes, with {set_aside} set aside, but reports {usage:?}",
        machine.name
    );
    Ok(usage.budget - set_aside)
}

/// In an idle cluster, each member has the quota of the smallest voter's volume, or of a majority's budgets.
pub(super) fn is_the_clusters(world: &World, machine: &Machine) -> Result<(), String> {
    let disks = &world.setup.disks;
    let mut budgets = Vec::new();
    let mut smallest = u64::MAX;
    for voter in voters(world) {
        budgets.push(budget_beside_set_aside(world, &world.machines[voter])?);
        smallest = disks.setting(voter).or(disks.volume(voter)).unwrap_or(0).min(smallest);
    }
    budgets.sort_unstable();
    let budget = budgets[(budgets.len() - 1) / 2].min(smallest);
    let leader = truth(world).groups[0].leader().ok_or("there is no leader")?;
    let [own, leaders] = [machine, &world.machines[leader]].map(|machine| usage(machine, 0));
    let (own, leaders) = own.zip(leaders).ok_or("a member has no budget")?;
    let groups = 1 + u64::from(usage(machine, 1).is_some());
    let expected = specified(world, budget, groups, own.cost);
    // Only the default budget has a quota that dense pages raise.
    let is_cost_allowed = disks.setting(0).is_none() || own.cost >= ASSUMED_COST;
    ensure!(
        own.quota.abs_diff(expected) <= ROUNDING_BYTES && is_cost_allowed,
        "{} has the wrong quota instead of {expected}: {own:?}",
        machine.name
    );
    ensure!(
        (own.quota, own.history_limit) == (leaders.quota, leaders.history_limit),
        "the quota changes with the leader, from {leaders:?} to {own:?}"
    );
    Ok(())
}

/// The live data of the fullest node, as a percentage of the smallest quota.
pub(crate) fn percent(world: &World) -> u64 {
    // A group learns of the other's size only once a second.
    let group = usize::from(world.setup.disks.contents == Contents::Events);
    let all = Vec::from_iter(world.machines.iter().filter_map(|machine| usage(machine, group)));
    let live = all.iter().map(|usage| usage.live).max().unwrap_or(0);
    100 * live / all.iter().map(|usage| usage.quota).min().unwrap_or(0).max(1)
}

/// Follows the leaders. Call it after each step of a machine.
pub(super) fn observe(world: &World, machine: &Machine) {
    let now = world.now();
    for group in (0..GROUPS.len()).filter(|_| world.setup.disks.are_small()) {
        let replica = world.truth.borrow().groups[group].replicas[machine.number].clone();
        let leads = replica.elected_at.is_some() || now <= replica.leads_at + SAMPLE_EVERY;
        let Some(DiskUsage { live, quota, .. }) = usage(machine, group).filter(|_| leads) else {
            continue;
        };
        let status = published(machine, group);
        let status = status.as_ref().and_then(|published| published.replica.as_ref());
        let unapplied = status
            .map_or(0, |status| status.last.index.0.saturating_sub(status.applied.last.index.0));
        let in_flight = (unapplied + 2) * VALUE_BYTES as u64;
        let state = &mut *world.quota.borrow_mut();
        if live + in_flight.saturating_sub(quota / IN_FLIGHT_DIVISOR) >= quota {
            state.reached_at = Some(now);
        }
        if live < quota {
            state.below_at[group] = now;
        }
    }
}

/// True if a leader has been at its quota during this request.
pub(crate) fn was_reached(request: &Request) -> bool {
    request.world.quota.borrow().reached_at >= Some(request.begun)
}

/// Checks a request that has added data to a group.
pub(crate) fn on_growth(request: &Request, group: usize) -> Result<(), String> {
    let below_at = request.world.quota.borrow().below_at[group];
    ensure!(
        below_at >= request.begun,
        "growth is accepted, although the quota was reached at {below_at}"
    );
    Ok(())
}

/// Without history, the live data of an idle node is the size of the rows in its stores.
pub(super) fn counts_its_rows(machine: &Machine, views: &[View]) -> Result<(), String> {
    let mut expected = 0;
    for view in views {
        let mut image = view.image().map_err(|why| why.to_string())?;
        let mut parser = Parser::default();
        while let Some(chunk) = image.next_chunk().map_err(|why| why.to_string())? {
            parser.feed(&chunk);
        }
        while let Some(part) = parser.next_part()? {
            let Part::Records(rows) = part else { continue };
            expected += rows
                .iter()
                .map(|(_, key, value)| ROW_BYTES + (key.len() + value.len()) as u64)
                .sum::<u64>();
        }
    }
    let live = usage(machine, 0).map(|usage| usage.live);
    ensure!(
        live == Some(expected),
        "{} counts {live:?} live bytes instead of {expected}",
        machine.name
    );
    Ok(())
}

pub(super) fn audit(world: &World) -> Result<(), String> {
    let disks = &world.setup.disks;
    let truth = truth(world);
    let since = world.now().saturating_sub(MEASURED_WITHIN);
    for machine in world.machines.iter().filter(|_| disks.are_small()) {
        let files = machine.disk().list(&format!("{}/store", Machine::directory(0)));
        if files.iter().flatten().any(|file| file.starts_with("export-")) {
            world.mark("export-spooled");
        }
    }
    for machine in world
        .machines
        .iter()
        .filter(|machine| disks.are_small() && truth.works(0, machine.number, since))
    {
        let Machine { number, name, .. } = machine;
        let Some(usage) = usage(machine, 0) else { continue };
        let setting = disks.setting(*number);
        let used = machine.disk().used() - disks.foreign_bytes(*number);
        ensure!(setting.is_none_or(|budget| used <= budget), "{name} uses {used} bytes: {usage:?}");
    }
    Ok(())
}
