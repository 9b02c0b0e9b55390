//! A member that starts on a full disk compacts its log immediately, up to its checkpoint.

use crate::common::damage::{SECOND, corrupt_entries, write};
use crate::common::script::NAMES;
use holdfast_consensus::job::Lane;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{Index, Micros};
use holdfast_sim::profile::Setup;
use holdfast_sim::trace::Trace;
use holdfast_sim::world::World;
use holdfast_sim::world::script::{DiskImage, Part, Script};

const HOLDS: &str = "every property holds";
const CHECKPOINT_AFTER: Micros = 5 * SECOND;
/// Enough for a few jobs, and far less than the delay before a failed store is retried.
const MOMENT: Micros = 10_000;

/// A cluster with snapshots on demand, in which one follower has lost power.
struct Outage {
    script: Script,
    leader: usize,
    member: usize,
    /// The member's status before the outage. Its log is complete, and continues after its checkpoint.
    before: ReplicaStatus,
}

impl Outage {
    fn start() -> Self {
        let setup = Setup {
            segment_bytes: 32 << 10,
            checkpoint_after: CHECKPOINT_AFTER,
            kept_entries: 1000,
            ..Setup::quiet(3)
        };
        let mut script = World::scripted(1, &NAMES, setup, Trace::default());
        script.allow_snapshots_on_demand();
        script.start_all();
        script.run_until_serving().expect(HOLDS);
        let leader = script.leader().expect("it serves");
        let member = (leader + 1) % 3;
        (0..20).for_each(|n| write(&mut script, leader, n));
        script.run_for(CHECKPOINT_AFTER + SECOND).expect(HOLDS);
        (20..23).for_each(|n| write(&mut script, leader, n));
        script.run_for(2 * SECOND).expect(HOLDS);
        let before = script.status(member).expect("it runs");
        assert_eq!(before.first, Index(1));
        assert!(before.applied.durable.index > Index(20), "{before:?}");
        assert!(before.applied.durable.index < before.commit, "{before:?}");
        script.crash(member, true);
        Self { script, leader, member, before }
    }

    fn status(&self) -> ReplicaStatus {
        self.script.status(self.member).expect("it runs")
    }

    /// Starts the member on a full disk, and cut off from its peers.
    fn restart_on_a_full_disk(&mut self) {
        let disk = self.script.disk(self.member);
        disk.set_budget(Some(disk.used() + 10_000));
        self.script.isolate(self.member);
        self.script.start(self.member).expect(HOLDS);
    }
}

#[test]
fn compaction_during_the_replay_is_not_a_store_failure() {
    let mut outage = Outage::start();
    let member = outage.member;
    outage.restart_on_a_full_disk();
    outage.script.stall_lane(member, Lane::Log);
    outage.script.stall_lane(member, Lane::Apply);
    outage.script.run_for(MOMENT).expect(HOLDS);
    // The first job reserves space. The replay starts after it, and stalls before it reads the log.
    outage.script.free_lane(member, Lane::Apply);
    outage.script.run_for(1).expect(HOLDS);
    outage.script.stall_lane(member, Lane::Apply);
    outage.script.free_lane(member, Lane::Log);
    outage.script.run_for(MOMENT).expect(HOLDS);
    let status = outage.status();
    assert!(status.first > Index(10), "the replayed entries are compacted: {status:?}");
    assert_eq!(status.applied.last, outage.before.applied.durable);

    outage.script.free_lane(member, Lane::Apply);
    outage.script.run_for(MOMENT).expect(HOLDS);
    let status = outage.status();
    let reason = status.not_ready.unwrap_or_default();
    assert!(!reason.contains("the store failed"), "{reason}");
    assert_eq!(status.applied.last.index, outage.before.commit);
    assert!(outage.script.summary().marks.contains("replay-overtaken-by-compaction"));
}

#[test]
fn member_acknowledges_once_its_corrupt_entry_is_compacted() {
    let mut outage = Outage::start();
    let Outage { leader, member, .. } = outage;
    let third = (member + 1) % 3;
    corrupt_entries(&mut outage.script, member, &[5]);
    outage.restart_on_a_full_disk();
    assert!(outage.status().damaged.is_some());
    outage.script.run_for(MOMENT).expect(HOLDS);
    assert!(outage.status().first > Index(5));
    assert_eq!(outage.status().damaged, None);

    let mut script = outage.script;
    script.disk(member).set_budget(None);
    script.crash(third, true);
    script.rejoin(member);
    script.run_until_serving().expect(HOLDS);
    write(&mut script, leader, 23);
    assert!(!script.summary().marks.contains("event-repaired"));

    // Only the member has the last write now, and the third node lacks its store.
    script.crash(leader, true);
    script.crash(member, true);
    script.restore(third, &DiskImage::default(), Part::Store);
    script.start(member).expect(HOLDS);
    script.start(third).expect(HOLDS);
    script.run_until_serving().expect(HOLDS);
    for node in [member, third] {
        let view = script.view(node).expect("it runs");
        for n in 0..24 {
            let row = view.kv_get(format!("k{n}").as_bytes()).expect("readable").value;
            assert_eq!(row.expect("it exists").value, format!("value {n}").as_bytes());
        }
    }
}
