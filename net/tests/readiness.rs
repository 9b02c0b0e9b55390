//! Liveness and readiness from the start of a node.

use crate::common::{Cluster, Process, binary, eventually, http, listens, metric};

const COMMIT: &str = "holdfast_commit_index";
const APPLIED: &str = "holdfast_last_applied_index";

#[test]
fn a_restarted_node_is_ready_only_after_catching_up() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    for round in 0..3 {
        trio.kill(2);
        // An election could otherwise take the whole second of load.
        crate::watch_faults::write(trio.port, "PUT", "/v1/kv/elected", b"");
        // Another snapshot is taken after 100 entries: in some rounds the node needs one.
        let report = trio.json(&["bench", "--clients", "8", "--seconds", "1", "--json"]);
        assert!(report["ops"].as_u64() > Some(0), "{report}");
        let port = trio.port;
        let committed = (0..2).map(|node| metric(port + node, COMMIT)).max().expect("two");
        trio.start(2, binary(), &[]);
        let port = port + 2;
        eventually("the node is ready", || {
            if !listens(port) {
                return None;
            }
            assert_eq!(http(port, "GET", "/livez", b"").0, 200, "alive from the first moment on");
            (http(port, "GET", "/readyz", b"").0 == 200).then_some(())
        });
        let applied = metric(port, APPLIED);
        assert!(applied >= committed, "round {round}: ready at {applied} of {committed}");
    }
}

#[test]
fn a_rule_makes_readiness_wait_for_the_first_sweep_and_the_probe_says_why() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.stop_all();
    // Without a quorum, n1 opens its directories and does not sweep them yet.
    trio.start(0, binary(), &[]);
    eventually("n1 has opened its directories", || {
        trio.local_status(0)
            .filter(|status| status["data"]["volume"].as_str().is_some_and(|id| !id.is_empty()))
    });
    let topics = trio.data(0).join("data/topics");
    std::fs::remove_dir(&topics).expect("it is empty");
    std::fs::write(&topics, b"in the way").expect("written");
    trio.start(1, binary(), &[]);
    trio.start(2, binary(), &[]);
    trio.all_ready();
    let port = trio.port;
    assert_eq!(
        metric(port, "holdfast_create_gate_open"),
        0,
        "by default it is ready before the sweep"
    );

    trio.json(&["cluster", "rules", "--ready-after-sweep", "on", "--json"]);
    eventually("the probe reports the failing sweep", || {
        let (status, said) = http(port, "GET", "/readyz", b"");
        (status == 503 && said.contains("first sweep") && said.contains("failed")).then_some(())
    });
    assert_eq!(metric(port, "holdfast_ready"), 0);
    assert_eq!(http(port, "GET", "/livez", b"").0, 200);
    std::fs::remove_file(&topics).expect("removed");
    std::fs::create_dir(&topics).expect("created");
    trio.ready(0);
    assert_eq!(metric(port, "holdfast_create_gate_open"), 1);
    trio.stop_all();
}

#[test]
fn a_node_is_not_ready_while_its_lag_exceeds_the_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::with_flags_on_n3(dir.path(), &["--ready-lag-entries", "1"]);
    let mut bench = binary();
    bench.args(trio.args(&["bench", "--clients", "32", "--seconds", "60"]));
    let load = Process::start(bench);
    // The time bound alone would require a stall, or a lag of thousands of entries.
    eventually("the node says that it is some entries behind", || {
        let (status, said) = http(trio.port + 2, "GET", "/readyz", b"");
        (status == 503 && said.contains("behind leader")).then_some(())
    });
    drop(load);
    trio.ready(2);
}
