//! Sends bursts of requests to a node at the moments when its state is most likely to mislead it.
//!
//! Such a moment lasts for milliseconds, so the clients that act at random times seldom meet one.

use super::{keys, pipeline, probes, reads};
use crate::slots::{self, Slot};
use crate::world::executor::ProcessId;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, World, sleep};
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;

/// How often the nodes are examined.
const PERIOD: u64 = 8 * MILLISECOND;
/// The number of requests in a burst.
const SIZE: u64 = 6;
const KINDS: &[(&str, u64)] = &[
    ("none", 1),
    ("keys", 2),
    ("topics", 2),
    ("streams", 1),
    ("cluster", 2),
    ("users", 2),
    ("delete-prefix", 1),
];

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

pub(super) async fn run(world: &Rc<World>, client: usize) {
    let mut last = vec![None; world.machines.len()];
    while world.now() + PERIOD < world.setup.duration {
        sleep(PERIOD).await;
        let is_new = |(machine, last): (&Machine, &mut Option<Moment>)| {
            let moment = moment(world, machine).filter(|it| Some(*it) != *last)?;
            *last = Some(moment);
            Some(machine.number)
        };
        let Some(target) = world.machines.iter().zip(&mut last).find_map(is_new) else { continue };
        world.mark("burst");
        let first = world.now() / PERIOD * SIZE;
        for number in first..first + SIZE {
            let slot = slots::draw(world, (Stream::Op, Actor::Client(client)), number, KINDS);
            if let Some(slot) = slot {
                send(world, slot.at(target));
            }
        }
    }
}

fn send(world: &Rc<World>, slot: Slot) {
    match slot.kind {
        "get" | "list" => reads::start(world, slot),
        "read" | "probe" => pipeline::start(world, slot),
        "delete-prefix" => keys::start_delete_prefix(world, slot),
        _ => probes::start(world, slot),
    }
}
