//! Runs the checkers of the replicas at the steps at which their rules can break.

use super::durable::Durable;
use super::expiry::LogTime;
use super::quorum::{GROUPS, SAMPLE_EVERY, truth};
use super::status::Reported;
use super::{durable, elections, placement, quota, removals};
use crate::world::World;
use crate::world::machine::Machine;
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::message::Message;
use holdfast_consensus::{MemberId, Micros};
use holdfast_log::mem_disk::DiskCounts;
use holdfast_sim::check::election_safety::ElectionSafety;
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Steps {
    /// By machine and group.
    replicas: BTreeMap<(usize, usize), (Reported, Durable)>,
    elections: [ElectionSafety; 2],
    /// For each machine, how often its stores were synced or its directories changed.
    changes: BTreeMap<usize, u64>,
    /// The groups in which the current step has changed a role or a configuration, and a durable state.
    is_republished: [bool; 2],
    is_rewritten: [bool; 2],
    /// For each group, the receiver and the offset of the last chunk of a snapshot.
    unacknowledged_chunk: [Option<(MemberId, u64)>; 2],
    log_time: LogTime,
    audit_at: Micros,
}

fn report(
    world: &World,
    (machine, group): (&Machine, usize),
    property: &'static str,
    verdict: Result<(), String>,
) {
    world.check(
        property,
        verdict.map_err(|why| format!("{} in group {} {why}", machine.name, GROUPS[group])),
    );
}

/// The running machine and the position of a group, while the ledger follows the cluster.
fn replica(world: &World, group: u64) -> Option<(&Machine, usize)> {
    world
        .current_machine()
        .filter(|_| !world.ledger.borrow().is_closed)
        .map(|it| (it, usize::from(group > 0)))
}

pub(crate) fn on_event(world: &World, group: u64, event: &Event) {
    let Some(at @ (machine, group)) = replica(world, group) else { return };
    let steps = &mut *world.steps.borrow_mut();
    match *event {
        Event::Role { role, term } => {
            report(world, at, "elections", elections::on_role(world, machine, group, (role, term)));
            if role == RoleKind::Leader {
                let verdict =
                    steps.elections[group].on_leader(term, MemberId(machine.number as u64 + 1));
                report(world, at, "elections", verdict.map_err(|it| it.evidence));
            }
            steps.is_republished[group] = true;
            steps.is_rewritten[group] |= role != RoleKind::PreCandidate;
        }
        Event::Committed { through } => {
            let group = &mut world.truth.borrow_mut().groups[group];
            if group.replicas[machine.number].elected_at.is_some() {
                group.committed = group.committed.max(through);
            }
        }
        Event::TransferBegan { sending: false, .. } => {
            super::quorum::on_snapshot_offer(world, machine, group);
        }
        // The replica acts on this before it publishes the reason, and a compaction may follow at once.
        Event::Headroom { low: true } => {
            super::quorum::on_full(world, machine, group, true);
            world.truth.borrow_mut().sample(world);
        }
        Event::Membership { .. } => {
            world.truth.borrow_mut().groups[group].reconfigured_at = world.now();
            steps.is_republished[group] = true;
        }
        Event::Installed { .. } | Event::Compacted { .. } | Event::LogReopened { .. } => {
            steps.is_rewritten[group] = true
        }
        _ => {}
    }
}

pub(crate) fn on_send(world: &World, group: u64, to: MemberId, message: &Message) {
    let Some(at @ (machine, group)) = replica(world, group) else { return };
    if let Message::TimeoutNow { .. } = message {
        report(world, at, "elections", elections::on_transfer(world, machine, group, to));
    }
    let steps = &mut *world.steps.borrow_mut();
    match *message {
        Message::SnapshotChunk { offset, .. } => {
            let previous = steps.unacknowledged_chunk[group].replace((to, offset));
            if previous.is_some_and(|(receiver, earlier)| receiver == to && earlier < offset) {
                world.mark("chunks-pipelined");
            }
        }
        Message::SnapshotAck { .. } => steps.unacknowledged_chunk[group] = None,
        _ => {}
    }
    let (_, durable) = steps.replicas.entry((machine.number, group)).or_default();
    report(world, at, "durable-order", durable.on_send(world, at, to, message));
}

/// Checks what a graceful stop leaves behind.
pub(crate) fn on_exit(world: &World) {
    world.steps.borrow_mut().is_rewritten = [true; 2];
    world.current_machine().inspect(|it| it.exited.set(it.process()));
    world.mark("stopped-gracefully");
}

/// `machine` has run the step.
pub(crate) fn after_step(world: &World, machine: Option<&Machine>) {
    if world.ledger.borrow().is_closed {
        return;
    }
    let steps = &mut *world.steps.borrow_mut();
    if let Some(machine) = machine {
        quota::observe(world, machine);
        let DiskCounts { log, store, mutations, .. } = machine.disk().counts();
        let changes = mutations - log.writes - log.syncs - store.writes;
        let has_changed = steps.changes.insert(machine.number, changes) != Some(changes);
        for group in 0..GROUPS.len() {
            let (at, is_rewritten) =
                ((machine, group), std::mem::take(&mut steps.is_rewritten[group]));
            if has_changed || is_rewritten {
                let (_, durable) = steps.replicas.entry((machine.number, group)).or_default();
                report(world, at, "durable-order", durable.check(world, at, is_rewritten));
            }
            if std::mem::take(&mut steps.is_republished[group]) {
                steps.check_status(world, at);
            }
        }
        removals::after_step(world, machine, has_changed);
        if has_changed {
            world.check("durable-order", durable::check_partitions(world, machine));
        }
    }
    if world.now() >= steps.audit_at {
        steps.audit_at = world.now() + SAMPLE_EVERY;
        world.check("elections", elections::audit(world));
        world.check("expiry", steps.log_time.audit(world));
        world.check("disk-space", quota::audit(world));
        world.check("no-data-loss", placement::withdraws_losses(world));
        for machine in &world.machines {
            (0..GROUPS.len()).for_each(|group| steps.check_status(world, (machine, group)));
        }
    }
}

impl Steps {
    fn check_status(&mut self, world: &World, at: (&Machine, usize)) {
        let (reported, durable) = self.replicas.entry((at.0.number, at.1)).or_default();
        let timeout = truth(world).groups[at.1].replicas[at.0.number].timeout.check();
        report(world, at, "elections", timeout);
        report(world, at, "status", reported.check(world, at));
        report(world, at, "durable-order", durable.check_claims(at));
    }
}
