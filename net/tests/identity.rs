//! Node identity: duplicate names, wiped directories, and two `dev` processes on one directory.

use crate::common;
use crate::common::{
    Dev, Process, binary, eventually, get_json, http, kill, restart, serve_among, stderr,
    wait_not_ready,
};
use rustix::process::Signal;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

/// Kills a node of `dev`, and returns its restart command.
fn killed(dev: &Dev, name: &str) -> String {
    kill(member(dev, name)["pid"].as_u64().expect("a process id"), Signal::KILL);
    dev.restart_line(name)
}

/// A member's entry in the cluster status from the first node.
fn member(dev: &Dev, name: &str) -> Value {
    let status = get_json(dev.http, "/v1/status");
    let members = status["members"].as_array().expect("members");
    members.iter().find(|m| m["name"] == name).cloned().expect("it is listed")
}

fn all_healthy(dev: &Dev) -> Option<()> {
    let status = dev.status();
    let well = status["members"].as_array()?.iter().all(|m| m["healthy"] == true);
    (well && !status["leader"].is_null()).then_some(())
}

/// Counts the lines of a node's log that contain `what`.
fn said(dir: &Path, name: &str, what: &str) -> usize {
    let log = std::fs::read_to_string(dir.join(format!("{name}.log"))).expect("a log");
    log.lines().filter(|line| line.contains(what)).count()
}

#[test]
fn an_empty_node_cannot_displace_a_member_of_the_same_name() {
    let (dir, dev) = Dev::temporary(3, &[]);
    let ports = common::free_ports(2);
    let mut members: Vec<String> =
        (0..3).map(|i| format!("n{}=127.0.0.1:{}", i + 1, dev.peer_port(i))).collect();
    members[1] = format!("n2=127.0.0.1:{}", ports + 1);
    let data = dir.path().join("impostor");
    let impostor = Process::start(serve_among("n2", &members.join(","), ports, &data, &[]));
    let line = impostor
        .wait_for_line("it says who it is not", |line| line.contains("under another member id"));
    let real = member(&dev, "n2");
    assert!(line.contains(real["member"].as_str().expect("an id")), "{line}");
    for name in ["n1", "n3"] {
        eventually("the others say so", || {
            (said(dir.path(), name, "an empty node uses the name n2") == 1).then_some(())
        });
    }
    assert_eq!(real["http"], dev.url(1), "{real}");
    eventually("nothing is wrong with the members", || all_healthy(&dev));
    // Partitions still go to all three: the one that is connected is the member.
    let topic = dev.json(&["topic", "create", "orders", "--partitions", "3", "--json"]);
    let owners: Vec<&Value> =
        topic["owners"].as_array().expect("owners").iter().map(|o| &o["node"]).collect();
    assert!(owners.contains(&&Value::from("n2")), "{topic}");

    // The empty node cannot displace the member while it is down either.
    let line = killed(&dev, "n2");
    let gone = eventually("it is seen to be away", || {
        Some(member(&dev, "n2")).filter(|m| m["role"] == "unreachable")
    });
    assert_eq!(gone["http"], dev.url(1), "{gone}");
    let again = restart(&line);
    eventually("the member is back", || all_healthy(&dev));
    assert_eq!(member(&dev, "n2")["member"], real["member"]);
    drop((again, impostor));
    dev.stop();
}

#[test]
fn a_wiped_member_is_detected_and_works_once_restored() {
    let (dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["kv", "put", "color", "green", "--json"]);
    eventually("all have it", || all_healthy(&dev));
    let before = member(&dev, "n2")["member"].as_str().expect("an id").to_owned();
    let line = killed(&dev, "n2");
    let (data, aside) = (dir.path().join("n2"), dir.path().join("aside"));
    std::fs::rename(&data, &aside).expect("moved");
    let mut empty = restart(&line);
    let ready = wait_not_ready(dev.http + 1, &["under another member id"]);
    for part in [before.as_str(), "put its directory back", "cluster replace"] {
        assert!(ready.contains(part), "{part}: {ready}");
    }
    assert!(!ready.contains("form a new"), "{ready}");
    empty.wait_for_line("the warning", |line| line.contains("under another member id"));
    assert_eq!(empty.text().matches("under another member id").count(), 1, "{}", empty.text());
    let (status, body) = http(dev.http + 1, "PUT", "/v1/kv/color", b"blue");
    assert!(status == 503 && body.contains("\"code\":\"not_ready\""), "{status} {body}");
    assert!(body.contains("belongs to no cluster") && body.contains("ask another"), "{body}");
    let why = eventually("status says it", || {
        Some(member(&dev, "n2")).filter(|m| m["role"] == "waiting")
    });
    assert!(why["reason"].as_str().is_some_and(|r| r.contains("another member id")), "{why}");
    for name in ["n1", "n3"] {
        eventually("the others say so, once", || {
            (said(dir.path(), name, "an empty node uses the name n2") == 1).then_some(())
        });
    }
    assert_eq!(http(dev.http, "PUT", "/v1/kv/color", b"red").0, 200, "they go on");
    empty.stop();
    std::fs::remove_dir_all(&data).expect("removed");
    std::fs::rename(&aside, &data).expect("moved");
    let again = restart(&line);
    eventually("it is a member again", || all_healthy(&dev));
    assert_eq!(member(&dev, "n2")["member"], before.as_str());
    drop(again);
    dev.stop();
}

/// Nothing is written between the copy and its start, so no peer record is ahead of it.
#[test]
fn a_clone_of_a_running_member_is_rejected() {
    let (dir, dev) = Dev::temporary(3, &[]);
    eventually("all are well", || all_healthy(&dev));
    let (pid, copy) = (member(&dev, "n3")["pid"].clone(), dir.path().join("copy"));
    eventually("a copy during which no file went", || {
        let mut cp = Command::new("cp");
        cp.arg("-aT").arg(dir.path().join("n3")).arg(&copy).status().ok()?.success().then_some(())
    });
    let port = common::free_ports(2);
    let (n1, n2, n3) = (dev.peer_port(0), dev.peer_port(1), port + 1);
    let members = format!("n1=127.0.0.1:{n1},n2=127.0.0.1:{n2},n3=127.0.0.1:{n3}");
    let mut twin = Process::start(serve_among("n3", &members, port, &copy, &[]));
    twin.wait_for_line("it is told why", |line| line.contains("n3 runs already"));
    dev.json(&["kv", "put", "color", "green", "--json"]);
    eventually("the members go on", || all_healthy(&dev));
    assert_eq!(member(&dev, "n3")["pid"], pid);
    eventually("its probe says why", || {
        let (status, why) = http(port, "GET", "/readyz", b"");
        (status == 503 && why.contains("n3 runs already")).then_some(())
    });
    // The first one has acknowledged more meanwhile: the copy does not take its place either.
    killed(&dev, "n3");
    twin.wait_for_line("it is found out", |line| line.contains("others remember more"));
    assert_eq!(twin.ended(), Some(3), "{}", twin.text());
    dev.stop();
}

fn configurations(dir: &Path) -> Vec<String> {
    let path = |i: u16| dir.join(format!("n{i}.toml"));
    (1..=3).map(|i| std::fs::read_to_string(path(i)).expect("it is there")).collect()
}

#[test]
fn dev_rejects_a_directory_in_use_and_reports_changed_settings() {
    let (dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["kv", "put", "color", "green", "--json"]);
    let before = configurations(dir.path());
    let ports = common::free_ports(6);
    let (base, peers) = (ports.to_string(), (ports + 3).to_string());
    let second = || {
        let mut command = binary();
        command.arg("dev").arg("--dir").arg(dir.path());
        command.args(["--http-base", &base, "--peer-base", &peers]);
        command
    };
    let output = second().output().expect("runs");
    assert_eq!(output.status.code(), Some(3), "{}", stderr(&output));
    assert!(stderr(&output).contains("another `holdfast dev` runs in"), "{}", stderr(&output));
    assert_eq!(configurations(dir.path()), before);
    eventually("the cluster goes on", || all_healthy(&dev));
    dev.stop();

    let output = second().args(["--nodes", "2"]).output().expect("runs");
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(stderr(&output).contains("give --nodes 3"), "{}", stderr(&output));
    assert_eq!(configurations(dir.path()), before);

    let dev = Dev::start_at(dir.path(), 3, ports, &[]);
    dev.process.wait_for_line("the change", |it| it.contains("n1.toml changes: http_addr from "));
    assert_eq!(http(dev.http + 2, "GET", "/v1/kv/color", b""), (200, "green".to_owned()));
    eventually("the same cluster, elsewhere", || all_healthy(&dev));
    dev.stop();
}
