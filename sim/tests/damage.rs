//! Corruption of synced data. A member with a corrupt log starts and is repaired by its peers.
//! Until then it acknowledges only what it can verify.

use crate::common::damage::{SECOND, corrupt_entries, put, write};
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_log::inspect;
use holdfast_sim::profile::Setup;
use holdfast_sim::trace::Trace;
use holdfast_sim::world::World;
use holdfast_sim::world::script::Script;

/// A cluster in which `k0..k9` are acknowledged, applied everywhere and known to be durable.
fn cluster(seed: u64, names: &[&str]) -> Script {
    let setup = Setup { segment_bytes: 64 << 10, ..Setup::quiet(names.len()) };
    let mut script = World::scripted(seed, names, setup, Trace::default());
    script.start_all();
    script.run_until_serving().expect("a healthy cluster serves");
    for n in 0..10 {
        write(&mut script, 0, n);
    }
    script.run_for(2 * SECOND).expect("every property holds");
    script
}

fn three(seed: u64) -> Script {
    cluster(seed, &["anna", "bert", "cleo"])
}

/// Corrupts both copies of the newest segment's header on a stopped node. Recovery cannot place its
/// records, so the member is fenced.
fn corrupt_headers(script: &mut Script, node: usize) {
    assert!(!script.is_running(node));
    let newest = script.disk(node).files().into_keys().rfind(|path| path.starts_with("log/0"));
    let newest = newest.expect("a segment");
    for offset in [48, 4096 + 48] {
        script.flip(node, &newest, offset, 3).expect("there");
    }
}

fn follower(script: &Script) -> usize {
    (script.leader().expect("serving") + 1) % 3
}

#[test]
fn corrupt_member_is_repaired_and_converges() {
    let mut script = three(1);
    let node = follower(&script);
    script.crash(node, true);
    corrupt_entries(&mut script, node, &[4, 7]);
    script.start(node).expect("it starts despite the corruption");
    let status = script.status(node).expect("it runs");
    let damaged = status.damaged.expect("it says so");
    assert_eq!((damaged.first.0, damaged.last.0, damaged.count), (4, 7, 2));
    assert!(status.not_ready.expect("and is not ready").contains("2 corrupt log entries"));
    assert!(status.durable.index.0 < 4 && status.proved.index.0 > 7, "{:?}", status.durable);
    let repaired = script.run_until_true(
        |world| world.status(node).is_some_and(|s| s.damaged.is_none() && s.not_ready.is_none()),
        script.now() + 5 * SECOND,
    );
    assert_eq!(repaired, Ok(true));
    write(&mut script, node, 10);
    // The repair is durable, so the next startup finds no corruption.
    script.crash(node, true);
    script.start(node).expect("starts");
    assert_eq!(script.status(node).and_then(|s| s.damaged), None);
    script.settle().expect("every acknowledged write is there");
}

#[test]
fn corrupt_majority_recovers_from_intact_copies() {
    let mut script = three(2);
    for node in 0..3 {
        script.crash(node, true);
    }
    corrupt_entries(&mut script, 0, &[3, 5, 9]);
    corrupt_entries(&mut script, 1, &[4, 6]);
    corrupt_entries(&mut script, 2, &[2, 7, 8]);
    script.start_all();
    script.run_until_serving().expect("no entry is lost everywhere");
    assert!((0..3).all(|node| script.status(node).is_some_and(|s| s.damaged.is_none())));
    write(&mut script, 1, 10);
    script.settle().expect("every acknowledged write is there");
}

#[test]
fn fenced_member_repairs_peers_but_joins_no_quorum() {
    let mut script = three(3);
    let leader = script.leader().expect("serving");
    let (fenced, other) = ((leader + 1) % 3, (leader + 2) % 3);
    for node in 0..3 {
        script.crash(node, true);
    }
    corrupt_headers(&mut script, fenced);
    // Only the fenced member has an intact copy of this entry.
    corrupt_entries(&mut script, leader, &[5]);
    corrupt_entries(&mut script, other, &[5]);
    let before = script.image(fenced);
    script.start_all();
    script.run_until_serving().expect("the fenced member repairs the others");
    let status = script.status(fenced).expect("it runs");
    assert!(status.fenced.is_some() && status.not_ready.expect("not ready").contains("fenced"));
    assert_eq!(status.role, RoleKind::Follower);
    write(&mut script, leader, 10);
    script.run_for(2 * SECOND).expect("every property holds");
    // A fenced member does not count, so there is no quorum without the third node.
    script.crash(other, true);
    let lost = script.propose(leader, &put(11)).expect("every property holds");
    assert!(!matches!(lost, Some(Outcome::Committed { .. })), "{lost:?}");
    let barrier = script.ask(fenced, Call::Barrier, SECOND).expect("every property holds");
    assert!(!matches!(barrier, Some(Outcome::Ready { .. })), "{barrier:?}");
    script.crash(fenced, true);
    assert!(script.image(fenced) == before, "not a byte of it has changed");
    script.start(fenced).expect("it comes back");
    assert!(script.status(fenced).is_some_and(|s| s.fenced.is_some()));
    script.settle().expect("every acknowledged write is there");
}

#[test]
fn corrupt_single_node_fails_to_start_with_a_remedy() {
    for in_headers in [false, true] {
        let mut script = cluster(4, &["anna"]);
        script.crash(0, true);
        if in_headers {
            corrupt_headers(&mut script, 0);
        } else {
            corrupt_entries(&mut script, 0, &[4]);
        }
        script.start(0).expect("it refuses, and that is no violation");
        assert!(!script.is_running(0));
        let why = script.refused(0).expect("it says why");
        assert!(why.contains("Put the data directory back from a copy"), "{why}");
    }
}

#[test]
fn corruption_that_was_not_injected_is_a_violation() {
    let mut script = three(5);
    let node = follower(&script);
    script.crash(node, true);
    let records = inspect::records(&script.disk(node)).expect("a log").map(Result::unwrap);
    let entry = records.filter(|r| r.kind == "entry").last().expect("an entry");
    // Bypass the world, as a bug in the log would.
    script.disk(node).flip_bit(&entry.file, entry.offset + 40, 3).expect("there");
    let seen = script.start(node).expect_err("no corruption was injected");
    assert_eq!(seen.property, "undamaged", "{seen}");
}
