//! Reads the configuration of every additional group, as of a read barrier in each.
//!
//! Membership changes of the cluster are decided on this, never on what a replica happens to have applied.

use super::founding::{Current, Record, current_view, is_bootstrapped, read_current};
use crate::node::Node;
use holdfast_consensus::Membership;
use std::collections::BTreeSet;
use std::time::Instant;

/// One group, as a quorum of it has confirmed.
pub(super) struct Confirmed {
    pub(super) group: u64,
    /// Its record in the metadata group.
    pub(super) record: Record,
    /// The members of the metadata group.
    pub(super) nodes: Membership,
    /// Its own members. This configuration is committed and not joint.
    pub(super) members: Membership,
    /// True for the streams group, which every node runs. A program opens its groups on the nodes it chooses.
    pub(super) runs_everywhere: bool,
}

/// The streams group and every group that is open on this node. The error names what could not be confirmed.
pub(super) async fn survey(node: &Node, until: Instant) -> Result<Vec<Confirmed>, String> {
    let unconfirmed = || "the metadata group has not confirmed a read yet".to_owned();
    let view = current_view(node, until).await.ok_or_else(unconfirmed)?;
    let streams = tokio::task::spawn_blocking(move || view.stream_group()).await;
    let streams = streams.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?.value;
    let open = node.groups().statuses();
    let mut confirmed = Vec::new();
    for group in open.iter().map(|status| status.group).chain(streams).collect::<BTreeSet<_>>() {
        let current = read_current(node, group, until).await.ok_or_else(unconfirmed)?;
        let (Current { known, nodes }, runs_everywhere) = (current, Some(group) == streams);
        if !is_bootstrapped(node, group).await {
            continue;
        }
        let members = members(node, group, until).await.map_err(|why| match runs_everywhere {
            true => format!(
                "{why}. If the group has permanently lost its quorum, `holdfast stream abandon --group {group}` \
                 discards all streams"
            ),
            false => why,
        })?;
        let members = members.ok_or_else(|| format!("group {group} is changing its members"))?;
        confirmed.push(Confirmed { group, record: known.record, nodes, members, runs_everywhere });
    }
    Ok(confirmed)
}

/// The committed configuration of a group, or `None` while it is changing.
async fn members(node: &Node, group: u64, until: Instant) -> Result<Option<Membership>, String> {
    let name = &node.config().name;
    let Some(handle) = node.groups().handle(group) else {
        let why = node.streams().missing(&[]).map(|(_, why)| why);
        let why = why.unwrap_or_else(|| "it is starting".to_owned());
        return Err(format!(
            "group {group} is not running on {name} ({why}); repair it there, or move leadership with `holdfast \
             cluster transfer`"
        ));
    };
    let status = handle.confirmed_status(until).await;
    let status = status.map_err(|why| format!("group {group} is unavailable on {name}: {why}"))?;
    Ok(status.is_settled.then(|| status.replica.membership.clone()))
}
