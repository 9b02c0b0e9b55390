//! Disk faults under a running node: no space, and removed directories.

use crate::common::{SMALL_DISK, eventually, get_json, http, single, single_after, stays_full};
use serde_json::Value;
use std::io::ErrorKind;

fn member(port: u16) -> Value {
    get_json(port, "/v1/status?scope=local")
}

#[test]
fn a_full_node_rejects_writes_and_serves_reads() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut node, port) = single_after(SMALL_DISK, dir.path(), &["--segment-bytes", "262144"]);
    let value = vec![b'x'; 50_000];
    let mut acknowledged = 0;
    let refusal = eventually("a write is refused", || {
        let path = format!("/v1/kv/k{acknowledged}?timeout_ms=3000");
        match http(port, "PUT", &path, &value) {
            (200, _) => {
                acknowledged += 1;
                None
            }
            (507, body) => stays_full(port).then_some(body),
            // The write was in flight when the space ran out.
            (503, _) => None,
            other => panic!("{other:?}"),
        }
    });
    assert!(refusal.contains("\"code\":\"disk_full\""), "{refusal}");
    assert!(acknowledged > 5, "refused at {acknowledged}");
    for _ in 0..20 {
        assert_eq!(http(port, "GET", "/v1/kv/k0?level=local", b"").0, 200, "reads go on");
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    let status = member(port);
    assert_eq!(status["healthy"], false, "{status}");
    assert!(status["disk_full"].as_str().is_some_and(|why| why.contains("too large")), "{status}");
    assert!(node.child.try_wait().expect("a child").is_none(), "{}", node.text());
}

/// A failure to create partition directories shows in the node's health, and clears automatically.
#[test]
fn partitions_without_a_directory_count_in_the_health_of_their_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let (node, port) = single(dir.path(), &[]);
    eventually("the first sweep is over", || {
        (member(port)["data"]["gate_open"] == true).then_some(())
    });
    let tmp = dir.path().join("data/tmp");
    std::fs::remove_dir(&tmp).expect("it is empty");
    std::fs::write(&tmp, b"in the way").expect("written");
    let (created, body) = http(port, "POST", "/v1/topics", br#"{"name":"orders","partitions":3}"#);
    assert_eq!(created, 201, "{body}");
    // Each partition is assigned by its own entry, so the node may report fewer at first.
    let status = eventually("the node reports all three", || {
        let status = member(port);
        let reason = status["reason"].as_str()?;
        reason.starts_with("3 partitions of this node have no directory").then_some(status)
    });
    assert_eq!(status["healthy"], false, "{status}");
    assert_eq!(status["data"]["missing"], 3, "{status}");
    let (ready, alarm) = http(port, "GET", "/readyz", b"");
    assert!(ready == 200 && alarm.contains("no directory"), "{ready} {alarm}");
    std::thread::sleep(std::time::Duration::from_secs(3));
    let lines = node.lines();
    let told = lines.iter().filter(|line| line.contains("directories of partitions")).count();
    assert_eq!(told, 1, "{}", node.text());
    std::fs::remove_file(&tmp).and_then(|()| std::fs::create_dir(&tmp)).expect("made again");
    eventually("it goes on by itself", || {
        let status = member(port);
        (status["healthy"] == true && status["data"]["live"] == 3).then_some(())
    });
}

/// A write to files that a restart would not find is never acknowledged.
#[test]
fn a_node_stops_without_acknowledging_when_its_directory_is_removed() {
    for (what, why) in [("removed", "removed"), ("moved", "moved, replaced or unmounted")] {
        let dir = tempfile::tempdir().expect("a directory");
        let data = dir.path().join("n1");
        let (mut node, port) = single(&data, &[]);
        assert_eq!(http(port, "PUT", "/v1/kv/a", b"b").0, 200);
        match what {
            // The node may create a file during the removal.
            "removed" => eventually("it is removed", || match std::fs::remove_dir_all(&data) {
                Err(e) if e.kind() == ErrorKind::DirectoryNotEmpty => None,
                Err(e) => panic!("{e}"),
                Ok(()) => Some(()),
            }),
            _ => std::fs::rename(&data, dir.path().join("aside")).expect("moved"),
        }
        let (status, body) = http(port, "PUT", "/v1/kv/a?timeout_ms=2000", b"c");
        assert_ne!(status, 200, "{what}: {body}");
        assert!(node.ended().is_some_and(|status| status != 0), "{what}");
        assert!(node.text().contains(why), "{what}: {}", node.text());
        assert!(!data.join("log").exists(), "{what}: nothing is made anew");
    }
}
