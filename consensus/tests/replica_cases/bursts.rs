//! Batches of inputs. A batch costs less than separate steps and gives the same guarantees.

use super::*;
use holdfast_consensus::memory::MemoryCommand;
use holdfast_consensus::message::Message;
use holdfast_consensus::types::{Term, Ticket};

#[test]
fn burst_sends_one_append_per_follower() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    advance(&mut world, SECOND);
    world.intercept =
        Some(|message| matches!(message, Message::Append { entries, .. } if !entries.is_empty()));
    let jobs = world.stats.log_jobs;
    world
        .burst(leader, |world| (0..20).for_each(|value| world.submit(leader, Some(value), SECOND)));
    let size = |message: &Message| match message {
        Message::Append { entries, .. } => entries.len(),
        _ => 0,
    };
    let sizes: Vec<_> = world.intercepted.iter().map(|(_, to, m)| (*to, size(m))).collect();
    let others: Vec<_> = (0..3).filter(|n| *n != leader).map(|n| (n, 20)).collect();
    assert_eq!(sizes, others);
    assert_eq!(world.stats.log_jobs, jobs + 1, "one write of the log");
    world.intercept = None;
    for (from, to, message) in std::mem::take(&mut world.intercepted) {
        world.deliver(from, to, message);
    }
    advance(&mut world, SECOND);
    assert_eq!(world.acked.len(), 20);
    world.check_converged();
}

/// A message that makes a leader step down to `term`.
fn higher_term(term: Term) -> Message {
    Message::VoteReply { term, pre: true, asked: term, granted: false }
}

#[test]
fn call_in_burst_with_step_down_waits_for_next_leader() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let next = world.status(leader).hard.term.next();
    world.burst(leader, |world| {
        world.submit(leader, Some(1), 5 * SECOND);
        world.deliver(other_than(leader), leader, higher_term(next));
        world.submit(leader, Some(2), 5 * SECOND);
    });
    assert_eq!(world.last_outcome, None, "no call has completed yet");
    advance(&mut world, 5 * SECOND);
    assert_eq!(world.acked.len(), 2, "{:?}", world.stats);
    world.check_converged();
}

#[test]
fn forwarded_command_is_appended_only_in_its_term() {
    for term_first in [true, false] {
        let mut world = cluster(3);
        let leader = world.leader().expect("a leader");
        let (from, status) = (other_than(leader), world.status(leader));
        let (term, ticket) = (status.hard.term, Ticket(1 << 60));
        let command = Bytes::from_static(b"passed on");
        let call = Message::Forward { ticket, term, command, within: SECOND };
        world.intercept = Some(|message| matches!(message, Message::ForwardReply { .. }));
        let mut both = [higher_term(term.next()), call];
        if !term_first {
            both.reverse();
        }
        world.burst(leader, |world| both.into_iter().for_each(|m| world.deliver(from, leader, m)));
        let refusal = Outcome::NotCommitted(Refusal::NotLeader { hint: None });
        let reply = Message::ForwardReply { ticket, outcome: refusal };
        assert_eq!(world.intercepted, [(leader, from, reply)]);
        assert_eq!(world.status(leader).last, status.last);
    }
}

#[test]
fn burst_commits_even_if_its_calls_are_rejected() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    world.intercept = Some(|message| matches!(message, Message::AppendReply { .. }));
    world.submit(leader, Some(1), SECOND);
    world.run_until(world.now + 20 * MS);
    let before = world.status(leader).commit;
    let acks = std::mem::take(&mut world.intercepted);
    world.burst(leader, |world| {
        acks.into_iter().for_each(|(from, to, message)| world.deliver(from, to, message));
        // This call has already expired, so it never reaches the core.
        world.submit(leader, None, 0);
    });
    assert!(world.status(leader).commit > before);
}

#[test]
fn cooldown_spaces_snapshots_and_bounds_log() {
    let config = ReplicaConfig { snapshot_entries: 1000, ..ReplicaConfig::new(MemberId(1)) };
    let mut world = World::new(11, 1, config);
    world.run_until(2 * SECOND);
    let mut taken = vec![0];
    // The state stays small, so that a snapshot takes next to no time.
    let command = MemoryCommand::Add { name: "a".to_owned(), amount: 1 }.encode();
    for _ in 0..40 {
        world.burst(0, |world| {
            for _ in 0..500 {
                world.call(0, Call::Propose { command: command.clone() });
            }
        });
        advance(&mut world, 20 * MS);
        taken.push(world.status(0).snapshot.0);
    }
    taken.dedup();
    let between: Vec<_> = taken.windows(2).skip(1).map(|pair| pair[1] - pair[0]).collect();
    assert_eq!(between, [8000, 8000], "{taken:?}");
    advance(&mut world, 2 * SECOND);
    assert_eq!(
        world.status(0).snapshot,
        world.status(0).commit,
        "the cooldown ends without more writes"
    );
}

#[test]
fn rejected_call_in_burst_takes_no_index() {
    let mut config = config(MemberId(1));
    config.core.uncommitted_bytes = 1000;
    let mut world = World::new(11, 1, config);
    world.run_until(2 * SECOND);
    let (last, mut tickets) = (world.status(0).last.index.0, Vec::new());
    world.burst(0, |world| {
        let propose = |padding| {
            let command = [&MemoryCommand::Push(1).encode(), &vec![0; padding][..]].concat();
            Call::Propose { command: command.into() }
        };
        tickets.extend([600, 600, 0].map(|padding| world.call(0, propose(padding))));
    });
    advance(&mut world, SECOND);
    let index_of = |ticket| match world.outcomes.get(ticket) {
        Some(Outcome::Committed { at, .. }) => Ok(at.index.0 - last),
        other => Err(other.cloned()),
    };
    let busy = Err(Some(Outcome::NotCommitted(Refusal::Busy)));
    assert_eq!(tickets.iter().map(index_of).collect::<Vec<_>>(), [Ok(1), busy, Ok(2)]);
}

#[test]
fn small_writes_rarely_snapshot_large_state() {
    let config = ReplicaConfig { snapshot_entries: 100, ..ReplicaConfig::new(MemberId(1)) };
    let mut world = World::new(11, 1, config);
    world.run_until(2 * SECOND);
    let flood = |world: &mut World, name: &dyn Fn(u32) -> String| {
        world.burst(0, |world| {
            for n in 0..50 {
                let command = MemoryCommand::Add { name: name(n), amount: 1 }.encode();
                world.call(0, Call::Propose { command });
            }
        });
        advance(world, 40 * MS);
        world.status(0).snapshot.0
    };
    (0..2).for_each(|_| _ = flood(&mut world, &|n| format!("{n:>2000}")));
    advance(&mut world, 20 * SECOND);
    // A snapshot takes 0.2 s, so its cooldown lasts longer than 800 entries.
    let mut taken: Vec<_> = (0..200).map(|_| flood(&mut world, &|_| "a".to_owned())).collect();
    taken.dedup();
    // The state has 100 kB, and each entry weighs less than 100 bytes.
    let between: Vec<_> = taken.windows(2).skip(1).map(|pair| pair[1] - pair[0]).collect();
    assert!(!between.is_empty() && between.iter().all(|entries| *entries > 1000), "{taken:?}");
}
