//! The parameters of a run, which vary by seed.

use crate::drills::share;
use crate::focus::{self, Feature};
use crate::world::{MILLISECOND, SECOND};
use holdfast_consensus::Micros;
use holdfast_consensus::replica::{Lag, SnapshotPolicy};
use holdfast_host::config::Timing;
use holdfast_sim::choices::{Actor, Choices, Stream};

/// A multiple of every period up to 16, and of the number of pairs of features.
const TURNS: u64 = 720_720;
const LAGS: &[(&str, u64)] =
    &[("none", 10), ("apply", 4), ("apply-streams", 2), ("persist", 2), ("blocking", 1)];

#[derive(Clone)]
pub(crate) struct Setup {
    /// The machines run embedded hosts in place of nodes.
    pub(crate) is_embedded: bool,
    /// Determines latencies, the order of tasks and the nodes' random numbers.
    pub(crate) seed: u64,
    /// Consecutive seeds have consecutive turns, so that rare situations can rotate among them.
    pub(crate) turn: u64,
    /// The features that get most of the calls.
    pub(crate) focus: Vec<Feature>,
    /// These and the features that get a few.
    pub(crate) used: Vec<Feature>,
    /// The initial members.
    pub(crate) nodes: usize,
    /// Includes spare machines.
    pub(crate) machines: usize,
    /// How long the faults and the workload last.
    pub(crate) duration: Micros,
    /// Spreads the same number of calls and faults over a longer time, so that they meet the longer timers.
    pub(crate) stretch: u64,
    /// The workload and the faults wait until the users and the data are in place. Otherwise they meet the bootstrap.
    pub(crate) is_prepared: bool,
    pub(crate) network_latency: Micros,
    pub(crate) disk_latency: Micros,
    pub(crate) snapshot_entries: u64,
    pub(crate) kept_entries: u64,
    /// A cluster with a peer token rejects anonymous callers from its start.
    pub(crate) has_peer_token: bool,
    /// Until then the first node runs an older build.
    pub(crate) upgrade_at: Micros,
    /// During the faults, all jobs of one kind are late on one machine: its number, the kind and the delay.
    pub(crate) lag: (usize, &'static str, Micros),
    /// The permanent extra latency of the last machine.
    pub(crate) distance: Micros,
    pub(crate) segment_bytes: u64,
    /// Requests may be as large as the limits.
    pub(crate) is_large: bool,
    /// Tasks are delayed inside their operations.
    pub(crate) has_waits: bool,
    pub(crate) timing: Timing,
    pub(crate) write_timeout_ms: u64,
    pub(crate) scrub_mib_per_s: u64,
    pub(crate) ready_lag: Lag,
    pub(crate) snapshot_policy: SnapshotPolicy,
    /// The whole cluster is lost just before the workload ends, while the faults last.
    pub(crate) is_doomed: bool,
    /// Replicas are corrupted, during the workload and after it.
    pub(crate) has_corruption: bool,
    /// A sixteenth of the memory budget. It limits the overlay of a small store, and sets its threshold for compaction.
    pub(crate) cache_kib: u64,
    /// A budget so small that a drill can fill it.
    pub(crate) disk_budget: Option<u64>,
}

impl Setup {
    pub(crate) fn draw(choices: &mut Choices, seed: u64) -> Self {
        choices.enter_at(Stream::Setup, Actor::World, 0);
        let turn = choices.asked("turn", if choices.is_tape() { TURNS } else { seed % TURNS });
        let setup = Self::draw_cluster(choices, turn).draw_disk(choices);
        choices.leave();
        setup
    }

    fn draw_cluster(choices: &mut Choices, turn: u64) -> Self {
        let focus = focus::draw(choices, turn);
        let nodes = nodes(choices, turn);
        let stretch = choices.choose("stretch", (1, 10), &[1, 1, 1, 1, 1, 1, 3]);
        let used = used(choices, turn, &focus);
        let snapshot_entries =
            choices.choose("snapshot-entries", (5, 8192), &[8192, 8192, 12, 30, 100]);
        let kept_entries = choices.choose("kept-entries", (1, 8192), &[8192, 1, 5, 40]);
        let mut snapshot_policy = SnapshotPolicy::for_counts(snapshot_entries, kept_entries);
        snapshot_policy.min_log_bytes =
            choices.choose("log-kib", (1, 32 << 10), &[32 << 10, 8, 200]) << 10;
        let segment_kib = choices.choose("segment-kib", (64, 1024), &[64, 64, 64, 256]);
        let is_spread = nodes >= 3 && choices.chance("spread", share(turn, &["distance"]));
        let distances: &[_] = if is_spread { &[40_000, 110_000, 110_000] } else { &[0] };
        Self {
            seed: choices.bits("seed"),
            turn,
            is_embedded: false,
            nodes,
            machines: nodes.max(3) + 1,
            stretch,
            duration: stretch * SECOND * choices.choose("seconds", (1, 600), &[6, 5, 6, 9]),
            is_prepared: choices.chance("prepared", 800),
            network_latency: choices.choose(
                "network-micros",
                (2, 50_000),
                &[200, 200, 1_000, 1_000, 5_000, 15_000],
            ),
            disk_latency: choices.choose(
                "disk-micros",
                (8, 50_000),
                &[400, 400, 2_000, 2_000, 8_000],
            ),
            snapshot_entries,
            kept_entries,
            has_peer_token: choices.chance("peer-token", 300),
            upgrade_at: SECOND
                * choices.choose("upgrade-second", (0, 5), &[0, 0, 0, 0, 0, 0, 1, 3]),
            lag: (
                choices.pick("lag-node", nodes),
                LAGS[choices.among("lag", LAGS)].0,
                choices.choose("lag-micros", (0, SECOND), &[30_000, 80_000, 150_000]),
            ),
            distance: choices.choose("distance-micros", (0, SECOND), distances),
            segment_bytes: segment_kib << 10,
            is_large: choices.chance("large", 150),
            has_waits: choices.chance("waits", 650),
            timing: timing(choices),
            write_timeout_ms: choices.choose(
                "write-timeout-ms",
                (100, 60_000),
                &[3_000, 1_500, 5_000],
            ),
            scrub_mib_per_s: choices.choose("scrub-mib", (0, 1024), &[4, 0, 1, 64]),
            ready_lag: ready_lag(choices),
            snapshot_policy,
            is_doomed: choices.chance("doomed", share(turn, &["import", "recover"])),
            has_corruption: choices.chance("corruption", share(turn, &["corruption"]))
                && nodes >= 3,
            cache_kib: choices.choose(
                "cache-kib",
                (256, 65_536),
                &[65_536, 65_536, 256, 512, 2048],
            ),
            disk_budget: None,
            focus,
            used,
        }
    }

    /// Adapts the hardware to the storage scenario of this turn.
    fn draw_disk(mut self, choices: &mut Choices) -> Self {
        if choices.chance("small-disk", share(self.turn, &["quota", "quota-with-history", "flips"]))
        {
            (self.disk_budget, self.segment_bytes) = (Some(5 << 20), 64 << 10);
            (self.cache_kib, self.is_large) = (256, false);
        }
        // A segment must have a reserve for many renewals, and fill up within a TTL and before the overlay does.
        if choices.chance("fast-disk", share(self.turn, &["full-disks"])) {
            (self.segment_bytes, self.cache_kib) = (1 << 20, 65_536);
            self.disk_latency = self.disk_latency.min(2_000);
            self.network_latency = self.network_latency.min(1_000);
        }
        self
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.focus.contains(&feature)
    }

    pub(crate) fn uses(&self, feature: Feature) -> bool {
        self.used.contains(&feature)
    }

    /// The longest time for which a follower waits for its leader.
    pub(crate) const fn election(&self) -> Micros {
        self.timing.election_max_ms * MILLISECOND
    }
}

fn nodes(choices: &mut Choices, turn: u64) -> usize {
    let needs_three = share(turn, &["corruption", "distance", "wiped-founder"]) > 0;
    let sizes = &[3, 3, 3, 3, 3, 3, 4, 5, 1, 2][..if needs_three { 8 } else { 10 }];
    // Each replica of a full quota costs much processor time.
    let sizes = if share(turn, &["quota", "quota-with-history"]) > 0 { &[3] } else { sizes };
    let nodes = choices.choose("nodes", (1, 5), sizes);
    usize::try_from(nodes).expect("it is at most five")
}

/// The drills of the quota decide whether a seed has history.
fn used(choices: &mut Choices, turn: u64, focus: &[Feature]) -> Vec<Feature> {
    let mut used = focus::used(choices, focus);
    used.retain(|it| *it != Feature::History || focus.contains(it) || share(turn, &["quota"]) == 0);
    used.extend((share(turn, &["quota-with-history"]) > 0).then_some(Feature::History));
    used
}

fn timing(choices: &mut Choices) -> Timing {
    let heartbeat = choices.choose("heartbeat-ms", (10, 1_000), &[50, 50, 35, 80, 110]);
    let min = (heartbeat * choices.choose("election-heartbeats", (2, 10), &[3, 3, 4])).max(150);
    let max = min * choices.choose("election-percent", (110, 400), &[200, 200, 160]) / 100;
    Timing::new(Some(heartbeat), Some(min), Some(max)).expect("the timers are in order")
}

fn ready_lag(choices: &mut Choices) -> Lag {
    Lag {
        entries: choices.choose("ready-entries", (1, 1 << 20), &[Lag::default().entries, 30]),
        time: choices.choose("ready-micros", (1, 60 * SECOND), &[Lag::default().time, SECOND]),
    }
}
