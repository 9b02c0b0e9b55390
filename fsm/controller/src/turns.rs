//! Lets the members take turns at closing their stores, which a compaction in place needs.
//!
//! This is Lamport's bakery algorithm. A member that needs a turn draws a ticket above all that it knows, and the lowest
//! ticket goes first. The members exchange their tickets beside the [budgets](crate::budgets), because a full disk may
//! accept no entry.
//!
//! Invariant: of two members that can exchange messages, at most one has the turn. A member has it only after each peer
//! has echoed its ticket, and that peer draws only higher tickets from then on.
//!
//! A message is `HFmember`, the format byte 2, the sender's ticket, and the receiver's ticket as the sender knows it. Both
//! are a little-endian `u64`, and zero stands for none.

use holdfast_consensus::{MemberId, Micros};
use std::collections::BTreeMap;

const FORMAT: u8 = 2;
/// A member repeats its ticket this often.
pub const REPEAT_AFTER: Micros = 1_000_000;
/// A peer that has been silent for this long is not waited for. It hangs, or runs a release that takes no turns.
const SILENCE: Micros = 10_000_000;
/// The leader goes last, because the others cannot catch up while its store is closed. It gives them this long to draw.
const LEADER_WAITS: Micros = 3_000_000;

/// A stuck member must not block the others forever. It releases its ticket this long after its turn begins.
const TURN_MAX: Micros = 600_000_000;

/// A peer's last message.
#[derive(Copy, Clone, Debug)]
struct Heard {
    ticket: u64,
    echo: u64,
    at: Micros,
}

/// One member's view of the turns.
#[derive(Debug, Default)]
pub struct Turns {
    /// Zero while it has none.
    ticket: u64,
    /// The highest ticket that it has known.
    highest: u64,
    /// When it began to need a turn, or drew its ticket.
    since: Option<Micros>,
    /// When it got the turn.
    turn_since: Option<Micros>,
    peers: BTreeMap<MemberId, Heard>,
}

impl Turns {
    /// Takes a peer's message, and ignores one in another format.
    pub fn receive(&mut self, now: Micros, from: MemberId, message: &[u8]) {
        let Some(numbers) = message.strip_prefix(&[FORMAT]) else { return };
        let (&[ticket, echo], []) = numbers.as_chunks() else { return };
        let ticket = u64::from_le_bytes(ticket);
        self.highest = self.highest.max(ticket);
        self.peers.insert(from, Heard { ticket, echo: u64::from_le_bytes(echo), at: now });
    }

    /// Returns true if this member may close its stores. It keeps the turn while it needs one, up to a limit.
    pub fn advance(&mut self, now: Micros, me: Participant, connected: &[MemberId]) -> bool {
        self.peers.retain(|peer, heard| connected.contains(peer) && now < heard.at + SILENCE);
        if !me.needs_turn || self.turn_since.is_some_and(|since| now >= since + TURN_MAX) {
            self.ticket = 0;
            self.since = None;
            self.turn_since = None;
            return false;
        }
        let since = *self.since.get_or_insert(now);
        if self.ticket == 0 {
            let is_wanted = self.peers.values().any(|it| it.ticket > 0);
            let lets_others_go = now < since + if is_wanted { TURN_MAX } else { LEADER_WAITS };
            if me.leads && !connected.is_empty() && lets_others_go {
                return false;
            }
            self.highest = self.highest.saturating_add(1);
            self.ticket = self.highest;
            self.since = Some(now);
        }
        let lets_me_go = |peer: &MemberId| match self.peers.get(peer) {
            Some(heard) => {
                let is_behind =
                    heard.ticket == 0 || (heard.ticket, *peer) > (self.ticket, me.member);
                heard.echo == self.ticket && is_behind
            }
            None => self.since.is_some_and(|drawn_at| now >= drawn_at + SILENCE),
        };
        let is_next = connected.iter().all(lets_me_go);
        self.turn_since = self.turn_since.or(is_next.then_some(now));
        self.turn_since.is_some()
    }

    /// The message for a peer, or `None` if neither has asked the other for a turn lately.
    #[must_use]
    pub fn message(&self, to: MemberId) -> Option<Vec<u8>> {
        let heard = self.peers.get(&to);
        let is_needed = self.ticket > 0 || heard.is_some_and(|it| it.ticket > 0 || it.echo > 0);
        let echo = heard.map_or(0, |heard| heard.ticket);
        is_needed.then(|| [&[FORMAT][..], &self.ticket.to_le_bytes(), &echo.to_le_bytes()].concat())
    }
}

/// The situation of the local member.
#[derive(Copy, Clone, Debug)]
pub struct Participant {
    /// Its id.
    pub member: MemberId,
    /// It leads the cluster.
    pub leads: bool,
    /// One of its stores needs to close, or has not reopened yet.
    pub needs_turn: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::rng::SplitMix64;
    use std::collections::VecDeque;

    const STEP: Micros = 100_000;
    const MEMBERS: [usize; 3] = [0, 1, 2];

    fn id(number: usize) -> MemberId {
        MemberId(number as u64 + 1)
    }

    /// Each member needs one turn of twenty steps, from about the same time. Member 0 leads. Returns their order.
    fn order_of_turns(seed: u64) -> Vec<usize> {
        let mut rng = SplitMix64::new(seed);
        let mut all = MEMBERS.map(|_| Turns::default());
        let begins = MEMBERS.map(|_| rng.between(0, 10));
        let mut steps_left = [20; 3];
        let mut links = BTreeMap::<(usize, usize), VecDeque<Vec<u8>>>::new();
        let mut order = Vec::new();
        for step in 0..400 {
            let mut closed = 0;
            for (number, turns) in all.iter_mut().enumerate() {
                let peers = Vec::from_iter(MEMBERS.into_iter().filter(|peer| *peer != number));
                for peer in peers.iter().filter(|_| rng.chance(500)) {
                    let arrived = std::mem::take(links.entry((*peer, number)).or_default());
                    arrived.iter().for_each(|it| turns.receive(step * STEP, id(*peer), it));
                }
                let needs_turn = step >= begins[number] && steps_left[number] > 0;
                let me = Participant { member: id(number), leads: number == 0, needs_turn };
                if turns.advance(step * STEP, me, &Vec::from_iter(peers.iter().copied().map(id))) {
                    closed += 1;
                    steps_left[number] -= 1;
                    order.push(number);
                }
                for peer in peers {
                    links.entry((number, peer)).or_default().extend(turns.message(id(peer)));
                }
            }
            assert!(closed <= 1, "seed {seed}: {closed} stores are closed in step {step}");
        }
        order.dedup();
        order
    }

    #[test]
    fn members_close_one_at_a_time_and_the_leader_last() {
        for seed in 0..200 {
            let order = order_of_turns(seed);
            assert!(order == [1, 2, 0] || order == [2, 1, 0], "seed {seed}: {order:?}");
        }
    }

    #[test]
    fn a_member_that_is_stuck_gives_up_its_ticket() {
        let me = Participant { member: id(0), leads: false, needs_turn: true };
        let mut turns = Turns::default();
        let has_turn = [0, TURN_MAX - 1, TURN_MAX].map(|now| turns.advance(now, me, &[]));
        assert_eq!(has_turn, [true, true, false]);
    }

    #[test]
    fn a_peer_that_never_responds_only_delays_the_turn() {
        let me = Participant { member: id(0), leads: false, needs_turn: true };
        let mut turns = Turns::default();
        let has_turn = [0, SILENCE - 1, SILENCE].map(|now| turns.advance(now, me, &[id(1)]));
        assert_eq!(has_turn, [false, false, true]);
    }
}
