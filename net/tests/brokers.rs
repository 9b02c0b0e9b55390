//! Broker leases.

use crate::common::{Cluster, Testbed, binary, eventually, metric, stderr};
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn register(trio: &Cluster, at: u16, instance: &str, lease_ms: u64) -> (u16, Value) {
    let body = json!({ "instance": instance, "address": "10.0.0.3:9092", "lease_ms": lease_ms });
    trio.call(at, "PUT", "/v1/brokers/n3", &body)
}

fn with_fence(
    trio: &Cluster,
    at: u16,
    verb: &str,
    (instance, lease): (&str, &Value),
) -> (u16, Value) {
    let body = json!({ "fence": lease["fence"], "instance": instance });
    trio.call(at, "POST", &format!("/v1/brokers/n3/{verb}"), &body)
}

fn state(trio: &Cluster, at: u16) -> Value {
    let (_, all) = trio.call(at, "GET", "/v1/brokers?level=linearizable", &Value::Null);
    all["brokers"][0]["state"].clone()
}

#[test]
fn a_lease_survives_an_election_and_fencing_tokens_increase() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let (_, first) = register(&trio, 0, "first", 600_000);
    assert_eq!(
        (&first["serve_for_ms"], &first["heartbeat_every_ms"]),
        (&json!(480_000), &json!(100_000))
    );
    assert_eq!(register(&trio, 1, "first", 600_000), (200, first.clone()), "its answer was lost");
    let leads = |node: &u16| metric(trio.port + node, "holdfast_is_leader") == 1;
    let leader = eventually("a leader", || (0..3).find(leads));
    trio.kill(leader);
    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (status, refused) = register(&trio, one, "second", 2000);
    assert_eq!((status, &refused["code"]), (409, &json!("lease_held")), "{refused}");
    assert_eq!(with_fence(&trio, other, "heartbeat", ("first", &first)), (200, first.clone()));
    assert_eq!(with_fence(&trio, one, "release", ("second", &first)).1["code"], "lease_lost");
    assert!(stderr(&trio.run(&["broker", "forget", "n3"])).contains("still holds its lease"));

    assert_eq!(with_fence(&trio, one, "release", ("first", &first)).0, 200);
    let (_, second) = register(&trio, other, "second", 2000);
    assert!(second["fence"].as_u64() > first["fence"].as_u64(), "{second}");
    for verb in ["heartbeat", "release"] {
        assert_eq!(
            with_fence(&trio, one, verb, ("first", &first)).1["code"],
            "lease_lost",
            "{verb}"
        );
    }
    eventually("it is dead without heartbeats", || (state(&trio, one) == "dead").then_some(()));
    assert_eq!(register(&trio, one, "third", 2000).0, 201);
    assert_eq!(with_fence(&trio, one, "heartbeat", ("second", &second)).1["code"], "lease_lost");
}

#[test]
fn a_heartbeat_restores_an_expired_lease_unless_it_was_released_or_taken() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let expire = || eventually("it expires", || (state(&trio, 0) == "dead").then_some(()));
    let call = |verb, broker| with_fence(&trio, 1, verb, broker);
    let (_, first) = register(&trio, 0, "first", 2000);
    for _ in 0..2 {
        expire();
        assert_eq!(call("heartbeat", ("first", &first)), (200, first.clone()));
    }
    expire();
    let (_, second) = register(&trio, 0, "second", 2000);
    expire();
    assert_eq!(call("heartbeat", ("first", &first)).1["code"], "lease_lost", "it was taken");
    assert_eq!(call("release", ("second", &second)).0, 200);
    assert_eq!(call("heartbeat", ("second", &second)).1["code"], "lease_lost", "it was released");
}

#[test]
fn dead_brokers_get_no_partitions_and_draining_ones_are_notified() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let owners = |topic: &str| {
        trio.must(&["topic", "create", topic, "--partitions", "6"]);
        eventually("all have owners", || {
            let (_, said) = trio.call(0, "GET", &format!("/v1/topics/{topic}"), &Value::Null);
            let owners = said["owners"].as_array().filter(|owners| owners.len() == 6)?;
            owners
                .iter()
                .map(|one| one["node"].as_str().map(str::to_owned))
                .collect::<Option<BTreeSet<_>>>()
        })
    };
    let (_, lease) = register(&trio, 0, "a", 600_000);
    trio.must(&["node", "drain", "n3", "--yes"]);
    assert_eq!(
        (state(&trio, 1), &with_fence(&trio, 1, "heartbeat", ("a", &lease)).1["draining"]),
        (json!("draining"), &json!(true))
    );
    trio.must(&["node", "resume", "n3"]);
    with_fence(&trio, 0, "release", ("a", &lease));
    let listed = trio.must(&["broker", "list", "--linearizable"]);
    assert!(listed.contains("n3    dead   10.0.0.3:9092"), "{listed}");
    assert!(trio.must(&["node", "list"]).contains("its broker is dead"));
    assert!(!owners("without").contains("n3"));
    trio.must(&["broker", "forget", "n3"]);
    assert!(owners("with").contains("n3"));

    for (name, body, status) in [
        ("n9", json!({ "instance": "a", "address": "b" }), 404),
        ("n1", json!({ "instance": "", "address": "b" }), 400),
        ("n1", json!({ "instance": "a", "address": "\u{1b}[2J" }), 400),
        ("n1", json!({ "instance": "a", "address": "b", "lease_ms": 30 }), 400),
        ("n1", json!(["a", "b"]), 400),
    ] {
        assert_eq!(trio.call(0, "PUT", &format!("/v1/brokers/{name}"), &body).0, status, "{body}");
    }
}

#[test]
fn a_drain_resumes_with_the_broker_and_a_new_member_inherits_no_broker() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.must(&["topic", "create", "orders", "--partitions", "6"]);
    let of_n1 = |trio: &Cluster| trio.must(&["partition", "list"]).matches(" n1").count();
    eventually("n1 has partitions", || (of_n1(&trio) > 0).then_some(()));
    let asked = json!({ "instance": "a", "address": "b", "lease_ms": 2000 });
    for name in ["n2", "n3"] {
        trio.call(0, "PUT", &format!("/v1/brokers/{name}"), &asked);
    }
    let dead = || trio.must(&["broker", "list", "--linearizable"]).matches("dead").count();
    eventually("both are dead", || (dead() == 2).then_some(()));
    // Simulate a drain that was requested just before the brokers died.
    let member = trio.call(0, "GET", "/v1/members", &Value::Null).1["members"][0]["member"].clone();
    let wishes = json!({ "draining": { "n1": { "member": member } } });
    assert_eq!(trio.call(0, "PUT", "/v1/kv/_holdfast/partitions", &wishes).0, 200);
    let refused = trio.run(&["node", "drain", "n1", "--yes", "--timeout", "2"]);
    assert!(stderr(&refused).contains("the broker of n2 is dead"), "{}", stderr(&refused));
    let (_, lease) = register(&trio, 0, "b", 600_000);
    eventually("n1 is empty", || (of_n1(&trio) == 0).then_some(()));

    trio.wipe(2);
    trio.start(2, binary(), &[]);
    trio.must(&["cluster", "replace", "n3", "--timeout", "60"]);
    assert!(!trio.must(&["broker", "list", "--linearizable"]).contains("n3"));
    eventually("the broker of the lost machine is refused", || {
        (with_fence(&trio, 0, "heartbeat", ("b", &lease)).1["code"] == "lease_lost").then_some(())
    });
    assert_eq!(register(&trio, 0, "c", 2000).1["code"], "lease_held", "it may still serve");
}
