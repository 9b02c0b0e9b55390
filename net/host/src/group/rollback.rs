//! Runs the [rollback check](holdfast_consensus::duty::rollback) of an additional group before its replica starts. The
//! hellos of open connections may be older than the group, so its evidence comes from new handshakes.
//!
//! A member that fails it is fenced in that group. Its node and the node's other groups keep running.

use super::GroupError;
use super::start::pause;
use crate::copies::waiting_reason;
use crate::host_core::HostCore;
use crate::log_limiter::LogLimiter;
use crate::peer::groups::LocalMember;
use crate::runner::rollback::RollbackDetector;
use holdfast_consensus::duty::rollback::{RollbackCheck, VoteFloor, Wait};
use holdfast_consensus::wire::Introduction;
use holdfast_consensus::{LogId, Membership, Micros, Recovered};

/// A copy asks its peers less often than a group polls, because each question is a new handshake.
const POLLS_PER_HANDSHAKE: u32 = 5;

/// Returns why the member must be fenced, if it must. A copy waits until it has heard enough voters, and gets its floor.
pub(super) async fn check(
    host: &HostCore,
    local: LocalMember,
    recovered: &Recovered,
) -> Result<Option<String>, GroupError> {
    let group = local.group;
    let members = recovered.memberships.last().map(|(_, it)| it.clone()).unwrap_or_default();
    // A member without a configuration does not know which voters it must wait for.
    let is_copy = host.copied_groups.contains(group) && !members.voters.is_empty();
    if recovered.fenced.is_some() {
        host.copied_groups.set_floor(group, None);
        return Ok(None);
    }
    // An empty log has no check, but its peers may remember more.
    let mut check = RollbackCheck::start(0, local.member, recovered, 0, is_copy);
    let detector = RollbackDetector::of(host, group, recovered);
    let log_limiter = LogLimiter::default();
    let mut stopping = host.groups.stopping();
    let mut floor_of_cluster = VoteFloor::default();
    loop {
        let introductions = host.peers.introductions(host.settings.election_timeout()).await;
        let records = host.peers.records_about(local, &introductions);
        if let Some(why) = detector.detect(&records, (recovered.hard, recovered.last)) {
            return Ok(Some(why));
        }
        let Some(check) = &mut check else { break };
        let nodes = host.membership();
        hear(check, group, &members, &nodes, &introductions);
        // The voters of the cluster count too, because the group may have followed them since the copy was made.
        let of_voters = introductions.iter().filter(|(name, _)| votes(&nodes, name));
        let logs = of_voters.filter_map(|(_, introduction)| log_of(group, introduction));
        floor_of_cluster = VoteFloor::covering(logs.chain([floor_of_cluster]));
        // The handshakes have already waited for as long as a member that is no copy does.
        let Some(Wait::Voters(awaited)) = check.wait(Micros::MAX) else { break };
        let why = waiting_reason(&awaited);
        if log_limiter.is_news("awaited", &why) {
            tracing::warn!(group, "group {group} does not start yet: {why}");
        }
        host.copied_groups.set_awaited(group, awaited);
        for _ in 0..POLLS_PER_HANDSHAKE {
            pause(&mut stopping, group).await?;
        }
    }
    let floor = check
        .and_then(|check| check.vote_floor())
        .map(|floor| VoteFloor::covering([floor, floor_of_cluster]));
    host.copied_groups.set_floor(group, floor);
    Ok(None)
}

/// A peer counts once it has opened the group, even if it waits itself.
fn hear(
    check: &mut RollbackCheck,
    group: u64,
    members: &Membership,
    nodes: &Membership,
    introductions: &[(String, Introduction)],
) {
    for (member, name) in &members.names {
        let introduction = introductions.iter().find(|(peer, _)| peer == name).map(|(_, it)| it);
        if let Some(introduction) = introduction
            && let Some(log) = log_of(group, introduction)
        {
            check.heard_log(*member, log, introduction.is_witness_in(group));
        } else if !nodes.names.values().any(|node| node == name) {
            // A node that has left the cluster has left its groups too. It will never respond, and vouches for nothing.
            check.heard_log(*member, VoteFloor::default(), false);
        }
    }
}

/// An empty log is that of a successor, which knows nothing of what the voter had.
fn log_of(group: u64, introduction: &Introduction) -> Option<VoteFloor> {
    let (_, log) = introduction.group_logs.iter().find(|(of, _)| *of == group)?;
    Some(*log).filter(|log| log.last != LogId::default())
}

fn votes(members: &Membership, name: &str) -> bool {
    members.names.iter().any(|(id, known)| known == name && members.is_voter(*id))
}
