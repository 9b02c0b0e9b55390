//! Peers of other builds: the first release, which accepts only protocol 1, a peer that is upgraded
//! later, one with fewer capabilities, and a future build.

use crate::common::PATIENCE;
use crate::members::{self, bound};
use bytes::Bytes;
use holdfast_consensus::capabilities::Capabilities;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::handshake::{Hello, admit};
use holdfast_consensus::message::{Message, Outcome, SendLane};
use holdfast_consensus::wire::{
    Frame, FrameKind, decode_hello, decode_message, encode_frame, encode_hello, encode_message,
};
use holdfast_consensus::{ClusterId, CorruptEntry, Index, LogId, MemberId, Term, Ticket, codec};
use holdfast_net::config::{ClusterState, MemberEntry, Settings};
use holdfast_net::metrics::Metrics;
use holdfast_net::node;
use holdfast_net::peer::envelope::{Envelope, Verdict, WireLane};
use holdfast_net::peer::fault::PeerFault;
use holdfast_net::peer::frames::{read_envelope, read_message_frame, write_envelope};
use holdfast_net::peer::{PeerAddress, PeerEvent, Peers};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

const LANES: usize = 2;

fn hello(name: &str, member: u64) -> Hello {
    Hello {
        cluster: ClusterId(9),
        epoch: 7,
        term: Term(0),
        build: "0.1.0".into(),
        newest_type: 1012,
        ..members::hello(name, member)
    }
}

/// A mock peer n2, which sends and accepts only what its protocols allow.
struct Other {
    hello: Hello,
    /// The newest protocol that it speaks; every change closes its connections, as a restart does.
    newest: watch::Sender<u16>,
    understands: Capabilities,
    /// The protocol of each connection that was opened to it, refused ones too.
    opened: Mutex<Vec<u16>>,
    heard: mpsc::UnboundedSender<Bytes>,
}

impl Other {
    fn start(
        listener: TcpListener,
        newest: u16,
        hello: Hello,
        understands: Capabilities,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Bytes>) {
        let (heard, bodies) = mpsc::unbounded_channel();
        let newest = watch::Sender::new(newest);
        let other = Arc::new(Self { hello, newest, understands, opened: Mutex::default(), heard });
        let shared = Arc::clone(&other);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let other = Arc::clone(&shared);
                tokio::spawn(async move {
                    let mut restarted = other.newest.subscribe();
                    tokio::select! {
                        end = other.serve(stream) => {
                            assert!(matches!(end, Ok(()) | Err(PeerFault::Closed)), "{end:?}");
                        }
                        _ = restarted.changed() => {}
                    }
                });
            }
        });
        (other, bodies)
    }

    fn encoded(&self, protocol: u16) -> Vec<u8> {
        let hello = Hello { protocol, ..self.hello.clone() };
        let bytes = match protocol {
            1 => codec::encode("hello", &hello),
            _ => encode_hello(&hello, &self.understands),
        };
        bytes.expect("a small value")
    }

    async fn serve(&self, mut stream: TcpStream) -> Result<(), PeerFault> {
        let newest = *self.newest.borrow();
        let Envelope::Open { protocol, .. } = read_envelope(&mut stream).await? else {
            panic!("not an opening")
        };
        self.opened.lock().expect("unpoisoned").push(protocol);
        if protocol > newest {
            let verdict = Verdict::Protocol { ours: newest };
            return write_envelope(&mut stream, &Envelope::Verdict(verdict)).await;
        }
        write_envelope(&mut stream, &Envelope::Challenge { nonce: [2; 32] }).await?;
        let proof = read_envelope(&mut stream).await?;
        assert_eq!(proof, Envelope::Prove { proof: None });
        let (hello, lane) = (self.encoded(protocol), WireLane::Urgent);
        write_envelope(&mut stream, &Envelope::Hello { proof: None, hello, lane }).await?;
        let Envelope::Hello { hello, .. } = read_envelope(&mut stream).await? else {
            panic!("not a hello")
        };
        let peer = read_hello(protocol, &hello);
        let me = Hello { protocol, ..self.hello.clone() };
        let verdict = if admit(&me, &peer).is_ok() { Verdict::Admitted } else { Verdict::Waiting };
        write_envelope(&mut stream, &Envelope::Verdict(verdict)).await?;
        loop {
            let (_, body) = read_message_frame(&mut stream).await?;
            if self.heard.send(body).is_err() {
                return Ok(());
            }
        }
    }

    /// Dials a node with this protocol, and returns the verdict and the connection.
    async fn dial(&self, address: &str, protocol: u16) -> (Verdict, TcpStream) {
        let mut stream = TcpStream::connect(address).await.expect("the node listens");
        let open = Envelope::Open { protocol, nonce: [1; 32] };
        write_envelope(&mut stream, &open).await.expect("the node reads");
        match read_envelope(&mut stream).await.expect("an answer") {
            Envelope::Challenge { .. } => {}
            Envelope::Verdict(verdict) => return (verdict, stream),
            other => panic!("{other:?}"),
        }
        write_envelope(&mut stream, &Envelope::Prove { proof: None }).await.expect("it reads");
        match read_envelope(&mut stream).await.expect("an answer") {
            Envelope::Hello { hello, .. } => {
                read_hello(protocol, &hello);
            }
            other => panic!("{other:?}"),
        }
        let (hello, lane) = (self.encoded(protocol), WireLane::Urgent);
        let hello = Envelope::Hello { proof: None, hello, lane };
        write_envelope(&mut stream, &hello).await.expect("it reads");
        match read_envelope(&mut stream).await.expect("an answer") {
            Envelope::Verdict(verdict) => (verdict, stream),
            other => panic!("{other:?}"),
        }
    }

    /// Waits until this many connections were opened, and returns their protocols in order.
    async fn opened(&self, count: usize) -> Vec<u16> {
        until("connections", || {
            let mut opened = self.opened.lock().expect("unpoisoned");
            (opened.len() >= count).then(|| {
                opened.sort_unstable();
                std::mem::take(&mut *opened)
            })
        })
        .await
    }
}

/// Decodes a hello as a node that supports only this protocol would.
fn read_hello(protocol: u16, bytes: &[u8]) -> Hello {
    let hello = match protocol {
        1 => codec::decode("hello", bytes).expect("nothing behind a hello of protocol 1"),
        _ => decode_hello(protocol, bytes).expect("a hello of protocol 2").0,
    };
    assert_eq!(hello.protocol, protocol, "the first release demands its own version here, too");
    hello
}

async fn until<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let attempts = async {
        loop {
            match attempt() {
                Some(value) => return value,
                None => sleep(Duration::from_millis(5)).await,
            }
        }
    };
    timeout(PATIENCE, attempts).await.unwrap_or_else(|_| panic!("not in time: {what}"))
}

/// Starts n1's transport with n2 as a peer. Also returns its address and the events that it
/// delivers.
async fn transport(n2: &str) -> (Peers, String, Arc<Mutex<Vec<PeerEvent>>>) {
    let (listener, address) = bound().await;
    let events = Arc::new(Mutex::new(Vec::new()));
    let told = Arc::clone(&events);
    let n2 = PeerAddress { name: "n2".into(), address: n2.into() };
    let peers = Peers::start(
        listener,
        hello("n1", 1),
        vec![n2],
        None,
        Arc::new(Metrics::default()),
        Arc::new(move |event| told.lock().expect("unpoisoned").push(event)),
    );
    (peers, address, events)
}

fn vote() -> Message {
    Message::Vote { term: Term(2), pre: true, last: LogId::new(1, 5), transfer: false }
}

/// Sends once there is a connection.
async fn send(peers: &Peers, message: &Message) {
    until("a connection", || peers.send(MemberId(2), message.clone(), SendLane::Urgent).ok()).await;
}

#[tokio::test]
async fn a_first_release_peer_gets_protocol_1_until_it_is_upgraded() {
    let (listener, n2) = bound().await;
    let (other, mut bodies) =
        Other::start(listener, 1, hello("n2", 2), Capabilities::FIRST_RELEASE);
    let (peers, n1, _events) = transport(&n2).await;
    send(&peers, &vote()).await;
    let body = timeout(PATIENCE, bodies.recv()).await.expect("in time").expect("a message");
    assert_eq!(body, encode_message(&vote()).expect("a small message"));
    // One lane was rejected once, and possibly the other too.
    until("both lanes", || {
        let opened = other.opened.lock().expect("unpoisoned");
        (opened.iter().filter(|protocol| **protocol == 1).count() == LANES).then_some(())
    })
    .await;
    let first = other.opened(LANES + 1).await;
    assert!(first.len() <= 2 * LANES && first.contains(&2), "{first:?}");

    // The peer's protocol is remembered across its restart.
    other.newest.send_replace(1);
    assert_eq!(other.opened(LANES).await, [1; LANES]);
    send(&peers, &vote()).await;

    // The upgraded peer dials in, so both connections to it are reopened.
    other.newest.send_replace(2);
    assert_eq!(other.opened(LANES).await, [1; LANES]);
    let (verdict, _connection) = other.dial(&n1, 2).await;
    assert_eq!(verdict, Verdict::Admitted);
    assert_eq!(other.opened(LANES).await, [2; LANES]);
    send(&peers, &vote()).await;
}

#[tokio::test]
async fn both_protocols_are_accepted_and_a_future_build_learns_the_newest() {
    let (listener, n2) = bound().await;
    let (other, _bodies) = Other::start(listener, 1, hello("n2", 2), Capabilities::FIRST_RELEASE);
    let (peers, n1, events) = transport(&n2).await;
    for protocol in [1, 2] {
        let (verdict, mut stream) = other.dial(&n1, protocol).await;
        assert_eq!(verdict, Verdict::Admitted);
        let kind = FrameKind::Message;
        let (cluster, epoch, from, to) = (ClusterId(9), 7, MemberId(2), MemberId(1));
        let frame = Frame { kind, cluster, epoch, group: 0, from, to };
        let body = encode_message(&vote()).expect("a small message");
        let bytes = encode_frame(&frame, &body).expect("a small message");
        tokio::io::AsyncWriteExt::write_all(&mut stream, &bytes).await.expect("the node reads");
        until("the message", || {
            let events = std::mem::take(&mut *events.lock().expect("unpoisoned"));
            let mut messages = events.into_iter().filter_map(|event| match event {
                PeerEvent::Message { from, message, .. } => Some((from, *message)),
                _ => None,
            });
            messages.next().map(|message| assert_eq!(message, (MemberId(2), vote())))
        })
        .await;
    }
    assert_eq!(other.dial(&n1, 3).await.0, Verdict::Protocol { ours: 2 });
    drop(peers);
}

#[tokio::test]
async fn unsupported_messages_are_returned_or_translated() {
    // Simulate a build that predates repairs and most rejections.
    let mut understands = Capabilities::FIRST_RELEASE;
    (understands.message, understands.refusal) = (13, 1);
    let (listener, n2) = bound().await;
    let (_other, mut bodies) = Other::start(listener, 2, hello("n2", 2), understands);
    let (peers, _, events) = transport(&n2).await;
    let repair =
        Message::Repair { ask: 1, wants: vec![CorruptEntry { index: Index(5), known: None }] };
    let refused =
        |why| Message::ForwardReply { ticket: Ticket(1), outcome: Outcome::NotCommitted(why) };
    send(&peers, &repair).await;
    send(&peers, &refused(Refusal::DiskFull)).await;
    let body = timeout(PATIENCE, bodies.recv()).await.expect("in time").expect("a message");
    assert_eq!(decode_message(&body), Ok(refused(Refusal::Busy)), "the repair stayed here");
    let events = std::mem::take(&mut *events.lock().expect("unpoisoned"));
    let unsent = events.into_iter().find_map(|event| match event {
        PeerEvent::Undelivered(to, message) => Some((to, *message)),
        _ => None,
    });
    assert_eq!(unsent, Some((MemberId(2), repair)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_an_older_member_could_not_apply_is_not_proposed() {
    let (listener, n2) = bound().await;
    let names = vec!["n1".to_owned(), "n2".to_owned()];
    let (cluster, forming) = (ClusterId(0), Some(names));
    let empty = Hello { cluster, epoch: 0, forming, ..hello("n2", 2) };
    let (other, _bodies) = Other::start(listener, 1, empty, Capabilities::FIRST_RELEASE);
    let (peer_listener, n1) = bound().await;
    let dir = tempfile::tempdir().expect("a directory");
    let member =
        |name: &str, peer: &str| MemberEntry { name: name.into(), peer: peer.into(), http: None };
    let settings = Settings {
        name: Some("n1".into()),
        data_dir: Some(dir.path().into()),
        peer_addr: Some(n1.clone()),
        initial_members: Some(vec![member("n1", &n1), member("n2", &n2)]),
        cluster_state: Some(ClusterState::New),
        ..Settings::default()
    };
    let config = settings.validate().expect("a good configuration");
    let running = node::Node::builder(config).start(peer_listener).expect("the node starts");
    let node = &running.node;
    // n1 bootstraps the cluster with n2, which never votes.
    until("a cluster of two", || {
        let replica = node.published().replica.clone()?;
        (replica.membership.names.len() == 2).then_some(())
    })
    .await;
    let within = Duration::from_millis(200);
    let invented = Bytes::copy_from_slice(&1013u16.to_le_bytes());
    let older = node.may_propose(&invented).expect_err("n2 would stop there");
    assert_eq!((older.member.as_str(), older.kind), ("n2", 1013));
    // Transactions and key expiry, which were introduced together, are rejected too.
    for kind in [1014u16, 1015] {
        let later = node.may_propose(&kind.to_le_bytes()).expect_err("n2 would stop there");
        assert_eq!((later.member.as_str(), later.kind), ("n2", 1014));
    }
    let refused = node.propose(invented, within).await;
    assert_eq!(refused, Outcome::NotCommitted(Refusal::Busy));
    // A baseline type is accepted regardless of the peers. This proposal times out waiting for a
    // leader.
    let known = Bytes::copy_from_slice(&1012u16.to_le_bytes());
    assert_eq!(node.may_propose(&known), Ok(()));
    let waited = node.propose(known, within).await;
    assert_ne!(waited, Outcome::NotCommitted(Refusal::Busy));
    drop(other);
    node.stop();
    running.join().await.expect("an orderly end");
}
