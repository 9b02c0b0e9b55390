//! Decides when a voter may be removed from the cluster. A removed node stops immediately, in all of its groups.
//!
//! Invariant: a removal never takes the quorum of an additional group. The voters that stay must be a majority of
//! the group. A node that is still running also gives up its vote in the group first: only the leader of that group
//! knows which of its members keep up, and it rejects a change that those members could not commit.

use super::record::{LEAVES_WITHIN_MS, Leaving, Record, read, replace};
use super::survey::{Confirmed, Survey, survey};
use crate::clock;
use crate::host_core::HostCore;
use holdfast_consensus::{MemberId, Membership};
use std::time::Instant;

/// The removal of one voter from the cluster.
pub(crate) struct Departure<'a> {
    pub(crate) voter: MemberId,
    /// The members of the cluster without it.
    pub(crate) next: &'a Membership,
    /// The node is permanently down, so its removal costs no group a working member.
    pub(crate) is_lost: bool,
    /// No other node is giving up its votes. A group's record has room for one.
    pub(crate) has_turn: bool,
}

impl Departure<'_> {
    /// Succeeds if every group can do without the voter. Otherwise asks the groups to demote it, and returns why the
    /// removal has to wait.
    pub(crate) async fn prepare(&self, host: &HostCore, until: Instant) -> Result<(), String> {
        let mut outcome = Ok(());
        let Survey { confirmed, waiting } = survey(host, until).await?;
        // The announcement must outlast the removal, or the group would give the node a vote again.
        let leaving =
            |record: &Record| record.leaves_at(clock::wall_millis() + LEAVES_WITHIN_MS / 2);
        // The announcement and the bootstrap both replace the record, so one of them sees the other.
        for (group, _) in waiting.iter().filter(|(_, record)| leaving(record) != Some(self.voter)) {
            if self.has_turn {
                announce(host, *group, self.voter).await;
            }
            outcome = Err(format!("group {group} is about to bootstrap"));
        }
        for confirmed in confirmed {
            let leaving = leaving(&confirmed.record);
            if self.is_safe(&confirmed, leaving) {
                continue;
            }
            let (group, name) = (confirmed.group, confirmed.nodes.name_of(self.voter));
            if !self.has_turn {
                return Err("another member is leaving the cluster".to_owned());
            }
            if leaving != Some(self.voter) {
                tracing::info!(
                    group,
                    "{name} is leaving: removing its vote in group {group} first"
                );
                announce(host, group, self.voter).await;
            }
            outcome = Err(format!(
                "group {group} still needs the vote of {name}; a majority of its other voters must run and keep up{}",
                host.settings.front_end.hint(" (see `holdfast status`)")
            ));
        }
        outcome
    }

    /// `leaving` is the node that the group has been asked to demote. Any other node may be promoted at any time.
    fn is_safe(&self, confirmed: &Confirmed, leaving: Option<MemberId>) -> bool {
        let node_of = |voter: &MemberId| {
            let here = confirmed.record.here.values().find(|here| here.member == voter.0);
            here.map(|here| MemberId(here.node))
        };
        let voters: Vec<_> = confirmed.members.voters.iter().map(node_of).collect();
        let staying = voters.iter().flatten().filter(|node| self.next.is_voter(**node)).count();
        let votes = voters.contains(&Some(self.voter));
        let is_demoted = !votes && leaving == Some(self.voter) && self.has_turn;
        let may_get_vote = !votes && !is_demoted;
        (self.is_lost || is_demoted) && 2 * staying > voters.len() + usize::from(may_get_vote)
    }
}

/// Asks a group to demote a node. The write is conditional, and the caller checks again whether it took effect.
async fn announce(host: &HostCore, group: u64, node: MemberId) {
    let Some(known) = read(host, group).await else { return };
    let leaving = Leaving { node: node.0, until_ms: clock::wall_millis() + LEAVES_WITHIN_MS };
    let next = Record { leaving: Some(leaving), ..known.record.clone() };
    replace(host, group, known, &next).await;
}

#[cfg(test)]
mod model_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::record::Here;

    /// Whether node 2 may be removed. Node and member ids are equal here.
    fn is_safe(is_lost: bool, voters: &[u64], leaving: Option<u64>, next: &[u64]) -> bool {
        let of = |ids: &[u64]| {
            Membership::of_voters(ids.iter().map(|id| (MemberId(*id), id.to_string())))
        };
        let here = (1..=3).map(|id| (id.to_string(), Here { node: id, member: id })).collect();
        let (record, nodes) = (Record { here, ..Record::default() }, of(&[1, 2, 3]));
        let group =
            Confirmed { group: 7, record, nodes, members: of(voters), runs_everywhere: true };
        Departure { voter: MemberId(2), next: &of(next), is_lost, has_turn: true }
            .is_safe(&group, leaving.map(MemberId))
    }

    #[test]
    fn a_lost_voter_is_removed_only_if_the_others_are_a_majority_of_the_group() {
        assert!(is_safe(true, &[1, 2, 3], None, &[1, 3]));
        assert!(!is_safe(true, &[1, 2, 3], None, &[1]), "it has not followed the last change");
        assert!(!is_safe(true, &[1, 2], Some(2), &[1]) && !is_safe(true, &[1], None, &[1]));
        assert!(is_safe(true, &[1], Some(2), &[1]));
    }

    #[test]
    fn a_running_voter_is_removed_only_after_the_group_has_demoted_it() {
        assert!(!is_safe(false, &[1, 2, 3], Some(2), &[1, 3]));
        assert!(!is_safe(false, &[1, 3], None, &[1, 3]), "it may be promoted again");
        assert!(is_safe(false, &[1, 3], Some(2), &[1, 3]));
    }
}
