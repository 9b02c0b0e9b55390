//! A replica's election timeout stays within what its failed terms and recent commits justify.
//!
//! The other checkers can therefore rely on the timeout that it publishes.

use super::ensure;
use super::quorum::SAMPLE_EVERY;
use crate::world::{MILLISECOND, World};
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::traits::Contact;
use holdfast_consensus::{Micros, Term};
use holdfast_host::Published;
use holdfast_sim::check::timeout_limit::{Observed, TimeoutLimit};

#[derive(Clone, Default)]
pub(crate) struct Timeout {
    limit: TimeoutLimit,
    term: Term,
    contact: Option<Contact>,
    /// The changes that no sample has shown yet happened after this time.
    unseen_from: Micros,
    /// The longest timeout, as last published.
    pub(super) current: Micros,
    /// The longest timeout in the group since this replica last heard a leader with a quorum.
    pub(super) longest_since_led: Micros,
}

impl Timeout {
    /// `absent_at` is when the process was last paused, stopping or down. `quorum_trip` is its round trip to the
    /// quickest quorum that it can reach.
    pub(super) fn observe(
        &mut self,
        world: &World,
        published: Option<&Published>,
        absent_at: Micros,
        quorum_trip: Micros,
    ) {
        let now = world.now();
        let timing = world.setup.timing;
        // A status is published a little late, and much later if a pause comes in between.
        let fresh_from = now.saturating_sub(timing.heartbeat_ms * MILLISECOND + 4 * SAMPLE_EVERY);
        let running = published.and_then(|it| Some((it.election_timeout, it.replica.as_ref()?)));
        // A group that is created again starts with a lower term.
        let Some((timeout, status)) = running.filter(|(_, it)| it.hard.term >= self.term) else {
            *self = Self { unseen_from: fresh_from, ..Self::default() };
            return;
        };
        let is_fresh = absent_at < fresh_from;
        let is_new_contact = std::mem::replace(&mut self.contact, status.contact) != status.contact;
        let leads = status.role == RoleKind::Leader;
        let campaigns = matches!(status.role, RoleKind::PreCandidate | RoleKind::Candidate);
        let state = Observed {
            term: status.hard.term,
            last: status.last.index,
            commit: status.commit,
            contact: status.contact.filter(|_| is_new_contact && is_fresh),
            round_trip: if leads { world.network.borrow().longest_round_trip() } else { 0 },
            pre_vote_trip: if campaigns { quorum_trip } else { 0 },
        };
        let configured = (timing.election_min_ms * MILLISECOND, world.setup.election());
        self.limit.observe(state, (self.unseen_from, now), configured);
        if is_fresh {
            self.unseen_from = fresh_from;
        }
        self.term = status.hard.term;
        self.current = timeout;
    }

    pub(super) fn check(&self) -> Result<(), String> {
        ensure!(
            self.current <= self.limit.longest(),
            "has an election timeout of {} us, but its failed terms and recent commits justify {} us",
            self.current,
            self.limit.longest()
        );
        Ok(())
    }
}
