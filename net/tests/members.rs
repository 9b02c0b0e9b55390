//! Membership and addresses. The log defines the members; the configured list only bootstraps the
//! cluster and supplies addresses. An unreachable member is reported with its address.

use crate::common::{
    Cluster, PATIENCE, Process, binary, eventually, http, listens, serve_among, wait_not_ready,
};
use crate::watch_faults::write;
use holdfast_consensus::handshake::{Hello, PROTOCOL_VERSION};
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Membership, Term};
use holdfast_net::metrics::Metrics;
use holdfast_net::peer::{PeerAddress, PeerEvent, Peers};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Bootstraps three nodes without configuration files, so that each start can change the list.
pub(crate) fn formed(dir: &Path) -> Cluster {
    let mut three = Cluster::new(dir);
    let list = three.list();
    (0..3).for_each(|node| three.serve(node, &["--cluster-state", "new", MEMBERS, &list]));
    three.all_ready();
    three
}

fn accepts_writes(cluster: &Cluster, node: u16) {
    write(cluster.port + node, "PUT", "/v1/kv/a?timeout_ms=1000", b"b");
}

const MEMBERS: &str = "--initial-members";

#[test]
fn once_a_cluster_has_formed_the_list_may_be_left_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = formed(dir.path());
    three.stop(0);
    three.serve(0, &[]);
    three.ready(0);
    // The one that knows the list and the one that does not are a majority.
    three.nodes[2] = None;
    accepts_writes(&three, 1);
    accepts_writes(&three, 0);
    three.node(0).wait_for_line("it says so, by name and key", |line| {
        line.contains("initial_members differs") && line.contains("omits n3")
    });
    // Without a list, the nodes use their saved peer addresses.
    (0..2).for_each(|node| three.stop(node));
    (0..3).for_each(|node| three.serve(node, &[]));
    (0..3).for_each(|node| three.ready(node));
    accepts_writes(&three, 2);
    three.node(0).wait_for_line("the warning", |line| line.contains("initial_members differs"));
    let said = three.node(0).text().matches("initial_members differs").count();
    assert_eq!(said, 1, "{}", three.node(0).text());
}

#[test]
fn peers_dial_a_node_with_a_short_list_and_no_saved_addresses() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = formed(dir.path());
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
    three.serve(0, &[MEMBERS, &alone]);
    let why = wait_not_ready(three.port, &["initial_members", "no address of it is known"]);
    assert!(why.contains("n2") && why.contains("n3"), "{why}");
    three.serve(1, &[MEMBERS, &list]);
    // n2 dials n1, which knows from that where n2 is.
    accepts_writes(&three, 0);
    accepts_writes(&three, 1);
}

#[test]
fn a_member_that_moved_is_found_though_only_it_knows_where_it_is() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = formed(dir.path());
    three.relocate(1);
    let list = three.list();
    three.stop(1);
    three.serve(1, &[MEMBERS, &list]);
    three.ready(1);
    // Without the third, the two must speak in both directions.
    three.nodes[2] = None;
    accepts_writes(&three, 0);
    accepts_writes(&three, 1);
}

#[test]
fn an_unreachable_peer_is_reported_with_its_address_and_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = Cluster::new(dir.path());
    let list = three.list();
    three.serve(0, &["--cluster-state", "new", MEMBERS, &list]);
    let n2 = format!("n2 at {}: Connection refused", three.peer(1));
    wait_not_ready(three.port, &["waiting for n2, n3 to form a cluster", &n2, "initial_members"]);
    three.node(0).wait_for_line("the log says it, too", |line| {
        line.contains("no connection with peer") && line.contains(&n2)
    });
    // Also once there is a cluster.
    (1..3).for_each(|node| three.serve(node, &["--cluster-state", "new", MEMBERS, &list]));
    (0..3).for_each(|node| three.ready(node));
    (three.nodes[1], three.nodes[2]) = (None, None);
    wait_not_ready(three.port, &["no leader is known", &n2]);
}

#[test]
fn an_extra_node_reports_that_the_cluster_formed_without_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let three = formed(dir.path());
    let (port, peer) = (three.port + 3, three.peer(3));
    for state in ["new", "existing"] {
        let (list, data) = (format!("{},n4={peer}", three.list()), dir.path().join(state));
        let command = serve_among("n4", &list, port, &data, &["--cluster-state", state]);
        let mut fourth = Process::start(command);
        let why = eventually("it says so", || {
            let (_, why) = listens(port).then(|| http(port, "GET", "/readyz", b""))?;
            why.contains("n1, n2, n3, without n4").then_some(why)
        });
        assert!(why.contains("holdfast cluster join n4"), "{why}");
        fourth.stop();
    }
    (0..3).for_each(|node| three.ready(node));
}

/// Writes until the node rejects a write. Returns false if an outcome is unknown.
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
fn a_stopping_node_definitely_rejects_writes_it_never_forwarded() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut three = formed(dir.path());
    let list = three.list();
    // Two of the three are followers, whichever node leads.
    for node in 0..3 {
        let port = three.port + node;
        let writers: Vec<_> = (0..8)
            .map(|writer| std::thread::spawn(move || write_until_refused(port, writer)))
            .collect();
        std::thread::sleep(std::time::Duration::from_millis(200));
        three.stop(node);
        for writer in writers {
            // A request after the listener closed gets no response and has no effect.
            assert!(writer.join().unwrap_or(true), "a write was left in doubt by n{}", node + 1);
        }
        three.serve(node, &[MEMBERS, &list]);
        three.ready(node);
    }
}

pub(crate) fn hello(name: &str, member: u64) -> Hello {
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

pub(crate) async fn bound() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    (listener, address)
}

/// Proxies connections to `to`. Those of an earlier generation stay open but carry nothing, as
/// during TCP's retransmission backoff after an outage.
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
async fn an_unresponsive_connection_is_reopened() {
    let ((n1, at_n1), (n2, at_n2), (way, at_way)) = (bound().await, bound().await, bound().await);
    let outages = watch::Sender::new(0);
    tokio::spawn(relay(way, at_n2, outages.clone()));
    let listed = |name: &str, address: String| vec![PeerAddress { name: name.into(), address }];
    let metrics = || Arc::new(Metrics::default());
    let vote = |pre| Message::Vote { term: Term(2), pre, last: LogId::new(1, 5), transfer: false };
    // n2 replies to every message.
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
fn a_cluster_survives_losing_its_bootstrap_node_before_it_leads() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut trio = Cluster::over(dir.path());
    let new = ["--cluster-state", "new"];
    // It would campaign in five minutes.
    trio.start(0, binary(), &[&new[..], &["--election-min-ms", "300000"]].concat());
    trio.start(1, binary(), &new);
    trio.start(2, binary(), &new);
    trio.node(1).wait_for_line("it joins", |line| line.contains("joined cluster"));
    trio.wipe(0);
    trio.ready(1);
    trio.ready(2);
    assert_eq!(http(trio.port + 2, "PUT", "/v1/kv/colour", b"blue").0, 200);
}
