//! The previous release and this build serve the same revision history, also after a rollback. A history that 0.1.6 has
//! stored in rows is still trimmed.

use crate::common::history::{self, base64, call, parsed};
use crate::common::{
    Cluster, PATIENCE, Process, address, binary, command, eventually, get_json, http, parse_json,
    send_raw, serve, single_command, until_ok, wait_ready,
};
use crate::mixed::Version::{Released, Today};
use crate::mixed::{INSTALLED, Mixed};
use crate::released::Release::{R299a92fb, R1440af85};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::ops::RangeInclusive;
use std::path::Path;

const ALL: [u16; 3] = [0, 1, 2];

/// Writes a history that has every kind of change, and values both smaller and larger than a chunk. Returns its
/// revisions. The last one is a single put.
fn write(port: u16) -> RangeInclusive<u64> {
    let first = history::put(port, "k0", "first");
    let lease = call(port, "lease/grant", &json!({ "TTL": 600 }))["ID"].clone();
    call(port, "kv/put", &json!({ "key": base64("k-leased"), "lease": lease }));
    for (turn, repeats) in [0, 1, 40, 700, 5000].into_iter().cycle().take(15).enumerate() {
        history::put(port, format!("k{}", turn % 4), format!("{first}-{turn}").repeat(repeats));
    }
    let puts = ["k1", "k2", "k5"]
        .map(|key| json!({ "request_put": { "key": base64(key), "value": base64("together") } }));
    call(port, "kv/txn", &json!({ "success": puts }));
    call(port, "kv/deleterange", &json!({ "key": base64("k2"), "range_end": base64("k4") }));
    call(port, "lease/revoke", &json!({ "ID": lease }));
    first..=history::put(port, "k0", "last")
}

/// A figure of the history in a node's status.
fn history_status(port: u16, field: &str) -> u64 {
    get_json(port, "/v1/status?scope=local")["history"][field].as_u64().expect(field)
}

/// Compacts the history, and waits until this node has trimmed it.
fn trim(port: u16, revision: u64) {
    let before = history_status(port, "bytes");
    call(port, "kv/compaction", &json!({ "revision": revision }));
    eventually("the history is trimmed", || (history_status(port, "bytes") < before).then_some(()));
}

/// What a node returns for some revisions.
#[derive(PartialEq)]
struct Past {
    /// All keys at each revision.
    reads: Vec<Value>,
    /// The events after the first revision, with their previous values.
    events: Vec<Value>,
}

impl Past {
    fn read(port: u16, revisions: &RangeInclusive<u64>) -> Self {
        let read = |revision| {
            let range =
                json!({ "key": base64("k"), "range_end": base64("l"), "revision": revision });
            call(port, "kv/range", &range)["kvs"].clone()
        };
        let reads = revisions.clone().map(read).collect();
        let events = watch(port, revisions);
        assert!(events.iter().any(|it| it["type"] == "DELETE" && it["prev_kv"].is_object()));
        Self { reads, events }
    }
}

fn watch(port: u16, revisions: &RangeInclusive<u64>) -> Vec<Value> {
    let request = json!({ "create_request": {
        "key": base64("k"),
        "range_end": base64("l"),
        "start_revision": revisions.start() + 1,
        "prev_kv": true,
    } });
    let last = revisions.end().to_string();
    let body = request.to_string();
    // HTTP/1.0 has no chunked encoding, so each response is one line.
    let head =
        format!("POST /v3/watch HTTP/1.0\r\nhost: localhost\r\ncontent-length: {}", body.len());
    let stream = send_raw(port, format!("{head}\r\n\r\n{body}").as_bytes());
    stream.set_read_timeout(Some(PATIENCE)).expect("an open socket");
    let responses = BufReader::new(stream).lines().map(|line| line.expect("the watch continues"));
    let mut events = Vec::new();
    for line in responses.filter(|line| line.starts_with('{')) {
        let result = &parse_json(&line)["result"];
        assert!(result.is_object() && result["canceled"] != true, "{line}");
        for event in result["events"].as_array().into_iter().flatten() {
            events.push(event.clone());
            if event["kv"]["mod_revision"] == last {
                return events;
            }
        }
    }
    panic!("the watch ended before revision {last}");
}

/// Asserts that these nodes have the same digest and the same past, and returns that past.
#[track_caller]
fn agreed(mixed: &Mixed, nodes: &[u16], revisions: &RangeInclusive<u64>) -> Past {
    eventually("the digests are equal", || {
        let state = |node: &u16| {
            let status = mixed.trio.local_status(*node)?;
            Some((status["applied"].as_u64()?, status["digest"].as_str()?.to_owned()))
        };
        let states: Vec<_> = nodes.iter().map(state).collect::<Option<_>>()?;
        states.iter().all(|state| *state == states[0]).then_some(())
    });
    let past = Past::read(mixed.trio.port + nodes[0], revisions);
    for node in &nodes[1..] {
        let other = Past::read(mixed.trio.port + node, revisions);
        assert!(other.reads == past.reads, "n{} has other past reads", node + 1);
        assert!(other.events == past.events, "n{} has other events", node + 1);
    }
    past
}

/// Fills a segment, and waits until no node can rebuild its store from its log alone.
fn compact_logs(mixed: &Mixed) {
    for _ in 0..5 {
        until_ok("a write", mixed.trio.port, "PUT", "/v1/kv/padding", &[b'x'; 16 << 10]);
    }
    for node in ALL {
        eventually("the log is compacted", || {
            (mixed.number(node, "holdfast_first_log_index") > 1).then_some(())
        });
    }
}

/// Stops a node until its peers have dropped entries that it lacks, so that one of them must send it a snapshot.
fn receive_snapshot(mixed: &mut Mixed, node: u16) {
    let peers = [(node + 1) % 3, (node + 2) % 3];
    mixed.trio.stop(node);
    let pad =
        || until_ok("a write", mixed.trio.port + peers[0], "PUT", "/v1/kv/padding", &[0; 512]);
    pad();
    let missed = mixed.number(peers[0], "holdfast_last_log_index");
    eventually("the peers have compacted their logs", || {
        (0..25).for_each(|_| pad());
        let first = peers.map(|peer| mixed.number(peer, "holdfast_first_log_index"));
        first.iter().all(|first| *first > missed).then_some(())
    });
    mixed.start(node);
    eventually("a snapshot is installed", || (mixed.number(node, INSTALLED) > 0).then_some(()));
}

#[test]
fn both_releases_serve_the_same_history_across_trims_snapshots_and_an_upgrade() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(program) = R1440af85.program() else { return };
    let mut mixed = Mixed::form(Cluster::over(dir.path()), program, [Released, Released, Today]);
    let port = mixed.trio.port;
    history::enable(port);
    let old = write(port);
    agreed(&mixed, &ALL, &old);

    let floor = old.start() + 8;
    trim(port, floor);
    agreed(&mixed, &ALL, &(floor..=*old.end()));

    // Both peers of n3 run the release.
    receive_snapshot(&mut mixed, 2);
    agreed(&mixed, &ALL, &(floor..=*old.end()));

    mixed.replace(1, Today);
    let new = write(port + 1);
    let floor = floor + 4;
    trim(port, floor);
    agreed(&mixed, &ALL, &(floor..=*new.end()));

    // Both peers of n1 run this build.
    receive_snapshot(&mut mixed, 0);
    agreed(&mixed, &ALL, &(floor..=*new.end()));

    // This trim removes the last changes that the release has stored on n2.
    let floor = new.start() + 8;
    trim(port, floor);
    mixed.replace(1, Today);
    agreed(&mixed, &ALL, &(floor..=*new.end()));
    mixed.trio.stop_all();
}

#[test]
fn the_release_opens_the_stores_of_this_build() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(program) = R1440af85.program() else { return };
    let mut mixed = Mixed::form(Cluster::on_demand(dir.path()), program, [Today; 3]);
    let port = mixed.trio.port;
    history::enable(port);
    mixed.trio.must(&["stream", "create", "events", "--timeout", "60"]);
    mixed.trio.must(&["stream", "append", "events", "kept", "--timeout", "60"]);
    let revisions = write(port);
    let past = Past::read(port, &revisions);
    compact_logs(&mixed);

    // The nodes have no snapshot, so the state can come only from a store that this build has written.
    mixed.trio.stop_all();
    for node in ALL {
        let released = mixed.command(Released);
        mixed.trio.start(node, released, &[]);
    }
    mixed.trio.all_ready();
    assert!(agreed(&mixed, &ALL, &revisions) == past, "the past has changed");
    assert_eq!(mixed.trio.must(&["stream", "read", "events", "--timeout", "60"]).trim(), "kept");
    history::put(port, "written", "later");
    mixed.trio.stop_all();
}

const SMALLEST_BUDGET: &[&str] = &["--disk-budget", "256MiB"];
const LARGE_BYTES: usize = 64 << 10;
/// The history of this many writes stays below the 256 MiB of the default rules, so only the disk budget limits it.
const WRITES_MAX: u32 = 1500;

/// Returns false if the node rejects the write for lack of space.
fn put_large(port: u16, key: &str) -> bool {
    let path = format!("/v1/kv/{key}?timeout_ms=60000");
    let (status, body) = http(port, "PUT", &path, &vec![b'x'; LARGE_BYTES]);
    assert!(matches!(status, 200 | 507), "{status}: {body}");
    status == 200
}

/// Lets `fill` write to a single node of 0.1.6, and then upgrades it. Asserts that it still serves its history.
fn upgraded_after(data: &Path, fill: impl FnOnce(u16)) -> Option<(Process, u16)> {
    let (released, port) = single_command(command(&R299a92fb.program()?), data, SMALLEST_BUDGET);
    let mut node = Process::start(released);
    wait_ready(port);
    history::enable(port);
    fill(port);
    let revision = history::put(port, "small", "old");
    history::put(port, "small", "new");
    node.stop();

    let mut upgraded = serve(binary(), "n1", data, port, &address(port + 1));
    upgraded.args(SMALLEST_BUDGET);
    let node = Process::start(upgraded);
    wait_ready(port);
    assert_eq!(history::record(port, "small", revision)["value"], base64("old"));
    assert_eq!(history::record(port, "small", 0)["value"], base64("new"));
    Some((node, port))
}

fn delete(port: u16, key: &str) {
    let request = json!({ "key": base64(key) }).to_string();
    assert_eq!(
        parsed(http(port, "POST", "/v3/kv/deleterange", request.as_bytes()))["deleted"],
        "1"
    );
}

/// Overwrites one key until the node has compacted this revision for lack of space.
fn overwrite_until_compacted(port: u16, revision: u64) {
    for _ in 0..WRITES_MAX {
        if history_status(port, "floor") > revision {
            return;
        }
        eventually("the write is accepted", || put_large(port, "large").then_some(()));
    }
    panic!("revision {revision} was not compacted");
}

#[test]
fn a_history_that_0_1_6_has_filled_to_its_share_of_the_disk_is_trimmed_after_the_upgrade() {
    let dir = tempfile::tempdir().expect("a directory");
    let fill = |port| overwrite_until_compacted(port, history::put(port, "small", "first"));
    let Some((mut node, port)) = upgraded_after(dir.path(), fill) else { return };
    let share = history_status(port, "bytes");
    assert!(share > 16 << 20, "the history has only {share} bytes");
    delete(port, "large");
    overwrite_until_compacted(port, history_status(port, "revision"));
    eventually("the old rows are trimmed", || {
        (history_status(port, "bytes") < share + share / 2).then_some(())
    });
    node.stop();
}

/// Adds keys until a write is rejected at the quota. Before that, a burst can fill the disk budget briefly.
fn fill_to_quota(port: u16, prefix: &str) {
    let is_at_quota = || {
        let disk = &get_json(port, "/v1/status?scope=local")["disk"];
        let bytes = |field: &str| disk[field].as_u64().expect(field);
        bytes("live_bytes") >= bytes("quota_bytes")
    };
    let is_rejected = |key| {
        eventually("the write is accepted, or the quota is reached", || {
            let is_accepted = put_large(port, &format!("{prefix}{key}"));
            (is_accepted || is_at_quota()).then_some(!is_accepted)
        })
    };
    assert!((0..WRITES_MAX).any(is_rejected), "the quota was not reached");
}

#[test]
fn a_store_that_0_1_6_has_filled_to_its_quota_accepts_deletes_after_the_upgrade() {
    let dir = tempfile::tempdir().expect("a directory");
    let fill = |port| fill_to_quota(port, "large");
    let Some((mut node, port)) = upgraded_after(dir.path(), fill) else { return };
    // The quota depends on a measurement of the pages, so a restart can change it.
    fill_to_quota(port, "later");
    let upgrade = history_status(port, "revision");
    (0..40).for_each(|key| delete(port, &format!("large{key}")));
    eventually("the deletes have made space", || put_large(port, "more").then_some(()));
    eventually("the old history is compacted", || {
        (history_status(port, "floor") > upgrade).then_some(())
    });
    node.stop();
}
