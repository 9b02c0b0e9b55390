//! When the store applies entries, takes a checkpoint, and is reopened.

use super::rig::{A, C, Rig, Setup, full, poisoned, push};
use super::storage::PLAN;
use crate::world::{MS, SECOND};
use holdfast_consensus::Index;
use holdfast_consensus::event::Event;
use holdfast_consensus::fault::{LogFault, StoreFault};
use holdfast_consensus::message::Message;
use holdfast_consensus::traits::DiskPlan;

fn low_with_plan(rig: &mut Rig) {
    rig.reports().is_low = true;
    rig.reports().plan = Some(PLAN);
}

#[test]
fn a_checkpoint_is_due_by_time_by_weight_or_on_request() {
    let both = 2 * push(2).weight() as u64;
    let wanted: Setup = |rig| rig.reports().wants_checkpoint = true;
    // The weight that makes it due, a setting, the pause between two entries, and the checkpoints.
    let cases: [(_, Setup, _, &[u64]); 8] = [
        (both + 1, |_| (), 100, &[5000]),
        (both, |_| (), 100, &[100]),
        (both, |rig| rig.reports().checkpoint_bytes = 6_000_000, 100, &[6000]),
        (both + 1, wanted, 99, &[5000]),
        (both + 1, wanted, 100, &[100]),
        (both + 1, |rig| rig.reports().is_low = true, 100, &[0, 100]),
        (both + 1, low_with_plan, 100, &[5000]),
        (both + 1, |rig| rig.held = "persist", 100, &[]),
    ];
    for (number, (weight, setup, pause, expected)) in cases.into_iter().enumerate() {
        let mut rig = Rig::follower(|config| config.checkpoint_bytes = weight);
        setup(&mut rig);
        for span in [pause * MS, 20 * SECOND] {
            rig.append(1);
            rig.run(span);
        }
        assert_eq!(rig.times("checkpoint"), expected, "case {number}");
    }
}

#[test]
fn a_running_checkpoint_is_polled_unless_an_apply_has_just_reported_on_it() {
    for (is_low, expected) in [(false, [0, 30, 50]), (true, [0, 20, 40])] {
        let mut rig = Rig::follower(|config| config.checkpoint_bytes = 1);
        rig.reports().is_syncing = true;
        rig.reports().is_low = is_low;
        for span in [10 * MS, 25 * MS] {
            rig.append(1);
            rig.run(span);
        }
        rig.reports().is_syncing = false;
        rig.run(SECOND);
        assert_eq!(rig.times("checkpoint"), expected);
        assert_eq!(
            rig.times_observed(|it| matches!(it, Event::Checkpointed { .. })),
            expected[2..]
        );
    }
}

#[test]
fn a_plan_or_a_lack_of_space_schedules_its_jobs() {
    let cases: [(Setup, _, _, &[u64]); 6] = [
        (|_| (), "make-room", 2500, &[]),
        (|rig| rig.reports().is_low = true, "make-room", 2500, &[1000, 2000]),
        (|rig| rig.reports().plan = Some(PLAN), "make-room", 2500, &[0, 1000, 2000]),
        (
            |rig| rig.reports().plan = Some(DiskPlan { wants_checkpoint: true, ..PLAN }),
            "checkpoint",
            12,
            &[0, 5, 10],
        ),
        (
            |rig| rig.reports().plan = Some(DiskPlan { wants_pause: true, ..PLAN }),
            "apply",
            900,
            &[500],
        ),
        (
            |rig| rig.reports().plan = Some(DiskPlan { wants_snapshot: true, ..PLAN }),
            "pin",
            900,
            &[0],
        ),
    ];
    for (setup, kind, span, expected) in cases {
        let mut rig = Rig::follower(|_| ());
        setup(&mut rig);
        rig.append(1);
        rig.run(span * MS);
        assert_eq!(rig.times(kind), expected, "{kind}");
    }
}

#[test]
fn entries_are_applied_ahead_of_the_log_only_if_nothing_must_become_durable() {
    const ON_DEMAND: DiskPlan = DiskPlan { snapshots_on_demand: true, ..PLAN };
    for (is_database, plan, applied) in [
        (false, None, 2),
        (true, None, 1),
        (false, Some(DiskPlan { wants_checkpoint: true, ..PLAN }), 1),
        (false, Some(ON_DEMAND), 2),
    ] {
        let mut rig = Rig::follower(|_| ());
        rig.reports().is_database = is_database;
        rig.reports().plan = plan;
        rig.held = "persist";
        rig.append(1);
        assert_eq!(rig.status().applied.last.index, Index(applied), "{plan:?}");
    }
}

#[test]
fn the_fault_decides_how_a_failing_store_is_retried_and_whether_the_replica_stops() {
    let doubling = [100, 300, 700, 1500, 3100, 6300, 11_300, 16_300];
    let each_second = [100, 300, 700, 1500, 2500, 3500, 4500, 5500];
    let unreadable = StoreFault::Unreadable { detail: String::new() };
    let of_the_log = StoreFault::Log(LogFault::Refused(String::new()));
    let cases: [(&[_], _, _, _, _); 6] = [
        (&["apply"], poisoned(), "reopen-store", doubling, Some(16_300)),
        (&["apply"], full(), "reopen-store", each_second, None),
        (&["apply"], unreadable.clone(), "reopen-store", doubling, None),
        (&["apply", "reopen-store"], unreadable, "reopen-store", doubling, Some(16_300)),
        (&["checkpoint"], poisoned(), "reopen-store", doubling, Some(16_300)),
        (&["apply"], of_the_log, "apply", doubling, Some(16_300)),
    ];
    for (kinds, fault, retry, expected, stops_at) in cases {
        let mut rig = Rig::follower(|config| {
            config.store_retry = 16_300 * MS;
            config.checkpoint_bytes = 1;
        });
        rig.failing = Some((kinds, fault.clone()));
        rig.append(1);
        rig.jobs.clear();
        rig.run(60 * SECOND);
        assert_eq!(rig.times(retry)[..8], expected, "{kinds:?} {fault}");
        assert_eq!(rig.times("reopen-store").is_empty(), retry == "apply");
        assert_eq!(rig.stopped.as_ref().map(|it| it.0), stops_at, "{kinds:?} {fault}");
        assert_eq!(rig.status().no_space.is_some(), fault == full());
    }
}

#[test]
fn a_store_has_recovered_once_the_failed_work_has_succeeded() {
    // The job that fails first, the job that is slow afterwards, and whether the replica is ready meanwhile.
    let cases: [(&[_], _, _); 7] = [
        (&["apply"], "apply", false),
        (&["apply"], "checkpoint", true),
        (&["checkpoint"], "checkpoint", false),
        (&["checkpoint"], "pin", true),
        (&["pin"], "reopen-store", false),
        (&["pin"], "pin", true),
        (&["make-room"], "make-room", true),
    ];
    for (failing, held, is_ready) in cases {
        let mut rig = Rig::follower(|config| {
            config.checkpoint_bytes = 1;
            config.snapshot_entries = if failing == ["pin"] { 2 } else { 9 };
        });
        rig.reports().plan = (failing == ["make-room"]).then_some(PLAN);
        rig.failing = Some((failing, poisoned()));
        rig.append(u64::from(failing != ["make-room"]));
        rig.failing = None;
        rig.held = held;
        rig.run(10 * SECOND);
        assert_eq!(rig.status().not_ready.is_none(), is_ready, "{failing:?} {held}");
        rig.release();
        assert_eq!(rig.status().not_ready, None, "{failing:?} {held}");
        assert_eq!(rig.times_observed(|it| matches!(it, Event::StoreReopened { .. })).len(), 1);
    }
}

#[test]
fn a_read_of_entries_that_were_already_applied_is_no_failure() {
    for (first, is_failure) in [(2, false), (3, true)] {
        let mut rig = Rig::follower(|_| ());
        rig.held = "apply";
        rig.append(1);
        rig.failing = Some((&["apply"], LogFault::Compacted { first: Index(first) }.into()));
        rig.finish_held();
        assert_eq!(rig.status().not_ready.is_some(), is_failure);
    }
}

#[test]
fn a_reopened_store_skips_sixteen_entries_and_no_batch_crosses_a_common_digest() {
    let mut rig = Rig::follower(|config| config.checkpoint_bytes = 1);
    rig.append(4000);
    rig.failing = Some((&["apply"], poisoned()));
    rig.append(200);
    rig.failing = None;
    rig.run(SECOND);
    let batch = |(_, event): &(u64, Event)| match event {
        Event::Applied { through, skipped, .. } => Some((through.index.0, *skipped)),
        _ => None,
    };
    let batches = Vec::from_iter(rig.events.iter().filter_map(batch));
    assert_eq!(batches, [(4001, 0), (4096, 16), (4201, 0)]);
}

#[test]
fn a_leader_that_cannot_apply_hands_over_after_two_seconds_or_at_once_on_a_full_disk() {
    for (fault, expected) in [(poisoned(), Some(2000)), (full(), Some(0))] {
        let mut rig = Rig::leader(&[A, C], |_| ());
        rig.failing = Some((&["apply"], fault));
        rig.propose("write");
        rig.run(3 * SECOND);
        let offers = rig.sent.iter().filter(|it| matches!(it.2, Message::TimeoutNow { .. }));
        assert_eq!(offers.map(|it| it.0 / 100 * 100).min(), expected);
    }
}
