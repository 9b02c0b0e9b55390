//! Every election, in every group, has a reason: a fault, the leader's departure, a request or a rule.

use super::ensure;
use super::quorum::{service_time, truth};
use crate::clients::operator::voters;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep, world};
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::{MemberId, Term};

/// Allows a transfer of a group to this node to start now.
fn allow_transfer(world: &World, group: usize, name: &str) {
    let until = world.now() + world.setup.election() + service_time(world);
    world.intents.borrow_mut().heirs[group].insert(name.to_owned(), until);
}

/// Runs a call that asks for a transfer to this node.
pub(crate) async fn requested<T>(name: &str, call: impl Future<Output = T>) -> T {
    let mut call = std::pin::pin!(call);
    let poll = std::future::poll_fn(|cx| {
        allow_transfer(&world(), 0, name);
        call.as_mut().poll(cx)
    });
    poll.await
}

/// With a working quorum a leader keeps leading, and a follower keeps following.
pub(super) fn on_role(
    world: &World,
    machine: &Machine,
    group: usize,
    (role, term): (RoleKind, Term),
) -> Result<(), String> {
    let now = world.now();
    let since = truth(world).groups[group].replicas[machine.number].works_since;
    ensure!(
        since.is_none() || can_stall(world),
        "becomes {} in {term}, but has had a leader and a working quorum since {since:?}",
        role.as_str()
    );
    let truth = &mut *world.truth.borrow_mut();
    let replica = &mut truth.groups[group].replicas[machine.number];
    (replica.term, replica.elected_at) = (term, (role == RoleKind::Leader).then_some(now));
    if role == RoleKind::Leader || since.is_some() {
        // The first commit waits for the read leases of the previous leader.
        truth.groups[group].calm_from =
            now + service_time(world) + if group == 0 { truth.lease } else { 0 };
    }
    truth.sample(world);
    Ok(())
}

/// True if two slow jobs in a row can look like a stalled disk.
fn can_stall(world: &World) -> bool {
    let setup = &world.setup;
    55 * setup.disk_latency + 3 * setup.network_latency + setup.timing.heartbeat_ms * MILLISECOND
        >= setup.election()
}

/// Checks a leader that tells a member to campaign.
pub(super) fn on_transfer(
    world: &World,
    machine: &Machine,
    group: usize,
    to: MemberId,
) -> Result<(), String> {
    let (now, name) = (world.now(), world.ledger.borrow().log(group).members().name_of(to));
    let is_allowed = [&name, &to.to_string()]
        .iter()
        .any(|it| world.intents.borrow().heirs[group].get(*it) >= Some(&now));
    let works =
        truth(world).works(group, machine.number, now.saturating_sub(world.setup.election()));
    ensure!(
        is_allowed || !works || can_stall(world),
        "transfers leadership to {name} without a fault, a request or a rule"
    );
    let truth = &mut *world.truth.borrow_mut();
    truth.groups[group].calm_from =
        now + 2 * world.setup.election() + service_time(world) + truth.lease;
    truth.sample(world);
    Ok(())
}

/// Unless a fault interferes, a node that is asked to stop does so soon, and first hands over each group that it leads.
pub(crate) fn on_stop(world: &World, machine: &Machine) {
    let (number, process, since, before) =
        (machine.number, machine.process(), world.now(), truth(world));
    let peers = Vec::from_iter(voters(world).into_iter().filter(|it| *it != number));
    let led = [0, 1].map(|at| {
        let (group, works) =
            (&before.groups[at], peers.iter().all(|it| before.works(at, *it, since)));
        let has_heirs = world.ledger.borrow().log(at).members().voters.len() > 1;
        (group.leader() == Some(number) && works && has_heirs)
            .then_some(group.replicas[number].term)
    });
    if !before.is_faultless(since) || can_stall(world) || machine.is_stopping() {
        return;
    }
    let world = self::world();
    world.clone().spawn(async move {
        let machine = &world.machines[number];
        while machine.process() == process && world.now() < since + 3 * SECOND {
            sleep(5 * MILLISECOND).await;
            let is_paused = machine.process() == process && !world.is_running(machine);
            if is_paused || machine.is_slow(since) || machine.is_excused(since) {
                return;
            }
        }
        let truth = truth(&world);
        let is_sound = |a: &usize| {
            truth.hosts[*a].sound_from <= since
                && peers.iter().chain([&number]).all(|b| truth.paths[*a][*b].sound_from <= since)
        };
        let is_steady = truth.groups.iter().all(|it| it.reconfigured_at < since);
        if !peers.iter().all(is_sound) || !is_steady || world.ledger.borrow().is_closed {
            return;
        }
        if machine.process() == process {
            world.fail("duties", format!("{} does not stop", machine.name));
        }
        for (group, term) in truth
            .groups
            .iter()
            .zip(led)
            .filter(|it| it.1.is_some() && machine.exited.get() == process)
        {
            world.mark("handover");
            if group.replicas.iter().all(|it| Some(it.term) <= term) {
                world.fail("duties", format!("{} has stopped without handing over", machine.name));
            }
        }
    });
}

/// Follows the rule for preferred leaders, and requires that a group which can elect a leader does.
pub(super) fn audit(world: &World) -> Result<(), String> {
    let (truth, log) = (truth(world), &world.ledger.borrow().metadata);
    let preferred = log.record("members", log.end())["prefer_leaders"].as_array();
    for (group, all) in truth.groups.iter().enumerate() {
        let Some((names, leader)) = preferred.zip(all.leader()) else { continue };
        if names.iter().any(|it| *it == world.machines[leader].name) {
            continue;
        }
        let (members, now) = (log.members(), world.now());
        let heirs = world.machines.iter().filter(|it| {
            names.iter().any(|name| *name == it.name)
                && members.names.values().any(|name| *name == it.name)
                && !truth.is_down((leader, it.number), now, 2 * world.setup.election())
        });
        heirs.for_each(|it| allow_transfer(world, group, &it.name));
    }
    let vacant = truth.groups.each_ref().map(|it| it.vacant_since);
    let patience = 10 * (world.setup.election() + service_time(world));
    ensure!(
        vacant.iter().flatten().all(|it| world.now() < it + patience),
        "the groups have been without a leader and without a fault since {vacant:?}"
    );
    Ok(())
}
