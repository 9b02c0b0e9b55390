//! Replicas on the real log keep it within a multiple of their state, and release it when the disk fills.

use crate::common::retention::{BOUND, Cluster, MINIMUM, SECOND, SEGMENT, policy};

#[test]
fn the_padding_of_small_entries_counts() {
    let mut cluster = Cluster::new(1, 8192, policy(MINIMUM));
    assert!((0..400).all(|_| cluster.write(0, 1)));
    assert!(cluster.log_bytes(0) <= BOUND);
}

#[test]
fn restart_counts_existing_log_bytes() {
    let mut cluster = Cluster::new(1, 8192, policy(u64::MAX));
    assert!(cluster.rewrite(100) > 2 * BOUND);
    cluster.stop(0);
    cluster.policy = policy(MINIMUM);
    cluster.start(0);
    cluster.run_for(2 * SECOND);
    assert!(cluster.log_bytes(0) <= BOUND);
}

#[test]
fn fixed_kept_entries_stay_until_the_disk_fills() {
    let mut policy = policy(MINIMUM);
    policy.fixed_kept_entries = true;
    let mut cluster = Cluster::new(1, 8192, policy);
    cluster.rewrite(100);
    assert_eq!(cluster.status(0).unwrap().first.0, 1);
    let disk = &cluster.nodes[0].disk;
    disk.set_budget(Some(disk.used() + 4 * SEGMENT));
    cluster.rewrite(100);
    assert!(cluster.status(0).unwrap().first.0 > 100);
}

#[test]
fn a_disk_that_has_filled_with_log_becomes_writable_again() {
    let mut cluster = Cluster::new(1, 8192, policy(u64::MAX));
    let disk = &cluster.nodes[0].disk;
    disk.set_budget(Some(disk.used() + 10 * SEGMENT + SEGMENT / 2));
    assert!(!(0..200).all(|_| cluster.write(0, 10_000)));
    cluster.stop(0);
    cluster.policy = policy(32 * SEGMENT);
    cluster.start(0);
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.status(0).unwrap().no_space, None);
    cluster.rewrite(100);
}
