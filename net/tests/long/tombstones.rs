//! Tombstone collection.

use crate::common::{Cluster, Testbed, binary, call_json, disk, eventually};
use serde_json::{Value, json};

/// The verdict, or the reason why there is none.
fn confirm(trio: &Cluster, kind: &str, name: &str, incarnation: &Value) -> Value {
    let asked = json!({ "kind": kind, "name": name, "incarnation": incarnation });
    let (_, said) = call_json(trio.port, "POST", "/v1/confirm", &asked);
    said.get("reason").unwrap_or(&said["verdict"]).clone()
}

/// The entries up to which the members have reported, in the order of their ids.
fn reports(trio: &Cluster) -> Vec<u64> {
    let (_, listed) = trio.call(0, "GET", "/v1/kv?prefix=_holdfast/cleared/", &Value::Null);
    let keys = listed["keys"].as_array().expect("keys").iter();
    let path = |key: &Value| format!("/v1/kv/{}", key["key"].as_str().expect("a key"));
    keys.map(|key| trio.call(0, "GET", &path(key), &Value::Null).1.as_u64().expect("a number"))
        .collect()
}

#[test]
fn a_tombstone_is_kept_while_a_member_is_down_or_a_copy_is_in_the_trash() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let made = |args: &[&str]| -> Value {
        serde_json::from_str(&trio.must(&[args, &["--json"]].concat())).expect("JSON")
    };
    let topic = made(&["topic", "create", "orders", "--partitions", "1"])["incarnation"].clone();
    made(&["topic", "create", "retries", "--partitions", "1"]);
    let link = made(&["link", "attach", "retries", "--parent", "orders"])["attachment"].clone();
    let of_orders = |trio: &Cluster, place: &str| {
        let paths = (0..3).flat_map(|node| disk::list(trio.data(node).join(place))).flatten();
        paths
            .filter(|path| disk::is_dir(path))
            .find(|path| path.to_string_lossy().contains("orders"))
    };
    eventually("the copy is made", || of_orders(&trio, "data/topics"));
    trio.stop(2);
    let detached: Value =
        serde_json::from_str(&trio.must(&["link", "detach", "retries", "--json"])).expect("JSON");
    let detached = detached["index"].as_u64().expect("an index");
    trio.must(&["topic", "delete", "orders"]);
    trio.must(&["cluster", "rules", "--keep-tombstones", "1s"]);
    // Wait for several rounds in which all running members have cleared the link.
    let mut seen: Vec<u64> = Vec::new();
    eventually("four rounds", || {
        let all = reports(&trio);
        seen.extend(
            all.iter().max().filter(|_| all.len() == 2 && all.iter().all(|at| *at >= detached)),
        );
        seen.dedup();
        (seen.len() >= 4).then_some(())
    });
    let is = |trio: &Cluster, kind, name, incarnation, verdict: &str| {
        eventually(verdict, || (confirm(trio, kind, name, incarnation) == verdict).then_some(()));
    };
    is(&trio, "attachment", "retries", &link, "gone");
    trio.start(2, binary(), &[]);
    is(&trio, "attachment", "retries", &link, "leader-unknown");
    // The entry that collected the link's tombstone would also have collected this one, if it were
    // eligible.
    is(&trio, "topic", "orders", &topic, "gone");
    disk::remove_dir_all(eventually("it is in the trash", || of_orders(&trio, "data/trash")))
        .expect("removed");
    is(&trio, "topic", "orders", &topic, "leader-unknown");
    trio.stop_all();
    let dump = crate::common::holdfast(&["log", "dump", &trio.data(0).to_string_lossy()]);
    let dump = crate::common::stdout(&dump);
    assert!(dump.contains("reap the tombstones, if 1000 ms old, of "), "{dump}");
}
