//! Clusters whose members support different entry types. All run this build, and one acts as a build without
//! idempotency keys. That type stands in for the next one.

use crate::common::{
    Cluster, Process, Testbed, binary, eventually, get_json, http_with, metric, single, stderr,
    stdout,
};
use holdfast_fsm::levels::TYPE_OF_FIRST_RELEASE;
use holdfast_host::peer::Listener;
use holdfast_net::config::Settings;
use holdfast_net::node::Node;
use serde_json::{Value, json};
use std::path::Path;

const KEY: &str = "idempotency-key: \"a\"";

fn write(trio: &Cluster, node: u16) -> (u16, String) {
    http_with(trio.port + node, "PUT", "/v1/kv/k", &[KEY], b"v")
}

/// Starts a node that acts as the older build. It serves no HTTP. Only a program can set so low a type.
pub(crate) fn start_older(cluster: &mut Cluster, node: u16) -> &mut Process {
    let member = |node| format!("{}={}", Cluster::name(node), cluster.peer(node)).parse();
    let settings = Settings {
        name: Some(Cluster::name(node)),
        data_dir: Some(cluster.data(node)),
        peer_addr: Some(cluster.peer(node)),
        initial_members: Some((0..3).map(|node| member(node).expect("a member")).collect()),
        segment_bytes: Some(65536),
        ..Settings::default()
    };
    let process = Process::embedding(async move {
        let config = settings.validate().expect("valid settings");
        let listener = Listener::bind(config.peer_addr).await.expect("the port is free");
        let builder = Node::builder(config).newest_entry_type(TYPE_OF_FIRST_RELEASE);
        let ended = builder.start_on(listener).expect("it starts").join().await;
        ended.inspect_err(|error| tracing::error!("{error}")).map_or(1, |()| 0)
    });
    cluster.nodes[usize::from(node)].insert(process)
}

/// Three members. n1 and n2 know that n3 acts as the older build.
pub(crate) fn with_older_n3(dir: &Path) -> Cluster {
    let mut trio = Cluster::of_three(dir, &[]);
    trio.stop(2);
    start_older(&mut trio, 2);
    for node in 0..2 {
        eventually("n3 is known to be older", || {
            (trio.local_status(node)?["entry_types"]["held_back_by"] == json!(["n3"])).then_some(())
        });
    }
    trio
}

#[test]
fn a_new_entry_type_waits_for_all_members_and_then_excludes_older_builds() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = with_older_n3(dir.path());
    for node in 0..2 {
        eventually("n3 is named", || {
            let (status, body) = write(&trio, node);
            assert_eq!(status, 503, "{body}");
            body.contains("\"older_member\":\"n3\"").then_some(())
        });
    }
    trio.node(0).wait_for_line("why not yet", |line| {
        line.contains("entries of type 1013 are not used yet, because of n3 (build ")
    });
    for path in ["/v1/status", "/v1/members"] {
        let said = get_json(trio.port, path);
        assert_eq!(said["entry_types"]["held_back_by"], json!(["n3"]), "{said}");
        assert_eq!(said["members"][2]["newest_type"], 1012, "{said}");
    }
    for command in [&["status"][..], &["cluster", "status"]] {
        let text = stdout(&trio.run(command));
        assert!(text.contains("new features wait for n3"), "{text}");
    }
    trio.kill(2);
    trio.start(2, binary(), &[]);
    trio.ready(2);
    let answer = eventually("it is used without anybody's doing", || {
        Some(write(&trio, 0)).filter(|(status, _)| *status == 200)
    });
    let answer: Value = serde_json::from_str(&answer.1).expect("JSON");
    let written = answer["index"].as_u64().expect("the index of the write");
    // If a node stops right after a write, the write is in its log but not yet in its store.
    eventually("the store of the last one holds it durably", || {
        (metric(trio.port + 2, "holdfast_checkpoint_index") >= written).then_some(())
    });
    trio.stop(2);
    let node = start_older(&mut trio, 2);
    assert_eq!(node.ended(), Some(1), "{}", node.text());
    assert!(node.text().contains("the store has applied entries of type 1013"), "{}", node.text());
    trio.start(2, binary(), &[]);
    trio.ready(2);
    start_older(&mut trio, 3);
    let join = trio.run(&["cluster", "join", "n4", "--timeout", "20"]);
    assert_eq!(join.status.code(), Some(1), "{}", stderr(&join));
    assert!(stderr(&join).contains("does not know entries of type 1013"), "{}", stderr(&join));
}

/// Kills n3, and restarts the other two.
fn restarted_without_n3(mut trio: Cluster) -> Cluster {
    trio.kill(2);
    (0..2).for_each(|node| trio.stop(node));
    for node in 0..2 {
        trio.start(node, binary(), &[]);
    }
    (0..2).for_each(|node| trio.ready(node));
    trio
}

#[test]
fn a_restarted_majority_remembers_the_version_of_a_member_that_is_down() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = restarted_without_n3(Cluster::of_three(dir.path(), &[]));
    let status = get_json(trio.port, "/v1/status");
    assert_eq!(status["members"][2]["build"], env!("CARGO_PKG_VERSION"), "{status}");
}

#[test]
fn a_pin_below_the_type_of_the_oldest_peer_is_raised_with_a_warning() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single(dir.path(), &["--upgrade-entry-types", "1012"]);
    node.wait_for_line("the warning", |line| {
        line.contains("WARN") && line.contains("upgrade.entry_types is 1012")
    });
    assert_eq!(http_with(port, "PUT", "/v1/kv/k", &[KEY], b"v").0, 200);
}

#[test]
fn an_older_member_that_is_down_still_blocks_new_entry_types_after_a_restart() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = restarted_without_n3(with_older_n3(dir.path()));
    eventually("the write is rejected because of n3", || {
        let (status, body) = write(&trio, 0);
        assert_eq!(status, 503, "{body}");
        body.contains("\"older_member\":\"n3\"").then_some(())
    });
}
