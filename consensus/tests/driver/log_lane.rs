//! When the log is written, marked, retried and reopened.

use super::rig::{A, C, Rig, command, push};
use crate::world::{MS, SECOND};
use holdfast_consensus::fault::{LogFault, Refusal};
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{Body, Entry, Index, LogId, Term};

#[test]
fn two_watermarks_follow_each_write_and_each_later_commit() {
    let mut rig = Rig::follower(|_| ());
    for (entries, commit) in [(vec![push(2)], 1), (vec![], 2)] {
        rig.begin();
        rig.append_entries(entries, commit);
        rig.run(10 * SECOND);
        assert_eq!(rig.times("watermark"), [50, 1050]);
        assert_eq!(rig.log.recovered().commit, Index(commit));
    }
}

#[test]
fn queued_writes_share_a_sync_within_the_limits_of_a_job() {
    let mib = (1 << 20) - Entry::command_weight(command("").len());
    for (count, len, syncs) in
        [(1024, 0, 1), (1025, 0, 2), (8, mib, 1), (8, mib + 1, 2), (1, 9 * mib, 1)]
    {
        let mut rig = Rig::follower(|_| ());
        rig.held = "persist";
        rig.append(1);
        let body = Body::Command(command(&"x".repeat(len)));
        for index in 3..3 + count {
            rig.append_entries(vec![Entry { body: body.clone(), ..push(index) }], 1);
        }
        rig.begin();
        rig.release();
        assert_eq!(rig.times("persist").len(), syncs, "{count} of {len} bytes");
        assert_eq!(rig.status().durable.index, Index(2 + count));
    }
}

#[test]
fn the_fault_decides_how_often_a_failed_log_is_reopened() {
    let detail = String::new;
    let doubling = [100, 300, 700, 1500, 3100, 6300, 11_300, 16_300, 21_300, 26_300];
    let while_full = Vec::from_iter((100..=30_000).step_by(100));
    for (fault, expected, stops) in [
        (LogFault::Poisoned { detail: detail() }, &doubling[..], true),
        (LogFault::Refused(detail()), &[100], true),
        (LogFault::Full { detail: detail() }, &while_full, false),
    ] {
        let mut rig = Rig::follower(|_| ());
        rig.failing = Some((&["persist", "reopen-log"], fault.clone().into()));
        rig.append(1);
        rig.run(30 * SECOND);
        assert_eq!(rig.times("reopen-log"), expected, "{fault}");
        assert_eq!((rig.stopped.is_some(), rig.status().no_space.is_some()), (stops, !stops));
    }
}

#[test]
fn only_the_reopens_of_the_last_hour_count() {
    for (last_pause, stops) in [(100 * MS - 1, true), (100 * MS, false)] {
        let mut rig = Rig::follower(|_| ());
        for pause in [360 * SECOND; 9].into_iter().chain([360 * SECOND + last_pause, SECOND]) {
            rig.log.inner().disk().fail_persists(1);
            rig.append(1);
            rig.run(pause);
        }
        assert_eq!(rig.stopped.is_some(), stops);
    }
}

/// A follower whose disk has filled up, and whose last segment has room for this many entries.
fn with_room(entries: u64) -> Rig {
    let mut rig = Rig::follower(|_| ());
    rig.log.inner().disk().set_full(true);
    rig.append(15 - entries);
    rig
}

#[test]
fn a_full_log_retries_its_spare_and_its_write_until_there_is_space() {
    let mut rig = with_room(1);
    let no_space = |rig: &Rig| rig.status().no_space.unwrap_or_default();
    assert_eq!(no_space(&rig), "there is no space for another segment of the log");
    rig.begin();
    rig.append(2);
    rig.run(2200 * MS);
    assert!(no_space(&rig).starts_with("the log waits for space"), "{}", no_space(&rig));
    assert_eq!(rig.times("spare"), [1000, 2000]);
    assert_eq!(rig.times("persist"), [0, 0, 500, 1000, 1500, 2000]);
    assert_eq!(rig.times("watermark"), [50, 1050]);
    rig.log.inner().disk().set_full(false);
    rig.run(SECOND);
    assert_eq!((no_space(&rig).as_str(), rig.status().durable.index), ("", Index(17)));
}

#[test]
fn a_vote_does_not_wait_behind_entries_that_do_not_fit() {
    let mut rig = with_room(0);
    rig.append(1);
    let last = LogId::new(1, 17);
    rig.deliver(C, Message::Vote { term: Term(2), pre: false, last, transfer: true });
    rig.run(SECOND);
    assert_eq!(
        rig.times_sent(C, |it| matches!(it, Message::VoteReply { granted: true, .. })),
        [500]
    );
    assert_eq!(rig.status().durable.index, Index(16));
}

#[test]
fn a_leader_that_is_low_on_space_accepts_only_what_frees_some() {
    let mut rig = Rig::leader(&[A], |_| ());
    rig.reports().is_low = true;
    rig.propose("first");
    let tickets = ["write", "free"].map(|text| rig.propose(text));
    // Both wait until the offer of leadership to the peer has expired.
    rig.run(SECOND);
    assert_eq!(rig.outcome(tickets[0]), Some(Outcome::NotCommitted(Refusal::DiskFull)));
    assert!(matches!(rig.outcome(tickets[1]), Some(Outcome::Committed { .. })));
    assert!(rig.status().no_space.unwrap().starts_with("cannot reserve disk space for the store"));
}

#[test]
fn a_leader_reports_its_durable_end_once_per_heartbeat_and_only_if_it_has_changed() {
    let mut rig = Rig::leader(&[A, C], |_| ());
    for span in [10 * MS, 10 * MS, SECOND] {
        rig.propose("write");
        rig.run(span);
    }
    assert_eq!(rig.times_sent(C, |it| matches!(it, Message::AppendReply { .. })), [0, 50]);
}
