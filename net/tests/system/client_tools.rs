//! `holdfast bench`, and the commands that `holdfast dev` prints.

use crate::common::{Dev, Process, binary, eventually, json, kill, stderr, stdout, wait_ready};
use rustix::process::Signal;
use std::process::{Command, Stdio};

#[test]
fn every_workload_verifies_and_incompatible_flags_are_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("cluster"), 1, &[]);
    let ledger = dir.path().join("acked");
    let ledger = ledger.to_str().expect("UTF-8");
    let bench = |flags: &'static str| {
        let short = ["bench", "--json", "--clients", "3", "--seconds", "0.3", "--acked", ledger];
        short.into_iter().chain(flags.split(' ')).collect::<Vec<_>>()
    };
    for flags in [
        "--batch 8 --keys 5",
        "--op swap",
        "--protocol binary --sessions --keys 50",
        "--protocol binary --sessions --op swap",
        "--protocol binary --sessions --op create",
        "--batch 4 --op create",
    ] {
        let report = dev.json(&bench(flags));
        assert!(report["errors"] == 0 && report["missed"] == 0, "{flags}: {report}");
        let found = dev.json(&["bench", "--json", "--check", ledger]);
        assert_eq!(found["acknowledged"], report["ops"], "{flags}");
        assert!(found["lost"] == 0 && found["overwritten"] == 0, "{flags}: {found}");
    }
    for flags in ["--sessions", "--batch 2 --protocol binary", "--batch 2 --op read"] {
        assert_eq!(dev.run(&bench(flags)).status.code(), Some(2), "{flags}");
    }
    dev.stop();
}

#[test]
fn the_swap_workload_detects_an_unexpected_value() {
    for protocol in ["http", "binary"] {
        let (_dir, dev) = Dev::temporary(1, &[]);
        let load = ["bench", "--json", "--op", "swap", "--clients", "1", "--seconds", "120"];
        let mut command = binary();
        command.args(dev.args(0, &load)).args(["--protocol", protocol]);
        let bench = command.stdout(Stdio::piped()).spawn().expect("it runs");
        let key = |n: usize| {
            let listed = dev.json(&["kv", "list", "--json"]);
            listed["keys"][n]["key"].as_str().map(str::to_owned)
        };
        let first = eventually("a key", || key(0));
        assert!(dev.run(&["kv", "put", &first, "another"]).status.success());
        eventually("it goes on under a fresh key", || key(1));
        kill(bench.id().into(), Signal::TERM);
        let output = bench.wait_with_output().expect("it ends");
        assert_eq!(output.status.code(), Some(1));
        assert!(stdout(&output).contains(r#""missed":1"#), "{}", stdout(&output));
        dev.stop();
    }
}

#[test]
fn a_load_that_is_stopped_reports_and_can_be_checked_while_another_runs() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Dev::start(&dir.path().join("cluster"), 1, &[]);
    let bench = |ledger: &str| {
        let mut command = binary();
        let words = ["bench", "--seconds", "600", "--clients", "4", "--json", "--acked", ledger];
        command.args(dev.args(0, &words));
        Process::start(command)
    };
    let ledger = |name: &str| dir.path().join(name).to_str().expect("UTF-8").to_owned();
    let (first, second) = (ledger("first"), ledger("second"));
    let written = |path: &str| {
        let lines = std::fs::read_to_string(path).unwrap_or_default().lines().count();
        (lines > 500).then_some(())
    };
    let mut stopped = bench(&first);
    eventually("some lines are recorded", || written(&first));
    kill(stopped.pid(), Signal::INT);
    assert_eq!(stopped.ended(), Some(0), "{}", stopped.text());
    stopped.wait_for_line("a report", |line| line.contains("\"ops\""));

    let running = bench(&second);
    eventually("some lines are recorded", || written(&second));
    for path in [&first, &second] {
        let told = dev.json(&["bench", "--check", path, "--json"]);
        assert_eq!(told["lost"], 0, "{told}");
        assert!(
            told["overwritten"].as_u64().is_some() && told["checked"].as_u64() > Some(0),
            "{told}"
        );
    }
    drop(running);
    dev.stop();
}

#[test]
fn commands_printed_by_dev_work_in_a_path_with_spaces() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start(&dir.path().join("my cluster's data"), 1, &[]);
    let shell = |line: &str| {
        let output = Command::new("sh").args(["-c", line]).output().expect("a shell");
        assert!(output.status.success(), "{line}: {}", stderr(&output));
    };
    for wanted in ["status --endpoint", "topic create", "topic list"] {
        shell(&dev.process.wait_for_line("a line to try", |line| line.contains(wanted)));
    }
    let url = dev.url(0);
    let pid = json(&["status", "--json", "--endpoint", &url])["members"][0]["pid"].clone();
    kill(pid.as_u64().expect("a process id"), Signal::KILL);
    let again = dev.process.wait_for_line("the line that starts it again", |line| {
        line.contains("holdfast serve --config")
    });
    let mut command = Command::new("sh");
    command.args(["-c", &format!("exec {again}")]);
    let node = Process::start(command);
    wait_ready(dev.http);
    drop(node);
    // Under `nohup` these tests, and `dev` with them, outlive a terminal.
    let status = std::fs::read_to_string("/proc/self/status").expect("this is Linux");
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).expect("a set");
    let outlives = ignored.trim().ends_with(['1', '3', '5', '7', '9', 'b', 'd', 'f']);
    kill(dev.process.pid(), if outlives { Signal::TERM } else { Signal::HUP });
    assert_eq!(dev.process.ended(), Some(0), "a closed terminal stops it in order");
}
