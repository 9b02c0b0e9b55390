//! A listing shows one state, and a watch that follows it misses nothing.

use crate::common::{
    Dev, PATIENCE, Testbed, block_on, eventually, http, parse_json, patient_options, single,
};
use holdfast_client::watch::Change;
use holdfast_client::{Client, Level, Operation, Transaction};
use holdfast_env::TaskSet;
use serde_json::Value;
use std::sync::{Arc, Mutex};

/// One job moves between these keys. They sort before and after all others.
const PLACES: [&str; 2] = ["jobs/done", "jobs/todo"];
/// More than two pages.
const RUNNING: usize = 2_100;

fn put(key: String, value: Vec<u8>) -> Operation {
    Operation::Put { key: key.into(), value: value.into(), ttl_ms: None }
}

async fn commit(client: &Client, then: Vec<Operation>) -> u64 {
    client.transact(&Transaction { then, ..Transaction::default() }).await.expect("committed").index
}

/// Moves the job to this place in one transaction.
async fn move_job(client: &Client, to: usize) -> u64 {
    let delete = Operation::Delete { key: PLACES[1 - to].into() };
    commit(client, vec![delete, put(PLACES[to].to_owned(), Vec::new())]).await
}

/// Stores the running jobs, and the moving one at its first place.
fn with_jobs(url: &str, value_bytes: usize) -> Client {
    let client = Client::with([url], patient_options()).expect("an endpoint");
    for first in (0..RUNNING).step_by(100) {
        let job = |number| put(format!("jobs/running/{number:04}"), vec![0xff; value_bytes]);
        block_on(commit(&client, (first..first + 100).map(job).collect()));
    }
    block_on(move_job(&client, 0));
    client
}

fn places(rows: &[Value]) -> Vec<&str> {
    assert_eq!(rows.len(), RUNNING + 1);
    rows.iter().filter_map(|row| row["key"].as_str()).filter(|key| PLACES.contains(key)).collect()
}

#[test]
fn a_command_lists_the_state_at_its_index_while_transactions_commit() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let client = with_jobs(&dev.url(0), 1);
    let moves = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&moves);
    let _mover = TaskSet::of(async move {
        for to in [1, 0].into_iter().cycle() {
            let index = move_job(&client, to).await;
            recorded.lock().expect("not poisoned").push(index);
        }
    });
    let mut listings = Vec::new();
    for _ in 0..8 {
        listings.push(dev.json(&["kv", "list", "jobs/", "--json"]));
        let lines = dev.must(&["kv", "get", "--prefix", "jobs/", "--json"]);
        assert_eq!(places(&Vec::from_iter(lines.lines().map(parse_json))).len(), 1);
    }
    let moves = moves.lock().expect("not poisoned").clone();
    assert!(moves.len() > listings.len(), "the job has moved only {} times", moves.len());
    for listing in listings {
        let applied = listing["applied"].as_u64().expect("an index");
        let place = PLACES[moves.iter().filter(|index| **index <= applied).count() % 2];
        assert_eq!(places(listing["keys"].as_array().expect("keys")), [place], "at {applied}");
    }
}

#[test]
fn a_watch_after_a_listing_reports_a_change_that_was_made_during_it() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    // The node cannot send so much before the client reads it.
    let client = with_jobs(&dev.url(0), 4_000);
    block_on(async {
        let mut listing = client.list("jobs/", Level::default()).await.expect("a listing");
        let moved = move_job(&client, 1).await;
        let mut keys = Vec::new();
        while let Some((key, value)) = listing.next().await.expect("a row") {
            assert!(key == PLACES[0] || value.bytes == vec![0xff; 4_000], "{key:?}");
            keys.push(key);
        }
        assert!(keys.len() == RUNNING + 1 && keys.is_sorted() && keys[0] == PLACES[0]);
        let mut watch = client.watch("jobs/", Some(listing.position())).await.expect("a watch");
        let event = watch.next().await.expect("the move");
        assert_eq!(event.position.index, moved);
        assert_eq!(event.changes[0], Change::Delete { key: PLACES[0].into() });
    });
}

#[test]
fn a_listing_is_an_error_if_its_node_dies_before_the_end() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    let client = with_jobs(&dev.url(0), 4_000);
    let mut listing = block_on(client.list("jobs/", Level::default())).expect("a listing");
    dev.kill("n1");
    let mut rows = std::iter::from_fn(|| block_on(listing.next()).transpose());
    assert!(rows.any(|row| row.is_err()));
}

#[test]
fn a_listing_that_nobody_reads_gives_way_to_writes() {
    let _testbed = Testbed::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (_node, port) = single(dir.path(), &["--disk-budget", "256MiB"]);
    let client = with_jobs(&format!("http://127.0.0.1:{port}"), 4_000);
    let mut listing = block_on(client.list("jobs/", Level::default())).expect("a listing");
    for number in 0..600 {
        block_on(client.put(format!("other/{}", number % 100), vec![0; 65_000])).expect("stored");
    }
    let mut rows = std::iter::from_fn(|| block_on(listing.next()).transpose());
    assert!(rows.any(|row| row.is_err()));
}

#[test]
fn an_http_listing_is_whole_unless_it_has_a_limit() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    with_jobs(&dev.url(0), 1);
    let page = parse_json(&http(dev.http, "GET", "/v1/kv?prefix=jobs/&limit=2", b"").1);
    assert_eq!(page["next"], "jobs/running/0000");
    // The last page of this listing is empty.
    let path = "/v1/kv?prefix=jobs/&after=jobs/running/0099";
    let rest = block_on(async {
        holdfast_node::client::once(&dev.url(0), hyper::Method::GET, path, "".into(), PATIENCE)
            .await
    });
    let rest = rest.expect("a response").json();
    assert_eq!(rest["keys"].as_array().map(Vec::len), Some(2_000));
    assert!(rest["next"].is_null() && rest["applied"].is_u64(), "{}", rest["next"]);
}

#[test]
fn topics_and_partitions_are_listed_beyond_one_page() {
    let _testbed = Testbed::start();
    let (_dir, dev) = Dev::temporary(1, &[]);
    for number in 0..1_001 {
        let topic = format!(r#"{{"name": "t{number}", "partitions": 1}}"#);
        assert_eq!(http(dev.http, "POST", "/v1/topics", topic.as_bytes()).0, 201);
    }
    for (command, field) in [("topic", "topics"), ("partition", "partitions")] {
        eventually(field, || {
            let listing = dev.json(&[command, "list", "--json"]);
            (listing[field].as_array()?.len() == 1_001).then_some(())
        });
    }
}
