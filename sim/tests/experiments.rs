//! A short experiment runs, and mistakes are rejected by line.

use crate::common::experiments::{medians, report, run};

#[test]
fn a_machine_without_power_lets_its_clients_time_out() {
    let text = r#"
        trials = 1
        workload = { at = "n2", requests = 2, interval_ms = 900, timeout_ms = 400 }
        faults.x = { kind = ["kill", "power-loss"], target = "n2", at_ms = 0 }"#;
    let report = report(text, &[]);
    let waits = medians(&report, "unavailable_ms");
    assert!(waits[0] < 20.0 && waits[1] > 400.0, "{report}");
}

#[test]
fn mistakes_name_their_line() {
    let folder = tempfile::tempdir().expect("a folder");
    for (mistake, message) in [
        ("memebrs = 3", "unknown field `memebrs`"),
        ("members = [3, 26]", "members must be from 1 to 25"),
        ("members = []", "a list has 1 to"),
        ("disk.sync_ms = '5s'", "expected milliseconds"),
        ("timers.election_ms = '300-150'", "expected milliseconds"),
        ("network.loss_percent = 0.01", "network.loss_percent must be"),
        ("case = { disk = [{ sync_ms = 2 }] }\ndisk.apply_ms = 1", "a table and a list"),
        ("case = { disk = { sync_ms = 2 } }\ndisk = [{ apply_ms = 1 }]", "a table and a list"),
        ("leader = 'n4'", "leader names no member"),
        ("leader = ''", "leader names no member"),
        ("regions.a = { b = 1, c = 1 }", "regions lacks the round trip between b and c"),
    ] {
        let output = run(folder.path(), &format!("trials = 1\n{mistake}\n"), &[]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && error.contains(&format!("line 2: {message}")),
            "{error}"
        );
    }
}
