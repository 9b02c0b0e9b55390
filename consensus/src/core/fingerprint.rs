//! A canonical hash of the core's state, for model checking. It is not part of the protocol.
//!
//! The hash ignores the time and the random number generator. Writes are numbered relative to the
//! last completed one, because only their order matters. Two paths to the same state therefore have
//! the same hash even if they needed different numbers of writes.

use super::Core;
use super::leader::Leader;
use super::role::Role;
use crate::types::Seq;
use std::hash::{Hash, Hasher};

/// 128-bit FNV-1a with a fixed byte order, so that the hash is the same on every machine.
struct Fnv(u128);

impl Hasher for Fnv {
    fn finish(&self) -> u64 {
        u64::try_from(self.0 & u128::from(u64::MAX)).expect("masked to 64 bits")
    }

    fn write(&mut self, bytes: &[u8]) {
        const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
        for byte in bytes {
            self.0 = (self.0 ^ u128::from(*byte)).wrapping_mul(PRIME);
        }
    }

    fn write_u32(&mut self, value: u32) {
        self.write(&value.to_le_bytes());
    }

    fn write_u64(&mut self, value: u64) {
        self.write(&value.to_le_bytes());
    }

    fn write_u128(&mut self, value: u128) {
        self.write(&value.to_le_bytes());
    }

    fn write_usize(&mut self, value: usize) {
        self.write_u64(value as u64);
    }

    fn write_isize(&mut self, value: isize) {
        self.write(&(value as i64).to_le_bytes());
    }
}

impl Core {
    /// Returns a canonical hash of the state for exhaustive search. It omits absolute times,
    /// absolute write numbers and the random number generator. It records only which timers are
    /// set, so a search must advance a member's clock only when it wakes that member.
    #[must_use]
    pub fn fingerprint(&self) -> u128 {
        self.hash(true)
    }

    /// Like [`Core::fingerprint`], but also omits the leader's round numbers and fetch ids. It
    /// suits a search that strips the round from every append, replies with the newest round, and
    /// completes fetches immediately.
    #[must_use]
    pub fn fingerprint_without_counts(&self) -> u128 {
        self.hash(false)
    }

    fn hash(&self, counts: bool) -> u128 {
        let mut h = Fnv(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d);
        self.hash_shared(&mut h, counts);
        self.hash_disk(&mut h);
        self.hash_role(&mut h, counts);
        h.0
    }

    fn hash_shared(&self, h: &mut Fnv, counts: bool) {
        let s = &self.shared;
        (s.config.member, s.hard(), self.relative_seq(s.hard_seq()), s.commit(), s.leader).hash(h);
        (s.leader_seen_at.is_some(), s.low_disk, s.disk_full, s.stopped, s.announce_commit).hash(h);
        s.contact.map(|c| (c.leader, c.term, c.commit, c.own_term)).hash(h);
        (&s.incoming_snapshot, s.last_fetch_id.0 * u64::from(counts), s.last_transfer_id).hash(h);
        for (seq, reply) in s.deferred.waiting() {
            (self.relative_seq(*seq), reply).hash(h);
        }
        (s.log.base(), s.log.last(), s.log.terms(), s.log.memberships()).hash(h);
        s.log.snapshot().hash(h);
        (s.log.corrupt_entries(), s.fenced, s.applying).hash(h);
        s.repair.hash_state(h);
        if let Some(lease_grants) = s.lease_grants.fingerprint_state() {
            lease_grants.hash(h);
        }
        for entry in s.log.tail().iter() {
            (entry.id, &entry.body).hash(h);
        }
    }

    fn hash_disk(&self, h: &mut Fnv) {
        let d = &self.shared.disk;
        (self.relative_seq(d.next()), d.durable(), d.hard(), d.poisoned(), d.ack_limit()).hash(h);
        d.reset().map(|(seq, meta)| (self.relative_seq(*seq), meta)).hash(h);
        for pending in d.pending() {
            (self.relative_seq(pending.seq), pending.end, pending.hard).hash(h);
        }
    }

    /// Returns the distance of a write from the last completed one, or zero if it has completed.
    fn relative_seq(&self, seq: Seq) -> u64 {
        seq.0.saturating_sub(self.shared.disk.done().0)
    }

    fn hash_role(&self, h: &mut Fnv, counts: bool) {
        self.role.kind().hash(h);
        match &self.role {
            Role::Follower(role) => {
                (role.deadline < role.timeout, role.paused_at.is_some()).hash(h)
            }
            Role::PreCandidate(role) => (&role.votes, self.shared.now < role.yields_until).hash(h),
            Role::Candidate(role) => {
                (&role.votes, role.deadline.is_some(), role.transfer).hash(h);
                (&role.unasked, role.asked_early && role.deadline.is_none()).hash(h);
            }
            Role::Leader(leader) => self.hash_leader(leader, h, counts),
        }
    }

    fn hash_leader(&self, leader: &Leader, h: &mut Fnv, counts: bool) {
        (leader.term_start, leader.uncommitted_bytes()).hash(h);
        (
            leader.transfer.as_ref().map(|t| (t.to, t.is_for_stall, t.awaits_target)),
            leader.transfer_retry_at > 0,
        )
            .hash(h);
        let broadcast = leader.reads.newest_broadcast();
        let offer = leader.transfer.as_ref().filter(|t| t.is_for_stall);
        for (member, p) in &leader.peers {
            (member, p.matched, p.next, p.state, p.inflight()).hash(h);
            let (min_round, commit_sent, fetch, low_disk) = p.fingerprint_state();
            (commit_sent, fetch.is_some(), low_disk, p.was_offered).hash(h);
            let offered_after = offer.filter(|t| t.to == *member).map(|t| t.round_before_offer);
            if counts {
                (fetch, min_round, p.replied_round, offered_after).hash(h);
            } else {
                // Rounds affect behaviour only through these comparisons.
                (min_round > leader.round).hash(h);
                offered_after.map(|round| p.replied_round > round).hash(h);
                for before in leader.reads.in_flight() {
                    (p.replied_round > *before).hash(h);
                }
                for (_, after) in leader.reads.fingerprint_state() {
                    (p.replied_round > after).hash(h);
                }
            }
            if !self.membership().1.is_voter(*member) {
                (p.catch_up.target, leader.keeps_up(*member, self.shared.now, &self.shared))
                    .hash(h);
            }
            if let Some(last) = p.down_after_round {
                (leader.round - last).hash(h);
            }
        }
        if counts {
            (leader.round, broadcast, leader.reads.in_flight()).hash(h);
        }
        for (read, after) in leader.reads.fingerprint_state() {
            read.hash(h);
            if counts {
                after.hash(h);
            } else {
                (Some(after) > broadcast).hash(h);
            }
        }
    }
}
