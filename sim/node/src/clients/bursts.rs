//! Sends bursts of requests to a node at the moments when its state is most likely to mislead it.
//!
//! Such a moment lasts for milliseconds, so the clients that act at random times seldom meet one.

use super::GROUPS;
use crate::check::ledger::Step;
use crate::check::quorum::truth;
use crate::focus::Feature;
use crate::slots::{self, Slot};
use crate::world::executor::ProcessId;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt, stream};
use holdfast_consensus::{Body, Term};
use holdfast_sim::choices::{Actor, Stream};
use holdfast_sim::model::Change;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// How often the nodes are examined.
const PERIOD: u64 = 8 * MILLISECOND;
/// The number of requests in a burst.
const SIZE: u64 = 6;
/// The least time between two bursts for one kind of entry.
const REST: u64 = 300 * MILLISECOND;

/// A reason for a burst. It differs for each occasion.
#[derive(Copy, Clone, PartialEq, Eq)]
enum Moment {
    /// This process has not heard from a leader.
    Started(ProcessId),
    /// The log of the node ends with an entry of this term that will be overwritten.
    Diverges(Term),
    /// The node does not run the streams group, which exists.
    MissesStreams,
    /// The node believes that it leads this term, but has lost its quorum.
    Isolated(Term),
}

fn moment(world: &World, machine: &Machine) -> Option<Moment> {
    let (node, ledger) = (machine.node()?, world.ledger.borrow());
    if node.published().replica.as_ref().is_none_or(|replica| replica.contact.is_none()) {
        return machine.process().map(Moment::Started);
    }
    let is_alone = || truth(world).groups[0].replicas[machine.number].contact_at < world.now();
    if let Some(term) = node.published().led_term().filter(|_| is_alone()) {
        return Some(Moment::Isolated(term));
    }
    let last = node.published().replica.as_ref()?.durable;
    let other = ledger.metadata.step(last.index.0).filter(|it| it.entry.id != last);
    let lacks_streams = ledger.streams.end() > 0 && node.streams().running().is_none();
    other.map(|_| Moment::Diverges(last.term)).or(lacks_streams.then_some(Moment::MissesStreams))
}

/// Every method, weighted by how often its family calls it.
fn methods(world: &World, features: &[Feature]) -> Vec<(&'static str, u64)> {
    let (setup, mut rates) = (&world.setup, vec![("none", 1)]);
    for (feature, families) in GROUPS {
        let share = u64::from(features.contains(feature) && setup.uses(*feature))
            * if setup.has(*feature) { 4_000 } else { 1_000 };
        for family in *families {
            let total = family.period.min(100 * MILLISECOND)
                * family.methods.iter().map(|it| it.1).sum::<u64>();
            rates.extend(family.methods.iter().map(|it| (it.0, share * SECOND * it.1 / total)));
        }
    }
    rates
}

/// Waits until a machine has a moment other than its `last`. Returns `None` when the workload ends.
async fn next_target(world: &World, last: &mut [Option<Moment>]) -> Option<usize> {
    while world.now() + PERIOD < world.setup.duration {
        sleep(PERIOD).await;
        for (machine, last) in world.machines.iter().zip(&mut *last) {
            if moment(world, machine).is_some_and(|it| last.replace(it) != Some(it)) {
                return Some(machine.number);
            }
        }
    }
    None
}

/// The features that depend on an entry.
fn dependents(step: &Step) -> &'static [Feature] {
    use Feature::{
        Access, Brokers, Exports, History, Keys, Operations, Remotes, Status, Streams, Topics,
    };
    let is = |prefix: &str| step.changes.iter().any(|it| it.name().starts_with(prefix.as_bytes()));
    match step.changes.first() {
        _ if matches!(step.entry.body, Body::Membership(_)) => {
            &[Brokers, Status, Operations, Streams]
        }
        _ if is("_holdfast/access/") => {
            &[Access, Keys, History, Topics, Streams, Exports, Remotes, Brokers, Operations]
        }
        _ if is("_holdfast/brokers/") => &[Brokers],
        _ if is("_holdfast/remotes/") => &[Remotes],
        _ if is("_holdfast/") => &[Status, Topics, Operations],
        None if step.mvcc_command().is_some() => &[History],
        Some(Change::Put { .. } | Change::Delete { .. }) => &[Keys, History],
        _ => &[Topics, Remotes, Operations],
    }
}

/// Sends calls of these features to one machine at once, as far as the seed uses them.
fn burst(
    world: &Rc<World>,
    (client, number): (usize, u64),
    features: &[Feature],
    target: usize,
) -> impl Future + use<> {
    let (methods, place) = (methods(world, features), (Stream::Op, Actor::Client(client)));
    let call = |slot: Slot| super::call(world, slot.at(target));
    world.mark("burst");
    let slots = (0..SIZE).filter_map(|it| slots::draw(world, place, number * SIZE + it, &methods));
    join_all(Vec::from_iter(slots.map(call)))
}

/// Waits for a commit and delays it at one node. Returns that machine, the index, and the features to call there.
/// Each kind of entry but a configuration then rests, so that frequent kinds do not crowd out the others.
async fn next_commit(
    world: &World,
    group: usize,
    rests: &mut BTreeMap<&[Feature], u64>,
) -> Option<(usize, u64, &'static [Feature])> {
    loop {
        let left = world.setup.duration.checked_sub(world.now() + SECOND / 2)?;
        holdfast_env::timeout(Duration::from_micros(left), world.commits[group].notified())
            .await
            .ok()?;
        let (ledger, leader) = (world.ledger.borrow(), truth(world).groups[group].leader());
        let (log, now) = (ledger.log(group), world.now());
        let (step, members) = (log.step(log.end())?, log.members());
        let follows = |it: &&Machine| {
            it.node().is_some()
                && Some(it.number) != leader
                && members.names.values().any(|name| *name == it.name)
        };
        // A call passes a barrier of the metadata before it turns to the streams.
        let (features, job, rounds): (&[_], _, _) = match group {
            0 => (dependents(step), "apply", 1),
            _ => (&[Feature::Streams, Feature::Exports], "apply-streams", 4),
        };
        let rest = rests.entry(features).or_default();
        if let Some(machine) = world.machines.iter().rfind(follows)
            && (*rest <= now || matches!(step.entry.body, Body::Membership(_)))
        {
            let (mut stalls, delay) =
                (machine.stalls.borrow_mut(), PERIOD + 4 * world.setup.network_latency);
            let stall = stalls.entry(job).or_default();
            (*rest, *stall) = (now + REST, (now + rounds * delay).max(*stall));
            return Some((machine.number, log.end(), features));
        }
    }
}

/// The bursts after commits use the next client's number.
pub(super) async fn run(world: &Rc<World>, client: usize) {
    world.choices.borrow_mut().enter_at(Stream::Op, Actor::Client(client), 0);
    let follows_commits = world.choices.borrow_mut().chance("after-commits", 700);
    world.choices.borrow_mut().leave();
    let moments = stream::unfold(vec![None; world.machines.len()], async |mut last| {
        let target = next_target(world, &mut last).await?;
        Some((burst(world, (client, world.now() / PERIOD), &world.setup.used, target), last))
    });
    let commits = |group| {
        stream::unfold(BTreeMap::new(), move |mut rests| async move {
            let next =
                if follows_commits { next_commit(world, group, &mut rests).await } else { None };
            let (target, index, features) = next?;
            Some((burst(world, (client + 1, 4 * index + group as u64), features, target), rests))
        })
    };
    stream::select(moments, stream::select(commits(0), commits(1)))
        .for_each_concurrent(None, |it| it.map(drop))
        .await;
}
