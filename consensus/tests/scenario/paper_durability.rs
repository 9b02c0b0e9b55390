//! State is durable before a member responds (Raft paper, Figure 2; dissertation 3.8). This also
//! covers Holdfast's handling of failed, full and stalled disks.

use super::rig::*;
use holdfast_consensus::Entries;
use holdfast_consensus::event::{Cut, Event, RoleKind, StepDown};
use holdfast_consensus::fault::{LogFault, StopReason};
use holdfast_consensus::io::{CoreConfig, Effect, Input, Persist};
use holdfast_consensus::message::Message;
use holdfast_consensus::types::*;
use std::assert_matches;

fn fault() -> LogFault {
    LogFault::Poisoned { detail: "injected".into() }
}

/// Neither a retransmission nor a heartbeat makes a follower acknowledge unsynced entries.
#[test]
fn unsynced_entries_are_never_acknowledged() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let message = append(4, 1, (4, 1), 0, &[(4, 2), (4, 3)]);
    assert_eq!(acks(&rig.deliver(B, message.clone())), []);
    assert_eq!(acks(&rig.deliver(B, message)), [], "a retransmission waits as well");
    assert_eq!(acks(&rig.deliver(B, append(4, 2, (4, 3), 0, &[]))), [(4, 1)]);
    assert_eq!(rig.core.durable(), LogId::new(4, 1));
    let out = rig.sync();
    assert_eq!(acks(&out), [(4, 3)], "one acknowledgement follows the sync");
    assert_eq!(rig.core.durable(), LogId::new(4, 3));
}

#[test]
fn each_completed_write_is_acknowledged() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.deliver(B, append(4, 1, (4, 1), 0, &[(4, 2)]));
    rig.deliver(B, append(4, 2, (4, 2), 0, &[(4, 3)]));
    let first = rig.writes[0];
    assert_eq!(acks(&rig.sync_through(first)), [(4, 2)]);
    assert_eq!(acks(&rig.sync()), [(4, 3)]);
}

/// A reply asserts the sender's term, so it waits until that term is durable.
#[test]
fn ack_waits_for_durable_term() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    assert_eq!(sent(&rig.deliver(B, append(6, 1, (4, 1), 0, &[]))), []);
    assert_eq!(acks(&rig.sync()), [(4, 1)]);
}

/// Completions are matched by sequence number, because the same entry can be written twice.
#[test]
fn completed_write_does_not_ack_truncated_entries() {
    let mut rig = Rig::follower(5, 1, &[(1, 1)]);
    rig.deliver(B, append(1, 1, (1, 1), 0, &[(1, 2), (1, 3)]));
    rig.deliver(C, append(2, 1, (1, 1), 0, &[(2, 2)]));
    rig.deliver(B, append(3, 1, (1, 1), 0, &[(1, 2), (1, 3)]));
    let writes = rig.writes.clone();
    assert_eq!(rig.core.durable(), LogId::new(1, 1));
    assert_eq!(acks(&rig.sync_through(writes[0])), []);
    assert_eq!(rig.core.durable(), LogId::new(1, 1), "the first write is about to be undone");
    assert_eq!(acks(&rig.sync_through(writes[1])), []);
    assert_eq!(acks(&rig.sync_through(writes[2])), [(1, 3)]);
}

/// The durable index falls when a truncation is issued, not when it completes.
#[test]
fn truncation_lowers_durable_index_immediately() {
    let mut rig = Rig::follower(3, 3, &[(1, 1), (1, 2), (1, 3)]);
    let out = rig.deliver(B, append(3, 1, (1, 1), 0, &[(3, 2)]));
    assert_eq!(rig.core.durable(), LogId::new(1, 1));
    assert_eq!(acks(&out), []);
    rig.sync();
    assert_eq!(rig.core.durable(), LogId::new(3, 2));
}

#[test]
fn durable_commit_excludes_entries_being_replaced() {
    let mut rig = Rig::follower(3, 3, &[(1, 1), (1, 2), (1, 3)]);
    rig.deliver(B, append(3, 1, (1, 1), 2, &[(3, 2)]));
    assert_eq!((rig.core.commit(), rig.core.durable_commit()), (Index(2), Index(1)));
    rig.sync();
    assert_eq!(rig.core.durable_commit(), Index(2));
}

#[test]
fn new_term_drops_deferred_acks() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.deliver(B, append(4, 1, (4, 1), 0, &[(4, 2)]));
    rig.deliver(C, vote_request(5, false, (4, 2), true));
    assert_eq!(sent(&rig.sync()), [(C, vote(5, false, 5, true))]);
}

/// The leader counts only its durable entries towards a quorum (dissertation 10.2.1).
#[test]
fn leader_counts_only_its_durable_entries() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.elect(3, 5);
    assert_eq!(commits(&rig.deliver(B, ack(5, 1, (5, 2)))), [0; 0]);
    assert_eq!(commits(&rig.sync()), [2]);
    // A majority of followers can commit an entry before the leader has synced it.
    rig.propose(1..2);
    rig.deliver(B, ack(5, 3, (5, 3)));
    assert_eq!(commits(&rig.deliver(C, ack(5, 2, (5, 3)))), [3]);
    assert_eq!(rig.core.durable(), LogId::new(5, 2));
    assert_eq!(rig.core.cached(Index(3), Index(3)).len(), 1, "the applier gets it from memory");
}

/// After a failed write, the leader steps down and later rewrites the same entries.
#[test]
fn leader_steps_down_after_failed_write() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    let at = persist(&rig.propose(1..3)).expect("a write").seq;
    let out = rig.step(Input::PersistFailed { at, fault: fault() });
    let why = StepDown::WriteFailed;
    assert!(events(&out).contains(&Event::SteppedDown { term: Term(5), why }));
    assert_eq!((rig.core.role(), rig.core.last()), (RoleKind::Follower, LogId::new(5, 4)));
    assert_eq!(persist(&rig.after(10_000_000)), None);
    assert_eq!(rig.core.role(), RoleKind::Follower, "it does not campaign with a poisoned log");

    let out = rig.step(Input::Reopened {
        last: LogId::new(5, 3),
        hard: rig.core.hard(),
        corrupt: Vec::new(),
    });
    let write = persist(&out).expect("the tail is written again");
    assert!(write.seq > at);
    assert_eq!(write.truncate_from, Some(Index(3)));
    assert_eq!(
        (write.append.first(), write.append.last()),
        (Some(LogId::new(5, 3)), Some(LogId::new(5, 4)))
    );
    assert_eq!(write.hard, Some(rig.core.hard()));
    rig.sync();
    assert_eq!(rig.core.durable(), LogId::new(5, 4));
}

#[test]
fn follower_defers_replies_until_log_is_rewritten() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let at = persist(&rig.deliver(B, append(4, 1, (4, 1), 0, &[(4, 2)]))).expect("a write").seq;
    assert_eq!(sent(&rig.step(Input::PersistFailed { at, fault: fault() })), []);
    assert_eq!(sent(&rig.step(Input::Persisted { through: at })), [], "a stale completion");
    let out = rig.deliver(B, append(4, 2, (4, 2), 0, &[(4, 3)]));
    assert_eq!((sent(&out), persist(&out)), (vec![], None), "a failed log buffers no entries");
    rig.deliver(C, vote_request(7, false, (4, 2), true));
    rig.writes.clear();
    let out =
        rig.step(Input::Reopened { last: LogId::new(4, 1), hard: in_term(4), corrupt: Vec::new() });
    let write = persist(&out).expect("a write");
    assert_eq!((write.truncate_from, write.append), (None, entries(&[(4, 2)])));
    assert_eq!(write.hard, Some(HardState { term: Term(7), voted_for: Some(C) }));
    assert_eq!(sent(&out), []);
    assert_eq!(sent(&rig.sync()), [(C, vote(7, false, 7, true))]);
}

/// Reports a full disk, on which the log has these entries.
fn no_space(on_disk: &[(u64, u64)]) -> Input {
    Input::NoSpace { log: Box::new(recovered(in_term(4), &voters(3), on_disk)) }
}

/// Entries that do not fit must not block a vote, so they are dropped as in a crash. The entries
/// that they would have replaced are restored, because a truncation alone would revoke an
/// acknowledgement. Commands are then rejected until there is space.
#[test]
fn full_follower_drops_entries_and_still_votes() {
    let mut rig = Rig::follower(3, 4, &[(4, 1), (4, 2)]);
    rig.deliver(B, append(5, 1, (4, 1), 1, &[(5, 2), (5, 3)]));
    rig.writes.clear();
    let out = rig.step(no_space(&[(4, 1), (4, 2)]));
    assert_eq!((rig.core.last(), rig.core.durable()), (LogId::new(4, 2), LogId::new(4, 2)));
    let truncated = Event::Truncated { from: Index(2), last: Index(3), why: Cut::NoSpace };
    assert!(events(&out).contains(&truncated), "no leader replaced anything: {out:?}");
    let write = persist(&out).expect("the term is written");
    assert_eq!((write.truncate_from, write.append), (None, entries(&[])));
    assert_eq!(acks(&rig.sync()), [(4, 1)], "dropped entries are not acknowledged");
    let body = Body::Command(bytes::Bytes::from_static(b"command"));
    let message = Message::Append {
        term: Term(5),
        round: 2,
        prev: LogId::new(4, 1),
        commit: Index(1),
        commit_own_term: true,
        entries: Entries::new(vec![Entry { body, ..entry(5, 2) }]).expect("one"),
    };
    let out = rig.deliver(B, message);
    assert_eq!((sent(&out), persist(&out)), (vec![], None), "a full follower drops commands");
    // Rejecting later appends would make the leader resend them in a tight loop.
    let out = rig.deliver(B, append(5, 3, (5, 3), 1, &[(5, 4)]));
    assert_eq!(sent(&out), []);
    let out = rig.deliver(B, append(5, 4, (5, 3), 1, &[]));
    assert_eq!(conflicts(&out).len(), 1, "a heartbeat is answered");
    rig.deliver(C, vote_request(7, false, (5, 3), true));
    assert_eq!(sent(&rig.sync()), [(C, vote(7, false, 7, true))]);
    rig.step(Input::Room { has: true });
    let out = rig.deliver(C, append(7, 3, (4, 1), 1, &[(5, 2), (5, 3)]));
    let write = persist(&out).expect("taken");
    assert_eq!((write.truncate_from, write.append), (Some(Index(2)), entries(&[(5, 2), (5, 3)])));
    assert_eq!(acks(&rig.sync()), [(5, 3)]);
}

/// A new leader assumes that every member has space. A full member therefore responds to the first
/// append, but ignores later ones that carry entries.
#[test]
fn full_follower_notifies_new_leader_once() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.step(Input::Headroom { low: true });
    rig.step(Input::Room { has: false });
    rig.deliver(C, append(5, 1, (4, 3), 1, &[(5, 4)]));
    let out = rig.sync();
    assert_matches!(
        sent(&out)[..],
        [(C, Message::AppendReply { result: Err(_), low: true, .. })],
        "{out:?}"
    );
    rig.deliver(C, append(5, 2, (4, 2), 1, &[(4, 3), (5, 4)]));
    assert_eq!(sent(&rig.sync()), [], "a reply would trigger a resend");
}

/// A committed replacement entry is kept, and shares one write with its truncation.
#[test]
fn blocked_truncation_stays_with_its_entries() {
    let mut rig = Rig::follower(3, 4, &[(4, 1), (4, 2), (4, 3)]);
    rig.deliver(B, append(5, 1, (4, 1), 2, &[(5, 2), (5, 3)]));
    rig.writes.clear();
    let out = rig.step(no_space(&[(4, 1), (4, 2), (4, 3)]));
    assert_eq!((rig.core.last(), rig.core.durable()), (LogId::new(5, 2), LogId::new(4, 1)));
    let writes = persists(&out);
    let [term, entry] = &writes[..] else { panic!("{writes:?}") };
    assert_eq!((term.truncate_from, &term.append), (None, &entries(&[])));
    assert_eq!((entry.truncate_from, &entry.append), (Some(Index(2)), &entries(&[(5, 2)])));
}

fn persists(out: &[Effect]) -> Vec<Persist> {
    let persist = |effect: &Effect| match effect {
        Effect::Persist(persist) => Some(persist.clone()),
        _ => None,
    };
    out.iter().filter_map(persist).collect()
}

/// Committed entries stay in memory, and are written after the vote.
#[test]
fn vote_precedes_blocked_committed_entries() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.deliver(B, append(4, 1, (4, 1), 2, &[(4, 2), (4, 3)]));
    rig.deliver(C, vote_request(7, false, (4, 3), true));
    rig.writes.clear();
    let out = rig.step(no_space(&[(4, 1)]));
    assert_eq!((rig.core.commit(), rig.core.last()), (Index(2), LogId::new(4, 2)));
    let writes = persists(&out);
    let [vote_first, entry] = &writes[..] else { panic!("{writes:?}") };
    assert_eq!(vote_first.hard, Some(HardState { term: Term(7), voted_for: Some(C) }));
    assert!(vote_first.append.is_empty());
    assert_eq!((&entry.append, entry.hard), (&entries(&[(4, 2)]), None));
    let out = rig.step(Input::Persisted { through: vote_first.seq });
    assert_eq!(sent(&out), [(C, vote(7, false, 7, true))]);
    assert_eq!(rig.core.durable(), LogId::new(4, 1));
}

/// A leader that drops its entries must step down, because followers may still commit them.
#[test]
fn leader_steps_down_if_entries_do_not_fit() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.propose(1..3);
    let out = rig.step(no_space(&[(4, 1), (5, 2)]));
    let why = StepDown::NoSpace;
    assert!(events(&out).contains(&Event::SteppedDown { term: Term(5), why }));
    assert_eq!((rig.core.role(), rig.core.last()), (RoleKind::Follower, rig.core.durable()));
    assert!(out.iter().any(|e| matches!(e, Effect::Lost { .. })), "pending calls are notified");
}

#[test]
fn reopened_log_missing_durable_state_stops_replica() {
    for (last, hard) in [(LogId::new(4, 1), in_term(4)), (LogId::new(4, 2), in_term(3))] {
        let mut rig = Rig::follower(3, 4, &[(4, 1), (4, 2)]);
        rig.step(Input::PersistFailed { at: Seq(1), fault: fault() });
        let out = rig.step(Input::Reopened { last, hard, corrupt: Vec::new() });
        assert_matches!(out.last(), Some(Effect::Stop(StopReason::NeedsOperator(_))), "{out:?}");
    }
}

/// Returns how long a leader waits for a stalled write before it steps down, in microseconds. It
/// first completes 200 writes at each latency in `stages`.
fn stall_timeout(stages: &[u64]) -> u64 {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(B, ack(5, 1, (5, 2)));
    let quorum = |rig: &mut Rig| {
        let last = (5, rig.core.last().index.0);
        rig.deliver(B, ack(5, 1, last));
        rig.deliver(C, ack(5, 1, last));
    };
    for (n, latency) in (0..).zip(stages.iter().flat_map(|latency| [*latency; 200])) {
        rig.propose(n..n + 1);
        for _ in 0..latency / 10_000 {
            rig.after(10_000);
            quorum(&mut rig);
        }
        rig.sync();
    }
    rig.propose(90_000..90_001);
    let started = rig.now;
    while rig.core.role() == RoleKind::Leader && rig.now < started + 60_000_000 {
        rig.after(10_000);
        quorum(&mut rig);
    }
    rig.now - started
}

/// A consistently slow disk does not count as stalled, up to a fixed limit.
#[test]
fn stall_timeout_adapts_to_disk_latency() {
    let config = CoreConfig::new(ME);
    assert_eq!(stall_timeout(&[0]), config.election_max, "a fast disk: one election timeout");
    assert_eq!(stall_timeout(&[150_000]), 600_000, "a slow one: four times what it takes");
    assert_eq!(
        stall_timeout(&[250_000, 900_000]),
        config.write_stall,
        "and never longer than the bound"
    );
}

/// Stalls the leader's write of entry 3, which these followers make durable after `delay`. Returns
/// the time after which the leader steps down, if it does so within a minute.
fn resigns_after(durable_on: &[MemberId], delay: u64) -> Option<u64> {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(B, ack(5, 1, (5, 2)));
    rig.propose(1..2);
    let started = rig.now;
    let resignation = Event::SteppedDown { term: Term(5), why: StepDown::WriteStalled };
    while rig.now < started + 60_000_000 {
        if events(&rig.after(25_000)).contains(&resignation) {
            assert_eq!(rig.core.role(), RoleKind::Follower);
            return Some(rig.now - started);
        }
        for peer in [B, C] {
            let is_durable = durable_on.contains(&peer) && rig.now >= started + delay;
            rig.deliver(peer, ack(5, 1, (5, 2 + u64::from(is_durable))));
        }
    }
    assert_eq!(rig.core.role(), RoleKind::Leader);
    None
}

/// Heartbeats need no disk, so only a timeout on the oldest write can detect a stall.
#[test]
fn stalled_leader_steps_down() {
    assert_eq!(resigns_after(&[B, C], 0), Some(300_000));
    assert_eq!(resigns_after(&[B], 0), Some(300_000), "B may reach C, and commit with it");
}

#[test]
fn stalled_leader_stays_unless_the_others_do_better() {
    assert_eq!(resigns_after(&[], 0), None, "their disks have stalled too");
    assert_eq!(resigns_after(&[B, C], 2_500_000), Some(10_000_000), "they are slow too");
}

#[test]
fn leader_with_a_stalled_disk_does_not_keep_up() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.propose(1..2);
    assert_eq!(rig.core.keeping_up(rig.now + 300_000), [ME]);
    assert_eq!(rig.core.keeping_up(rig.now + 300_001), []);
}

#[test]
fn sole_voter_waits_for_its_disk() {
    let mut rig = Rig::follower(1, 4, &[(4, 1)]);
    rig.step(Input::Wake);
    rig.sync();
    rig.propose(1..2);
    rig.after(60_000_000);
    assert_eq!((rig.core.role(), rig.core.hard().term), (RoleKind::Leader, Term(5)));
}

/// `TimeoutNow` names the target's last entry, which may precede the leader's.
#[test]
fn stalled_leader_transfers_to_most_current_voter() {
    for (ahead, behind) in [(B, C), (C, B)] {
        let mut rig = Rig::leader(3, 5, &[(4, 1)]);
        rig.deliver(ahead, ack(5, 1, (5, 2)));
        rig.propose(1..2);
        rig.propose(2..4);
        let mut out = Vec::new();
        for _ in 0..80 {
            rig.deliver(ahead, ack(5, 1, (5, 4)));
            rig.deliver(behind, ack(5, 1, (5, 3)));
            out.extend(rig.after(25_000));
        }
        let targets = out.iter().filter_map(|effect| match effect {
            Effect::Send { to, message: Message::TimeoutNow { last, .. }, .. } => {
                Some((*to, *last))
            }
            _ => None,
        });
        assert_eq!(targets.collect::<Vec<_>>(), [(ahead, LogId::new(5, 4))]);
    }
}
