//! The confirmation that a broker requests before it deletes data.

use crate::common::{
    Cluster, Dev, Testbed, binary, call_json, disk, done, eventually, http, sleep, stderr, stdout,
    text,
};
use crate::recovery::{copy_on, create_on, move_orders, next_step, run};
use crate::repair::restore_all;
use serde_json::{Value, json};
use std::time::Duration;

/// Queries one node, and returns the status and response.
fn confirm(port: u16, name: &str, incarnation: u64, within_ms: u32) -> (u16, Value) {
    let body = json!({ "kind": "topic", "name": name, "incarnation": incarnation });
    call_json(port, "POST", &format!("/v1/confirm?timeout_ms={within_ms}"), &body)
}

/// Waits for a definite verdict. A node that has just started scans its store first.
fn definite(port: u16, name: &str, incarnation: u64) -> Value {
    eventually("a definite answer", || {
        let (status, said) = confirm(port, name, incarnation, 2000);
        (status == 200).then_some(said)
    })
}

/// Creates a topic and returns its incarnation.
fn create(dev: &Dev, name: &str) -> u64 {
    dev.json(&["topic", "create", name, "--json"])["incarnation"].as_u64().expect("an incarnation")
}

#[test]
fn every_node_returns_the_leaders_verdict_and_none_without_a_quorum() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(3, &[]);
    let first = create(&dev, "orders");
    for node in 0..3 {
        let said = definite(dev.http + node, "orders", first);
        assert_eq!(said["verdict"], "live", "{said}");
    }
    dev.json(&["topic", "delete", "orders", "--json"]);
    let second = create(&dev, "orders");
    assert!(second > first);
    for node in 0..3 {
        let port = dev.http + node;
        let gone = eventually("the verdict names the current leader", || {
            let gone = definite(port, "orders", first);
            assert_eq!(gone["verdict"], "gone", "{gone}");
            (gone["leader"] == dev.leader().0).then_some(gone)
        });
        let deleted_at = gone["deleted_at"].as_u64().expect("an index");
        assert!(first < deleted_at && deleted_at < second, "{gone}");
        // A new incarnation of the name does not affect the verdict on the first.
        assert_eq!(definite(port, "orders", second)["verdict"], "live");
        // This incarnation never existed. Absence does not prove deletion.
        let (status, never) = confirm(port, "orders", second + 1000, 2000);
        assert_eq!((status, &never["verdict"]), (503, &"unknown".into()), "{never}");
        let (status, never) = confirm(port, "nothing", 1, 2000);
        assert_eq!((status, &never["verdict"]), (503, &"unknown".into()), "{never}");
    }
    let incarnation = first.to_string();
    let gone = dev.run(&["topic", "confirm-gone", "orders", "--incarnation", &incarnation]);
    assert_eq!(gone.status.code(), Some(0), "{}{}", stdout(&gone), stderr(&gone));
    assert!(stdout(&gone).contains("gone: deleted by entry"), "{}", stdout(&gone));
    let incarnation = second.to_string();
    let args = ["topic", "confirm-gone", "orders", "--incarnation", &incarnation, "--json"];
    let live = dev.run(&args);
    assert_eq!(live.status.code(), Some(1), "{}{}", stdout(&live), stderr(&live));
    let said: Value = serde_json::from_slice(&live.stdout).expect("JSON");
    assert_eq!(said["verdict"], "live", "{said}");

    let survivor = u16::try_from(0).expect("small");
    dev.kill_all_but(survivor);
    let (status, said) = confirm(dev.http + survivor, "orders", first, 500);
    assert_eq!((status, &said["verdict"]), (503, &"unknown".into()), "{said}");
    let args = ["topic", "confirm-gone", "orders", "--incarnation", &incarnation, "--timeout", "1"];
    let alone = dev.run(&args);
    assert_eq!(alone.status.code(), Some(3), "{}{}", stdout(&alone), stderr(&alone));
    dev.stop();
}

#[test]
fn an_invalid_request_is_rejected_with_its_reason() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let long = format!(r#"{{"kind":"topic","name":"{}","incarnation":1}}"#, "x".repeat(5000));
    for (body, word) in [
        (r#"{"kind":"topic"}"#, "incarnation"),
        (r#"{"kind":"river","name":"a","incarnation":1}"#, "river"),
        (r#"{"kind":"topic","name":"a","incarnation":1,"epoch":"xyz"}"#, "epoch"),
        (r#"{"kind":"topic","name":"a","incarnation":1,"more":1}"#, "more"),
        (long.as_str(), "bytes"),
    ] {
        let (status, said) = http(dev.http, "POST", "/v1/confirm", body.as_bytes());
        assert!(status == 400 && said.contains(word), "{body}: {status} {said}");
    }
    // A stamp of another cluster or epoch is never gone here, whatever was deleted.
    let incarnation = create(&dev, "orders");
    dev.json(&["topic", "delete", "orders", "--json"]);
    assert_eq!(definite(dev.http, "orders", incarnation)["verdict"], "gone");
    for key in ["cluster", "epoch"] {
        let mut body = json!({ "kind": "topic", "name": "orders", "incarnation": incarnation });
        body[key] = "abc".into();
        let (status, said) = http(dev.http, "POST", "/v1/confirm", body.to_string().as_bytes());
        assert_eq!(status, 503, "{said}");
        assert!(said.contains("\"verdict\":\"unknown\""), "{said}");
    }
    dev.stop();
}

/// Returns the verdict of n2, or else its reason. It waits while a node has not scanned its store.
fn outcome(trio: &Cluster, request: &Value) -> String {
    eventually("a verdict or a reason", || {
        let (_, said) = call_json(trio.port + 1, "POST", "/v1/confirm", request);
        let word = said["reason"].as_str().or(said["verdict"].as_str())?;
        (word != "unwalked").then(|| word.to_owned())
    })
}

fn wait_for(trio: &Cluster, request: &Value, expected: &str) {
    eventually(expected, || (outcome(trio, request) == expected).then_some(()));
}

fn about_move(number: &Value) -> Value {
    json!({ "kind": "move", "name": "orders/0", "incarnation": number })
}

/// Starts a move to n2, whose broker stores these records. Returns the request about that move.
fn copy_to_n2(trio: &Cluster, records: &str) -> Value {
    let start = "/v1/partitions/orders/0/move?to=n2&timeout_ms=300";
    assert_eq!(trio.call(0, "POST", start, &Value::Null).0, 202);
    let (directory, row) = eventually("the target", || copy_on(trio, 1, "orders"));
    disk::write(directory.join("records"), records).expect("the disk works");
    about_move(&row["moving"]["move"])
}

#[test]
fn an_aborted_move_is_not_gone_while_its_copy_may_be_the_last() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    create_on(&trio, 2, "orders");
    let request = copy_to_n2(&trio, "a");
    assert_eq!(outcome(&trio, &request), "live");
    trio.wipe(2);
    done(&run(&trio, "partition abort orders/0"));
    sleep(Duration::from_secs(5));
    assert_eq!(outcome(&trio, &request), "uncovered");

    trio.start(2, binary(), &[]);
    next_step(&trio, "replace");
    done(&run(&trio, "cluster replace n3"));
    assert_eq!(outcome(&trio, &request), "uncovered");
    done(&run(&trio, "topic delete orders"));
    wait_for(&trio, &request, "gone");
    create_on(&trio, 0, "orders");
    assert_eq!(outcome(&trio, &request), "gone", "the name has a new incarnation");
}

#[test]
fn an_aborted_move_is_gone_only_while_every_member_reports_and_the_owner_has_its_copy() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let owned = create_on(&trio, 2, "orders");
    let request = copy_to_n2(&trio, "a");
    done(&run(&trio, "partition abort orders/0"));
    wait_for(&trio, &request, "gone");

    trio.stop(0);
    sleep(Duration::from_secs(5));
    assert_eq!(outcome(&trio, &request), "silent-member");
    trio.start(0, binary(), &[]);
    wait_for(&trio, &request, "gone");

    disk::move_dir(owned, dir.path().join("away")).expect("the disk works");
    let reason = outcome(&trio, &request);
    assert!(["no-owner", "uncovered"].contains(&reason.as_str()), "{reason}");
}

#[test]
fn a_completed_move_is_never_gone() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let trio = Cluster::of_three(dir.path(), &[]);
    let first = create_on(&trio, 0, "orders");
    move_orders(&trio, &first, 1);
    let (second, row) = copy_on(&trio, 1, "orders").expect("a copy");
    let request = about_move(&row["placed"]);
    assert_eq!(outcome(&trio, &request), "live");
    move_orders(&trio, &second, 2);
    assert_eq!(outcome(&trio, &request), "leader-unknown");
}

#[test]
fn a_deletion_after_a_restore_is_confirmed_only_for_data_of_the_same_history() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let image = dir.path().join("image");
    let mut trio = Cluster::of_three(dir.path(), &[]);
    let create = |trio: &Cluster| {
        let incarnation = &trio.json(&["topic", "create", "orders", "--json"])["incarnation"];
        json!({ "kind": "topic", "name": "orders", "incarnation": incarnation })
    };
    let kept = create(&trio);
    let old = trio.json(&["status", "--json"])["cluster"].as_str().expect("an id").to_owned();
    trio.must(&["export", text(&image)]);
    done(&run(&trio, "topic delete orders"));
    let lost = create(&trio);
    restore_all(&mut trio, &image);
    eventually("the ancestors are recorded", || {
        stdout(&run(&trio, "kv get _holdfast/partitions")).contains(&old).then_some(())
    });

    let with = |request: &Value, cluster: &str, epoch: Option<&str>| {
        let mut request = request.clone();
        request["cluster"] = json!(cluster);
        request["epoch"] = json!(epoch);
        request
    };
    let own = [kept.clone(), with(&kept, &old, None), with(&kept, &old, Some("0"))];
    own.iter().for_each(|request| wait_for(&trio, request, "live"));
    done(&run(&trio, "topic delete orders"));
    let new = create(&trio);
    done(&run(&trio, "topic delete orders"));
    own.iter().chain([&new]).for_each(|request| wait_for(&trio, request, "gone"));

    let id = u128::from_str_radix(&old, 16).expect("hexadecimal");
    let [sibling, unrelated] = [id ^ 1, !id].map(|id| format!("{id:x}"));
    for request in [
        with(&lost, &old, Some("0")),
        lost,
        with(&new, &old, None),
        with(&new, &old, Some("0")),
        with(&kept, &old, Some("1")),
        with(&kept, &sibling, Some("0")),
        with(&kept, &unrelated, Some("0")),
        with(&kept, &unrelated, None),
    ] {
        assert_eq!(outcome(&trio, &request), "leader-unknown", "{request}");
    }
}
