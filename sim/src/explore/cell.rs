//! The checkers' model of log entries and quorums. It is independent of the quorum code under test.

use crate::check::quorum::Quorum;
use holdfast_consensus::{Body, Entry, MemberId, Membership};
use std::fmt;

/// A set of members, one bit each: the first member has the lowest.
pub(super) type Set = u8;

/// A log entry: its term and payload.
pub(super) type Cell = (u64, Payload);

/// What an entry carries.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Payload {
    Blank,
    Command(u8),
    Configuration(Configuration),
    /// The entry was compacted into a snapshot, so it matches any entry.
    Compacted,
}

/// A quorum is a majority of the voters and, in a joint configuration, also of the outgoing voters.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Configuration {
    pub(super) voters: Set,
    pub(super) outgoing: Set,
    pub(super) learners: Set,
}

/// Returns a member's zero-based position in the cluster.
pub(super) fn position(member: MemberId) -> usize {
    usize::try_from(member.0).unwrap_or(1) - 1
}

/// The set of these members.
pub(super) fn set_of(members: &[MemberId]) -> Set {
    members.iter().fold(0, |set, member| set | 1 << position(*member))
}

/// The members of a set.
pub(super) fn members_of(set: Set) -> impl Iterator<Item = MemberId> {
    (0..8).filter(move |n| set >> n & 1 == 1).map(|n| MemberId(n + 1))
}

pub(super) fn cell(entry: &Entry) -> Cell {
    let payload = match &entry.body {
        Body::Blank => Payload::Blank,
        Body::Command(bytes) => Payload::Command(bytes.first().copied().unwrap_or(0)),
        Body::Membership(membership) => Payload::Configuration(Configuration::of(membership)),
    };
    (entry.id.term.0, payload)
}

/// True if the two cells may be the same entry.
pub(super) fn same(a: Cell, b: Cell) -> bool {
    a == b || a.1 == Payload::Compacted || b.1 == Payload::Compacted
}

impl Configuration {
    pub(super) fn of(membership: &Membership) -> Self {
        Self {
            voters: set_of(&membership.voters),
            outgoing: set_of(&membership.outgoing),
            learners: set_of(&membership.learners),
        }
    }

    /// The voters of both halves.
    pub(super) const fn all_voters(self) -> Set {
        self.voters | self.outgoing
    }

    /// True if these members are a quorum.
    pub(super) fn is_quorum(self, quorum: Quorum, members: Set) -> bool {
        let count = |set: Set| set.count_ones() as usize;
        let is_met = |half: Set| count(half & members) >= quorum.size(count(half));
        is_met(self.voters) && (self.outgoing == 0 || is_met(self.outgoing))
    }

    /// Finds a quorum of this configuration whose complement is a quorum of `other`.
    pub(super) fn disjoint_quorum(self, other: Self) -> Option<Set> {
        Quorum::INTERSECTING.into_iter().find_map(|(a, b)| {
            (0..=Set::MAX).find(|set| self.is_quorum(a, *set) && other.is_quorum(b, !set))
        })
    }
}

impl fmt::Display for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&names(self.voters))?;
        if self.outgoing != 0 {
            write!(f, " joint with {}", names(self.outgoing))?;
        }
        if self.learners != 0 {
            write!(f, "; {} learn", names(self.learners))?;
        }
        Ok(())
    }
}

/// Formats a set of members.
pub(super) fn names(set: Set) -> String {
    let names: Vec<String> = members_of(set).map(|m| format!("n{}", m.0)).collect();
    if names.is_empty() { "nobody".to_owned() } else { names.join(" ") }
}

/// Formats a log entry.
pub(super) fn show((term, payload): Cell) -> String {
    match payload {
        Payload::Blank => format!("t{term} blank"),
        Payload::Command(n) => format!("t{term} command {n}"),
        Payload::Configuration(who) => format!("t{term} configuration ({who})"),
        Payload::Compacted => format!("t{term} compacted"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Quorum::Both;

    const fn of(voters: Set, outgoing: Set) -> Configuration {
        Configuration { voters, outgoing, learners: 0 }
    }

    #[test]
    fn joint_quorum_needs_both_majorities() {
        assert!(of(0b0111, 0).is_quorum(Both, 0b0011));
        assert!(!of(0b1111, 0).is_quorum(Both, 0b0011), "half is no majority");
        assert!(!of(0b1011, 0b0111).is_quorum(Both, 0b1001), "the outgoing voters are asked too");
        assert!(of(0b1011, 0b0111).is_quorum(Both, 0b0011));
        assert!(!of(0, 0).is_quorum(Both, 0b1111), "no voters");
    }

    #[test]
    fn disjoint_quorums_are_found() {
        assert_eq!(of(0b0111, 0).disjoint_quorum(of(0b1011, 0b0111)), None);
        assert_eq!(of(0b0111, 0).disjoint_quorum(of(0b1111, 0)), None, "one voter more");
        assert!(
            of(0b0111, 0).disjoint_quorum(of(0b1011, 0)).is_some(),
            "one for another in one step"
        );
    }
}
