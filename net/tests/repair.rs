//! A repair uses a copy without a question only if the copies' histories prove that it is the right one.

use crate::common::status::last_words;
use crate::common::{
    Cluster, Testbed, binary, disk, done, eventually, fed, holdfast, put_keys, sleep, stdout, text,
};
use crate::recovery::{copy_on, create_on, move_orders, next_step, records, restore, run};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(crate) fn restore_all(trio: &mut Cluster, image: &Path) {
    trio.stop_all();
    (0..3).for_each(|node| drop(done(&restore(trio, node, &[text(image)]))));
    trio.start_all();
}

/// Gives n3 an empty disk under its name.
fn replace_n3(trio: &mut Cluster) {
    trio.start(2, binary(), &[]);
    next_step(trio, "replace");
    done(&run(trio, "cluster replace n3"));
}

#[test]
fn the_disk_of_an_unrelated_cluster_has_no_copies() {
    let _testbed = Testbed::start();
    let [production, staging] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let mut other = Cluster::of_three(staging.path(), &[]);
    let foreign = create_on(&other, 2, "orders");
    other.stop_all();
    let mut trio = Cluster::of_three(production.path(), &[]);
    let own = create_on(&trio, 2, "orders");
    assert_eq!(own.file_name(), foreign.file_name(), "both clusters use the same numbers");
    trio.wipe(2);
    disk::create_dir(trio.data(2)).unwrap();
    disk::copy(other.data(2).join("data"), trio.data(2).join("data")).unwrap();
    replace_n3(&mut trio);
    next_step(&trio, "find_disks");
    assert!(!stdout(&run(&trio, "partition repair --dry-run")).contains("n3@"));
    done(&run(&trio, "partition repair --accept-loss --yes"));
    let (directory, _) = eventually("an empty copy", || copy_on(&trio, 2, "orders"));
    assert!(!disk::exists(directory.join("records")));
}

/// Seeds a second cluster in `dir` from an image, and returns the directory `data` of its n3, which has `orders/0`.
fn disk_of_staging(dir: &Path, image: &Path) -> PathBuf {
    let mut staging = Cluster::of_three(dir, &[]);
    restore_all(&mut staging, image);
    next_step(&staging, "find_disks");
    done(&run(&staging, "partition repair --use orders/0=n3 --accept-loss --yes"));
    let (directory, _) = eventually("the copy of staging", || copy_on(&staging, 2, "orders"));
    disk::write(directory.join("records"), "staging").expect("it succeeds");
    staging.stop_all();
    staging.data(2).join("data")
}

/// Leaves the goals as release 0.1.6 does after a restore: checked, but without ancestors.
fn forget_ancestors(trio: &Cluster) {
    let mut goals = eventually("the check after the restore", || {
        let stored = stdout(&run(trio, "kv get _holdfast/partitions"));
        serde_json::from_str::<Value>(&stored).ok().filter(|it| it["checked_epoch"].is_u64())
    });
    goals.as_object_mut().expect("an object").remove("lineage").expect("the ancestors");
    assert_eq!(trio.call(0, "PUT", "/v1/kv/_holdfast/partitions", &goals).0, 200);
}

#[test]
fn the_disk_of_a_descendant_or_a_sibling_has_no_copies() {
    for (is_sibling, is_unrecorded) in [(false, false), (true, false), (true, true)] {
        let _testbed = Testbed::start();
        let [production, staging] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let image = production.path().join("image");
        let mut trio = Cluster::of_three(production.path(), &[]);
        create_on(&trio, 0, "orders");
        trio.must(&["export", text(&image)]);
        trio.stop_all();
        let foreign = disk_of_staging(staging.path(), &image);
        trio.start_all();
        if is_sibling {
            restore_all(&mut trio, &image);
        }
        next_step(&trio, "none");
        if is_unrecorded {
            forget_ancestors(&trio);
        }
        trio.wipe(2);
        disk::create_dir(trio.data(2)).unwrap();
        disk::copy(foreign, trio.data(2).join("data")).unwrap();
        replace_n3(&mut trio);
        next_step(&trio, "archive");
        assert!(done(&run(&trio, "partition repair --dry-run")).contains("no partition needs"));
        assert_eq!(records(&trio, 0, "orders"), b"a");

        // Its directory is not used for a partition that starts empty on its node either.
        disk::move_dir(copy_on(&trio, 0, "orders").expect("a copy").0, staging.path().join("away"))
            .unwrap();
        next_step(&trio, "find_disks");
        done(&run(&trio, "partition repair --use orders/0=n3 --accept-loss --yes"));
        let (directory, _) = eventually("an empty copy", || copy_on(&trio, 2, "orders"));
        assert!(!disk::exists(directory.join("records")));
    }
}

#[test]
fn a_second_restore_of_an_image_uses_the_copies_of_the_first() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let first = create_on(&trio, 0, "orders");
    trio.must(&["export", text(&image)]);
    move_orders(&trio, &first, 2);
    restore_all(&mut trio, &image);
    next_step(&trio, "repair");
    done(&run(&trio, "partition repair --yes"));
    restore_all(&mut trio, &image);
    eventually("the copy of the first restore", || {
        stdout(&run(&trio, "partition repair --dry-run")).contains("n3@").then_some(())
    });
    done(&run(&trio, "partition repair --use orders/0=n3 --yes"));
    assert_eq!(records(&trio, 2, "orders"), b"ab");
}

#[test]
fn a_replacement_gets_no_intact_partition_before_the_repair() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    done(&run(&trio, "cluster rules --rebalance-on-join on"));
    done(&run(&trio, "topic create orders --partitions 6"));
    done(&run(&trio, "node rebalance --yes"));
    let intact = |trio: &Cluster| {
        ["n1", "n2"].map(|node| done(&run(trio, &format!("partition list --node {node}"))))
    };
    let before = eventually("two partitions on each node", || {
        Some(intact(&trio))
            .filter(|lists| lists.iter().all(|it| it.matches("orders/").count() == 2))
    });
    trio.wipe(2);
    replace_n3(&mut trio);
    next_step(&trio, "find_disks");
    assert!(
        last_words(&run(&trio, "node rebalance --yes --timeout 4"), 3).contains("needs a repair")
    );
    done(&run(&trio, "partition repair --accept-loss --yes"));
    done(&run(&trio, "node rebalance --yes"));
    assert_eq!(intact(&trio), before);
}

#[test]
fn a_topic_with_the_longest_name_can_be_repaired() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, &"x".repeat(249));
    trio.wipe(2);
    replace_n3(&mut trio);
    next_step(&trio, "find_disks");
    last_words(&run(&trio, "partition repair --dry-run"), 1);
    done(&run(&trio, "partition repair --accept-loss --dry-run"));
    let data = trio.data(0);
    done(&holdfast(&["partition", "repair", "--accept-loss", "--yes", "--data-dir", text(&data)]));
    next_step(&trio, "none");
    eventually("the loss in the audit log", || {
        let mut logs =
            (0..3).filter_map(|node| disk::read(trio.data(node).join("audit.jsonl")).ok());
        logs.any(|log| String::from_utf8_lossy(&log).contains("it starts empty")).then_some(())
    });
}

#[test]
fn the_target_of_an_unfinished_move_is_not_adopted() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let first = create_on(&trio, 0, "orders");
    trio.must(&["export", text(&image)]);
    move_orders(&trio, &first, 2);
    let path = "/v1/partitions/orders/0/move?to=n2&timeout_ms=300";
    assert_eq!(trio.call(0, "POST", path, &Value::Null).0, 202);
    let (partial, _) = eventually("the target", || copy_on(&trio, 1, "orders"));
    disk::write(partial.join("records"), "a").unwrap();
    trio.stop(2);
    let away = dir.path().join("away");
    disk::move_dir(trio.data(2).join("data"), &away).unwrap();
    trio.start(2, binary(), &[]);
    trio.ready(2);
    restore_all(&mut trio, &image);
    next_step(&trio, "find_disks");
    let plan = run(&trio, "partition repair --yes");
    assert!(plan.status.code() == Some(1) && stdout(&plan).contains("(partial)"));

    trio.stop(2);
    for copy in disk::list(away.join("topics")).unwrap() {
        let name = copy.file_name().unwrap();
        disk::copy(&copy, trio.data(2).join("data/topics").join(name)).unwrap();
    }
    trio.start(2, binary(), &[]);
    // A directory that an operator has copied lacks its history.
    assert!(next_step(&trio, "choose_copy").contains("orders/0=n3"));
    done(&run(&trio, "partition repair --use orders/0=n3 --yes"));
    assert_eq!(records(&trio, 2, "orders"), b"ab");
    eventually("the partial copy is covered", || (!disk::exists(&partial)).then_some(()));
    next_step(&trio, "none");
}

#[test]
fn a_partition_that_is_placed_anew_after_a_restore_does_not_hide_a_copy_that_had_begun_to_move() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, "orders");
    trio.must(&["export", text(&image)]);
    done(&run(&trio, "topic alter orders --partitions 2"));
    eventually("the move", || {
        run(&trio, "partition move orders/1 --to n3").status.success().then_some(())
    });
    let directory = eventually("the directory", || {
        let (_, listing) =
            trio.call(2, "GET", "/v1/partitions?topic=orders&here=true", &Value::Null);
        Some(trio.data(2).join(listing["partitions"][1]["here"]["dir"].as_str()?))
    });
    disk::write(directory.join("records"), "abc").unwrap();
    last_words(&run(&trio, "partition move orders/1 --to n2 --timeout 3"), 3);
    restore_all(&mut trio, &image);
    next_step(&trio, "revive");
    done(&run(&trio, "topic alter orders --partitions 2"));
    assert!(next_step(&trio, "choose_copy").contains("orders/1=n3"));
}

#[test]
fn a_topic_that_was_created_again_is_not_archived() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 0, "orders");
    trio.must(&["export", text(&image)]);
    done(&run(&trio, "topic delete orders"));
    disk::write(create_on(&trio, 1, "orders").join("records"), "new").unwrap();
    restore_all(&mut trio, &image);
    assert!(next_step(&trio, "choose_topic").contains("n2"));
    last_words(&run(&trio, "partition repair --yes"), 1);
    done(&run(&trio, "topic delete orders"));
    next_step(&trio, "revive");
    done(&run(&trio, "partition repair --topic orders --yes"));
    assert_eq!(records(&trio, 1, "orders"), b"new");
}

#[test]
fn a_command_with_lost_waits_for_every_other_member() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let first = create_on(&trio, 0, "orders");
    trio.must(&["export", text(&image)]);
    move_orders(&trio, &first, 2);
    restore_all(&mut trio, &image);
    next_step(&trio, "repair");
    trio.stop(2);
    sleep(Duration::from_secs(2));
    for line in ["node resume n1 --lost", "partition move orders/0 --to n2 --lost"] {
        let why = last_words(&run(&trio, &format!("{line} --timeout 4")), 3);
        assert!(why.contains("n3 may have a copy"), "{why}");
    }
    trio.start(2, binary(), &[]);
    next_step(&trio, "repair");
    done(&run(&trio, "partition repair --yes"));
    assert_eq!(records(&trio, 2, "orders"), b"ab");
}

#[test]
fn a_copy_that_returns_is_offered_until_the_operator_chooses_and_can_be_named() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, "orders");
    let (_, old) = copy_on(&trio, 2, "orders").unwrap();
    trio.stop(2);
    done(&run(&trio, "partition move orders/0 --to n1 --lost --timeout 30"));
    let (directory, _) = eventually("an empty copy", || copy_on(&trio, 0, "orders"));
    disk::write(directory.join("records"), "x").unwrap();
    trio.start(2, binary(), &[]);
    next_step(&trio, "choose_copy");
    done(&run(&trio, "partition repair --use orders/0=n1 --yes"));
    next_step(&trio, "archive");

    // The node now has two copies, and the older one is chosen.
    move_orders(&trio, &directory, 2);
    done(&run(
        &trio,
        &format!("partition repair --use orders/0=n3@{} --accept-loss --yes", old["placed"]),
    ));
    assert_eq!(records(&trio, 2, "orders"), b"a");
}

#[test]
fn a_duplicate_of_the_served_copy_is_settled() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let original = create_on(&trio, 2, "orders");
    trio.stop(1);
    let name = original.file_name().unwrap();
    disk::copy(&original, trio.data(1).join("data/topics").join(name)).unwrap();
    trio.start(1, binary(), &[]);
    next_step(&trio, "choose_copy");
    done(&run(&trio, "partition repair --use orders/0=n3 --yes"));
    assert_eq!(records(&trio, 2, "orders"), b"a");
    next_step(&trio, "archive");
}

#[test]
fn a_member_without_a_log_is_not_trillions_of_entries_behind_after_a_restore() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.must(&["export", text(&image)]);
    restore_all(&mut trio, &image);
    next_step(&trio, "none");
    trio.stop(2);
    // A new leader knows nothing about the log of n3.
    for name in ["n1", "n2"] {
        eventually("the transfer", || {
            run(&trio, &format!("cluster transfer {name}")).status.success().then_some(())
        });
    }
    let behind = trio.json(&["cluster", "status", "--json"])["members"][2]["behind"].as_u64();
    assert!(behind.is_some_and(|entries| (1..1000).contains(&entries)), "{behind:?}");
}

#[test]
fn a_logged_in_operator_is_told_how_to_ask_a_node_that_waits_for_a_restore() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let home = dir.path().join("home");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let as_alice = |trio: &Cluster, words: &[&str]| {
        let args = trio.args(words);
        fed(&home, &Vec::from_iter(args.iter().map(String::as_str)), "not-a-secret-1\n")
    };
    done(&as_alice(&trio, &["user", "add", "alice", "--admin", "--data-dir", text(&trio.data(0))]));
    done(&as_alice(&trio, &["login", "alice"]));
    done(&as_alice(&trio, &["export", text(&image)]));
    trio.stop_all();
    for node in 0..3 {
        done(&restore(&trio, node, &[text(&image), "--accept-returning-access"]));
    }
    (1..3).for_each(|node| _ = trio.start(node, binary(), &[]));
    sleep(Duration::from_secs(2));
    let why = last_words(&as_alice(&trio, &["health", "--timeout", "2"]), 3);
    assert!(why.contains("`holdfast health --data-dir DIR`"), "{why}");
}

#[test]
fn the_plan_and_the_list_lead_from_a_placement_to_its_directory() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    // Below ten, decimal and hexadecimal numbers are the same.
    put_keys(trio.port, 20, b"value");
    let first = create_on(&trio, 0, "orders");
    trio.must(&["export", text(&image)]);
    move_orders(&trio, &first, 2);
    let today = create_on(&trio, 1, "today");
    let (moved, row) = copy_on(&trio, 2, "orders").expect("a copy");
    let name = |path: &Path| text(path).rsplit('/').next().expect("a name").to_owned();

    let list = done(&run(&trio, "partition list orders"));
    let pattern = list.split_whitespace().last().expect("a row").trim_matches('*');
    assert!(name(&moved).contains(pattern) && !name(&first).contains(pattern), "{list}");

    restore_all(&mut trio, &image);
    next_step(&trio, "repair");
    let plan = stdout(&run(&trio, "partition repair --dry-run"));
    let copy = format!("n3@{}", row["placed"]);
    assert!(plan.lines().any(|it| it.starts_with(&copy) && it.ends_with(&name(&moved))), "{plan}");
    assert!(plan.contains(&name(&today)), "{plan}");
}
