//! Bad input and hostile surroundings: one clear message, and nothing is lost.

use crate::common;
use crate::common::{
    Dev, Process, Testbed, eventually, flip, free_ports, holdfast, http, metric, put_keys,
    send_raw, serve_among, stderr, wait_not_ready, wait_ready,
};
use holdfast_consensus::wire::{Frame, FrameKind, encode_frame};
use holdfast_consensus::{ClusterId, MemberId};
use std::io::Read;
use std::path::Path;

#[test]
fn each_bad_request_returns_its_error_code() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let big = vec![b'x'; 300 << 10];
    let value = vec![b'x'; 70 << 10];
    let long_key = format!("/v1/kv/{}", "k".repeat(300));
    let longer_key = format!("/v1/kv/{}", "k".repeat(4097));
    let long_name = format!("/v1/topics/{}", "n".repeat(300));
    let cases: [(&str, &str, &[u8], u16, &str); 26] = [
        ("POST", "/v1/topics", br#"{"name":"good","partitions":1}"#, 201, "incarnation"),
        ("POST", "/v1/topics", br#"{"name":"good","partitions":1}"#, 409, "topic_exists"),
        ("POST", "/v1/topics", br#"{"name":"a b","partitions":1}"#, 400, "249 characters"),
        ("POST", "/v1/topics", br#"{"name":"zero","partitions":0}"#, 400, "partitions"),
        ("POST", "/v1/topics", br#"{"name":"#, 400, "invalid_argument"),
        ("GET", "/v1/topics/none", b"", 404, "topic_not_found"),
        ("DELETE", "/v1/topics/none", b"", 404, "topic_not_found"),
        ("PUT", "/v1/kv/a?expected=b", b"c", 412, "cas_mismatch"),
        ("PUT", "/v1/kv/a", &value, 413, "65536"),
        ("GET", "/v1/topics?limit=0", b"", 400, "at least 1"),
        ("PUT", "/v1/kv/a", &big, 413, "too_large"),
        ("PUT", &long_key, b"v", 400, "256 bytes"),
        ("GET", &longer_key, b"", 400, "256 bytes"),
        ("PUT", "/v1/kv/", b"v", 400, "256 bytes"),
        ("GET", "/v1/kv/", b"", 400, "256 bytes"),
        ("GET", &long_name, b"", 400, "249 characters"),
        ("DELETE", "/v1/topics/", b"", 400, "249 characters"),
        ("PUT", "/v1/kv/a?expected=%ff", b"c", 400, "expected_hex"),
        ("PUT", "/v1/kv/a?expected=%f", b"c", 400, "hexadecimal"),
        ("PUT", "/v1/kv/a%zz", b"c", 400, "hexadecimal"),
        ("GET", "/v1/topics?after=%ff", b"", 400, "UTF-8"),
        ("GET", "/v1/kv/a?lvel=linearizable", b"", 400, "lvel"),
        ("DELETE", "/v1/kv/a?expected=b", b"", 400, "expected"),
        ("DELETE", "/v1/topics/good?level=linearizable", b"", 400, "level"),
        ("GET", "/nowhere", b"", 404, "no_such_route"),
        ("POST", "/v1/kv/a", b"", 405, "method_not_allowed"),
    ];
    for (method, path, body, status, word) in cases {
        let (found, text) = http(dev.http, method, path, body);
        assert_eq!(found, status, "{method} {path}: {text}");
        assert!(text.contains(word), "{method} {path}: {text}");
        assert!(text.len() < 300, "what was sent is not echoed at length: {text}");
    }
    let (status, _) = http(dev.http, "PUT", "/v1/kv/a?absent=true", b"first");
    assert_eq!(status, 200);
    let (status, text) = http(dev.http, "PUT", "/v1/kv/a?absent=true", b"second");
    assert!(status == 412 && text.contains("first"), "{status} {text}");
    dev.stop();
}

/// Sends bytes to a peer port and returns once the node has closed the connection.
fn send_to_peer_port(port: u16, bytes: &[u8]) {
    let mut stream = send_raw(port, bytes);
    let mut rest = Vec::new();
    // A reset also counts as closed.
    if let Err(e) = stream.read_to_end(&mut rest) {
        assert_eq!(e.kind(), std::io::ErrorKind::ConnectionReset, "{e}");
    }
    assert!(rest.is_empty(), "a stranger learned {rest:02x?}");
}

#[test]
fn an_invalid_frame_is_rejected_and_counted() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let frame = Frame {
        kind: FrameKind::Hello,
        cluster: ClusterId(7),
        epoch: 0,
        group: 0,
        from: MemberId(1),
        to: MemberId(2),
    };
    let good = encode_frame(&frame, b"no handshake").expect("small").to_vec();
    let mut long = good.clone();
    long[56..60].copy_from_slice(&u32::MAX.to_le_bytes());
    let mut future = good.clone();
    future[4] = 99;
    let mut rotten = good.clone();
    rotten[70] ^= 1;
    for bytes in [long, rotten, good, b"GET / HTTP/1.1\r\nhost: peers\r\n\r\n".repeat(4)] {
        send_to_peer_port(dev.peer_port(0), &bytes);
    }
    send_to_peer_port(dev.peer_port(0), &future);
    eventually("the refusals are counted", || {
        let frames = metric(dev.http, "holdfast_peer_rejected_total{reason=\"frame\"}");
        let versions = metric(dev.http, "holdfast_peer_rejected_total{reason=\"frame_version\"}");
        (frames == 4 && versions == 1).then_some(())
    });
    dev.node("n1").wait_for_line("the rejection", |line| line.contains("exceeds"));
    dev.node("n1").wait_for_line("the rejection", |line| line.contains("frame version 99"));
    assert_eq!(http(dev.http, "PUT", "/v1/kv/a", b"b").0, 200);
    dev.stop();
}

#[test]
fn a_locked_or_foreign_data_directory_is_rejected() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    let ports = free_ports(2);
    let data = dir.path().join("n1");
    let members = format!("n1=127.0.0.1:{}", ports + 1);
    let mut second = Process::start(serve_among("n1", &members, ports, &data, &[]));
    assert_eq!(second.ended(), Some(3));
    assert!(second.text().contains("another process uses"), "{}", second.text());
    dev.stop();

    let members = format!("other=127.0.0.1:{}", ports + 1);
    let mut other = Process::start(serve_among("other", &members, ports, &data, &[]));
    assert_eq!(other.ended(), Some(3));
    assert!(other.text().contains("n1") && other.text().contains("other"), "{}", other.text());
}

#[test]
fn a_node_of_another_cluster_is_rejected_by_name() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let ports = free_ports(4);
    let members = format!("alpha=127.0.0.1:{},beta=127.0.0.1:{}", ports + 2, ports + 3);
    let start = |cluster: &str, name: &str, port| {
        let data = dir.path().join(cluster).join(name);
        Process::start(serve_among(name, &members, port, &data, &["--cluster-state", "new"]))
    };
    for cluster in ["red", "blue"] {
        let mut nodes = [start(cluster, "alpha", ports), start(cluster, "beta", ports + 1)];
        for port in [ports, ports + 1] {
            wait_ready(port);
        }
        for node in &mut nodes {
            node.stop();
        }
    }

    // Two clusters have the same names and addresses. One member then starts with the other
    // cluster's directory.
    let first = start("red", "alpha", ports);
    let second = start("blue", "beta", ports + 1);
    let line = second.wait_for_line("the refusal", |line| line.contains("belongs to cluster"));
    assert!(line.contains("alpha"), "{line}");
    eventually("the refusal is counted on both sides", || {
        let counter = "holdfast_peer_rejected_total{reason=\"cluster\"}";
        (metric(ports, counter) > 0 && metric(ports + 1, counter) > 0).then_some(())
    });
    drop(first);
}

/// The node reports a configured name that is not in the actual membership.
#[test]
fn a_non_member_in_the_member_list_is_reported() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let ports = free_ports(3);
    let own = format!("beta=127.0.0.1:{}", ports + 1);
    let new = ["--cluster-state", "new"];
    let mut node = Process::start(serve_among("beta", &own, ports, dir.path(), &new));
    node.wait_for_line("a cluster of its own", |line| line.contains("bootstrapped cluster"));
    node.stop();

    let both = format!("{own},alpha=127.0.0.1:{}", ports + 2);
    let node = Process::start(serve_among("beta", &both, ports, dir.path(), &new));
    node.wait_for_line("whom the log does not know", |line| {
        line.contains("lists alpha, which the log does not list")
            && line.contains("take precedence")
    });
}

#[test]
fn nodes_with_different_tokens_do_not_connect() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let ports = free_ports(4);
    let members = format!("n1=127.0.0.1:{},n2=127.0.0.1:{}", ports + 2, ports + 3);
    let mut nodes = Vec::new();
    for (i, token) in ["0123456789abcdef0123456789abcdef", "another token of 32 characters or more"]
        .iter()
        .enumerate()
    {
        let name = format!("n{}", i + 1);
        let file = dir.path().join(format!("{name}.token"));
        std::fs::write(&file, token).expect("written");
        let more = ["--peer-token-file", file.to_str().expect("UTF-8"), "--cluster-state", "new"];
        let port = ports + u16::try_from(i).expect("small");
        let command = serve_among(&name, &members, port, &dir.path().join(&name), &more);
        nodes.push(Process::start(command));
    }
    for (i, node) in nodes.iter().enumerate() {
        node.wait_for_line("the refusal", |line| line.contains("the peer token differs"));
        let port = ports + u16::try_from(i).expect("small");
        wait_not_ready(port, &["waiting for"]);
        let counter = "holdfast_peer_rejected_total{reason=\"token\"}";
        eventually("the refusal is counted", || (metric(port, counter) > 0).then_some(()));
    }
}

/// Corrupts one byte of an acknowledged entry in the middle of the log.
fn damage_log(data: &Path) {
    let dump = holdfast(&["log", "dump", data.to_str().expect("UTF-8"), "--json"]);
    assert_eq!(dump.status.code(), Some(0), "a whole log is no failure: {}", stderr(&dump));
    let lines = common::stdout(&dump);
    let entries: Vec<serde_json::Value> = lines
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON lines"))
        .filter(|record: &serde_json::Value| record["kind"] == "entry")
        .collect();
    let entry = &entries[entries.len() / 2];
    let (file, offset) = (entry["file"].as_str(), entry["offset"].as_u64());
    flip(&data.join(file.expect("a file")), &[offset.expect("an offset") + 70]);
}

#[test]
fn a_corrupt_entry_is_reported_with_its_id() {
    let _testbed = Testbed::start();
    let (dir, dev) = Dev::temporary(1, &[]);
    put_keys(dev.http, 20, &[b'v'; 100]);
    dev.stop();
    let data = dir.path().join("n1");
    damage_log(&data);
    let data = data.to_str().expect("UTF-8");
    let verify = holdfast(&["log", "verify", data, "--json"]);
    assert_eq!(verify.status.code(), Some(1), "{}", stderr(&verify));
    let report: serde_json::Value = serde_json::from_slice(&verify.stdout).expect("JSON");
    assert_eq!(report["healthy"], false, "{report}");
    // The entry's id survives in the side index, so the report includes it.
    assert_eq!(report["fault"], serde_json::Value::Null, "{report}");
    assert_eq!(report["damage"][0]["row"], "P5", "{report}");
    assert_eq!(report["damage"][0]["index"], report["holes"][0]["index"], "{report}");
    assert_eq!(report["holes"].as_array().map(Vec::len), Some(1), "{report}");
    assert!(report["last_index"].as_u64() > report["holes"][0]["index"].as_u64(), "{report}");
    let text = common::stdout(&holdfast(&["log", "verify", data]));
    assert!(text.contains("DAMAGED") && text.contains("repaired from peers"), "{text}");
    let dump = holdfast(&["log", "dump", data]);
    assert_eq!(dump.status.code(), Some(1), "damage is a failed check: {}", stderr(&dump));
    assert!(common::stdout(&dump).lines().any(|line| line.starts_with('!')), "it is marked");
}

#[test]
fn import_of_a_compressed_file_suggests_a_pipe_into_import() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let paths = ["state.gz", "data"].map(|name| dir.path().join(name));
    let [file, data] = paths.each_ref().map(|path| path.to_str().expect("UTF-8"));
    std::fs::write(file, b"\x1f\x8b\x08").expect("written");
    let output = holdfast(&["import", file, "--name", "n1", "--data-dir", data]);
    assert!(stderr(&output).contains("holdfast import -"), "{}", stderr(&output));
}
