//! One place of a log as the checkers see it, and the arithmetic of configurations that they judge
//! by: their own, since the product's is what is judged.

use holdfast_consensus::{Body, Entry, MemberId, Membership};
use std::fmt;

/// A set of members, one bit each: the first member has the lowest.
pub(super) type Set = u8;

/// One place of a log: the term of the entry, and what it carries.
pub(super) type Cell = (u64, Payload);

/// What an entry carries.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Payload {
    Blank,
    Command(u8),
    Configuration(Configuration),
    /// The entry was given up for a snapshot: it may have been any.
    Compacted,
}

/// Who decides: a majority of the voters, and in the joint phase one of the outgoing ones too.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Configuration {
    pub(super) voters: Set,
    pub(super) outgoing: Set,
    pub(super) learners: Set,
}

/// Where a member stands in a cluster of the search.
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

/// True if both places may hold the same entry.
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

    /// Whoever votes, in either half.
    pub(super) const fn electors(self) -> Set {
        self.voters | self.outgoing
    }

    /// True if these members are enough to decide.
    pub(super) const fn decides(self, members: Set) -> bool {
        const fn most(half: Set, members: Set) -> bool {
            (half & members).count_ones() * 2 > half.count_ones()
        }
        most(self.voters, members) && (self.outgoing == 0 || most(self.outgoing, members))
    }

    /// Members that decide by this configuration while the others decide by another one.
    pub(super) fn apart(self, other: Self) -> Option<Set> {
        (0..=Set::MAX).find(|members| self.decides(*members) && other.decides(!members))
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

/// A set of members, for people.
pub(super) fn names(set: Set) -> String {
    let names: Vec<String> = members_of(set).map(|m| format!("n{}", m.0)).collect();
    if names.is_empty() { "nobody".to_owned() } else { names.join(" ") }
}

/// A place of a log, for people.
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

    const fn of(voters: Set, outgoing: Set) -> Configuration {
        Configuration { voters, outgoing, learners: 0 }
    }

    #[test]
    fn a_joint_configuration_is_decided_by_both_halves() {
        assert!(of(0b0111, 0).decides(0b0011));
        assert!(!of(0b1111, 0).decides(0b0011), "half is no majority");
        assert!(!of(0b1011, 0b0111).decides(0b1001), "the outgoing voters are asked too");
        assert!(of(0b1011, 0b0111).decides(0b0011));
        assert!(!of(0, 0).decides(0b1111), "nobody votes");
    }

    #[test]
    fn majorities_that_share_nobody_are_found() {
        assert_eq!(of(0b0111, 0).apart(of(0b1011, 0b0111)), None);
        assert_eq!(of(0b0111, 0).apart(of(0b1111, 0)), None, "one voter more");
        assert!(of(0b0111, 0).apart(of(0b1011, 0)).is_some(), "one for another in one step");
    }
}
