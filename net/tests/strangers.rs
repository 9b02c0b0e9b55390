//! A misbehaving environment: unfinished requests and a hung node.

use crate::common;
use crate::common::{
    Dev, Process, TcpStream, Testbed, binary, eventually, holdfast, http, kill, metric, send_raw,
    single_command, sleep, stdout, wait_ready,
};
use rustix::process::Signal;
use std::io::{Read, Write};

#[test]
fn unfinished_requests_stay_within_the_connection_limit() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (command, port) = single_command(binary(), dir.path(), &["--http-connections", "8"]);
    let _node = Process::start(command);
    wait_ready(port);
    let half = || send_raw(port, b"PUT /v1/kv/a HTTP/1.1\r\nhost: localhost\r\ncontent-le");
    // Connections that were just closed may count for a moment.
    let held = eventually("eight are held, and the ninth is told so", || {
        let held: Vec<_> = (0..8).map(|_| half()).collect();
        // It is still rejected once closed connections no longer count.
        for wait in [0, 500] {
            sleep(std::time::Duration::from_millis(wait));
            let mut one_more = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
            let request = b"GET /v1/kv/a HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
            one_more.write_all(request).ok()?;
            let mut said = String::new();
            one_more.read_to_string(&mut said).ok()?;
            said.starts_with("HTTP/1.1 503").then_some(())?;
            assert!(said.contains("too_many_connections"), "{said}");
        }
        Some(held)
    });
    // The CLI gets the same rejection for any body size, and knows that the request had no effect.
    let (url, long) = (format!("http://127.0.0.1:{port}"), "x".repeat(60_000));
    for words in [&["kv", "get", "a"][..], &["kv", "put", "a", "b"], &["kv", "put", "a", &long]] {
        let args = [words, &["--json", "--timeout", "3", "--endpoint", &url]].concat();
        let output = holdfast(&args);
        let said: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(said["code"], "too_many_connections", "{said}");
        assert_ne!(said["may_commit"], true, "{said}");
    }
    drop(held);
    common::wait_for_connections(port, 0);
    assert_eq!(http(port, "GET", "/v1/kv/a", b"").0, 404);
    assert_eq!(http(port, "PUT", "/v1/kv/a", b"b").0, 200);
    assert!(metric(port, "holdfast_http_refused_total{reason=\"connections\"}") > 0);
}

#[test]
fn a_hung_node_does_not_consume_the_whole_timeout() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    assert_eq!(http(dev.http, "PUT", "/v1/kv/a", b"b").0, 200);
    common::wait_for_key(&dev, "a");
    let (_, _, leader) = dev.leader();
    let hung = (leader + 1) % 3;
    let members = dev.status()["members"].clone();
    let pid = members[usize::from(hung)]["pid"].as_u64().expect("a process id");
    kill(pid, Signal::STOP);
    for words in
        [&["kv", "get", "a"][..], &["kv", "put", "c", "d"], &["topic", "list"], &["status"]]
    {
        let args = dev.args(hung, words);
        let output = holdfast(&args.iter().map(String::as_str).collect::<Vec<_>>());
        assert!(output.status.success(), "{words:?}: {}", common::stderr(&output));
        if words[0] == "kv" && words[1] == "get" {
            assert_eq!(stdout(&output).trim_end(), "b");
        }
    }
    kill(pid, Signal::CONT);
    dev.stop();
}
