//! The library's API, with nodes in this process.

use crate::cluster::{ELECTION, HEARTBEAT};
use holdfast::ErrorKind;
use holdfast::broker::{
    Batch, Builder, Events, Node, Partition, Records, State, TopicId, TopicSettings,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};
use tempfile::TempDir;

/// A record is a byte of the file `bytes`. Each batch has one record, and is delivered twice.
#[derive(Clone, Default)]
pub(crate) struct Bytes {
    pub(crate) nodes: Arc<Mutex<BTreeMap<String, Node>>>,
    panics: Arc<AtomicBool>,
    /// Only the first record is delivered.
    pub(crate) stalls: Arc<AtomicBool>,
}

pub(crate) fn bytes(directory: &Path) -> Vec<u8> {
    fs::read(directory.join("bytes")).unwrap_or_default()
}

pub(crate) fn append(directory: &Path, more: &[u8]) -> io::Result<()> {
    fs::write(directory.join("bytes"), [&bytes(directory), more].concat())
}

impl Records for Bytes {
    fn length(&self, directory: &Path) -> io::Result<u64> {
        Ok(bytes(directory).len() as u64)
    }

    async fn send(&self, batch: &Batch) -> io::Result<u64> {
        assert!(!self.panics.load(Ordering::Relaxed), "the broker has a bug");
        if self.stalls.load(Ordering::Relaxed) && batch.records.start > 0 {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let to = self.nodes.lock().expect("a lock")[&batch.to].clone();
        let first = usize::try_from(batch.records.start).expect("a small number");
        let record =
            bytes(&batch.directory).get(first).copied().filter(|_| !batch.records.is_empty());
        let store = move |directory: &Path| append(directory, record.as_slice());
        to.receive(&batch.ticket, store).await.map_err(io::Error::other)?;
        to.receive(&batch.ticket, store).await.map_err(io::Error::other)
    }
}

fn single(directory: &TempDir) -> Builder {
    let builder = Builder::new("n1", directory.path()).http_addr("127.0.0.1:0");
    builder
        .initial_members([("n1", "127.0.0.1:0")])
        .insecure_loopback(true)
        .bootstrap(true)
        .timeout(Duration::from_secs(60))
}

async fn start(directory: &TempDir) -> Node {
    let node = single(directory).start(Bytes::default()).await.expect("it starts");
    node.ready().await.expect("it is ready");
    node
}

async fn reaches(events: &mut Events, topic: &TopicId, state: State) -> Partition {
    let wait = async {
        loop {
            let event = events.next().await.expect("the node runs");
            if event.state == state && event.partition.topic() == topic {
                return event.partition;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(120), wait).await.expect("the state is reached")
}

fn kind<T: std::fmt::Debug>(result: Result<T, holdfast::Error>) -> ErrorKind {
    result.expect_err("an error").kind()
}

#[tokio::test]
async fn a_partition_survives_a_restart_and_ends_with_its_topic() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = start(&directory).await;
    let (mut events, one) = (node.events(), TopicSettings::new(1));
    let orders = node.create_topic("orders", &one).await.expect("created");
    let partition = reaches(&mut events, &orders, State::Open).await;
    // Without a file, another node could move the copy as empty.
    assert!(partition.directory().join("in-use").exists());
    partition.write(|it| append(it, b"abc")).await.expect("open").expect("written");
    assert_eq!(kind(partition.write(|_| panic!("a bug")).await), ErrorKind::Unknown);
    assert_eq!(kind(node.discard(&orders, 1, vec![1]).await), ErrorKind::Kept);
    assert_eq!(kind(single(&directory).start(Bytes::default()).await), ErrorKind::Storage);

    node.stop().await.expect("it stops");
    reaches(&mut events, &orders, State::Gone).await;
    assert!(events.next().await.is_none());
    assert_eq!(kind(partition.write(|_| ()).await), ErrorKind::Unavailable);
    assert_eq!(kind(node.partition(&orders, 0)), ErrorKind::Stopped);
    assert_eq!(kind(node.create_topic("late", &one).await), ErrorKind::Stopped);

    let node = start(&directory).await;
    let mut events = node.events();
    let partition = reaches(&mut events, &orders, State::Open).await;
    assert_eq!(partition.read(bytes).await.expect("open"), b"abc");
    node.delete_topic(&orders).await.expect("deleted");
    let again = node.create_topic("orders", &one).await.expect("created");
    reaches(&mut events, &orders, State::Gone).await;
    assert_eq!(kind(partition.write(|_| ()).await), ErrorKind::Unavailable);
    assert_eq!(kind(node.delete_topic(&orders).await), ErrorKind::Conflict);
    assert!(
        reaches(&mut events, &again, State::Open).await.read(bytes).await.expect("open").is_empty()
    );
    node.discard(&orders, 1, vec![1]).await.expect("its topic was deleted");
    node.stop().await.expect("it stops");
}

#[tokio::test]
async fn the_directory_stays_locked_until_the_last_write_has_ended() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = start(&directory).await;
    let mut events = node.events();
    let topic = node.create_topic("orders", &TopicSettings::new(1)).await.expect("created");
    let partition = reaches(&mut events, &topic, State::Open).await;
    let ((started, has_started), (resume, stall)) =
        (tokio::sync::oneshot::channel(), std::sync::mpsc::channel());
    let write =
        tokio::spawn(
            async move { partition.write(move |_| (started.send(()), stall.recv())).await },
        );
    has_started.await.expect("the write starts");
    assert!(tokio::time::timeout(Duration::from_secs(1), node.stop()).await.is_err());
    assert_eq!(kind(single(&directory).start(Bytes::default()).await), ErrorKind::Storage);
    resume.send(()).expect("the write waits");
    assert_eq!(write.await.expect("no panic"), Ok((Ok(()), Ok(()))));
    node.stopped().await.expect("it stops");
}

#[tokio::test]
async fn commands_are_typed_and_their_errors_have_kinds() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = start(&directory).await;
    let (mut events, mut settings) = (node.events(), TopicSettings::new(1));
    let parent = node.create_topic("parent", &settings).await.expect("created");
    let partition = reaches(&mut events, &parent, State::Open).await;
    let child = node.create_topic("child", &settings).await.expect("created");
    assert_eq!(kind(node.create_topic("child", &settings).await), ErrorKind::Conflict);
    assert_eq!(kind(node.create_topic("a b", &settings).await), ErrorKind::Invalid);
    assert_eq!(kind(node.alter_topic("none", &settings).await), ErrorKind::NotFound);
    assert_eq!(kind(node.move_partition("parent", 0, "n9").await), ErrorKind::Conflict);
    assert_eq!(kind(node.receive("nonsense", |_| Ok(())).await), ErrorKind::Invalid);

    (settings.partitions, settings.retention) = (2, Some(Duration::from_secs(7200)));
    settings.max_record_bytes = Some(100);
    settings.visibility_timeout = Some(Duration::from_secs(30));
    node.alter_topic("child", &settings).await.expect("altered");
    let metadata = node.read().await.expect("a quorum");
    let topics = metadata.topics(None).await.expect("read");
    assert_eq!((topics.len(), &topics[0].id, &topics[0].settings), (2, &child, &settings));
    assert_eq!(metadata.owner(&parent, 0).await.expect("read").as_deref(), Some("n1"));

    let mut links = Vec::new();
    for first in [5, 2] {
        node.attach(&child, &parent, Duration::ZERO, Some(&[first])).await.expect("attached");
        let link = metadata.children(&parent).await.expect("read").remove(0);
        // The guard keeps the cursor while the node applies an entry of its own, such as a placement.
        let cursor = loop {
            match partition.cursor(&link).await {
                Err(error) if error.kind() == ErrorKind::Kept => {
                    tokio::time::sleep(HEARTBEAT).await
                }
                result => break result,
            }
        };
        assert_eq!(cursor, Ok(first));
        partition.advance(&link, 7).await.expect("advanced");
        assert_eq!(partition.cursor(&link).await, Ok(7));
        assert_eq!(kind(partition.advance(&link, 6).await), ErrorKind::Conflict);
        node.detach(&link).await.expect("detached");
        links.push(link);
    }
    assert_eq!(kind(partition.cursor(&links[0]).await), ErrorKind::Kept);
    let other = reaches(&mut events, &child, State::Open).await;
    assert_eq!(kind(other.cursor(&links[0]).await), ErrorKind::Invalid);
    assert_eq!(kind(node.detach(&links[0]).await), ErrorKind::NotFound);
    node.stop().await.expect("it stops");
}

#[tokio::test]
async fn a_schema_is_compiled_again_only_after_a_change() {
    let directory = tempfile::tempdir().expect("a directory");
    let (node, compiled) = (start(&directory).await, Arc::new(AtomicUsize::new(0)));
    let count = Arc::clone(&compiled);
    let schemas =
        node.schemas(move |document| (count.fetch_add(1, Ordering::Relaxed), document.to_vec()).1);
    let topic = node.create_topic("orders", &TopicSettings::new(1)).await.expect("created");
    assert_eq!(schemas.latest(&topic).await, Ok(None));
    for (version, schema) in [(1, serde_json::json!({ "type": "string" })), (2, true.into())] {
        let (at, body) = (node.http_url().replace("http://", ""), schema.clone());
        let add = move || crate::cluster::request(&at, "POST", "/v1/topics/orders/schemas", &body);
        assert_eq!(
            tokio::task::spawn_blocking(add).await.expect("sent").expect("a response").0,
            201
        );
        for _ in 0..3 {
            assert_eq!(schemas.latest(&topic).await, Ok(Some(Arc::new(schema.to_string().into()))));
        }
        assert_eq!(compiled.load(Ordering::Relaxed), version);
    }
    node.delete_topic(&topic).await.expect("deleted");
    assert_eq!(schemas.latest(&topic).await, Ok(None));
    node.stop().await.expect("it stops");
}

#[tokio::test]
async fn invalid_settings_are_rejected_with_their_cause() {
    let directory = tempfile::tempdir().expect("a directory");
    for (builder, cause) in [
        (single(&directory).http_addr("0.0.0.0:0"), "insecure_plaintext"),
        (single(&directory).peer_addr("0.0.0.0:0").peer_token(&"7".repeat(32)), "unencrypted"),
        (single(&directory).peer_addr("0.0.0.0:0").insecure_plaintext(true), "could vote"),
        (single(&directory).peer_token("short"), "32"),
        (single(&directory).initial_members([("n2", "127.0.0.1:0")]), "own name"),
        (single(&directory).initial_members([("", ""); 0]), "list every member"),
    ] {
        let why = builder.start(Bytes::default()).await.expect_err(cause);
        assert!(why.kind() == ErrorKind::Invalid && why.to_string().contains(cause), "{why}");
    }
    let file = directory.path().join("node.toml");
    let missing = Builder::from_file(&file).expect_err("no file").to_string();
    assert!(missing.contains("node.toml") && !missing.contains("--config"), "{missing}");
    let text =
        "name = 'n7'\ndata_dir = 'n7'\nhttp_addr = '127.0.0.1:0'\npeer_addr = '127.0.0.1:0'\n";
    fs::write(&file, text).expect("written");
    let node =
        Builder::from_file(&file).expect("valid").start(Bytes::default()).await.expect("it waits");
    assert_eq!((node.name(), kind(node.read_stale())), ("n7", ErrorKind::Unavailable));
    node.stop().await.expect("it stops");
    assert_eq!(kind(node.ready().await), ErrorKind::Stopped);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_library_moves_a_partition_despite_duplicates_and_panics() {
    let (directory, records) = (tempfile::tempdir().expect("a directory"), Bytes::default());
    let (net, _reserved) = crate::cluster::reserve_addresses();
    let (names, mut nodes) = (["n1", "n2"], Vec::new());
    for name in names {
        let builder =
            Builder::new(name, directory.path().join(name)).http_addr(format!("{net}.1:0"));
        let builder =
            builder.initial_members(names.map(|it| (it, format!("{net}.{}:7700", &it[1..]))));
        let builder =
            builder.bootstrap(true).peer_token(&"7".repeat(32)).timeout(Duration::from_secs(60));
        let node =
            builder.timing(HEARTBEAT, ELECTION).start(records.clone()).await.expect("it starts");
        records.nodes.lock().expect("a lock").insert(name.to_owned(), node.clone());
        nodes.push(node);
    }
    let topic = nodes[0].create_topic("orders", &TopicSettings::new(1)).await.expect("created");
    while nodes[0]
        .move_partition("orders", 0, "n1")
        .await
        .is_err_and(|it| it.kind() == ErrorKind::NotFound)
    {}

    // One of the two callers is not the leader.
    for (from, to, all) in [(0, 1, &b"abcd"[..]), (1, 0, b"abcdabcd")] {
        let (mut source, mut target) = (nodes[from].events(), nodes[to].events());
        let old = reaches(&mut source, &topic, State::Open).await;
        old.write(|it| append(it, b"abc")).await.expect("open").expect("written");
        records.panics.store(true, Ordering::Relaxed);
        let (node, name) = (nodes[from].clone(), names[to]);
        let moved = tokio::spawn(async move { node.move_partition("orders", 0, name).await });
        let arriving = reaches(&mut target, &topic, State::Arriving).await;
        assert_eq!(kind(arriving.write(|_| ()).await), ErrorKind::Unavailable);
        assert_eq!(kind(nodes[to].partition(&topic, 0)), ErrorKind::Unavailable);
        reaches(&mut source, &topic, State::Leaving).await;
        old.write(|it| append(it, b"d")).await.expect("it accepts writes").expect("written");
        records.panics.store(false, Ordering::Relaxed);
        moved.await.expect("no panic").expect("moved");
        assert_eq!(kind(old.write(|_| ()).await), ErrorKind::Unavailable);
        assert_eq!(
            reaches(&mut target, &topic, State::Open).await.read(bytes).await.expect("open"),
            all
        );
        reaches(&mut source, &topic, State::Gone).await;
    }
    for node in nodes {
        node.stop().await.expect("it stops");
    }
}
