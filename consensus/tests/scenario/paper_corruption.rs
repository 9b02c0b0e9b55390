//! The restrictions on a member with corrupt entries, and their repair. These are Holdfast
//! extensions, because Raft assumes that stable storage is never corrupted.

use super::rig::*;
use holdfast_consensus::event::{Event, RoleKind, StepDown};
use holdfast_consensus::fault::{Refusal, StopReason};
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::message::{LENT, Message};
use holdfast_consensus::types::*;
use holdfast_consensus::{CorruptEntry, Identity};
use std::assert_matches;

const LOG: [(u64, u64); 7] = [(1, 1), (1, 2), (2, 3), (2, 4), (3, 5), (3, 6), (4, 7)];

fn known(term: u64, index: u64) -> CorruptEntry {
    let identity = entry(term, index).identity().expect("small");
    CorruptEntry { index: Index(index), known: Some(identity) }
}

fn unknown(index: u64) -> CorruptEntry {
    CorruptEntry { index: Index(index), known: None }
}

/// One of three voters in term 4, whose log is [`LOG`] with these entries corrupt.
fn with_corruption(corrupt: &[CorruptEntry]) -> Rig {
    let base = recovered(in_term(4), &voters(3), &LOG);
    let lost = |index: u64| corrupt.iter().any(|h| h.index.0 == index && h.known.is_none());
    let mut terms: Vec<LogId> = Vec::new();
    for (term, index) in LOG {
        if !lost(index) && terms.last().is_none_or(|run| run.term.0 < term) {
            terms.push(LogId::new(term, index));
        }
    }
    Rig::with(CoreConfig::new(ME), Recovered { terms, corrupt: corrupt.to_vec(), ..base })
}

/// The repair requests sent, as (receiver, request id, indexes).
fn repair_requests(out: &[Effect]) -> Vec<(MemberId, u64, Vec<u64>)> {
    let request = |(to, message): (MemberId, Message)| match message {
        Message::Repair { ask, wants } => {
            Some((to, ask, wants.iter().map(|w| w.index.0).collect()))
        }
        _ => None,
    };
    sent(out).into_iter().filter_map(request).collect()
}

/// The entries written as replacements for corrupt ones.
fn written(out: &[Effect]) -> Vec<LogId> {
    let ids = |effect: &Effect| match effect {
        Effect::Repair { entries } => Some(entries.iter().map(|e| e.id).collect::<Vec<_>>()),
        _ => None,
    };
    out.iter().filter_map(ids).flatten().collect()
}

/// Returns the repair request in `out`, or else advances time until the next one.
fn next_request(rig: &mut Rig, out: &[Effect]) -> (MemberId, u64, Vec<u64>) {
    let mut found = repair_requests(out).pop();
    for _ in 0..50 {
        found = found.or_else(|| repair_requests(&rig.expire()).pop());
    }
    found.expect("a repair request")
}

#[test]
fn corrupt_member_votes_by_its_durable_last_entry() {
    for (last, granted) in [((3, 9), false), ((4, 6), false), ((4, 7), true), ((4, 8), true)] {
        let mut rig = with_corruption(&[known(3, 5), unknown(4)][..1]);
        let mut out = rig.deliver(B, vote_request(5, false, last, false));
        out.extend(rig.sync());
        let reply = sent_to(&out, B).into_iter().find_map(|m| match m {
            Message::VoteReply { granted, .. } => Some(granted),
            _ => None,
        });
        assert_eq!(reply, Some(granted), "{last:?}");
    }
}

#[test]
fn corrupt_member_acks_only_intact_prefix() {
    let mut rig = with_corruption(&[unknown(4), known(3, 6)]);
    assert_eq!((rig.core.durable(), rig.core.durable_last()), (LogId::new(2, 3), LogId::new(4, 7)));
    // Neither a matching heartbeat nor a durable append is acknowledged past the corruption.
    let out = rig.deliver(B, append(4, 1, (4, 7), 7, &[]));
    assert_eq!(acks(&out), [(2, 3)]);
    let mut out = rig.deliver(B, append(4, 2, (4, 7), 7, &[(4, 8)]));
    out.extend(rig.sync());
    assert_eq!(acks(&out), [(2, 3)]);
    assert_eq!(rig.core.commit(), Index(7), "the commit index still advances");
}

#[test]
fn corrupt_member_never_campaigns() {
    let mut rig = with_corruption(&[known(3, 5)]);
    for _ in 0..40 {
        rig.after(300_000);
        assert_eq!(rig.core.role(), RoleKind::Follower);
    }
    rig.deliver(B, append(4, 1, (4, 7), 7, &[]));
    let last = LogId::new(4, 7);
    rig.deliver(B, Message::TimeoutNow { term: Term(4), last, within: 300_000 });
    assert_eq!((rig.core.role(), rig.core.hard().term), (RoleKind::Follower, Term(4)));
}

#[test]
fn known_entry_is_repaired_without_leader() {
    let mut rig = with_corruption(&[known(3, 5)]);
    let (to, request_id, wants) = next_request(&mut rig, &[]);
    assert_eq!(wants, [5]);
    // A reply with the wrong request id or content is ignored.
    let forged = Entry { time: 99, ..entry(3, 5) };
    let other = if to == B { C } else { B };
    let reply = |e: Entry, ask| Message::RepairReply { ask, entries: vec![e] };
    assert_eq!(written(&rig.deliver(to, reply(entry(3, 5), request_id + 7))), []);
    let out = rig.deliver(to, reply(forged, request_id));
    assert_eq!(written(&out), []);
    let (to, request_id, _) = next_request(&mut rig, &out);
    assert_eq!(to, other, "the next member is asked");
    assert_eq!(written(&rig.deliver(to, reply(entry(3, 5), request_id))), [LogId::new(3, 5)]);
    assert_eq!(rig.core.durable().index, Index(4), "not before it is durable");
    let out = rig.step(Input::Repaired { filled: vec![Index(5)] });
    assert!(events(&out).contains(&Event::Repaired { count: 1, left: 0 }));
    assert_eq!(rig.core.durable(), LogId::new(4, 7));
    rig.after(2_000_000);
    assert_eq!(rig.core.role(), RoleKind::PreCandidate, "the member may campaign again");
}

#[test]
fn late_reply_repairs_an_entry() {
    for corrupt in [known(3, 5), unknown(5)] {
        let mut rig = with_corruption(&[corrupt]);
        let (distant, ask, _) = next_request(&mut rig, &[]);
        for _ in 0..3 {
            next_request(&mut rig, &[]);
        }
        let reply = Message::RepairReply { ask, entries: vec![entry(3, 5)] };
        assert_eq!(written(&rig.deliver(distant, reply.clone())), [LogId::new(3, 5)]);
        assert_eq!(written(&rig.deliver(distant, reply)), [], "it is written once");
    }
}

/// The sender of an entry of unknown identity vouches for it only with respect to the request.
#[test]
fn late_reply_to_another_request_is_dropped() {
    let mut rig = with_corruption(&[known(3, 5), unknown(6)]);
    let (to, ask, _) = next_request(&mut rig, &[]);
    rig.deliver(to, Message::RepairReply { ask, entries: vec![entry(3, 5)] });
    let out = rig.step(Input::Repaired { filled: vec![Index(5)] });
    let (_, next, _) = next_request(&mut rig, &out);
    let reply = |ask| Message::RepairReply { ask, entries: vec![entry(3, 6)] };
    assert_eq!(written(&rig.deliver(to, reply(ask))), []);
    assert_eq!(written(&rig.deliver(to, reply(next))), [LogId::new(3, 6)]);
}

/// The log time of a corrupt last entry is unknown until it is repaired. The repair must restore
/// it, because a log rejects entries whose time decreases.
#[test]
fn repair_restores_log_time() {
    let late = Entry { time: 9_000_000_000, ..entry(4, 7) };
    let corrupt = CorruptEntry { index: Index(7), known: Some(late.identity().expect("small")) };
    let mut rig = with_corruption(&[corrupt]);
    let (to, ask, _) = next_request(&mut rig, &[]);
    let entries = vec![late];
    assert_eq!(written(&rig.deliver(to, Message::RepairReply { ask, entries })).len(), 1);
    rig.step(Input::Repaired { filled: vec![Index(7)] });
    let out = rig.elect(3, 5);
    let first = persist(&out).expect("the first entry of its term").append;
    let time = first.as_slice().first().expect("one").time;
    assert!(time >= 9_000_000_000, "{time}");
}

/// The request includes the next entry whose term is known. By Log Matching (Raft paper 5.3), any
/// peer with that entry has the right entry before it, so no leader is needed.
#[test]
fn request_for_unknown_entry_includes_anchor() {
    let mut rig = with_corruption(&[unknown(4)]);
    let out = rig.expire();
    let (to, message) = sent(&out).pop().expect("a repair request");
    let Message::Repair { ask, wants } = message else { panic!("{message:?}") };
    let anchor = CorruptEntry { index: Index(5), known: Some(Identity::of_term(Term(3))) };
    assert_eq!(wants, [unknown(4), anchor]);
    let wrong_term = Message::RepairReply { ask, entries: vec![entry(4, 4)] };
    let out = rig.deliver(to, wrong_term);
    assert_eq!(written(&out), [], "terms never decrease along a log");
    let (to, ask, _) = next_request(&mut rig, &out);
    let reply = Message::RepairReply { ask, entries: vec![entry(2, 4), entry(3, 5)] };
    assert_eq!(
        written(&rig.deliver(to, reply)),
        [LogId::new(2, 4)],
        "the intact anchor is not rewritten"
    );
    rig.step(Input::Repaired { filled: vec![Index(4)] });
    assert_eq!((rig.core.term_at(Index(4)), rig.core.corrupt_entries()), (Some(Term(2)), &[][..]));
}

#[test]
fn adjacent_corrupt_entries_share_anchor() {
    let mut rig = with_corruption(&[unknown(2), unknown(3), known(2, 4), unknown(6)]);
    let (_, _, wants) = next_request(&mut rig, &[]);
    assert_eq!(wants, [2, 3, 4, 6, 7]);
}

/// If the configuration entry is corrupt, the member knows only the peers that have contacted it.
#[test]
fn member_without_configuration_repairs_from_contacts() {
    let base = recovered(in_term(4), &voters(3), &LOG);
    let lost = Recovered { memberships: Vec::new(), corrupt: vec![known(1, 1)], ..base };
    let mut rig = Rig::with(CoreConfig::new(ME), lost);
    for _ in 0..20 {
        assert_eq!(repair_requests(&rig.after(1_000_000)), []);
    }
    let out = rig.deliver(C, vote_request(5, true, (4, 6), false));
    assert_eq!(repair_requests(&out), [(C, 1, vec![1])], "the request is sent immediately");
}

#[test]
fn append_over_unknown_entry_keeps_matching_suffix() {
    let mut rig = with_corruption(&[unknown(4)]);
    // The probe's `prev` is the unknown entry, so the follower cannot confirm a match.
    let out = rig.deliver(B, append(4, 1, (2, 4), 3, &[]));
    assert_eq!(conflicts(&out)[0].last, Index(3));
    let mut out = rig.deliver(B, append(4, 2, (2, 3), 3, &[(2, 4)]));
    assert!(persist(&out).is_none(), "{out:?}");
    out.extend(rig.deliver(B, append(4, 3, (2, 3), 7, &LOG[3..])));
    assert!(persist(&out).is_none(), "{out:?}");
    assert_eq!((rig.core.last(), rig.core.commit()), (LogId::new(4, 7), Index(7)));
}

#[test]
fn conflict_after_unknown_entry_replaces_it_too() {
    let mut rig = with_corruption(&[unknown(4)]);
    let out = rig.deliver(B, append(6, 1, (2, 3), 3, &[(2, 4), (6, 5)]));
    let write = persist(&out).expect("a conflict");
    assert_eq!(write.truncate_from, Some(Index(4)), "no log ends with an unknown entry");
    assert_eq!(write.append.first(), Some(LogId::new(2, 4)));
    assert!(rig.core.corrupt_entries().is_empty());
}

#[test]
fn commit_index_stops_before_unknown_entry() {
    let mut rig = with_corruption(&[unknown(4)]);
    rig.deliver(B, append(4, 1, (4, 7), 4, &[]));
    assert_eq!(rig.core.commit(), Index(3));
    rig.deliver(B, append(4, 2, (4, 7), 5, &[]));
    assert_eq!(rig.core.commit(), Index(5));
}

#[test]
fn corrupt_leader_transfers_leadership() {
    let mut rig = Rig::leader(3, 5, &LOG[..4]);
    rig.deliver(B, ack(5, 1, (5, 5)));
    assert_eq!(rig.core.commit(), Index(5));
    let out = rig.step(Input::Damaged { corrupt: vec![known(2, 3)] });
    assert_matches!(sent_to(&out, B)[0], Message::TimeoutNow { .. }, "{out:?}");
    let why = StepDown::Damaged;
    assert!(events(&out).contains(&Event::SteppedDown { term: Term(5), why }));
    assert_eq!(rig.core.role(), RoleKind::Follower);
    assert_eq!(repair_requests(&out).len(), 1, "it requests a repair immediately");
}

#[test]
fn cached_entry_is_repaired_from_memory() {
    let mut rig = Rig::follower(3, 4, &LOG);
    rig.deliver(B, append(4, 1, (4, 7), 7, &[(4, 8), (4, 9)]));
    rig.sync();
    let out = rig.step(Input::Damaged { corrupt: vec![unknown(8)] });
    assert_eq!(written(&out), [LogId::new(4, 8)]);
    assert_eq!(rig.core.durable().index, Index(7));
    rig.step(Input::Repaired { filled: vec![Index(8)] });
    assert_eq!(rig.core.durable().index, Index(9));
}

#[test]
fn unknown_last_entry_stops_member() {
    let mut rig = Rig::follower(3, 4, &LOG);
    let out = rig.step(Input::Damaged { corrupt: vec![unknown(7)] });
    assert_matches!(out.last(), Some(Effect::Stop(StopReason::NeedsOperator(_))), "{out:?}");
}

/// A repair queued after a write that finds the disk full is dropped, and must be requested again.
#[test]
fn repair_is_retried_after_full_disk() {
    let mut rig = with_corruption(&[known(3, 5)]);
    let (to, ask, _) = next_request(&mut rig, &[]);
    let reply = Message::RepairReply { ask, entries: vec![entry(3, 5)] };
    assert_eq!(written(&rig.deliver(to, reply)), [LogId::new(3, 5)]);
    let log = Box::new(recovered(in_term(4), &voters(3), &LOG));
    let out = rig.step(Input::NoSpace { log });
    let (_, _, wants) = next_request(&mut rig, &out);
    assert_eq!(wants, [5]);
}

#[test]
fn repair_requests_rotate_and_back_off() {
    let mut rig = with_corruption(&[known(3, 5)]);
    let (mut targets, mut times) = (Vec::new(), Vec::new());
    for _ in 0..40 {
        targets.push(next_request(&mut rig, &[]).0);
        times.push(rig.now);
    }
    assert!(targets.windows(2).all(|pair| pair[0] != pair[1]), "{targets:?}");
    let pauses: Vec<_> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(pauses[0] < 1_000_000 && pauses[pauses.len() - 1] <= 5_300_000, "{pauses:?}");
    assert!(pauses.iter().any(|pause| *pause >= 5_000_000), "{pauses:?}");
}

#[test]
fn leader_offers_snapshot_for_compacted_corrupt_entry() {
    let mut rig = Rig::leader(3, 5, &LOG[..4]);
    rig.deliver(B, ack(5, 1, (5, 5)));
    rig.deliver(C, ack(5, 1, (5, 5)));
    let meta = SnapshotMeta {
        last: LogId::new(2, 4),
        membership: voters(3),
        membership_index: Index(1),
        ..SnapshotMeta::default()
    };
    rig.step(Input::Snapshotted { meta });
    rig.step(Input::Compacted { first: Index(4) });
    let ship =
        |out: &[Effect]| out.iter().any(|e| matches!(e, Effect::Ship { to, .. } if *to == C));
    let retained = rig.deliver(C, Message::Repair { ask: 1, wants: vec![known(2, 4)] });
    assert!(!ship(&retained), "it still has that entry");
    let out = rig.deliver(C, Message::Repair { ask: 2, wants: vec![known(1, 2)] });
    assert!(ship(&out), "{out:?}");
}

#[test]
fn old_snapshot_is_accepted_if_it_covers_corruption() {
    let meta = |term, index| SnapshotMeta {
        last: LogId::new(term, index),
        membership: voters(3),
        membership_index: Index(1),
        bytes: 9,
        ..SnapshotMeta::default()
    };
    let offer = |meta| Message::SnapshotOffer { term: Term(4), transfer: TransferId(1), meta };
    let expects = |out: &[Effect]| out.iter().any(|e| matches!(e, Effect::Expect { .. }));
    let mut rig = with_corruption(&[unknown(5)]);
    rig.deliver(B, append(4, 1, (4, 7), 7, &[]));
    assert!(!expects(&rig.deliver(B, offer(meta(2, 4)))), "it ends before the corrupt entry");
    assert!(expects(&rig.deliver(B, offer(meta(3, 5)))));
    let out = rig.step(Input::SnapshotReceived { meta: meta(3, 5) });
    let last = LogId::new(4, 7);
    assert!(
        out.iter().any(|e| matches!(e, Effect::Reset { last: l, .. } if *l == last)),
        "{out:?}"
    );
    assert_eq!((rig.core.corrupt_entries(), rig.core.commit()), (&[][..], Index(7)));
    // The corrupt entry remains on disk until the reset is durable.
    assert_eq!(acks(&rig.deliver(B, append(4, 2, (4, 7), 7, &[]))), [(2, 4)]);
    assert_eq!(rig.core.durable(), LogId::new(2, 4));
    rig.sync();
    assert_eq!(acks(&rig.deliver(B, append(4, 3, (4, 7), 7, &[]))), [(4, 7)]);
}

#[test]
fn repair_snapshot_raises_term_without_setting_leader() {
    let repair_offer = |term, index| {
        let meta = SnapshotMeta { last: LogId::new(term, index), ..SnapshotMeta::default() };
        Message::SnapshotOffer { term: LENT, transfer: TransferId(9), meta }
    };
    let expects = |out: &[Effect]| out.iter().any(|e| matches!(e, Effect::Expect { .. }));
    assert!(
        !expects(&with_corruption(&[]).deliver(B, repair_offer(4, 7))),
        "an intact log waits for a leader"
    );
    let mut rig = with_corruption(&[unknown(5)]);
    assert!(!expects(&rig.deliver(B, repair_offer(2, 4))), "it ends before the corrupt entry");
    assert!(rig.core.hard().term < Term(9));
    assert!(expects(&rig.deliver(B, repair_offer(3, 6))));
    assert_eq!((rig.core.hard().term, rig.core.leader()), (Term(9), None));
}

#[test]
fn fenced_member_neither_responds_nor_campaigns() {
    // The fenced log has lost its term too.
    let base = recovered(in_term(0), &voters(3), &LOG);
    let fenced = Some("its hard state cannot be proved".to_owned());
    let mut rig = Rig::with(CoreConfig::new(ME), Recovered { fenced, ..base });
    assert_eq!(rig.core.next_deadline(), None);
    let mut out = rig.deliver(B, vote_request(9, false, (9, 9), false));
    out.extend(rig.deliver(B, append(9, 1, (4, 7), 7, &[(9, 8)])));
    out.extend(rig.after(10_000_000));
    assert!(sent(&out).is_empty() && persist(&out).is_none(), "{out:?}");
    let out = rig.propose(1..2);
    let why = Refusal::NotLeader { hint: None };
    assert!(out.contains(&Effect::Refused { ticket: Ticket(1), why }));
}

#[test]
fn reopen_replaces_corrupt_entry_list() {
    let mut rig = with_corruption(&[known(3, 5)]);
    let fault = holdfast_consensus::fault::LogFault::Poisoned { detail: "test".into() };
    rig.step(Input::PersistFailed { at: Seq(1), fault });
    let corrupt =
        vec![known(2, 3), CorruptEntry { index: Index(9), known: Some(Identity::default()) }];
    rig.step(Input::Reopened { last: LogId::new(4, 7), hard: in_term(4), corrupt });
    assert_eq!(
        rig.core.corrupt_entries(),
        [known(2, 3)],
        "entries rewritten from memory are not corrupt"
    );
}

#[test]
fn member_without_any_peer_looks_for_one_ever_more_rarely() {
    let base = recovered(in_term(4), &voters(3), &LOG);
    let lost = Recovered { memberships: Vec::new(), corrupt: vec![known(1, 1)], ..base };
    let mut config = CoreConfig::new(ME);
    config.election_min = 100_000_000;
    config.election_max = 200_000_000;
    let mut rig = Rig::with(config, lost);
    rig.after(0);
    for pause in [50, 100, 200, 400, 800, 1600, 3200, 5000, 5000] {
        assert_eq!(rig.core.next_deadline(), Some(rig.now + pause * 1000));
        rig.expire();
    }
}

#[test]
fn request_has_at_most_64_entries_including_its_anchor() {
    let ids = Vec::from_iter((1..=100).map(|index| (1, index)));
    // The entries from 2 on are corrupt, and the last of them has lost its identity.
    for (last, through) in [(63, 64), (64, 65), (65, 64), (66, 65), (67, 65)] {
        let corrupt = (2..last).map(|index| known(1, index)).chain([unknown(last)]).collect();
        let stored = Recovered { corrupt, ..recovered(in_term(1), &voters(3), &ids) };
        let mut rig = Rig::with(CoreConfig::new(ME), stored);
        let out = rig.after(0);
        assert_eq!(next_request(&mut rig, &out).2, Vec::from_iter(2..=through), "{last}");
    }
}
