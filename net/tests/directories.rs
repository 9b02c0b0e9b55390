//! Every group's directory passes the same checks.

use crate::common::streams::{call, said};
use crate::common::{Cluster, Testbed, disk, eventually};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The content of every file at or below a path.
fn files(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    match disk::is_dir(path) {
        true => disk::list(path).unwrap().iter().flat_map(|entry| files(entry)).collect(),
        false => [(path.to_owned(), disk::read(path).unwrap())].into(),
    }
}

fn with_a_stream(dir: &Path) -> Cluster {
    let trio = Cluster::of_three(dir, &[]);
    said(&trio, "create orders");
    said(&trio, "append orders a");
    trio.must(&["health", "--wait"]);
    trio
}

fn lose_log(group: &Path) {
    disk::remove_dir_all(group.join("log")).unwrap();
    disk::remove_file(group.join("identity")).unwrap();
}

fn replace_store_with_folder(group: &Path) {
    disk::remove_file(group.join("store/meta.redb")).unwrap();
    disk::create_dir(group.join("store/meta.redb")).unwrap();
}

fn replace_folder_with_file(group: &Path) {
    disk::remove_dir_all(group.join("snap")).unwrap();
    disk::write(group.join("snap"), "text").unwrap();
}

fn copy_store_of_metadata(group: &Path) {
    let data = group.ancestors().nth(2).unwrap();
    disk::remove_dir_all(group.join("store")).unwrap();
    disk::copy(data.join("store"), group.join("store")).unwrap();
}

#[test]
fn a_rejected_start_of_the_streams_changes_nothing() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = with_a_stream(dir.path());
    trio.stop(2);
    let group = trio.data(2).join("groups/1000");
    let intact = dir.path().join("intact");
    disk::copy(&group, &intact).unwrap();
    for (damage, cause) in [
        (lose_log as fn(&Path), "that log was lost"),
        (replace_store_with_folder, "`store/meta.redb` is a directory"),
        (replace_folder_with_file, "`snap` is not a directory"),
        (copy_store_of_metadata, "group"),
    ] {
        damage(&group);
        let before = files(&group);
        trio.serve(2, &[]);
        trio.ready(2);
        eventually(cause, || {
            let (_, body) = call(trio.port + 2, "GET", "/orders?level=local", &Value::Null);
            let message = body.to_string();
            (message.contains(cause) && message.contains("groups/1000")).then_some(())
        });
        trio.stop(2);
        assert!(files(&group) == before, "{cause}");
        disk::remove_dir_all(&group).unwrap();
        disk::copy(&intact, &group).unwrap();
    }
}
