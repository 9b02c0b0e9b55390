//! A further group follows the metadata group a moment later, and a node that has left stops at once. So a voter may
//! leave only when those that stay are a majority of that group too, or nobody could ever change it again. Of two voters
//! one never is: then the one that leaves gives up its vote there first.

use super::founding::{Leaving, Record, read, replace};
use crate::clock;
use crate::node::Node;
use holdfast_consensus::{MemberId, Membership};

/// How long a node stays without its vote if nobody wants it to leave any more, in milliseconds. A wall clock that is
/// wrong only changes that time.
const LEAVES_WITHIN_MS: u64 = 30_000;

/// Whose votes a group needs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Needs {
    /// For each of its voters the node, if that still bears its name; `None` while that is not settled, or not known here.
    voters: Option<Vec<Option<MemberId>>>,
    /// The node that is given no vote for some time yet.
    leaving: Option<MemberId>,
}

impl Needs {
    /// As this node sees them; `None` of a group that was never founded.
    pub(crate) async fn of(node: &Node, group: u64) -> Option<Self> {
        let Some(known) = read(node, group).await else { return Some(Self::default()) };
        let record = &known.record;
        record.founded.as_ref()?;
        let status = node.groups().statuses().into_iter().find(|status| status.group == group);
        let settled = status.filter(|status| status.not_ready().is_none() && status.is_settled);
        let node_of = |voter: &MemberId| {
            record.here.values().find(|here| here.member == voter.0).map(|here| MemberId(here.node))
        };
        let voters = settled.map(|it| it.replica.membership.voters.iter().map(node_of).collect());
        Some(Self {
            voters,
            leaving: record.leaves_at(clock::wall_millis() + LEAVES_WITHIN_MS / 2),
        })
    }

    /// True if the group goes on when this voter has gone and `next` are the nodes. Unless it is known to be leaving,
    /// the group may be giving it a vote right now.
    pub(crate) fn can_spare(&self, going: MemberId, next: &Membership) -> bool {
        let Some(voters) = &self.voters else { return false };
        let stay = voters.iter().flatten().filter(|node| next.is_voter(**node)).count();
        let may_vote = !voters.contains(&Some(going)) && self.leaving != Some(going);
        2 * stay > voters.len() + usize::from(may_vote)
    }
}

/// Has a group take the vote of a node that is to leave.
pub(crate) async fn announce(node: &Node, group: u64, going: MemberId) {
    let Some(known) = read(node, group).await else { return };
    let now = clock::wall_millis();
    if known.record.leaves_at(now + LEAVES_WITHIN_MS / 2) != Some(going) {
        tracing::info!(group, "a member leaves once group {group} can do without its vote");
        let leaving = Some(Leaving { node: going.0, until_ms: now + LEAVES_WITHIN_MS });
        let next = Record { leaving, ..known.record.clone() };
        // Whoever wishes it looks again.
        replace(node, group, known, &next).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_goes_only_if_those_that_stay_are_a_majority_of_the_group() {
        let spares = |voters: &[u64], leaving: Option<u64>, next: &[u64]| {
            let voters = Some(voters.iter().map(|id| Some(MemberId(*id))).collect());
            let next = Membership::of_voters(next.iter().map(|id| (MemberId(*id), id.to_string())));
            Needs { voters, leaving: leaving.map(MemberId) }.can_spare(MemberId(2), &next)
        };
        assert!(spares(&[1, 2, 3], None, &[1, 3]));
        assert!(!spares(&[1, 2, 3], None, &[1]), "it has yet to follow the change before");
        assert!(!spares(&[1, 2], Some(2), &[1]) && !spares(&[1], None, &[1]));
        assert!(spares(&[1], Some(2), &[1]));
    }
}
