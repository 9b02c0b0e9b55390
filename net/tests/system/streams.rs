//! The retention of events, and the offline tools on the directory of the streams.

use crate::common::streams::{call, group, run, said};
use crate::common::{Cluster, eventually, holdfast, stderr, stdout};
use serde_json::{Value, json};

#[test]
fn retention_reaches_every_replica_and_readers_see_the_missed_count() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    said(&trio, "create clicks --retention-size 2");
    said(&trio, "ack clicks slow 0");
    said(&trio, "append clicks a b c d");
    let read = run(&trio, "read clicks --consumer slow");
    assert_eq!(stdout(&read), "c\nd\n");
    assert!(stderr(&read).contains("removed 2 events"), "{}", stderr(&read));
    // No more events are appended.
    said(&trio, "alter clicks --retention 500ms");
    for port in trio.port..trio.port + 3 {
        eventually("they are gone", || {
            let (_, stream) = call(port, "GET", "/clicks?level=local", &Value::Null);
            (stream["events"] == 0 && stream["consumers"][0]["missed"] == 4).then_some(())
        });
    }
    said(&trio, "alter clicks --retention forever");
    let port = trio.port;
    let path = "/clicks/events?after=4&wait_ms=50000";
    let waits = std::thread::spawn(move || call(port, "GET", path, &Value::Null));
    said(&trio, "append clicks e");
    let (_, page) = waits.join().expect("it was answered");
    assert_eq!((&page["events"][0]["value"], &page["through"]), (&json!("e"), &json!(5)), "{page}");
    (1..3).for_each(|node| trio.kill(node));
    eventually("it has no quorum", || (group(&trio, 0)?["healthy"] == false).then_some(()));
    assert_eq!(call(port, "GET", "/clicks/events?level=local", &Value::Null).0, 200);
    let dir = |below: &str| trio.data(1).join(below).to_str().expect("UTF-8").to_owned();
    assert!(stderr(&holdfast(&["log", "verify", &dir("")])).contains("groups/1000 has a log"));
    assert_eq!(holdfast(&["explain-restart", &dir("groups/1000")]).status.code(), Some(2));
}
