//! The checks after the faults have ended: the cluster must recover, and its duties must complete.

use super::acknowledged::are_served_or_reported;
use super::ensure;
use super::placement::has_met_goals;
use super::quorum::truth;
use super::rights::{Level, Right};
use crate::clients::broker::{Activity, directory};
use crate::clients::operator::{rules, voters};
use crate::clients::request::{Request, inside, json, number};
use crate::clients::watcher::Watch;
use crate::clients::{mvcc, pipeline, streams};
use crate::drills::keep_copy_in_use;
use crate::second_event;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_node::error::Error;
use holdfast_node::node::Node;
use holdfast_service::keys::{Condition, Put};
use holdfast_service::{Context, Need, Service};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long the cluster may take to recover, and each duty to complete.
pub(crate) const WITHIN: Micros = 30 * SECOND;

/// How long an alarm may take after an owner has lost a record.
const ALARM_WITHIN: Micros = 75 * SECOND;

/// Fails the run unless `check` succeeds within a time. That time begins again after each second event.
pub(crate) async fn eventually(
    world: &World,
    (property, within): (&'static str, Micros),
    mut check: impl AsyncFnMut() -> Result<(), String>,
) {
    let begun = world.now();
    while let Err(why) = check().await {
        if world.now() > second_event::deadline(world, begun, within) {
            world.fail(property, format!("after {} s without faults, {why}", within / SECOND));
        }
        sleep(100 * MILLISECOND).await;
    }
}

pub(crate) fn members(world: &World) -> impl Iterator<Item = &Machine> {
    world.machines.iter().filter(|machine| machine.is_enabled.get())
}

fn running(machine: &Machine) -> Result<Arc<Node>, String> {
    machine.node().ok_or_else(|| format!("{} is not running", machine.name))
}

pub(crate) fn is_ready(machine: &Machine) -> Result<(), String> {
    let node = running(machine)?;
    let groups = node.groups().statuses();
    let why = node
        .published()
        .not_ready()
        .or_else(|| groups.iter().find_map(|it| it.not_ready().map(str::to_owned)));
    why.map_or(Ok(()), |why| Err(format!("{} is not ready: {why}", machine.name)))
}

pub(crate) async fn run(world: &Rc<World>) {
    world.brokers.set(Activity::Copying);
    settle(world).await;
    // A TTL has at most three seconds left, and a restart may have lost five seconds of log time.
    eventually(world, ("expiry", 8 * SECOND), async || has_expired(world)).await;
    for machine in members(world) {
        eventually(world, ("progress", WITHIN), async || serves(world, machine).await).await;
    }
    mvcc::finish(world).await;
    let ends_placed = async || {
        let awaits_rebalance = has_met_goals(&world.ledger.borrow().metadata).is_err();
        if awaits_rebalance && !world.intents.borrow().lost.is_empty() {
            keep_copy_in_use(world).await?;
        }
        is_placed(world)
    };
    eventually(world, ("placement", WITHIN), ends_placed).await;
    eventually(world, ("no-data-loss", ALARM_WITHIN), async || are_served_or_reported(world)).await;
    eventually(world, ("duties", WITHIN), async || follows_rules(world)).await;
    for machine in members(world) {
        eventually(world, ("progress", WITHIN), async || has_converged(world, machine)).await;
    }
}

/// Waits until every member is ready, and both groups have the same members.
pub(crate) async fn settle(world: &World) {
    let is_settled = || {
        members(world).try_for_each(is_ready)?;
        let ledger = world.ledger.borrow();
        let [nodes, streams] = [&ledger.metadata, &ledger.streams].map(|log| {
            let members = log.members();
            let roles =
                members.names.iter().map(|(id, name)| (name.clone(), members.is_voter(*id)));
            BTreeSet::from_iter(roles)
        });
        ensure!(
            streams.is_empty() || nodes == streams,
            "the streams group has {streams:?} instead of {nodes:?}"
        );
        Ok(())
    };
    eventually(world, ("progress", WITHIN), async || is_settled()).await;
}

/// Waits until no earlier fault can explain a failure.
pub(crate) async fn until_calm(world: &World) {
    let is_calm = async || {
        for group in 0..=usize::from(world.ledger.borrow().streams.end() > 0) {
            let works = members(world).all(|it| truth(world).works(group, it.number, world.now()));
            ensure!(works, "a member has no working quorum");
        }
        Ok(())
    };
    eventually(world, ("progress", WITHIN), is_calm).await;
}

/// Writes a value of this length, and returns the index.
pub(crate) async fn write(
    request: &Request,
    key: &str,
    length: usize,
    ttl_ms: Option<u64>,
) -> Result<u64, Error> {
    let claim = request.claim(Right::key(Level::Write, key));
    let value = request.world.writes.borrow_mut().begin(claim, length);
    let put = Put { key: key.to_owned(), value, condition: Condition::None, ttl_ms };
    let written = request.send(async |it: &Service, cx: Context| it.put(&cx, put).await).await?;
    Ok(number(&json(&written), "index"))
}

pub(crate) async fn put(request: &Request) -> Result<u64, String> {
    write(request, "z", 6, None).await.map_err(|it| format!("a write fails: {}", it.message))
}

pub(crate) async fn append(request: Request) -> Result<(), String> {
    let failure = streams::append_to(request, streams::NAMES[0], 1).await;
    failure.map_or(Ok(()), |it| Err(format!("an append fails: {}", it.message)))
}

/// The node says that it votes in every group.
pub(crate) async fn votes(world: &World, machine: &Machine) -> Result<(), String> {
    let probe = inside(world, machine, async |node| Service::new(node).check_votes().await);
    probe.await.ok_or("the node is down")?
}

/// The node takes a write, reports it to a watcher, and takes an event if there are streams.
async fn serves(world: &Rc<World>, machine: &Machine) -> Result<(), String> {
    let request = Request::by_owner(world, machine.number, Need::Recent);
    let position = Some(holdfast_client::watch::Position { index: request.floor, history: None });
    let watch = Watch::of_all(request.clone(), position);
    let watched =
        holdfast_env::timeout(Duration::from_secs(2), watch.follow(put(&request).await?)).await;
    ensure!(
        matches!(watched, Ok(Ok(()))),
        "a watch at {} does not report a write: {watched:?}",
        machine.name
    );
    pipeline::responds(&request).await?;
    if world.ledger.borrow().streams.end() > 0 {
        append(request).await?;
        if truth(world).works(1, machine.number, world.now()) {
            keeps_healthy_streams(world, machine).await;
        }
    }
    votes(world, machine).await
}

fn has_expired(world: &World) -> Result<(), String> {
    let log = &world.ledger.borrow().metadata;
    let is_due = |at| at < log.latest().time() + WITHIN;
    let left = log
        .scan("", log.end())
        .into_iter()
        .find(|(key, _)| log.latest().expires(key).is_some_and(is_due));
    left.map_or(Ok(()), |(key, _)| Err(format!("{key:?} has not expired")))
}

/// Every partition has a voter as its owner and a directory there, and no removable directory is left.
pub(crate) fn is_placed(world: &World) -> Result<(), String> {
    let ledger = world.ledger.borrow();
    let (rows, partitions) =
        (ledger.metadata.latest().assignments(), ledger.metadata.latest().partitions());
    ensure!(
        rows.len() == partitions,
        "only {} of {partitions} partitions have an owner",
        rows.len()
    );
    for row in &rows {
        let (name, owner) = (format!("{}/{}", row.topic.name, row.partition), &row.owner.node);
        ensure!(row.target.is_none(), "{name} is still moving from {owner} to {:?}", row.target);
        ensure!(
            voters(world).iter().any(|it| world.machines[*it].name == *owner),
            "{name} belongs to {owner}, which is no voter"
        );
        ensure!(directory(world, row, &row.owner).is_some(), "{owner} has no directory for {name}");
    }
    has_met_goals(&ledger.metadata)?;
    members(world).try_for_each(|it| super::copies::is_swept(world, it))
}

/// The preferred leader leads both groups, and retention has removed old events and tombstones.
pub(crate) fn follows_rules(world: &World) -> Result<(), String> {
    let (rules, leader) =
        (rules(world), members(world).find(|it| it.leads()).ok_or("no node leads")?);
    let preferred = voters(world)
        .into_iter()
        .map(|it| &world.machines[it].name)
        .find(|it| rules["prefer_leaders"][0] == **it);
    ensure!(
        preferred.is_none_or(|name| *name == leader.name),
        "{} leads instead of {preferred:?}",
        leader.name
    );
    let streams = super::quorum::truth(world).groups[1].leader().map(|it| &world.machines[it].name);
    ensure!(
        preferred.zip(streams).is_none_or(|(name, leader)| name == leader),
        "{streams:?} leads the streams instead of {preferred:?}"
    );
    for (name, stream) in world.ledger.borrow().streams.latest().streams() {
        let is_brief = stream.settings.retention_ms.is_some_and(|ms| ms <= 2_000);
        ensure!(!is_brief || stream.events.is_empty(), "events of {name} outlive their retention");
    }
    let tombstones = world.ledger.borrow().metadata.latest().tombstones();
    // A directory stays in the trash for a day, and needs its tombstone until then.
    let has_trash =
        members(world).any(|machine| !super::copies::names(machine, "trash").is_empty());
    ensure!(
        rules["keep_tombstones_ms"] != 1 || has_trash || tombstones == 0,
        "{tombstones} tombstones outlive their retention"
    );
    Ok(())
}

/// The node has applied every committed entry of both groups, and its state is that of the model.
fn has_converged(world: &World, machine: &Machine) -> Result<(), String> {
    let (node, ledger) = (running(machine)?, world.ledger.borrow());
    let streams = node.streams().running().map(|group| group.view().clone());
    let views = [node.view().cloned(), streams];
    for (log, view) in [&ledger.metadata, &ledger.streams].into_iter().zip(&views) {
        let applied =
            view.as_ref().and_then(|view| view.applied().ok()).map_or(0, |(last, _)| last.index.0);
        ensure!(
            applied == log.end(),
            "{} has applied {applied} of {} entries",
            machine.name,
            log.end()
        );
        if let Some(view) = view {
            world.check(
                "model",
                log.latest().compare(view).map_err(|why| format!("{}: {why}", machine.name)),
            );
        }
    }
    if world.setup.disks.are_small() {
        super::quota::is_the_clusters(world, machine)?;
    }
    if world.setup.disks.are_small() && ledger.metadata.latest().revision().is_none() {
        super::quota::counts_its_rows(machine, &Vec::from_iter(views.into_iter().flatten()))?;
    }
    Ok(())
}

/// Asks a node to abandon the streams while their group has a quorum.
pub(crate) async fn keeps_healthy_streams(world: &Rc<World>, machine: &Machine) {
    let Some(group) = machine.node().and_then(|node| node.streams().number()) else { return };
    let request = Request::by_owner(world, machine.number, Need::Current);
    let abandon =
        async move |service: &Service, cx: Context| service.abandon_streams(&cx, group).await;
    if request.send(abandon).await.is_ok() {
        world.fail("no-data-loss", format!("{} abandoned a healthy streams group", machine.name));
    }
}
