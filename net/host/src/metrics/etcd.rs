//! The measurements that etcd's alerts read, under etcd's names and labels.

use super::{Histogram, Metrics};
use crate::clock;
use crate::exposition::Samples;
use holdfast_consensus::message::Message;
use holdfast_consensus::{MemberId, Micros, Term};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The names of gRPC's status codes, by number.
#[rustfmt::skip]
const CODES: [&str; 17] = [
    "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists",
    "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange",
    "Unimplemented", "Internal", "Unavailable", "DataLoss", "Unauthenticated",
];

/// The calls of one gRPC method.
#[derive(Debug, Default)]
pub struct Rpc {
    labels: [(&'static str, &'static str); 3],
    started: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    /// Only for a unary method.
    latency: Option<Histogram>,
}

impl Rpc {
    /// A call has arrived.
    pub fn started(&self) {
        self.started.fetch_add(1, Ordering::Relaxed);
    }

    /// A call has ended with this status code after this many microseconds.
    pub fn handled(&self, code: usize, micros: u64) {
        if let Some(count) = self.handled.get(code) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        self.latency.iter().for_each(|latency| latency.note(micros));
    }

    fn sample(&self, out: &mut Samples) {
        out.add("grpc_server_started_total", &self.labels, self.started.load(Ordering::Relaxed));
        for (code, count) in CODES.iter().zip(&self.handled) {
            let labels = [&[("grpc_code", *code)][..], &self.labels].concat();
            out.add("grpc_server_handled_total", &labels, count.load(Ordering::Relaxed));
        }
        if let Some(latency) = &self.latency {
            latency.sample("grpc_server_handling_seconds", &self.labels, out);
        }
    }
}

/// The traffic of the metadata group to one member.
#[derive(Debug, Default)]
struct Peer {
    failures: u64,
    /// The term and round of the heartbeat that is being timed, and when it was sent.
    heartbeat: Option<((Term, u64), Micros)>,
    round_trips: Histogram,
}

/// The measurements that only etcd's metrics use.
#[derive(Debug, Default)]
pub(super) struct Etcd {
    leader_changes: AtomicU64,
    rpcs: Mutex<BTreeMap<&'static str, Arc<Rpc>>>,
    peers: Mutex<BTreeMap<MemberId, Peer>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Metrics {
    /// The counters of the gRPC method `/SERVICE/METHOD`. `kind` is `unary`, `server_stream` or `bidi_stream`.
    #[doc(hidden)]
    pub fn rpc(&self, path: &'static str, kind: &'static str) -> Arc<Rpc> {
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let labels = [("grpc_method", method), ("grpc_service", service), ("grpc_type", kind)];
        let rpc =
            Rpc { labels, latency: (kind == "unary").then(Histogram::default), ..Rpc::default() };
        Arc::clone(lock(&self.etcd.rpcs).entry(path).or_insert_with(|| Arc::new(rpc)))
    }

    /// This node has learned of a leader of the metadata group.
    pub(crate) fn leader_changed(&self) {
        self.etcd.leader_changes.fetch_add(1, Ordering::Relaxed);
    }

    /// A message for this member was dropped.
    pub(crate) fn send_failed(&self, to: MemberId) {
        lock(&self.etcd.peers).entry(to).or_default().failures += 1;
    }

    /// Times a heartbeat, unless an earlier one is unanswered. A follower responds to it without waiting for its log.
    pub(crate) fn sending(&self, to: MemberId, message: &Message) {
        if let Message::Append { term, round, entries, .. } = message
            && entries.is_empty()
            && !message.is_commit_notice()
        {
            let mut peers = lock(&self.etcd.peers);
            let timed = &mut peers.entry(to).or_default().heartbeat;
            timed.get_or_insert_with(|| ((*term, *round), clock::now()));
        }
    }

    /// Records the round trip of the timed heartbeat. A response to a later round means that it was lost.
    pub(crate) fn receiving(&self, from: MemberId, message: &Message) {
        if let Message::AppendReply { term, round, .. } = message
            && let Some(peer) = lock(&self.etcd.peers).get_mut(&from)
            && let Some((timed, sent)) = peer.heartbeat.take_if(|it| it.0 <= (*term, *round))
            && timed == (*term, *round)
        {
            peer.round_trips.note(clock::now().saturating_sub(sent));
        }
    }

    /// Adds the counters and histograms with etcd's names. `peers` are the other members.
    #[doc(hidden)]
    pub fn sample_etcd(&self, peers: &[MemberId], out: &mut Samples) {
        for (name, count) in [
            ("etcd_server_leader_changes_seen_total", &self.etcd.leader_changes),
            ("etcd_server_proposals_failed_total", &self.write_timeouts),
        ] {
            out.add(name, &[], count.load(Ordering::Relaxed));
        }
        let [log, store, ..] = &self.syncs;
        log.sample("etcd_disk_wal_fsync_duration_seconds", &[], out);
        store.sample("etcd_disk_backend_commit_duration_seconds", &[], out);
        let mut known = lock(&self.etcd.peers);
        known.retain(|member, _| peers.contains(member));
        for member in peers {
            let peer = known.entry(*member).or_default();
            let id = format!("{:x}", member.0);
            let labels = [("To", id.as_str())];
            out.add("etcd_network_peer_sent_failures_total", &labels, peer.failures);
            peer.round_trips.sample("etcd_network_peer_round_trip_time_seconds", &labels, out);
        }
    }

    /// Adds the metrics of all gRPC methods.
    #[doc(hidden)]
    pub fn sample_rpcs(&self, out: &mut Samples) {
        lock(&self.etcd.rpcs).values().for_each(|rpc| rpc.sample(out));
    }
}
