//! Experiments give the times that follow from their settings.
#![expect(clippy::disallowed_methods, reason = "the command reads and writes files")]

use crate::common::experiments::{medians, report, run};

#[track_caller]
fn assert_near(found: &[f64], expected: &[f64]) {
    let is_near = |(a, b): (&f64, &f64)| a == b || b.is_finite() && (a - b).abs() <= 0.5 + b / 50.0;
    assert!(found.len() == expected.len() && found.iter().zip(expected).all(is_near), "{found:?}");
}

#[test]
fn latency_follows_from_delays_disks_and_bandwidth() {
    let text = r#"
        trials = 1
        leader = "b"
        regions = { a = { b = 20, c = 90 }, b = { c = 60 } }
        disk.sync_ms = 5
        workload = { at = ["b", "c"], interval_ms = 170 }
        case = [
            {},
            { workload = { at = "b", read_percent = 100, read_level = ["read-index", "lease", "local"] } },
            { workload = { at = "b", value_bytes = 50000 }, network.bandwidth_mbit = 10 },
        ]"#;
    // A follower learns of a commit only after its own acknowledgement, so c needs two round trips.
    assert_near(&medians(&report(text, &[]), "latency_ms"), &[25.0, 125.0, 20.0, 0.2, 0.2, 65.0]);
}

#[test]
fn each_fault_of_the_leader_costs_one_election() {
    let text = r#"
        trials = 3
        duration_ms = 100
        [faults.x]
        kind = ["kill", "power-loss", "pause", "partition", "stall-disk", "none"]
        target = "leader"
        at_ms = 50"#;
    let report = report(text, &[]);
    assert_near(&medians(&report, "elections"), &[1.0, 1.0, 1.0, 1.0, 1.0, 0.0]);
    let (failover, unavailable) =
        (medians(&report, "failover_ms"), medians(&report, "unavailable_ms"));
    assert!(
        failover.len() == 5
            && failover[0] < 50.0
            && failover[1..4].iter().all(|it| (140.0..310.0).contains(it)),
        "{report}"
    );
    assert!(unavailable[1] > 140.0 && unavailable[5] < 5.0, "{report}");
}

#[test]
fn an_outage_without_an_end_is_infinite_and_a_short_pause_is_none() {
    let text = r#"
        trials = 1
        limit_ms = 500
        faults.x = [
            { kind = "kill", target = "n1 n2", at_ms = 50 },
            { kind = "pause", target = "leader", at_ms = 50, for_ms = 20 },
        ]"#;
    let report = report(text, &[]);
    assert_near(&medians(&report, "failover_ms"), &[f64::INFINITY]);
    assert!(medians(&report, "unavailable_ms")[0].is_infinite());
    assert!((290.0..=300.0).contains(&medians(&report, "throughput")[1]), "{report}");
}

#[test]
fn one_waiting_client_is_no_outage_and_a_lost_leader_is_reported() {
    let cut = report(
        "trials = 1\nfaults.x = { kind = 'partition', target = 'follower', at_ms = 300 }",
        &[],
    );
    assert!(medians(&cut, "unavailable_ms")[0] <= 11.0 && !cut.contains("warning"), "{cut}");
    let distant = report("trials = 1\nregions = { a = { b = 400, c = 400 }, b = { c = 20 } }", &[]);
    assert!(distant.contains("warning: case 1 had elections"), "{distant}");
}

#[test]
fn faults_combine() {
    let text = r#"
        trials = 1
        limit_ms = 500
        workload = { at = "leader", value_bytes = 0 }
        faults.a = { kind = "pause", target = "leader", at_ms = 0, for_ms = 20 }
        faults.b = { kind = "kill", target = "leader", at_ms = 250 }
        case = [
            {},
            { faults.b = { kind = "drop-entries", target = "n2 n3" } },
            { faults.b.target = "follower", faults.c = { kind = "kill", target = "follower", at_ms = 260 } },
        ]"#;
    let report = report(text, &[]);
    let unavailable = medians(&report, "unavailable_ms");
    assert!(medians(&report, "failover_ms")[0] < 50.0 && unavailable[0] < 50.0, "{report}");
    assert_near(&unavailable[1..], &[f64::INFINITY; 2]);
}

#[test]
fn output_depends_only_on_the_settings_and_a_trial_replays() {
    let text =
        "trials = 3\nduration_ms = 200\nname = '<a>, \"b\"'\nnetwork.loss_percent = [0, 10]\n";
    let [first, second] =
        [(text.to_owned(), "1"), (format!("\u{feff}{}", text.replace('\n', " \r\n")), "3")].map(
            |(text, jobs)| {
                let folder = tempfile::tempdir().expect("a folder");
                assert!(
                    run(folder.path(), &text, &["--jobs", jobs, "--out", "."]).status.success()
                );
                ["x.csv", "x.svg"]
                    .map(|it| std::fs::read_to_string(folder.path().join(it)).expect("written"))
            },
        );
    assert_eq!(first, second);
    let replay = report(text, &["--trial", "2:3", "--trace", "-"]);
    let row = format!(
        "\n2,\"<a>, \"\"b\"\", loss_percent=10\",10,3,bytes,{}\n",
        medians(&replay, "bytes")[0]
    );
    assert!(
        first[0].contains(&row)
            && first[1].contains("&lt;a&gt;")
            && replay.contains("the measurement starts")
    );
}

#[test]
fn the_experiments_of_the_book_run() {
    let median = |text, trial, metric| medians(&report(text, &["--trial", trial]), metric)[0];
    assert!((75.0..1000.0).contains(&median(
        include_str!("../../experiments/elections.toml"),
        "6:1",
        "failover_ms"
    )));
    assert!((70.0..76.0).contains(&median(
        include_str!("../../experiments/regions.toml"),
        "1:1",
        "latency_ms"
    )));
    let stale = |trial| median(include_str!("../../experiments/staleness.toml"), trial, "replayed");
    assert!(stale("1:1") <= 12.0 && stale("5:1") > 12.0);
}
