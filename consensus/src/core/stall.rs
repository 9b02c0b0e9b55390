//! Detects a stalled disk. This is a Holdfast extension: a leader with a stalled disk keeps sending
//! heartbeats, so Raft alone would never replace it.
//!
//! A write is stalled if it takes longer than an election and much longer than usual. The threshold
//! adapts to the disk, so disks that are always slow do not depose leaders.
//!
//! Invariant: a leader resigns for a stalled write only if another voter has made its entries
//! durable, and much sooner. Otherwise its successor would be as slow.

use super::leader::Leader;
use super::shared::Shared;
use crate::types::{Micros, Seq};
use std::collections::VecDeque;

/// The number of recent writes in the moving percentile.
const WINDOW: usize = 128;
/// The percentile is recomputed after this many writes, once there are enough samples.
const RECOMPUTE_EVERY: usize = 16;
/// How many times longer a write may take than its 99th percentile, and than it took another voter.
const STALL_FACTOR: Micros = 4;

/// The latencies of recent writes, from issue to completion.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteLatencies {
    samples: VecDeque<Micros>,
    since_recompute: usize,
    p99: Micros,
}

impl WriteLatencies {
    /// Records the latency of one write.
    pub(crate) fn record(&mut self, latency: Micros) {
        if self.samples.len() == WINDOW {
            self.samples.pop_front();
        }
        self.samples.push_back(latency);
        self.since_recompute += 1;
        if self.since_recompute >= RECOMPUTE_EVERY || self.samples.len() <= RECOMPUTE_EVERY {
            self.since_recompute = 0;
            self.p99 = p99(self.samples.iter().copied());
        }
    }

    /// The 99th percentile, in microseconds; zero before the first write.
    pub(crate) const fn p99(&self) -> Micros {
        self.p99
    }
}

/// The 99th percentile of fewer than 200 samples: the largest, or the second largest if there are
/// at least 100.
fn p99(times: impl ExactSizeIterator<Item = Micros>) -> Micros {
    const { assert!(WINDOW < 200) };
    let skip_worst = times.len() >= 100;
    let (worst, second) = times.fold((0, 0), |(worst, second), latency| {
        (latency.max(worst), latency.min(worst).max(second))
    });
    if skip_worst { second } else { worst }
}

impl Shared {
    /// How long a write may be outstanding: four times the 99th percentile up to the configured
    /// limit, but at least an election timeout.
    fn stall_timeout(&self) -> Micros {
        let adaptive = self.disk.times().p99().saturating_mul(STALL_FACTOR);
        adaptive.min(self.config.write_stall).max(self.config.election_max)
    }

    /// When the oldest pending write exceeds that time. A sole voter has no limit, because nobody
    /// could take over.
    fn stall_deadline(&self) -> Option<Micros> {
        let oldest = self.disk.oldest_pending_at().filter(|_| !self.is_sole_voter());
        oldest.map(|at| at.saturating_add(self.stall_timeout()))
    }

    pub(crate) fn write_stalled(&self) -> bool {
        self.stall_deadline().is_some_and(|at| self.now >= at)
    }
}

/// A pending write of the leader whose entries another voter has made durable.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Overtaken {
    seq: Seq,
    /// From this time on, the write has taken much longer than it took that voter.
    is_slower_from: Micros,
}

impl Leader {
    /// Records when the entries of the oldest pending write become durable on another voter.
    pub(crate) fn record_overtaken_write(&mut self, shared: &Shared) {
        let Some(write) = shared.disk.pending().front() else { return };
        let Some(end) = write.end else { return };
        let (_, membership) = shared.log.membership();
        for (member, peer) in &mut self.peers {
            let is_overtaken = peer.matched.index >= end.index && membership.is_voter(*member);
            if is_overtaken && peer.overtaken_write.is_none_or(|known| known.seq != write.seq) {
                let is_slower_from = write.at + STALL_FACTOR * (shared.now - write.at);
                peer.overtaken_write = Some(Overtaken { seq: write.seq, is_slower_from });
            }
        }
    }

    /// When this leader resigns, unless its oldest pending write completes first.
    pub(crate) fn resign_deadline(&self, shared: &Shared) -> Option<Micros> {
        let write = shared.disk.pending().front()?;
        let (_, membership) = shared.log.membership();
        // A member that has stopped being a voter since then cannot succeed this leader.
        let overtaken = self
            .peers
            .iter()
            .filter_map(|(member, peer)| {
                peer.overtaken_write.filter(|_| membership.is_voter(*member))
            })
            .filter(|known| known.seq == write.seq)
            .min_by_key(|known| known.is_slower_from)?;
        Some(shared.stall_deadline()?.max(overtaken.is_slower_from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p99_skips_the_worst_of_a_hundred() {
        let p99 = |times: Vec<Micros>| p99(times.into_iter());
        assert_eq!(p99(Vec::new()), 0);
        assert_eq!(p99((1..=99).collect()), 99);
        assert_eq!(p99(vec![7]), 7);
        assert_eq!(p99((1..=100).collect()), 99);
        assert_eq!(p99((1..=128).rev().collect()), 127);
    }

    #[test]
    fn p99_tracks_recent_writes() {
        let mut times = WriteLatencies::default();
        for _ in 0..200 {
            times.record(100);
        }
        times.record(9_000);
        assert_eq!(times.p99(), 100, "one slow write changes nothing");
        for _ in 0..32 {
            times.record(5_000);
        }
        assert_eq!(times.p99(), 5_000);
        for _ in 0..300 {
            times.record(200);
        }
        assert_eq!(times.p99(), 200);
        assert_eq!(times.samples.len(), WINDOW);
    }
}
