//! With snapshots on demand, a member that was away catches up, and costs the others little meanwhile.

use crate::common::script::{NAMES, write};
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{Index, Micros};
use holdfast_sim::profile::Setup;
use holdfast_sim::trace::Trace;
use holdfast_sim::world::World;
use holdfast_sim::world::script::{DiskImage, Part, Script};
use std::collections::BTreeSet;

const SECOND: Micros = 1_000_000;
const DISK_BYTES: u64 = 8 << 20;
const VALUE_BYTES: usize = 15_000;
const HOLDS: &str = "every property holds";

/// Three nodes on small disks.
struct Trio {
    script: Script,
    leader: usize,
    follower: usize,
    /// The node that is stopped, and must catch up.
    absent: usize,
    /// The snapshots that the leader has had during [`Trio::churn`].
    snapshots: BTreeSet<Index>,
}

impl Trio {
    fn start() -> Self {
        let setup = Setup { segment_bytes: 64 << 10, checkpoint_after: SECOND, ..Setup::quiet(3) };
        let mut script = World::scripted(1, &NAMES, setup, Trace::default());
        script.allow_snapshots_on_demand();
        for node in 0..3 {
            script.disk(node).set_capacity(Some(DISK_BYTES));
            script.disk(node).set_budget(Some(DISK_BYTES));
        }
        script.start_all();
        script.run_until_serving().expect(HOLDS);
        script.run_for(2 * SECOND).expect(HOLDS);
        let leader = script.leader().expect("it serves");
        let follower = (leader + 1) % 3;
        let absent = (leader + 2) % 3;
        Self { script, leader, follower, absent, snapshots: BTreeSet::new() }
    }

    fn status(&self, node: usize) -> ReplicaStatus {
        self.script.status(node).expect("it runs")
    }

    fn put(&mut self, key: u64) {
        write(&mut self.script, self.leader, &key.to_string(), &"v".repeat(VALUE_BYTES));
    }

    /// Rewrites one value at this interval.
    fn churn(&mut self, interval: Micros, duration: Micros) {
        for _ in 0..duration / interval {
            let next = self.script.now() + interval;
            self.put(0);
            self.script.run_until(next).expect(HOLDS);
            let leader = self.status(self.leader);
            assert_eq!(leader.no_space, None, "the leader stays within its disk");
            self.snapshots.extend(Some(leader.snapshot).filter(|index| *index > Index(0)));
        }
    }

    /// The leader's applied entries that the absent node lacks.
    fn lag(&self) -> u64 {
        let applied = |node| self.status(node).applied.last.index.0;
        applied(self.leader).saturating_sub(applied(self.absent))
    }

    fn expect_catch_up(&mut self, within: Micros) {
        let until = self.script.now() + within;
        while self.lag() > 0 {
            assert!(self.script.now() < until, "{}", self.script.who_stands());
            self.script.run_for(SECOND).expect(HOLDS);
        }
    }
}

#[test]
fn followers_keep_the_log_that_an_absent_member_lacks() {
    let mut trio = Trio::start();
    let Trio { leader, follower, absent, .. } = trio;
    trio.churn(SECOND / 4, 5 * SECOND);
    trio.script.run_for(3 * SECOND).expect(HOLDS);
    let first = trio.status(leader).first;
    assert!(first > Index(10), "the log is compacted while all are up");
    assert!(trio.status(follower).first.0 + 2 >= first.0, "followers keep no more than the leader");
    trio.script.crash(absent, false);
    trio.churn(SECOND / 4, 5 * SECOND);
    trio.script.run_for(3 * SECOND).expect(HOLDS);
    let last = trio.status(leader).last.index;
    for node in [leader, follower] {
        trio.script.crash(node, false);
    }
    trio.script.restore(follower, &DiskImage::default(), Part::Store);
    for node in [follower, absent] {
        trio.script.start(node).expect(HOLDS);
    }
    trio.script.run_until_serving().expect("the survivors have a log and a state between them");
    assert!(trio.status(follower).applied.last.index >= last);
}

#[test]
fn followers_keep_no_more_for_an_absent_member_than_the_leader() {
    let mut trio = Trio::start();
    trio.script.crash(trio.absent, false);
    trio.churn(SECOND / 20, 10 * SECOND);
    trio.script.run_for(3 * SECOND).expect(HOLDS);
    let first = trio.status(trio.leader).first;
    assert!(first > Index(100), "the limit in bytes is reached");
    assert!(trio.status(trio.follower).first.0 + 10 >= first.0);
}

impl Trio {
    /// Stops a node, and fills this percentage of the quota. The node then needs a snapshot.
    fn filled_without_a_member(percent: u64) -> Self {
        let mut trio = Self::start();
        trio.script.crash(trio.absent, false);
        let view = trio.script.view(trio.leader).expect("it runs");
        let has_room = || view.disk_usage().is_some_and(|it| 100 * it.live < percent * it.quota);
        for key in (0..).take_while(|_| has_room()) {
            trio.put(key);
            trio.script.run_for(SECOND / 10).expect(HOLDS);
        }
        trio.churn(SECOND / 10, 10 * SECOND);
        assert!(trio.status(trio.leader).first > Index(10));
        assert_eq!(trio.snapshots.len(), 0, "no snapshot is written for a dead member");
        trio
    }
}

#[test]
fn leader_writes_few_snapshots_for_a_member_whose_disk_is_full() {
    let mut trio = Trio::filled_without_a_member(30);
    let disk = trio.script.disk(trio.absent);
    trio.script.start(trio.absent).expect(HOLDS);
    disk.set_budget(Some(disk.used()));
    trio.churn(SECOND / 20, 35 * SECOND);
    assert!(trio.lag() > 700 && trio.snapshots.len() <= 3, "{:?}", trio.snapshots);
    disk.set_budget(Some(DISK_BYTES));
    trio.expect_catch_up(30 * SECOND);
}

/// The time for a kilobyte on a link that carries five values a second.
const PACE: Micros = SECOND / 75;

#[test]
fn follower_whose_link_is_faster_than_the_writes_needs_one_snapshot() {
    for percent in [75, 100] {
        let mut trio = Trio::filled_without_a_member(percent);
        trio.script.throttle(trio.leader, trio.absent, PACE, 0);
        trio.script.start(trio.absent).expect(HOLDS);
        trio.churn(SECOND / 3, 90 * SECOND);
        let outcome = (trio.lag() < 5, trio.snapshots.len());
        assert_eq!(outcome, (true, 1), "at {percent} %: {}", trio.script.who_stands());
    }
}

#[test]
fn transfer_that_the_log_has_passed_is_aborted() {
    let mut trio = Trio::filled_without_a_member(100);
    trio.script.throttle(trio.leader, trio.absent, PACE, 0);
    trio.script.start(trio.absent).expect(HOLDS);
    trio.churn(SECOND / 10, 40 * SECOND);
    assert_eq!(trio.status(trio.absent).snapshot, Index(0), "it received a useless snapshot");
    trio.expect_catch_up(90 * SECOND);
}
