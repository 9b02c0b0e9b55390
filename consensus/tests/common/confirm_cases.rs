//! Queries that only a confirmed leader may answer.

use crate::world::{SECOND, World, advance};
use bytes::Bytes;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::types::Ticket;

pub(crate) fn write(world: &mut World, node: usize, value: u64) {
    let before = world.acked.len();
    world.submit(node, Some(value), 5 * SECOND);
    advance(world, SECOND);
    assert_eq!(world.acked.len(), before + 1, "{value} is acknowledged");
}

/// A query for whether the list contains `value`.
pub(crate) fn query(value: u64) -> Call {
    Call::Confirm { question: Bytes::copy_from_slice(&value.to_le_bytes()) }
}

pub(crate) fn isolate(world: &mut World, node: usize) {
    for other in (0..3).filter(|other| *other != node) {
        world.cuts.insert((node, other));
        world.cuts.insert((other, node));
    }
}

/// True if the query completed without an answer.
pub(crate) fn is_unknown(world: &World, ticket: Ticket) -> bool {
    matches!(world.outcomes.get(&ticket), Some(Outcome::NotCommitted(_) | Outcome::Unknown(_)))
}
