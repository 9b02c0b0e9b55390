//! When a snapshot is taken, and how much of the log stays.

use super::rig::{A, C, Rig, Setup, full, poisoned};
use super::storage::{PLAN, SEGMENT};
use crate::world::{MS, SECOND};
use holdfast_consensus::Index;
use holdfast_consensus::event::Event;
use holdfast_consensus::message::Message;
use holdfast_consensus::replica::SnapshotPolicy;
use holdfast_consensus::traits::DiskPlan;

const ON_DEMAND: DiskPlan = DiskPlan { snapshots_on_demand: true, ..PLAN };

/// Limits the log to four segments.
fn limit(rig: &mut Rig, adjust: fn(&mut SnapshotPolicy)) {
    let mut policy = SnapshotPolicy::default();
    policy.min_log_bytes = 4 * SEGMENT;
    adjust(&mut policy);
    rig.replica.set_snapshot_policy(policy);
    rig.reports().has_segments = true;
}

/// Adds entries one by one, until the log ends at this index.
fn grow_to(rig: &mut Rig, last: u64) {
    for _ in rig.status().last.index.0..last {
        match rig.responsive.is_empty() {
            true => rig.append(1),
            false => _ = rig.propose("write"),
        }
    }
}

fn snapshots(rig: &Rig) -> Vec<u64> {
    let index = |(_, event): &(u64, Event)| match event {
        Event::SnapshotTaken { last, .. } => Some(last.index.0),
        _ => None,
    };
    rig.events.iter().filter_map(index).collect()
}

fn plan(rig: &mut Rig, plan: DiskPlan) {
    rig.reports().plan = Some(plan);
}

#[test]
fn the_size_of_the_state_and_the_free_space_decide_on_snapshots_and_on_the_log() {
    let grown: Setup = |rig| rig.reports().growth = 8_000_000;
    let filling: Setup = |rig| rig.reports().available = Some(8 * SEGMENT - 1);
    let exhausted: Setup = |rig| rig.reports().available = Some(SEGMENT - 1);
    let each_segment = [40, 48, 56, 64, 72, 80, 88, 96];
    // The settings from entry 40 on, the last segment in each snapshot up to entry 100, and the start of the log.
    let cases: [(&[Setup], &[u64], _); 13] = [
        (&[], &[64, 96], 65),
        (&[grown], &[96], 65),
        (&[|rig| rig.reports().growth = 6_000_000], &[80], 49),
        (&[grown, |rig| plan(rig, DiskPlan { log_target: 5 * SEGMENT, ..PLAN })], &[72], 41),
        (&[|rig| rig.reports().available = Some(8 * SEGMENT)], &[64, 96], 65),
        (&[filling], &each_segment, 89),
        (&[filling, grown], &[56, 64, 72, 80, 88, 96], 89),
        (&[exhausted], &each_segment, 89),
        (&[exhausted, grown, |rig| plan(rig, PLAN)], &each_segment, 97),
        (&[|rig| rig.reports().is_low = true], &each_segment, 97),
        (&[|rig| plan(rig, DiskPlan { log_share: 2 * SEGMENT, ..PLAN })], &[48, 64, 80, 96], 81),
        (&[|rig| limit(rig, |it| it.fixed_kept_entries = true)], &[64, 96], 1),
        // The log stays behind a snapshot that has yet to be offered.
        (&[|rig| plan(rig, ON_DEMAND)], &[], 33),
    ];
    for (number, (setups, expected, first)) in cases.into_iter().enumerate() {
        let mut rig = Rig::follower(|_| ());
        limit(&mut rig, |_| ());
        grow_to(&mut rig, 40);
        assert_eq!(snapshots(&rig), [32]);
        rig.begin();
        setups.iter().for_each(|setup| setup(&mut rig));
        grow_to(&mut rig, 100);
        let ends = Vec::from_iter(snapshots(&rig).iter().map(|index| index - index % 8));
        assert_eq!((&ends[..], rig.status().first.0), (expected, first), "case {number}");
    }
}

#[test]
fn the_number_of_entries_justifies_a_snapshot_unless_the_state_is_larger_than_they_are() {
    type Change = fn(&mut SnapshotPolicy);
    let cases: [(Change, _, &[u64]); 5] = [
        (|_| (), 0, &[20]),
        (|_| (), 1_500_000, &[24]),
        (|_| (), 3_500_000, &[]),
        (|it| it.fixed_snapshot_entries = true, 3_500_000, &[20]),
        (|it| it.max_log_entries = 15, 3_500_000, &[25]),
    ];
    for (adjust, growth, expected) in cases {
        let mut rig = Rig::follower(|config| config.snapshot_entries = 10);
        limit(&mut rig, adjust);
        grow_to(&mut rig, 10);
        rig.run(SECOND);
        rig.begin();
        rig.reports().growth = growth;
        grow_to(&mut rig, 29);
        assert_eq!(snapshots(&rig), expected, "{growth}");
    }
    let fixed = |it: SnapshotPolicy| (it.fixed_snapshot_entries, it.fixed_kept_entries);
    let policies =
        [(8192, 8192), (9, 9), (8192, 9)].map(|it| SnapshotPolicy::for_counts(it.0, it.1));
    assert_eq!(policies.map(fixed), [(false, false), (true, false), (false, true)]);
}

#[test]
fn a_cooldown_postpones_the_next_snapshot_until_it_is_overdue() {
    // The second of three voters waits eight times as long as its last snapshot took, or for seven times the entries.
    for (took, entries, expected) in [
        (100, 9, None),
        (100, 10, Some(800)),
        (100, 69, Some(800)),
        (100, 70, Some(0)),
        (0, 10, Some(5)),
        (8000, 10, Some(60_000)),
    ] {
        let mut rig = Rig::follower(|config| config.snapshot_entries = 10);
        rig.held = "build";
        rig.append(9);
        rig.run(took * MS);
        rig.release();
        rig.begin();
        rig.append(entries);
        rig.run(100 * SECOND);
        assert_eq!(rig.times("pin"), Vec::from_iter(expected), "{took} ms, {entries} entries");
    }
}

#[test]
fn a_snapshot_that_does_not_fit_borrows_the_reserve_ever_more_rarely() {
    let cases: [(_, &[u64], &[u64]); 2] =
        [(poisoned(), &[0, 5000, 10_000], &[]), (full(), &[0, 0, 5000, 5000, 10_000], &[0, 5000])];
    for (fault, attempts, loans) in cases {
        let mut rig = Rig::follower(|_| ());
        limit(&mut rig, |_| ());
        rig.failing = Some((&["build"], fault));
        grow_to(&mut rig, 32);
        rig.run(12 * SECOND);
        assert_eq!(rig.times("pin"), attempts);
        assert_eq!([rig.times("give-room"), rig.times("make-room")], [loans; 2]);
    }
}

#[test]
fn entries_up_to_the_replay_floor_get_a_snapshot_and_count_as_compacted() {
    for (floor, snapshot, first) in [(0, 0, 1), (3, 5, 4), (5, 5, 6), (6, 0, 1)] {
        let mut rig = Rig::follower(|_| ());
        rig.append(4);
        rig.reports().replay_floor = Index(floor);
        rig.run(SECOND);
        assert_eq!((rig.status().snapshot.0, rig.status().first.0), (snapshot, first), "{floor}");
    }
}

#[test]
fn a_leader_keeps_three_times_the_limit_for_a_follower_that_has_responded_recently() {
    for (silence, last, first) in [(5 * SECOND - 1, 127, 1), (5 * SECOND, 127, 65), (0, 129, 97)] {
        let mut rig = Rig::leader(&[A, C], |_| ());
        limit(&mut rig, |_| ());
        rig.responsive = vec![A];
        rig.run(silence);
        grow_to(&mut rig, last);
        assert_eq!(rig.status().first, Index(first), "{silence} {last}");
    }
}

#[test]
fn with_snapshots_on_demand_a_follower_keeps_what_its_leader_says_that_a_member_lacks() {
    for (from, through, first) in [(A, 16, 17), (A, 15, 9), (A, 40, 33), (C, 16, 1)] {
        let mut rig = Rig::follower(|config| config.kept_entries = 8);
        plan(&mut rig, ON_DEMAND);
        rig.deliver(from, Message::Replicated { through: Index(through) });
        grow_to(&mut rig, 40);
        rig.run(10 * SECOND);
        assert_eq!((rig.status().first, snapshots(&rig)), (Index(first), vec![]), "{through}");
    }
}

#[test]
fn with_snapshots_on_demand_a_leader_announces_what_all_members_have() {
    let cases: [(_, _, &[u64]); 3] =
        [(ON_DEMAND, vec![A, C], &[2, 3]), (ON_DEMAND, vec![A], &[2]), (PLAN, vec![A, C], &[])];
    for (disk_plan, responsive, expected) in cases {
        let mut rig = Rig::leader(&[A, C], |_| ());
        plan(&mut rig, disk_plan);
        rig.responsive = responsive;
        rig.propose("write");
        rig.run(SECOND);
        let through = |(_, to, message): &(_, _, Message)| match message {
            Message::Replicated { through } if *to == A => Some(through.0),
            _ => None,
        };
        assert_eq!(Vec::from_iter(rig.sent.iter().filter_map(through)), expected);
    }
}

#[test]
fn with_snapshots_on_demand_a_checkpoint_releases_the_log() {
    for (state_bytes, first) in [(0, 65), (6 * SEGMENT, 49)] {
        let mut rig = Rig::follower(|_| ());
        limit(&mut rig, |_| ());
        plan(&mut rig, DiskPlan { state_bytes, ..ON_DEMAND });
        grow_to(&mut rig, 100);
        assert_eq!((rig.status().first, snapshots(&rig)), (Index(first), vec![]));
    }
}
