//! Every label value of every labelled counter.
//!
//! Each series is exported as zero from the start. Prometheus sees no increase in a series that first appears with
//! the value 1, so an alert would miss the first event.

use holdfast_consensus::labels;
use holdfast_consensus::marks::{DROPPED, MARKS};

labels! {
    /// The kinds of replica events that are counted for each Raft group.
    pub(crate) enum EventKind {
        RoleChange = "role_change", SteppedDown = "stepped_down", Truncated = "truncated",
        Checkpoint = "checkpoint", SnapshotTaken = "snapshot_taken", SnapshotFailed = "snapshot_failed",
        SnapshotInstalled = "snapshot_installed", TransferBegan = "transfer_began",
        TransferDone = "transfer_done", TransferFailed = "transfer_failed", Compacted = "compacted",
        Damaged = "damaged", Repaired = "repaired", LogReopened = "log_reopened",
        StoreReopened = "store_reopened", HeadroomLow = "headroom_low", HeadroomBack = "headroom_back",
    }
}

labels! {
    /// Why the node or its transport drops a message or a call.
    pub(crate) enum Dropped {
        CallsFull = "calls_full", GroupBusy = "group_busy", NoSuchGroup = "no_such_group",
        PeerDown = "peer_down", PeerQueueFull = "peer_queue_full", PeerTooOld = "peer_too_old",
        Unencodable = "unencodable", WrongMemberOfGroup = "wrong_member_of_group",
    }
}

labels! {
    /// Why a peer is rejected.
    pub(crate) enum Rejected {
        Cluster = "cluster", Duplicate = "duplicate", Empty = "empty", Epoch = "epoch", Frame = "frame",
        FrameVersion = "frame_version", Identity = "identity", Name = "name", Protocol = "protocol",
        Stranger = "stranger", Tls = "tls", Token = "token",
    }
}

/// The kind of event for an outcome that nobody waits for.
pub(crate) const CALLER_LEFT: &str = "caller_left";

/// Metric name, label and label values.
const COUNTERS: &[(&str, &str, &[&str])] = &[
    ("holdfast_http_refused_total", "reason", &["connections", "tls"]),
    ("holdfast_tls_reloads_total", "result", &["taken", "refused"]),
    ("holdfast_http_unauthorized_total", "reason", &["credentials", "rights"]),
    ("holdfast_logins_total", "outcome", &["right", "wrong"]),
    ("holdfast_confirmations_total", "verdict", &["gone", "live", "unknown"]),
    ("holdfast_copies_total", "event", &["created", "trashed", "put_back", "reaped"]),
    ("holdfast_permits_total", "line", &["local", "leader", "comparison"]),
    ("holdfast_events_total", "kind", EventKind::LABELS),
    ("holdfast_events_total", "kind", &[CALLER_LEFT]),
    ("holdfast_dropped_total", "reason", Dropped::LABELS),
    ("holdfast_dropped_total", "reason", DROPPED),
    ("holdfast_peer_rejected_total", "reason", Rejected::LABELS),
];

/// Metric name, label and label value of every series.
pub(super) fn series() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    let listed = COUNTERS
        .iter()
        .flat_map(|&(name, label, values)| values.iter().map(move |value| (name, label, *value)));
    let marks = MARKS.iter().filter(|mark| !DROPPED.contains(mark));
    listed.chain(marks.map(|mark| ("holdfast_marks_total", "mark", *mark)))
}
