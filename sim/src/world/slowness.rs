//! Members that stay slow, and connections that are reset. Random runs and experiments both use them.

use super::{Event, Subject, WorldOf};
use holdfast_consensus::Micros;

/// The time that a new connection takes on a fast link.
const DIAL: Micros = 5_000;

/// The delays that are added to one member's work.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slowness {
    /// For each job that writes to its disk.
    pub(crate) sync: Micros,
    /// For each job that applies entries.
    pub(crate) apply: Micros,
    /// For a round trip between it and any other member.
    pub(crate) round_trip: Micros,
}

/// True for the kinds of job that sync. Reads come from the page cache.
pub(super) fn syncs(kind: &str) -> bool {
    !matches!(kind, "apply" | "fetch" | "ship" | "pin" | "answer")
}

impl Slowness {
    pub(super) fn of_job(&self, kind: &str) -> Micros {
        match kind {
            "apply" => self.apply,
            _ if syncs(kind) => self.sync,
            _ => 0,
        }
    }
}

impl<S: Subject> WorldOf<S> {
    /// Slows the jobs and messages that start from now on.
    pub(crate) fn set_slowness(&mut self, node: usize, slowness: Slowness) {
        self.slowness[node] = slowness;
    }

    /// The delay that is added to a message between two members. The slower one decides.
    pub(super) fn added_latency(&self, a: usize, b: usize) -> Micros {
        self.slowness[a].round_trip.max(self.slowness[b].round_trip) / 2
    }

    /// Resets a member's connections. The messages in flight are lost, and its peers reconnect.
    pub(crate) fn reset_connections(&mut self, node: usize) {
        let member = self.nodes[node].member;
        let is_affected = |event: &Event<S>| matches!(event, Event::Deliver { to, from, .. } if *to == node || *from == member);
        for event in self.queue.remove_all(is_affected) {
            if let Event::Deliver { to, from, copy, message, .. } = event {
                self.note_missed(to, from, copy, &message);
            }
        }
        for peer in 0..self.nodes.len() {
            if self.network.is_connected(node, peer) {
                self.network.set_connected(node, peer, false);
                self.network.forget_queued(node, peer);
                self.dial(node, peer, DIAL);
            }
        }
    }
}
