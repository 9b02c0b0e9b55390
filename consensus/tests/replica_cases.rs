//! Targeted tests of the replica driver in an in-memory cluster.

#[path = "replica_cases/bursts.rs"]
mod bursts;
#[path = "replica_cases/changes.rs"]
mod changes;
#[path = "replica_cases/lost_forwards.rs"]
mod lost_forwards;
#[path = "replica_cases/slowness.rs"]
mod slowness;

use crate::common::replica_cases::{cluster, lose_state};
use crate::world::{MS, SECOND, World, advance, config, write};
use bytes::Bytes;
use holdfast_consensus::fault::Problem;
use holdfast_consensus::fault::{Refusal, StopReason};
use holdfast_consensus::job::Call;
use holdfast_consensus::memory::MemoryLogDisk;
use holdfast_consensus::message::{CONFIRM_QUESTION_MAX, Outcome};
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::traits::{SnapshotSink, SnapshotSource, SnapshotStore};
use holdfast_consensus::types::{Index, LogId, MemberId};
use std::assert_matches;

fn other_than(node: usize) -> usize {
    (node + 1) % 3
}

#[test]
fn idle_cluster_runs_no_jobs() {
    let mut world = cluster(3);
    write(&mut world, 0, 30);
    advance(&mut world, 10 * SECOND);
    let jobs = world.stats.jobs;
    advance(&mut world, 60 * SECOND);
    assert_eq!(world.stats.jobs, jobs, "an idle cluster does no I/O");
    world.check_converged();
}

#[test]
fn every_node_reads_its_own_writes() {
    let mut world = cluster(3);
    for node in 0..3 {
        write(&mut world, node, 20);
    }
    assert_eq!(world.acked.len(), 60, "every write is acknowledged: {:?}", world.stats);
    assert_eq!(world.stats.get("unknown") + world.stats.get("not-committed"), 0);
    world.check_converged();
}

#[test]
fn single_member_serves_writes_and_barriers() {
    let mut world = cluster(1);
    write(&mut world, 0, 100);
    world.submit(0, None, SECOND);
    advance(&mut world, SECOND);
    assert_eq!(world.acked.len(), 100);
    assert_eq!(world.stats.get("barrier"), 1);
    assert!(world.stats.get("compacted") > 0, "a single member compacts: {:?}", world.stats);
    world.crash(0);
    world.start(0);
    advance(&mut world, 5 * SECOND);
    world.check_converged();
}

#[test]
fn idle_single_member_stays_ready() {
    let mut world = cluster(1);
    write(&mut world, 0, 1);
    advance(&mut world, 2 * SECOND);
    // A rejected call advances the replica's clock without a step of the core.
    world.call(0, Call::Confirm { question: Bytes::from(vec![0; CONFIRM_QUESTION_MAX + 1]) });
    let status = world.status(0);
    assert_eq!(status.not_ready, None);
    assert_eq!(status.contact.map(|contact| contact.at), Some(world.now));
}

#[test]
fn lagging_follower_installs_snapshot() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    world.crash(follower);
    write(&mut world, leader, 200);
    assert!(world.status(leader).first > Index(100), "the leader has compacted");
    world.start(follower);
    advance(&mut world, 5 * SECOND);
    assert!(world.stats.get("installed") > 0, "{:?}", world.stats);
    world.check_converged();
    // The follower can now forward writes, serve reads and restart.
    write(&mut world, follower, 10);
    world.crash(follower);
    world.start(follower);
    advance(&mut world, 5 * SECOND);
    world.check_converged();
}

#[test]
fn snapshot_that_is_missing_at_startup_is_retaken() {
    let mut world = cluster(3);
    write(&mut world, 0, 200);
    advance(&mut world, 10 * SECOND);
    world.crash(0);
    while world.members[0].log.snapshots().corrupt() {}
    // The number of entries gives no reason for a snapshot.
    world.config.snapshot_entries = 1_000;
    world.start(0);
    advance(&mut world, 5 * SECOND);
    let status = world.status(0);
    assert!(status.first > Index(1) && status.snapshot.next() >= status.first, "{status:?}");
}

#[test]
fn corrupt_snapshot_is_retaken_for_follower() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    world.crash(follower);
    write(&mut world, leader, 200);
    advance(&mut world, 5 * SECOND);
    let corrupt_snapshot = |world: &World| assert!(world.members[leader].log.snapshots().corrupt());
    corrupt_snapshot(&world);
    world.start(follower);
    // Corrupt the replacement too. No entry has been applied since it was taken.
    let taken = world.status(leader).snapshot;
    for _ in 0..20_000 {
        advance(&mut world, MS);
        if world.status(leader).snapshot != taken {
            corrupt_snapshot(&world);
            break;
        }
    }
    assert_ne!(world.status(leader).snapshot, taken, "{:?}", world.stats);
    assert_eq!(world.stats.get("installed"), 0);
    advance(&mut world, 20 * SECOND);
    assert_eq!(world.stats.get("installed"), 1, "{:?}", world.stats);
    world.check_converged();
}

#[test]
fn restarted_member_is_unready_until_caught_up() {
    for missed in [20, 200] {
        let mut world = cluster(3);
        let leader = world.leader().expect("a leader");
        let follower = other_than(leader);
        world.crash(follower);
        write(&mut world, leader, missed);
        let committed = world.status(leader).commit;
        world.start(follower);
        for _ in 0..5_000 {
            advance(&mut world, MS);
            if world.status(follower).not_ready.is_none() {
                break;
            }
        }
        let status = world.status(follower);
        assert_eq!(status.not_ready, None);
        assert!(status.applied.last.index >= committed, "{:?} of {committed}", status.applied);
    }
}

#[test]
fn shutdown_leaves_only_forwarded_calls_unknown() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    for other in (0..3).filter(|other| *other != follower) {
        world.cuts.extend([(other, follower), (follower, other)]);
    }
    let command = |byte: u8| Call::ProposeUnique { command: Bytes::from(vec![byte; 8]) };
    let forwarded = world.call(follower, command(7));
    world.dismiss(follower);
    assert_eq!(world.outcomes[&forwarded], Outcome::Unknown(Refusal::Stopping));
    // The follower now knows no leader, so it does not forward these calls.
    advance(&mut world, 2 * SECOND);
    let idle = [world.call(follower, command(8)), world.call(follower, Call::Barrier)];
    assert!(!world.outcomes.contains_key(&idle[0]), "they wait for a leader");
    world.dismiss(follower);
    for ticket in idle {
        assert_eq!(world.outcomes[&ticket], Outcome::NotCommitted(Refusal::Stopping));
    }
}

#[test]
fn snapshot_transfer_survives_message_loss() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    world.crash(follower);
    write(&mut world, leader, 200);
    world.faults.loss = 300;
    world.faults.repeat = 200;
    world.start(follower);
    advance(&mut world, 40 * SECOND);
    world.heal();
    advance(&mut world, 10 * SECOND);
    assert!(world.stats.get("installed") > 0, "{:?}", world.stats);
    world.check_converged();
}

/// Resuming or verifying a snapshot of gigabytes takes longer than the sender waits for a response.
#[test]
fn snapshot_transfer_survives_a_slow_receiver() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    world.crash(follower);
    write(&mut world, leader, 200);
    advance(&mut world, 10 * SECOND);
    world.faults.slow_receive = 8 * SECOND;
    world.start(follower);
    advance(&mut world, SECOND);
    let failed = world.stats.get("transfer-failed");
    advance(&mut world, 120 * SECOND);
    assert_eq!(world.stats.get("transfer-failed"), failed);
    assert_eq!(world.stats.get("installed"), 1);
    world.check_converged();
}

#[test]
fn duplicate_forward_enters_log_once() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    write(&mut world, follower, 1);
    let before = world.status(leader).commit;
    world.faults.repeat = 1_000;
    write(&mut world, follower, 20);
    assert_eq!(world.leader(), Some(leader), "an entry of an election would be counted");
    assert_eq!(world.status(leader).commit.0 - before.0, 20, "{:?}", world.stats);
}

#[test]
fn leadership_moves_on_request() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let target = other_than(leader);
    world.call(leader, Call::Transfer { to: MemberId(target as u64 + 1) });
    advance(&mut world, SECOND);
    assert_eq!(world.leader(), Some(target), "the target leads");
    assert_matches!(world.last_outcome, Some(Outcome::Ready { .. }), "{:?}", world.last_outcome);
    world.call(leader, Call::Transfer { to: MemberId(leader as u64 + 1) });
    let rejected =
        Outcome::NotCommitted(Refusal::NotLeader { hint: Some(MemberId(target as u64 + 1)) });
    assert_eq!(world.last_outcome, Some(rejected), "only the leader hands over");
}

#[test]
fn transfer_to_non_voter_is_rejected() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    world.call(leader, Call::Transfer { to: MemberId(99) });
    assert_eq!(world.last_outcome, Some(Outcome::NotCommitted(Refusal::NotVoter)));
    assert_eq!(world.leader(), Some(leader));
}

#[test]
fn barrier_sees_acknowledged_writes_at_every_node() {
    let mut world = cluster(3);
    for node in 0..3 {
        write(&mut world, other_than(node), 5);
        world.submit(node, None, SECOND);
        advance(&mut world, SECOND);
    }
    assert_eq!(world.stats.get("barrier"), 3, "{:?}", world.stats);
}

#[test]
fn without_quorum_only_appended_write_is_unknown() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    for node in (0..3).filter(|node| *node != leader) {
        world.crash(node);
    }
    world.submit(leader, Some(1), 100 * MS);
    advance(&mut world, 200 * MS);
    assert_eq!(world.last_outcome, Some(Outcome::Unknown(Refusal::Deadline)));
    // The leader steps down, so the next write enters no log.
    advance(&mut world, 2 * SECOND);
    world.submit(leader, Some(2), 100 * MS);
    advance(&mut world, 200 * MS);
    assert_eq!(world.last_outcome, Some(Outcome::NotCommitted(Refusal::Deadline)));
    let why = world.status(leader).not_ready.expect("not ready");
    assert!(why.contains("waiting for n"), "the reason names the missing voters: {why}");
    world.heal();
    advance(&mut world, 5 * SECOND);
    world.check_converged();
}

#[test]
fn calls_over_budget_are_rejected_as_busy() {
    let small = ReplicaConfig { waiting_bytes: 2_000, ..config(MemberId(1)) };
    let mut world = World::new(3, 3, small);
    world.run_until(2 * SECOND);
    let leader = world.leader().expect("a leader");
    for node in (0..3).filter(|node| *node != leader) {
        world.crash(node);
    }
    for value in 0..20 {
        world.submit(leader, Some(value), 50 * MS);
    }
    assert_eq!(world.last_outcome, Some(Outcome::NotCommitted(Refusal::Busy)));
    assert!(world.pending.len() < 10, "{} calls wait", world.pending.len());
    advance(&mut world, 100 * MS);
    world.submit(leader, Some(50), 50 * MS);
    assert_eq!(world.pending.len(), 1, "the budget is released");
}

#[test]
fn oversized_command_is_rejected_locally() {
    let mut world = cluster(3);
    let command = Bytes::from(vec![0; (1 << 20) + 1]);
    world.call(0, Call::Propose { command });
    assert_eq!(world.last_outcome, Some(Outcome::NotCommitted(Refusal::TooLarge)));
}

#[test]
fn store_replays_log_after_transient_fault() {
    let mut world = cluster(3);
    write(&mut world, 0, 30);
    for member in &mut world.members {
        member.machine.fail_writes(5);
    }
    write(&mut world, 1, 30);
    advance(&mut world, 10 * SECOND);
    assert!(world.stats.get("store-reopened") >= 3, "{:?}", world.stats);
    world.check_converged();
}

#[test]
fn forwarded_write_completes_after_local_apply_timeout() {
    let mut world = cluster(3);
    let follower = other_than(world.leader().expect("a leader"));
    world.members[follower].machine.fail_writes(u32::MAX);
    world.submit(follower, Some(1), 10 * SECOND);
    advance(&mut world, 2900 * MS);
    assert_eq!(world.last_outcome, None, "it waits for its own store");
    advance(&mut world, 200 * MS);
    assert_eq!(world.acked, [1]);
}

#[test]
fn failing_store_stops_replica_after_timeout() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    world.members[follower].machine.fail_writes(u32::MAX);
    write(&mut world, leader, 5);
    advance(&mut world, 25 * SECOND);
    assert_eq!(world.members[follower].stopped, None, "it is tried again for 30 s");
    let why = world.status(follower).not_ready.expect("not ready");
    assert!(why.contains("store failed"), "{why}");
    advance(&mut world, 15 * SECOND);
    let reason = world.members[follower].stopped.clone();
    assert_matches!(reason, Some(StopReason::StoreRefused { .. }));
    write(&mut world, leader, 5);
    assert_eq!(world.acked.len(), 10, "the other members continue");
}

#[test]
fn full_store_waits_for_space_and_reports_remedy() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    world.members[follower].machine.set_full(true);
    write(&mut world, leader, 5);
    advance(&mut world, 60 * SECOND);
    assert_eq!(world.members[follower].stopped, None, "a full disk stops no member");
    let status = world.status(follower);
    let why = status.not_ready.expect("it cannot catch up");
    assert!(why.contains("waits for space") && why.contains("free some space"), "{why}");
    assert!(status.no_space.is_some(), "the alarm is raised");
    world.members[follower].machine.set_full(false);
    advance(&mut world, 20 * SECOND);
    assert_eq!(world.status(follower).not_ready, None, "the member resumes automatically");
    world.check_converged();
}

#[test]
fn store_recovers_if_failed_checkpoint_took_effect() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    world.members[follower].machine.fail_behind_checkpoint();
    write(&mut world, leader, 5);
    // The store must recover without more writes, since none commit if a majority is full.
    advance(&mut world, 30 * SECOND);
    let status = world.status(follower);
    assert_eq!((status.not_ready, status.no_space), (None, None), "{:?}", world.stats);
    world.check_converged();
}

#[test]
fn unknown_entry_type_stops_replica() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    world.call(leader, Call::Propose { command: Bytes::from_static(&[0xff, 0x7f, 0]) });
    advance(&mut world, SECOND);
    assert_eq!(world.last_outcome, Some(Outcome::Unknown(Refusal::Stopping)));
    // Each member stops when it learns of the commit. The last one may never learn of it.
    let stopped: Vec<_> = world.members.iter().filter_map(|m| m.stopped.clone()).collect();
    assert!(world.members[leader].stopped.is_some() && stopped.len() >= 2, "{stopped:?}");
    for reason in stopped {
        let unknown = matches!(reason, StopReason::UnknownEntryType { kind: 0x7fff, .. });
        assert!(unknown, "{reason:?}");
    }
    world.call(leader, Call::Barrier);
    assert_eq!(world.last_outcome, Some(Outcome::NotCommitted(Refusal::Stopping)));
}

#[test]
fn failing_log_has_limited_reopens() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    world.members[follower].log.fail_persists(u32::MAX);
    for _ in 0..30 {
        write(&mut world, leader, 3);
        advance(&mut world, SECOND);
    }
    let reason = world.members[follower].stopped.clone();
    assert_matches!(reason, Some(StopReason::Log(_)));
    assert_eq!(world.stats.get("log-reopened"), 10, "{:?}", world.stats);
    assert_eq!(world.acked.len(), 90, "the other members continue");
}

#[test]
fn open_rejects_store_ahead_of_log() {
    let mut world = cluster(3);
    write(&mut world, 0, 20);
    advance(&mut world, 5 * SECOND);
    world.crash(1);
    let mut log = MemoryLogDisk::new().open();
    let mut machine = world.members[1].machine.open();
    let opened = Replica::open(config(MemberId(2)), 1, &mut log, &mut machine, 0);
    let Err(StopReason::NeedsOperator(Problem { message: text, .. })) = opened.map(|_| ()) else {
        panic!("a lost log must be detected");
    };
    assert!(text.contains("the store has applied"), "{text}");
}

#[test]
fn open_rejects_gap_without_snapshot() {
    let mut world = cluster(1);
    write(&mut world, 0, 200);
    advance(&mut world, 5 * SECOND);
    lose_state(&mut world, 0);
    let (mut log, mut machine) = (world.members[0].log.open(), world.members[0].machine.open());
    let opened = Replica::open(config(MemberId(1)), 1, &mut log, &mut machine, 0);
    let Err(StopReason::NeedsOperator(Problem { message: text, .. })) = opened.map(|_| ()) else {
        panic!("nothing closes the gap between log and store");
    };
    assert!(text.contains("no verified snapshot"), "{text}");
}

#[test]
fn member_without_state_never_leads() {
    let mut world = cluster(2);
    write(&mut world, 0, 200);
    advance(&mut world, 5 * SECOND);
    (0..2).for_each(|node| lose_state(&mut world, node));
    (0..2).for_each(|node| world.start(node));
    advance(&mut world, 20 * SECOND);
    assert_eq!(world.leader(), None);
    assert!(world.status(0).not_ready.is_some());
}

/// Copies a node's newest snapshot to another node, as a finished receive would have left it.
fn copy_snapshot(world: &World, from: usize, to: usize) -> LogId {
    let source = world.members[from].log.snapshots();
    let meta = source.newest().expect("a snapshot");
    let target = world.members[to].log.snapshots();
    let mut writer = target.create(&meta).expect("a file");
    let mut reader = source.open(&meta, 0).expect("a snapshot");
    while let Some(chunk) = reader.next_chunk().expect("a chunk") {
        writer.put_chunk(writer.offset(), &chunk).expect("room");
    }
    target.publish(writer).expect("a whole snapshot");
    meta.last
}

#[test]
fn restart_finishes_interrupted_install() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    write(&mut world, leader, 20);
    world.crash(follower);
    write(&mut world, leader, 200);
    let last = copy_snapshot(&world, leader, follower);
    for node in 0..3 {
        world.cuts.insert((node, follower));
        world.cuts.insert((follower, node));
    }
    world.start(follower);
    advance(&mut world, SECOND);
    let status = world.status(follower);
    assert_eq!(status.applied.last, last, "the snapshot is installed without any help");
    assert_eq!(status.first, last.index.next(), "the log starts after the snapshot");
    world.cuts.clear();
    advance(&mut world, 5 * SECOND);
    world.check_converged();
}

#[test]
fn restart_truncates_suffix_that_conflicts_with_snapshot() {
    let mut world = cluster(3);
    let old = world.leader().expect("a leader");
    // The isolated leader appends entries that no other member has.
    for node in (0..3).filter(|node| *node != old) {
        world.cuts.insert((old, node));
        world.cuts.insert((node, old));
    }
    for value in 0..15 {
        world.submit(old, Some(value), 200 * MS);
    }
    advance(&mut world, 3 * SECOND);
    let stale = world.status(old).last;
    let new = world.leader().expect("a new leader");
    assert_ne!(new, old, "the others elect one");
    write(&mut world, new, 200);
    world.crash(old);
    let last = copy_snapshot(&world, new, old);
    assert!(stale.index < last.index && stale.term < last.term, "{stale} conflicts with {last}");
    world.cuts.clear();
    world.start(old);
    advance(&mut world, 5 * SECOND);
    assert_eq!(world.members[old].stopped, None, "a stale suffix is not divergence");
    world.check_converged();
}

#[test]
fn restarted_replica_is_unready_without_leader() {
    let mut world = cluster(3);
    write(&mut world, 0, 20);
    let leader = world.leader().expect("a leader");
    let follower = other_than(leader);
    world.crash(follower);
    world.start(follower);
    let why = world.status(follower).not_ready.expect("not ready yet");
    assert!(why.contains("no leader"), "{why}");
    advance(&mut world, 2 * SECOND);
    assert_eq!(world.status(follower).not_ready, None);
}

#[test]
fn unique_write_is_resent_after_leader_crash() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    write(&mut world, leader, 5);
    let (follower, before) = (other_than(leader), world.acked.len());
    world.crash(leader);
    // Odd values are sent as unique commands. The follower has not noticed the crash yet.
    world.submit(follower, Some(2_000_001), 30 * SECOND);
    advance(&mut world, 2 * SECOND);
    assert_eq!(world.acked.len(), before + 1, "long before its deadline: {:?}", world.stats);
    assert!(world.stats.get("forwarded-again") > 0, "{:?}", world.stats);
    world.start(leader);
    advance(&mut world, 5 * SECOND);
    world.check_converged();
}

#[test]
fn forwarded_write_hidden_by_snapshot_is_unknown() {
    let mut world = cluster(5);
    let dead = world.leader().expect("a leader");
    let follower = other_than(dead);
    world.crash(dead);
    world.submit(follower, Some(2_000_001), 60 * SECOND);
    world.cuts.extend((0..5).flat_map(|other| [(follower, other), (other, follower)]));
    advance(&mut world, 2 * SECOND);
    let leader = world.leader().expect("another leader");
    write(&mut world, leader, 200);
    world.cuts.clear();
    advance(&mut world, 5 * SECOND);
    assert!(world.stats.get("installed") > 0, "{:?}", world.stats);
    assert!(world.unknown.contains(&2_000_001), "the outcome is reported as unknown");
}

/// A transfer fails promptly if its target is down or another transfer is in progress.
#[test]
fn failed_leadership_transfer_is_reported() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let (down, third) = (other_than(leader), other_than(other_than(leader)));
    world.crash(down);
    world.call(leader, Call::Transfer { to: MemberId(down as u64 + 1) });
    assert_eq!(world.last_outcome, None);
    world.call(leader, Call::Transfer { to: MemberId(third as u64 + 1) });
    assert_eq!(world.last_outcome, Some(Outcome::NotCommitted(Refusal::Busy)), "one at a time");
    world.last_outcome = None;
    advance(&mut world, 400 * MS);
    assert_eq!(world.last_outcome, Some(Outcome::NotCommitted(Refusal::Busy)));
    assert_eq!(world.leader(), Some(leader), "the leader is unchanged");
}

#[test]
fn transfer_to_full_voter_is_rejected() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    let full = other_than(leader);
    world.members[full].log.set_full(true);
    write(&mut world, leader, 60);
    advance(&mut world, SECOND);
    assert!(world.status(full).no_space.is_some());
    let term = world.status(leader).hard.term;
    world.call(leader, Call::Transfer { to: MemberId(full as u64 + 1) });
    assert_eq!(world.last_outcome, Some(Outcome::NotCommitted(Refusal::DiskFull)));
    advance(&mut world, SECOND);
    assert_eq!((world.leader(), world.status(leader).hard.term), (Some(leader), term));
}

/// During a leadership transfer, writes at any member wait for the new leader.
#[test]
fn leadership_transfer_rejects_no_write() {
    let mut world = cluster(3);
    let leader = world.leader().expect("a leader");
    write(&mut world, leader, 5);
    let (target, before) = (other_than(leader), world.acked.len());
    world.call(leader, Call::Transfer { to: MemberId(target as u64 + 1) });
    for value in 3_000_000..3_000_030 {
        world.submit(usize::try_from(value % 3).expect("a member"), Some(value), SECOND);
        advance(&mut world, MS);
    }
    advance(&mut world, 20 * MS);
    assert_eq!(world.leader(), Some(target));
    assert!(world.rejected.is_empty(), "{:?}", world.rejected);
    assert_eq!(world.acked.len(), before + 30, "as soon as there is a leader: {:?}", world.stats);
}
