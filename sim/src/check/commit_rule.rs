//! The commit rule. A leader commits an entry of its own term, and all earlier entries, once it is
//! durable on a majority of every voter set (Raft 5.3 and 5.4.2, figure 8). Other members commit
//! only what a leader has committed. A leader's match index for a member never exceeds what that
//! member has acknowledged.
//!
//! Every increase of a commit index is checked against the durable logs, so a premature commit is
//! detected even without a crash.
//!
//! Real implementations have committed entries of earlier terms by counting (logcabin #44), treated
//! half of an even group as a majority (hashicorp/raft 163a55f), committed beyond what the leader's
//! message matched (KAFKA-14704), counted entries before they were durable (etcd #14370), and
//! consulted only one half of a joint configuration (braft #410).

use super::quorum::Quorum;
use super::{Verdict, Violation};
use holdfast_consensus::{Index, LogId, MemberId, Membership, Term};

/// The name of this property.
pub const PROPERTY: &str = "commit-rule";

/// A member's report that all entries up to one entry are committed.
#[derive(Copy, Clone, Debug)]
pub struct Claim<'a> {
    /// The member.
    pub who: &'a str,
    /// The entry.
    pub through: LogId,
    /// The term in which it is the leader, if any.
    pub leads: Option<Term>,
    /// The configuration that it uses for quorums.
    pub membership: &'a Membership,
    /// The last entry that was known committed before.
    pub known: LogId,
}

/// Checks a claim. `holds` reports which members have the entry durably.
///
/// # Errors
/// The claim violates the rule.
pub fn check(claim: &Claim<'_>, holds: impl Fn(MemberId) -> bool) -> Verdict {
    let Claim { who, through, leads, membership, known } = claim;
    let Some(term) = leads else {
        if through.index > known.index {
            return violation(format!(
                "{who} is not a leader and commits {through}; the last committed entry is {known}"
            ));
        }
        return Ok(());
    };
    if through.term != *term {
        return violation(format!(
            "{who}, the leader of term {term}, commits {through} from an earlier term by \
             counting replicas"
        ));
    }
    // Count independently of the quorum code under test.
    for half in [&membership.voters, &membership.outgoing] {
        let holders = half.iter().filter(|m| holds(**m)).count();
        let is_unused = half.is_empty() && !membership.voters.is_empty();
        if !is_unused && holders < Quorum::Replication.size(half.len()) {
            return violation(format!(
                "{who} commits {through}, which is durable on only {holders} of {} voters",
                half.len()
            ));
        }
    }
    Ok(())
}

/// Checks that the match index of the leader of `term` for a member does not exceed `acknowledged`,
/// the member's highest acknowledgement in that term.
///
/// # Errors
/// The match index is higher.
pub fn check_match(
    leader: &str,
    term: Term,
    member: &str,
    matched: Index,
    acknowledged: LogId,
) -> Verdict {
    if matched <= acknowledged.index {
        return Ok(());
    }
    violation(format!(
        "{leader}, the leader of term {term}, has match index {matched} for {member}, \
         which acknowledged {acknowledged}"
    ))
}

fn violation(what: String) -> Verdict {
    Err(Violation::new(PROPERTY, what))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership(voters: u64, outgoing: &[u64]) -> Membership {
        let named = (1..=voters).map(|n| (MemberId(n), format!("n{n}")));
        let outgoing = outgoing.iter().map(|n| MemberId(*n)).collect();
        Membership { outgoing, ..Membership::of_voters(named) }
    }

    fn claim(leads: Option<u64>, term: u64, membership: &Membership, holders: &[u64]) -> Verdict {
        let claim = Claim {
            who: "n1",
            through: LogId::new(term, 9),
            leads: leads.map(Term),
            membership,
            known: LogId::new(1, 7),
        };
        check(&claim, |m| holders.contains(&m.0))
    }

    #[test]
    fn earlier_term_is_not_committed_by_counting() {
        let three = membership(3, &[]);
        assert_eq!(claim(Some(3), 3, &three, &[1, 2]), Ok(()));
        assert!(claim(Some(3), 2, &three, &[1, 2, 3]).is_err());
    }

    #[test]
    fn half_of_the_voters_is_not_a_majority() {
        let four = membership(4, &[]);
        assert_eq!(claim(Some(3), 3, &four, &[1, 2, 3]), Ok(()));
        assert!(claim(Some(3), 3, &four, &[1, 2]).is_err());
        assert!(claim(Some(3), 3, &four, &[1, 2, 5, 6, 7]).is_err(), "non-members do not count");
        let joint = membership(3, &[4, 5, 6]);
        assert_eq!(claim(Some(3), 3, &joint, &[1, 2, 4, 5]), Ok(()));
        assert!(claim(Some(3), 3, &joint, &[1, 2, 3, 4]).is_err(), "the other half");
        assert!(claim(Some(3), 3, &Membership::default(), &[1]).is_err(), "no voters");
    }

    #[test]
    fn follower_commits_only_after_a_leader() {
        let three = membership(3, &[]);
        assert!(claim(None, 3, &three, &[1, 2, 3]).is_err());
        let known = Claim {
            who: "n1",
            through: LogId::new(1, 7),
            leads: None,
            membership: &three,
            known: LogId::new(1, 7),
        };
        assert_eq!(check(&known, |_| false), Ok(()));
    }

    #[test]
    fn unacknowledged_match_index_is_detected() {
        let matched = |index| check_match("n1", Term(2), "n2", Index(index), LogId::new(2, 5));
        assert_eq!(matched(5), Ok(()));
        assert!(matched(6).is_err());
    }
}
