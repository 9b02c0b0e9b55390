//! Liveness and readiness from the start of a node.

use crate::common::{Cluster, Testbed, binary, disk, eventually, http, metric, sleep};
use std::time::Duration;

#[test]
fn a_rule_makes_readiness_wait_for_the_first_sweep_and_the_probe_says_why() {
    let _testbed = Testbed::start();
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
    disk::remove_dir_all(&topics).expect("it is empty");
    disk::write(&topics, b"in the way").expect("written");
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
    disk::remove_file(&topics).expect("removed");
    disk::create_dir(&topics).expect("created");
    trio.ready(0);
    assert_eq!(metric(port, "holdfast_create_gate_open"), 1);
    trio.stop_all();
}

#[test]
fn a_member_with_a_rebuilt_store_takes_partitions_at_once_and_is_advised_to_restart() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    trio.stop(0);
    disk::write(trio.data(0).join("store/meta.redb"), [7; 8192]).expect("the disk works");
    trio.start(0, binary(), &[]);
    trio.all_ready();
    sleep(Duration::from_secs(3));
    assert_eq!(metric(trio.port, "holdfast_create_gate_open"), 1);
    let (_, step) = http(trio.port, "GET", "/v1/next-step", b"");
    assert!(step.contains("a restart clears this alarm") && !step.contains("Wait"), "{step}");
    trio.stop_all();
}
