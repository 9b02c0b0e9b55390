//! Temporary faults on one direction of a link.
//!
//! # Injected faults
//! - **Lossy link**: many messages in one direction are lost. The replies are not affected.
//! - **Narrow link**: a node's large messages are lost, as in a tunnel with a smaller MTU.
//!   Heartbeats pass, but entries do not.
//! - **Slow link**: bandwidth is limited and messages queue. Heartbeats either wait behind a
//!   snapshot or a large append, or overtake it as on a connection of their own.
//! - **Dam**: messages are buffered for a while, and then all arrive together and in order.
//! - **Bridge**: the two sides of a partition both reach only one common node.
//! - **Replay**: a burst of old messages arrives again, possibly from before a leader change, a new
//!   term or a partition.
//!
//! # Faults that are not injected
//! - Replay across a restart of either side. A new handshake replaces the old connection and drops
//!   its buffered messages.
//! - Duplicates of a forwarded call. The transport delivers each frame at most once, and only
//!   forwarding relies on that. Clients retry under their session.
//! - Modified messages.
//!
//! # Why a cluster must tolerate this
//! Raft assumes only that messages sometimes arrive. Every message carries its term and identifies
//! the request that it replies to (by round, `prev` or requested term), so the receiver recognises
//! stale messages.

use super::Subject;
use super::WorldOf;
use crate::faults::Fault;
use crate::trace::{Fate, What};
use holdfast_consensus::Micros;
use holdfast_consensus::message::{Message, SendLane};
use std::collections::VecDeque;

/// The number of old messages kept for each direction of a link.
const KEPT: usize = 48;
/// Only every nth message is kept, so that the sample reaches far back.
const KEEP_EVERY: u64 = 5;

/// One direction of a link.
#[derive(Clone, Default)]
pub(super) struct Link {
    /// Thousandths of messages that are lost, and until when.
    lossy: (u64, Micros),
    /// Time that a kilobyte takes, and until when.
    slow: (u64, Micros),
    /// True if urgent messages overtake the queue of a slow link.
    has_lanes: bool,
    /// The latency of a slow link.
    latency: Micros,
    /// The bytes that it has carried while it was slow.
    pub(super) carried: u64,
    /// Length of the longest message that gets through, in bytes, and until when.
    narrow: (usize, Micros),
    /// Messages are buffered until this time.
    dammed: Micros,
    /// The link is transmitting earlier messages until this time.
    busy: Micros,
    sent: u64,
    old: VecDeque<KeptMessage>,
}

/// A message that is kept for replay.
#[derive(Clone)]
struct KeptMessage {
    lives: [u64; 2],
    message: Message,
}

impl Link {
    /// Copies the faults of the same link from another group.
    pub(super) const fn share(&mut self, theirs: &Self) {
        (self.lossy, self.slow, self.narrow) = (theirs.lossy, theirs.slow, theirs.narrow);
        (self.dammed, self.has_lanes) = (theirs.dammed, theirs.has_lanes);
    }

    /// Returns the current loss rate in thousandths, which is at least `usual`.
    pub(super) fn loss(&self, now: Micros, usual: u64) -> u64 {
        if self.lossy.1 > now { self.lossy.0.max(usual) } else { usual }
    }

    /// True if a message of this size is too large to pass.
    pub(super) const fn is_too_narrow(&self, now: Micros, bytes: usize) -> bool {
        self.narrow.1 > now && bytes > self.narrow.0
    }

    /// Drops messages above `longest` bytes until the given time.
    pub(super) const fn narrow(&mut self, longest: usize, until: Micros) {
        self.narrow = (longest, until);
    }

    /// Makes each kilobyte take `pace` from now on, with a separate connection for urgent messages.
    pub(super) const fn throttle(&mut self, pace: Micros, latency: Micros) {
        (self.slow, self.latency, self.has_lanes) = ((pace, Micros::MAX), latency, true);
    }

    /// Returns the arrival time of a message that a healthy link would deliver at `at`.
    pub(super) fn arrival_time(
        &mut self,
        now: Micros,
        at: Micros,
        bytes: usize,
        lane: SendLane,
    ) -> Micros {
        let mut at = at;
        if self.slow.1 > now {
            let takes = bytes as u64 * self.slow.0 / 1024;
            (self.busy, self.carried) = (at.max(self.busy) + takes, self.carried + bytes as u64);
            at = self.latency
                + if self.has_lanes && lane == SendLane::Urgent { at + takes } else { self.busy };
        }
        if self.dammed > now { at.max(self.dammed) } else { at }
    }

    fn keep_for_replay(&mut self, lives: [u64; 2], message: &Message) {
        self.sent += 1;
        let once = matches!(message, Message::Forward { .. });
        if once || !self.sent.is_multiple_of(KEEP_EVERY) {
            return;
        }
        if self.old.len() == KEPT {
            self.old.pop_front();
        }
        self.old.push_back(KeptMessage { lives, message: message.clone() });
    }

    /// Frees the link from the messages that it is transmitting.
    pub(super) const fn forget_queued(&mut self) {
        self.busy = 0;
    }

    /// Ends all faults.
    pub(super) fn clear_faults(&mut self) {
        *self = Self::default();
    }
}

impl<S: Subject> WorldOf<S> {
    /// Keeps a message for replay, if this run replays messages.
    pub(super) fn keep_for_replay(&mut self, from: usize, to: usize, message: &Message) {
        if !self.network.keeps_messages {
            return;
        }
        let lives = [self.nodes[from].life, self.nodes[to].life];
        self.network.link(from, to).keep_for_replay(lives, message);
    }

    fn pick_link(&mut self, from: usize) -> Option<(usize, usize)> {
        let all = self.nodes.len();
        (all > 1).then(|| (from, (from + 1 + self.choices.pick("other", all - 1)) % all))
    }

    /// Makes one direction of a link lossy.
    pub(super) fn lossy_link(&mut self, from: usize) {
        let Some((from, to)) = self.pick_link(from) else { return };
        self.faults.count(Fault::LossyLink);
        let chance = self.choices.between("loss", 300, 950);
        let until = self.now + self.choices.wait("for", 900_000);
        self.network.link(from, to).lossy = (chance, until);
        self.note(None, || {
            What::fault(
                "lossy-link",
                format!("{chance} of 1000 lost from n{} to n{}", from + 1, to + 1),
            )
        });
    }

    /// Drops a node's large messages to all peers.
    pub(super) fn narrow_link(&mut self, from: usize) {
        self.faults.count(Fault::NarrowLink);
        let longest = self.choices.between("longest", 100, 1_500);
        let until = self.now + self.choices.wait("for", 2_500_000);
        for to in (0..self.nodes.len()).filter(|to| *to != from) {
            self.network.link(from, to).narrow(usize::try_from(longest).unwrap_or(0), until);
        }
        self.note(Some(from), || {
            What::fault("narrow-link", format!("its messages above {longest} bytes are dropped"))
        });
    }

    /// Limits the bandwidth of a link in both directions.
    pub(super) fn slow_link(&mut self, from: usize) {
        let Some((from, to)) = self.pick_link(from) else { return };
        self.faults.count(Fault::SlowLink);
        let pace = self.choices.between("pace", 200, 30_000);
        let until = self.now + self.choices.wait("for", 900_000);
        let has_lanes = self.choices.chance("has-lanes", 500);
        // Appends are small here, but must take longer than an election timeout to be overtaken for long.
        let pace = if has_lanes { 4 * pace } else { pace };
        for (from, to) in [(from, to), (to, from)] {
            let link = self.network.link(from, to);
            (link.slow, link.has_lanes) = ((pace, until), has_lanes);
        }
        self.note(None, || {
            let text = format!("{pace} us per kilobyte between n{} and n{}", from + 1, to + 1);
            What::fault("slow-link", text)
        });
    }

    /// Buffers messages in one direction for a while, then delivers them together.
    pub(super) fn dam(&mut self, from: usize) {
        let Some((from, to)) = self.pick_link(from) else { return };
        self.faults.count(Fault::Dammed);
        let until = self.now + self.choices.wait("for", 500_000);
        self.network.link(from, to).dammed = until;
        self.note(None, || {
            What::fault(
                "dam",
                format!("all messages from n{} to n{} are dropped", from + 1, to + 1),
            )
        });
    }

    /// Returns the links to cut so that only `node` connects two sides of the cluster.
    pub(super) fn bridge(&mut self, node: usize) -> Vec<(usize, usize)> {
        let group = self.choices.bits("sides");
        let side = |n: usize| (group >> n) & 1;
        let others: Vec<usize> = (0..self.nodes.len()).filter(|n| *n != node).collect();
        let pairs = others.iter().flat_map(|a| others.iter().map(move |b| (*a, *b)));
        let links: Vec<_> = pairs.filter(|(a, b)| side(*a) != side(*b)).collect();
        self.faults.count_if(!links.is_empty(), Fault::Bridge);
        links
    }

    /// Delivers old messages again on one direction of a link.
    pub(super) fn replay(&mut self, from: usize) {
        let Some((from, to)) = self.pick_link(from) else { return };
        let lives = [self.nodes[from].life, self.nodes[to].life];
        if !self.network.is_connected(from, to) {
            return;
        }
        let old = &self.network.link(from, to).old;
        let mut good: Vec<Message> =
            old.iter().filter(|old| old.lives == lives).map(|old| old.message.clone()).collect();
        let count = self.choices.between("count", 1, 12);
        for _ in 0..count {
            if good.is_empty() {
                return;
            }
            let message = good.swap_remove(self.choices.pick("which", good.len()));
            let at = self.now + self.choices.between("after-all", 1, 20_000);
            self.faults.count(Fault::Replayed);
            self.arrive(at, from, to, Fate::Again, message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::{Term, Ticket};

    #[test]
    fn link_faults_delay_and_drop_messages() {
        let mut link = Link { slow: (1_000, 50), ..Link::default() };
        assert_eq!(link.arrival_time(0, 10, 2048, SendLane::Bulk), 2_010);
        assert_eq!(
            link.arrival_time(1, 10, 1024, SendLane::Bulk),
            3_010,
            "it waits for the one before"
        );
        assert_eq!(link.arrival_time(60, 70, 1024, SendLane::Bulk), 70, "the link is fast again");
        let mut link = Link { dammed: 500, ..Link::default() };
        assert_eq!(
            (
                link.arrival_time(1, 10, 9, SendLane::Bulk),
                link.arrival_time(2, 20, 9, SendLane::Bulk)
            ),
            (500, 500)
        );
        assert_eq!(link.arrival_time(500, 510, 9, SendLane::Bulk), 510);
        let mut link = Link::default();
        link.narrow(100, 30);
        let lost = [(10, 100), (10, 101), (30, 101)].map(|(now, len)| link.is_too_narrow(now, len));
        assert_eq!(lost, [false, true, false]);
        let link = Link { lossy: (700, 30), ..Link::default() };
        assert_eq!((link.loss(10, 50), link.loss(30, 50)), (700, 50));
    }

    #[test]
    fn replay_buffer_is_bounded_and_skips_forwarded_calls() {
        let mut link = Link::default();
        let vote = Message::VoteReply { term: Term(1), pre: false, asked: Term(1), granted: true };
        let forward = Message::Forward {
            ticket: Ticket(1),
            term: Term(1),
            command: bytes::Bytes::new(),
            within: 1,
        };
        for _ in 0..1000 {
            link.keep_for_replay([0, 0], &forward);
        }
        assert!(link.old.is_empty());
        for _ in 0..1000 {
            link.keep_for_replay([0, 0], &vote);
        }
        assert_eq!(link.old.len(), KEPT);
    }
}
