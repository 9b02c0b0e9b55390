//! The quick start's demonstration. It is the only ordinary test that runs real nodes.
#![forbid(unsafe_code)]

mod common;
#[path = "system/platform/mod.rs"]
mod platform;

use common::status::agree;
use common::{Dev, done, eventually, holdfast, http, kill, listens, restart};
use rustix::process::Signal;

#[test]
fn three_nodes_keep_topics_through_kill_9_of_the_leader() {
    let (_dir, dev) = Dev::temporary(3, &[]);
    let created =
        dev.json(&["topic", "create", "orders", "--partitions", "3", "--json", "--timeout=60"]);
    assert_eq!(created["partitions"], 3);
    let seen = eventually("the topic is read through another node", || {
        let (status, body) = http(dev.http + 1, "GET", "/v1/topics/orders", b"");
        (status == 200).then_some(body)
    });
    assert!(seen.contains("\"partitions\":3"), "{seen}");

    let (name, pid, at) = dev.leader();
    kill(pid, Signal::KILL);
    let survivor =
        dev.args((at + 1) % 3, &["topic", "create", "payments", "--json", "--timeout=60"]);
    let survivor: Vec<_> = survivor.iter().map(String::as_str).collect();
    done(&holdfast(&survivor[..survivor.len() - 4]));

    let listed = dev.must(&["topic", "list", "--linearizable", "--timeout=60"]);
    assert!(listed.contains("orders") && listed.contains("payments"), "{listed}");

    let line = dev.process.wait_for_line("the line that starts the node again", |line| {
        line.contains("holdfast serve --config ")
    });
    let words: Vec<_> = line.split(' ').collect();
    assert_eq!(words.len(), 4, "{line}");
    assert!(words[0].ends_with("holdfast") && words[3].contains(&name), "{line}");
    let again = restart(&line);
    eventually("the members agree", || agree(&dev).then_some(()));
    let (status, body) = http(dev.http + at, "GET", "/v1/topics/payments", b"");
    assert_eq!(status, 200, "{body}");
    drop(again);
    let ports = dev.http..dev.http + 3;
    dev.stop();
    assert!(ports.into_iter().all(|port| !listens(port)), "a node outlived dev");
}
