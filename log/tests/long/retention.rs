//! The size of the log over long runs of replicas.

use crate::common::retention::{BOUND, Cluster, MINIMUM, SECOND, SEGMENT, policy};
use std::assert_matches;

#[test]
fn log_stays_bounded_with_a_follower_down() {
    let mut cluster = Cluster::new(3, 8192, policy(MINIMUM));
    let usual = cluster.rewrite(100);
    assert!(usual <= BOUND);
    assert!(cluster.nodes.iter().all(|node| node.snapshots > 2 && node.installs == 0));
    let down = (cluster.leader() + 1) % 3;
    cluster.stop(down);
    let peak = cluster.rewrite(100);
    assert!(peak > usual && peak <= BOUND + 2 * MINIMUM, "the leader waits at first: {peak}");
    cluster.run_for(6 * SECOND);
    cluster.rewrite(20);
    assert!(cluster.rewrite(100) <= BOUND);
    cluster.start(down);
    cluster.run_for(10 * SECOND);
    let applied = |node| cluster.status(node).unwrap().applied.last;
    assert_eq!((applied(down), cluster.nodes[down].installs), (applied(cluster.leader()), 1));
}

#[test]
fn snapshot_interval_grows_with_state_unless_fixed() {
    let snapshots = [(false, u64::MAX), (true, u64::MAX), (false, 50)].map(|(is_fixed, max)| {
        let mut policy = policy(MINIMUM);
        (policy.fixed_snapshot_entries, policy.max_log_entries) = (is_fixed, max);
        let mut cluster = Cluster::new(1, 10, policy);
        assert!((0..50).all(|key| cluster.write(key, 20_000)));
        let before = cluster.nodes[0].snapshots;
        // The state has 1 MB, and these entries take 1.2 MB.
        assert!((0..300).all(|_| cluster.write(0, 1)));
        assert!(cluster.log_bytes(0) <= 2_000_000 + 5 * SEGMENT);
        cluster.nodes[0].snapshots - before
    });
    assert_matches!(snapshots, [1..=3, 29..=31, 5..=7]);
}

#[test]
fn small_disk_rejects_no_write() {
    let mut cluster = Cluster::new(3, 8192, policy(16 * SEGMENT));
    cluster.nodes.iter().for_each(|node| node.disk.set_budget(Some(7 * SEGMENT)));
    cluster.rewrite(200);
}
