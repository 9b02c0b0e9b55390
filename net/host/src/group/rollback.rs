//! The startup rollback check of an additional group. As in group 0, a restarting member first
//! collects its peers' records about it, for at most an election timeout. Records that arrive later
//! are checked by the event loop. A member whose folder is known to be a copy waits without a limit.
//!
//! Invariant: a member that is known to have lost a vote or an acknowledged entry does not vote,
//! campaign or acknowledge in that group. Its node and the node's other groups keep running.

use crate::host_core::HostCore;
use crate::peer::groups::LocalMember;
use crate::runner::rollback::RollbackDetector;
use holdfast_consensus::Recovered;
use holdfast_consensus::duty::rollback::awaited_by_copy;
use std::time::Duration;

/// The nodes that a member whose folder is a copy still waits for. Every hello carries the records of
/// all groups, so a node counts even if it does not run this one.
pub(super) fn awaited_nodes(
    host: &HostCore,
    local: LocalMember,
    recovered: &Recovered,
) -> Vec<String> {
    let is_copy = host.copied_groups.lock().contains(&local.group);
    let latest = recovered.memberships.last().filter(|_| is_copy && recovered.fenced.is_none());
    let Some((_, members)) = latest else { return Vec::new() };
    let nodes = host.membership();
    let met = host.peers.known_peers();
    awaited_by_copy(members, local.member, |voter| {
        let name = members.name_of(voter);
        // A node that has left the cluster has left its groups too, and will never respond.
        let mut on_node = nodes.names.iter().filter(|(_, node)| **node == name).peekable();
        on_node.peek().is_none() || on_node.any(|(node, _)| met.contains_key(node))
    })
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
