//! What a node must report about itself, given what its replicas have published.

use super::Method;
use super::Query;
use crate::check::ensure;
use crate::check::quorum::{GROUPS, published};
use crate::world::World;
use crate::world::machine::Machine;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_host::Phase;
use holdfast_node::node::Node;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Each field must have its value from one of the states. A state that omits a field allows any value.
pub(super) fn compare(found: &Value, states: &[&Value]) -> Result<(), String> {
    let like = |it: &&Value| {
        it.is_object() && found.is_object()
            || it.as_array().zip(found.as_array()).is_some_and(|(a, b)| a.len() == b.len())
    };
    if states.iter().any(|it| *it == found || **it == json!({})) {
        return Ok(());
    }
    let similar = Vec::from_iter(states.iter().copied().filter(like));
    ensure!(!similar.is_empty(), "{found} instead of {}", json!(states));
    for (position, item) in found.as_array().into_iter().flatten().enumerate() {
        compare(item, &Vec::from_iter(similar.iter().map(|it| &it[position])))?;
    }
    for (name, _) in similar[0].as_object().into_iter().flatten() {
        if let Some(values) = similar.iter().map(|it| it.get(name)).collect::<Option<Vec<_>>>() {
            compare(&found[name], &values).map_err(|why| format!("{name}: {why}"))?;
        }
    }
    Ok(())
}

/// The response that is true now.
pub(super) fn expected(world: &World, machine: &Machine, query: &Query) -> Option<Value> {
    let (node, log) = (machine.node()?, &world.ledger.borrow().metadata);
    let (state, report, applied) = (node.published(), node.report(), machine.applied());
    let (status, runs) = (state.replica.as_ref(), state.phase == Phase::Running);
    let bytes = node.view().and_then(|it| it.file_bytes().ok());
    let is_ready = runs && status.is_some_and(|it| it.not_ready.is_none());
    let has_space = status.is_none_or(|it| it.no_space.is_none());
    let has_alarm = !has_space || report.alarm().is_some();
    // Before its first sweep the node reads the rules, which takes a job.
    let is_unsure = is_ready
        && !report.gate_open
        && (machine.is_slow(world.now()) || machine.is_excused(world.now()));
    let serves = is_ready
        && (report.gate_open || log.record("members", applied)["ready_after_sweep"] != true);
    let streams = published(machine, 1).filter(|it| it.phase == Phase::Running);
    let streams = streams.as_ref().and_then(|it| it.replica.as_ref());
    Some(match (query.method, status) {
        (Method::Readiness | Method::Exposition, _) if is_unsure => json!({}),
        (Method::Readiness, _) => json!(serves.then_some(has_alarm)),
        (Method::CheckStore, _) => json!(runs && bytes.is_some()),
        (Method::CheckLocalReads, _) => json!(runs && bytes.is_some() && state.caught_up),
        (Method::CheckIntegrity, _) => json!(status.is_none_or(|it| it.damaged.is_none())),
        (Method::IsHistoryOff, _) => json!(
            (state.caught_up || node.age().is_some())
                && applied > 0
                && log.model(applied).head().is_none()
        ),
        (Method::Leader, _) => {
            json!(status.map_or((0, 0), |it| (it.hard.term.0, it.leader.map_or(0, |id| id.0))))
        }
        (Method::ReplicaSummary, Some(it)) => json!([
            it.commit,
            it.applied.last.index,
            it.membership.learners.contains(&it.member),
            is_ready && has_space,
            node.view().and_then(|it| it.disk_usage()).map(|it| it.file.max(it.state)).or(bytes),
            true
        ]),
        (Method::Exposition, Some(it)) if runs => gauges(&node, it, streams, serves),
        (Method::Exposition, _) => json!({ "holdfast_ready": 0, "etcd_server_has_leader": 0 }),
        (Method::Members, Some(it)) => {
            json!({ "told_by_leader": it.role == RoleKind::Leader, "changing": !it.membership.outgoing.is_empty(), "members": members(it, false) })
        }
        // Two members have one name during a replacement, and a node lists itself even after its removal.
        (Method::Endpoints, Some(it)) if is_ready && !has_namesakes(it) => members(it, true),
        (Method::Status, Some(it)) if query.flag && runs => {
            let mut own = replica(it, !has_alarm);
            (own["name"], own["snapshot_index"]) = (json!(machine.name), json!(it.snapshot));
            own["peers"] = peers(it);
            own["history"] = json!(log.model(applied).head().map(|it| json!({
                "revision": it.revision, "floor": it.floor, "bytes": it.bytes, "leases": it.leases,
            })));
            if let Some(streams) = streams {
                own["groups"] = json!([replica(
                    streams,
                    streams.no_space.is_none() && has_joined(it, streams)
                )]);
            }
            own
        }
        (Method::Status, _) if query.flag => json!({ "healthy": false }),
        _ => json!({}),
    })
}

/// A voter of the cluster is healthy only if it counts in every quorum of the streams group.
fn has_joined(node: &ReplicaStatus, streams: &ReplicaStatus) -> bool {
    let members = &streams.membership;
    let voters = if members.outgoing.is_empty() { &members.voters } else { &members.outgoing };
    !node.membership.is_voter(node.member) || voters.contains(&streams.member)
}

fn has_namesakes(status: &ReplicaStatus) -> bool {
    let names = &status.membership.names;
    BTreeSet::from_iter(names.values()).len() < names.len()
}

fn peers(status: &ReplicaStatus) -> Value {
    let rows = status.peers.iter().map(|it| {
        let (name, silent_ms) =
            (status.membership.name_of(it.member), it.silent.map(|it| it / 1000));
        json!({ "name": name, "match_index": it.match_index, "silent_ms": silent_ms })
    });
    rows.collect()
}

fn replica(it: &ReplicaStatus, is_fit: bool) -> Value {
    json!({
        "member": it.member.to_string(), "role": it.role.as_str(), "term": it.hard.term,
        "applied": it.applied.last.index, "commit": it.commit, "last": it.last.index,
        "leader": it.leader.map(|id| it.membership.name_of(id)), "healthy": is_fit && it.not_ready.is_none(),
    })
}

fn members(status: &ReplicaStatus, as_endpoints: bool) -> Value {
    let members = &status.membership;
    let mut all = Vec::from_iter(members.names.iter().map(|(id, name)| (name, *id)));
    all.sort();
    let row = |(name, id)| {
        let peer = status.peers.iter().find(|it| it.member == id);
        let matched = if id == status.member {
            Some(status.last.index)
        } else {
            peer.map(|it| it.match_index)
        };
        let role = if members.voters.contains(&id) {
            "voter"
        } else if members.is_voter(id) {
            "leaving"
        } else {
            "learner"
        };
        match as_endpoints {
            true => {
                json!({ "name": name, "member": id.to_string(), "is_learner": members.learners.contains(&id) })
            }
            false => json!({
                "name": name, "member": id.to_string(), "role": role, "leads": status.leader == Some(id),
                "behind": matched.map(|it| status.last.index.0.saturating_sub(it.0)),
                "silent_ms": peer.and_then(|it| Some(it.silent? / 1000)),
            }),
        }
    };
    all.into_iter().map(row).collect()
}

fn gauges(node: &Node, it: &ReplicaStatus, streams: Option<&ReplicaStatus>, serves: bool) -> Value {
    let (leads, is_led) = (u8::from(it.role == RoleKind::Leader), u8::from(it.leader.is_some()));
    let mut all = json!({
        "holdfast_ready": u8::from(serves), "holdfast_term": it.hard.term, "holdfast_snapshot_index": it.snapshot,
        "holdfast_is_leader": leads, "etcd_server_is_leader": leads,
        "holdfast_leader_known": is_led, "etcd_server_has_leader": is_led,
        "holdfast_first_log_index": it.first, "holdfast_last_log_index": it.last.index,
        "holdfast_durable_log_index": it.durable.index, "holdfast_checkpoint_index": it.applied.durable.index,
        "holdfast_commit_index": it.commit, "etcd_server_proposals_committed_total": it.commit,
        "holdfast_last_applied_index": it.applied.last.index, "etcd_server_proposals_applied_total": it.applied.last.index,
        "holdfast_disk_full": u8::from(it.no_space.is_some()), "holdfast_held": u8::from(it.fenced.is_some()),
        "etcd_server_is_learner": u8::from(it.membership.learners.contains(&it.member)),
    });
    let is_at_quota = node
        .view()
        .and_then(|view| view.disk_usage())
        .is_some_and(|usage| usage.live >= usage.quota);
    all[r#"holdfast_alarm{kind="quota",severity="critical"}"#] = u8::from(is_at_quota).into();
    for (group, name, status) in [(0, "metadata", Some(it)), (GROUPS[1], "streams", streams)] {
        let Some(status) = status else { continue };
        let labels = format!(
            r#"{{cluster_id="{}",group="{group}",group_name="{name}"}}"#,
            node.peers().me().cluster
        );
        let is_healthy = status.not_ready.is_none()
            && status.no_space.is_none()
            && (group == 0 || has_joined(it, status));
        for (metric, value) in [
            ("running", 1),
            ("healthy", is_healthy.into()),
            ("has_leader", status.leader.is_some().into()),
            ("term", status.hard.term.0),
        ] {
            all[format!("holdfast_raft_{metric}{labels}")] = value.into();
        }
    }
    all
}
