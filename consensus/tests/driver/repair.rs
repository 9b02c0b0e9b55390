//! What a replica does about corrupt entries: those of a peer, and its own.

use super::rig::{A, C, ME, Rig, push};
use crate::world::{MS, SECOND, members_of};
use holdfast_consensus::damage::{CorruptEntry, Identity};
use holdfast_consensus::duty::rollback::VoteFloor;
use holdfast_consensus::message::Message;
use holdfast_consensus::replica::refuse_alone;
use holdfast_consensus::types::*;

fn unknown(index: u64) -> CorruptEntry {
    CorruptEntry { index: Index(index), known: None }
}

fn known(index: u64) -> CorruptEntry {
    CorruptEntry { known: push(index).identity().ok(), ..unknown(index) }
}

/// The requests that were answered, each with the indexes of its entries.
fn replies(rig: &Rig) -> Vec<(u64, Vec<u64>)> {
    let reply = |(_, _, message): &(_, _, Message)| match message {
        Message::RepairReply { ask, entries } => {
            Some((*ask, entries.iter().map(|entry| entry.id.index.0).collect()))
        }
        _ => None,
    };
    rig.sent.iter().filter_map(reply).collect()
}

#[test]
fn a_follower_supplies_only_entries_that_it_can_identify() {
    let of_later_term = CorruptEntry { known: Some(Identity::of_term(Term(2))), ..unknown(4) };
    for (wants, expected) in [
        (vec![known(3)], vec![3]),
        (vec![unknown(3)], vec![]),
        (vec![unknown(3), known(4)], vec![3, 4]),
        (vec![known(2), unknown(3)], vec![2]),
        (vec![unknown(3), of_later_term], vec![]),
        (vec![known(5), known(6)], vec![5]),
    ] {
        let mut rig = Rig::follower(|_| ());
        rig.append(4);
        rig.deliver(C, Message::Repair { ask: 7, wants: wants.clone() });
        assert_eq!(replies(&rig), [(7, expected)], "{wants:?}");
    }
}

#[test]
fn a_leader_also_supplies_what_it_has_committed() {
    let mut rig = Rig::leader(&[A], |_| ());
    rig.responsive.clear();
    rig.propose("uncommitted");
    rig.deliver(C, Message::Repair { ask: 7, wants: vec![unknown(2), unknown(3)] });
    assert_eq!(replies(&rig), [(7, vec![2])]);
}

#[test]
fn a_request_replaces_only_the_waiting_one_of_the_same_peer() {
    let mut rig = Rig::follower(|_| ());
    rig.held = "repair-read";
    for (ask, from) in (1..).zip([C, C, A, C]) {
        rig.deliver(from, Message::Repair { ask, wants: vec![unknown(1)] });
    }
    rig.release();
    assert_eq!(replies(&rig), [1, 4, 3].map(|ask| (ask, vec![])));
}

/// A follower that has found the entries 4 and 5 of its six corrupt, and has no copy in memory.
fn corrupt_follower() -> Rig {
    let mut rig = Rig::follower(|config| config.core.cache_bytes = 0);
    rig.append_entries((2..=6).map(push).collect(), 1);
    assert!([4, 5].iter().all(|index| rig.log.inner().disk().damage(Index(*index), true)));
    rig.append_entries(Vec::new(), 6);
    rig
}

/// The time, the peer and the number of each request for a repair.
fn requests(rig: &Rig) -> Vec<(u64, MemberId, u64)> {
    let request = |(at, to, message): &(_, _, Message)| match message {
        Message::Repair { ask, .. } => Some((*at, *to, *ask)),
        _ => None,
    };
    rig.sent.iter().filter_map(request).collect()
}

#[test]
fn applying_stops_before_a_corrupt_entry_until_a_requested_original_replaces_it() {
    let altered = Entry { time: 1, ..push(4) };
    for (ask, entries, left, applied) in [
        (1, vec![push(4), push(5)], None, 6),
        (1, vec![push(4)], Some((5, 5, 1)), 4),
        (1, vec![altered, push(5), push(6)], Some((4, 4, 1)), 3),
        (0, vec![push(4), push(5)], Some((4, 5, 2)), 3),
        (2, vec![push(4), push(5)], Some((4, 5, 2)), 3),
    ] {
        let mut rig = corrupt_follower();
        rig.deliver(A, Message::RepairReply { ask, entries });
        rig.run(SECOND);
        let found = rig.status().damaged.map(|it| (it.first.0, it.last.0, it.count));
        assert_eq!((found, rig.status().applied.last.index.0), (left, applied));
    }
}

#[test]
fn the_peers_are_asked_in_turn_and_the_pause_doubles_after_each_pass() {
    let mut rig = corrupt_follower();
    let mut expected = Vec::new();
    let mut at = 0;
    for pause in [100, 200, 400, 800, 1600, 3200, 5000, 5000] {
        for from in [A, C] {
            let ask = expected.len() as u64 + 1;
            expected.push((at, from, ask));
            rig.deliver(from, Message::RepairReply { ask, entries: Vec::new() });
        }
        assert_eq!(requests(&rig), expected);
        rig.run(pause * MS);
        at += pause;
    }
}

#[test]
fn a_start_is_refused_only_if_no_peer_could_help() {
    let cases: [(&[u64], &[u64], _, &[u64], _); 7] = [
        (&[2], &[], None, &[], ""),
        (&[2], &[], None, &[3], "log entry i3 is corrupt"),
        (&[2], &[], None, &[3, 4, 6], "log entries i3 to i6 are corrupt"),
        (&[2], &[1], None, &[3], ""),
        (&[2], &[1], Some("it is torn"), &[], "it is torn, and the cluster has no other member"),
        (&[1, 2], &[], Some("it is torn"), &[3], ""),
        (&[1], &[2], Some("it is torn"), &[], ""),
    ];
    for (voters, learners, fenced, corrupt, expected) in cases {
        let recovered = Recovered {
            memberships: vec![(Index(1), members_of(voters, learners))],
            fenced: fenced.map(String::from),
            corrupt: corrupt.iter().copied().map(unknown).collect(),
            ..Recovered::default()
        };
        let why = refuse_alone(&recovered, ME).err().map(|it| it.to_string()).unwrap_or_default();
        assert!(why.contains(expected) && why.is_empty() == expected.is_empty(), "{why}");
    }
}

#[test]
fn a_vote_floor_is_stored_with_a_vote_in_its_term_and_a_log_that_reaches_it() {
    // The follower has one entry, and has not voted in term 1.
    for (term, last, before, after) in
        [(0, 1, true, true), (1, 1, false, true), (2, 1, false, true), (1, 2, false, false)]
    {
        let mut rig = Rig::follower(|_| ());
        let floor = VoteFloor { term: Term(term), last: LogId::new(1, last) };
        assert_eq!(rig.replica.core().has_stored(floor), before, "{floor:?}");
        rig.replica.set_vote_floor(floor);
        rig.run(SECOND);
        assert_eq!(rig.replica.core().has_stored(floor), after, "{floor:?}");
        assert_eq!(rig.replica.core().hard().voted_for, (term > 0).then_some(ME));
    }
}
