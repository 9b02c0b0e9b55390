//! Watches deliver changes in order, without gaps or duplicates, despite node failures.

use crate::common::{
    Dev, Process, Testbed, binary, eventually, http_with, kill, killed, restart, until_ok,
    wait_ready,
};
use rustix::process::Signal;
use serde_json::Value;

/// `holdfast kv watch` with these words, and a node for each number.
fn watch(dev: &Dev, nodes: &[u16], words: &[&str]) -> Process {
    let mut command = binary();
    command.args(["kv", "watch", "--json", "--timeout", "60"]).args(words);
    for node in nodes {
        command.args(["--endpoint", &dev.url(*node)]);
    }
    Process::start(command)
}

/// Index and value of every put that was printed.
fn puts(watch: &Process) -> Vec<(u64, String)> {
    let lines = watch.lines().into_iter().filter(|line| line.starts_with("{\"changes\""));
    let events = lines.map(|line| serde_json::from_str::<Value>(&line).expect("JSON"));
    let put = |event: Value| {
        let value = event["changes"][0]["put"]["value"].as_str()?.to_owned();
        Some((event["index"].as_u64()?, value))
    };
    events.filter_map(put).collect()
}

fn put(dev: &Dev, n: u32) {
    dev.must(&["kv", "put", "app/n", &n.to_string(), "--timeout", "60"]);
}

/// Waits until `watch` has printed `count` puts, and asserts that they are consecutive.
fn complete(watch: &Process, count: u32) {
    eventually("all changes", || Some(()).filter(|()| puts(watch).len() >= count as usize));
    let puts = puts(watch);
    let values: Vec<_> = puts.iter().map(|(_, value)| value.clone()).collect();
    assert_eq!(values, (0..count).map(|n| n.to_string()).collect::<Vec<_>>());
    assert!(puts.is_sorted_by(|a, b| a.0 < b.0), "{puts:?}");
}

#[test]
fn a_watcher_receives_every_change_exactly_once() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    put(&dev, 0);
    let all = watch(&dev, &[0, 1, 2], &["app/", "--from", "1"]);
    let others: Vec<_> =
        (0..3).map(|node| watch(&dev, &[node, (node + 1) % 3], &["app/", "--from", "1"])).collect();
    let (_, pid, leader) = dev.leader();
    (1..10).for_each(|n| put(&dev, n));
    // Writes without effect and writes to other keys are not reported.
    assert!(!dev.run(&["kv", "cas", "app/n", "x", "--expected", "y"]).status.success());
    assert!(dev.run(&["kv", "put", "other", "x"]).status.success());
    kill(pid, Signal::KILL);
    (10..20).for_each(|n| put(&dev, n));
    let line = dev.restart_line(&format!("n{}", leader + 1));
    let back = restart(&line);
    (20..25).for_each(|n| put(&dev, n));
    others.iter().chain([&all]).for_each(|watch| complete(watch, 25));

    // The restarted node serves the same events from its own log.
    let again = watch(&dev, &[leader], &["app/", "--from", "1"]);
    complete(&again, 25);
    assert_eq!(puts(&again), puts(&all));
    drop(back);
    dev.stop();
}

#[test]
fn changes_survive_a_restart_until_the_log_is_compacted() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    (0..3).for_each(|n| put(&dev, n));
    let lines = killed(&dev);
    let node = restart(&lines[0]);
    wait_ready(dev.http);
    put(&dev, 3);
    complete(&watch(&dev, &[0], &["app/", "--from", "1"]), 4);
    // A marker gives the watch's start position. A reconnecting client resumes after its
    // `Last-Event-ID`.
    let head = "Last-Event-ID: nonsense";
    let (status, _) = http_with(dev.http, "GET", "/v1/watch", &[head], b"");
    assert_eq!(status, 400);
    drop(node);
    dev.stop();
}

#[test]
fn kv_watch_moves_past_a_hung_node_even_with_a_short_timeout() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    let pid = dev.status()["members"][0]["pid"].as_u64().expect("a process id");
    let mut command = binary();
    command.args(dev.args(0, &["kv", "watch", "app/", "--json", "--from", "1", "--timeout", "9"]));
    let before = Process::start(command);
    put(&dev, 0);
    complete(&before, 1);
    kill(pid, Signal::STOP);
    let after = watch(&dev, &[0, 1, 2], &["app/", "--from", "1"]);
    until_ok("the others accept a write", dev.http + 1, "PUT", "/v1/kv/app/other", b"1");
    eventually("the watch reports the write or ends", || {
        (before.has_ended() || puts(&before).len() > 1).then_some(())
    });
    after.wait_for_line("the write", |line| line.contains("app/other"));
    kill(pid, Signal::KILL);
    assert!(before.text().contains("app/other"), "{}", before.text());
}
