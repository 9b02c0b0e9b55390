//! What comes at the same moment is one step: cheaper than one at a time, and the same for everybody.

use super::*;
use holdfast_consensus::memory::MemoryCommand;
use holdfast_consensus::message::Message;
use holdfast_consensus::types::{Term, Ticket};

#[test]
fn calls_of_one_moment_are_one_append_to_each_follower() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    pass(&mut world, SECOND);
    world.keeps =
        Some(|message| matches!(message, Message::Append { entries, .. } if !entries.is_empty()));
    let jobs = world.tally.log_jobs;
    world
        .together(leader, |world| (0..20).for_each(|value| world.ask(leader, Some(value), SECOND)));
    let size = |message: &Message| match message {
        Message::Append { entries, .. } => entries.len(),
        _ => 0,
    };
    let sizes: Vec<_> = world.kept.iter().map(|(_, to, m)| (*to, size(m))).collect();
    let others: Vec<_> = (0..3).filter(|n| *n != leader).map(|n| (n, 20)).collect();
    assert_eq!(sizes, others);
    assert_eq!(world.tally.log_jobs, jobs + 1, "one write of the log");
    world.keeps = None;
    for (from, to, message) in std::mem::take(&mut world.kept) {
        world.deliver(from, to, message);
    }
    pass(&mut world, SECOND);
    assert_eq!(world.acked.len(), 20);
    world.check_converged();
}

/// What tells a leader that its term is over.
fn news(term: Term) -> Message {
    Message::VoteReply { term, pre: true, asked: term, granted: false }
}

#[test]
fn a_call_that_comes_with_the_end_of_a_term_waits_for_the_next_leader() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let next = world.status(leader).hard.term.next();
    world.together(leader, |world| {
        world.ask(leader, Some(1), 5 * SECOND);
        world.deliver(other_than(leader), leader, news(next));
        world.ask(leader, Some(2), 5 * SECOND);
    });
    assert_eq!(world.answered, None, "nobody was told anything yet");
    pass(&mut world, 5 * SECOND);
    assert_eq!(world.acked.len(), 2, "{:?}", world.tally);
    world.check_converged();
}

#[test]
fn what_was_passed_on_for_a_term_enters_the_log_in_that_term_or_never() {
    for news_first in [true, false] {
        let mut world = cluster(3);
        let leader = world.leader().expect("a leader");
        let (from, status) = (other_than(leader), world.status(leader));
        let (term, ticket) = (status.hard.term, Ticket(1 << 60));
        let command = Bytes::from_static(b"passed on");
        let call = Message::Forward { ticket, term, command, within: SECOND };
        world.keeps = Some(|message| matches!(message, Message::ForwardReply { .. }));
        let mut both = [news(term.next()), call];
        if !news_first {
            both.reverse();
        }
        world.together(leader, |world| {
            both.into_iter().for_each(|m| world.deliver(from, leader, m))
        });
        let refusal = Outcome::NotCommitted(Refusal::NotLeader { hint: None });
        let reply = Message::ForwardReply { ticket, outcome: refusal };
        assert_eq!(world.kept, [(leader, from, reply)]);
        assert_eq!(world.status(leader).last, status.last);
    }
}

#[test]
fn the_last_answer_commits_even_if_only_calls_that_go_nowhere_follow_it() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    world.keeps = Some(|message| matches!(message, Message::AppendReply { .. }));
    world.ask(leader, Some(1), SECOND);
    world.run_until(world.now + 20 * MS);
    let before = world.status(leader).commit;
    let answers = std::mem::take(&mut world.kept);
    world.together(leader, |world| {
        answers.into_iter().for_each(|(from, to, message)| world.deliver(from, to, message));
        // Its time is up before it begins.
        world.ask(leader, None, 0);
    });
    assert!(world.status(leader).commit > before);
}

#[test]
fn snapshots_do_not_keep_pace_with_a_flood_of_writes_and_the_log_stays_bounded() {
    let config = ReplicaConfig { snapshot_entries: 1000, ..ReplicaConfig::new(MemberId(1)) };
    let mut world = World::new(11, 1, config);
    world.run_until(2 * SECOND);
    let mut taken = vec![0];
    // The state stays small, so that a snapshot takes next to no time.
    let command = MemoryCommand::Add { name: "a".to_owned(), amount: 1 }.encode();
    for _ in 0..40 {
        world.together(0, |world| {
            for _ in 0..500 {
                world.call(0, Call::Propose { command: command.clone() });
            }
        });
        pass(&mut world, 20 * MS);
        taken.push(world.status(0).snapshot.0);
    }
    taken.dedup();
    let between: Vec<_> = taken.windows(2).skip(1).map(|pair| pair[1] - pair[0]).collect();
    assert_eq!(between, [8000, 8000], "{taken:?}");
    pass(&mut world, 2 * SECOND);
    assert_eq!(world.status(0).snapshot, world.status(0).commit, "the rest ends by itself");
}

#[test]
fn a_call_for_which_its_burst_leaves_no_room_takes_no_place_from_the_others() {
    let mut config = config(MemberId(1));
    config.core.uncommitted_bytes = 1000;
    let mut world = World::new(11, 1, config);
    world.run_until(2 * SECOND);
    let (last, mut tickets) = (world.status(0).last.index.0, Vec::new());
    world.together(0, |world| {
        let propose = |padding| {
            let command = [&MemoryCommand::Push(1).encode(), &vec![0; padding][..]].concat();
            Call::Propose { command: command.into() }
        };
        tickets.extend([600, 600, 0].map(|padding| world.call(0, propose(padding))));
    });
    pass(&mut world, SECOND);
    let place = |ticket| match world.outcomes.get(ticket) {
        Some(Outcome::Committed { at, .. }) => Ok(at.index.0 - last),
        other => Err(other.cloned()),
    };
    let busy = Err(Some(Outcome::NotCommitted(Refusal::Busy)));
    assert_eq!(tickets.iter().map(place).collect::<Vec<_>>(), [Ok(1), busy, Ok(2)]);
}

#[test]
fn a_flood_of_small_writes_does_not_make_a_large_state_take_snapshots_all_the_time() {
    let config = ReplicaConfig { snapshot_entries: 100, ..ReplicaConfig::new(MemberId(1)) };
    let mut world = World::new(11, 1, config);
    world.run_until(2 * SECOND);
    let flood = |world: &mut World, name: &dyn Fn(u32) -> String| {
        world.together(0, |world| {
            for n in 0..50 {
                let command = MemoryCommand::Add { name: name(n), amount: 1 }.encode();
                world.call(0, Call::Propose { command });
            }
        });
        pass(world, 40 * MS);
        world.status(0).snapshot.0
    };
    (0..2).for_each(|_| _ = flood(&mut world, &|n| format!("{n:>2000}")));
    pass(&mut world, 20 * SECOND);
    // A snapshot takes 0.2 s, so the rest after it is longer than these 800 entries.
    let mut taken: Vec<_> = (0..200).map(|_| flood(&mut world, &|_| "a".to_owned())).collect();
    taken.dedup();
    // The state has 100 kB, and each entry weighs less than 100 bytes.
    let between: Vec<_> = taken.windows(2).skip(1).map(|pair| pair[1] - pair[0]).collect();
    assert!(!between.is_empty() && between.iter().all(|entries| *entries > 1000), "{taken:?}");
}

#[test]
fn members_under_heavy_load_take_their_snapshots_at_different_intervals() {
    let config = ReplicaConfig { snapshot_entries: 100, ..ReplicaConfig::new(MemberId(1)) };
    let mut world = World::new(11, 3, config);
    world.run_until(2 * SECOND);
    let mut taken = [const { std::collections::BTreeSet::new() }; 3];
    for _ in 0..600 {
        world.together(0, |world| {
            for n in 0..20 {
                let command = MemoryCommand::Add { name: format!("{n:>2000}"), amount: 1 }.encode();
                world.call(0, Call::Propose { command });
            }
        });
        pass(&mut world, 20 * MS);
        (0..3).for_each(|node| _ = taken[node].insert(world.status(node).snapshot));
    }
    let [first, second, third] = taken.map(|indexes| indexes.len());
    assert!(first < second && second < third, "{first}, {second} and {third} snapshots");
}
