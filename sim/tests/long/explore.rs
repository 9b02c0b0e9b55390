//! Runs small searches to completion.

#[path = "../../src/explore/test_bounds.rs"]
mod test_bounds;

use holdfast_sim::explore::{Bounds, Changes, Report, explore};
use test_bounds::{joining, leaving, run, small};

#[track_caller]
fn assert_passed(report: &Report) {
    assert!(report.complete && report.found.is_none(), "{report:?}");
    assert!(report.undelivered().is_empty(), "{report:?}");
}

#[test]
fn two_members_are_safe_with_a_crash_and_a_late_message() {
    let report = run(&small());
    assert_passed(&report);
    assert!(report.distinct > 10_000, "{report:?}");
    let again = run(&small());
    assert_eq!((report.steps, report.distinct), (again.steps, again.distinct), "deterministic");
}

#[test]
fn three_members_are_safe_over_two_elections() {
    let report = run(&Bounds { entries: 0, crashes: 0, flight: 4, ..Bounds::default() });
    assert_passed(&report);
    assert!(report.distinct > 100_000, "{report:?}");
}

#[test]
fn reads_cover_earlier_commits() {
    let report = run(&Bounds { crashes: 0, losses: 0, reads: 1, ..small() });
    assert_passed(&report);
}

#[test]
fn membership_changes_are_safe() {
    for (bounds, changes) in [leaving(), joining()] {
        let report = explore(&bounds, &changes, &mut |_, _| {});
        assert_passed(&report);
        assert!(report.distinct > 500, "{report:?}");
    }
}

#[test]
fn membership_changes_are_safe_with_snapshots_and_transfers() {
    let (bounds, mut changes) = leaving();
    changes.transfers = 1;
    changes.snapshots = 1;
    let report = explore(&Bounds { crashes: 0, lapses: 1, ..bounds }, &changes, &mut |_, _| {});
    assert_passed(&report);
}

#[test]
fn transfers_after_stalls_are_safe_with_a_read() {
    let (bounds, mut changes) = leaving();
    changes.changes = 0;
    let bounds = Bounds { crashes: 0, lapses: 0, entries: 1, reads: 1, ..bounds };
    let mut search = |stalls| {
        changes.stalls = stalls;
        explore(&bounds, &changes, &mut |_, _| {})
    };
    let report = search(2);
    assert_passed(&report);
    assert!(report.distinct > search(1).distinct, "{report:?}");
}

#[test]
fn removed_leader_may_lead_until_its_transfer() {
    let (bounds, changes) = leaving();
    let bounds = Bounds { crashes: 0, lapses: 1, entries: 1, beats: 1, ..bounds };
    let report = explore(&bounds, &changes, &mut |_, _| {});
    assert_passed(&report);
}
