//! Partition moves between nodes, requested by operators and brokers.

use crate::common::{
    Dev, PASSWORD, Testbed, disk, done, eventually, fed, http_json, kill, restart, stderr,
    wait_for_owner,
};
use holdfast_env as env;
use holdfast_env::clock;
use rustix::process::Signal;
use serde_json::Value;
use std::assert_matches;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How many partitions of a topic each of three nodes owns.
fn owned(dev: &Dev, topic: &str) -> [usize; 3] {
    let shown = dev.json(&["partition", "list", topic, "--json", "--linearizable"]);
    let rows = shown["partitions"].as_array().expect("partitions");
    ["n1", "n2", "n3"].map(|node| rows.iter().filter(|row| row["node"] == node).count())
}

/// Directories of a topic at a node, in use or in its trash.
fn copies(dir: &Path, node: &str, place: &str, topic: &str) -> Vec<PathBuf> {
    let paths = disk::list(dir.join(node).join("data").join(place)).into_iter().flatten();
    paths.filter(|path| path.to_string_lossy().ends_with(&format!("-{topic}"))).collect()
}

#[test]
fn a_drained_node_gets_no_partitions_until_it_is_resumed() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["topic", "create", "orders", "--partitions", "12", "--json"]);
    assert_eq!(owned(&dev, "orders"), [4, 4, 4]);
    eventually("its copies", || {
        (copies(dir.path(), "n2", "topics", "orders").len() == 4).then_some(())
    });
    let plan = dev.must(&["node", "drain", "n2", "--plan"]);
    assert!(plan.contains("2 from n2 to n1") && plan.contains("2 from n2 to n3"), "{plan}");
    assert_eq!(owned(&dev, "orders"), [4, 4, 4], "a plan changes nothing");
    let asked = dev.run(&["node", "drain", "n2"]);
    assert_eq!(asked.status.code(), Some(2), "nobody is there to agree");
    assert_eq!(owned(&dev, "orders"), [4, 4, 4]);
    dev.must(&["node", "drain", "n2", "--yes", "--timeout", "40"]);
    assert_eq!(owned(&dev, "orders"), [6, 0, 6]);
    eventually("the old copies are let go", || {
        let (live, gone) = (
            copies(dir.path(), "n2", "topics", "orders"),
            copies(dir.path(), "n2", "trash", "orders"),
        );
        (live.is_empty() && gone.len() == 4).then_some(())
    });
    // The request is idempotent, and survives a leader change.
    dev.must(&["node", "drain", "n2"]);
    let leader = dev.leader().0;
    let to = if leader == "n1" { "n3" } else { "n1" };
    dev.must(&["cluster", "transfer", to]);
    dev.json(&["topic", "create", "late", "--partitions", "4", "--json"]);
    assert_eq!(owned(&dev, "late")[1], 0);
    let refused = dev.run(&["partition", "move", "late/0", "--to", "n2"]);
    assert!(stderr(&refused).contains("node resume n2"), "{}", stderr(&refused));
    dev.must(&["node", "resume", "n2"]);
    dev.must(&["node", "rebalance", "--yes", "--timeout", "40"]);
    let (orders, late) = (owned(&dev, "orders"), owned(&dev, "late"));
    let all = [0, 1, 2].map(|node| orders[node] + late[node]);
    assert!(all.iter().all(|count| [5, 6].contains(count)), "{all:?}");
    let text = dev.must(&["node", "rebalance"]);
    assert!(text.contains("nothing is left to move"), "{text}");
    let left = dev.run(&["cluster", "leave", "n2"]);
    assert!(stderr(&left).contains("holdfast node drain n2"), "{}", stderr(&left));
    dev.stop();
}

#[test]
fn partitions_move_with_authentication_enabled() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["topic", "create", "orders", "--partitions", "60", "--json"]);
    eventually("owners", || (owned(&dev, "orders") == [20; 3]).then_some(()));
    let follower = (dev.leader().2 + 1) % 3;
    let (data, home) = (dir.path().join("n1"), dir.path().join("home"));
    wait_for_owner(&data);
    let data = data.to_str().expect("UTF-8");
    done(&fed(&home, &["user", "add", "alice", "--admin", "--data-dir", data], PASSWORD));
    let url = dev.url(follower);
    done(&fed(&home, &["login", "alice", "--endpoint", &url], &format!("{PASSWORD}\n")));
    let drain = ["node", "drain", "n2", "--yes", "--timeout", "40", "--endpoint", &url];
    done(&fed(&home, &drain, ""));
    let moved = ["partition", "move", "orders/0", "--to", "n3", "--endpoint", &url];
    done(&fed(&home, &moved, ""));
    let listed = done(&fed(&home, &["node", "list", "--json", "--endpoint", &url], ""));
    let nodes: Value = serde_json::from_str(&listed).expect("JSON");
    assert_eq!(nodes["nodes"][1]["partitions"], 0, "{nodes}");
    dev.stop();
}

#[test]
fn a_drain_continues_when_the_leader_is_killed() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["topic", "create", "orders", "--partitions", "90", "--json"]);
    eventually("owners", || (owned(&dev, "orders") == [30; 3]).then_some(()));
    let leader = dev.leader().0;
    let drained = if leader == "n3" { "n2" } else { "n3" };
    let begun = dev.run(&["node", "drain", drained, "--yes", "--timeout", "0.3"]);
    assert_matches!(begun.status.code(), Some(0 | 3), "{}", stderr(&begun));
    let again = restart(&dev.kill(&leader));
    dev.must(&["node", "drain", drained, "--yes", "--timeout", "60"]);
    let owned = owned(&dev, "orders");
    let position = usize::from(drained == "n3") + 1;
    assert_eq!((owned[position], owned.iter().sum::<usize>()), (0, 90), "{owned:?}");
    drop(again);
    dev.stop();
}

/// Runs a command while a node is paused for `lasts`.
fn while_still(dev: &Dev, pid: u64, lasts: Duration, args: &[&str]) -> String {
    env::spawn(async move {
        env::sleep(lasts).await;
        kill(pid, Signal::CONT);
    });
    dev.must(args)
}

#[test]
fn drains_and_moves_wait_for_a_briefly_unavailable_node() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    dev.must(&["node", "drain", "n1"]);
    dev.json(&["topic", "create", "orders", "--partitions", "4", "--json"]);
    let shown = dev.json(&["partition", "list", "--node", "n2", "--json", "--linearizable"]);
    let partition = format!("orders/{}", shown["partitions"][0]["partition"]);
    let pid = dev.status()["members"][2]["pid"].as_u64().expect("a process id");
    let moved = ["partition", "move", &partition, "--to", "n3", "--timeout", "40"];
    for args in [&moved[..], &["node", "drain", "n2", "--yes", "--timeout", "40"]] {
        dev.must(&["cluster", "transfer", "n1", "--timeout", "40"]);
        kill(pid, Signal::STOP);
        eventually("the leader misses it", || {
            (dev.json(&["node", "list", "--json"])["nodes"][2]["answers"] == false).then_some(())
        });
        while_still(&dev, pid, Duration::from_millis(500), args);
    }
    assert_eq!(owned(&dev, "orders"), [0, 0, 4]);
    dev.stop();
}

#[test]
fn a_new_leader_does_not_assume_that_silent_nodes_are_down() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    dev.must(&["node", "drain", "n3"]);
    dev.json(&["topic", "create", "orders", "--partitions", "6", "--json"]);
    dev.must(&["node", "resume", "n3"]);
    // This timeout outlasts the pause of n3.
    let patient = " --election-min-ms 5000 --election-max-ms 10000";
    let again = restart(&(dev.kill("n2") + patient));
    dev.must(&["cluster", "transfer", "n1", "--timeout", "40"]);
    eventually("n2 is back", || {
        (dev.json(&["node", "list", "--json"])["nodes"][1]["answers"] == true).then_some(())
    });
    let pid = dev.status()["members"][2]["pid"].as_u64().expect("a process id");
    kill(pid, Signal::STOP);
    dev.must(&["cluster", "transfer", "n2", "--timeout", "40"]);
    let rebalance = ["node", "rebalance", "--yes", "--timeout", "40"];
    while_still(&dev, pid, Duration::from_millis(500), &rebalance);
    assert_eq!(owned(&dev, "orders"), [2, 2, 2]);
    drop(again);
    dev.stop();
}

#[test]
fn a_dead_nodes_partitions_move_only_when_forced_and_its_copies_remain() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["topic", "create", "orders", "--partitions", "6", "--json"]);
    eventually("its copies", || {
        (copies(dir.path(), "n3", "topics", "orders").len() == 2).then_some(())
    });
    for copy in copies(dir.path(), "n3", "topics", "orders") {
        disk::write(copy.join("records"), "a").expect("written");
    }
    let refused = dev.run(&["node", "drain", "n3", "--lost", "--yes"]);
    assert!(stderr(&refused).contains("n3 is reachable"), "{}", stderr(&refused));
    let line = dev.kill("n3");
    eventually("the leader misses it", || {
        let nodes = dev.json(&["node", "list", "--json"]);
        (nodes["nodes"][2]["answers"] == false).then_some(())
    });
    let waits = dev.run(&["node", "drain", "n3", "--yes", "--timeout", "2"]);
    assert_eq!(waits.status.code(), Some(3));
    assert!(stderr(&waits).contains("follow `holdfast health`"), "{}", stderr(&waits));
    assert_eq!(owned(&dev, "orders"), [2, 2, 2]);
    dev.must(&["node", "drain", "n3", "--lost", "--yes", "--timeout", "40"]);
    assert_eq!(owned(&dev, "orders"), [3, 3, 0]);
    // The node returns, and retains its copies for an operator to inspect.
    let back = restart(&line);
    eventually("its copies are listed", || {
        let status = dev.status();
        let kept = status["members"][2]["data"]["kept_list"].as_array()?.clone();
        let uncovered = kept.iter().filter(|kept| kept["reason"] == "uncovered").count();
        (uncovered == 2).then_some(())
    });
    assert_eq!(copies(dir.path(), "n3", "topics", "orders").len(), 2);
    drop(back);
    dev.stop();
}

#[test]
fn a_forced_move_waits_as_long_as_a_forced_drain() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["topic", "create", "orders", "--partitions", "3", "--json"]);
    let shown = dev.json(&["partition", "list", "--node", "n3", "--json", "--linearizable"]);
    let partition = format!("orders/{}", shown["partitions"][0]["partition"]);
    let begun = clock::instant();
    dev.kill("n3");
    eventually("it is given up", || {
        let args = ["partition", "move", &partition, "--to", "n1", "--lost", "--timeout", "10"];
        dev.run(&args).status.success().then_some(())
    });
    assert!(clock::since(begun) > Duration::from_secs(4), "{:?}", clock::since(begun));
    dev.stop();
}

#[test]
fn a_broker_copies_records_before_a_move_and_releases_the_old_copy() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["topic", "create", "orders", "--json"]);
    let port = |node: &str| dev.http + node[1..].parse::<u16>().expect("a number") - 1;
    let ask = |node: &str, method: &str, path: &str| http_json(port(node), method, path, &[], "");
    let here = |node: &str| {
        let shown = ask(node, "GET", "/v1/partitions?here=true").1;
        let row = shown["partitions"].get(0)?.clone();
        let place = row["here"]["dir"].as_str()?.to_owned();
        Some((row, dir.path().join(node).join(place)))
    };
    let shown = dev.json(&["partition", "list", "--json", "--linearizable"]);
    let owner = shown["partitions"][0]["node"].as_str().expect("an owner").to_owned();
    let target = if owner == "n1" { "n2" } else { "n1" };
    let (_, old) = eventually("its directory", || here(&owner));
    disk::write(old.join("records"), "a b c").expect("written");

    let waits = dev.run(&["partition", "move", "orders/0", "--to", target, "--timeout", "3"]);
    assert_eq!(waits.status.code(), Some(3), "{}", stderr(&waits));
    let (row, new) = eventually("a directory at the new node", || here(target));
    assert_eq!((&row["node"], &row["moving"]["node"]), (&owner.as_str().into(), &target.into()));
    disk::copy(old.join("records"), new.join("records")).expect("copied");
    let path = format!("/v1/partitions/orders/0/complete?move={}&length=3", row["moving"]["move"]);
    for changed in [true, false] {
        let (status, said) = ask(target, "POST", &path);
        assert_eq!((status, &said["changed"]), (200, &changed.into()), "{said}");
    }
    dev.must(&["partition", "move", "orders/0", "--to", target]);
    assert_eq!(here(target).expect("the same directory").1, new);

    eventually("the old copy goes to the trash", || (!disk::exists(&old)).then_some(()));
    assert_eq!(copies(dir.path(), &owner, "trash", "orders").len(), 1);
    assert_eq!(disk::read(new.join("records")).expect("there"), b"a b c");

    // An aborted move keeps the owner, and leaves nothing on the target.
    dev.must(&["partition", "abort", "orders/0"]);
    let waits = dev.run(&["partition", "move", "orders/0", "--to", &owner, "--timeout", "2"]);
    assert_eq!(waits.status.code(), Some(3), "{}", stderr(&waits));
    let text = dev.must(&["partition", "abort", "orders/0"]);
    assert!(text.contains(&format!("stays with {target}")), "{text}");
    eventually("its directory goes", || {
        copies(dir.path(), &owner, "topics", "orders").is_empty().then_some(())
    });
    dev.stop();
}

#[test]
fn a_child_is_moved_apart_from_its_parent_partition_by_partition() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    let owners = |topic: &str| {
        let shown = dev.json(&["partition", "list", topic, "--json", "--linearizable"]);
        let rows = shown["partitions"].as_array().expect("partitions").iter();
        rows.map(|row| row["node"].as_str().expect("a name").to_owned()).collect::<Vec<_>>()
    };
    for topic in ["orders", "copy"] {
        dev.must(&["topic", "create", topic, "--partitions", "3"]);
        eventually("it has owners", || (owners(topic).len() == 3).then_some(()));
    }
    dev.must(&["partition", "move", "copy/0", "--to", &owners("orders")[0]]);
    dev.must(&["link", "attach", "copy", "--parent", "orders"]);
    let before = owners("copy");
    assert!(dev.must(&["link", "separate", "copy", "--dry-run"]).contains("copy/0"));
    assert_eq!(owners("copy"), before);
    dev.must(&["link", "separate", "copy", "--timeout", "60"]);
    assert!(owners("copy").iter().zip(owners("orders")).all(|(child, parent)| *child != parent));
    assert_eq!(dev.json(&["link", "separate", "copy", "--json"])["moves"], Value::Array(vec![]));
    dev.stop();
}
