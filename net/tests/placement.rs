//! Where nodes place partitions: children apart from their parents, and a share on each new voter.

use crate::common::{Cluster, Testbed, eventually, get_json, http, http_json, stderr};
use serde_json::{Value, json};

/// The owner of each partition, once all `count` have one.
fn owners(port: u16, topic: &str, count: usize) -> Vec<Value> {
    eventually("every partition has an owner", || {
        let topic = get_json(port, &format!("/v1/topics/{topic}?level=linearizable"));
        let owners = topic["owners"].as_array().filter(|owners| owners.len() == count)?;
        Some(owners.iter().map(|owner| owner["node"].clone()).collect())
    })
}

fn run(cluster: &Cluster, command: &str) {
    let output = cluster.run_at(0, &command.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{command}: {}", stderr(&output));
}

#[test]
fn new_voters_get_their_share_and_a_topic_created_with_its_link_avoids_its_parent() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::of_one(dir.path(), &[]);
    let port = cluster.port;
    let rules = cluster.cluster(0, &["rules", "--rebalance-on-join", "on"]);
    assert!(rules["rebalance_on_join"] == true && rules["separate_children"] == false, "{rules}");
    run(&cluster, "topic create orders --partitions 6");
    assert_eq!(owners(port, "orders", 6), ["n1"; 6]);
    assert_eq!(get_json(port, "/v1/members")["entry_types"]["used"], 1021);

    cluster.grow_to_three();
    eventually("each voter has two partitions", || {
        let said = get_json(port, "/v1/nodes");
        let counts: Vec<_> =
            said["nodes"].as_array()?.iter().map(|node| node["partitions"].clone()).collect();
        (counts == [2, 2, 2] && said["rebalancing"] == false).then_some(())
    });

    run(&cluster, "topic create copy --partitions 6 --parent orders --delay 30s");
    let (parent, child) = (owners(port, "orders", 6), owners(port, "copy", 6));
    assert!(parent.iter().zip(&child).all(|(a, b)| a != b), "{parent:?} {child:?}");
    let link = get_json(port, "/v1/links/copy?level=linearizable");
    assert!(link["parent"] == "orders" && link["delay_ms"] == 30_000, "{link}");
    assert_eq!(link["attachment"], link["child_incarnation"], "one entry created both");
}

#[test]
fn a_topic_with_a_link_is_created_completely_or_not_at_all() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let port = trio.port;
    let create = |link: &Value| {
        let body = json!({ "name": "copy", "partitions": 2, "link": link }).to_string();
        http_json(port, "POST", "/v1/topics", &["idempotency-key: a"], &body)
    };

    assert_eq!(http(port, "POST", "/v1/topics", br#"{"name":"orders","partitions":2}"#).0, 201);
    owners(port, "orders", 2);
    let link = json!({ "parent": "orders" });
    for (link, expected) in [
        (json!({ "parent": "nobody" }), (404, "topic_not_found")),
        (json!({ "parent": "orders", "tails": [1] }), (400, "invalid_argument")),
        (json!({ "parent": "orders", "parent_incarnation": 1 }), (412, "wrong_incarnation")),
    ] {
        let (status, said) = create(&link);
        assert!(status == expected.0 && said["code"] == expected.1, "{link}: {status} {said}");
    }
    assert_eq!(http(port, "GET", "/v1/topics/copy?level=linearizable", b"").0, 404);
    let created = create(&link);
    assert_eq!(created.0, 201, "{created:?}");
    assert_eq!(create(&link), created, "a retry gets the first response");
    trio.stop_all();
}
