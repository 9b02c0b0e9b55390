//! Snapshots: Raft section 7.

use super::rig::*;
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::message::{Conflict, Message, TransferState};
use holdfast_consensus::types::*;
use std::assert_matches;

/// The conflict that a member with an empty log reports for an append after `prev`.
fn empty_log_conflict(prev: LogId) -> Conflict {
    Conflict { prev, last: Index(0), term: None, first_of_term: Index(1) }
}

fn meta(term: u64, index: u64, membership: Membership) -> SnapshotMeta {
    SnapshotMeta {
        last: LogId::new(term, index),
        membership,
        membership_index: Index(1),
        bytes: 10,
        ..SnapshotMeta::default()
    }
}

fn offer(term: u64, transfer: u64, meta: SnapshotMeta) -> Message {
    Message::SnapshotOffer { term: Term(term), transfer: TransferId(transfer), meta }
}

fn ships(out: &[Effect]) -> Vec<(MemberId, u64)> {
    let select = |effect: &Effect| match effect {
        Effect::Ship { to, meta, .. } => Some((*to, meta.last.index.0)),
        _ => None,
    };
    out.iter().filter_map(select).collect()
}

fn resets(out: &[Effect]) -> Vec<LogId> {
    let select = |effect: &Effect| match effect {
        Effect::Reset { last, .. } => Some(*last),
        _ => None,
    };
    out.iter().filter_map(select).collect()
}

#[test]
fn unneeded_offer_is_acknowledged_as_done() {
    let mut rig = Rig::follower(3, 4, &[(1, 1), (1, 2), (4, 3)]);
    rig.deliver(B, append(4, 1, (4, 3), 2, &[]));
    let out = rig.deliver(B, offer(4, 1, meta(1, 2, voters(3))));
    let (term, transfer) = (Term(4), TransferId(1));
    let done = Message::SnapshotAck { term, transfer, next: 10, state: TransferState::Done };
    assert_eq!(sent(&out), [(B, done)]);
    let out = rig.deliver(C, offer(3, 9, meta(1, 2, voters(3))));
    let failed = sent_to(&out, C);
    assert_matches!(
        failed[..],
        [Message::SnapshotAck { state: TransferState::Failed, .. }],
        "{failed:?}"
    );
}

#[test]
fn follower_accepts_only_newest_offer() {
    let mut rig = Rig::follower(3, 4, &[(1, 1)]);
    let expects =
        |out: &[Effect]| out.iter().filter(|e| matches!(e, Effect::Expect { .. })).count();
    let wanted = meta(4, 30, voters(3));
    assert_eq!(expects(&rig.deliver(B, offer(4, 5, wanted.clone()))), 1);
    assert_eq!(expects(&rig.deliver(B, offer(4, 5, wanted.clone()))), 1, "a repeated one");
    assert_eq!(expects(&rig.deliver(B, offer(4, 4, wanted.clone()))), 0, "a superseded one");
    assert_eq!(expects(&rig.deliver(C, offer(6, 1, wanted))), 1, "a newer leader's");
}

#[test]
fn received_snapshot_is_acknowledged_after_reset() {
    let mut rig = Rig::follower(3, 4, &[(1, 1), (1, 2)]);
    rig.deliver(B, append(4, 1, (1, 2), 0, &[]));
    rig.deliver(B, offer(4, 1, meta(3, 30, voters(5))));
    let out = rig.step(Input::SnapshotReceived { meta: meta(3, 30, voters(5)) });
    assert_eq!(resets(&out), [LogId::new(3, 30)]);
    assert_eq!(commits(&out), [30]);
    assert_eq!((rig.core.first(), rig.core.last()), (Index(31), LogId::new(3, 30)));
    assert_eq!(rig.core.membership(), (Index(1), &voters(5)));
    assert_eq!(rig.core.contact(), None, "an install clears the leader contact");
    let out = rig.deliver(B, append(4, 2, (3, 30), 30, &[]));
    assert!(acks(&out).iter().all(|(_, index)| *index < 30), "{out:?}");
    assert_eq!(acks(&rig.sync()), [(3, 30)]);
    assert_eq!(rig.core.durable(), LogId::new(3, 30));
}

/// A suffix that matches the snapshot is kept (Figure 13, step 6).
#[test]
fn snapshot_keeps_only_matching_suffix() {
    let log = [(1, 1), (1, 2), (3, 3), (3, 4)];
    let mut rig = Rig::follower(3, 4, &log);
    let out = rig.step(Input::SnapshotReceived { meta: meta(3, 3, voters(3)) });
    assert_eq!(resets(&out), [LogId::new(3, 4)]);
    assert_eq!((rig.core.last(), rig.core.durable()), (LogId::new(3, 4), LogId::new(3, 4)));
    assert!(!out.iter().any(|e| matches!(e, Effect::Lost { .. })));

    let mut rig = Rig::follower(3, 4, &log);
    let out = rig.step(Input::SnapshotReceived { meta: meta(2, 3, voters(3)) });
    assert_eq!(resets(&out), [LogId::new(2, 3)]);
    assert!(out.contains(&Effect::Lost { from: Index(1) }));
    assert!(rig.core.durable().index < Index(3), "truncated entries are not durable");
}

#[test]
fn obsolete_snapshot_is_ignored() {
    let mut rig = Rig::follower(3, 4, &[(1, 1), (1, 2), (4, 3)]);
    rig.deliver(B, append(4, 1, (4, 3), 3, &[]));
    let out = rig.step(Input::SnapshotReceived { meta: meta(1, 2, voters(3)) });
    assert_eq!((resets(&out), rig.core.first()), (vec![], Index(1)));
}

/// A stale uncommitted configuration that the snapshot covers is gone.
#[test]
fn snapshot_replaces_covered_configuration() {
    let mut log = recovered(in_term(4), &voters(3), &[(1, 1), (4, 2)]);
    log.memberships.push((Index(2), voters(5)));
    let mut rig = Rig::with(CoreConfig::new(ME), log);
    assert_eq!(rig.core.membership().0, Index(2));
    rig.step(Input::SnapshotReceived { meta: meta(5, 30, voters(3)) });
    assert_eq!(rig.core.membership(), (Index(1), &voters(3)));
}

/// A snapshot of a newer term can become durable before the hard state. A member's term must never
/// be lower than the last term of its log.
#[test]
fn newer_log_term_raises_current_term_durably() {
    let mut rig = Rig::with(CoreConfig::new(ME), recovered(in_term(2), &voters(3), &[(5, 1)]));
    let out = rig.step(Input::Wake);
    assert_eq!(persist(&out).and_then(|p| p.hard), Some(in_term(5)));
    assert_eq!(acks(&rig.deliver(B, append(5, 1, (5, 1), 0, &[]))), []);
    assert_eq!(acks(&rig.sync()), [(5, 1)]);

    let mut rig = Rig::follower(3, 4, &[(1, 1)]);
    let out = rig.step(Input::SnapshotReceived { meta: meta(5, 30, voters(3)) });
    let write = persist(&out).expect("the term is written");
    assert_eq!(write.hard, Some(in_term(5)));
    // The term is written before the reset, and each has its own sequence number.
    assert_eq!(rig.writes.first(), Some(&write.seq));
    assert_eq!(rig.writes.len(), 2);
}

/// A leader with an empty log can still catch a follower up.
#[test]
fn leader_elected_with_empty_log_offers_snapshot() {
    let base = LogId::new(3, 50);
    let log = Recovered {
        hard: in_term(4),
        first: Index(51),
        base,
        last: base,
        memberships: vec![(Index(1), voters(3))],
        snapshot: Some(meta(3, 50, voters(3))),
        ..Recovered::default()
    };
    let mut rig = Rig::with(CoreConfig::new(ME), log);
    assert_eq!(rig.core.commit(), Index(50));
    let out = rig.elect(3, 5);
    let round = appends(&out, B)[0].0;
    rig.sync();
    let out = rig.deliver(B, reject(5, round, empty_log_conflict(base)));
    assert_eq!(ships(&out), [(B, 50)]);
    assert_eq!(rig.core.peers(rig.now)[0].state, "snapshot");
    assert_eq!(ships(&rig.after(50_000)), [], "one transfer per peer");
    let out = rig.step(Input::TransferEnded { transfer: TransferId(1), ok: true });
    assert_eq!(appends(&out, B).last().map(|a| (a.1, a.2)), Some((50, 1)));
}

/// The leader's own first entry, too, may be compacted: then its log is empty.
#[test]
fn fully_compacted_leader_offers_snapshot() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(C, ack(5, 2, (5, 2)));
    assert_eq!(rig.core.commit(), Index(2));
    rig.step(Input::Snapshotted { meta: meta(5, 2, voters(3)) });
    rig.step(Input::Compacted { first: Index(3) });
    assert_eq!(
        ships(&rig.deliver(B, reject(5, 1, empty_log_conflict(LogId::new(4, 1))))),
        [(B, 2)]
    );
}

#[test]
fn failed_transfer_is_retried_until_unneeded() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(C, ack(5, 2, (5, 2)));
    rig.step(Input::Snapshotted { meta: meta(5, 2, voters(3)) });
    rig.step(Input::Compacted { first: Index(3) });
    let out = rig.deliver(B, reject(5, 1, empty_log_conflict(LogId::new(4, 1))));
    assert_eq!(ships(&out), [(B, 2)]);
    let transfer = TransferId(1);
    assert_eq!(ships(&rig.step(Input::TransferEnded { transfer, ok: false })), []);
    assert_eq!(ships(&rig.after(50_000)), [(B, 2)]);
    let out = rig.deliver(B, ack(5, 3, (5, 2)));
    assert!(out.contains(&Effect::StopShip { transfer: TransferId(2) }), "{out:?}");
}

#[test]
fn deposed_leader_stops_snapshot_transfers() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(C, ack(5, 2, (5, 2)));
    rig.step(Input::Snapshotted { meta: meta(5, 2, voters(3)) });
    rig.step(Input::Compacted { first: Index(3) });
    rig.deliver(B, reject(5, 1, empty_log_conflict(LogId::new(4, 1))));
    let out = rig.deliver(C, append(6, 1, (5, 2), 2, &[]));
    assert!(out.contains(&Effect::StopShip { transfer: TransferId(1) }), "{out:?}");
}

/// A caught-up peer finds corruption in an entry that the leader has compacted. A delayed
/// acknowledgement from before the corruption must not cancel the transfer.
#[test]
fn stale_ack_does_not_cancel_repair_transfer() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.propose(1..4);
    rig.sync();
    rig.deliver(B, ack(5, 2, (5, 5)));
    assert_eq!(rig.core.commit(), Index(5));
    rig.step(Input::Snapshotted { meta: meta(5, 4, voters(3)) });
    rig.step(Input::Compacted { first: Index(4) });
    let wants = vec![holdfast_consensus::CorruptEntry { index: Index(2), known: None }];
    assert_eq!(ships(&rig.deliver(B, Message::Repair { ask: 1, wants })), [(B, 4)]);
    let out = rig.deliver(B, ack(5, 1, (5, 4)));
    assert!(!out.iter().any(|e| matches!(e, Effect::StopShip { .. })), "{out:?}");
    assert_eq!(rig.core.peers(rig.now)[0].state, "snapshot");
}
