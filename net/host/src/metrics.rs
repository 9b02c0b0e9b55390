//! Counters and latency buckets of one node, rendered as Prometheus text.

mod etcd;
pub(crate) mod labels;

#[doc(hidden)]
pub use etcd::Rpc;

use crate::exposition::{Labels, Samples};
use holdfast_log::disk::Watch;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

/// Upper bounds of the latency buckets in microseconds. They include the thresholds of etcd's alerts, because a
/// quantile within a bucket is only interpolated.
const BOUNDS: [u64; 19] = [
    50, 100, 200, 400, 800, 1_600, 3_200, 6_400, 10_000, 12_800, 25_600, 51_200, 102_400, 150_000,
    250_000, 409_600, 500_000, 1_000_000, 1_638_400,
];

/// Log lines of this process that could not be written.
#[doc(hidden)]
pub static LOST_LOG_LINES: AtomicU64 = AtomicU64::new(0);

/// A histogram of durations.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS.len() + 1],
    sum: AtomicU64,
}

impl Histogram {
    /// Records one duration in microseconds.
    pub fn note(&self, micros: u64) {
        let bucket = BOUNDS.partition_point(|bound| *bound < micros);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(micros, Ordering::Relaxed);
    }

    fn sample(&self, name: &'static str, labels: &Labels<'_>, out: &mut Samples) {
        let mut total = 0;
        for (bucket, bound) in self.buckets.iter().zip(BOUNDS.iter().map(Some).chain([None])) {
            total += bucket.load(Ordering::Relaxed);
            let le = bound.map_or("+Inf".to_owned(), |b| seconds(*b));
            out.add_part(name, "_bucket", &[labels, &[("le", &le)]].concat(), total);
        }
        out.add_part(name, "_sum", labels, seconds(self.sum.load(Ordering::Relaxed)));
        out.add_part(name, "_count", labels, total);
    }
}

fn seconds(micros: u64) -> String {
    format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000)
}

/// The subdirectories whose syncs are measured separately. All other paths count as `data`.
const FOLDERS: [&str; 4] = ["log", "store", "snap", "data"];

/// The latency of writes made through this node, by stage. `append` and `replicate` start at the
/// same time.
#[derive(Debug, Default)]
pub struct Parts {
    /// From the call until the core loop takes it.
    pub queue: Histogram,
    /// From the end of `queue` until the entry is durable in the local log.
    pub append: Histogram,
    /// From the end of `queue` until this node knows that the entry is committed.
    pub replicate: Histogram,
    /// From the commit until the local store has applied the entry.
    pub apply: Histogram,
}

/// All metrics of one node.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Rare events: metric name, label, label value.
    counted: Mutex<BTreeMap<(&'static str, &'static str, &'static str), u64>>,
    /// The duration of jobs in all lanes, by kind.
    jobs: Mutex<BTreeMap<&'static str, std::sync::Arc<Histogram>>>,
    /// The latency of calls.
    pub calls: Histogram,
    /// The latency of writes, by stage.
    pub writes: Parts,
    /// Time of a sync by [`FOLDERS`].
    syncs: [Histogram; FOLDERS.len()],
    sent_messages: AtomicU64,
    sent_bytes: AtomicU64,
    received_messages: AtomicU64,
    received_bytes: AtomicU64,
    /// Writes that timed out.
    pub write_timeouts: AtomicU64,
    /// Proposals forwarded to the leader.
    pub forwarded: AtomicU64,
    /// Replayed entries that the store had already applied.
    pub deduplicated: AtomicU64,
    /// Corrupt log entries that were repaired from other members.
    pub repaired: AtomicU64,
    /// Bytes of the log that the scrub has verified.
    pub scrub_bytes: AtomicU64,
    /// Passes of the scrub over all sealed segments.
    pub scrub_passes: AtomicU64,
    /// Corrupt locations that the scrubber found, each counted once.
    pub scrub_damaged: AtomicU64,
    /// What was first found corrupt on this node's disk since it started.
    corruption: OnceLock<String>,
    /// Calls that the core loop has not taken yet.
    pub inbox_depth: AtomicU64,
    /// Open connections of the HTTP API.
    pub http_connections: AtomicU64,
    /// 1 while this leader serves linearizable reads from its lease.
    pub leased: AtomicU64,
    /// 1 while replicas have diverged and no majority agrees on one state.
    pub disputed: AtomicU64,
    /// Retried writes that received the stored response of their first attempt.
    #[doc(hidden)]
    pub duplicates: AtomicU64,
    /// Applied entries that could not be decoded.
    #[doc(hidden)]
    pub undecodable: AtomicU64,
    /// Commands whose entry type some member does not support.
    #[doc(hidden)]
    pub unsupported: AtomicU64,
    /// Events of additional groups, by group and kind.
    group_events: Mutex<BTreeMap<(u64, &'static str), u64>>,
    etcd: etcd::Etcd,
}

impl Metrics {
    /// Records that a part of the data directory, such as "the log", was corrupt.
    #[doc(hidden)]
    pub fn found_corrupt(&self, what: &str) {
        self.corruption.get_or_init(|| what.to_owned());
    }

    /// The first part that was [found corrupt](Self::found_corrupt).
    #[doc(hidden)]
    pub fn corruption(&self) -> Option<&str> {
        self.corruption.get().map(String::as_str)
    }

    /// Counts one event.
    pub fn count(&self, name: &'static str, label: &'static str, value: &'static str) {
        debug_assert!(crate::exposition::is_known(name), "{name} has no help text");
        let mut counted = self.counted.lock().unwrap_or_else(PoisonError::into_inner);
        *counted.entry((name, label, value)).or_default() += 1;
    }

    /// Exports a counter as zero for each of these label values until it is first counted.
    #[doc(hidden)]
    pub fn declare(&self, name: &'static str, label: &'static str, values: &[&'static str]) {
        let mut counted = self.counted.lock().unwrap_or_else(PoisonError::into_inner);
        for value in values {
            counted.entry((name, label, value)).or_default();
        }
    }

    /// Counts a rejected peer or frame.
    pub fn peer_rejected(&self, reason: &'static str) {
        self.count("holdfast_peer_rejected_total", "reason", reason);
    }

    /// A message or call was dropped.
    pub fn dropped(&self, reason: &'static str) {
        self.count("holdfast_dropped_total", "reason", reason);
    }

    /// Counts an event by its kind.
    pub fn event(&self, kind: &'static str) {
        self.count("holdfast_events_total", "kind", kind);
    }

    /// Counts an event of an additional group.
    pub(crate) fn group_event(&self, group: u64, kind: &'static str) {
        let mut events = self.group_events.lock().unwrap_or_else(PoisonError::into_inner);
        *events.entry((group, kind)).or_default() += 1;
    }

    /// Adds the event counters of an additional group.
    #[doc(hidden)]
    pub fn sample_group(&self, group: u64, name: &str, out: &mut Samples) {
        let events = self.group_events.lock().unwrap_or_else(PoisonError::into_inner);
        let number = group.to_string();
        for kind in labels::EventKind::LABELS {
            let labels = [("group", number.as_str()), ("group_name", name), ("kind", kind)];
            let count = events.get(&(group, *kind)).copied().unwrap_or(0);
            out.add("holdfast_group_events_total", &labels, count);
        }
    }

    /// Counts a write whose response was served from the store, if it is a retry.
    #[doc(hidden)]
    pub fn stored_response(&self, is_retry: bool) {
        self.duplicates.fetch_add(u64::from(is_retry), Ordering::Relaxed);
    }

    /// Counts messages written to a socket.
    pub fn sent(&self, messages: usize, bytes: usize) {
        self.sent_messages.fetch_add(messages as u64, Ordering::Relaxed);
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts a message read from a socket.
    pub fn received(&self, bytes: usize) {
        self.received_messages.fetch_add(1, Ordering::Relaxed);
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// A job took this many microseconds in its lane.
    pub fn job(&self, kind: &'static str, micros: u64) {
        let mut jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        let histogram = std::sync::Arc::clone(jobs.entry(kind).or_default());
        drop(jobs);
        histogram.note(micros);
    }

    /// Everything counted so far, as Prometheus text.
    #[must_use]
    pub fn render(&self) -> String {
        self.samples().to_string()
    }

    /// Everything counted so far.
    #[must_use]
    pub fn samples(&self) -> Samples {
        let mut out = Samples::default();
        let plain: [(&str, &AtomicU64); 18] = [
            ("holdfast_deduplicated_proposals_total", &self.duplicates),
            ("holdfast_undecodable_entries_total", &self.undecodable),
            ("holdfast_unsupported_commands_total", &self.unsupported),
            ("holdfast_forwarded_proposals_total", &self.forwarded),
            ("holdfast_write_timeouts_total", &self.write_timeouts),
            ("holdfast_deduplicated_entries_total", &self.deduplicated),
            ("holdfast_repaired_entries_total", &self.repaired),
            ("holdfast_log_scrub_bytes_total", &self.scrub_bytes),
            ("holdfast_log_scrub_passes_total", &self.scrub_passes),
            ("holdfast_log_scrub_damaged_total", &self.scrub_damaged),
            ("holdfast_peer_sent_messages_total", &self.sent_messages),
            ("holdfast_peer_sent_bytes_total", &self.sent_bytes),
            ("holdfast_peer_received_messages_total", &self.received_messages),
            ("holdfast_peer_received_bytes_total", &self.received_bytes),
            ("holdfast_inbox_depth", &self.inbox_depth),
            ("holdfast_http_connections", &self.http_connections),
            ("holdfast_lease", &self.leased),
            ("holdfast_state_disputed", &self.disputed),
        ];
        for (name, value) in plain {
            out.add(name, &[], value.load(Ordering::Relaxed));
        }
        out.add("holdfast_log_lines_lost_total", &[], LOST_LOG_LINES.load(Ordering::Relaxed));
        let mut counted = self.counted.lock().unwrap_or_else(PoisonError::into_inner);
        for series in labels::series() {
            counted.entry(series).or_default();
        }
        for ((name, label, value), count) in counted.iter() {
            out.add(name, &[(label, value)], count);
        }
        drop(counted);
        self.calls.sample("holdfast_call_seconds", &[], &mut out);
        let Parts { queue, append, replicate, apply } = &self.writes;
        let parts =
            [("queue", queue), ("append", append), ("replicate", replicate), ("apply", apply)];
        for (part, histogram) in parts {
            histogram.sample("holdfast_write_seconds", &[("part", part)], &mut out);
        }
        for (folder, histogram) in FOLDERS.iter().zip(&self.syncs) {
            histogram.sample("holdfast_fsync_seconds", &[("of", folder)], &mut out);
        }
        let jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        for (kind, histogram) in jobs.iter() {
            histogram.sample("holdfast_job_seconds", &[("job", kind)], &mut out);
        }
        out
    }
}

impl Watch for Metrics {
    fn now(&self) -> u64 {
        crate::clock::now()
    }

    fn synced(&self, path: &Path, micros: u64) {
        let folder = path.iter().next().and_then(|first| first.to_str()).unwrap_or_default();
        let at = FOLDERS.iter().position(|name| *name == folder).unwrap_or(FOLDERS.len() - 1);
        self.syncs[at].note(micros);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_is_attributed_to_its_folder() {
        let metrics = Metrics::default();
        for path in ["log/7.seg", "store/meta.redb", "peers", "data/orders-3-0/0.log", ""] {
            metrics.synced(Path::new(path), 60);
        }
        let text = metrics.render();
        for (of, count) in [("log", 1), ("store", 1), ("snap", 0), ("data", 3)] {
            let wanted = format!("holdfast_fsync_seconds_count{{of=\"{of}\"}} {count}\n");
            assert!(text.contains(&wanted), "{wanted} not in\n{text}");
        }
    }

    #[test]
    fn histogram_buckets_are_cumulative() {
        let metrics = Metrics::default();
        metrics.job("persist", 100);
        metrics.job("persist", 101);
        metrics.job("persist", 9_000_000);
        let text = metrics.render();
        for wanted in [
            "holdfast_job_seconds_bucket{job=\"persist\",le=\"0.000050\"} 0",
            "holdfast_job_seconds_bucket{job=\"persist\",le=\"0.000100\"} 1",
            "holdfast_job_seconds_bucket{job=\"persist\",le=\"0.000200\"} 2",
            "holdfast_job_seconds_bucket{job=\"persist\",le=\"+Inf\"} 3",
            "holdfast_job_seconds_sum{job=\"persist\"} 9.000201",
            "holdfast_job_seconds_count{job=\"persist\"} 3",
        ] {
            assert!(text.contains(wanted), "{wanted} not in\n{text}");
        }
    }

    #[test]
    fn counters_start_at_zero_and_every_metric_has_a_type() {
        let metrics = Metrics::default();
        metrics.job("persist", 1);
        metrics.event("repaired");
        metrics.declare("holdfast_keeps_total", "reason", &["unknown"]);
        metrics.dropped("calls_full");
        metrics.peer_rejected("token");
        let text = metrics.render();
        for wanted in [
            "holdfast_permits_total{line=\"local\"} 0",
            "holdfast_permits_total{line=\"leader\"} 0",
            "holdfast_keeps_total{reason=\"unknown\"} 0",
            "holdfast_confirmations_total{verdict=\"gone\"} 0",
        ] {
            assert!(text.lines().any(|line| line == wanted), "{wanted} not in\n{text}");
        }
        let mut known = std::collections::BTreeSet::new();
        for line in text.lines() {
            match line.strip_prefix("# TYPE ").and_then(|rest| rest.split(' ').next()) {
                Some(name) => assert!(known.insert(name.to_owned()), "{name} twice"),
                None if line.starts_with('#') => {}
                None => {
                    let name = line.split(['{', ' ']).next().expect("a name");
                    let of = |known: &String| name.starts_with(known.as_str());
                    assert!(known.iter().any(of), "{line} has no TYPE line");
                }
            }
        }
    }

    #[test]
    fn counted_events_carry_their_label() {
        let metrics = Metrics::default();
        metrics.peer_rejected("token");
        metrics.peer_rejected("token");
        assert!(metrics.render().contains("holdfast_peer_rejected_total{reason=\"token\"} 2"));
    }
}
