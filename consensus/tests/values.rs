//! The small types of the crate, at their limits.

use crate::rivals::hello;
use crate::world::members_of;
use holdfast_consensus::fault::*;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::message::Message;
use holdfast_consensus::peer_records::{PeerRecords, acknowledged};
use holdfast_consensus::rng::SplitMix64;
use holdfast_consensus::{
    Body, ClusterId, Entries, Entry, Index, LogId, MemberId, Membership, Term,
};

#[test]
fn the_generator_is_splitmix64_and_stays_within_its_bounds() {
    let mut rng = SplitMix64::new(0);
    assert_eq!([rng.next_u64(), rng.next_u64()], [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]);
    assert_eq!([rng.between(5, 5), rng.between(5, 4), rng.between(5, 6)], [5; 3]);
    // The first number of this seed ends in 535.
    assert_eq!([535, 536].map(|per_mille| SplitMix64::new(0).chance(per_mille)), [false, true]);
}

#[test]
fn a_configuration_tolerates_a_failure_only_with_three_voters_in_each_set() {
    let cases: [(&[u64], &[u64], _, _); 6] = [
        (&[1], &[], false, true),
        (&[1], &[1, 2, 3], false, false),
        (&[1, 2], &[], false, false),
        (&[1, 2, 3], &[], true, false),
        (&[1, 2, 3], &[1, 2], false, false),
        (&[1, 2, 3], &[1, 2, 4], true, false),
    ];
    for (voters, outgoing, tolerates, is_sole) in cases {
        let outgoing = members_of(outgoing, &[]).voters;
        let members = Membership { outgoing, ..members_of(voters, &[9]) };
        let found = (members.tolerates_a_failure(), members.is_sole_voter(MemberId(1)));
        assert_eq!(found, (tolerates, is_sole), "{members:?}");
    }
    let is_well_formed = |voters| members_of(voters, &[]).is_well_formed();
    assert_eq!([&[1, 2], &[1, 1], &[2, 1]].map(|it| is_well_formed(it)), [true, false, false]);
}

#[test]
fn entries_are_consecutive_and_are_cut_by_their_weight() {
    let blank = |term, index, time| Entry { id: LogId::new(term, index), time, body: Body::Blank };
    for (second, is_valid) in [
        (blank(2, 2, 5), true),
        (blank(2, 3, 5), false),
        (blank(1, 2, 5), false),
        (blank(2, 2, 4), false),
    ] {
        assert_eq!(Entries::new(vec![blank(2, 1, 5), second]).is_some(), is_valid);
    }
    assert_eq!(Entries::new(vec![blank(0, 0, 0)]), None);
    let outgoing = vec![MemberId(1)];
    let joint = Body::Membership(Membership { outgoing, ..members_of(&[1, 2], &[3]) }.into());
    let entries =
        Entries::new(vec![blank(1, 1, 0), Entry { body: joint, ..blank(1, 2, 0) }]).unwrap();
    assert_eq!([0, 189, 190].map(|bytes| entries.within(bytes).len()), [1, 1, 2]);
    assert_ne!(entries.take(1), entries.starting_at(Index(2)));
}

#[test]
fn a_reason_to_stop_passes_on_the_remedy_of_its_fault() {
    let detail = String::new;
    let refused = |fault| StopReason::StoreRefused { at: Index(1), fault };
    let fenced = LogFault::Fenced { why: detail() };
    let problem = Problem::or_replace("Put it back").map(|text| format!("It is gone. {text}"));
    for (reason, remedy, text) in [
        (
            refused(StoreFault::Full { detail: detail() }),
            Some(Remedy::FreeSpace),
            "free disk space",
        ),
        (refused(StoreFault::Poisoned { detail: detail() }), None, "check the disk"),
        (refused(fenced.into()), Some(Remedy::VerifyLog), "the log is fenced"),
        (StopReason::NeedsOperator(problem), Some(Remedy::Replace), "It is gone. Put it back. If"),
    ] {
        let problem = Problem::of(&reason);
        assert!(problem.remedy == remedy && problem.message.contains(text), "{problem:?}");
    }
}

#[test]
fn a_hello_acknowledges_only_entries_of_its_own_term() {
    let durable = LogId::new(2, 5);
    for (term, expected) in [(2, durable), (3, LogId::default())] {
        let mut records = PeerRecords::default();
        for n in [1, 2] {
            records.met(&Hello { term: Term(term), durable, ..hello(n, ClusterId(7), &[]) });
        }
        records.keep_only(&[MemberId(2)]);
        let found = Vec::from_iter(records.all().map(|record| (record.of, record.acked)));
        assert_eq!(found, [(MemberId(2), expected)]);
    }
    let result = Ok(durable);
    let reply = Message::AppendReply { term: Term(2), round: 1, result, promise: 0, low: false };
    assert_eq!(acknowledged(&reply), Some(durable));
}
