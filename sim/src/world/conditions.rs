//! Stated latencies of disks and connections, which replace the random ones while an experiment measures.

use super::slowness::syncs;
use crate::node::TheLog;
use holdfast_consensus::job::{ApplyJob, Job};
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Index, Micros};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Conditions {
    pub(super) sync: Micros,
    /// The time to apply one entry.
    pub(super) apply: Micros,
    /// One-way delays, by sender and receiver.
    pub(super) delays: Vec<Vec<Micros>>,
    /// By node and process generation: the last entry whose applying has been paid for. A job may apply fewer entries
    /// than it was given, and the next one then gets the rest again.
    pub(super) charged: BTreeMap<(usize, u64), Index>,
    /// By receiver: whether messages with entries are lost.
    pub(super) drops_entries: BTreeMap<usize, bool>,
    /// The messages that members have sent, and their bytes.
    pub(super) sent: (u64, u64),
}

impl Conditions {
    /// The duration of a job. Reads come from the page cache, and every job that writes takes one sync.
    pub(super) fn latency<M: StateMachine>(
        &mut self,
        process: (usize, u64),
        job: &Job<TheLog, M>,
    ) -> Micros {
        let latency = match job {
            Job::Apply(ApplyJob::Entries { from, to, .. }) => {
                let charged = self.charged.entry(process).or_default();
                let entries = to.0.saturating_sub(from.prev().max(*charged).0);
                *charged = (*to).max(*charged);
                entries * self.apply
            }
            _ if syncs(job.kind()) => self.sync,
            _ => 0,
        };
        latency.max(1)
    }

    /// A connection needs one round trip for TCP and one for the handshake.
    pub(super) fn connect(&self, a: usize, b: usize) -> Micros {
        2 * (self.delays[a][b] + self.delays[b][a])
    }

    /// When a peer knows that a process has died: its connection is closed, and a new one is refused.
    pub(super) fn detect_exit(&self, dead: usize, peer: usize) -> Micros {
        2 * self.delays[dead][peer] + self.delays[peer][dead]
    }
}
