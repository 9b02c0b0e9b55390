//! Who the members are and where they are: the log says who, the list in the configuration only forms a
//! cluster and gives addresses, and whoever is not reached is named with its address.

use crate::common::{PATIENCE, Process, binary, eventually, free_ports, http, kill, listens};
use crate::released::Trio;
use holdfast_consensus::handshake::{Hello, PROTOCOL_VERSION};
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Membership, Term};
use holdfast_net::metrics::Metrics;
use holdfast_net::peer::{PeerAddress, PeerEvent, Peers};
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Three nodes with a list that each start may change.
struct Three {
    dir: PathBuf,
    /// HTTP ports, then those for peers.
    port: u16,
    nodes: [Option<Process>; 3],
}

impl Three {
    fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), port: free_ports(8), nodes: [None, None, None] }
    }

    fn formed(dir: &Path) -> Self {
        let mut three = Self::new(dir);
        let list = three.list();
        (0..3).for_each(|node| three.start(node, &["--cluster-state", "new", MEMBERS, &list]));
        (0..3).for_each(|node| three.is_ready(node));
        three
    }

    fn peer(&self, node: u16) -> String {
        format!("127.0.0.1:{}", self.port + 3 + node)
    }

    fn list(&self) -> String {
        let one = |node: u16| format!("n{}={}", node + 1, self.peer(node));
        (0..3).map(one).collect::<Vec<_>>().join(",")
    }

    fn start(&mut self, node: u16, more: &[&str]) {
        let peer = self.peer(node);
        self.start_at(node, &peer, more);
    }

    fn start_at(&mut self, node: u16, peer: &str, more: &[&str]) {
        let name = format!("n{}", node + 1);
        let mut command = binary();
        command.args(["serve", "--name", &name, "--data-dir"]).arg(self.dir.join(&name));
        command.args(["--http-addr", &format!("127.0.0.1:{}", self.port + node)]);
        command.args(["--peer-addr", peer]).args(more);
        self.nodes[usize::from(node)] = Some(Process::start(command));
    }

    fn node(&self, node: u16) -> &Process {
        self.nodes[usize::from(node)].as_ref().expect("it was started")
    }

    fn stop(&mut self, node: u16) {
        let mut process = self.nodes[usize::from(node)].take().expect("it was started");
        kill(process.pid(), Signal::TERM);
        assert_eq!(process.ended(), Some(0), "n{}: {}", node + 1, process.text());
    }

    fn readyz(&self, node: u16) -> Option<(u16, String)> {
        let port = self.port + node;
        listens(port).then(|| http(port, "GET", "/readyz", b""))
    }

    fn is_ready(&self, node: u16) {
        eventually(&format!("n{} is ready", node + 1), || {
            self.readyz(node).filter(|(status, _)| *status == 200)
        });
    }

    /// Waits until a node says why it is not ready, with all of these words.
    fn says(&self, node: u16, words: &[&str]) -> String {
        eventually(&format!("n{} says {words:?}", node + 1), || {
            let (status, why) = self.readyz(node)?;
            (status == 503 && words.iter().all(|word| why.contains(word))).then_some(why)
        })
    }

    fn takes_writes(&self, node: u16) {
        eventually("a write is taken", || {
            (http(self.port + node, "PUT", "/v1/kv/a?timeout_ms=1000", b"b").0 == 200).then_some(())
        });
    }
}

const MEMBERS: &str = "--initial-members";

#[test]
fn once_a_cluster_has_formed_the_list_may_be_left_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = Three::formed(dir.path());
    three.stop(0);
    three.start(0, &[]);
    three.is_ready(0);
    // The one that knows the list and the one that does not are a majority.
    three.nodes[2] = None;
    three.takes_writes(1);
    three.takes_writes(0);
    three.node(0).wait_for_line("it says so, by name and key", |line| {
        line.contains("initial_members differs") && line.contains("omits n3")
    });
    // Nobody has a list: they remember where they met.
    (0..2).for_each(|node| three.stop(node));
    (0..3).for_each(|node| three.start(node, &[]));
    (0..3).for_each(|node| three.is_ready(node));
    three.takes_writes(2);
    let said = three.node(0).text().matches("initial_members differs").count();
    assert_eq!(said, 1, "{}", three.node(0).text());
}

#[test]
fn a_list_may_be_shortened_and_a_directory_without_memory_is_dialled_by_the_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = Three::formed(dir.path());
    let list = three.list();
    (0..3).for_each(|node| three.stop(node));
    for node in 0..3 {
        // As an earlier build left it.
        let remembered = dir.path().join(format!("n{}/peers", node + 1));
        if remembered.exists() {
            std::fs::remove_file(remembered).expect("removed");
        }
    }
    let alone = format!("n1={}", three.peer(0));
    three.start(0, &[MEMBERS, &alone]);
    let why = three.says(0, &["initial_members", "no address of it is known"]);
    assert!(why.contains("n2") && why.contains("n3"), "{why}");
    three.start(1, &[MEMBERS, &list]);
    // n2 dials n1, which knows from that where n2 is.
    three.takes_writes(0);
    three.takes_writes(1);
}

#[test]
fn a_member_that_moved_is_found_though_only_it_knows_where_it_is() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = Three::formed(dir.path());
    let (old, new) = (three.peer(1), format!("127.0.0.1:{}", three.port + 6));
    let list = three.list().replace(&old, &new);
    three.stop(1);
    three.start_at(1, &new, &[MEMBERS, &list]);
    three.is_ready(1);
    // Without the third, the two must speak in both directions.
    three.nodes[2] = None;
    three.takes_writes(0);
    three.takes_writes(1);
}

#[test]
fn who_is_dialled_in_vain_is_named_with_its_address_and_what_the_system_said() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = Three::new(dir.path());
    let list = three.list();
    three.start(0, &["--cluster-state", "new", MEMBERS, &list]);
    let n2 = format!("n2 at {}: Connection refused", three.peer(1));
    three.says(0, &["waiting for n2, n3 to form a cluster", &n2, "initial_members"]);
    three.node(0).wait_for_line("the log says it, too", |line| {
        line.contains("no connection with peer") && line.contains(&n2)
    });
    // Also once there is a cluster.
    (1..3).for_each(|node| three.start(node, &["--cluster-state", "new", MEMBERS, &list]));
    (0..3).for_each(|node| three.is_ready(node));
    (three.nodes[1], three.nodes[2]) = (None, None);
    three.says(0, &["no leader is known", &n2]);
}

#[test]
fn a_node_too_many_says_that_the_others_have_a_cluster_without_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let three = Three::formed(dir.path());
    let (port, peer) = (three.port + 6, format!("127.0.0.1:{}", three.port + 7));
    for state in ["new", "existing"] {
        let mut command = binary();
        command.args(["serve", "--name", "n4", "--cluster-state", state, "--data-dir"]);
        command.arg(dir.path().join(state)).args(["--http-addr", &format!("127.0.0.1:{port}")]);
        command.args([MEMBERS, &format!("{},n4={peer}", three.list())]);
        let mut fourth = Process::start(command);
        let why = eventually("it says so", || {
            let (_, why) = listens(port).then(|| http(port, "GET", "/readyz", b""))?;
            why.contains("n1, n2, n3, without n4").then_some(why)
        });
        assert!(why.contains("holdfast cluster join n4"), "{why}");
        kill(fourth.pid(), Signal::TERM);
        assert_eq!(fourth.ended(), Some(0), "{}", fourth.text());
    }
    (0..3).for_each(|node| three.is_ready(node));
}

/// Writes one after the other until a node refuses; false if it left a write in doubt.
fn write_until_refused(port: u16, writer: usize) -> bool {
    for count in 0.. {
        let (status, body) = http(port, "PUT", &format!("/v1/kv/{writer}-{count}"), b"x");
        if status != 200 {
            assert!(body.contains("\"may_commit\""), "{body}");
            return !body.contains("\"may_commit\":true");
        }
        if !listens(port) {
            break;
        }
    }
    true
}

#[test]
fn a_node_that_stops_leaves_no_write_in_doubt_that_it_never_passed_on() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = Three::formed(dir.path());
    let list = three.list();
    // Whoever leads, two of the three are followers.
    for node in 0..3 {
        let port = three.port + node;
        let writers: Vec<_> = (0..8)
            .map(|writer| std::thread::spawn(move || write_until_refused(port, writer)))
            .collect();
        std::thread::sleep(std::time::Duration::from_millis(200));
        three.stop(node);
        for writer in writers {
            // Whoever came when nobody listened any more has no answer, and did nothing.
            assert!(writer.join().unwrap_or(true), "a write was left in doubt by n{}", node + 1);
        }
        three.start(node, &[MEMBERS, &list]);
        three.is_ready(node);
    }
}

fn hello(name: &str, member: u64) -> Hello {
    Hello {
        protocol: PROTOCOL_VERSION,
        name: name.into(),
        member: MemberId(member),
        cluster: ClusterId(7),
        epoch: 1,
        group: 0,
        boot: 1,
        term: Term(1),
        durable: LogId::default(),
        commit: Index(0),
        forming: None,
        membership: Membership::default(),
        http: String::new(),
        build: String::new(),
        newest_type: 0,
        volume: 0,
    }
}

/// Passes connections on to `to`. Those of an earlier generation stay open, and nothing gets through them:
/// as after an outage, when the system waits for minutes before it sends again.
async fn relay(listener: TcpListener, to: String, outages: watch::Sender<u64>) {
    while let Ok((mut near, _)) = listener.accept().await {
        let (to, mut outage) = (to.clone(), outages.subscribe());
        tokio::spawn(async move {
            let mut far = TcpStream::connect(to).await.expect("the peer listens");
            tokio::select! {
                _ = copy_bidirectional(&mut near, &mut far) => {}
                _ = outage.changed() => std::future::pending().await,
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_carries_no_answer_any_more_is_made_anew() {
    let bound = async || {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        (listener, address)
    };
    let ((n1, at_n1), (n2, at_n2), (way, at_way)) = (bound().await, bound().await, bound().await);
    let outages = watch::Sender::new(0);
    tokio::spawn(relay(way, at_n2, outages.clone()));
    let listed = |name: &str, address: String| vec![PeerAddress { name: name.into(), address }];
    let metrics = || Arc::new(Metrics::default());
    let vote = |pre| Message::Vote { term: Term(2), pre, last: LogId::new(1, 5), transfer: false };
    // n2 answers whatever it hears.
    let (heard, answering) = (Arc::new(AtomicUsize::new(0)), Arc::new(OnceLock::<Peers>::new()));
    let (count, answer) = (Arc::clone(&heard), Arc::clone(&answering));
    let hears = move |event| {
        if let (PeerEvent::Message { .. }, Some(n2)) = (event, answer.get()) {
            count.fetch_add(1, Ordering::Relaxed);
            drop(n2.send(MemberId(1), vote(true), SendLane::Urgent));
        }
    };
    let second =
        Peers::start(n2, hello("n2", 2), listed("n1", at_n1), None, metrics(), Arc::new(hears));
    assert!(answering.set(second).is_ok(), "set once");
    let first =
        Peers::start(n1, hello("n1", 1), listed("n2", at_way), None, metrics(), Arc::new(|_| {}));
    for _ in 0..2 {
        let before = heard.load(Ordering::Relaxed);
        let flows = async {
            while heard.load(Ordering::Relaxed) < before + 20 {
                drop(first.send(MemberId(2), vote(true), SendLane::Urgent));
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(PATIENCE, flows).await.expect("messages get through");
        outages.send_modify(|outages| *outages += 1);
    }
}

#[test]
fn a_cluster_outlives_a_founder_that_has_not_led_yet() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Trio::over(dir.path());
    let new = ["--cluster-state", "new"];
    // It would campaign in five minutes.
    trio.start(0, binary(), &[&new[..], &["--election-min-ms", "300000"]].concat());
    trio.start(1, binary(), &new);
    trio.start(2, binary(), &new);
    trio.node(1).wait_for_line("it joins", |line| line.contains("joined cluster"));
    trio.kill(0);
    std::fs::remove_dir_all(trio.data(0)).expect("removed");
    trio.ready(1);
    trio.ready(2);
    assert_eq!(http(trio.port + 2, "PUT", "/v1/kv/colour", b"blue").0, 200);
}
