//! The startup rollback check of an additional group. As in group 0, a restarting member first
//! collects its peers' records about it, for at most an election timeout. Records that arrive later
//! are checked by the event loop. A member whose folder is known to be a copy waits without a limit.
//!
//! Invariant: a member that is known to have lost a vote or an acknowledged entry does not vote,
//! campaign or acknowledge in that group. Its node and the node's other groups keep running.

use crate::host_core::HostCore;
use crate::peer::groups::LocalMember;
use crate::runner::rollback::RollbackDetector;
use holdfast_consensus::duty::rollback::{VoteFloor, awaited_by_copy};
use holdfast_consensus::{LogId, MemberId, Membership, Recovered};
use std::collections::BTreeMap;
use std::time::Duration;

/// The logs that the other nodes have reported to a member whose folder is a copy.
#[derive(Default)]
pub(super) struct HeardLogs(BTreeMap<String, VoteFloor>);

impl HeardLogs {
    /// Asks the peers again. One counts once it has opened the group, even if it waits itself.
    pub(super) async fn collect(&mut self, host: &HostCore, group: u64) {
        for (name, introduction) in host.peers.introductions(host.settings.election_timeout()).await
        {
            let log = introduction.group_logs.into_iter().find(|(of, _)| *of == group);
            // An empty log is that of a successor, which knows nothing of what the voter had.
            let log = log.map(|(_, log)| log).filter(|log| log.last != LogId::default());
            self.0.extend(log.map(|log| (name, log)));
        }
    }

    /// The nodes that the copy still waits for.
    pub(super) fn awaited(
        &self,
        host: &HostCore,
        me: MemberId,
        members: &Membership,
    ) -> Vec<String> {
        let nodes = host.membership();
        awaited_by_copy(members, me, |voter| {
            let name = members.name_of(voter);
            // A node that has left the cluster has left its groups too, and will never respond.
            self.0.contains_key(&name) || !nodes.names.values().any(|node| *node == name)
        })
    }

    /// The voters of the cluster count too, because the group may have followed them since the copy was made.
    pub(super) fn floor(&self, host: &HostCore, members: &Membership) -> VoteFloor {
        let nodes = host.membership();
        let votes_in = |members: &Membership, name: &String| {
            members.names.iter().any(|(id, known)| known == name && members.is_voter(*id))
        };
        let voters =
            self.0.iter().filter(|(name, _)| votes_in(members, name) || votes_in(&nodes, name));
        VoteFloor::covering(voters.map(|(_, log)| *log))
    }
}

/// Collects the peers' records, and returns why the member must be fenced, if it must.
pub(super) async fn check(
    host: &HostCore,
    local: LocalMember,
    recovered: &Recovered,
) -> Option<String> {
    if recovered.fenced.is_some() {
        return None;
    }
    let within = Duration::from_millis(host.settings.timing.election_max_ms);
    let records = host.peers.collect_records(local, within).await;
    RollbackDetector::of(host, local.group, recovered)
        .detect(&records, (recovered.hard, recovered.last))
}
