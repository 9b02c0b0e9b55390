//! Sends bursts of requests to a node at the moments when its state is most likely to mislead it.
//!
//! Such a moment lasts for milliseconds, so the clients that act at random times seldom meet one.

use super::families;
use crate::slots::{self, Slot};
use crate::world::executor::ProcessId;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt, stream};
use holdfast_sim::choices::{Actor, Stream};
use std::collections::BTreeMap;
use std::rc::Rc;

/// How often the nodes are examined.
const PERIOD: u64 = 8 * MILLISECOND;
/// The number of requests in a burst.
const SIZE: u64 = 6;

/// A reason for a burst. It differs for each occasion.
#[derive(Copy, Clone, PartialEq, Eq)]
enum Moment {
    /// This process has not heard from a leader.
    Started(ProcessId),
    /// The node has not applied the change of rights at this index.
    MissesRights(u64),
    /// The node does not run the streams group, which exists.
    MissesStreams,
}

fn moment(world: &World, machine: &Machine) -> Option<Moment> {
    let (node, ledger) = (machine.node()?, world.ledger.borrow());
    if node.published().replica.as_ref().is_none_or(|replica| replica.contact.is_none()) {
        return machine.process().map(Moment::Started);
    }
    let rights = ledger.metadata.access_states(machine.applied()).nth(1);
    let lacks_streams = ledger.streams.end() > 0 && node.streams().running().is_none();
    rights.map(Moment::MissesRights).or(lacks_streams.then_some(Moment::MissesStreams))
}

/// Every method, weighted by how often its families call it.
fn methods() -> Vec<(&'static str, u64)> {
    let mut rates = BTreeMap::new();
    for family in families() {
        let total: u64 = family.methods.iter().map(|(_, weight)| weight).sum();
        for (method, weight) in family.methods {
            *rates.entry(*method).or_default() += 1_000 * SECOND * weight / total / family.period;
        }
    }
    [("none", 1)].into_iter().chain(rates).collect()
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

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let (methods, place) = (methods(), (Stream::Op, Actor::Client(client)));
    world.choices.borrow_mut().enter_at(place.0, place.1, 0);
    let is_off = world.choices.borrow_mut().chance("off", 1000 - world.setup.actors);
    world.choices.borrow_mut().leave();
    if is_off {
        return;
    }
    let call = |slot: Slot| {
        let families = families().filter(|it| it.methods.iter().any(|it| it.0 == slot.kind));
        (slot.pick("family", &Vec::from_iter(families)).call)(Rc::clone(world), slot)
    };
    let burst = |target| {
        world.mark("burst");
        let first = world.now() / PERIOD * SIZE;
        let slots = (first..first + SIZE).filter_map(|it| slots::draw(world, place, it, &methods));
        join_all(slots.map(|slot| call(slot.at(target)))).map(drop)
    };
    let targets = stream::unfold(vec![None; world.machines.len()], async |mut last| {
        Some((next_target(world, &mut last).await?, last))
    });
    targets.for_each_concurrent(None, burst).await;
}
