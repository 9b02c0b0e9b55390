//! The old copy of a partition goes only if its owner has every byte. The tests play a broker that makes mistakes.

use crate::common::status::last_words;
use crate::common::{
    Cluster, Testbed, disk, done, eventually, holdfast, http, parse_json, sleep, stderr, stdout,
    text, wait_for_owner,
};
use crate::recovery::{copy_on, create_on, next_step, records, restore, run};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Three nodes, of which the first has `orders/0` with the records `abcd`.
fn orders(dir: &Path) -> (Cluster, PathBuf) {
    let trio = Cluster::of_three(dir, &[]);
    let old = create_on(&trio, 0, "orders");
    write(&old, "records", "abcd");
    (trio, old)
}

fn write(copy: &Path, name: &str, content: &str) {
    disk::write(copy.join(name), content).expect("the disk works");
}

/// A move in progress.
struct Move {
    to: u16,
    number: Value,
    target: PathBuf,
}

impl Move {
    fn start(trio: &Cluster, to: u16, records: &str) -> Self {
        let path = format!("/v1/partitions/orders/0/move?to={}&timeout_ms=300", Cluster::name(to));
        assert_eq!(trio.call(to, "POST", &path, &Value::Null).0, 202);
        Self::running(trio, to, records)
    }

    fn running(trio: &Cluster, to: u16, records: &str) -> Self {
        let (target, row) = eventually("the target", || {
            copy_on(trio, to, "orders").filter(|(_, row)| !row["moving"].is_null())
        });
        write(&target, "records", records);
        Self { to, number: row["moving"]["move"].clone(), target }
    }

    fn try_complete(&self, trio: &Cluster, length: u64) -> (u16, Value) {
        let path = format!("/v1/partitions/orders/0/complete?move={}&length={length}", self.number);
        let (status, body) = http(trio.port + self.to, "POST", &path, b"");
        (status, parse_json(&body))
    }

    fn complete(self, trio: &Cluster) -> PathBuf {
        let (status, body) = self.try_complete(trio, 4);
        assert_eq!(status, 200, "{body}");
        self.target
    }
}

fn until_retired(copy: &Path) {
    eventually("the copy goes to the trash", || (!disk::exists(copy)).then_some(()));
}

/// Waits for an alarm about this copy, and checks that it is in place.
fn until_alarm(trio: &Cluster, copy: &Path, words: &str) {
    let name = copy.file_name().and_then(|name| name.to_str()).expect("it has a name");
    eventually(words, || {
        let health = stdout(&run(trio, "health"));
        let alarm = health.lines().find(|line| line.starts_with("alarm"))?;
        [name, "(orders/0@", words].iter().all(|it| alarm.contains(it)).then_some(())
    });
    assert!(disk::exists(copy.join("records")));
}

#[test]
fn a_completion_is_rejected_until_all_records_are_known_to_have_arrived() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (mut trio, old) = orders(dir.path());
    let moving = Move::start(&trio, 1, "ab");
    let (status, body) = moving.try_complete(&trio, 4);
    assert_eq!(status, 409, "{body}");
    assert!(body.to_string().contains("only up to offset 2"), "{body}");

    write(&moving.target, "records", "abcd");
    trio.kill(0);
    eventually("a silent source holds the move back", || {
        let (status, body) = moving.try_complete(&trio, 4);
        assert_eq!(status, 503, "{body}");
        body.to_string().contains("n1 does not respond").then_some(())
    });
    trio.serve(0, &[]);
    eventually("the completion", || (moving.try_complete(&trio, 4).0 == 200).then_some(()));
    assert_eq!(moving.try_complete(&trio, 4).0, 200);
    assert_eq!(moving.try_complete(&trio, 2).0, 409, "that is no repeat");
    until_retired(&old);
}

#[test]
fn a_copy_with_other_records_stays_through_further_moves_and_can_be_served_again() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (trio, old) = orders(dir.path());
    let second = Move::start(&trio, 1, "abab").complete(&trio);
    until_alarm(&trio, &old, "n2 has other bytes in the file \"records\", first at offset 2");
    Move::start(&trio, 2, "ababef").complete(&trio);
    until_retired(&second);
    until_alarm(&trio, &old, "n3 has other bytes");
    assert!(next_step(&trio, "archive").contains("--use TOPIC/PARTITION=n1 --accept-loss"));
    done(&run(&trio, "partition repair --use orders/0=n1 --accept-loss --yes"));
    assert_eq!(records(&trio, 0, "orders"), b"abcd");
}

#[test]
fn a_copy_returns_from_the_trash_if_its_owner_loses_the_records() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (trio, old) = orders(dir.path());
    let new = Move::start(&trio, 1, "abcd").complete(&trio);
    until_retired(&old);
    write(&new, "records", "");
    until_alarm(&trio, &old, "only up to offset 0");
}

#[test]
fn the_target_of_an_aborted_move_stays_if_the_owner_has_lost_the_records() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (trio, old) = orders(dir.path());
    let moving = Move::start(&trio, 1, "abcd");
    write(&old, "records", "");
    done(&run(&trio, "partition abort orders/0"));
    until_alarm(&trio, &moving.target, "n1 has the file \"records\" only up to offset 0");
    write(&old, "records", "abcde");
    until_retired(&moving.target);
    next_step(&trio, "none");
}

#[test]
fn a_declaration_releases_copies_that_differ_in_indexes_and_retention() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (trio, old) = orders(dir.path());
    write(&old, "records.index", "0");
    write(&old, "segment-1", "z");
    let new = Move::start(&trio, 1, "abcd").complete(&trio);
    until_alarm(&trio, &old, "declare them in holdfast-ignore");
    write(&new, "holdfast-ignore", "*.index\r\nbefore segment-2\r\n");
    until_retired(&old);
    next_step(&trio, "none");
}

/// Such a cluster has an access record, but no secret for its members.
#[test]
fn members_of_an_open_cluster_compare_their_copies_and_no_client_may() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    wait_for_owner(&trio.data(0));
    done(&holdfast(&["cluster", "open", "--data-dir", text(&trio.data(0))]));
    let old = create_on(&trio, 0, "orders");
    Move::start(&trio, 1, "a").complete(&trio);
    until_retired(&old);
    assert_eq!(trio.call(1, "POST", "/v1/repair/compare?digest=0", &Value::Null).0, 403);
}

#[test]
fn a_copy_goes_after_its_partition_has_moved_back() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (trio, old) = orders(dir.path());
    write(&old, "records.index", "0");
    Move::start(&trio, 1, "abcd").complete(&trio);
    let back = Move::start(&trio, 0, "abcd");
    write(&back.target, "records.index", "0");
    assert!(disk::exists(&old));
    back.complete(&trio);
    until_retired(&old);
}

#[test]
fn a_drain_and_a_departure_wait_while_the_node_has_the_only_copy() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (mut trio, old) = orders(dir.path());
    done(&run(&trio, "node drain n3 --yes"));
    last_words(&run(&trio, "cluster leave n1 --drain --yes --timeout 1"), 3);
    let new = Move::running(&trio, 1, "abab").complete(&trio);
    let name = old.file_name().and_then(|name| name.to_str()).expect("it has a name");
    let is_held_back = |trio: &Cluster, command: &str| {
        let output = run(trio, &format!("{command} --yes --timeout 5"));
        assert_eq!(output.status.code(), Some(3), "{command}: {}", stderr(&output));
        assert!(stderr(&output).contains(name), "{command}: {}", stderr(&output));
    };
    is_held_back(&trio, "node drain n1");
    sleep(Duration::from_secs(10));
    assert_eq!(trio.voters(1).len(), 3);
    done(&run(&trio, "cluster cancel n1"));

    // The trash is checked again for each request.
    write(&new, "records", "abcd");
    done(&run(&trio, "node drain n1 --yes --timeout 60"));
    write(&new, "records", "");
    is_held_back(&trio, "cluster leave n1");
    let id = trio.local_status(0).expect("it runs")["member"].as_str().expect("an id").to_owned();
    is_held_back(&trio, &format!("cluster leave {id}"));
    write(&new, "records", "abcd");
    done(&run(&trio, "cluster leave n1 --yes --timeout 60"));
    trio.has_left(0);
}

#[test]
fn a_restore_ignores_what_a_broker_has_closed_and_the_old_copies_go_afterwards() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let (mut trio, old) = orders(dir.path());
    write(&old, "records.index", "0");
    trio.must(&["export", text(&image)]);
    let new = Move::start(&trio, 1, "abcde").complete(&trio);
    until_alarm(&trio, &old, "records.index");
    trio.stop_all();
    write(&new, "closed", "5");
    (0..3).for_each(|node| drop(done(&restore(&trio, node, &[text(&image)]))));
    trio.start_all();
    next_step(&trio, "repair");
    done(&run(&trio, "partition repair --yes"));
    assert_eq!(records(&trio, 1, "orders"), b"abcde");
    let (adopted, _) = copy_on(&trio, 1, "orders").expect("it is served");
    write(&adopted, "holdfast-ignore", "*.index\n");
    until_retired(&old);
    next_step(&trio, "none");
}

#[test]
fn a_copy_stays_in_the_trash_while_a_restore_names_an_outdated_owner() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let (mut trio, old) = orders(dir.path());
    write(&old, "segment-1", "z");
    let second = Move::start(&trio, 1, "abcd").complete(&trio);
    write(&second, "holdfast-ignore", "before segment-2\n");
    until_retired(&old);
    trio.must(&["export", text(&image)]);
    let third = Move::start(&trio, 2, "abcd");
    write(&third.target, "holdfast-ignore", "before segment-2\n");
    third.complete(&trio);
    until_retired(&second);
    trio.stop_all();
    (0..3).for_each(|node| drop(done(&restore(&trio, node, &[text(&image)]))));
    trio.start_all();
    next_step(&trio, "repair");
    // That is longer than the interval between two checks of the trash.
    sleep(Duration::from_secs(70));
    assert!(!disk::exists(&old));
    done(&run(&trio, "partition repair --yes"));
    assert_eq!(records(&trio, 2, "orders"), b"abcd");
    next_step(&trio, "none");
}
