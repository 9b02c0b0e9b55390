//! Records survive the loss of metadata, of nodes and of directories.

use crate::api::{Bytes, append, bytes};
use crate::cluster::{ELECTION, HEARTBEAT, NODES, request, reserve_addresses};
use holdfast::ErrorKind;
use holdfast::broker::{Builder, Node, Partition, TopicSettings};
use std::fmt::Debug;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Nodes in this process.
struct Nodes {
    broker: Bytes,
    net: (String, std::net::TcpListener),
    dir: tempfile::TempDir,
}

async fn eventually<T, E: Debug>(attempt: impl AsyncFn() -> Result<T, E>) -> T {
    let until = Instant::now() + Duration::from_secs(120);
    loop {
        match attempt().await {
            Ok(found) => return found,
            Err(why) => assert!(Instant::now() < until, "{why:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn until(what: &str, is_true: impl Fn() -> bool) {
    eventually(async || is_true().ok_or(what)).await;
}

impl Nodes {
    async fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let nodes = Self { broker: Bytes::default(), net: reserve_addresses(), dir };
        for n in NODES {
            nodes.run(nodes.builder(n).bootstrap(true)).await;
        }
        for n in NODES {
            nodes.node(n).ready().await.expect("it is ready");
        }
        nodes
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn builder(&self, n: u8) -> Builder {
        let (name, net) = (format!("n{n}"), &self.net.0);
        Builder::new(&name, self.path(&name))
            .initial_members([1, 2, n.max(3)].map(|n| (format!("n{n}"), format!("{net}.{n}:7700"))))
            .http_addr(format!("{net}.{n}:7600"))
            // A test reads the status of n2 over HTTP. The others keep the default.
            .insecure_loopback(n == 2)
            .insecure_loopback(true)
            .timing(HEARTBEAT, ELECTION)
    }

    async fn run(&self, builder: Builder) {
        let node = builder.start(self.broker.clone()).await.expect("it starts");
        self.broker.nodes.lock().expect("a lock").insert(node.name().to_owned(), node);
    }

    fn node(&self, n: u8) -> Node {
        self.broker.nodes.lock().expect("a lock")[&format!("n{n}")].clone()
    }

    async fn stop(&self, nodes: &[u8]) {
        for n in nodes {
            self.node(*n).stop().await.expect("it stops");
        }
    }

    /// Starts n1, and lets the others join it with their records.
    async fn regroup(&self) {
        self.run(self.builder(1)).await;
        for n in [2, 3] {
            self.builder(n).set_aside().await.expect("it is stopped");
            self.run(self.builder(n)).await;
            eventually(async || self.node(1).join(&format!("n{n}")).await).await;
        }
    }

    /// Creates a topic whose partition is on node `n`, and has the topic's name as its records.
    async fn create(&self, topic: &'static str, n: u8) -> Partition {
        let create = async || match self.node(1).create_topic(topic, &TopicSettings::new(1)).await {
            Err(why) if why.kind() != ErrorKind::Conflict => Err(why),
            _ => Ok(()),
        };
        eventually(create).await;
        let partition = self.move_to(topic, n).await;
        partition.write(|it| append(it, topic.as_bytes())).await.expect("open").expect("written");
        partition
    }

    async fn move_to(&self, topic: &str, n: u8) -> Partition {
        eventually(async || self.node(1).move_partition(topic, 0, &format!("n{n}")).await).await;
        self.open(topic, n).await
    }

    async fn open(&self, topic: &str, n: u8) -> Partition {
        let is_open = |it: &Partition| it.topic().name() == topic && it.state().is_writable();
        eventually(async || self.node(n).partitions().into_iter().find(is_open).ok_or(topic)).await
    }

    async fn records(&self, topic: &str, n: u8) -> Vec<u8> {
        bytes(self.open(topic, n).await.directory())
    }

    /// Starts to move `orders` from n3 to n2, which gets only its first record.
    async fn stall_a_move(&self) {
        self.create("orders", 3).await;
        self.broker.stalls.store(true, Ordering::Relaxed);
        let copies = || fs::read_dir(self.path("n2/data/topics")).expect("listed").flatten();
        tokio::select! {
            _ = self.move_to("orders", 2) => panic!("the move has not stalled"),
            () = until("one record", || copies().any(|it| bytes(&it.path()) == b"o")) => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_adopts_intact_partitions_and_quarantines_newer_ones() {
    let nodes = Nodes::new().await;
    let (kept, moved) = (nodes.create("kept", 2).await, nodes.create("moved", 1).await);
    let (deleted, child) = (nodes.create("deleted", 3).await, nodes.create("child", 1).await);
    eventually(async || {
        nodes.node(1).attach(child.topic(), kept.topic(), Duration::ZERO, None).await
    })
    .await;
    let link = async |of: &Partition| {
        eventually(async || nodes.node(1).read().await?.children(of.topic()).await).await.remove(0)
    };
    eventually(async || kept.cursor(&link(&kept).await).await).await;
    kept.advance(&link(&kept).await, 3).await.expect("advanced");
    eventually(async || nodes.node(2).put("key", b"old").await).await;
    eventually(async || nodes.node(2).backup(nodes.path("backup")).await).await;

    eventually(async || nodes.node(2).put("key", b"new").await).await;
    let newer = nodes.create("newer", 2).await;
    let arrived = nodes.move_to("moved", 3).await;
    arrived.write(|it| append(it, b"!")).await.expect("open").expect("written");
    let delete = async || {
        let error = nodes.node(1).delete_topic(deleted.topic()).await.err();
        error.filter(|it| it.kind() == ErrorKind::NotFound).ok_or("it exists")
    };
    eventually(delete).await;
    until("both are trashed", || !moved.directory().exists() && !deleted.directory().exists())
        .await;
    nodes.stop(&NODES).await;
    nodes.builder(1).restore(nodes.path("backup")).await.expect_err("it holds a member");
    nodes.builder(1).set_aside().await.expect("it is stopped");
    nodes.builder(1).restore(nodes.path("backup")).await.expect("restored");
    nodes.regroup().await;

    assert_eq!(eventually(async || nodes.node(3).get("key").await).await, Some(b"old".to_vec()));
    assert_eq!(nodes.records("kept", 2).await, b"kept");
    assert_eq!(nodes.records("deleted", 3).await, b"deleted");
    until("newer is reported", || {
        nodes.node(2).quarantined().iter().any(|it| newer.directory().ends_with(it))
    })
    .await;
    // The copy in the trash of n1 lacks the last record.
    until("moved is missing", || nodes.node(1).missing() == ["moved/0"]).await;
    // An ordinary move cannot finish, and leaves an empty directory beside the intact one.
    let copies = || fs::read_dir(nodes.path("n3/data/topics")).expect("listed").flatten();
    let has_two =
        || copies().filter(|it| it.path().to_string_lossy().ends_with("moved")).count() > 1;
    tokio::select! {
        _ = nodes.move_to("moved", 3) => panic!("a missing partition has moved"),
        () = until("the move starts", has_two) => {}
    }
    eventually(async || nodes.node(1).move_lost_partition("moved", 0, "n3").await).await;
    assert_eq!(nodes.records("moved", 3).await, b"moved!");
    // An adopted partition moves like any other.
    let again = nodes.move_to("kept", 1).await;
    assert_eq!(again.cursor(&link(&again).await).await.expect("it has moved too"), 3);
    let id = nodes.node(1).read_stale().expect("open").resolve(kept.topic()).await.expect("read");
    assert_eq!(id.as_ref(), Some(again.topic()));
    let trash = || fs::read_dir(nodes.path("n2/data/trash")).expect("listed").flatten();
    until("the old copy is trashed", || trash().any(|it| bytes(&it.path()) == b"kept")).await;
    assert_eq!(bytes(newer.directory()), b"newer");
    nodes.stop(&NODES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_survive_a_recovery_and_a_replacement_under_a_new_name() {
    let nodes = Nodes::new().await;
    nodes.create("orders", 3).await;
    eventually(async || nodes.node(1).read().await).await;
    nodes.stop(&NODES).await;
    assert!(nodes.builder(1).last_entry().await.expect("read").index > 1);
    nodes.builder(1).recover().await.expect("recovered");
    nodes.regroup().await;
    assert_eq!(nodes.records("orders", 3).await, b"orders");

    nodes.stop(&[3]).await;
    nodes.builder(3).set_aside().await.expect("it is stopped");
    fs::rename(nodes.path("n3"), nodes.path("n6")).expect("renamed");
    nodes.run(nodes.builder(6)).await;
    eventually(async || nodes.node(2).replace("n3", "n6").await).await;
    assert_eq!(nodes.records("orders", 6).await, b"orders");
    eventually(async || nodes.node(2).drain("n6").await).await;
    assert_eq!(nodes.records("orders", 1).await, b"orders");
    eventually(async || nodes.node(2).remove("n6").await).await;
    nodes.stop(&[1, 2, 6]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_directory_is_recreated_only_on_request() {
    let nodes = Nodes::new().await;
    let lost = [nodes.create("back", 3).await, nodes.create("gone", 3).await];
    nodes.stop(&[3]).await;
    for it in &lost {
        fs::rename(it.directory(), nodes.path(it.topic().name())).expect("renamed");
    }
    nodes.run(nodes.builder(3)).await;
    until("both are missing", || nodes.node(3).missing() == ["back/0", "gone/0"]).await;
    assert_eq!(
        nodes.node(3).partition(lost[0].topic(), 0).expect_err("missing").kind(),
        ErrorKind::Storage
    );
    fs::rename(nodes.path("back"), lost[0].directory()).expect("renamed");
    eventually(async || nodes.node(1).move_lost_partition("gone", 0, "n3").await).await;
    assert_eq!(nodes.records("back", 3).await, b"back");
    assert_eq!(nodes.records("gone", 3).await, b"");
    until("the alarm ends", || nodes.node(3).missing().is_empty()).await;
    let open = nodes.open("back", 3).await;
    fs::rename(open.directory(), nodes.path("back")).expect("renamed");
    until("a running node notices", || !open.state().is_writable()).await;
    let name = open.directory().file_name().expect("a name");
    fs::rename(nodes.path("back"), nodes.path("n1/data/topics").join(name)).expect("renamed");
    eventually(async || nodes.node(1).move_lost_partition("back", 0, "n1").await).await;
    assert_eq!(nodes.records("back", 1).await, b"back", "it was brought from another volume");
    nodes.stop(&NODES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abort_keeps_the_last_copy() {
    let nodes = Nodes::new().await;
    nodes.stall_a_move().await;
    nodes.stop(&[3]).await;
    eventually(async || nodes.node(1).abort_move("orders", 0).await).await;
    let status =
        || request(&format!("{}.2:7600", nodes.net.0), "GET", "/v1/status?scope=local", &().into());
    until("n2 keeps its copy", || {
        status().is_some_and(|(_, it)| it.to_string().contains("no-owner"))
    })
    .await;
    eventually(async || nodes.node(1).move_lost_partition("orders", 0, "n2").await).await;
    assert_eq!(nodes.records("orders", 2).await, b"o");
    nodes.stop(&[1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_move_does_not_block_a_restarted_owner() {
    let nodes = Nodes::new().await;
    nodes.stall_a_move().await;
    nodes.stop(&[2, 3]).await;
    nodes.run(nodes.builder(3)).await;
    assert_eq!(nodes.records("orders", 3).await, b"orders");
    nodes.stop(&[1, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_drain_does_not_undo_a_resume() {
    let nodes = Nodes::new().await;
    nodes.stall_a_move().await;
    let node = nodes.node(1);
    let ends_with_conflict = async || match node.drain("n3").await {
        Err(why) if why.kind() == ErrorKind::Conflict => Ok(()),
        other => Err(other),
    };
    let resume_repeatedly = async {
        loop {
            tokio::time::sleep(Duration::from_millis(1500)).await;
            eventually(async || node.resume("n3").await).await;
        }
    };
    tokio::select! {
        () = eventually(ends_with_conflict) => {}
        () = resume_repeatedly => {}
    }
}
