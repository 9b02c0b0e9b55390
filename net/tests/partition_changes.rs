//! A broker waits for a change of its node's partitions.

use crate::common::raw_http::raw;
use crate::common::users::administer;
use crate::common::{
    Cluster, InFlight, Testbed, binary, disk, done, eventually, get_json, holdfast, http,
    http_json, metric, parse_json, put_keys, single, sleep, text,
};
use crate::recovery::{copy_on, create_on, restore, run};
use holdfast_host::clock;
use serde_json::Value;
use std::time::Duration;

const LIST: &str = "/v1/partitions?here=true";
/// Much less than the interval of the reconciler's passes, and of any other timer that ends a wait.
const SOON: Duration = Duration::from_secs(2);

fn waiting(known: &Value, wait_ms: u64) -> String {
    format!("{LIST}&tag={}&wait_ms={wait_ms}", known["tag"].as_str().expect("a tag"))
}

/// Starts a request, and lets it reach its wait.
fn start_waiting(port: u16, path: &str, headers: &[&str]) -> InFlight {
    let request = InFlight::send(port, "GET", path, headers, b"");
    sleep(Duration::from_millis(300));
    request
}

/// The response, which must arrive within this time and have this status.
fn response(request: InFlight, within: Duration, expected: u16) -> Value {
    let started = clock::instant();
    let (status, body) = request.response();
    assert!(clock::since(started) < within, "it took {:?}: {body}", clock::since(started));
    assert_eq!(status, expected, "{body}");
    parse_json(&body)
}

/// Makes a change while a request waits, and follows the listing until its first row is as expected.
fn follow(port: u16, within: Duration, change: impl FnOnce(), expected: impl Fn(&Value) -> bool) {
    let mut known = get_json(port, LIST);
    assert!(!expected(&known["partitions"][0]), "{known}");
    let mut request = start_waiting(port, &waiting(&known, 60_000), &[]);
    change();
    loop {
        let next = response(request, within, 200);
        assert_ne!(next["tag"], known["tag"]);
        if expected(&next["partitions"][0]) {
            return;
        }
        known = next;
        request = InFlight::send(port, "GET", &waiting(&known, 60_000), &[], b"");
    }
}

#[test]
fn a_wait_ends_at_each_step_of_a_move() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 0, "orders");
    let source = trio.port;
    let target = trio.port + 1;
    let post = |verb: &str| {
        let (status, body) = http(source, "POST", &format!("/v1/partitions/orders/0/{verb}"), b"");
        assert!(status < 300, "{body}");
    };
    let start = || post("move?to=n2&timeout_ms=100");
    follow(source, SOON, start, |row| row["moving"]["node"] == "n2");
    follow(source, SOON, || post("abort"), |row| row["moving"].is_null());
    follow(target, SOON, start, |row| row["here"]["owns"] == false);

    let (directory, row) = copy_on(&trio, 1, "orders").expect("the target's copy");
    disk::write(directory.join("records"), "a").expect("the disk works");
    let complete = || post(&format!("complete?move={}&length=1", row["moving"]["move"]));
    let is_owner = |it: &Value| it["here"]["owns"] == true && it["placed"] == row["moving"]["move"];
    follow(target, SOON, complete, is_owner);
    follow(target, SOON, || drop(done(&run(&trio, "topic delete orders"))), Value::is_null);
}

#[test]
fn a_wait_ends_when_a_directory_is_created_goes_missing_or_returns() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("n1");
    let (_node, port) = single(&data, &[]);
    let create =
        || assert_eq!(http(port, "POST", "/v1/topics", br#"{"name":"t","partitions":1}"#).0, 201);
    let has_directory = |row: &Value| row["here"]["owns"] == true;
    follow(port, SOON, create, has_directory);

    // The node looks at its directories every ten seconds.
    let within = Duration::from_secs(12);
    let listing = get_json(port, LIST);
    let directory = data.join(listing["partitions"][0]["here"]["dir"].as_str().expect("a path"));
    let away = data.join("away");
    let remove = || disk::move_dir(&directory, &away).expect("the disk works");
    follow(port, within, remove, |row| row["missing"] == true);
    let put_back = || disk::move_dir(&away, &directory).expect("the disk works");
    follow(port, within, put_back, has_directory);
}

#[test]
fn unrelated_changes_do_not_end_a_wait() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let directory = create_on(&trio, 0, "orders");
    create_on(&trio, 1, "other");
    disk::remove_file(directory.join("records")).expect("the disk works");
    let known = get_json(trio.port, LIST);
    let started = clock::instant();
    let request = start_waiting(trio.port, &waiting(&known, 30_000), &[]);

    // Each comparison of the listing starts with a read barrier, which this metric counts.
    let calls = || metric(trio.port, "holdfast_call_seconds_count");
    let before = calls();
    for _ in 0..50 {
        put_keys(trio.port + 1, 1, b"value");
        sleep(Duration::from_millis(50));
    }
    assert!(calls() - before < 5, "{} reads during writes of keys", calls() - before);
    disk::write(directory.join("records"), "a").expect("the disk works");
    assert_eq!(
        http(trio.port, "POST", "/v1/partitions/other/0/move?to=n3&timeout_ms=1", b"").0,
        202
    );

    let listing = response(request, Duration::from_secs(31), 200);
    assert!(clock::since(started) >= Duration::from_secs(30));
    assert_eq!(listing["tag"], known["tag"]);
    assert_ne!(listing["partitions"][0]["here"]["empty"], known["partitions"][0]["here"]["empty"]);
}

#[test]
fn a_tag_is_compared_whole_and_stays_valid_across_a_restart_and_a_restore() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let port = trio.port;
    create_on(&trio, 0, "orders");
    trio.must(&["export", text(&image)]);
    let first = get_json(port, LIST);
    let at_once = |path: &str| response(InFlight::send(port, "GET", path, &[], b""), SOON, 200);
    let tag = first["tag"].as_str().expect("a tag");
    for other in ["", &tag[..tag.len() - 1], &tag[1..], &format!("{tag}0")] {
        assert_eq!(at_once(&format!("{LIST}&wait_ms=60000&tag={other}"))["tag"], tag);
    }
    assert_eq!(at_once(&format!("{LIST}&wait_ms=60000"))["tag"], tag);
    for query in ["wait_ms=1", "tag=a"] {
        assert_eq!(http(port, "GET", &format!("/v1/partitions?{query}"), b"").0, 400);
    }

    trio.kill(0);
    trio.start(0, binary(), &[]);
    trio.ready(0);
    assert_eq!(get_json(port, LIST)["tag"], tag);
    trio.kill(0);
    done(&run(&trio, "topic delete orders"));
    trio.start(0, binary(), &[]);
    trio.ready(0);
    let second = at_once(&waiting(&first, 60_000));
    assert!(second["partitions"][0].is_null(), "{second}");

    trio.stop_all();
    (0..3).for_each(|node| drop(done(&restore(&trio, node, &[text(&image)]))));
    trio.start_all();
    trio.all_ready();
    assert_eq!(at_once(&waiting(&second, 60_000))["partitions"][0]["topic"], "orders");
}

#[test]
fn a_tag_covers_every_page() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &[]);
    // HTTP/1.0 has no chunks.
    let get = |path: &str| {
        let request = format!("GET {path} HTTP/1.0\r\nhost: localhost\r\n\r\n");
        parse_json(&raw(port, request.as_bytes()).body)
    };
    for topic in [r#"{"name":"a","partitions":1000}"#, r#"{"name":"b","partitions":1}"#] {
        assert_eq!(http(port, "POST", "/v1/topics", topic.as_bytes()).0, 201);
    }
    let known = eventually("all directories", || {
        sleep(Duration::from_secs(1));
        let listing = get(LIST);
        let rows = listing["partitions"].as_array()?;
        (rows.iter().filter(|row| row["here"].is_object()).count() == 1001).then_some(listing)
    });
    let started = clock::instant();
    assert_eq!(get(&waiting(&known, 3000))["tag"], known["tag"]);
    assert!(clock::since(started) >= Duration::from_secs(3));

    let request = start_waiting(port, &waiting(&known, 60_000), &[]);
    assert_eq!(http(port, "DELETE", "/v1/topics/b", b"").0, 200);
    let started = clock::instant();
    assert_eq!(request.status(), 200);
    assert!(clock::since(started) < SOON);
}

#[test]
fn a_wait_ends_at_a_shutdown_and_without_a_quorum_unless_it_is_local() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let path = waiting(&get_json(trio.port, LIST), 60_000);
    let linearizable = start_waiting(trio.port, &path, &[]);
    let local = start_waiting(trio.port, &format!("{path}&level=local"), &[]);
    (1..3).for_each(|node| trio.kill(node));
    response(linearizable, Duration::from_secs(9), 503);
    sleep(Duration::from_secs(10));

    let started = clock::instant();
    trio.stop(0);
    assert!(clock::since(started) < SOON, "the wait has delayed the shutdown");
    assert_eq!(response(local, SOON, 503)["message"], "the node is stopping");
}

#[test]
fn a_wait_follows_the_rights_of_its_caller() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let lone = Cluster::of_one(dir.path(), &[]);
    let data = lone.data(0);
    create_on(&lone, 0, "orders");
    administer(&data, "user add root --admin");
    administer(&data, "role set broker --grant read:topics:other");
    administer(&data, "user add bob --role broker");
    let wait_with_token = |ttl: &str| {
        let token = holdfast(&["token", "add", "bob", "--ttl", ttl, "--data-dir", text(&data)]);
        let header = format!("authorization: Bearer {}", done(&token).trim());
        let (_, known) = http_json(lone.port, "GET", LIST, &[&header], "");
        start_waiting(lone.port, &waiting(&known, 60_000), &[&header])
    };
    let set_grant = |grant: &str| administer(&data, &format!("role set broker --grant {grant}"));

    let request = wait_with_token("1h");
    set_grant("read:topics:other --grant read:topics:orders");
    assert_eq!(response(request, SOON, 200)["partitions"][0]["topic"], "orders");
    let request = wait_with_token("1h");
    set_grant("read:topics:other");
    assert!(response(request, SOON, 503)["partitions"].is_null());
    response(wait_with_token("10s"), Duration::from_secs(21), 401);
    let request = wait_with_token("1h");
    administer(&data, "user remove bob");
    response(request, SOON, 401);
}
