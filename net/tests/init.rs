//! `holdfast init` lets a directory bootstrap once.

use crate::common::{Cluster, Testbed, binary, disk, done, holdfast, stderr, text, wait_not_ready};
use std::fs;
use std::process::Output;

fn init(trio: &Cluster, node: u16) -> Output {
    holdfast(&["init", "--config", text(&trio.data(node).with_extension("toml"))])
}

#[track_caller]
fn assert_rejected(output: &Output, why: &str) {
    assert_eq!(output.status.code(), Some(1), "{}", stderr(output));
    assert!(stderr(output).contains(why), "{}", stderr(output));
}

#[test]
fn marked_directories_bootstrap_only_once() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::over(dir.path());
    // The command can be repeated.
    for node in [0, 0, 1, 2] {
        done(&init(&trio, node));
    }
    // The mark outlasts a start at which the other members are missing.
    trio.start(0, binary(), &[]);
    wait_not_ready(trio.port, &["waiting for n2, n3"]);
    trio.stop(0);
    trio.start_all();
    trio.all_ready();
    trio.must(&["kv", "put", "colour", "blue"]);
    trio.stop_all();
    for node in 0..3 {
        assert!(disk::read(trio.data(node).join("bootstrap")).is_err(), "the mark is gone");
        assert_rejected(&init(&trio, node), "already belongs to a cluster");
    }

    // No volume is mounted.
    for node in 0..3 {
        let empty = trio.data(node).with_extension("empty");
        trio.start(node, binary(), &["--data-dir", text(&empty)]);
    }
    for node in 0..3 {
        wait_not_ready(trio.port + node, &["put its directory back", "holdfast init"]);
    }
    trio.stop_all();
    trio.start_all();
    trio.all_ready();
    assert_eq!(trio.must(&["kv", "get", "colour", "--linearizable"]).trim(), "blue");

    trio.stop(0);
    done(&holdfast(&["recover", text(&trio.data(0)), "--set-aside"]));
    assert_rejected(&init(&trio, 0), "holdfast cluster replace");
}

#[test]
fn nodes_that_were_started_too_early_can_still_be_marked() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::over(dir.path());
    trio.start_all();
    for node in 0..3 {
        wait_not_ready(trio.port + node, &["holdfast init"]);
        assert_rejected(&init(&trio, node), "stop the node");
        trio.stop(node);
        done(&init(&trio, node));
    }
    trio.start_all();
    trio.all_ready();
}

#[test]
fn a_restore_takes_precedence_over_the_mark() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut source = Cluster::of_three(&dir.path().join("source"), &[]);
    source.must(&["kv", "put", "colour", "blue"]);
    source.must(&["export", text(&image)]);
    source.stop_all();
    let mut trio = Cluster::over(dir.path());
    for node in 0..3 {
        done(&init(&trio, node));
        let config = trio.data(node).with_extension("toml");
        done(&holdfast(&["restore", text(&image), "--config", text(&config)]));
        assert_rejected(&init(&trio, node), "restore");
    }
    trio.start_all();
    trio.all_ready();
    assert_eq!(trio.must(&["kv", "get", "colour", "--linearizable"]).trim(), "blue");
}

#[test]
fn another_programs_directory_is_not_marked() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::over(dir.path());
    done(&init(&trio, 0));
    for file in ["bootstrap", "lock"] {
        disk::remove_file(trio.data(0).join(file)).expect("removed");
    }
    disk::write(trio.data(0).join("letter.txt"), "Dear Ann").expect("written");
    // The first attempt must leave nothing that makes the second succeed.
    for _ in 0..2 {
        assert_rejected(&init(&trio, 0), "letter.txt");
    }
}

#[test]
fn a_file_or_a_variable_does_not_bootstrap_and_a_node_with_data_still_starts() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.must(&["kv", "put", "colour", "blue"]);
    trio.stop_all();
    let start = |trio: &mut Cluster, node, more: &[&str]| {
        let mut program = binary();
        if node == 2 {
            program.env("HOLDFAST_CLUSTER_STATE", "New");
        }
        trio.start(node, program, more);
    };
    for node in 0..2 {
        let config = trio.data(node).with_extension("toml");
        let rest = fs::read_to_string(&config).expect("a file");
        fs::write(&config, format!("cluster_state = \"new\"\n{rest}")).expect("written");
        let checked = done(&holdfast(&["config", "check", "--config", text(&config)]));
        assert!(checked.contains("warning: ") && checked.contains("holdfast init"), "{checked}");
    }

    // No volume is mounted.
    for node in 0..3 {
        let empty = trio.data(node).with_extension("empty");
        start(&mut trio, node, &["--data-dir", text(&empty)]);
    }
    for node in 0..3 {
        wait_not_ready(trio.port + node, &["put its directory back", "holdfast init"]);
    }
    trio.stop_all();
    for node in 0..3 {
        start(&mut trio, node, &[]);
    }
    trio.all_ready();
    assert_eq!(trio.must(&["kv", "get", "colour", "--linearizable"]).trim(), "blue");
}
