//! When a replica asks for its peers' digests, and what it concludes from them.

use super::rig::{A, C, Rig, poisoned};
use crate::world::{MS, SECOND};
use holdfast_consensus::comparison::{DigestReport, StateAt};
use holdfast_consensus::message::Message;
use holdfast_consensus::{Index, MemberId};

fn is_request(message: &Message) -> bool {
    DigestReport::of(message).is_some_and(|report| report.asks)
}

/// Reports a digest for the newest state, which differs from the replica's by this much.
pub(super) fn report(rig: &mut Rig, from: MemberId, difference: u128) {
    let applied = rig.status().applied;
    let states = vec![StateAt { index: applied.last.index, digest: applied.digest ^ difference }];
    rig.deliver(
        from,
        DigestReport { states, asks: false, is_copy: false, is_disputed: false }.into_message(),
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
        let request = DigestReport { states, asks: true, is_copy: false, is_disputed: false };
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
    let is_announcement = |it: &Message| DigestReport::of(it).is_some_and(|it| it.is_disputed);
    assert!(!rig.times_sent(C, is_announcement).is_empty());
    assert_eq!(rig.times_sent(C, is_announcement), rig.times_sent(C, is_request));
    assert_eq!((rig.times("standing"), rig.times("pin")), (vec![0, 1000], vec![]));
    report(&mut rig, C, 0);
    assert_eq!((rig.times("standing"), rig.times("pin")), (vec![0, 1000, 2000], vec![2000]));
    assert_eq!(rig.reports().standing.disputed_at, None);
}
