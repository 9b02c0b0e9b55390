//! A call fails only for a fault, and a node without a quorum does not act as if it had one.

use super::placement::has_dead_broker;
use super::quorum::{Truth, service_time, truth};
use super::rights::{Caller, WRITE_GRACE};
use super::{ensure, quota};
use crate::clients::request::Request;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep, world};
use holdfast_consensus::Micros;
use holdfast_consensus::fault::Refusal;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::{Node, Phase};
use holdfast_service::Need;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

/// An idle watch starts a barrier after five seconds, and waits three for it. Before that it may have reused a
/// confirmation for one second, and its client may read slowly.
const WATCH_LIMIT: Micros = 9_800 * MILLISECOND;

/// Runs a task on the Raft thread or on a runtime thread. A read takes no time here, but a slow one would delay heartbeats.
pub(crate) async fn without_store_file<T>(mut task: Pin<Box<dyn Future<Output = T> + '_>>) -> T {
    std::future::poll_fn(|cx| {
        let world = world();
        // The Raft thread opens the store before the node runs.
        let is_running = |node: Arc<Node>| node.published().phase == Phase::Running;
        let Some(machine) = world.current_machine().filter(|it| it.node().is_some_and(is_running))
        else {
            return task.as_mut().poll(cx);
        };
        let mut poll = Poll::Pending;
        if holdfast_fsm::without_file(|| poll = task.as_mut().poll(cx)).is_none() {
            let name = &machine.name;
            world.fail("availability", format!("{name} reads its store outside a blocking job"));
        }
        poll
    })
    .await
}

/// Runs a task that shares its thread with requests. A sync takes no time here, but a stalled one would block them all.
pub(crate) async fn without_disk<T>(task: Pin<Box<dyn Future<Output = T> + '_>>) -> T {
    let mut task = Box::pin(without_store_file(task));
    std::future::poll_fn(|cx| {
        let world = world();
        let Some(machine) = world.current_machine() else { return task.as_mut().poll(cx) };
        let disk = machine.disk();
        let (before, poll, after) = (disk.counts(), task.as_mut().poll(cx), disk.counts());
        if after.log.syncs + after.store.syncs > before.log.syncs + before.store.syncs {
            let name = &machine.name;
            world.fail("availability", format!("{name} syncs a file outside a blocking job"));
        }
        poll
    })
    .await
}

/// Checks the error of a request that reached its node at the time `sent`.
pub(crate) fn on_error(request: &Request, sent: Micros, error: &Error) -> Result<(), String> {
    let (world, machine) = (&*request.world, request.machine);
    if world.ledger.borrow().is_closed || !matches!(error.kind, Kind::Unavailable | Kind::DiskFull)
    {
        return Ok(());
    }
    let (truth, now, name) = (truth(world), world.now(), &world.machines[machine].name);
    let (deadline, due) = (Refusal::Deadline.to_string(), now.saturating_sub(service_time(world)));
    let is_late = error.message.contains(&deadline);
    // The timeout applies to each step, and a step may start late: a new leader first waits for its members.
    let is_hasty = is_late && request.timeout_ms * MILLISECOND < service_time(world)
        || due < sent && (is_late || now - sent + 2 * MILLISECOND >= request.timeout_ms * 990);
    // A call that waits in its replica is served soon after the quorum is back. Any other may have failed earlier.
    let since = if error.message.starts_with(&deadline) { due } else { sent };
    // Only some errors of the streams group name it.
    let has_streams =
        world.machines[machine].node().is_some_and(|it| it.streams().number().is_some());
    let needs_streams = error.details.contains_key("group")
        || error.message.contains("group ")
        || has_streams && !is_late;
    let has_heir =
        |group: usize| world.intents.borrow().heirs[group].values().any(|it| *it >= since);
    let is_transferring = has_heir(0) || needs_streams && has_heir(1);
    // A store on a scaled-down disk that is nearly full paces its entries, so a call may wait behind them.
    let is_paced = is_late
        && world.setup.disks.percent > 0
        && world.machines[machine].applied() < truth.groups[0].committed.index.0;
    // Such a call times out although the quorum works, so its error must not say otherwise.
    let has_waited = (is_paced || is_transferring) && !error.message.contains("quorum");
    let works =
        truth.works(0, machine, since) && (!needs_streams || truth.works(1, machine, since));
    ensure!(
        is_hasty || has_waited || !works || has_other_reason(request, &truth, sent, error),
        "{name} has had a working quorum since {:?}, but a call from {sent} with a timeout of {} ms fails: {error:?}",
        truth.groups.each_ref().map(|it| it.replicas[machine].works_since),
        request.timeout_ms
    );
    Ok(())
}

/// True if the error blames something other than the quorum, and may be right.
fn has_other_reason(request: &Request, truth: &Truth, sent: Micros, error: &Error) -> bool {
    let (world, says) = (&request.world, |text: &str| error.message.contains(text));
    let log = &world.ledger.borrow().metadata;
    let (group, members) = (&truth.groups[0], log.members());
    let is_unfit = |it: &Machine| {
        !truth.works(0, it.number, sent)
            || truth.paths[it.number][request.machine].sound_from > sent
            || it.outdated_until.get() > 0
            || group.reconfigured_at >= sent
            || group.replicas[it.number].id.is_none_or(|id| !members.is_voter(id))
    };
    let mut peers = world.machines.iter().filter(|it| is_unfit(it));
    match error.details.get("reason").and_then(|it| it.as_str()) {
        // A later write of a batch reports the error of an earlier one.
        _ if says("reached its quota") && quota::was_reached(request) => true,
        // A defragmentation that the caller requests needs room for a second file.
        _ if says("a copy of the store") => world.setup.disks.percent > 0,
        // The guard declines to decide.
        Some(reason) if error.code == "unknown" && reason != "no-answer" => true,
        // Only its own node registers a broker that may have lost partitions.
        _ if error.code == "wrong_node" => true,
        _ if says("certificate has") => matches!(request.caller, Caller::Certificate(_, false)),
        _ if says("rights changed") => log.access_states(request.applied).count() > 1,
        // A follower has relayed without the members' secret, which it had not applied yet.
        _ if says("relayed") && log.access_states(request.applied).count() > 1 => true,
        _ if says("just elected") => {
            peers.any(|it| members.names.values().any(|name| *name == it.name))
        }
        // A node that lags does not trust its list of users.
        _ if says("behind leader") || says("list of users may be outdated") => {
            is_flooded(world, truth, 0, sent) || is_flooded(world, truth, 1, sent)
        }
        _ if says("the broker of") => {
            members
                .names
                .values()
                .any(|name| (request.floor..=log.end()).any(|at| has_dead_broker(log, name, at)))
                || group.reconfigured_at >= sent
        }
        // These depend on the client, which may forbid relaying or read slowly.
        _ if says("to it directly") || says("export was cut short") => true,
        _ => peers.any(|it| says(&it.name)),
    }
}

/// True if so many entries were committed around this time that a healthy replica may have exceeded its lag limit.
pub(crate) fn is_flooded(world: &World, truth: &Truth, group: usize, since: Micros) -> bool {
    let applied =
        world.ledger.borrow().log(group).end_at(since.saturating_sub(2 * service_time(world)));
    truth.groups[group].committed.index.0 > applied + world.setup.ready_lag.entries
}

/// For how long the machine has certainly passed no barrier in the metadata group.
pub(crate) fn silence(world: &World, machine: usize) -> Micros {
    let truth = truth(world);
    let last = truth.groups[0].replicas[machine].contact_at + truth.lease + truth.slack;
    if world.ledger.borrow().is_closed { 0 } else { world.now().saturating_sub(last) }
}

/// Checks a request that its node has found fresh enough.
pub(crate) fn on_admitted(request: &Request, sent: Micros) -> Result<(), String> {
    let grace = match request.need {
        Need::Current => 0,
        Need::Recent => WRITE_GRACE,
        _ => return Ok(()),
    };
    let (world, silence) = (&request.world, silence(&request.world, request.machine));
    let name = &world.machines[request.machine].name;
    ensure!(
        silence <= grace + world.now() - sent,
        "{name} meets {:?} after {silence} microseconds without a quorum",
        request.need
    );
    Ok(())
}

/// Runs a watch, which must end if its node loses its quorum.
pub(crate) async fn watch<T>(world: &World, machine: &Machine, call: impl Future<Output = T>) -> T {
    let (begun, mut call) = (world.now(), std::pin::pin!(call));
    loop {
        tokio::select! {
            biased;
            result = &mut call => return result,
            () = sleep(SECOND / 4) => {}
        }
        let since = begun.max(truth(world).hosts[machine.number].sound_from);
        if silence(world, machine.number).min(world.now().saturating_sub(since))
            > WATCH_LIMIT + service_time(world)
        {
            world.fail(
                "availability",
                format!("a watch stays open at {}, which has long had no quorum", machine.name),
            );
        }
    }
}
