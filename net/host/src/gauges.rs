//! The gauges that every host exports, and the metrics of an embedded host.

use crate::exposition::expose;
use crate::handle::state::Published;
use crate::host_core::HostCore;
use holdfast_consensus::event::RoleKind;
use std::fmt::Write;

/// The prefixes of the metrics that only a metadata node updates.
const NODE_ONLY: [&str; 9] = [
    "holdfast_confirmations_",
    "holdfast_copies_",
    "holdfast_deduplicated_proposals_",
    "holdfast_http_",
    "holdfast_lease",
    "holdfast_log_lines_",
    "holdfast_logins_",
    "holdfast_permits_",
    "holdfast_undecodable_",
];

impl HostCore {
    /// The samples that describe group 0 and the transport.
    #[must_use]
    pub fn gauges(&self, is_ready: bool) -> String {
        let mut text = replica_gauges(&self.primary.state.get(), is_ready);
        gauge(&mut text, "holdfast_rival_nodes", self.rivals().len() as u64);
        for (peer, urgent, bulk) in self.peers.queued() {
            for (lane, bytes) in [("urgent", urgent), ("bulk", bulk)] {
                gauge(
                    &mut text,
                    &format!("holdfast_peer_queue_bytes{{peer=\"{peer}\",lane=\"{lane}\"}}"),
                    bytes as u64,
                );
            }
        }
        text
    }

    /// The metrics that apply to an embedded host, in the Prometheus text format.
    #[must_use]
    pub fn embedded_metrics(&self) -> String {
        let is_ready = self.primary.state.get().not_ready().or(self.doubt()).is_none();
        let all = self.gauges(is_ready) + &self.metrics.render();
        let applies = |sample: &&str| !NODE_ONLY.iter().any(|prefix| sample.starts_with(prefix));
        let samples: String = all.split_inclusive('\n').filter(applies).collect();
        expose(&samples)
            .replace("the metadata group", "the cluster")
            .replace(", as reported by /readyz", "")
    }
}

/// Appends one sample.
pub fn gauge(out: &mut String, name: &str, value: u64) {
    // Writing to a string cannot fail.
    if writeln!(out, "{name} {value}").is_err() {}
}

fn replica_gauges(published: &Published, is_ready: bool) -> String {
    let mut out = String::new();
    gauge(&mut out, "holdfast_ready", u64::from(is_ready));
    let Some(status) = &published.replica else { return out };
    let leads = status.role == RoleKind::Leader;
    for (name, value) in [
        ("holdfast_term", status.hard.term.0),
        ("holdfast_is_leader", u64::from(leads)),
        ("holdfast_leader_known", u64::from(status.leader.is_some())),
        ("holdfast_first_log_index", status.first.0),
        ("holdfast_last_log_index", status.last.index.0),
        ("holdfast_durable_log_index", status.durable.index.0),
        ("holdfast_last_applied_index", status.applied.last.index.0),
        ("holdfast_checkpoint_index", status.applied.durable.index.0),
        ("holdfast_commit_index", status.commit.0),
        ("holdfast_snapshot_index", status.snapshot.0),
        ("holdfast_disk_full", u64::from(status.no_space.is_some())),
        ("holdfast_damaged_entries", status.damaged.as_ref().map_or(0, |d| d.count as u64)),
        ("holdfast_held", u64::from(status.held.is_some())),
    ] {
        gauge(&mut out, name, value);
    }
    for peer in &status.peers {
        let name = status.membership.name_of(peer.member);
        let lag = status.last.index.0.saturating_sub(peer.match_index.0);
        gauge(&mut out, &format!("holdfast_peer_lag_entries{{peer=\"{name}\"}}"), lag);
    }
    out
}
