//! Clusters whose members support different entry types. All run this build, and one acts as an
//! older build.

use crate::common::{
    Cluster, Process, Testbed, binary, eventually, get_json, http_with, metric, stderr, stdout,
};
use serde_json::Value;

/// Makes a node act as a build without idempotency keys.
const OLDER: [&str; 2] = ["--upgrade-entry-types", "1012"];
const KEY: &str = "idempotency-key: \"a\"";

fn write(trio: &Cluster, node: u16) -> (u16, String) {
    http_with(trio.port + node, "PUT", "/v1/kv/k", &[KEY], b"v")
}

#[test]
fn a_new_entry_type_waits_for_all_members_and_then_excludes_older_builds() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::with_flags_on_n3(dir.path(), &OLDER);
    for node in 0..3 {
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
        assert_eq!(said["entry_types"]["held_back_by"], serde_json::json!(["n3"]), "{said}");
        assert_eq!(said["members"][2]["newest_type"], 1012, "{said}");
    }
    for command in [&["status"][..], &["cluster", "status"]] {
        let text = stdout(&trio.run(command));
        assert!(text.contains("new features wait for n3"), "{text}");
    }
    trio.stop(2);
    trio.start(2, binary(), &[]);
    trio.ready(2);
    let answer = eventually("it is used without anybody's doing", || {
        Some(write(&trio, 0)).filter(|(status, _)| *status == 200)
    });
    let answer: Value = serde_json::from_str(&answer.1).expect("JSON");
    let written = answer["index"].as_u64().expect("the index of the write");
    trio.node(0).wait_for_line("the first use", |line| {
        line.contains("entries of type 1013 are used from now on")
    });
    // If a node stops right after a write, the write is in its log but not yet in its store.
    eventually("the store of the last one holds it durably", || {
        (metric(trio.port + 2, "holdfast_checkpoint_index") >= written).then_some(())
    });
    trio.stop(2);
    let mut node = binary();
    node.args(["serve", "--config"]).arg(trio.dir.join("n3.toml")).args(OLDER);
    let mut node = Process::start(node);
    assert_eq!(node.ended(), Some(3), "{}", node.text());
    assert!(node.text().contains("the store has applied entries of type 1013"), "{}", node.text());
    trio.start(2, binary(), &[]);
    trio.ready(2);
    trio.start_seeded(3, &OLDER);
    let join = trio.run(&["cluster", "join", "n4", "--timeout", "20"]);
    assert_eq!(join.status.code(), Some(1), "{}", stderr(&join));
    assert!(stderr(&join).contains("does not know entries of type 1013"), "{}", stderr(&join));
    trio.stop_all();
}

/// Bootstraps a cluster, kills n3, and restarts the other two.
fn restarted_without_n3(dir: &std::path::Path, flags_of_n3: &[&str]) -> Cluster {
    let mut trio = Cluster::with_flags_on_n3(dir, flags_of_n3);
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
    let trio = restarted_without_n3(dir.path(), &[]);
    eventually("the write is accepted", || {
        let (status, body) = write(&trio, 0);
        assert!(!body.contains("older_member"), "{body}");
        (status == 200).then_some(())
    });
}

#[test]
fn an_older_member_that_is_down_still_blocks_new_entry_types_after_a_restart() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = restarted_without_n3(dir.path(), &OLDER);
    eventually("the write is rejected because of n3", || {
        let (status, body) = write(&trio, 0);
        assert_eq!(status, 503, "{body}");
        body.contains("\"older_member\":\"n3\"").then_some(())
    });
}
