//! `holdfast dev` after a kill and after a restart.

use crate::common::{Dev, eventually, http, kill, listens, metric, stderr};
use rustix::process::Signal;

#[test]
fn killing_dev_stops_its_nodes_and_loses_no_acknowledged_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = dir.path().join("acked");
    let ledger = ledger.to_str().expect("UTF-8");
    let mut dev = Dev::start(&dir.path().join("cluster"), 3, &["--snapshot-entries", "50"]);
    let bench = ["bench", "--clients", "4", "--seconds", "1", "--acked", ledger, "--json"];
    let report = eventually("a load of more than 20 writes", || {
        Some(dev.json(&bench)).filter(|report| report["ops"].as_u64() > Some(20))
    });
    for key in ["op", "protocol", "clients", "seconds", "ops_per_s", "p50_ms", "p99_ms", "max_ms"] {
        assert!(!report[key].is_null(), "{key} in {report}");
    }
    assert!(report["longest_gap_ms"].is_number() && report["errors"].is_number(), "{report}");
    // On a busy machine one second of load is too few entries for a snapshot.
    eventually("a snapshot", || {
        http(dev.http, "PUT", "/v1/kv/filler", b"x");
        (metric(dev.http, "holdfast_snapshot_index") > 0).then_some(())
    });

    kill(dev.process.pid(), Signal::KILL);
    dev.process.ended();
    let base = dev.http;
    let ports = base..base + 6;
    eventually("the nodes end with dev", || ports.clone().all(|p| !listens(p)).then_some(()));
    drop(dev);

    let dev = Dev::start_at(&dir.path().join("cluster"), 3, base, &["--snapshot-entries", "50"]);
    dev.must(&["bench", "--check", ledger]);
    let snapshots: u64 = (0..3).map(|i| metric(base + i, "holdfast_snapshot_index")).sum();
    assert!(snapshots > 0, "snapshots are taken");

    // The check detects a missing write.
    let forged = r#"{"op":"put","key":"bench-99999","value":"x","index":1}"#;
    std::fs::write(ledger, forged).expect("written");
    let check = dev.run(&["bench", "--check", ledger]);
    assert_eq!(check.status.code(), Some(1), "{}", stderr(&check));
    dev.stop();
}

#[test]
fn a_new_dev_cluster_has_three_rules_on_and_a_restart_keeps_changes() {
    let dir = tempfile::tempdir().expect("a directory");
    let rules = |dev: &Dev, change: &[&str]| {
        let rules = dev.json(&[&["cluster", "rules", "--json"], change].concat());
        ["check_owners", "ready_after_sweep", "rebalance_on_join"].map(|it| rules[it] == true)
    };
    let dev = Dev::start(dir.path(), 1, &[]);
    assert_eq!(rules(&dev, &[]), [true; 3]);
    assert_eq!(rules(&dev, &["--rebalance-on-join", "off"]), [true, true, false]);
    let port = dev.http;
    dev.stop();
    let dev = Dev::start_at(dir.path(), 1, port, &[]);
    assert_eq!(rules(&dev, &[]), [true, true, false]);
    dev.stop();
}
