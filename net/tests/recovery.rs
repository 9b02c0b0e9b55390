//! The recovery procedures, through the command line. The tests write a partition's records as a broker would.

use crate::common::status::last_words;
use crate::common::{
    Cluster, Process, Testbed, binary, disk, done, eventually, holdfast, http, parse_json, sleep,
    stderr, stdout, text,
};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

/// Runs a command whose words contain no spaces.
pub(crate) fn run(trio: &Cluster, line: &str) -> Output {
    trio.run(&Vec::from_iter(line.split(' ')))
}

/// Waits until `health` names this action, and returns its text.
pub(crate) fn next_step(trio: &Cluster, action: &str) -> String {
    eventually(action, || {
        let step = &parse_json(&stdout(&run(trio, "health --json")))["next_step"];
        step["text"].as_str().filter(|_| step["action"] == action).map(str::to_owned)
    })
}

/// The directory and the row of the first partition of a topic, if this node has a copy.
pub(crate) fn copy_on(trio: &Cluster, node: u16, topic: &str) -> Option<(PathBuf, Value)> {
    let (_, listing) =
        trio.call(node, "GET", &format!("/v1/partitions?topic={topic}&here=true"), &Value::Null);
    let row = &listing["partitions"][0];
    Some((trio.data(node).join(row["here"]["dir"].as_str()?), row.clone()))
}

pub(crate) fn create_on(trio: &Cluster, node: u16, topic: &str) -> PathBuf {
    done(&run(trio, &format!("topic create {topic}")));
    let line = format!("partition move {topic}/0 --to {}", Cluster::name(node));
    eventually("the move", || run(trio, &line).status.success().then_some(()));
    let (directory, _) = eventually("the directory", || copy_on(trio, node, topic));
    disk::write(directory.join("records"), "a").expect("the disk works");
    directory
}

/// Moves `orders` to a node, which adds a record.
pub(crate) fn move_orders(trio: &Cluster, from: &Path, to: u16) {
    let path = format!("/v1/partitions/orders/0/move?to={}&timeout_ms=300", Cluster::name(to));
    assert_eq!(trio.call(0, "POST", &path, &Value::Null).0, 202);
    let (directory, row) = eventually("the target", || copy_on(trio, to, "orders"));
    let mut records = disk::read(from.join("records")).expect("the disk works");
    records.push(b'b');
    disk::write(directory.join("records"), records).expect("the disk works");
    let path = format!("/v1/partitions/orders/0/complete?move={}&length=1", row["moving"]["move"]);
    assert_eq!(trio.call(0, "POST", &path, &Value::Null).0, 200);
    eventually("the new owner", || {
        (copy_on(trio, to, "orders")?.1["here"]["owns"] == true).then_some(())
    });
    eventually("the old copy goes to the trash", || (!disk::exists(from)).then_some(()));
}

pub(crate) fn records(trio: &Cluster, node: u16, topic: &str) -> Vec<u8> {
    eventually("the records", || disk::read(copy_on(trio, node, topic)?.0.join("records")).ok())
}

pub(crate) fn restore(trio: &Cluster, node: u16, more: &[&str]) -> Output {
    holdfast(
        &[&["restore", "--config", text(&trio.data(node).with_extension("toml"))], more].concat(),
    )
}

#[test]
fn a_restore_and_a_repair_bring_back_a_moved_partition_and_a_newer_topic() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let old = create_on(&trio, 0, "orders");
    trio.must(&["export", text(&image)]);
    move_orders(&trio, &old, 1);
    create_on(&trio, 2, "today");
    trio.stop_all();
    for node in [0, 0, 1, 2] {
        assert!(done(&restore(&trio, node, &[text(&image)])).contains("before-recovery-1"));
    }
    trio.start_all();
    next_step(&trio, "repair");
    assert_eq!(trio.voters(0), ["n1", "n2", "n3"]);
    let rejection = last_words(&run(&trio, "partition move orders/0 --to n1 --lost"), 1);
    assert!(rejection.contains("n2 has a better copy"), "{rejection}");
    assert!(last_words(&run(&trio, "partition repair --yes"), 1).contains("need a decision"));
    assert_eq!(records(&trio, 1, "orders"), b"ab");
    assert!(next_step(&trio, "revive").contains("--topic today"));
    done(&run(&trio, "partition repair --topic today --yes"));
    assert_eq!(records(&trio, 2, "today"), b"a");
    trio.stop(0);
    assert!(last_words(&restore(&trio, 0, &["--undo"]), 1).contains("nothing was changed"));
}

#[test]
fn a_restore_changes_nothing_for_a_bad_image_and_can_be_undone() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let [image, truncated] = ["image", "truncated"].map(|name| dir.path().join(name));
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.must(&["export", text(&image)]);
    done(&run(&trio, "kv put later value"));
    trio.stop_all();
    let bytes = std::fs::read(&image).unwrap();
    std::fs::write(&truncated, &bytes[..bytes.len() - 1]).unwrap();
    for node in 0..3 {
        last_words(&restore(&trio, node, &[text(&truncated)]), 1);
        let misnamed = restore(&trio, node, &[text(&image), "--name", "n9"]);
        assert!(last_words(&misnamed, 1).contains("and not to n9"));
        assert!(
            last_words(&restore(&trio, node, &["--undo"]), 1)
                .contains("no state that was set aside")
        );
        done(&restore(&trio, node, &[text(&image)]));
    }
    assert!(stderr(&holdfast(&["recover", text(&trio.data(1))])).contains("before-recovery-1"));
    let mistyped = restore(&trio, 1, &[text(&image), "--data-dir", text(&dir.path().join("typo"))]);
    assert!(stderr(&mistyped).contains("typo had no member"));
    (0..3).for_each(|node| drop(done(&restore(&trio, node, &["--undo"]))));
    trio.start_all();
    next_step(&trio, "none");
    assert_eq!(done(&run(&trio, "kv get later")).trim(), "value");
}

#[test]
fn the_nodes_find_a_restored_member_that_they_do_not_list() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.must(&["export", text(&image)]);
    trio.stop_all();
    (1..3)
        .for_each(|node| drop(done(&restore(&trio, node, &[text(&image), "--members", "n3,n2"]))));
    trio.start(2, binary(), &[]);
    trio.start_seeded(1, &[]);
    trio.ready(1);
    eventually("both vote", || (trio.voters(2) == ["n2", "n3"]).then_some(()));
}

#[test]
fn an_interrupted_replacement_counts_the_dead_voter_and_finishes_unless_it_is_cancelled() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.wipe(2);
    assert!(next_step(&trio, "start").starts_with("Start n3"));
    trio.start(2, binary(), &[]);
    next_step(&trio, "replace");
    let take_one_step = || {
        let (_, response) =
            trio.call(0, "POST", "/v1/members/n3/replace?timeout_ms=1", &Value::Null);
        (response["recorded"] == true).then_some(())
    };
    eventually("the goal", take_one_step);
    assert!(done(&run(&trio, "cluster cancel n3")).contains("is cancelled"));
    sleep(Duration::from_secs(4));
    assert_eq!(trio.roles(0).len(), 4);
    assert!(stdout(&run(&trio, "health")).contains("healthy replicas 3/4"));
    assert!(last_words(&run(&trio, "cluster can-stop n2"), 1).contains("needs n2"));
    next_step(&trio, "replace");
    trio.stop(2);
    sleep(Duration::from_secs(2));
    assert!(
        last_words(&run(&trio, "cluster replace n3 --timeout 2"), 3)
            .contains("finishes the change automatically")
    );
    trio.start(2, binary(), &[]);
    next_step(&trio, "none");
    assert_eq!(trio.roles(0).len(), 3);
}

#[test]
fn a_member_leaves_after_its_drain_although_the_command_has_ended() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, "orders");
    last_words(&run(&trio, "cluster leave n3 --drain --timeout 4"), 3);
    assert_eq!(trio.voters(0).len(), 3);
    done(&run(&trio, "topic delete orders"));
    trio.has_left(2);
}

#[test]
fn a_lost_partition_waits_for_consent_and_continues_from_an_older_copy() {
    for line in ["partition repair --without n3 --accept-loss --yes", "node drain n3 --lost --yes"]
    {
        let _testbed = Testbed::start();
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = Cluster::of_three(dir.path(), &[]);
        move_orders(&trio, &create_on(&trio, 1, "orders"), 2);
        trio.wipe(2);
        assert!(
            last_words(&run(&trio, "partition repair --accept-loss --yes"), 1)
                .contains("--without n3")
        );
        let undecided = run(&trio, "partition repair --without n3 --yes");
        assert!(
            undecided.status.code() == Some(1) && stdout(&undecided).contains("(on no member)")
        );
        done(&run(&trio, &format!("{line} --timeout 30")));
        assert_eq!(records(&trio, 1, "orders"), b"a");
    }
}

#[test]
fn corruption_at_a_start_reaches_the_log_the_metrics_and_health() {
    for (file, what) in
        [("store/meta.redb", "the store"), ("snap/00000000000000000009-1.snap", "a snapshot")]
    {
        let _testbed = Testbed::start();
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = Cluster::of_three(dir.path(), &[]);
        trio.stop(0);
        disk::write(trio.data(0).join(file), [7; 8192]).expect("the disk works");
        trio.start(0, binary(), &[]);
        // With a rebuilt store, a node takes a minute to give up the check of its partitions.
        sleep(Duration::from_secs(30));
        assert!(
            next_step(&trio, "resolve_alarm").contains(&format!("n1: {what} was found corrupt"))
        );
        assert!(
            http(trio.port, "GET", "/metrics", b"")
                .1
                .contains("holdfast_alarm{kind=\"unreliable_disk\",severity=\"warning\"} 1")
        );
        assert_eq!(http(trio.port, "GET", "/readyz", b"").1, "ready\n");
        last_words(&run(&trio, "health --strict"), 1);
        sleep(Duration::from_secs(2));
        assert!(trio.stop_with_log(0).contains("alarm unreliable_disk"));
    }
}

#[test]
fn an_invalid_record_of_goals_raises_an_alarm_and_is_not_overwritten() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    done(&run(&trio, "kv put _holdfast/partitions ?"));
    done(&run(&trio, "cluster rules --rebalance-on-join on"));
    done(&run(&trio, "topic create orders"));
    assert!(last_words(&run(&trio, "node drain n3 --yes"), 1).contains("cannot be parsed"));
    sleep(Duration::from_secs(3));
    assert_eq!(done(&run(&trio, "partition list")).trim(), "no partitions");
    for (key, line) in [("partitions", "node resume n3"), ("changes", "cluster cancel n3")] {
        done(&run(&trio, &format!("kv put _holdfast/{key} ?")));
        let remedy = format!("kv delete _holdfast/{key}");
        eventually(key, || next_step(&trio, "resolve_alarm").contains(&remedy).then_some(()));
        assert!(last_words(&run(&trio, line), 1).contains(&remedy));
        assert_eq!(done(&run(&trio, &format!("kv get _holdfast/{key}"))).trim(), "?");
        done(&run(&trio, &remedy));
    }
    eventually("an owner", || {
        stdout(&run(&trio, "partition list")).contains("orders/0").then_some(())
    });
}

#[test]
fn after_a_restore_nothing_moves_before_the_repair() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let old = create_on(&trio, 0, "orders");
    create_on(&trio, 0, "second");
    create_on(&trio, 0, "third");
    trio.must(&["export", text(&image)]);
    move_orders(&trio, &old, 1);
    trio.stop_all();
    (0..3).for_each(|node| drop(done(&restore(&trio, node, &[text(&image)]))));
    trio.start_all();
    next_step(&trio, "repair");
    done(&run(&trio, "cluster rules --rebalance-on-join on"));
    for line in ["node rebalance --yes", "node drain n1 --yes", "cluster leave n1 --drain --yes"] {
        let why = last_words(&run(&trio, &format!("{line} --timeout 4")), 3);
        assert!(why.contains("follow `holdfast health`"), "{why}");
    }
    let moving = || done(&run(&trio, "partition list --moving"));
    assert_eq!(moving().trim(), "no partitions");
    next_step(&trio, "repair");
    done(&run(&trio, "partition repair --yes"));
    eventually("the drain", || moving().contains("second/0").then_some(()));
}

#[test]
fn a_lost_drain_after_a_restore_does_not_wait_for_the_repair_that_it_makes() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, "orders");
    trio.must(&["export", text(&image)]);
    trio.stop_all();
    for node in 0..2 {
        done(&restore(&trio, node, &[text(&image), "--members", "n1,n2"]));
        trio.start(node, binary(), &[]);
    }
    assert!(next_step(&trio, "start_or_upgrade").contains("n3"));
    done(&run(&trio, "node drain n3 --lost --yes --timeout 30"));
    assert!(!done(&run(&trio, "partition list")).contains("n3"));
}

#[test]
fn a_running_command_does_not_undo_a_cancellation() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let cancel = |trio: &Cluster, words: &[&str]| {
        let mut command = binary();
        command.args(trio.args(&[words, &["--timeout", "60"]].concat()));
        let process = Process::start(command);
        sleep(Duration::from_secs(5));
        assert!(done(&run(trio, "cluster cancel n3")).contains("is cancelled"));
        process
    };
    let assert_cancelled = |mut process: Process| {
        assert_eq!(process.ended(), Some(1), "{}", process.text());
        assert!(process.text().contains("was cancelled"), "{}", process.text());
    };
    create_on(&trio, 2, "orders");
    let departure = cancel(&trio, &["cluster", "leave", "n3", "--drain", "--yes"]);
    done(&run(&trio, "topic delete orders"));
    assert_cancelled(departure);
    assert_eq!(trio.voters(0).len(), 3);
    trio.wipe(2);
    trio.start(2, binary(), &[]);
    next_step(&trio, "replace");
    eventually("the learner", || {
        trio.call(0, "POST", "/v1/members/n3/replace?timeout_ms=1", &Value::Null);
        (trio.roles(0).len() == 4).then_some(())
    });
    trio.stop(2);
    let replacement = cancel(&trio, &["cluster", "replace", "n3"]);
    trio.start(2, binary(), &[]);
    assert_cancelled(replacement);
    sleep(Duration::from_secs(5));
    assert_eq!(trio.roles(0).len(), 4);
}

#[test]
fn strict_health_fails_until_the_restored_nodes_have_joined() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.must(&["export", text(&image)]);
    trio.stop_all();
    (0..3).for_each(|node| drop(done(&restore(&trio, node, &[text(&image)]))));
    trio.start(0, binary(), &[]);
    next_step(&trio, "start");
    let report = done(&run(&trio, "health"));
    assert!(
        report.contains("next step: Start n2") && report.contains("later step: Start n3"),
        "{report}"
    );
    for line in ["health --strict", "health --strict --wait --timeout 3"] {
        assert!(last_words(&run(&trio, line), 1).contains("a step remains"));
    }
    (1..3).for_each(|node| _ = trio.start(node, binary(), &[]));
    done(&run(&trio, "health --strict --wait --timeout 60"));
    assert_eq!(trio.voters(0).len(), 3);
}

#[test]
fn a_waiting_node_does_not_hide_that_a_partition_needs_a_repair() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, "orders");
    trio.wipe(2);
    trio.start(2, binary(), &[]);
    next_step(&trio, "replace");
    done(&run(&trio, "cluster replace n3 --timeout 30"));
    next_step(&trio, "find_disks");
    trio.start_seeded(3, &[]);
    next_step(&trio, "join");
    let report = stdout(&run(&trio, "health"));
    assert!(report.contains("Some partitions need a repair, and n4 may have"), "{report}");
    trio.stop(3);
    next_step(&trio, "find_disks");
}

#[test]
fn a_disk_returns_although_its_node_has_a_second_one() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let old = create_on(&trio, 2, "orders");
    trio.stop(2);
    let spare = dir.path().join("spare");
    disk::move_dir(&old, &spare).expect("the disk works");
    disk::remove_dir_all(trio.data(2)).expect("the disk works");
    trio.start(2, binary(), &[]);
    next_step(&trio, "replace");
    done(&run(&trio, "cluster replace n3 --timeout 30"));
    create_on(&trio, 2, "today");
    assert!(next_step(&trio, "find_disks").contains("data/topics"));
    trio.stop(2);
    disk::move_dir(&spare, &old).expect("the disk works");
    trio.start(2, binary(), &[]);
    next_step(&trio, "repair");
    done(&run(&trio, "partition repair --yes"));
    done(&run(&trio, "health --strict --wait --timeout 60"));
    assert_eq!(["orders", "today"].map(|topic| records(&trio, 2, topic)), [b"a", b"a"]);
}

#[test]
fn streams_without_a_quorum_have_a_step_that_ends() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    done(&run(&trio, "stream create events --timeout 60"));
    done(&run(&trio, "health --strict --wait --timeout 60"));
    (1..3).for_each(|node| trio.stop(node));
    for node in 1..3 {
        disk::remove_dir_all(trio.data(node).join("groups")).expect("the disk works");
        trio.start(node, binary(), &[]);
    }
    sleep(Duration::from_secs(20));
    let steps = parse_json(&stdout(&run(&trio, "health --json")))["steps"].to_string();
    assert!(steps.contains("stream abandon --group 1000") && !steps.contains("Wait"), "{steps}");
    done(&run(&trio, "stream abandon --group 1000"));
    done(&run(&trio, "health --strict --wait --timeout 60"));
}

#[test]
fn a_replacement_with_another_name_is_advised_and_gets_the_vote() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    done(&run(&trio, "cluster rules --join voter"));
    trio.wipe(2);
    sleep(Duration::from_secs(5));
    trio.start_as(2, binary(), "n6", &[]);
    eventually("the learner", || (trio.roles(0).len() == 4).then_some(()));
    let command = "cluster replace n3 --with n6";
    eventually("the advice", || stdout(&run(&trio, "health")).contains(command).then_some(()));
    next_step(&trio, "start");
    done(&run(&trio, command));
    assert_eq!(trio.voters(0), ["n1", "n2", "n6"]);
}

/// Waits until a node's status has all these words.
fn waits_with(trio: &Cluster, node: u16, words: &[&str]) -> String {
    eventually("the reason", || {
        let reason = trio.local_status(node)?["reason"].as_str()?.to_owned();
        words.iter().all(|word| reason.contains(word)).then_some(reason)
    })
}

#[test]
fn restored_nodes_wait_for_the_first_member_instead_of_bootstrapping() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    done(&run(&trio, "kv put key saved"));
    trio.must(&["export", text(&image)]);
    (0..3).for_each(|node| trio.wipe(node));
    for node in [1, 2, 2] {
        let report = done(&restore(&trio, node, &[text(&image)]));
        assert!(report.contains("of cluster ") && report.contains("is dated 2"), "{report}");
    }
    let misnamed = restore(&trio, 1, &[text(&image), "--name", "n1"]);
    assert!(last_words(&misnamed, 1).contains("belongs to n2"));
    (0..3).for_each(|node| _ = trio.start(node, binary(), &["--cluster-state", "new"]));
    sleep(Duration::from_secs(10));
    waits_with(&trio, 0, &["was restored and waits for n1"]);
    let reason = waits_with(&trio, 1, &["restored from", "waits for n1", "--members", "--undo"]);
    assert!(!reason.contains("holdfast init"), "{reason}");
    trio.stop_all();
    for node in 1..3 {
        done(&restore(&trio, node, &[text(&image), "--members", "n2,n3"]));
        trio.start(node, binary(), &[]);
    }
    trio.ready(2);
    assert_eq!(done(&trio.run_at(2, &["kv", "get", "key"])).trim(), "saved");
}

#[test]
fn a_restored_node_joins_no_cluster_from_another_image() {
    // The wrong image is on the first member, or on another one.
    for wrong in [0, 1] {
        let _testbed = Testbed::start();
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = Cluster::of_three(dir.path(), &[]);
        let [monday, tuesday] = ["monday", "tuesday"].map(|day| {
            trio.must(&["kv", "put", "day", day]);
            trio.must(&["export", text(&dir.path().join(day))]);
            dir.path().join(day)
        });
        trio.stop_all();
        for node in 0..3 {
            done(&restore(&trio, node, &[text(if node == wrong { &monday } else { &tuesday })]));
        }
        trio.start_all();
        sleep(Duration::from_secs(10));
        waits_with(&trio, 1, &["not restored from the same image"]);
        let health = run(&trio, "health");
        assert!(!health.status.success() && stdout(&health).contains("the same image"));
        assert!(next_step(&trio, "restore_again").contains("n2"));
        trio.stop(wrong);
        done(&restore(&trio, wrong, &[text(&tuesday)]));
        trio.start(wrong, binary(), &[]);
        trio.all_ready();
        next_step(&trio, "none");
        assert_eq!(trio.voters(0), ["n1", "n2", "n3"]);
        assert_eq!(done(&run(&trio, "kv get day")).trim(), "tuesday");
    }
}

/// Waits until a repair lacks the report of this former member, or until it lacks none.
fn repair_expects(trio: &Cluster, name: Option<&str>) {
    eventually("the census", || {
        let repair = run(trio, "partition repair --yes");
        let is_named = |name| stderr(&repair).contains(&format!("--without {name}"));
        name.map_or(repair.status.success(), is_named).then_some(())
    });
}

#[test]
fn the_members_of_the_state_that_was_set_aside_are_expected_across_restores() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_one(dir.path(), &[]);
    trio.must(&["export", text(&image)]);
    trio.grow_to_three();
    trio.stop_all();
    // Only the old states list n3, and the second restore sets aside a state that does not.
    for _ in 0..2 {
        for node in 0..2 {
            let data = trio.data(node);
            let name = Cluster::name(node);
            let place = ["--name", &name, "--data-dir", text(&data), "--members", "n1,n2"];
            done(&holdfast(&[&["restore", text(&image)], &place[..]].concat()));
            trio.start_seeded(node, &[]);
        }
        trio.ready(1);
        next_step(&trio, "none");
        done(&run(&trio, "health --strict"));
        repair_expects(&trio, Some("n3"));
        (0..2).for_each(|node| trio.stop(node));
    }
    (0..2).for_each(|node| trio.start_seeded(node, &[]));
    trio.ready(1);
    assert!(done(&run(&trio, "cluster cancel n3")).contains("is cancelled"));
    repair_expects(&trio, None);
}

#[test]
fn after_a_recovery_a_former_member_is_expected_until_it_has_joined_once() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.stop_all();
    done(&holdfast(&["recover", text(&trio.data(0)), "--others-are-lost"]));
    done(&holdfast(&["recover", text(&trio.data(1)), "--set-aside"]));
    trio.start(0, binary(), &[]);
    repair_expects(&trio, Some("n2"));
    trio.start_seeded(1, &[]);
    next_step(&trio, "join");
    done(&run(&trio, "cluster join n2"));
    sleep(Duration::from_secs(2));
    done(&run(&trio, "cluster leave n2"));
    repair_expects(&trio, Some("n3"));
    done(&run(&trio, "cluster cancel n3"));
    repair_expects(&trio, None);
}

#[test]
fn a_waiting_command_does_not_undo_a_cancel() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    // Without a broker, a partition with records never finishes its move.
    create_on(&trio, 2, "orders");
    let is_moving = || stdout(&run(&trio, "partition list --moving")).contains("orders/0");
    for (waits, cancels, error) in [
        ("partition move orders/0 --to n1", "partition abort orders/0", "was aborted"),
        ("node drain n3 --yes", "node resume n3", "was resumed"),
    ] {
        let mut command = binary();
        command.args(waits.split(' ')).args(trio.args(&["--timeout", "60"]));
        let mut waiting = Process::start(command);
        eventually("the move", || is_moving().then_some(()));
        sleep(Duration::from_secs(2));
        done(&run(&trio, cancels));
        assert_eq!(waiting.ended(), Some(1));
        assert!(waiting.text().contains(error), "{}", waiting.text());
        assert!(!stdout(&run(&trio, "node list")).contains("draining"));
    }
    let path = "/v1/partitions/orders/0/move?to=n1&recorded=true&timeout_ms=300";
    done(&run(&trio, "partition abort orders/0"));
    assert_eq!(trio.call(0, "POST", path, &Value::Null).0, 409);
    assert!(!is_moving());
}
