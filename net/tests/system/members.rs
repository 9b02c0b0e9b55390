//! Stopping nodes and unresponsive connections, on real sockets.

use crate::common::nodes::{MEMBERS, formed};
use crate::common::{PATIENCE, http, listens};
use holdfast_consensus::handshake::{Hello, PROTOCOL_VERSION};
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Membership, Term};
use holdfast_net::metrics::Metrics;
use holdfast_net::peer::{PeerAddress, PeerEvent, Peers};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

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
        initial_members: None,
        membership: Membership::default(),
        http: String::new(),
        build: env!("CARGO_PKG_VERSION").to_owned(),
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
