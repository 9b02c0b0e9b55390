//! Readiness under load.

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
        crate::common::watches::write(trio.port, "PUT", "/v1/kv/elected", b"");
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
