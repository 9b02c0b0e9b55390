//! Delivers an old message of every kind to a node again, at a moment that a trigger chooses.
//!
//! As with any replay, no message crosses a restart of either side, and no forwarded call arrives
//! twice.

use super::Subject;
use super::WorldOf;
use super::network::kind;
use crate::faults::Fault;
use crate::trace::Fate;
use holdfast_consensus::message::Message;
use std::collections::BTreeMap;

/// The receiver, the sender, the kind of message, and whether the sender's term was even. The last
/// part keeps a message of the previous term next to one of the current term.
type Slot = (usize, usize, &'static str, bool);

/// The latest message in each slot, with the process generations of its receiver and sender.
#[derive(Default)]
pub(super) struct LatestMessages(BTreeMap<Slot, ([u64; 2], Message)>);

impl<S: Subject> WorldOf<S> {
    /// Keeps a message that was sent, if this run may need it.
    pub(super) fn keep_latest(&mut self, from: usize, to: usize, message: &Message) {
        if !self.setup.aims.replays() && !self.choices.is_tape() && !self.replays_in_partitions() {
            return;
        }
        let kind = match message {
            Message::Forward { .. } => return,
            Message::VoteReply { pre: true, .. } => "pre-vote-reply",
            other => kind(other),
        };
        let even = self.nodes[from].ground.hard().term.0.is_multiple_of(2);
        let lives = [to, from].map(|node| self.nodes[node].life);
        self.latest_messages.0.insert((to, from, kind, even), (lives, message.clone()));
    }

    /// Delivers the kept messages to a node, ahead of anything that is sent from now on.
    pub(super) fn replay_latest(&mut self, node: usize) {
        let kept = self.latest_messages.0.iter().filter(|((to, from, ..), (lives, _))| {
            *to == node && self.is_alive(*to, lives[0]) && self.is_alive(*from, lives[1])
        });
        let kept: Vec<_> = kept.map(|((_, from, ..), (_, old))| (*from, old.clone())).collect();
        for (from, message) in kept {
            self.faults.count(Fault::Replayed);
            self.arrive(self.now, from, node, Fate::Again, message);
        }
    }
}
