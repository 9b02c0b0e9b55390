//! A node never understates the staleness of a local read.

use crate::common::{
    Dev, Testbed, block_on, eventually, get_json, get_raw, http, json, kill, sleep, until_ok,
};
use holdfast_client::{Client, Error, Found, Level, Options, Query};
use holdfast_env::clock;
use rustix::process::Signal;
use std::assert_matches;
use std::time::{Duration, Instant};

/// The staleness reported in the response to an HTTP read.
fn age(port: u16, path: &str) -> Option<Duration> {
    let (head, _) = get_raw(port, path);
    let age = head.lines().find_map(|line| line.strip_prefix("holdfast-age-ms: "))?;
    Some(Duration::from_millis(age.parse().expect("a number")))
}

/// Waits until reads show that the node has confirmed its freshness since this call.
fn is_renewed(age: impl Fn() -> Option<Duration>) {
    let begun = clock::instant();
    eventually("the age is renewed", || {
        let since = clock::since(begun);
        age().filter(|age| *age < since)
    });
}

/// Lets the leader's messages queue in a follower's buffers, and kills the other nodes before it
/// reads them. Returns a time after which no message from the follower got a response.
fn dam(dev: &Dev, follower: u16) -> Instant {
    let status = dev.status();
    let pid = |node: u16| status["members"][usize::from(node)]["pid"].as_u64().expect("a process");
    let others = [(follower + 1) % 3, (follower + 2) % 3];
    kill(pid(follower), Signal::STOP);
    until_ok("the others write", dev.http + others[0], "PUT", "/v1/kv/colour", b"red");
    sleep(Duration::from_millis(100));
    let dammed = clock::instant();
    sleep(Duration::from_millis(400));
    others.into_iter().for_each(|node| kill(pid(node), Signal::KILL));
    kill(pid(follower), Signal::CONT);
    dammed
}

#[test]
fn delayed_appends_do_not_reduce_reported_staleness() {
    let _testbed = Testbed::start();
    const KEY: &str = "/v1/kv/colour?level=local";
    let (_dir, dev) = Dev::temporary(3, &[]);
    let follower = (dev.leader().2 + 1) % 3;
    let (port, url) = (dev.http + follower, dev.url(follower));
    assert_eq!(http(port, "PUT", "/v1/kv/colour", b"blue").0, 200);
    dev.json(&["topic", "create", "orders", "--json"]);

    is_renewed(|| age(port, KEY));
    is_renewed(|| age(port, KEY));
    assert_eq!(age(port, "/v1/kv/colour"), Some(Duration::ZERO));
    let bounded = age(port, "/v1/kv/colour?max_age_ms=20").expect("an age");
    assert!(bounded <= Duration::from_millis(20), "{bounded:?}");
    let topic = ["/v1/topics", "/v1/topics/orders", "/v1/topics/orders/schemas"];
    for path in topic.into_iter().chain(["/v1/kv", "/v1/partitions"]) {
        assert!(age(port, &format!("{path}?level=local")).is_some(), "{path}");
    }
    // A not-found response is as stale as any other.
    for path in ["/v1/kv/none", "/v1/topics/none", "/v1/topics/orders/schemas/1"] {
        let said = get_json(port, &format!("{path}?level=local"));
        assert!(said["age_ms"].is_u64(), "{path}: {said}");
    }
    let got = json(&["kv", "get", "colour", "--local", "--json", "--endpoint", &url]);
    assert!(got["age_ms"].is_u64(), "{got}");

    let dammed = dam(&dev, follower);
    for _ in 0..5 {
        let least = clock::since(dammed);
        let told = age(port, KEY).expect("an age");
        assert!(told >= least, "{told:?} after {least:?} without an answer");
        sleep(Duration::from_millis(50));
    }
}

#[test]
fn the_client_reports_and_bounds_staleness() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    let follower = (dev.leader().2 + 1) % 3;
    let client = |seconds| {
        let options = Options { timeout: Duration::from_secs(seconds), ..Options::default() };
        Client::with([dev.url(follower)], options).expect("an endpoint")
    };
    let (patient, hasty) = (client(20), client(1));
    let read = |by: &Client, level| block_on(by.read(level, Query::Key("colour".into())));
    let age = |level| read(&patient, level).expect("read").age;

    is_renewed(|| age(Level::Local));
    let index = block_on(patient.put("colour", "blue")).expect("stored");
    let newest = read(&patient, Level::MaxAgeMs(0)).expect("read");
    assert_matches!(&newest.found, Found::Key(Some(held)) if held.bytes == "blue", "{newest:?}");
    assert!(newest.applied >= index && newest.age == Some(Duration::ZERO), "{newest:?}");

    let dammed = dam(&dev, follower);
    for level in [Level::Local, Level::MaxAgeMs(3_600_000)] {
        let least = clock::since(dammed);
        let told = age(level).expect("an age");
        assert!(told >= least, "{level:?}: {told:?} after {least:?} without an answer");
    }
    let old = read(&hasty, Level::MaxAgeMs(400));
    assert_matches!(old, Err(Error::Refused { .. } | Error::Unreachable(_)));
}
