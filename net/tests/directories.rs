//! Every group's directory passes the same checks, and one table names its files.

use crate::common::streams::{call, said};
use crate::common::{Cluster, Testbed, binary, disk, done, eventually, holdfast, text};
use holdfast_log::home::SET_ASIDE_PREFIX;
use holdfast_log::layout::FILES;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The content of every file at or below a path.
fn files(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    match disk::is_dir(path) {
        true => disk::list(path)
            .expect("the disk works")
            .iter()
            .flat_map(|entry| files(entry))
            .collect(),
        false => [(path.to_owned(), disk::read(path).expect("the disk works"))].into(),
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
    disk::remove_dir_all(group.join("log")).expect("the disk works");
    disk::remove_file(group.join("identity")).expect("the disk works");
}

fn replace_store_with_folder(group: &Path) {
    disk::remove_file(group.join("store/meta.redb")).expect("the disk works");
    disk::create_dir(group.join("store/meta.redb")).expect("the disk works");
}

fn replace_folder_with_file(group: &Path) {
    disk::remove_dir_all(group.join("snap")).expect("the disk works");
    disk::write(group.join("snap"), "text").expect("the disk works");
}

fn copy_store_of_metadata(group: &Path) {
    let data = group.ancestors().nth(2).expect("a data directory");
    disk::remove_dir_all(group.join("store")).expect("the disk works");
    disk::copy(data.join("store"), group.join("store")).expect("the disk works");
}

#[test]
fn a_rejected_start_of_the_streams_changes_nothing() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = with_a_stream(dir.path());
    trio.stop(2);
    let group = trio.data(2).join("groups/1000");
    let intact = dir.path().join("intact");
    disk::copy(&group, &intact).expect("the disk works");
    for (damage, cause) in [
        (lose_log as fn(&Path), "that log was lost"),
        (replace_store_with_folder, "`store/meta.redb` is a directory"),
        (replace_folder_with_file, "`snap` is not a directory"),
        (copy_store_of_metadata, "and group 0, not to"),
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
        disk::remove_dir_all(&group).expect("the disk works");
        disk::copy(&intact, &group).expect("the disk works");
    }
}

/// Checks a data directory, its groups and the folders that were set aside.
fn assert_every_file_has_a_row(dir: &Path) {
    for path in disk::list(dir).expect("the disk works") {
        let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
        if name.starts_with(SET_ASIDE_PREFIX) {
            assert_every_file_has_a_row(&path);
            continue;
        }
        assert!(FILES.iter().any(|(known, _)| *known == name), "{}", path.display());
        if name == "groups" {
            disk::list(&path)
                .expect("the disk works")
                .iter()
                .for_each(|group| assert_every_file_has_a_row(group));
        }
    }
}

#[test]
fn every_file_has_a_row_after_a_run_a_restore_and_a_recovery() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = with_a_stream(dir.path());
    trio.must(&["topic", "create", "orders"]);
    trio.must(&["cluster", "rules", "--lease-reads", "100ms"]);
    trio.must(&["export", text(&image)]);
    trio.stop_all();
    for node in 0..3 {
        let config = trio.data(node).with_extension("toml");
        done(&holdfast(&["restore", text(&image), "--config", text(&config)]));
        assert_every_file_has_a_row(&trio.data(node));
    }
    trio.start_all();
    trio.must(&["health", "--wait"]);
    trio.stop_all();
    done(&holdfast(&["recover", text(&trio.data(0)), "--others-are-lost"]));
    assert_every_file_has_a_row(&trio.data(0));
    trio.start(0, binary(), &[]);
    trio.ready(0);
    trio.stop(0);
    (0..3).for_each(|node| assert_every_file_has_a_row(&trio.data(node)));
}

#[test]
fn the_files_that_a_recovery_has_set_aside_can_be_exported() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = with_a_stream(dir.path());
    trio.stop_all();
    done(&holdfast(&["recover", text(&trio.data(0)), "--others-are-lost"]));
    let old = trio.data(0).join("before-recovery-1");
    done(&holdfast(&["export", text(&dir.path().join("image")), "--data-dir", text(&old)]));
}
