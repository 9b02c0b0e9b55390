//! Membership changes (dissertation chapter 4): requests, rejections, and the steps from one
//! configuration to another.
//!
//! Changing the voters takes two entries. The first starts the *joint* configuration, in which
//! decisions need a majority of both the old and the new voters. Once it is committed, the second
//! entry switches to the new voters alone. Changing learners or names takes one entry.
//!
//! Two rules limit a single change. A new voter must first be a learner, so that the cluster never
//! waits for a member to fetch the whole log. And the remaining voters must be a majority of the
//! new voters, so that they can finish the change even if every new member fails between the two
//! entries. The one exception is growing from one voter to two, which cannot satisfy this rule.
//! From then on, losing either voter blocks the cluster.

use crate::capabilities::Capabilities;
use crate::quorum::majority;
use crate::types::{Index, MemberId, Membership};
use std::collections::BTreeMap;
use thiserror::Error;

/// A request to the leader to change the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The target configuration: voters, learners and their names.
    pub to: Membership,
    /// Each member's capabilities, from its last hello. A missing member is treated as running the
    /// first release, which cannot complete a membership change.
    pub understands: BTreeMap<MemberId, Capabilities>,
}

/// The reason a membership change was rejected. Nothing was appended to any log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ChangeRefusal {
    /// This replica is not the leader, or is about to step down.
    #[error("not the leader")]
    NotLeader {
        /// The leader, where one is known.
        hint: Option<MemberId>,
    },
    /// The leader has not yet committed an entry in its term, so a configuration from an earlier
    /// leader could still appear.
    #[error("the leader was just elected and has committed nothing yet: try again")]
    JustElected,
    /// Another change is in progress.
    #[error(
        "the membership change at entry {at} is still in progress: try again when it has finished"
    )]
    UnderWay {
        /// The entry that started the change, or the one that will end it.
        at: Index,
    },
    /// The target is not a valid configuration.
    #[error("invalid configuration: {0}")]
    Malformed(&'static str),
    /// There is nothing to change.
    #[error("this configuration is already in effect, since entry {at}")]
    InForce {
        /// The index of the current configuration's entry.
        at: Index,
    },
    /// A member runs a build that would enter the joint configuration and never leave it.
    #[error(
        "{member} runs a build that does not support membership changes, or has not connected \
         yet: upgrade or start it first"
    )]
    OlderMember {
        /// Name of the member.
        member: String,
    },
    /// The target cannot be reached in a single change.
    #[error("this takes more than one change; the next one leads to {}", described(next))]
    TooFar {
        /// The configuration to ask for next ([`next_step`]).
        next: Box<Membership>,
    },
    /// The change could not be committed now.
    #[error("the change needs a majority of the voters before and after it, but no majority responds; \
        unresponsive: {}", silent.join(", "))]
    NoMajority {
        /// The names of the unresponsive voters.
        silent: Vec<String>,
    },
    /// A new voter has not caught up, and the cluster would have to wait for it.
    #[error("{member} has not caught up with the log yet: try again when it has")]
    Behind {
        /// The name of the new voter.
        member: String,
    },
}

fn described(membership: &Membership) -> String {
    let names = |members: &[MemberId]| {
        members.iter().map(|m| membership.name_of(*m)).collect::<Vec<_>>().join(", ")
    };
    let voters = format!("the voters {}", names(&membership.voters));
    match membership.learners.as_slice() {
        [] => voters,
        learners => format!("{voters} and the learners {}", names(learners)),
    }
}

/// Returns the next configuration on the way to the target, which is the target itself if one
/// change suffices. Neither argument may be a joint configuration. There is no step if either has
/// no voters.
#[must_use]
pub fn next_step(from: &Membership, to: &Membership) -> Membership {
    if from.voters.is_empty() || to.voters.is_empty() {
        return to.clone();
    }
    let follows = |m: &MemberId| from.voters.contains(m) || from.learners.contains(m);
    let known = to.voters.iter().all(follows);
    if known && is_one_step(&from.voters, &to.voters) {
        return to.clone();
    }
    let voters = if known { halfway(&from.voters, &to.voters) } else { from.voters.clone() };
    let mut learners: Vec<_> =
        from.learners.iter().chain(&to.learners).chain(&to.voters).copied().collect();
    learners.retain(|m| !voters.contains(m));
    learners.sort_unstable();
    learners.dedup();
    with_names_of(Membership { voters, learners, ..Membership::default() }, [from, to])
}

/// Returns every configuration on the way to the target, ending with the target. The result is
/// empty if the two are equal.
#[must_use]
pub fn steps(from: &Membership, to: &Membership) -> Vec<Membership> {
    let mut all: Vec<Membership> = Vec::new();
    while all.last().unwrap_or(from) != to {
        all.push(next_step(all.last().unwrap_or(from), to));
    }
    all
}

/// True if a single change may make these voters of those.
fn is_one_step(old: &[MemberId], new: &[MemberId]) -> bool {
    let staying = new.iter().filter(|m| old.contains(m)).count();
    staying >= majority(new.len()) || old.len() == 1 && staying == 1 && new.len() == 2
}

/// Voters on the way to others that are too far away: as many newcomers as may come at once without
/// making the cluster larger than it is before or afterwards, and who must stay for them.
fn halfway(old: &[MemberId], goal: &[MemberId]) -> Vec<MemberId> {
    let (staying, leaving): (Vec<_>, Vec<_>) = old.iter().partition(|m| goal.contains(m));
    let newcomers: Vec<_> = goal.iter().filter(|m| !old.contains(m)).copied().collect();
    let fit = (old.len().max(goal.len()) - 1) / 2;
    // Of two voters none can be replaced without a third, and a single one needs a second.
    let added = fit.min(old.len() - 1).clamp(1, newcomers.len());
    let needed = (added + 1).saturating_sub(staying.len());
    let mut voters = staying;
    voters.extend(leaving.into_iter().take(needed));
    voters.extend(newcomers.into_iter().take(added));
    voters.sort_unstable();
    voters
}

/// What the first entry of a change carries: the joint configuration, or at once the wanted one if the
/// voters stay the same.
pub(crate) fn opening(from: &Membership, to: &Membership) -> Membership {
    if from.voters == to.voters {
        return to.clone();
    }
    let joint = Membership { outgoing: from.voters.clone(), ..to.clone() };
    with_names_of(joint, [from, to])
}

/// What the joint configuration leads to. Every leader comes to the same.
pub(crate) fn settled(joint: &Membership) -> Membership {
    let settled = Membership { outgoing: Vec::new(), ..joint.clone() };
    with_names_of(settled, [joint])
}

/// Names exactly the members; where a member has two names the later one counts.
fn with_names_of<const N: usize>(mut new: Membership, known: [&Membership; N]) -> Membership {
    let members = new.members();
    let names = known.into_iter().flat_map(|m| m.names.clone());
    new.names = names.filter(|(member, _)| members.contains(member)).collect();
    new
}

/// What makes a configuration none that anybody could want.
pub(crate) fn fault(wanted: &Membership) -> Option<&'static str> {
    let members = wanted.members();
    if !wanted.is_well_formed() {
        Some("a member list is not sorted or contains duplicates")
    } else if wanted.voters.is_empty() {
        Some("nobody votes")
    } else if !wanted.outgoing.is_empty() {
        Some("outgoing voters must not be given; they are derived from the current configuration")
    } else if wanted.learners.iter().any(|m| wanted.voters.contains(m)) {
        Some("a member is both a voter and a learner")
    } else if members.contains(&MemberId(0)) {
        Some("a member has no id")
    } else if !wanted.names.keys().eq(&members) {
        Some("its names do not match its members")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::{Verdict, verdict};

    /// A configuration of the members in two sets of bits.
    fn of(voters: u64, learners: u64) -> Membership {
        let list = |bits: u64| (0..6).filter(move |n| bits >> n & 1 == 1).map(|n| MemberId(n + 1));
        let named = list(voters | learners).map(|m| (m, format!("n{}", m.0)));
        Membership {
            voters: list(voters).collect(),
            learners: list(learners & !voters).collect(),
            names: named.collect(),
            ..Membership::default()
        }
    }

    /// All pairs of configurations of so many members.
    fn pairs(members: u32) -> impl Iterator<Item = (Membership, Membership)> {
        let all = move || {
            let sets = 1u64..1 << members;
            sets.flat_map(move |voters| (0..1 << members).map(move |l| (voters, l)))
                .filter(|(voters, learners)| voters & learners == 0)
                .map(|(voters, learners)| of(voters, learners))
        };
        all().flat_map(move |from| all().map(move |to| (from.clone(), to)))
    }

    /// Checks one step, and says what it was.
    fn check_step(from: &Membership, to: &Membership) {
        assert_eq!(fault(to), None, "{from:?} to {to:?}");
        assert_ne!(from, to);
        assert_eq!(next_step(from, to), *to, "a leader takes what it named itself");
        for voter in &to.voters {
            let follows = from.voters.contains(voter) || from.learners.contains(voter);
            assert!(follows, "{voter} was no learner: {from:?} to {to:?}");
        }
        let joint = opening(from, to);
        assert_eq!(settled(&joint), *to);
        if (from.voters.len(), to.voters.len()) != (1, 2) {
            // Whoever comes dies at once: those before are enough to end the change.
            let old = verdict(&joint, |m| Some(from.voters.contains(&m)));
            assert_eq!(old, Verdict::Won, "{from:?} to {to:?}");
        }
    }

    fn check_way(from: &Membership, to: &Membership) {
        let way = steps(from, to);
        let newcomers = to.voters.iter().filter(|m| !from.voters.contains(m)).count();
        assert!(way.len() <= newcomers + 2, "{from:?} to {to:?}: {way:?}");
        let mut before = from;
        let size = from.voters.len().max(to.voters.len()).max(3);
        for step in &way {
            check_step(before, step);
            assert!(step.voters.len() <= size, "{from:?} to {to:?} by {step:?}");
            before = step;
        }
        assert_eq!(before, to);
    }

    #[test]
    fn every_configuration_is_reached_from_every_other_by_safe_steps() {
        for (from, to) in pairs(4) {
            check_way(&from, &to);
        }
        for (from, to) in (1..64).flat_map(|from| (1..64).map(move |to| (from, to))) {
            check_way(&of(from, 0), &of(to, 0));
        }
    }

    /// Two sets of members that each could decide, one under either configuration, share a member.
    #[test]
    fn neighbouring_configurations_never_decide_apart() {
        let wins = |m: &Membership, set: u64| {
            verdict(m, |member| Some(set >> (member.0 - 1) & 1 == 1)) == Verdict::Won
        };
        for (from, to) in (1..16).flat_map(|from| (1..16).map(move |to| (from, to))) {
            let (from, to) = (of(from, 0), of(to, 0));
            let joint = opening(&from, &to);
            for set in 0..16 {
                let rest = !set & 15;
                assert!(!(wins(&from, set) && wins(&joint, rest)), "{from:?}, {joint:?}");
                assert!(!(wins(&to, set) && wins(&joint, rest)), "{to:?}, {joint:?}");
            }
        }
    }

    #[test]
    fn three_voters_are_replaced_one_by_one() {
        let way = steps(&of(0b00_0111, 0), &of(0b11_1000, 0));
        let voters: Vec<Vec<u64>> =
            way.iter().map(|m| m.voters.iter().map(|m| m.0).collect()).collect();
        assert_eq!(voters, [[1, 2, 3], [1, 2, 4], [1, 4, 5], [4, 5, 6]]);
        assert_eq!(way[0].learners, [4, 5, 6].map(MemberId), "they follow before they vote");
    }

    #[test]
    fn what_is_no_configuration_is_named() {
        let good = of(0b111, 0b1000);
        assert_eq!(fault(&good), None);
        let bad: [fn(&mut Membership); 7] = [
            |m| m.voters.reverse(),
            |m| m.voters.clear(),
            |m| m.outgoing = vec![MemberId(1)],
            |m| m.learners = vec![MemberId(3)],
            |m| m.voters.insert(0, MemberId(0)),
            |m| drop(m.names.remove(&MemberId(1))),
            |m| drop(m.names.insert(MemberId(9), "n9".into())),
        ];
        let mut said = Vec::new();
        for spoil in bad {
            let mut spoilt = good.clone();
            spoil(&mut spoilt);
            said.push(fault(&spoilt).expect("it makes no sense"));
        }
        said.dedup();
        assert_eq!(said.len(), 6, "each has its own reason, but the two about names: {said:?}");
    }
}
