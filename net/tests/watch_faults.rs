//! A watch delivers only committed changes, each once and in order, or ends with a reason.

use crate::common::watches::{Sse, put};
use crate::common::{
    Cluster, InFlight, Process, Testbed, binary, done, eventually, fed, holdfast, http_with, lone,
    send_raw, single, stderr, text, wait_for_owner,
};
use serde_json::{Value, json};

#[test]
fn a_position_from_before_a_recovery_or_import_is_rejected() {
    let _testbed = Testbed::start();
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
fn a_stream_version_from_before_an_import_is_rejected() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let run = |port: u16, line: &str| {
        let endpoint = format!("127.0.0.1:{port}");
        holdfast(&Vec::from_iter(line.split(' ').chain(["--endpoint", &endpoint])))
    };
    let last_event = |port, line| -> Value {
        let events = done(&run(port, line));
        serde_json::from_str(events.lines().last().expect("an event")).expect("JSON")
    };
    let history_of = |event: Value| event["history"].as_str().expect("a history").to_owned();
    let (node, port) = single(&dir.path().join("old"), &[]);
    done(&run(port, "stream create s"));
    done(&run(port, "stream append s kept"));
    done(&run(port, &format!("export {}", text(&image))));
    done(&run(port, "stream append s lost"));
    let old = history_of(last_event(port, "stream read s --after 1 --json"));
    drop(node);

    let new = dir.path().join("new");
    done(&holdfast(&["import", text(&image), "--name", "n1", "--data-dir", text(&new)]));
    let (_node, port) = lone(&new);
    done(&run(port, "stream append s second third"));
    let (status, body) = http_with(port, "GET", "/v1/streams/s/events?after=2", &[], b"");
    assert!(status == 410 && body.contains("history_changed"), "{status} {body}");
    let resumptions = ["stream read s --after 2", "stream ack s billing 2"];
    let append = "stream append s fourth --expect 3";
    for line in resumptions.into_iter().chain([append]) {
        for line in [line.to_owned(), format!("{line} --history {old}")] {
            let output = run(port, &line);
            assert_eq!(output.status.code(), Some(1), "{line}");
            assert!(stderr(&output).contains("history_changed"), "{line}: {}", stderr(&output));
        }
    }

    let current = history_of(last_event(port, "stream read s --json"));
    for line in resumptions {
        done(&run(port, &format!("{line} --history {current}")));
    }
    assert_eq!(done(&run(port, "stream read s --consumer billing --ack")).trim(), "third");
    assert_eq!(done(&run(port, "stream read s --consumer billing")).trim(), "");
    done(&run(port, &format!("{append} --history {current}")));
}

#[test]
fn a_node_without_a_quorum_ends_watches_and_waiting_stream_reads() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let port = trio.port;
    done(&trio.run_at(0, &["stream", "create", "s", "--timeout=60"]));
    let reader = InFlight::send(port, "GET", "/v1/streams/s/events?wait_ms=40000", &[], b"");
    let mut watch = Sse::watch(port, "", &[]);
    let index = put(port, "a");
    assert_eq!(watch.news().data["index"], index);
    (1..3).for_each(|node| trio.kill(node));
    let (status, body) = reader.response();
    assert_eq!(status, 503, "{body}");
    let end = watch.news();
    assert_eq!((&*end.name, &end.data["code"]), ("ended", &json!("unavailable")), "{end:?}");
    assert_eq!(Sse::get(port, "/v1/watch", &[]).status(), 503);
    let mut browser = Sse::get(port, "/v1/watch", &["Accept: text/event-stream"]);
    assert_eq!((browser.status(), &*browser.event().name), (200, "unavailable"));
}

#[test]
fn a_missing_or_revoked_right_is_an_error_and_not_silence() {
    let _testbed = Testbed::start();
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
    let _testbed = Testbed::start();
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
