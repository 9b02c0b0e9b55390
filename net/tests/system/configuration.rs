//! Settings that depend on the process: its log format, its working directory and proxies.

use crate::common::nodes::{alone, wait_until_ready};
use crate::common::{
    Cluster, Process, binary, done, eventually, free_ports, holdfast, json, serve_among, stderr,
    text, wait_not_ready,
};
use serde_json::Value;
use std::fs::File;
use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

fn start(port: u16, dir: &Path, more: &[&str]) -> Process {
    let mut command = binary();
    command.arg("serve").args(alone(port, dir)).args(["--cluster-state", "new"]).args(more);
    let node = Process::start(command);
    wait_until_ready(&node, port);
    node
}

#[test]
fn a_mistyped_log_level_does_not_disable_logging() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_ports(2);
    let node = start(port, dir.path(), &["--log", "infp"]);
    node.wait_for_line("the slip", |line| line.contains("WARN") && line.contains("infp"));
    node.wait_for_line("what the default shows", |line| line.contains("bootstrapped cluster"));
}

fn is_json(text: &str) -> bool {
    !text.is_empty() && text.lines().all(|line| serde_json::from_str::<Value>(line).is_ok())
}

#[test]
fn fatal_errors_use_the_configured_log_format() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("n1.toml");
    std::fs::write(&file, "log_format = 'json'\nname = 1\n").expect("written");
    let file = file.to_str().expect("UTF-8");
    let run = |args: &[&str], var: &str| -> Output {
        let mut command: Command = binary();
        command.arg("serve").args(args).env("HOLDFAST_LOG_FORMAT", var);
        command.output().expect("the binary runs")
    };
    for (args, var) in [
        (&["--log-format", "json"][..], ""),
        (&["--log-format=json", "--nonsense"], ""),
        (&["--heartbeat-ms", "x"], "json"),
        (&["--name", "n1"], "JSON"),
        (&["--config", file], ""),
    ] {
        let output = run(args, var);
        assert_eq!(output.status.code(), Some(2), "{args:?}");
        assert!(is_json(&stderr(&output)), "{args:?}: {}", stderr(&output));
    }
    assert!(!is_json(&stderr(&run(&["--name", "n1"], ""))), "people read text");
    // A port in use fails after logging has started, so the error uses the log format.
    let port = free_ports(2);
    let _taken = std::net::TcpListener::bind(("127.0.0.1", port)).expect("free");
    let args = alone(port, &dir.path().join("n1"));
    let output = run(&args.iter().map(String::as_str).collect::<Vec<_>>(), "json");
    assert_eq!(output.status.code(), Some(3));
    assert!(is_json(&stderr(&output)), "{}", stderr(&output));

    for args in [&["status", "--json", "--nonsense"][..], &["kv", "put", "--json"], &["--json"]] {
        let output = holdfast(args);
        assert_eq!(output.status.code(), Some(2), "{args:?}");
        let said: Value = serde_json::from_slice(&output.stdout).expect("JSON on standard output");
        assert_eq!(said["code"], "usage", "{said}");
        assert!(!stderr(&output).is_empty());
    }
}

#[test]
fn clients_and_members_interpret_base_urls_alike() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_ports(6);
    let members =
        format!("n1=127.0.0.1:{},n2=127.0.0.1:{},n3=127.0.0.1:{}", port + 3, port + 4, port + 5);
    // A path that no proxy strips, an address that cannot be dialled, and a trailing slash.
    let urls = ["http://127.0.0.1:{}/holdfast/n1", "http://0.0.0.0:{}", "http://127.0.0.1:{}/"];
    let mut nodes = Vec::new();
    for (port, (name, url)) in (port..).zip(["n1", "n2", "n3"].into_iter().zip(urls)) {
        let url = url.replace("{}", &port.to_string());
        let more = ["--cluster-state", "new", "--http-advertise", url.as_str()];
        nodes.push(Process::start(serve_among(
            name,
            &members,
            port,
            &dir.path().join(name),
            &more,
        )));
    }
    for (port, node) in (port..).zip(&nodes) {
        wait_until_ready(node, port);
    }
    nodes[1].wait_for_line("a warning", |line| line.contains("WARN") && line.contains("0.0.0.0"));
    let at = format!("127.0.0.1:{}", port + 1);
    eventually("every node finds all three", || {
        let found = (port..port + 3).all(|port| {
            let status = json(&["status", "--json", "--endpoint", &format!("127.0.0.1:{port}")]);
            let members = status["members"].as_array().expect("members").clone();
            members.len() == 3 && members.iter().all(|m| m["healthy"] == true)
        });
        found.then_some(())
    });
    for endpoint in [
        at.clone(),
        format!("http://{at}/"),
        format!("HTTP://{at}"),
        format!("http://{at}/v1"),
        format!("http://{at}/behind/a/proxy"),
    ] {
        let mut command = binary();
        command.args(["kv", "put", "a", &endpoint, "--endpoint", &endpoint]);
        // This proxy does not exist, so the command must connect directly.
        command.env("http_proxy", "http://127.0.0.1:9").env("HTTP_PROXY", "http://127.0.0.1:9");
        let output = command.output().expect("the binary runs");
        assert!(output.status.success(), "{endpoint}: {}", stderr(&output));
        let read = json(&["kv", "get", "a", "--linearizable", "--json", "--endpoint", &endpoint]);
        assert_eq!(read["value"], endpoint.as_str());
    }
    let output = holdfast(&["status", "--timeout", "4", "--endpoint", &format!("https://{at}")]);
    assert_eq!(output.status.code(), Some(3));
    assert!(stderr(&output).contains("speaks no TLS"), "{}", stderr(&output));
}

#[test]
fn a_relative_path_in_the_file_is_relative_to_the_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().canonicalize().expect("it exists");
    let [etc, elsewhere] = ["etc", "elsewhere"].map(|name| root.join(name));
    let create = |path: &Path| std::fs::create_dir_all(path).expect("created");
    create(&etc);
    create(&elsewhere);
    std::fs::write(etc.join("token"), "t".repeat(32)).expect("written");
    std::fs::write(elsewhere.join("token"), "unrelated").expect("written");
    let text = "name = 'n1'\ndata_dir = 'data'\npeer_token_file = 'token'\n\
                [[initial_members]]\nname = 'n1'\npeer = '127.0.0.1:7700'\n";
    std::fs::write(etc.join("holdfast.toml"), text).expect("written");
    let resolves_to = |expected: &Path, warns: bool| {
        let args = ["config", "check", "--json", "--config", "../etc/holdfast.toml"];
        let output = binary().args(args).current_dir(&elsewhere).output().expect("it runs");
        let found: Value = serde_json::from_str(&done(&output)).expect("JSON");
        let data_dir = Path::new(found["settings"]["data_dir"]["value"].as_str().expect("a path"));
        let parent = data_dir.parent().expect("absolute").canonicalize().expect("it exists");
        assert_eq!(parent, expected, "{found}");
        assert_eq!(found["warnings"].to_string().contains("data_dir"), warns, "{found}");
    };
    resolves_to(&etc, false);
    // A node of an earlier release was given an empty volume in its working directory.
    create(&elsewhere.join("data/lost+found"));
    resolves_to(&elsewhere, true);
    create(&elsewhere.join("data/holiday photos"));
    resolves_to(&etc, false);
    create(&etc.join("data/store"));
    resolves_to(&etc, false);
    create(&elsewhere.join("data/store"));
    resolves_to(&elsewhere, true);
    std::fs::rename(etc.join("token"), elsewhere.join("token")).expect("moved");
    resolves_to(&elsewhere, true);
}

/// A mark beneath a mount point is as old as the installation when the volume goes missing.
#[test]
fn a_forgotten_mark_does_not_bootstrap_until_it_is_renewed() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::over(dir.path());
    let init =
        |trio: &Cluster, node| done(&holdfast(&["init", "--data-dir", text(&trio.data(node))]));
    let now = SystemTime::now();
    let times = [now - Duration::from_mins(61), now + Duration::from_hours(24), UNIX_EPOCH];
    for (node, written) in (0..3).zip(times) {
        init(&trio, node);
        let mark = File::open(trio.data(node).join("bootstrap")).expect("the mark");
        mark.set_modified(written).expect("changed");
    }
    trio.start_all();
    for node in 0..3 {
        wait_not_ready(trio.port + node, &["put its directory back", "holdfast init"]);
    }
    for node in 0..3 {
        let log = trio.stop_with_log(node);
        assert!(log.contains("has expired"), "{log}");
        init(&trio, node);
    }
    trio.start_all();
    trio.all_ready();
}
