//! Slow disks and links delay a majority, but do not stop it.

use crate::common::replica_cases::cluster;
use crate::world::{Faults, MS, SECOND, World, advance, config, members_of, write};
use holdfast_consensus::change::ChangeRefusal;
use holdfast_consensus::core::Core;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::types::{Body, MemberId, Micros};

const ELECTION_MAX: Micros = 300 * MS;

fn core(world: &World, node: usize) -> &Core {
    world.replica(node).expect("it runs").core()
}

/// Only progress depends on time (dissertation 3.9).
#[test]
fn slow_links_elect_one_leader_and_the_timeouts_shrink_again() {
    let mut world = World::new(1, 3, config(MemberId(1)));
    // A round trip takes longer than the longest configured election timeout.
    world.faults.latency = 200 * MS;
    advance(&mut world, 7 * SECOND);
    let leader = world.leader().expect("there is a leader");
    let elected = world.stats.get("elected");
    advance(&mut world, 120 * SECOND);
    write(&mut world, 0, 10);
    advance(&mut world, 10 * SECOND);
    assert_eq!((world.stats.get("elected"), world.acked.len()), (elected, 10));
    let has_grown = timeouts(&world).map(|timeout| timeout > ELECTION_MAX);
    assert_eq!(has_grown, [0, 1, 2].map(|node| node == leader), "only it times the round trips");
    assert_eq!(core(&world, leader).slow_links().len(), 2);
    world.faults.latency = 0;
    advance(&mut world, SECOND);
    assert_eq!(timeouts(&world), [ELECTION_MAX; 3]);
    assert_eq!(core(&world, leader).slow_links(), []);
    world.check_converged();
}

fn timeouts(world: &World) -> [Micros; 3] {
    [0, 1, 2].map(|node| core(world, node).election_timeout())
}

/// Three members whose last writes each needed a sync of 400 ms, and their leader.
fn after_slow_writes() -> (World, usize) {
    let mut world = cluster(3);
    let leader = world.leader().expect("there is a leader");
    world.faults.slow_log = 400 * MS;
    for value in 0..5 {
        world.submit(leader, Some(value), 20 * SECOND);
        advance(&mut world, SECOND);
    }
    world.faults.slow_log = 0;
    (world, leader)
}

#[test]
fn timeouts_follow_the_commits() {
    let (mut world, leader) = after_slow_writes();
    let slow = timeouts(&world);
    assert!(slow.iter().all(|it| (1_500 * MS..1_800 * MS).contains(it)), "{slow:?}");
    world.submit(leader, Some(5), SECOND);
    advance(&mut world, ELECTION_MAX);
    assert_eq!(timeouts(&world), [ELECTION_MAX; 3]);
}

#[test]
fn idle_cluster_restores_its_timeouts() {
    let (mut world, _) = after_slow_writes();
    advance(&mut world, 5 * SECOND);
    assert_eq!(timeouts(&world), [ELECTION_MAX; 3]);
}

fn carries_a_command(message: &Message) -> bool {
    let Message::Append { entries, .. } = message else { return false };
    entries.iter().any(|entry| matches!(entry.body, Body::Command(_)))
}

#[test]
fn successor_knows_a_handover_from_a_resignation() {
    let mut world = cluster(3);
    let first = world.leader().expect("there is a leader");
    let second = (first + 1) % 3;
    let third = (first + 2) % 3;
    world.call(first, Call::Transfer { to: world.members[second].id });
    advance(&mut world, SECOND);
    assert_eq!(world.leader(), Some(second));
    for node in [second, third] {
        assert_eq!(core(&world, node).handed_over_by(), Some(world.members[first].id));
    }
    // A leader resigns if its entries do not arrive.
    world.intercept = Some(carries_a_command);
    world.submit(second, Some(1), SECOND);
    advance(&mut world, 4 * SECOND);
    let successor = world.leader().expect("there is a leader");
    assert_ne!(successor, second);
    assert_eq!(core(&world, successor).handed_over_by(), None);
}

#[test]
fn partition_does_not_lengthen_the_timeouts() {
    let mut world = cluster(3);
    world.cuts.extend((0..3).flat_map(|from| (0..3).map(move |to| (from, to))));
    advance(&mut world, 60 * SECOND);
    world.cuts.clear();
    advance(&mut world, ELECTION_MAX);
    assert!(world.leader().is_some());
    assert!((0..3).all(|node| core(&world, node).election_timeout() == ELECTION_MAX));
}

#[test]
fn leader_stays_if_all_disks_are_slow() {
    let mut world = cluster(3);
    let leader = world.leader().expect("there is a leader");
    let elected = world.stats.get("elected");
    world.faults.slow_log = 2_500 * MS;
    for value in 0..60 {
        world.submit(usize::from(value % 3 == 0), Some(value), 20 * SECOND);
        advance(&mut world, 700 * MS);
    }
    let members = core(&world, leader).keeping_up(world.now);
    assert_eq!(members.len(), 3, "they are as fast as the quorum");
    assert!(core(&world, leader).slow_disk() >= Some(2_500 * MS));
    advance(&mut world, 20 * SECOND);
    assert_eq!((world.stats.get("elected"), world.acked.len()), (elected, 60));
    world.faults.slow_log = 0;
    write(&mut world, leader, 1);
    assert_eq!(core(&world, leader).slow_disk(), None);
}

/// Three members, of which the third answers heartbeats but gets no entries.
fn with_lagging_follower() -> (World, usize, usize) {
    let mut world = cluster(3);
    let leader = world.leader().expect("there is a leader");
    let lagging = (leader + 1) % 3;
    world.intercept =
        Some(|it| matches!(it, Message::Append { entries, .. } if !entries.is_empty()));
    world.submit(leader, Some(1), SECOND);
    advance_without(&mut world, lagging, SECOND);
    assert_eq!(world.acked, [1]);
    (world, leader, lagging)
}

/// Lets time pass, and delivers the intercepted messages that are not for this member.
fn advance_without(world: &mut World, lagging: usize, time: Micros) {
    for _ in 0..time / MS {
        advance(world, MS);
        for (from, to, message) in std::mem::take(&mut world.intercepted) {
            if to != lagging {
                world.deliver(from, to, message);
            }
        }
    }
}

#[test]
fn transfer_to_a_lagging_member_blocks_no_write() {
    let (mut world, leader, lagging) = with_lagging_follower();
    let transfer = world.call(leader, Call::Transfer { to: world.members[lagging].id });
    world.submit(leader, Some(2), SECOND);
    advance_without(&mut world, lagging, 20 * MS);
    assert_eq!(world.acked, [1, 2]);
    advance_without(&mut world, lagging, 2 * ELECTION_MAX);
    assert_eq!(world.outcomes[&transfer], Outcome::NotCommitted(Refusal::Busy));
    assert_eq!(world.leader(), Some(leader));
}

#[test]
fn change_that_needs_a_lagging_member_is_rejected() {
    let (world, leader, lagging) = with_lagging_follower();
    let healthy = 3 - leader - lagging;
    let check = |stays: usize| {
        let mut voters = [leader, stays].map(|node| world.members[node].id.0);
        voters.sort_unstable();
        core(&world, leader).check_change(&members_of(&voters, &[]))
    };
    let silent = vec![format!("n{}", lagging + 1)];
    assert_eq!(check(lagging), Err(ChangeRefusal::NoMajority { silent }));
    assert_eq!(check(healthy), Ok(()));
}

#[test]
fn repeated_request_for_a_read_index_does_not_count_against_the_limit() {
    let mut config = config(MemberId(1));
    config.core.reads = 1;
    let mut world = World::new(1, 5, config);
    world.faults.latency = 300 * MS;
    advance(&mut world, 30 * SECOND);
    let follower = (world.leader().expect("there is a leader") + 1) % 5;
    world.submit(follower, None, 10 * SECOND);
    advance(&mut world, 2 * SECOND);
    assert_eq!(world.stats.get("barrier"), 1, "{:?}", world.last_outcome);
}

#[test]
fn declined_offer_blocks_no_writes_once_the_stall_has_ended() {
    let mut world = cluster(3);
    let leader = world.leader().expect("there is a leader");
    // Slow commits give a transfer more than three seconds.
    world.faults.slow_log = 1_500 * MS;
    for value in 0..4 {
        world.submit(leader, Some(value), 20 * SECOND);
        advance(&mut world, 5 * SECOND);
    }
    world.faults.slow_apply = 2_500 * MS;
    let committed = core(&world, leader).commit();
    world.submit(leader, Some(4), 20 * SECOND);
    while core(&world, leader).commit() == committed {
        advance(&mut world, 10 * MS);
    }
    // By then every member has begun to apply the entry.
    advance(&mut world, 20 * MS);
    world.faults = Faults::default();
    advance(&mut world, 2_700 * MS);
    assert_eq!(world.stats.get("transfer-expired"), 1, "{:?}", world.stats);
    world.submit(leader, Some(5), 20 * SECOND);
    advance(&mut world, 50 * MS);
    assert_eq!((world.leader(), world.acked.len()), (Some(leader), 6));
}
