//! The replica's runtime status, and whether it allows destroying data.

use super::Keep;
use crate::stamp::VolumeId;
use holdfast_consensus::traits::Contact;
use holdfast_consensus::{ClusterId, Index, MemberId, Micros, Term};

/// The maximum age of a leader contact, in microseconds.
pub const CONTACT_MAX_AGE: Micros = 5_000_000;

/// The replica's current status, as reported by its runtime. The guard trusts the runtime only for
/// these values and reads the store itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeStatus {
    /// The member; zero if it has no identity yet.
    pub member: MemberId,
    /// The cluster that the partition storage's directory belongs to.
    pub cluster: ClusterId,
    /// The volume that stores the partitions.
    pub volume: VolumeId,
    /// The state epoch in which the partition storage was last fully checked.
    pub state_epoch: u64,
    /// Now, on the clock that counts suspend.
    pub now: Micros,
    /// Contact with the current leader
    /// ([`Replica::contact`](holdfast_consensus::replica::Replica::contact)).
    pub contact: Option<Contact>,
    /// The replica has stopped applying.
    pub stopped: bool,
    /// The process is shutting down.
    pub shutting_down: bool,
    /// The member is fenced. It may have lost acknowledged writes, and does not vote or campaign
    /// until it is replaced or released.
    pub held: bool,
    /// A digest dispute is open: replicas report different digests for one index.
    pub dispute: bool,
}

/// The former name of [`RuntimeStatus`].
#[deprecated(note = "renamed to `RuntimeStatus`")]
pub type Standing = RuntimeStatus;

/// Proof that the replica is caught up. It has applied the commit index that the current leader
/// reported at most five seconds ago, and that leader has committed an entry in its term.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct AppliedCaughtUp {
    leader: MemberId,
    term: Term,
    commit: Index,
    applied: Index,
}

impl AppliedCaughtUp {
    /// Checks that the replica is caught up.
    ///
    /// # Errors
    /// A [`Keep`] that names the unmet condition.
    pub fn check(standing: &RuntimeStatus, applied: Index) -> Result<Self, Keep> {
        let contact = leader_known(standing)?;
        own_term(&contact)?;
        recent(standing, &contact)?;
        covered(&contact, applied)?;
        let Contact { leader, term, commit, .. } = contact;
        Ok(Self { leader, term, commit, applied })
    }

    /// The leader.
    #[must_use]
    pub const fn leader(&self) -> MemberId {
        self.leader
    }

    /// Its term.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.term
    }

    /// What it had committed.
    #[must_use]
    pub const fn commit(&self) -> Index {
        self.commit
    }

    /// What was applied here.
    #[must_use]
    pub const fn applied(&self) -> Index {
        self.applied
    }
}

fn leader_known(standing: &RuntimeStatus) -> Result<Contact, Keep> {
    standing.contact.ok_or(Keep::NoLeader)
}

/// The commit index of a leader that has committed nothing in its own term may lag behind what its
/// predecessor committed (Raft paper, section 8).
fn own_term(contact: &Contact) -> Result<(), Keep> {
    if contact.own_term { Ok(()) } else { Err(Keep::FreshLeader { term: contact.term }) }
}

/// An old contact says nothing about now; a clock that went back says nothing at all.
fn recent(standing: &RuntimeStatus, contact: &Contact) -> Result<(), Keep> {
    match standing.now.checked_sub(contact.at) {
        Some(age) if age <= CONTACT_MAX_AGE => Ok(()),
        age => Err(Keep::OldContact { age: age.unwrap_or(Micros::MAX) }),
    }
}

fn covered(contact: &Contact, applied: Index) -> Result<(), Keep> {
    if applied >= contact.commit {
        return Ok(());
    }
    Err(Keep::NotCaughtUp { applied, commit: contact.commit })
}

/// Stopped, leaving, held or disputed replicas destroy nothing: what they hold may be wrong.
pub(super) fn awake(standing: &RuntimeStatus) -> Result<(), Keep> {
    not_stopped(standing)?;
    not_leaving(standing)?;
    not_held(standing)?;
    not_disputed(standing)
}

/// A replica that stopped applying is wrong for ever, however current its index.
fn not_stopped(standing: &RuntimeStatus) -> Result<(), Keep> {
    if standing.stopped { Err(Keep::Stopped) } else { Ok(()) }
}

fn not_leaving(standing: &RuntimeStatus) -> Result<(), Keep> {
    if standing.shutting_down { Err(Keep::ShuttingDown) } else { Ok(()) }
}

fn not_held(standing: &RuntimeStatus) -> Result<(), Keep> {
    if standing.held { Err(Keep::Held) } else { Ok(()) }
}

fn not_disputed(standing: &RuntimeStatus) -> Result<(), Keep> {
    if standing.dispute { Err(Keep::Dispute) } else { Ok(()) }
}

/// Without an identity no partition belongs to this node, and every copy would seem a stranger's.
pub(super) fn identified(standing: &RuntimeStatus) -> Result<(), Keep> {
    let nobody = standing.member == MemberId(0) || standing.volume == VolumeId(0);
    if nobody { Err(Keep::NoIdentity) } else { Ok(()) }
}
