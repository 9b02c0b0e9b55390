//! Log corruption, fencing and repair in an in-memory cluster of replicas.

use crate::common::corruption_cases::{cluster, start_all, stop_all};
use crate::world::{SECOND, World, advance, config, write};
use holdfast_consensus::fault::{LogFault, StopReason};
use holdfast_consensus::job::ReplicaInput;
use holdfast_consensus::replica::Replica;
use holdfast_consensus::traits::{LogStore, SnapshotSink, SnapshotStore};
use holdfast_consensus::types::{Index, LogId, MemberId, SnapshotMeta};

/// Two members have corrupt entries at different indexes, and the third has a short log. No leader
/// can be elected until the two have repaired each other.
#[test]
fn members_repair_each_other_without_leader() {
    for known in [true, false] {
        without_a_leader(known);
    }
}

fn without_a_leader(known: bool) {
    let mut world = cluster(3, 3, 1_000);
    let short = (0..3).find(|n| world.leader() != Some(*n)).expect("a follower");
    write(&mut world, 0, 6);
    world.crash(short);
    let others: Vec<usize> = (0..3).filter(|n| *n != short).collect();
    write(&mut world, others[0], 10);
    stop_all(&mut world);
    for (n, node) in others.iter().enumerate() {
        for index in 10..14u64 {
            assert!(world.members[*node].log.damage(Index(index + 4 * n as u64), known));
        }
    }
    let acked = world.acked.len();
    start_all(&mut world);
    advance(&mut world, 5 * SECOND);
    assert!(world.leader().is_some(), "a leader is elected");
    write(&mut world, short, 5);
    assert_eq!(world.acked.len(), acked + 5);
    world.check_converged();
    for node in 0..3 {
        assert_eq!(world.status(node).damaged, None);
    }
}

#[test]
fn corrupt_follower_is_repaired_while_cluster_runs() {
    for known in [true, false] {
        let mut world = cluster(5, 3, 1_000);
        write(&mut world, 0, 20);
        let leader = world.leader().expect("a leader");
        let corrupt = (leader + 1) % 3;
        world.crash(corrupt);
        assert!(world.members[corrupt].log.damage(Index(9), known));
        assert!(world.members[corrupt].log.damage(Index(12), known));
        world.start(corrupt);
        let status = world.status(corrupt);
        assert_eq!(status.damaged.as_ref().map(|d| d.count), Some(2));
        assert!(status.not_ready.is_some_and(|why| why.contains("corrupt")));
        assert!(status.durable.index < Index(9) && status.proved.index > Index(12));
        advance(&mut world, 3 * SECOND);
        assert_eq!(world.status(corrupt).damaged, None, "known {known}");
        write(&mut world, corrupt, 5);
        world.check_converged();
        world.crash(corrupt);
        world.start(corrupt);
        assert_eq!(world.status(corrupt).damaged, None, "the repair is durable");
    }
}

#[test]
fn compacted_corrupt_entry_is_repaired_by_snapshot() {
    let mut world = cluster(7, 3, 5);
    write(&mut world, 0, 20);
    let leader = world.leader().expect("a leader");
    let corrupt = (leader + 1) % 3;
    world.crash(corrupt);
    assert!(world.members[corrupt].log.damage(Index(9), true));
    world.cuts.extend((0..3).flat_map(|n| [(n, corrupt), (corrupt, n)]));
    world.start(corrupt);
    write(&mut world, leader, 150);
    assert!(world.status(leader).first > Index(20), "the leader has compacted");
    world.cuts.clear();
    advance(&mut world, 8 * SECOND);
    assert_eq!(world.status(corrupt).damaged, None);
    assert!(world.status(corrupt).first > Index(9));
    world.check_converged();
}

/// A running leader finds corruption when it reads old entries for a follower.
#[test]
fn leader_that_reads_corruption_is_repaired() {
    let mut config = config(MemberId(1));
    config.kept_entries = 1_000;
    config.core.cache_bytes = 1;
    let mut world = World::new(9, 3, config);
    world.run_until(2 * SECOND);
    let leader = world.leader().expect("a leader");
    let lagging = (leader + 1) % 3;
    world.crash(lagging);
    write(&mut world, leader, 30);
    assert!(world.members[leader].log.damage(Index(15), true));
    world.start(lagging);
    advance(&mut world, 8 * SECOND);
    assert!(world.stats.get("damage-met-by-a-read") > 0, "{:?}", world.stats);
    assert_eq!(world.status(leader).damaged, None);
    write(&mut world, lagging, 5);
    world.check_converged();
}

/// Corruption that a scrub reports is repaired too. Known corruption is not reported again, and
/// does not hide new corruption in the same range.
#[test]
fn scrubbed_corruption_is_reported_once_and_repaired() {
    let mut config = config(MemberId(1));
    config.kept_entries = 1_000;
    config.core.cache_bytes = 1;
    let mut world = World::new(15, 3, config);
    world.run_until(2 * SECOND);
    let leader = world.leader().expect("a leader");
    write(&mut world, leader, 30);
    advance(&mut world, SECOND);
    let corrupt = (leader + 1) % 3;
    let fault = |first: u64, last: u64| {
        let (first, last) = (Index(first), Index(last));
        ReplicaInput::Damaged(LogFault::Damaged { first, last, detail: String::new() })
    };
    for index in [9, 10] {
        assert!(world.members[corrupt].log.damage(Index(index), true));
    }
    let unrelated = LogFault::Compacted { first: Index(3) };
    world.step(corrupt, ReplicaInput::Damaged(unrelated));
    assert_eq!(world.status(corrupt).damaged, None);
    for (first, last, count, reports) in [(9, 9, 1, 1), (9, 9, 1, 1), (9, 10, 2, 2), (9, 10, 2, 2)]
    {
        world.step(corrupt, fault(first, last));
        assert_eq!(world.status(corrupt).damaged.map(|d| d.count), Some(count));
        assert_eq!(world.stats.get("damage-met-by-a-read"), reports);
    }
    advance(&mut world, 5 * SECOND);
    assert_eq!(world.status(corrupt).damaged, None);
    write(&mut world, corrupt, 5);
    world.check_converged();
}

/// After a transient read error, the member must not treat the intact entry as corrupt forever.
#[test]
fn transient_read_error_clears() {
    let mut world = cluster(17, 3, 1_000);
    write(&mut world, 0, 30);
    advance(&mut world, SECOND);
    let leader = world.leader().expect("a leader");
    let mistaken = (leader + 1) % 3;
    let (first, last) = (Index(9), Index(9));
    let fault = LogFault::Damaged { first, last, detail: "read: an error".into() };
    world.step(mistaken, ReplicaInput::Damaged(fault));
    assert!(world.status(mistaken).damaged.is_some());
    advance(&mut world, 3 * SECOND);
    assert_eq!(world.status(mistaken).damaged, None);
    write(&mut world, mistaken, 5);
    world.check_converged();
}

#[test]
fn fenced_member_only_serves_repairs() {
    let mut world = cluster(11, 3, 1_000);
    write(&mut world, 0, 20);
    let (corrupt, fenced, third) = (0, 1, 2);
    stop_all(&mut world);
    assert!(world.members[corrupt].log.damage(Index(9), true));
    world.members[fenced].log.hold("its hard state cannot be proved");
    world.start(corrupt);
    world.start(fenced);
    let before = world.status(fenced);
    advance(&mut world, 5 * SECOND);
    assert_eq!(world.status(corrupt).damaged, None, "a fenced member serves repairs");
    assert_eq!(world.leader(), None, "a fenced member does not vote");
    assert!(world.status(fenced).not_ready.is_some_and(|why| why.contains("fenced")));
    world.start(third);
    advance(&mut world, 5 * SECOND);
    assert!(world.leader().is_some());
    write(&mut world, third, 5);
    let after = world.status(fenced);
    assert_eq!(
        (after.last, after.hard, after.applied),
        (before.last, before.hard, before.applied),
        "the fenced member's state is unchanged"
    );
    assert!(world.status(third).last > after.last);
}

#[test]
fn sole_voter_rejects_corrupt_log() {
    for fenced in [false, true] {
        let mut world = cluster(13, 1, 1_000);
        write(&mut world, 0, 10);
        world.crash(0);
        let member = &world.members[0];
        if fenced {
            member.log.hold("its hard state cannot be proved");
        } else {
            assert!(member.log.damage(Index(5), true));
        }
        let (mut log, mut machine) = (member.log.open(), member.machine.open());
        let config = config(MemberId(1));
        let opened = Replica::open(config, 1, &mut log, &mut machine, world.now);
        assert!(
            matches!(opened, Err(StopReason::NeedsOperator(why)) if why.message.contains("copy"))
        );
    }
}

/// Entries that a published snapshot covers need no repair.
#[test]
fn sole_voter_starts_if_snapshot_covers_corruption() {
    let mut world = cluster(13, 1, 1_000);
    write(&mut world, 0, 10);
    world.crash(0);
    let member = &world.members[0];
    assert!(member.log.damage(Index(5), true));
    let (mut log, mut machine) = (member.log.open(), member.machine.open());
    let found = log.recovered();
    let (at, voters) = found.memberships.last().expect("a configuration").clone();
    let last =
        LogId { term: found.term_at(Index(8)).expect("the entry is in the log"), index: Index(8) };
    let meta =
        SnapshotMeta { last, membership: voters, membership_index: at, ..Default::default() };
    let snapshots = log.snapshots();
    let mut writer = snapshots.create(&meta).expect("a file");
    writer.put_chunk(0, b"state").expect("room");
    snapshots.publish(writer).expect("a whole snapshot");
    let replica = Replica::open(config(MemberId(1)), 1, &mut log, &mut machine, world.now);
    let replica = replica.map_err(|why| why.to_string()).expect("it starts");
    assert_eq!((replica.core().first(), replica.core().corrupt_entries()), (Index(9), &[][..]));
}
