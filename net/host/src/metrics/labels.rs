//! Every label value of every labelled counter.
//!
//! Each series is exported as zero from the start. Prometheus sees no increase in a series that first appears with
//! the value 1, so an alert would miss the first event.

use holdfast_consensus::marks::MARKS;

/// The kinds of replica events that are counted for each Raft group.
#[rustfmt::skip]
pub(super) const EVENTS: &[&str] = &[
    "role_change", "stepped_down", "truncated", "checkpoint", "snapshot_taken", "snapshot_failed",
    "snapshot_installed", "transfer_began", "transfer_done", "transfer_failed", "compacted",
    "damaged", "repaired", "log_reopened", "store_reopened", "headroom_low", "headroom_back",
];

/// Why the node or its transport drops a message or a call.
#[rustfmt::skip]
const DROPPED_BY_NODE: &[&str] = &[
    "calls_full", "group_busy", "no_such_group", "peer_down", "peer_queue_full", "peer_too_old",
    "unencodable", "wrong_member_of_group",
];

/// Why a replica drops a message. The other entries of [`MARKS`] are coverage points.
#[rustfmt::skip]
const DROPPED_BY_REPLICA: &[&str] = &[
    "answer-about-another-log", "answer-from-nobody", "append-while-nothing-is-taken",
    "append-while-poisoned", "append-without-space", "compacted-above-commit",
    "completion-of-a-poisoned-log", "confirm-reply", "confirm-reply-of-an-older-term",
    "fetch-failed", "forward-reply", "malformed-append", "message-while-held",
    "no-space-while-poisoned", "not-for-the-core", "number-out-of-range", "old-snapshot-offer",
    "read-index-reply", "reopened-without-a-fault", "repair-not-asked-for", "repeated-forward",
    "snapshot-ack", "snapshot-chunk", "timeout-now", "transfer-by-follower", "transfer-target",
];

/// Why a peer is rejected.
#[rustfmt::skip]
const REJECTED: &[&str] = &[
    "cluster", "duplicate", "empty", "epoch", "frame", "frame_version", "identity", "name",
    "protocol", "stranger", "tls", "token",
];

/// Metric name, label and label values.
const COUNTERS: &[(&str, &str, &[&str])] = &[
    ("holdfast_http_refused_total", "reason", &["connections", "tls"]),
    ("holdfast_tls_reloads_total", "result", &["taken", "refused"]),
    ("holdfast_http_unauthorized_total", "reason", &["credentials", "rights"]),
    ("holdfast_logins_total", "outcome", &["right", "wrong"]),
    ("holdfast_confirmations_total", "verdict", &["gone", "live", "unknown"]),
    ("holdfast_copies_total", "event", &["created", "trashed", "put_back", "reaped"]),
    ("holdfast_permits_total", "line", &["local", "leader"]),
    ("holdfast_events_total", "kind", EVENTS),
    ("holdfast_events_total", "kind", &["caller_left"]),
    ("holdfast_dropped_total", "reason", DROPPED_BY_NODE),
    ("holdfast_dropped_total", "reason", DROPPED_BY_REPLICA),
    ("holdfast_peer_rejected_total", "reason", REJECTED),
];

/// Metric name, label and label value of every series.
pub(super) fn series() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    let listed = COUNTERS
        .iter()
        .flat_map(|&(name, label, values)| values.iter().map(move |value| (name, label, *value)));
    let marks = MARKS.iter().filter(|mark| !DROPPED_BY_REPLICA.contains(mark));
    listed.chain(marks.map(|mark| ("holdfast_marks_total", "mark", *mark)))
}
