//! The leader: Raft 5.3, 5.4.2 and section 8; windows; back-off; bounds.

use super::rig::*;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::fault::{LogFault, Refusal};
use holdfast_consensus::io::{CoreConfig, Effect, Input};
use holdfast_consensus::message::{Conflict, Message, SendLane};
use holdfast_consensus::types::*;

fn rejections(out: &[Effect]) -> Vec<(u64, Refusal)> {
    let select = |effect: &Effect| match effect {
        Effect::Refused { ticket, why } => Some((ticket.0, why.clone())),
        _ => None,
    };
    out.iter().filter_map(select).collect()
}

#[test]
fn new_leader_appends_blank_entry() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let out = rig.elect(3, 5);
    let write = out.iter().find_map(|e| match e {
        Effect::Persist(p) if !p.append.is_empty() => Some(p.append.clone()),
        _ => None,
    });
    let blank = write.expect("its first entry");
    assert_eq!(blank.first(), Some(LogId::new(5, 2)));
    assert_eq!(blank.as_slice()[0].body, Body::Blank);
    assert_eq!(appends(&out, B), [(1, 1, 1)], "sent at once, in parallel with its own write");
    assert_eq!(appends(&out, C), [(2, 1, 1)]);
}

/// Entries of older terms are never committed by counting (Raft figure 8).
#[test]
fn older_term_entry_is_not_committed_by_counting() {
    let mut rig = Rig::leader(3, 5, &[(2, 1), (4, 2)]);
    assert_eq!(commits(&rig.deliver(B, ack(5, 1, (4, 2)))), [0; 0]);
    assert_eq!(commits(&rig.deliver(C, ack(5, 2, (4, 2)))), [0; 0]);
    assert_eq!(commits(&rig.deliver(B, ack(5, 1, (5, 3)))), [3], "but with an entry of its own");
}

/// Two of four voters are not a majority.
#[test]
fn commit_needs_more_than_half_of_an_even_group() {
    let mut rig = Rig::leader(4, 5, &[(4, 1)]);
    assert_eq!(commits(&rig.deliver(B, ack(5, 1, (5, 2)))), [0; 0]);
    assert_eq!(commits(&rig.deliver(C, ack(5, 2, (5, 2)))), [2]);
}

#[test]
fn proposal_batch_becomes_one_ordered_write() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(B, ack(5, 1, (5, 2)));
    let out = rig.propose(10..14);
    assert_eq!(persist(&out).expect("one write").append.len(), 4);
    let indexes: Vec<_> = out
        .iter()
        .filter_map(|e| match e {
            Effect::Accepted { ticket, at } => Some((ticket.0, at.index.0)),
            _ => None,
        })
        .collect();
    assert_eq!(indexes, [(10, 3), (11, 4), (12, 5), (13, 6)]);
    assert_eq!(appends(&out, B), [(3, 2, 4)]);
    let bulk = |e: &Effect| matches!(e, Effect::Send { to, lane: SendLane::Bulk, .. } if *to == B);
    assert!(out.iter().any(bulk), "entries never delay heartbeats");
}

#[test]
fn follower_rejects_proposals_with_leader_hint() {
    let mut rig = Rig::follower(3, 5, &[(4, 1)]);
    rig.deliver(B, append(5, 1, (4, 1), 0, &[]));
    let hint = Some(B);
    assert_eq!(rejections(&rig.propose(1..3)), [1, 2].map(|t| (t, Refusal::NotLeader { hint })));
}

/// A leader's uncommitted bytes are bounded, and a commit releases them.
#[test]
fn uncommitted_bytes_are_bounded_and_released() {
    let config = CoreConfig { uncommitted_bytes: 1_000, ..CoreConfig::new(ME) };
    let mut rig = Rig::leader_with(config, 3, 5, &[(4, 1)]);
    rig.deliver(B, ack(5, 1, (5, 2)));
    for round in 0..100u64 {
        let mut accepted = 0;
        for ticket in 0..20 {
            let out = rig.propose(ticket..ticket + 1);
            match rejections(&out).as_slice() {
                [] => accepted += 1,
                [(_, why)] => assert_eq!(*why, Refusal::Busy),
                more => panic!("{more:?}"),
            }
        }
        assert_eq!(accepted, 6, "six entries of 164 bytes fit, in round {round}");
        rig.sync();
        let last = rig.core.last();
        rig.deliver(B, ack(5, 1, (5, last.index.0)));
        assert_eq!(rig.core.commit(), last.index);
    }
}

#[test]
fn leader_rejects_oversized_command_and_full_disk() {
    let config = CoreConfig { command_bytes: 99, ..CoreConfig::new(ME) };
    let mut rig = Rig::leader_with(config, 3, 5, &[(4, 1)]);
    assert_eq!(rejections(&rig.propose(1..2)), [(1, Refusal::TooLarge)]);
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.step(Input::Headroom { low: true });
    assert_eq!(rejections(&rig.propose(1..2)), [(1, Refusal::DiskFull)]);
    assert_eq!(rig.core.role(), RoleKind::Leader, "it still leads and serves");
    rig.step(Input::Headroom { low: false });
    assert_eq!(rejections(&rig.propose(2..3)), []);
}

/// Leadership moves only to a voter that reports free space.
#[test]
fn full_leader_transfers_to_voter_with_space() {
    let transfer_target = |out: &[Effect]| {
        out.iter().find_map(|e| match e {
            Effect::Send { to, message: Message::TimeoutNow { .. }, .. } => Some(*to),
            _ => None,
        })
    };
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    let result = Ok(LogId::new(5, 2));
    let full = Message::AppendReply { term: Term(5), round: 1, result, promise: 0, low: true };
    rig.deliver(B, full);
    assert_eq!(
        transfer_target(&rig.step(Input::Headroom { low: true })),
        None,
        "B has none either"
    );
    assert_eq!(transfer_target(&rig.deliver(C, ack(5, 1, (5, 2)))), Some(C));
    let redirect = Refusal::NotLeader { hint: Some(C) };
    assert_eq!(
        rejections(&rig.propose(1..2)),
        [(1, redirect)],
        "the hint names the voter with space"
    );
}

/// Unless a quorum has space, the leader accepts only commands that free space. This holds even if
/// its own disk has space.
#[test]
fn leader_rejects_writes_while_majority_is_full() {
    let reply = |low| {
        let result = Ok(LogId::new(5, 2));
        Message::AppendReply { term: Term(5), round: 1, result, promise: 0, low }
    };
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(B, reply(true));
    assert_eq!(rejections(&rig.propose(1..2)), [], "the leader and C have space");
    rig.deliver(C, reply(true));
    assert_eq!(rejections(&rig.propose(2..3)), [(2, Refusal::DiskFull)]);
    let batch = vec![(Ticket(3), bytes::Bytes::from_static(b"delete"))];
    assert_eq!(rejections(&rig.step(Input::Free { batch })), [], "a command that frees space");
    assert_eq!(rig.core.role(), RoleKind::Leader);
    rig.deliver(C, reply(false));
    assert_eq!(rejections(&rig.propose(4..5)), []);
}

/// A voter that has not responded to this leader is assumed to have space for only one heartbeat
/// interval, because appends use up the remaining space of the other voters.
#[test]
fn silent_voter_stops_counting_as_having_space() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    let result = Ok(LogId::new(5, 2));
    let full = |round| Message::AppendReply { term: Term(5), round, result, promise: 0, low: true };
    rig.deliver(B, full(1));
    assert_eq!(rejections(&rig.propose(1..2)), [], "C may have space");
    rig.after(CoreConfig::new(ME).heartbeat);
    rig.deliver(B, full(2));
    assert_eq!(rejections(&rig.propose(2..3)), [(2, Refusal::DiskFull)]);
    rig.deliver(C, ack(5, 1, (5, 2)));
    assert_eq!(rejections(&rig.propose(3..4)), []);
}

#[test]
fn appends_are_pipelined_within_the_windows() {
    let config = CoreConfig { window_messages: 3, append_bytes: 164, ..CoreConfig::new(ME) };
    let mut rig = Rig::leader_with(config, 3, 5, &[(4, 1)]);
    rig.deliver(B, ack(5, 1, (5, 2)));
    let out = rig.propose(1..9);
    assert_eq!(
        appends(&out, B).iter().map(|a| (a.1, a.2)).collect::<Vec<_>>(),
        [(2, 1), (3, 1), (4, 1)]
    );
    assert_eq!(appends(&out, C), [], "C is still probed");
    let out = rig.deliver(B, ack(5, 3, (5, 4)));
    assert_eq!(appends(&out, B).iter().map(|a| (a.1, a.2)).collect::<Vec<_>>(), [(5, 1), (6, 1)]);
}

#[test]
fn new_commit_index_is_sent_immediately() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    let out = rig.deliver(B, ack(5, 1, (5, 2)));
    let Some(Message::Append { prev, commit, commit_own_term, .. }) = sent_to(&out, B).pop() else {
        panic!("{out:?}");
    };
    assert_eq!((prev.index, commit, commit_own_term), (Index(2), Index(2), true));
    let out = rig.deliver(C, ack(5, 2, (5, 2)));
    assert_eq!(appends(&out, C).len(), 1, "a slower follower gets it once it matches");
    assert_eq!(sent(&rig.deliver(C, ack(5, 9, (5, 2)))), [], "but only once");
}

/// A heartbeat carries the leader's commit index, even beyond the follower's match index.
#[test]
fn heartbeats_are_urgent_and_carry_the_uncapped_commit() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(B, ack(5, 1, (5, 2)));
    let out = rig.after(50_000);
    let heartbeat = out.iter().find_map(|e| match e {
        Effect::Send {
            to,
            lane,
            message: Message::Append { commit, commit_own_term, entries, .. },
        } if *to == C => Some((*lane, *commit, *commit_own_term, entries.len())),
        _ => None,
    });
    assert_eq!(heartbeat, Some((SendLane::Urgent, Index(2), true, 0)));
}

fn conflict(prev: (u64, u64), last: u64, term: Option<u64>, first: u64) -> Conflict {
    Conflict {
        prev: LogId::new(prev.0, prev.1),
        last: Index(last),
        term: term.map(Term),
        first_of_term: Index(first),
    }
}

/// Finding the match takes one round trip per conflicting term (5.3).
#[test]
fn backtracking_skips_whole_terms() {
    let log = [(1, 1), (1, 2), (1, 3), (4, 4), (4, 5), (6, 6), (6, 7)];
    let mut rig = Rig::leader(3, 8, &log);
    let out = rig.deliver(B, reject(8, 1, conflict((6, 7), 4, None, 5)));
    assert_eq!(appends(&out, B).last().map(|a| a.1), Some(4), "after the end of a short log");
    let round = appends(&out, B)[0].0;
    let out = rig.deliver(B, reject(8, round, conflict((4, 4), 4, Some(2), 2)));
    assert_eq!(appends(&out, B).last().map(|a| a.1), Some(1), "before a term that we do not have");

    let mut rig = Rig::leader(3, 8, &log);
    let out = rig.deliver(B, reject(8, 1, conflict((6, 7), 9, Some(4), 4)));
    assert_eq!(appends(&out, B).last().map(|a| a.1), Some(5), "after our last entry of that term");
}

/// A late rejection does nothing.
#[test]
fn stale_rejection_is_ignored() {
    let mut rig = Rig::leader(3, 8, &[(1, 1), (1, 2), (1, 3)]);
    let stale = reject(8, 1, conflict((1, 3), 1, None, 2));
    let out = rig.deliver(B, stale.clone());
    assert_eq!(appends(&out, B).last().map(|a| (a.1, a.2)), Some((1, 0)));
    assert_eq!(sent_to(&rig.deliver(B, stale.clone()), B), [], "the same again");
    let round = appends(&out, B)[0].0;
    rig.deliver(B, ack(8, round, (8, 4)));
    assert_eq!(rig.core.peers(rig.now)[0].match_index, Index(4));
    assert_eq!(sent_to(&rig.deliver(B, stale), B), [], "the same after the match");
    assert_eq!(rig.core.peers(rig.now)[0].match_index, Index(4));
    assert_eq!(rig.core.peers(rig.now)[0].state, "replicate");
}

#[test]
fn uncached_entries_are_fetched_one_request_at_a_time() {
    let mut rig = Rig::leader(3, 8, &[(1, 1), (1, 2), (1, 3)]);
    let out = rig.deliver(B, reject(8, 1, conflict((1, 3), 1, None, 2)));
    let (round, prev, count) = appends(&out, B)[0];
    assert_eq!((prev, count), (1, 0), "a probe needs no entries");
    let out = rig.deliver(B, ack(8, round, (1, 1)));
    let fetch = out.iter().find_map(|e| match e {
        Effect::Fetch { fetch, peer, from, to, .. } => Some((*fetch, *peer, *from, *to)),
        _ => None,
    });
    let (fetch, peer, from, to) = fetch.expect("a fetch");
    assert_eq!((peer, from, to), (B, Index(2), Index(3)));
    let again = rig.propose(1..2);
    assert!(!again.iter().any(|e| matches!(e, Effect::Fetch { .. })), "one at a time");
    let out = rig.step(Input::Fetched { fetch, entries: Ok(entries(&[(1, 2), (1, 3)])) });
    assert_eq!(appends(&out, B).iter().map(|a| (a.1, a.2)).collect::<Vec<_>>(), [(1, 2), (3, 2)]);
}

#[test]
fn failed_or_mismatched_fetch_is_retried() {
    for bad in [Err(LogFault::Refused("no".into())), Ok(entries(&[(7, 2), (7, 3)]))] {
        let mut rig = Rig::leader(3, 8, &[(1, 1), (1, 2), (1, 3)]);
        let out = rig.deliver(B, reject(8, 1, conflict((1, 3), 1, None, 2)));
        rig.deliver(B, ack(8, appends(&out, B)[0].0, (1, 1)));
        let out = rig.step(Input::Fetched { fetch: FetchId(1), entries: bad });
        assert_eq!(appends(&out, B), []);
        let out = rig.after(50_000);
        let again = out.iter().any(|e| matches!(e, Effect::Fetch { fetch: FetchId(2), .. }));
        let soon = rig.core.peers(rig.now)[0].state == "replicate";
        assert!(again || soon, "{out:?}");
    }
}

#[test]
fn heartbeat_detects_lost_appends() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    rig.deliver(B, ack(5, 1, (5, 2)));
    rig.propose(1..3);
    let mut out = Vec::new();
    for _ in 0..4 {
        out = rig.after(50_000);
        rig.deliver(C, ack(5, 2, (5, 2)));
        if appends(&out, B).iter().any(|a| a.1 == 4) {
            break;
        }
    }
    let probe = *appends(&out, B).last().expect("a probe of the last entry sent");
    assert_eq!((probe.1, probe.2), (4, 0));
    let out = rig.deliver(B, reject(5, probe.0 - 1, conflict((5, 4), 2, None, 3)));
    assert_eq!(appends(&out, B), [], "the urgent heartbeat before it may have overtaken them");
    let out = rig.deliver(B, reject(5, probe.0, conflict((5, 4), 2, None, 3)));
    assert_eq!(appends(&out, B).last().map(|a| (a.1, a.2)), Some((2, 2)), "sent again");
}

#[test]
fn leader_whose_entries_never_arrive_lets_the_others_campaign() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    let started = rig.now;
    [B, C].into_iter().for_each(|peer| drop(rig.deliver(peer, ack(5, 1, (5, 2)))));
    rig.propose(1..3);
    rig.sync();
    while rig.core.role() == RoleKind::Leader {
        assert!(rig.now < started + 3 * SECOND);
        // Only the urgent lane works.
        let out = rig.after(50_000);
        for peer in [B, C] {
            match appends(&out, peer).first() {
                Some(it) if it.1 == 4 => {
                    rig.deliver(peer, reject(5, it.0, conflict((5, 4), 2, None, 3)))
                }
                _ => rig.deliver(peer, ack(5, 1, (5, 2))),
            };
        }
    }
    rig.deliver(B, vote_request(6, true, (5, 2), false));
    assert!(rig.core.next_deadline() > Some(rig.now + 2 * SECOND));
}

#[test]
fn log_time_follows_leader_clock() {
    let mut log = recovered(in_term(4), &voters(1), &[(4, 1)]);
    log.time = 5_000;
    let mut rig = Rig::with(CoreConfig::new(ME), log);
    rig.step(Input::Wake);
    let blank = rig.sync();
    assert_eq!(persist(&blank).expect("its first entry").append.as_slice()[0].time, 5_000);
    rig.sync();
    rig.now += 700;
    let write = persist(&rig.propose(1..2)).expect("a write");
    assert_eq!(write.append.as_slice()[0].time, 5_700);
}

/// Idle time counts, or each change of leader would restart every TTL. Time before the last entry arrived does not
/// count, or a TTL that this entry set would end early.
#[test]
fn new_leader_resumes_log_time_from_last_entry() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    rig.now += 50_000;
    rig.deliver(B, append(4, 1, (4, 1), 1, &[(4, 2)]));
    rig.sync();
    let received = rig.now;
    for round in 2..40 {
        rig.now += 50_000;
        rig.deliver(B, append(4, round, (4, 2), 2, &[]));
    }
    let last_contact = rig.now;
    rig.after(60 * SECOND);
    let counted = first_log_time(&rig.elect(3, 5)) - entry(4, 2).time;
    assert_eq!(
        counted,
        last_contact - received + SILENCE,
        "the time without a leader does not count"
    );
}

const SECOND: Micros = 1_000_000;
/// How long log time continues without contact.
const SILENCE: Micros = SECOND / 4;

/// The log time of the first entry that is written.
fn first_log_time(out: &[Effect]) -> Micros {
    persist(out).expect("a write").append.as_slice()[0].time
}

#[test]
fn log_time_excludes_quorum_wait_after_restart() {
    let mut rig = Rig::follower(3, 4, &[(4, 1)]);
    let last = recovered(in_term(4), &voters(3), &[(4, 1)]).time;
    rig.now += 60 * SECOND;
    assert_eq!(first_log_time(&rig.elect(3, 5)), last);
}

/// A leader of three whose log is committed, and that keeps its role for a minute without a quorum. Also returns the
/// log time.
fn leader_with_long_timeout() -> (Rig, Micros) {
    let (election_min, election_max) = (60 * SECOND, 120 * SECOND);
    let config = CoreConfig { election_min, election_max, ..CoreConfig::new(ME) };
    let mut rig = Rig::leader_with(config, 3, 5, &[(4, 1)]);
    let time = first_log_time(&rig.propose(1..2));
    rig.sync();
    rig.deliver(B, ack(5, 1, (5, 3)));
    assert_eq!(rig.core.commit(), Index(3));
    (rig, time)
}

/// Makes a follower respond to heartbeats for ten seconds without acknowledging new entries.
fn ack_heartbeats(rig: &mut Rig) {
    for _ in 0..100 {
        rig.after(SECOND / 10);
        rig.deliver(B, ack(5, 1, (5, 3)));
    }
}

#[test]
fn log_time_pauses_without_quorum() {
    let (mut rig, before) = leader_with_long_timeout();
    rig.after(30 * SECOND);
    rig.deliver(B, ack(5, 1, (5, 3)));
    ack_heartbeats(&mut rig);
    assert_eq!(first_log_time(&rig.propose(2..3)) - before, SILENCE + 10 * SECOND);
}

#[test]
fn log_time_pauses_while_commits_stall() {
    let (mut rig, before) = leader_with_long_timeout();
    rig.propose(2..3);
    rig.sync();
    ack_heartbeats(&mut rig);
    assert_eq!(first_log_time(&rig.propose(3..4)) - before, SECOND);
}

#[test]
fn log_time_pauses_while_applying_stalls() {
    let (mut rig, before) = leader_with_long_timeout();
    for applied in [2, 3] {
        rig.step(Input::Applied { through: Index(applied) });
        ack_heartbeats(&mut rig);
    }
    assert_eq!(first_log_time(&rig.propose(2..3)) - before, SECOND + 10 * SECOND);
}

#[test]
fn log_time_pauses_while_applying_stalls_and_entries_keep_committing() {
    let (mut rig, before) = leader_with_long_timeout();
    rig.step(Input::Applied { through: Index(2) });
    for ticket in 2..102 {
        // The previous entry commits only now, so one is always in flight.
        rig.propose(ticket..ticket + 1);
        rig.sync();
        rig.deliver(B, ack(5, 1, (5, ticket + 1)));
        rig.after(SECOND / 10);
    }
    assert_eq!(rig.core.commit(), Index(102));
    assert_eq!(first_log_time(&rig.propose(102..103)) - before, SECOND);
}

#[test]
fn log_time_pauses_while_log_is_full() {
    let (mut rig, before) = leader_with_long_timeout();
    rig.step(Input::Room { has: false });
    ack_heartbeats(&mut rig);
    rig.step(Input::Room { has: true });
    assert_eq!(first_log_time(&rig.propose(2..3)), before);
}

#[test]
fn cache_evicts_only_durable_committed_entries() {
    let config = CoreConfig { cache_bytes: 0, ..CoreConfig::new(ME) };
    let mut rig = Rig::leader_with(config, 3, 5, &[(4, 1)]);
    rig.deliver(B, ack(5, 1, (5, 2)));
    rig.propose(1..2);
    rig.propose(2..3);
    assert_eq!(rig.core.cached(Index(1), Index(9)).len(), 2);
    rig.sync();
    assert_eq!(rig.core.cached(Index(1), Index(9)).len(), 2, "durable, but not committed");
    rig.deliver(B, ack(5, 3, (5, 3)));
    assert_eq!(rig.core.cached(Index(1), Index(9)).first(), Some(LogId::new(5, 4)));
}

/// Runs a leader of three for `span`. Both followers respond to each heartbeat with `reply`.
fn run_with_replies(
    rig: &mut Rig,
    span: Micros,
    reply: impl Fn(u64, LogId) -> Message,
) -> Vec<Effect> {
    let (mut all, end) = (Vec::new(), rig.now + span);
    while rig.now < end && rig.core.role() == RoleKind::Leader {
        let out = rig.after(10_000);
        for peer in [B, C] {
            for message in sent_to(&out, peer) {
                if let Message::Append { round, prev, entries, .. } = message
                    && entries.is_empty()
                {
                    all.extend(rig.deliver(peer, reply(round, prev)));
                }
            }
        }
        all.extend(out);
    }
    all
}

/// If heartbeats arrive but entries do not, the leader passes CheckQuorum and commits nothing. It
/// then transfers leadership to the best voter and delays its own next campaign.
#[test]
fn leader_steps_down_if_appends_keep_getting_lost() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    let out = run_with_replies(&mut rig, 5_000_000, |round, prev| match prev.index.0 {
        0 | 1 => ack(5, round, (4, 1)),
        _ => reject(5, round, conflict((prev.term.0, prev.index.0), 1, None, 2)),
    });
    assert_eq!(rig.core.role(), RoleKind::Follower);
    let is_timeout_now =
        |m: &Message| matches!(m, Message::TimeoutNow { last, .. } if *last == LogId::new(4, 1));
    assert!(sent(&out).iter().any(|(_, message)| is_timeout_now(message)), "{out:?}");
    assert!(rig.core.next_deadline() >= Some(rig.now + 2_000_000), "it delays its campaign");
    // Contact with a new leader restores the normal election timeout.
    rig.deliver(B, append(6, 1, (4, 1), 1, &[]));
    assert!(rig.core.next_deadline() < Some(rig.now + 300_000));
}

/// Followers with slow disks report no missing entries, and an idle cluster has none to lose.
#[test]
fn slow_disks_and_quiet_clusters_keep_their_leader() {
    let mut slow = Rig::leader(3, 5, &[(4, 1)]);
    run_with_replies(&mut slow, 20_000_000, |round, _| ack(5, round, (4, 1)));
    assert_eq!((slow.core.role(), slow.core.commit()), (RoleKind::Leader, Index(0)));
    let mut quiet = Rig::leader(3, 5, &[(4, 1)]);
    run_with_replies(&mut quiet, 20_000_000, |round, _| ack(5, round, (5, 2)));
    assert_eq!((quiet.core.role(), quiet.core.commit()), (RoleKind::Leader, Index(2)));
}

/// Full followers drop entries deliberately. They report free space before any resent entry can
/// arrive, so the leader must not mistake the gap for message loss.
#[test]
fn recovered_full_followers_keep_their_leader() {
    let mut rig = Rig::leader(3, 5, &[(4, 1)]);
    let without = |low| {
        move |round, prev: LogId| {
            let result = match prev.index.0 {
                0 | 1 => Ok(LogId::new(4, 1)),
                _ => Err(conflict((prev.term.0, prev.index.0), 1, None, 2)),
            };
            Message::AppendReply { term: Term(5), round, result, promise: 0, low }
        }
    };
    run_with_replies(&mut rig, 5_000_000, without(true));
    assert_eq!(rig.core.role(), RoleKind::Leader);
    run_with_replies(&mut rig, 500_000, without(false));
    assert_eq!(rig.core.role(), RoleKind::Leader, "the loss timer has restarted");
}
