//! Quorum arithmetic as pure functions of a configuration. Every quorum decision uses this module,
//! so two rules are implemented once: a joint configuration needs both majorities (dissertation
//! 4.3), and learners never count.

use crate::types::{Index, MemberId, Membership};

/// The number of voters that can be counted without allocating. A leader counts several times per
/// step.
const ON_STACK: usize = 7;

/// The result of a vote so far.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every voter set has a majority in favour.
    Won,
    /// Some voter set can no longer reach a majority.
    Lost,
    /// Neither yet.
    Pending,
}

/// Smallest number of members that is more than half of `members`.
#[must_use]
pub const fn majority(members: usize) -> usize {
    members / 2 + 1
}

/// The sets that each need a majority: the voters and, in a joint configuration, the outgoing
/// voters.
fn voter_sets(membership: &Membership) -> impl Iterator<Item = &[MemberId]> {
    [membership.voters.as_slice(), membership.outgoing.as_slice()]
        .into_iter()
        .enumerate()
        // An empty `outgoing` means that the configuration is not joint, so it is skipped. An empty
        // `voters` is kept, so that a member without a configuration never has a quorum.
        .filter(|(position, members)| *position == 0 || !members.is_empty())
        .map(|(_, members)| members)
}

/// Returns the highest value that a majority of every voter set has reached, or zero if there are
/// no voters.
#[must_use]
pub fn reached(membership: &Membership, value: impl Fn(MemberId) -> u64) -> u64 {
    voter_sets(membership)
        .map(|members| {
            let (mut stack, mut heap) = ([0; ON_STACK], Vec::new());
            let values = stack.get_mut(..members.len()).unwrap_or_else(|| {
                heap.resize(members.len(), 0);
                &mut heap
            });
            values.iter_mut().zip(members).for_each(|(slot, m)| *slot = value(*m));
            values.sort_unstable_by(|a, b| b.cmp(a));
            // In descending order, a majority has reached the value at this position.
            values.get(majority(members.len()) - 1).copied().unwrap_or(0)
        })
        .min()
        .unwrap_or(0)
}

/// The highest index that a quorum holds durably, given each member's durable match.
#[must_use]
pub fn committed(membership: &Membership, matched: impl Fn(MemberId) -> Index) -> Index {
    Index(reached(membership, |m| matched(m).0))
}

/// Tallies a vote. `vote` returns a member's response, or `None` if it has not responded.
#[must_use]
pub fn verdict(membership: &Membership, vote: impl Fn(MemberId) -> Option<bool>) -> Verdict {
    let mut worst = Verdict::Won;
    for members in voter_sets(membership) {
        let yes = members.iter().filter(|m| vote(**m) == Some(true)).count();
        let no = members.iter().filter(|m| vote(**m) == Some(false)).count();
        let needed = majority(members.len());
        if members.len().saturating_sub(no) < needed {
            return Verdict::Lost;
        }
        if yes < needed {
            worst = Verdict::Pending;
        }
    }
    worst
}

/// Returns the voters for which `answered` is false, which a member without a quorum is waiting
/// for.
#[must_use]
pub fn missing(membership: &Membership, answered: impl Fn(MemberId) -> bool) -> Vec<MemberId> {
    membership.members().into_iter().filter(|m| membership.is_voter(*m) && !answered(*m)).collect()
}

/// True if every majority of every voter set has a member for which `is_chosen` is true.
pub(crate) fn overlaps_every_majority(
    membership: &Membership,
    is_chosen: impl Fn(MemberId) -> bool,
) -> bool {
    voter_sets(membership).all(|members| {
        let others = members.iter().filter(|member| !is_chosen(**member)).count();
        others < majority(members.len())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(count: u64) -> Membership {
        Membership::of_voters((1..=count).map(|n| (MemberId(n), format!("n{n}"))))
    }

    fn at(values: &'static [u64]) -> impl Fn(MemberId) -> Index {
        move |m| Index(values[usize::try_from(m.0 - 1).expect("small")])
    }

    #[test]
    fn an_even_group_needs_more_than_half() {
        assert_eq!(committed(&voters(4), at(&[5, 5, 3, 3])), Index(3));
        assert_eq!(committed(&voters(4), at(&[5, 5, 5, 3])), Index(5));
    }

    #[test]
    fn the_order_of_members_does_not_matter() {
        assert_eq!(committed(&voters(5), at(&[9, 1, 8, 2, 7])), Index(7));
        assert_eq!(committed(&voters(3), at(&[0, 4, 9])), Index(4));
        assert_eq!(committed(&voters(1), at(&[6])), Index(6));
    }

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let mut joint = voters(6);
        joint.outgoing = vec![MemberId(1), MemberId(2), MemberId(3)];
        joint.voters = vec![MemberId(4), MemberId(5), MemberId(6)];
        assert_eq!(committed(&joint, at(&[5, 5, 5, 10, 10, 10])), Index(5));
        let yes_new = |m: MemberId| (m.0 > 3).then_some(true);
        assert_eq!(verdict(&joint, yes_new), Verdict::Pending);
        assert_eq!(verdict(&joint, |m| Some(m.0 > 2)), Verdict::Lost);
        assert_eq!(verdict(&joint, |m| (m.0 != 1 && m.0 != 6).then_some(true)), Verdict::Won);
    }

    #[test]
    fn learners_never_count() {
        let mut m = voters(3);
        m.learners = vec![MemberId(4), MemberId(5)];
        assert_eq!(committed(&m, at(&[7, 0, 0, 7, 7])), Index(0));
        assert_eq!(verdict(&m, |m| (m.0 != 2 && m.0 != 3).then_some(true)), Verdict::Pending);
        assert_eq!(missing(&m, |m| m.0 == 1), [MemberId(2), MemberId(3)]);
    }

    #[test]
    fn empty_configuration_has_no_quorum() {
        let none = Membership::default();
        assert_eq!(committed(&none, |_| Index(9)), Index(0));
        assert_ne!(verdict(&none, |_| Some(true)), Verdict::Won);
    }
}
