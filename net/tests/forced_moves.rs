//! A forced move never leaves two brokers that hold their leases and serve one partition.

use crate::common::status::last_words;
use crate::common::{Cluster, Testbed, binary, call_json, disk, done, eventually, sleep};
use crate::recovery::{copy_on, create_on, next_step, run};
use serde_json::{Value, json};
use std::time::Duration;

const BROKER: &str = "/v1/brokers/n3";
const MOVE_LOST: &str = "partition move orders/0 --to n1 --lost";
const HOUR_MS: u64 = 3_600_000;

fn registration(lease_ms: u64) -> Value {
    json!({ "instance": "old", "address": "10.0.0.3:9092", "lease_ms": lease_ms })
}

/// Registers the broker of n3, and returns the body of its heartbeats.
fn register(trio: &Cluster, lease_ms: u64) -> Value {
    let (status, lease) = trio.call(2, "PUT", BROKER, &registration(lease_ms));
    assert_eq!(status, 201, "{lease}");
    json!({ "fence": lease["fence"], "instance": "old" })
}

fn send(trio: &Cluster, verb: &str, lease: &Value) -> (u16, Value) {
    trio.call(1, "POST", &format!("{BROKER}/{verb}"), lease)
}

fn placement(trio: &Cluster) -> Value {
    let path = "/v1/partitions?topic=orders&level=linearizable";
    trio.call(0, "GET", path, &Value::Null).1["partitions"][0].clone()
}

/// Starts a move to n1, and returns the request that completes it by force.
fn forced_completion(trio: &Cluster) -> String {
    let start = "/v1/partitions/orders/0/move?to=n1&timeout_ms=300";
    assert_eq!(trio.call(0, "POST", start, &Value::Null).0, 202);
    let number = &placement(trio)["moving"]["move"];
    format!("/v1/partitions/orders/0/complete?move={number}&length=0&forced=true")
}

const COMMANDS: [&str; 3] =
    [MOVE_LOST, "node drain n3 --lost --yes", "partition repair --without n3 --accept-loss --yes"];

#[test]
fn a_command_waits_while_the_broker_of_a_dead_node_holds_its_lease() {
    for command in COMMANDS {
        let _testbed = Testbed::start();
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = Cluster::of_three(dir.path(), &[]);
        create_on(&trio, 2, "orders");
        let lease = register(&trio, HOUR_MS);
        trio.kill(2);
        let command = format!("{command} --timeout 20");
        let reason = last_words(&run(&trio, &command), 3);
        assert!(reason.contains("10.0.0.3:9092") && reason.contains("Stop"), "{reason}");
        assert_eq!(placement(&trio)["node"], "n3");
        assert_eq!(send(&trio, "release", &lease).0, 200);
        done(&run(&trio, &command));
        assert_ne!(placement(&trio)["node"], "n3");
    }
}

#[test]
fn an_expired_lease_returns_only_through_the_brokers_own_node() {
    for command in COMMANDS {
        let _testbed = Testbed::start();
        let dir = tempfile::tempdir().expect("a directory");
        let mut trio = Cluster::of_three(dir.path(), &[]);
        create_on(&trio, 2, "orders");
        let lease = register(&trio, 8000);
        trio.kill(2);
        done(&run(&trio, &format!("{command} --timeout 40")));
        assert_eq!(send(&trio, "heartbeat", &lease).1["code"], "lease_lost", "{command}");

        done(&run(&trio, "broker forget n3"));
        sleep(Duration::from_secs(30));
        let (status, rejection) = call_json(trio.port, "PUT", BROKER, &registration(8000));
        assert_eq!((status, &rejection["code"]), (503, &json!("wrong_node")), "{rejection}");

        trio.start(2, binary(), &[]);
        trio.ready(2);
        let lease = register(&trio, HOUR_MS);
        let (_, own) = trio.call(2, "GET", "/v1/partitions?here=true&level=local", &Value::Null);
        assert_eq!(own["partitions"], json!([]));
        assert_eq!(send(&trio, "release", &lease).0, 200);
        assert_eq!(trio.call(0, "PUT", BROKER, &registration(8000)).0, 201);
    }
}

#[test]
fn a_forced_completion_is_rejected_while_the_old_broker_holds_its_lease() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, "orders");
    let completion = forced_completion(&trio);
    let lease = register(&trio, 4000);
    let (status, rejection) = trio.call(0, "POST", &completion, &Value::Null);
    assert_eq!((status, &rejection["code"]), (409, &json!("lease_held")), "{rejection}");
    eventually("the lease expires", || {
        (trio.call(0, "POST", &completion, &Value::Null).0 == 200).then_some(())
    });
    assert_eq!(send(&trio, "heartbeat", &lease).1["code"], "lease_lost");
    // The broker cannot tell whether the move has committed yet.
    assert_eq!(trio.call(2, "PUT", BROKER, &registration(4000)).1["code"], "lease_held");
    eventually("a new lease", || {
        (trio.call(2, "PUT", BROKER, &registration(4000)).0 == 201).then_some(())
    });
}

#[test]
fn the_leader_abandons_no_lost_disk_while_its_broker_holds_its_lease() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, "orders");
    let lease = register(&trio, 30_000);
    trio.kill(2);
    // The broker has restored its lease just after an operator declared the loss.
    let members = trio.call(0, "GET", "/v1/members", &Value::Null).1;
    let mut members = members["members"].as_array().expect("members").iter();
    let member = &members.find(|it| it["name"] == "n3").expect("n3")["member"];
    let drain = json!({ "member": member, "lost_disks": [placement(&trio)["volume"]] });
    let goals = json!({ "draining": { "n3": drain } });
    assert_eq!(trio.call(0, "PUT", "/v1/kv/_holdfast/partitions", &goals).0, 200);
    sleep(Duration::from_secs(20));
    assert_eq!(placement(&trio)["node"], "n3");
    eventually("the move", || (placement(&trio)["node"] != "n3").then_some(()));
    assert_eq!(send(&trio, "heartbeat", &lease).1["code"], "lease_lost");
}

#[test]
fn a_repair_takes_no_served_copy_from_a_broker_that_holds_its_lease() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 0, "orders");
    trio.stop(0);
    done(&run(&trio, "partition move orders/0 --to n3 --lost --timeout 30"));
    let (directory, _) = eventually("an empty copy", || copy_on(&trio, 2, "orders"));
    disk::write(directory.join("records"), "x").expect("the disk works");
    let lease = register(&trio, HOUR_MS);
    trio.start(0, binary(), &[]);
    next_step(&trio, "choose_copy");
    let choice = "partition repair --use orders/0=n1 --yes --timeout 10";
    assert!(last_words(&run(&trio, choice), 3).contains("the broker of n3"));
    assert_eq!(send(&trio, "release", &lease).0, 200);
    done(&run(&trio, choice));
    assert_eq!(placement(&trio)["node"], "n1");
}

#[test]
fn a_broker_keeps_its_lease_if_its_node_has_withdrawn_the_partition() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let directory = create_on(&trio, 2, "orders");
    let lease = register(&trio, HOUR_MS);
    disk::move_dir(directory, dir.path().join("away")).expect("the disk works");
    next_step(&trio, "find_disks");
    done(&run(&trio, MOVE_LOST));
    assert_eq!(send(&trio, "heartbeat", &lease).0, 200);
}

#[test]
fn the_broker_of_a_replaced_member_keeps_its_partitions_until_its_lease_ends() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, "orders");
    let lease = register(&trio, HOUR_MS);
    trio.wipe(2);
    trio.start(2, binary(), &[]);
    next_step(&trio, "replace");
    done(&run(&trio, "cluster replace n3"));
    let command = format!("{MOVE_LOST} --timeout 10");
    assert!(last_words(&run(&trio, &command), 3).contains("the broker of n3"));
    assert_eq!(send(&trio, "release", &lease).0, 200);
    let (_, rejection) = call_json(trio.port, "PUT", BROKER, &registration(HOUR_MS));
    assert_eq!(rejection["code"], "wrong_node", "{rejection}");
    // The broker of the new member has never had the partition.
    let lease = register(&trio, HOUR_MS);
    done(&run(&trio, &command));
    assert_eq!(send(&trio, "heartbeat", &lease).0, 200);
}
