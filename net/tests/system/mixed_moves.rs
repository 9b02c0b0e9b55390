//! A rolling upgrade from the previous release and its rollback, with moves and trash in flight. The tests act as the
//! brokers: each topic has one partition, whose records are the lines of the file `records`.

use crate::common::{Cluster, eventually, get_json, http, metric};
use crate::mixed::Mixed;
use crate::mixed::Version::{Released, Today};
use crate::released::Release::R1440af85;
use crate::released_partitions::{partition, records, trashed};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

const N1: u16 = 0;
const N2: u16 = 1;
const N3: u16 = 2;
const FIRST: &str = "first\n";
const BOTH: &str = "first\nsecond\n";
const MORE: &str = "first\nsecond\nthird\n";

/// A move that has begun. Its target has the first of two records.
struct Move {
    topic: &'static str,
    number: u64,
    source: u16,
    target: u16,
}

impl Mixed {
    fn run(&self, args: &[&str]) {
        self.trio.must(&[args, &["--timeout", "60"]].concat());
    }

    fn row(&self, topic: &str) -> Value {
        let listing = self.trio.json(&["partition", "list", topic, "--json", "--timeout", "60"]);
        listing["partitions"][0].clone()
    }

    /// Waits until a node has the directory for its placement of the partition.
    fn directory(&self, node: u16, topic: &str) -> PathBuf {
        eventually(&format!("n{} has a directory for {topic}", node + 1), || {
            let here = get_json(self.trio.port + node, "/v1/partitions?here=true&level=local");
            let row = here["partitions"].as_array()?.iter().find(|row| row["topic"] == topic)?;
            Some(self.trio.data(node).join(row["here"]["dir"].as_str()?))
        })
    }

    fn request_move(&self, topic: &str, target: u16) {
        let path = format!("/v1/partitions/{topic}/0/move?to={}", Cluster::name(target));
        let (status, body) = self.trio.call(N1, "POST", &path, &Value::Null);
        assert!(matches!(status, 200 | 202), "{status}: {body}");
    }

    /// Creates a topic whose partition has two records on `owner`.
    fn create(&self, topic: &str, owner: u16) {
        self.run(&["topic", "create", topic, "--partitions", "1"]);
        eventually("the partition is placed", || self.row(topic)["node"].as_str().map(drop));
        // The nodes move an empty partition themselves.
        self.run(&["partition", "move", &format!("{topic}/0"), "--to", &Cluster::name(owner)]);
        for other in [N1, N2, N3].into_iter().filter(|node| *node != owner) {
            eventually("the empty copy goes", || {
                partition(&self.trio.data(other), topic).is_none().then_some(())
            });
        }
        write(&self.directory(owner, topic), BOTH);
    }

    fn begin(&self, topic: &'static str, source: u16, target: u16) -> Move {
        self.create(topic, source);
        self.request_move(topic, target);
        let number = self.row(topic)["moving"]["move"].as_u64().expect("it is moving");
        write(&self.directory(target, topic), FIRST);
        Move { topic, number, source, target }
    }

    /// Copies the second record, completes the move, and closes the old copy as a broker for the release does.
    fn complete(&self, moving: &Move) {
        let Move { topic, number, source, target } = *moving;
        write(&self.directory(target, topic), BOTH);
        let old = partition(&self.trio.data(source), topic).expect("the source has a copy");
        let count = fs::read_to_string(old.join("records")).expect("records").lines().count();
        fs::write(old.join("closed"), count.to_string()).expect("written");
        let path = format!("/v1/partitions/{topic}/0/complete?move={number}&length=2");
        let (status, body) = self.trio.call(target, "POST", &path, &Value::Null);
        assert_eq!(status, 200, "{body}");
    }

    /// Waits until a node reports that it keeps its copy for this reason, and asserts that it has these records.
    #[track_caller]
    fn assert_kept(&self, node: u16, topic: &str, reason: &str, expected: &str) {
        eventually(&format!("n{} keeps {topic} as {reason}", node + 1), || {
            let status = self.trio.local_status(node)?;
            let is_copy = |it: &&Value| it["place"].as_str().is_some_and(|it| it.ends_with(topic));
            let kept = status["data"]["kept_list"].as_array()?.iter().find(is_copy)?;
            (kept["reason"] == reason).then_some(())
        });
        assert_eq!(records(&self.trio.data(node), topic), expected);
    }

    /// Waits until a node's copy is in its trash, and asserts that it has these records there.
    #[track_caller]
    fn assert_retired(&self, node: u16, topic: &str, expected: &str) {
        let data = self.trio.data(node);
        eventually(&format!("n{} retires {topic}", node + 1), || {
            partition(&data, topic).is_none().then_some(())
        });
        assert_eq!(trashed(&data, topic).as_deref(), Some(expected), "{topic}");
    }

    #[track_caller]
    fn assert_owns(&self, node: u16, topic: &str) {
        let row = self.row(topic);
        assert!(row["node"] == Cluster::name(node) && row["moving"].is_null(), "{row}");
        let file = self.directory(node, topic).join("records");
        assert_eq!(fs::read_to_string(file).expect("records"), BOTH, "{topic}");
    }

    /// Waits until a node has counted every copy in its trash, and asserts that it is ready without an alarm.
    fn assert_trash_is_open(&self, node: u16) {
        let port = self.trio.port + node;
        let entries = fs::read_dir(self.trio.data(node).join("data/trash")).expect("a directory");
        let copies = entries.filter(|entry| entry.as_ref().expect("an entry").path().is_dir());
        let copies = copies.count() as u64;
        assert!(copies > 0);
        eventually("the trash is counted", || {
            (metric(port, "holdfast_trash_entries") == copies).then_some(())
        });
        eventually("no alarm", || (http(port, "GET", "/readyz", b"").1 == "ready\n").then_some(()));
    }
}

fn write(copy: &Path, records: &str) {
    fs::write(copy.join("records"), records).expect("written");
}

#[test]
fn an_upgraded_member_keeps_its_old_copies_until_their_owner_is_upgraded() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(program) = R1440af85.program() else { return };
    let mut mixed = Mixed::form(Cluster::over(dir.path()), program, [Released; 3]);
    mixed.complete(&mixed.begin("earlier", N1, N2));
    mixed.assert_retired(N1, "earlier", BOTH);
    let outgoing = mixed.begin("outgoing", N1, N2);
    let incoming = mixed.begin("incoming", N3, N1);
    let hasty = mixed.begin("hasty", N1, N2);
    mixed.begin("aborted", N3, N1);

    mixed.replace(N1, Today);
    mixed.complete(&outgoing);
    mixed.complete(&incoming);
    mixed.complete(&hasty);
    // The source accepts a record after the move.
    write(&partition(&mixed.trio.data(N1), "hasty").expect("it is kept"), MORE);
    mixed.run(&["partition", "abort", "aborted/0"]);
    mixed.assert_kept(N1, "outgoing", "no-owner", BOTH);
    mixed.assert_kept(N1, "hasty", "no-owner", MORE);
    mixed.assert_kept(N1, "aborted", "no-owner", FIRST);

    mixed.replace(N2, Today);
    mixed.assert_retired(N1, "outgoing", BOTH);
    mixed.assert_kept(N1, "hasty", "uncovered", MORE);
    mixed.assert_kept(N1, "aborted", "no-owner", FIRST);

    mixed.replace(N3, Today);
    mixed.assert_retired(N1, "aborted", FIRST);
    mixed.assert_retired(N3, "incoming", BOTH);
    mixed.assert_retired(N1, "earlier", BOTH);
    mixed.assert_kept(N1, "hasty", "uncovered", MORE);
    let owners =
        [(N2, "earlier"), (N2, "outgoing"), (N2, "hasty"), (N1, "incoming"), (N3, "aborted")];
    for (node, topic) in owners {
        mixed.assert_owns(node, topic);
    }
    mixed.trio.stop_all();
}

#[test]
fn the_release_opens_the_trash_of_this_build_and_finishes_its_moves() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(program) = R1440af85.program() else { return };
    let mut mixed = Mixed::form(Cluster::over(dir.path()), program, [Today; 3]);
    mixed.complete(&mixed.begin("moved", N1, N2));
    mixed.assert_retired(N1, "moved", BOTH);
    mixed.begin("aborted", N2, N1);
    mixed.run(&["partition", "abort", "aborted/0"]);
    mixed.assert_retired(N1, "aborted", FIRST);
    mixed.create("deleted", N1);
    mixed.run(&["topic", "delete", "deleted"]);
    mixed.assert_retired(N1, "deleted", BOTH);
    let halfway = mixed.begin("halfway", N1, N3);

    for node in [N1, N2, N3] {
        mixed.replace(node, Released);
    }
    mixed.assert_trash_is_open(N1);
    mixed.complete(&halfway);
    mixed.assert_retired(N1, "halfway", BOTH);

    let assert_nothing_is_lost = |mixed: &Mixed| {
        mixed.assert_trash_is_open(N1);
        for (topic, expected) in
            [("moved", BOTH), ("aborted", FIRST), ("deleted", BOTH), ("halfway", BOTH)]
        {
            mixed.assert_retired(N1, topic, expected);
        }
        for (node, topic) in [(N2, "moved"), (N2, "aborted"), (N3, "halfway")] {
            mixed.assert_owns(node, topic);
        }
    };
    assert_nothing_is_lost(&mixed);
    for node in [N1, N2, N3] {
        mixed.replace(node, Today);
    }
    assert_nothing_is_lost(&mixed);
    mixed.trio.stop_all();
}
