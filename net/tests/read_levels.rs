//! A read is linearizable unless its caller asks for less.

use crate::common::{
    Cluster, Testbed, block_on, done, eventually, http, parse_json, stderr, stdout,
};
use holdfast_client::{Client, Level, Options};
use std::path::Path;
use std::time::Duration;

const READS: [&str; 10] = [
    "/v1/kv/colour",
    "/v1/kv",
    "/v1/topics",
    "/v1/topics/orders",
    "/v1/topics/orders/schemas",
    "/v1/partitions",
    "/v1/links",
    "/v1/brokers",
    "/v1/remotes",
    "/v1/streams",
];

/// A cluster of which only n1 runs. It has a key and a topic.
fn without_a_quorum(dir: &Path) -> Cluster {
    let mut trio = Cluster::of_three(dir, &[]);
    done(&trio.run_at(0, &["kv", "put", "colour", "blue"]));
    done(&trio.run_at(0, &["topic", "create", "orders"]));
    trio.kill(1);
    trio.kill(2);
    eventually("n1 is not ready", || {
        (http(trio.port, "GET", "/readyz", b"").0 == 503).then_some(())
    });
    trio
}

#[test]
fn without_a_quorum_an_http_read_fails_unless_it_is_local() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = without_a_quorum(dir.path());
    let get = |path: &str| http(trio.port, "GET", path, b"");
    for path in READS {
        let (status, body) = get(&format!("{path}?timeout_ms=300"));
        assert_eq!(status, 503, "{path}: {body}");
    }
    for path in READS.into_iter().filter(|path| *path != "/v1/streams") {
        let (_, body) = get(&format!("{path}?timeout_ms=300"));
        assert!(body.contains("level=local"), "{path}: {body}");
        assert_eq!(get(&format!("{path}?level=local")).0, 200, "{path}");
        assert_eq!(get(&format!("{path}?max_age_ms=3600000")).0, 200, "{path}");
    }
    assert_eq!(get("/v1/topics/missing?timeout_ms=300").0, 503, "it may exist elsewhere");
    for path in ["/v1/status", "/v1/members", "/v1/next-step", "/livez", "/metrics", "/"] {
        assert_eq!(get(path).0, 200, "{path}");
    }
}

#[test]
fn without_a_quorum_a_command_fails_unless_it_is_local() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = without_a_quorum(dir.path());
    let data = trio.data(0).display().to_string();
    let run = |line: &str| trio.run_at(0, &line.split(' ').collect::<Vec<_>>());
    let reads = ["kv get colour", "kv get --prefix c", "kv list", "topic describe orders"];
    let lists = ["topic list", "partition list", "link list", "broker list", "remote list"];
    let of_access = ["user", "role"].map(|kind| format!("{kind} list --data-dir {data}"));
    for command in reads.into_iter().chain(lists).chain(of_access.iter().map(String::as_str)) {
        let failed = run(&format!("{command} --timeout 2"));
        assert_eq!(failed.status.code(), Some(3), "{command}: {}", stdout(&failed));
        assert!(stderr(&failed).contains("--local"), "{command}: {}", stderr(&failed));
        done(&run(&format!("{command} --local")));
    }
    assert_eq!(done(&run("kv get colour --local")), "blue");
    assert!(parse_json(&stdout(&run("status --json")))["members"].is_array());
    assert!(stdout(&run("health")).contains("unavailable"));
}

#[test]
fn the_default_level_of_the_client_needs_a_quorum() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = without_a_quorum(dir.path());
    let options = Options { timeout: Duration::from_secs(1), ..Options::default() };
    let client = Client::with([format!("http://127.0.0.1:{}", trio.port)], options).expect("a URL");
    assert!(block_on(client.get("colour", Level::default())).is_err());
    assert!(block_on(client.get("colour", Level::Local)).expect("a local read").is_some());
}
