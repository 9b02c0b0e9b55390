//! The gauges that every host exports, and the metrics of an embedded host.

use crate::exposition::Samples;
use crate::handle::state::Published;
use crate::host_core::HostCore;
use holdfast_consensus::event::RoleKind;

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
    /// The host's counters, and the gauges of group 0 and of the transport.
    #[must_use]
    pub fn samples(&self, is_ready: bool) -> Samples {
        let mut out = self.metrics.samples();
        out.add("holdfast_ready", &[], u64::from(is_ready));
        replica_gauges(&self.primary.state.get(), &mut out);
        out.add("holdfast_rival_nodes", &[], self.rivals().len());
        for (peer, urgent, bulk) in self.peers.queued() {
            for (lane, bytes) in [("urgent", urgent), ("bulk", bulk)] {
                out.add("holdfast_peer_queue_bytes", &[("peer", &peer), ("lane", lane)], bytes);
            }
        }
        out
    }

    /// The metrics that apply to an embedded host, in the Prometheus text format.
    #[must_use]
    pub fn embedded_metrics(&self) -> String {
        let is_ready = self.primary.state.get().not_ready().or(self.displacement()).is_none();
        let mut samples = self.samples(is_ready);
        samples.retain(|name| !NODE_ONLY.iter().any(|prefix| name.starts_with(prefix)));
        samples
            .to_string()
            .replace("the metadata group", "the cluster")
            .replace(", as reported by /readyz", "")
    }
}

fn replica_gauges(published: &Published, out: &mut Samples) {
    let Some(status) = &published.replica else { return };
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
        ("holdfast_held", u64::from(status.fenced.is_some())),
    ] {
        out.add(name, &[], value);
    }
    out.add("holdfast_election_timeout_seconds", &[], published.election_timeout_seconds());
    for peer in &status.peers {
        let name = status.membership.name_of(peer.member);
        let lag = status.entries_between(peer.match_index, status.last.index);
        out.add("holdfast_peer_lag_entries", &[("peer", &name)], lag);
    }
}
