//! Node identity: duplicate names, wiped directories and clones.

use crate::common;
use crate::common::status::all_healthy;
use crate::common::{
    Dev, Process, Testbed, disk, eventually, get_json, http, kill, restart, serve_among,
    wait_not_ready,
};
use rustix::process::Signal;
use serde_json::Value;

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

/// Counts the lines of a node's log that contain `what`.
fn said(dev: &Dev, name: &str, what: &str) -> usize {
    dev.node(name).text().lines().filter(|line| line.contains(what)).count()
}

#[test]
fn an_empty_node_cannot_displace_a_member_of_the_same_name() {
    let _testbed = Testbed::start();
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
            (said(&dev, name, "an empty node uses the name n2") == 1).then_some(())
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
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(3, &[]);
    dev.json(&["kv", "put", "color", "green", "--json"]);
    eventually("all have it", || all_healthy(&dev));
    let before = member(&dev, "n2")["member"].as_str().expect("an id").to_owned();
    let line = killed(&dev, "n2");
    let (data, aside) = (dir.path().join("n2"), dir.path().join("aside"));
    disk::move_dir(&data, &aside).expect("moved");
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
    assert!(body.contains("takes no part in a cluster") && body.contains("ask another"), "{body}");
    let why = eventually("status says it", || {
        Some(member(&dev, "n2")).filter(|m| m["role"] == "waiting")
    });
    assert!(why["reason"].as_str().is_some_and(|r| r.contains("another member id")), "{why}");
    for name in ["n1", "n3"] {
        eventually("the others say so, once", || {
            (said(&dev, name, "an empty node uses the name n2") == 1).then_some(())
        });
    }
    assert_eq!(http(dev.http, "PUT", "/v1/kv/color", b"red").0, 200, "they go on");
    empty.stop();
    disk::remove_dir_all(&data).expect("removed");
    disk::move_dir(&aside, &data).expect("moved");
    let again = restart(&line);
    eventually("it is a member again", || all_healthy(&dev));
    assert_eq!(member(&dev, "n2")["member"], before.as_str());
    drop(again);
    dev.stop();
}

/// Nothing is written between the copy and its start, so no peer record is ahead of it.
#[test]
fn a_clone_of_a_running_member_is_rejected() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(3, &[]);
    eventually("all are well", || all_healthy(&dev));
    let (pid, copy) = (member(&dev, "n3")["pid"].clone(), dir.path().join("copy"));
    disk::copy(dir.path().join("n3"), &copy).expect("copied");
    let port = common::free_ports(2);
    let (n1, n2, n3) = (dev.peer_port(0), dev.peer_port(1), port + 1);
    let members = format!("n1=127.0.0.1:{n1},n2=127.0.0.1:{n2},n3=127.0.0.1:{n3}");
    let twin = Process::start(serve_among("n3", &members, port, &copy, &[]));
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
    common::wait_not_ready(port, &["fenced", "others remember more"]);
    dev.stop();
}
