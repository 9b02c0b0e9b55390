use crate::host::{Host, SECOND};
use crate::notices::texts;
use holdfast_consensus::MemberId;
use holdfast_controller::reaping::Reaping;
use holdfast_controller::records::Rules;
use holdfast_fsm::reap::{self, PATIENCE_MS, REAPED_MAX};
use holdfast_fsm::records::TableId;
use holdfast_fsm::{Command, DeleteTopic, WalkStep};

fn with_tombstones(count: usize) -> Host {
    let mut host = Host::new();
    host.put(Rules::KEY, r#"{"keep_tombstones_ms":2000}"#);
    for name in (0..count).map(|n| format!("t{n}")) {
        host.create_topic(&name, 1);
        host.write([Command::DeleteTopic(DeleteTopic { name, incarnation: None })]);
    }
    host
}

fn verify_digest(host: &Host) {
    let mut scan = host.view.walk().expect("a scan starts");
    while scan.step(1000).expect("the store is intact") == WalkStep::More {}
}

fn report(host: &mut Host, member: u64) {
    host.write([reap::report(MemberId(member), host.observed.applied.index)]);
}

/// Runs a few rounds on a node that needs no tombstones, and returns how many are left.
fn run(host: &mut Host) -> u64 {
    host.run_with(&mut Reaping::default(), 5 * SECOND, |_, scan| Ok(Some(scan.applied)));
    host.view.held().expect("read").counts.of(TableId::Tombstones)
}

#[test]
fn tombstones_stay_until_every_member_has_released_them() {
    let mut host = with_tombstones(REAPED_MAX + 1);
    verify_digest(&host);
    report(&mut host, 2);
    report(&mut host, 9);
    assert_eq!(run(&mut host), REAPED_MAX as u64 + 1, "n3 has not reported");
    let has_report = |n| host.get(reap::report_key(MemberId(n))).is_some();
    assert_eq!([1, 2, 9].map(has_report), [true, true, false], "9 is not a member");
    report(&mut host, 3);
    host.observed.is_leader = false;
    assert_eq!(run(&mut host), REAPED_MAX as u64 + 1);
    host.observed.is_leader = true;
    assert_eq!(run(&mut host), 0);
}

#[test]
fn a_round_needs_a_verified_store_a_ready_node_and_valid_rules() {
    let mut host = with_tombstones(1);
    run(&mut host);
    verify_digest(&host);
    host.observed.is_ready = false;
    run(&mut host);
    host.observed.is_ready = true;
    host.put(Rules::KEY, r#"{"keep_tombstones_ms":"2s"}"#);
    host.run(&mut Reaping::default(), 3700 * SECOND);
    assert_eq!(host.proposed, []);
    assert!(format!("{:?}", host.notices.last()).contains("cannot be parsed"));
}

#[test]
fn very_old_tombstones_are_removed_even_if_the_directory_scan_fails() {
    let mut host = with_tombstones(1);
    verify_digest(&host);
    host.advance(PATIENCE_MS * 1000);
    host.run_with(&mut Reaping::default(), 3 * SECOND, |_, _| Err("I/O error".to_owned()));
    assert_eq!(host.view.held().expect("read").counts.of(TableId::Tombstones), 0);
    assert_eq!(host.get(reap::report_key(MemberId(1))), None);
}

#[test]
fn a_round_reports_what_it_has_removed_and_why_it_was_postponed() {
    const POSTPONED: &str = "tombstone removal is postponed to the next round: no quorum";
    let cases: [(&[u64], _, &[&str]); 3] = [
        (&[2], true, &[]),
        (&[2, 3], true, &["removed 2 tombstones"]),
        (&[2, 3], false, &[POSTPONED]),
    ];
    for (reporters, has_quorum, expected) in cases {
        let mut host = with_tombstones(2);
        verify_digest(&host);
        reporters.iter().for_each(|member| report(&mut host, *member));
        host.has_quorum = has_quorum;
        run(&mut host);
        assert_eq!(texts(&host), expected);
    }
}

#[test]
fn rounds_are_as_far_apart_as_tombstones_are_kept_and_repeat_no_report() {
    let mut host = with_tombstones(1);
    verify_digest(&host);
    let through = host.observed.applied.index;
    let mut rounds = Vec::new();
    host.run_with(&mut Reaping::default(), 7 * SECOND, |host, _| {
        rounds.push(host.observed.log_time);
        Ok(Some(through))
    });
    assert_eq!((rounds, host.proposed.len()), (vec![2 * SECOND, 4 * SECOND, 6 * SECOND], 1));
}
