//! Two members that hold different states, while the third is down.

use crate::common::streams::said;
use crate::common::{Cluster, binary, disk};
use std::path::Path;

/// Starts n1 and n2, writes these values, and stops them again.
fn run_pair(trio: &mut Cluster, flags: &[&str], key: &str, values: &[&str]) {
    (0..2).for_each(|node| _ = trio.start(node, binary(), flags));
    (0..2).for_each(|node| trio.ready(node));
    for value in values {
        trio.must(&["kv", "put", key, value]);
    }
    (0..2).for_each(|node| trio.stop(node));
}

pub(crate) fn disputed(dir: &Path) -> Cluster {
    let mut trio = Cluster::of_three(dir, &[]);
    give_wrong_store(&mut trio, dir, &[]);
    (0..2).for_each(|node| _ = trio.start(node, binary(), &[]));
    trio
}

/// n1 gets a consistent store from another history of the same cluster, in which `account` has a wrong value. All nodes
/// are stopped afterwards.
pub(crate) fn give_wrong_store(trio: &mut Cluster, dir: &Path, flags: &[&str]) {
    trio.must(&["topic", "create", "orders", "--partitions", "3"]);
    said(trio, "create events");
    trio.must(&["kv", "put", "account", "right"]);
    trio.stop_all();
    let saved = |node: u16| dir.join(format!("saved-{node}"));
    (0..2).for_each(|node| disk::copy(trio.data(node), saved(node)).expect("copied"));
    run_pair(trio, flags, "account", &["wrong"]);
    let wrong = dir.join("wrong");
    disk::copy(trio.data(0).join("store"), &wrong).expect("copied");
    for node in 0..2 {
        disk::remove_dir_all(trio.data(node)).expect("removed");
        disk::copy(saved(node), trio.data(node)).expect("copied");
        disk::remove_file(trio.data(node).join("peers")).expect("removed");
    }
    run_pair(trio, flags, "other", &["1", "2", "3", "4", "5"]);
    disk::remove_dir_all(trio.data(0).join("store")).expect("removed");
    disk::copy(&wrong, trio.data(0).join("store")).expect("copied");
}
