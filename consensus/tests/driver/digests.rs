//! When a replica asks for its peers' digests, and what it concludes from them.

use super::rig::{A, C, Rig, Setup, poisoned};
use crate::world::{MS, SECOND};
use holdfast_consensus::Entries;
use holdfast_consensus::comparison::{DigestReport, StateAt};
use holdfast_consensus::event::Event;
use holdfast_consensus::message::Message;
use holdfast_consensus::types::{Index, LogId, MemberId, SnapshotMeta, Term, TransferId};

fn is_request(message: &Message) -> bool {
    DigestReport::of(message).is_some_and(|report| report.asks)
}

/// Reports a digest for the newest state, which differs from the replica's by this much.
pub(super) fn report(rig: &mut Rig, from: MemberId, difference: u128) {
    let applied = rig.status().applied;
    let states = vec![StateAt { index: applied.last.index, digest: applied.digest ^ difference }];
    rig.deliver(
        from,
        DigestReport { states, asks: false, is_copy: false, disputed_at: None }.into_message(),
    );
}

#[test]
fn requests_continue_until_all_voters_agree_and_a_dispute_is_stored() {
    let unanswered = [500, 2500, 6500, 14_500, 30_500];
    // The reports after the first request, the requests, the members that differ, and whether there is a dispute.
    let cases: [(&[_], &[u64], &[MemberId], _); 7] = [
        (&[], &unanswered, &[], false),
        (&[(A, 0)], &unanswered, &[], false),
        (&[(MemberId(9), 1)], &unanswered, &[], false),
        (&[(A, 0), (C, 0)], &[500], &[], false),
        (&[(A, 0), (C, 1)], &unanswered, &[C], false),
        (&[(A, 0), (C, 1), (C, 0)], &[500], &[], false),
        (&[(A, 1)], &[500, 500, 2500, 6500, 14_500, 30_500, 62_500, 94_500], &[], true),
    ];
    for (reports, requests, odd, is_disputed) in cases {
        let mut rig = Rig::follower(|_| ());
        rig.append(1);
        rig.run(500 * MS);
        reports.iter().for_each(|(from, difference)| report(&mut rig, *from, *difference));
        rig.run(100 * SECOND);
        assert_eq!([A, C].map(|to| rig.times_sent(to, is_request)), [requests; 2], "{reports:?}");
        assert_eq!(rig.replica.compared().odd, odd);
        assert_eq!(rig.reports().standing.disputed_at, is_disputed.then_some(Index(2)));
        assert_eq!(rig.times("standing").len(), usize::from(is_disputed));
    }
}

#[test]
fn a_busy_replica_asks_every_two_seconds() {
    let mut rig = Rig::follower(|_| ());
    for _ in 0..20 {
        rig.append(1);
        rig.run(300 * MS);
    }
    assert_eq!(rig.times_sent(A, is_request), [500, 2500, 4500]);
}

#[test]
fn a_replica_responds_for_its_newest_batches_and_for_the_common_indexes() {
    let mut rig = Rig::follower(|_| ());
    rig.append(4095);
    (0..65).for_each(|_| rig.append(1));
    for (index, is_known) in
        [(4095, false), (4096, true), (4097, false), (4098, true), (4162, false)]
    {
        rig.begin();
        let states = vec![StateAt { index: Index(index), digest: 0 }];
        let request = DigestReport { states, asks: true, is_copy: false, disputed_at: None };
        rig.deliver(MemberId(9), request.into_message());
        assert_eq!(rig.sent.len(), usize::from(is_known), "{index}");
    }
}

#[test]
fn a_dispute_is_announced_stored_despite_a_failure_and_prevents_snapshots_until_it_ends() {
    let mut rig = Rig::follower(|config| config.snapshot_entries = 3);
    rig.append(1);
    rig.failing = Some((&["standing"], poisoned()));
    report(&mut rig, A, 1);
    rig.failing = None;
    rig.append(1);
    rig.run(2 * SECOND);
    let is_announcement =
        |it: &Message| DigestReport::of(it).is_some_and(|it| it.disputed_at.is_some());
    assert!(!rig.times_sent(C, is_announcement).is_empty());
    assert_eq!(rig.times_sent(C, is_announcement), rig.times_sent(C, is_request));
    assert_eq!((rig.times("standing"), rig.times("pin")), (vec![0, 1000], vec![]));
    report(&mut rig, C, 0);
    assert_eq!((rig.times("standing"), rig.times("pin")), (vec![0, 1000, 2000], vec![2000]));
    assert_eq!(rig.reports().standing.disputed_at, None);
}

#[test]
fn a_dispute_is_announced_again_after_an_election() {
    let mut rig = Rig::follower(|_| ());
    rig.append(1);
    report(&mut rig, A, 1);
    rig.run(40 * SECOND);
    rig.begin();
    let heartbeat = Message::Append {
        term: Term(2),
        round: 1,
        prev: rig.replica.core().last(),
        commit: Index(2),
        commit_own_term: false,
        entries: Entries::empty(),
    };
    rig.deliver(C, heartbeat);
    assert_eq!([A, C].map(|to| rig.times_sent(to, is_request)), [[0]; 2]);
}

fn report_of(rig: &mut Rig, from: MemberId, state: StateAt, disputed_at: Option<Index>) {
    let report = DigestReport {
        states: vec![state],
        asks: false,
        is_copy: disputed_at.is_some(),
        disputed_at,
    };
    rig.deliver(from, report.into_message());
}

#[test]
fn a_replica_joins_only_a_dispute_that_is_newer_than_its_last_agreement() {
    for (announced, joins) in [(2, false), (3, true)] {
        let mut rig = Rig::follower(|_| ());
        rig.append(1);
        report(&mut rig, A, 0);
        rig.append(2);
        let applied = rig.status().applied;
        let state = StateAt { index: applied.last.index, digest: applied.digest };
        report_of(&mut rig, C, state, Some(Index(announced)));
        let disputed_at = rig.replica.compared().standing.disputed_at;
        assert_eq!(disputed_at, joins.then_some(Index(announced)));
    }
}

#[test]
fn a_witness_in_a_dispute_takes_a_snapshot_only_after_the_others_have_agreed() {
    let mut rig = Rig::follower(|_| ());
    rig.append(1);
    report(&mut rig, A, 1);
    let takes_offer = |rig: &mut Rig| {
        let meta = SnapshotMeta { last: LogId::new(1, 9), bytes: 1, ..SnapshotMeta::default() };
        rig.deliver(A, Message::SnapshotOffer { term: Term(1), transfer: TransferId(1), meta });
        !rig.times_observed(|it| matches!(it, Event::TransferBegan { .. })).is_empty()
    };
    let later = StateAt { index: Index(9), digest: 7 };
    report_of(&mut rig, A, later, None);
    assert!(!takes_offer(&mut rig));
    report_of(&mut rig, C, later, None);
    assert!(takes_offer(&mut rig));
}

#[test]
fn log_time_stops_while_the_replica_or_its_host_rejects_clients() {
    let cases: [(Setup, _); 3] = [
        (|_| (), true),
        (|rig| report(rig, A, 1), false),
        (|rig| rig.replica.set_rejects_clients(true), false),
    ];
    for (setup, runs) in cases {
        let mut rig = Rig::leader(&[A, C], |_| ());
        let log_time = |rig: &mut Rig| {
            rig.propose("now");
            let last = rig.status().last.index;
            rig.replica.core().cached(last, last).iter().next().expect("it is cached").time
        };
        let before = log_time(&mut rig);
        setup(&mut rig);
        rig.run(30 * SECOND);
        assert_eq!(log_time(&mut rig) - before, if runs { 30 * SECOND } else { 0 });
    }
}
