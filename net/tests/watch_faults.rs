//! A watch delivers only committed changes, each once and in order, or ends with a reason.

use crate::common::{
    Cluster, PATIENCE, Process, binary, done, eventually, fed, holdfast, http, http_with, kill,
    metric, send_raw, single, text, wait_for_owner,
};
use crate::prerequisite;
use crate::released::lone;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Instant;

/// The response to a `GET`, read as server-sent events.
pub(crate) struct Sse {
    pub(crate) head: String,
    pub(crate) body: BufReader<TcpStream>,
}

#[derive(Debug, Default)]
pub(crate) struct Event {
    name: String,
    id: String,
    pub(crate) data: Value,
}

impl Sse {
    /// Uses HTTP/1.0, whose responses are not chunked.
    pub(crate) fn get(port: u16, path: &str, headers: &[&str]) -> Self {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let headers: String = headers.iter().map(|line| format!("{line}\r\n")).collect();
        let request = format!("GET {path} HTTP/1.0\r\nhost: x\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).expect("the node reads");
        let (mut head, mut body) = (String::new(), BufReader::new(stream));
        while body.read_line(&mut head).expect("a response") > 2 {}
        Self { head, body }
    }

    /// Opens a watch, and retries until the node accepts it.
    pub(crate) fn watch(port: u16, query: &str, headers: &[&str]) -> Self {
        let open = || Self::get(port, &format!("/v1/watch?{query}"), headers);
        eventually("the watch is accepted", || Some(open()).filter(|sse| sse.status() == 200))
    }

    pub(crate) fn status(&self) -> u16 {
        self.head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
    }

    fn event(&mut self) -> Event {
        let mut event = Event::default();
        for line in self.body.by_ref().lines() {
            match line.expect("the watch continues").split_once(": ") {
                Some(("event", name)) => name.clone_into(&mut event.name),
                Some(("id", id)) => id.clone_into(&mut event.id),
                Some((_, data)) => event.data = serde_json::from_str(data).expect("JSON"),
                None => return event,
            }
        }
        panic!("the watch ended without a reason");
    }

    /// The next event other than `progress`.
    pub(crate) fn news(&mut self) -> Event {
        eventually("an event", || Some(self.event()).filter(|event| event.name != "progress"))
    }
}

/// Sends a write until it succeeds, and returns its index.
pub(crate) fn write(port: u16, method: &str, path: &str, body: &[u8]) -> u64 {
    let sent = || Some(http(port, method, path, body)).filter(|(status, _)| *status < 300);
    let response: Value = serde_json::from_str(&eventually(path, sent).1).expect("JSON");
    response["index"].as_u64().expect("an index")
}

fn put(port: u16, key: &str) -> u64 {
    write(port, "PUT", &format!("/v1/kv/{key}"), b"1")
}

/// Delays every `fdatasync` of a process.
fn slow_syncs(pid: u64, delay: &str) -> Option<Process> {
    if Command::new("strace").arg("-V").output().is_ok() {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-o", "/dev/null", "-e", "trace=fdatasync", "-p", &pid.to_string()]);
        strace.args(["-e", &format!("inject=fdatasync:delay_enter={delay}")]);
        let strace = Process::start(strace);
        if strace.wait_for_line("strace starts", |_| true).contains(" attached") {
            return Some(strace);
        }
    }
    prerequisite::missing("strace", "install it, and allow it to attach to processes");
    None
}

#[test]
fn uncommitted_entries_are_not_reported_while_their_truncation_is_synced() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let (port, pid) = (trio.port, trio.node(0).pid());
    let last = |trio: &Cluster| metric(trio.port, "holdfast_durable_log_index");
    let ghosts: Vec<_> =
        (0..30).map(|n| json!({ "put": { "key": format!("ghost{n}"), "value": "" } })).collect();
    let ghosts = json!({ "writes": ghosts }).to_string();
    // On a busy machine n1 may step down before it has appended the writes.
    let committed = eventually("n1 has uncommitted entries", || {
        let led = http(port, "POST", "/v1/members/n1/lead", b"").1;
        led.contains("\"done\":true").then_some(())?;
        let committed = put(port, "before");
        (1..3).for_each(|node| trio.kill(node));
        http(port, "POST", "/v1/batch?timeout_ms=500", ghosts.as_bytes());
        let has_ghosts = last(&trio) >= committed + 30;
        if !has_ghosts {
            (1..3).for_each(|node| _ = trio.start(node, binary(), &[]));
            trio.all_ready();
        }
        has_ghosts.then_some(committed)
    });
    let Some(_strace) = slow_syncs(pid, "200ms") else { return };
    kill(pid, Signal::STOP);
    (1..3).for_each(|node| _ = trio.start(node, binary(), &[]));
    (1..3).for_each(|node| trio.ready(node));
    put(port + 1, "real");
    kill(pid, Signal::CONT);
    // New watchers keep arriving while n1 replaces its entries.
    let (path, until) = (format!("/v1/watch?from={}", committed + 1), Instant::now() + PATIENCE);
    let mut watchers = Vec::new();
    while http(port, "GET", "/v1/kv/real", b"").0 != 200 {
        assert!(Instant::now() < until, "n1 does not catch up");
        watchers = vec![Sse::get(port, &path, &[])];
    }
    watchers.push(Sse::watch(port, &format!("from={}", committed + 1), &[]));
    for watcher in watchers.iter_mut().filter(|watcher| watcher.status() == 200) {
        let event = watcher.news();
        assert!(event.name == "ended" || event.data.to_string().contains("real"), "{event:?}");
    }
}

#[test]
fn a_node_whose_disk_hangs_ends_its_watches() {
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let lead = || http(trio.port, "POST", "/v1/members/n1/lead", b"").1;
    eventually("n1 leads", || lead().contains("\"done\":true").then_some(()));
    let mut watch = Sse::watch(trio.port + 1, "prefix=watched", &[]);
    let Some(_strace) = slow_syncs(trio.node(1).pid(), "100s") else { return };
    put(trio.port, "other");
    assert_eq!(watch.news().name, "ended");
}

#[test]
fn a_position_from_before_a_recovery_or_import_is_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let (old, image) = (dir.path().join("old"), dir.path().join("image"));
    let (node, port) = single(&old, &["--segment-bytes", "65536"]);
    done(&holdfast(&["export", text(&image), "--endpoint", &format!("127.0.0.1:{port}")]));
    let mut watch = Sse::watch(port, "", &[]);
    let index = put(port, "a");
    let event = watch.news();
    assert_eq!(event.id, index.to_string(), "the default id is the index");
    let position = event.data["position"].as_str().expect("a position");
    let (after, header) = (format!("after={position}"), format!("Last-Event-ID: {position}"));
    put(port, "b");
    let resumed = Sse::watch(port, "from=1&ids=position", &[&header]).news();
    assert_eq!(resumed.data["changes"][0]["put"]["key"], "b");
    assert_eq!(resumed.data["position"], resumed.id);
    drop(node);

    let new = dir.path().join("new");
    done(&holdfast(&["import", text(&image), "--name", "n1", "--data-dir", text(&new)]));
    done(&holdfast(&["recover", text(&old), "--others-are-lost"]));
    for data in [&old, &new] {
        let (_node, port) = lone(data);
        let last = (0..5).map(|_| put(port, "c")).max().expect("five writes");
        let beyond = format!("Last-Event-ID: {}", last + 1000);
        for (query, headers) in [(&*after, &[][..]), ("", &[&*header]), ("", &[&*beyond])] {
            let (status, body) =
                http_with(port, "GET", &format!("/v1/watch?{query}"), headers, b"");
            assert!(status == 410 && body.contains("history_changed"), "{status} {body}");
        }
        let endpoint = format!("127.0.0.1:{port}");
        let mut command = binary();
        command.args(["kv", "watch", "--after", position, "--endpoint", &endpoint]);
        let mut command = Process::start(command);
        assert_eq!(command.ended(), Some(1));
        command.wait_for_line("the reason", |line| line.contains("history_changed"));
        let bare = Sse::watch(port, "", &[&format!("Last-Event-ID: {}", last - 1)]).news();
        assert_eq!(bare.data["index"], last, "a bare index still works");
    }
}

#[test]
fn a_node_without_a_quorum_ends_watches_and_waiting_stream_reads() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let port = trio.port;
    done(&trio.run_at(0, &["stream", "create", "s", "--timeout=60"]));
    let reader =
        std::thread::spawn(move || http(port, "GET", "/v1/streams/s/events?wait_ms=40000", b""));
    let mut watch = Sse::watch(port, "", &[]);
    let index = put(port, "a");
    assert_eq!(watch.news().data["index"], index);
    (1..3).for_each(|node| trio.kill(node));
    let (status, body) = reader.join().expect("a response");
    assert_eq!(status, 503, "{body}");
    let end = watch.news();
    assert_eq!((&*end.name, &end.data["code"]), ("ended", &json!("unavailable")), "{end:?}");
    assert_eq!(Sse::get(port, "/v1/watch", &[]).status(), 503);
    let mut browser = Sse::get(port, "/v1/watch", &["Accept: text/event-stream"]);
    assert_eq!((browser.status(), &*browser.event().name), (200, "unavailable"));
}

#[test]
fn a_missing_or_revoked_right_is_an_error_and_not_silence() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("n1");
    let (_node, port) = single(&data, &[]);
    wait_for_owner(&data);
    let owner = |words: &str| {
        let args: Vec<_> = words.split(' ').chain(["--data-dir", text(&data)]).collect();
        done(&fed(dir.path(), &args, "a-long-password-1"))
    };
    owner("user add root --admin");
    owner("role set app --grant read:keys:app/* --grant read:keys:cfg/*");
    owner("user add shop --role app --no-password");
    let [root, shop] = ["root", "shop"]
        .map(|user| format!("Authorization: Bearer {}", owner(&format!("token add {user}"))));
    for query in ["prefix=billing/", "only=topics"] {
        assert_eq!(Sse::get(port, &format!("/v1/watch?{query}"), &[&shop]).status(), 403);
    }
    let [mut all, mut app, mut cfg] = ["", "app/", "cfg/"]
        .map(|prefix| Sse::watch(port, &format!("only=keys&prefix={prefix}"), &[&shop]));
    assert_eq!(all.event().data["partial"], true);
    assert_eq!(app.event().data["partial"], Value::Null);

    owner("role set app --grant read:keys:cfg/*");
    for key in ["app/a", "cfg/a"] {
        assert_eq!(http_with(port, "PUT", &format!("/v1/kv/{key}"), &[&root], b"1").0, 200);
    }
    for watch in [&mut all, &mut app] {
        assert_eq!(watch.news().data["code"], "forbidden");
    }
    assert_eq!(cfg.news().data["changes"][0]["put"]["key"], "cfg/a");
    owner("user remove shop");
    assert_eq!(cfg.news().data["code"], "unauthorized");
}

#[test]
fn an_event_source_is_told_to_reconnect_when_a_limit_is_reached() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &["--http-connections", "8"]);
    let watchers: Vec<_> = (0..6).map(|_| Sse::watch(port, "", &[])).collect();
    assert!(watchers[0].head.contains("x-accel-buffering: no"), "{}", watchers[0].head);
    let rejected = || {
        let headers = ["Accept: text/event-stream", "Last-Event-ID: 1"];
        let mut browser = Sse::get(port, "/v1/watch", &headers);
        assert_eq!(browser.status(), 200);
        let event = browser.event();
        assert_eq!((&*event.name, &*event.id), ("unavailable", "1"));
        event.data["code"].clone()
    };
    crate::common::wait_for_connections(port, 6);
    assert_eq!(rejected(), "busy");
    let mut unfinished = Vec::new();
    eventually("all connections are in use", || {
        unfinished.push(send_raw(port, b"GET /livez HTTP/1.1\r\n"));
        (rejected() == "too_many_connections").then_some(())
    });
}
