//! The quorum sizes that the checkers require. This specification shares no code with the quorum
//! module under test, so a variant of the protocol must change both.

use holdfast_consensus::{MemberId, Membership};

/// The purpose of a quorum.
#[derive(Copy, Clone, Debug)]
pub(crate) enum Quorum {
    /// Grants votes, pre-votes or a lease. All of these must intersect every replication quorum.
    Election,
    /// Commits an entry, confirms a read, or keeps a leader from stepping down.
    Replication,
    /// Does both, so the cluster stays available without the other voters.
    Both,
}

impl Quorum {
    /// The pairs that must intersect: for one leader per term, and for leader completeness.
    pub(crate) const INTERSECTING: [(Self, Self); 3] = [
        (Self::Election, Self::Election),
        (Self::Election, Self::Replication),
        (Self::Replication, Self::Election),
    ];

    /// Returns how many of this number of voters are needed. It is never zero.
    pub(crate) fn size(self, voters: usize) -> usize {
        match self {
            Self::Election | Self::Replication => voters / 2 + 1,
            Self::Both => Self::Election.size(voters).max(Self::Replication.size(voters)),
        }
    }

    /// Returns true if the members that satisfy the predicate are a quorum of every voter set.
    pub(crate) fn is_met(self, membership: &Membership, counts: impl Fn(MemberId) -> bool) -> bool {
        let is_met =
            |set: &[MemberId]| set.iter().filter(|m| counts(**m)).count() >= self.size(set.len());
        is_met(&membership.voters)
            && (membership.outgoing.is_empty() || is_met(&membership.outgoing))
    }
}
