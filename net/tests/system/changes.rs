//! Membership changes on real processes lose no acknowledged write and barely interrupt clients.

use crate::common::status::labelled;
use crate::common::{
    Cluster, NODES, Process, binary, copy_dir, eventually, http, kill, listens, serve_among,
    stderr, until_ok, wait_not_ready,
};
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Writes keys sequentially to any available node, and records the acknowledged ones.
struct Writer {
    stop: Arc<AtomicBool>,
    /// The current step of the test.
    step: Arc<Mutex<String>>,
    thread: JoinHandle<(u32, Gaps)>,
}

/// The longest time without an acknowledged write during each step.
type Gaps = Vec<(String, Duration)>;

impl Writer {
    fn start(port: u16) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let step = Arc::new(Mutex::new(String::new()));
        let now = Arc::clone(&step);
        let thread = std::thread::spawn(move || {
            let (mut count, mut gaps, mut node) = (0_u32, Gaps::new(), 0);
            let mut last = Instant::now();
            while !stopped.load(Ordering::Relaxed) {
                let path = format!("/v1/kv/w{count}?timeout_ms=2000");
                let at = port + node;
                // A stopping node may truncate a response.
                let put = || http(at, "PUT", &path, b"x").0 == 200;
                if listens(at) && std::panic::catch_unwind(put).unwrap_or(false) {
                    let step = now.lock().expect("unpoisoned").clone();
                    if gaps.last().is_none_or(|(last, _)| *last != step) {
                        gaps.push((step, Duration::ZERO));
                    }
                    let longest = &mut gaps.last_mut().expect("pushed").1;
                    *longest = (*longest).max(last.elapsed());
                    last = Instant::now();
                    count += 1;
                } else {
                    node = (node + 1) % NODES;
                }
            }
            (count, gaps)
        });
        Self { stop, step, thread }
    }

    fn during(&self, step: &str) {
        step.clone_into(&mut self.step.lock().expect("unpoisoned"));
    }

    /// Checks that every acknowledged write exists, and returns their number.
    fn end(self, port: u16) -> u32 {
        self.stop.store(true, Ordering::Relaxed);
        let (count, gaps) = self.thread.join().expect("the writer ends well");
        for (step, longest) in gaps {
            println!("{longest:>12.3?}  longest time without an acknowledged write: {step}");
        }
        Self::finds(port, count);
        count
    }

    /// Asserts that a node has the first `count` writes.
    fn finds(port: u16, count: u32) {
        for key in 0..count {
            let path = format!("/v1/kv/w{key}?level=linearizable");
            assert_eq!(http(port, "GET", &path, b""), (200, "x".to_owned()), "w{key} of {count}");
        }
    }
}

#[test]
fn a_cluster_grows_from_one_to_five_and_shrinks_again_under_load() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::of_one(dir.path(), &[]);
    let writer = Writer::start(cluster.port);
    for node in 1..NODES {
        writer.during(&format!("{} joins", Cluster::name(node)));
        cluster.start_seeded(node, &[]);
        // Any member forwards the request to the leader.
        cluster.cluster(node / 2, &["join", &Cluster::name(node)]);
        cluster.ready(node);
    }
    assert_eq!(cluster.voters(4), ["n1", "n2", "n3", "n4", "n5"]);
    // The request is idempotent.
    cluster.cluster(3, &["join", "n5"]);
    writer.during("n3 takes leadership");
    cluster.cluster(2, &["transfer", "n3"]);
    // Remove the leader and then followers, until n4 and n5 remain.
    for (node, name) in [(2, "n3"), (0, "n1"), (1, "n2")] {
        writer.during(&format!("{name} leaves"));
        cluster.cluster(4, &["leave", name]);
        cluster.has_left(node);
    }
    assert_eq!(cluster.voters(3), ["n4", "n5"]);
    writer.during("n4 leaves");
    cluster.cluster(4, &["leave", "n4"]);
    cluster.has_left(3);
    assert_eq!(cluster.voters(4), ["n5"]);
    assert!(writer.end(cluster.port + 4) > 0);
}

#[test]
fn one_known_address_reconnects_a_cluster_after_all_addresses_change() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::grown(dir.path());
    // Leadership rotates through the members meanwhile.
    let writer = Writer::start(cluster.port);
    for name in ["n2", "n3", "n1"] {
        writer.during(&format!("{name} takes leadership"));
        cluster.cluster(1, &["transfer", name]);
    }
    let written = writer.end(cluster.port);
    assert!(written > 0);
    (0..3).for_each(|node| cluster.stop(node));
    (0..NODES).for_each(|node| cluster.relocate(node));
    (0..3).for_each(|node| cluster.start_seeded(node, &[]));
    (0..3).for_each(|node| cluster.ready(node));
    (0..3).for_each(|node| Writer::finds(cluster.port + node, written));
    // The two others have found each other through it.
    let up = || labelled(cluster.port + 1, "holdfast_member_up", "member=\"n3\"");
    eventually("n2 is connected to n3", || (up() == Some(1)).then_some(()));
    cluster.stop(0);
    until_ok("they go on without it", cluster.port + 1, "PUT", "/v1/kv/a?timeout_ms=1000", b"b");
}

#[test]
fn a_rolled_back_directory_is_fenced_but_a_moved_one_is_not() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::grown(dir.path());
    let (data, backup) = (dir.path().join("n3"), dir.path().join("backup"));
    // Moved: every file is a new one, and nothing is missing.
    cluster.stop(2);
    copy_dir(&data, &backup);
    std::fs::remove_dir_all(&data).expect("removed");
    copy_dir(&backup, &data);
    cluster.start_seeded(2, &[]);
    cluster.ready(2);
    let writer = Writer::start(cluster.port);
    cluster.cluster(0, &["transfer", "n3"]);
    std::thread::sleep(Duration::from_millis(200));
    cluster.stop(2);
    // Yesterday's backup knows neither the term that n3 led nor what it acknowledged.
    std::fs::remove_dir_all(&data).expect("removed");
    copy_dir(&backup, &data);
    cluster.start_seeded(2, &[]);
    let said = wait_not_ready(cluster.port + 2, &["fenced"]);
    assert!(said.contains("others remember more") && said.contains("cluster replace"), "{said}");
    assert!(said.contains("--set-aside"), "no advice costs the records: {said}");
    eventually("any node tells who is held, and why", || {
        let members = cluster.cluster(0, &["status"])["members"].take();
        assert!(members[0]["held"].is_null() && members[1]["held"].is_null(), "{members}");
        members[2]["held"].as_str()?.contains("others remember more").then_some(())
    });
    // It stays fenced regardless of what its peers remember.
    cluster.stop(2);
    cluster.start_seeded(2, &[]);
    wait_not_ready(cluster.port + 2, &["others remember more"]);
    // A second node with the same name would be unreachable while this one runs.
    cluster.start_as(3, binary(), "n3", &[]);
    eventually("the operator is told to stop it", || {
        let said = stderr(&cluster.run_at(0, &["cluster", "replace", "n3", "--timeout", "3"]));
        assert_eq!(cluster.roles(0).len(), 3, "nothing has begun: {said}");
        (said.contains("n3 still runs") && said.contains("stop it first")).then_some(())
    });
    cluster.stop(2);
    cluster.cluster(0, &["replace", "n3"]);
    cluster.ready(3);
    assert!(writer.end(cluster.port + 3) > 0);
}

#[test]
fn leadership_goes_to_a_preferred_member_and_returns_after_its_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::grown(dir.path());
    for (names, why) in [("n9", "is not a member"), ("", "names no member")] {
        let slip = cluster.run_at(0, &["cluster", "rules", "--prefer-leaders", names]);
        assert!(!slip.status.success() && stderr(&slip).contains(why), "{}", stderr(&slip));
    }
    let leads = |cluster: &Cluster| {
        let said = cluster.cluster(0, &["status"]);
        said["members"]
            .as_array()?
            .iter()
            .any(|m| m["name"] == "n3" && m["leads"] == true)
            .then_some(())
    };
    let writer = Writer::start(cluster.port);
    cluster.cluster(1, &["rules", "--prefer-leaders", "n3, "]);
    eventually("n3 leads", || leads(&cluster));
    cluster.stop(2);
    eventually("another one leads", || leads(&cluster).is_none().then_some(()));
    cluster.start_seeded(2, &[]);
    eventually("n3 leads again", || leads(&cluster));
    assert!(writer.end(cluster.port) > 0);
}

#[test]
fn a_member_whose_directory_was_lost_is_replaced_under_its_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::grown(dir.path());
    let writer = Writer::start(cluster.port);
    let mut lost = cluster.nodes[2].take().expect("it was started");
    kill(lost.pid(), Signal::KILL);
    lost.ended();
    std::fs::rename(dir.path().join("n3"), dir.path().join("lost")).expect("moved");
    cluster.start_seeded(2, &[]);
    let member = |cluster: &Cluster| {
        let said = cluster.cluster(0, &["status"]);
        let members = said["members"].as_array().expect("members").clone();
        members.into_iter().find(|m| m["name"] == "n3").expect("n3")["member"].clone()
    };
    let before = member(&cluster);
    cluster.cluster(1, &["replace", "n3"]);
    cluster.ready(2);
    assert_eq!(cluster.voters(2), ["n1", "n2", "n3"]);
    assert_ne!(member(&cluster), before);
    // The old member returns, learns that it was removed, and does not disrupt the cluster.
    let (seed, data) = (format!("n1={}", cluster.peer(0)), dir.path().join("lost"));
    let old = serve_among("n3", &seed, cluster.port + 3, &data, &["--peer-addr", &cluster.peer(3)]);
    let mut old = Process::start(old);
    assert_eq!(old.ended(), Some(0), "{}", old.text());
    assert!(old.text().contains("was removed from the cluster"), "{}", old.text());
    cluster.ready(2);
    assert!(writer.end(cluster.port + 2) > 0);
}
