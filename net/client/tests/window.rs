//! Tests which requests a client sends and retries, against a mock node.
#![forbid(unsafe_code)]

use bytes::BytesMut;
use holdfast_client::protocol::{
    GREETING_MAX, Greeting, Identity, NEWEST, Outgoing, REQUESTS_BYTES, Refused, Request,
    RequestBody, ResponseBody, read_frame, requests,
};
use holdfast_client::{Client, Error, Options, Session};
use holdfast_command::Answer;
use holdfast_command::command::{Envelope, kind};
use holdfast_consensus::{ClusterId, MemberId, Term};
use holdfast_env as env;
use holdfast_env::Task;
use holdfast_sim_node::testbed::Testbed;
use holdfast_socket::transport::{Listener, Transport};
use std::assert_matches;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A session id and a sequence number.
type Slot = Option<(u64, u64)>;

struct MockNode {
    me: Identity,
    stream: Transport,
    received: VecDeque<Request>,
    registered: u64,
}

impl MockNode {
    async fn with_client() -> (Self, Client) {
        let (listener, url) = listen().await;
        let client = Client::new([url]).expect("a client");
        (Self::handshake(&listener, 1).await, client)
    }

    async fn handshake(listener: &Listener, member: u64) -> Self {
        let me = Identity { cluster: ClusterId(1), epoch: 1, member: MemberId(member) };
        let (mut stream, _) = listener.accept().await.expect("it connects");
        read_frame(&mut stream, GREETING_MAX).await.expect("it greets");
        let (name, build, more) = Default::default();
        let hello = Greeting::Hello { speaks: NEWEST, name, build, more };
        stream.write_all(&hello.frame(me).expect("short")).await.expect("sent");
        Self { me, stream, received: VecDeque::new(), registered: 0 }
    }

    async fn with_session(window: usize) -> (Self, Arc<Session>) {
        let (node, client) = Self::with_client().await;
        (node, Arc::new(Session::new(&client, window)))
    }

    /// Receives the next write. Session registrations are handled here, with ids from 1.
    async fn write(&mut self) -> (u32, Slot) {
        loop {
            let Some(Request { id, request: RequestBody::Write(command), .. }) =
                self.received.pop_front()
            else {
                let frame = read_frame(&mut self.stream, REQUESTS_BYTES);
                let frame = env::timeout(TIMEOUT, frame).await.expect("a request arrives");
                self.received.extend(requests(frame.expect("a frame").1).expect("requests"));
                continue;
            };
            let envelope = Envelope::open(&command).expect("a command");
            if envelope.kind != kind::REGISTER_SESSION {
                return (id, envelope.session.map(|session| (session.client, session.sequence)));
            }
            self.registered += 1;
            self.send(id, written(&Answer::SessionRegistered { client: self.registered })).await;
        }
    }

    async fn send(&mut self, id: u32, response: ResponseBody) {
        let mut outgoing = Outgoing::new(self.me);
        outgoing.reply(id, &response).expect("short");
        self.stream.write_all(&outgoing.take(BytesMut::new())).await.expect("sent");
    }

    async fn respond(&mut self, response: ResponseBody) -> Slot {
        let (id, slot) = self.write().await;
        self.send(id, response).await;
        slot
    }

    /// Waits for a call's outcome, and fails if it sends another request.
    async fn outcome_of(&mut self, call: Call) -> Result<u64, Error> {
        tokio::select! {
            outcome = call => outcome.expect("no panic"),
            again = self.write() => panic!("it was sent again: {again:?}"),
        }
    }
}

type Call = Task<Result<u64, Error>>;

async fn listen() -> (Listener, String) {
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("its address"));
    (listener, url)
}

fn written(answer: &Answer) -> ResponseBody {
    ResponseBody::Written { index: 7, answer: answer.encode() }
}

fn unknown_outcome() -> ResponseBody {
    ResponseBody::Refused(Refused {
        may_commit: true,
        code: "unknown".into(),
        message: String::new(),
    })
}

fn put(session: &Arc<Session>) -> Call {
    let session = Arc::clone(session);
    env::spawn(async move { session.put("k", "v").await })
}

#[test]
fn session_retries_unknown_outcome_with_same_sequence() {
    Testbed::run(async {
        let (mut node, session) = MockNode::with_session(4).await;
        let call = put(&session);
        assert_eq!(node.respond(unknown_outcome()).await, Some((1, 1)));
        assert_eq!(node.respond(written(&Answer::KvStored)).await, Some((1, 1)));
        assert_matches!(node.outcome_of(call).await, Ok(7));
    });
}

#[test]
fn plain_write_with_unknown_outcome_is_not_retried() {
    Testbed::run(async {
        let (mut node, client) = MockNode::with_client().await;
        let caller = client.clone();
        let call = env::spawn(async move { caller.put("k", "v").await });
        assert_eq!(node.respond(unknown_outcome()).await, None);
        assert_matches!(node.outcome_of(call).await, Err(Error::Unknown(_)));
    });
}

#[test]
fn window_limits_writes_in_flight() {
    Testbed::run(async {
        let (mut node, session) = MockNode::with_session(2).await;
        let first = put(&session);
        node.respond(written(&Answer::KvStored)).await;
        node.outcome_of(first).await.expect("stored");
        let _calls = [put(&session), put(&session), put(&session)];
        let ((_, one), (id, other)) = (node.write().await, node.write().await);
        assert_eq!((one, other), (Some((1, 2)), Some((2, 1))));
        node.send(id, written(&Answer::KvStored)).await;
        assert_eq!((node.write().await.1, node.registered), (Some((2, 2)), 2));
    });
}

#[test]
fn cancelled_write_does_not_reuse_its_sequence() {
    Testbed::run(async {
        let (mut node, session) = MockNode::with_session(1).await;
        let cancelled = Arc::clone(&session);
        let call = env::TaskSet::of(async move { cancelled.put("k", "v").await });
        assert_eq!(node.write().await.1, Some((1, 1)));
        drop(call);
        let _next = put(&session);
        assert_eq!(node.write().await.1, Some((1, 2)));
    });
}

#[test]
fn expired_slot_is_replaced_unless_outcome_is_unknown() {
    Testbed::run(async {
        let (mut node, session) = MockNode::with_session(1).await;
        let call = put(&session);
        assert_eq!(node.respond(written(&Answer::SessionExpired)).await, Some((1, 1)));
        assert_eq!(node.respond(unknown_outcome()).await, Some((2, 1)));
        assert_eq!(node.respond(written(&Answer::SessionExpired)).await, Some((2, 1)));
        assert_matches!(node.outcome_of(call).await, Err(Error::Unknown(_)));
    });
}

#[test]
fn write_pending_at_follower_moves_to_new_leader() {
    Testbed::run(async {
        check_pending_write_moves_to_new_leader(MemberId(3)).await;
    });
}

#[test]
fn write_pending_at_partitioned_leader_moves_to_new_leader() {
    Testbed::run(async {
        check_pending_write_moves_to_new_leader(MemberId(1)).await;
    });
}

/// The write is pending at member 1, which reports `old` as the leader.
async fn check_pending_write_moves_to_new_leader(old: MemberId) {
    let ((one, first), (other, second)) = (listen().await, listen().await);
    let options = Options { timeout: 100 * TIMEOUT, ..Options::default() };
    let client = Client::with([first, second], options).expect("a client");
    let mut follower = MockNode::handshake(&one, 1).await;
    follower.send(0, ResponseBody::Leader(Term(1), old)).await;
    let call = put(&Arc::new(Session::new(&client, 1)));
    assert_eq!(follower.write().await.1, Some((1, 1)));
    // Send heartbeats. Otherwise the client would leave this node because it is silent.
    env::spawn(async move {
        loop {
            env::sleep(Duration::from_millis(500)).await;
            follower.send(0, ResponseBody::Leader(Term(1), old)).await;
        }
    });
    let mut leader = MockNode::handshake(&other, 2).await;
    leader.send(0, ResponseBody::Leader(Term(2), MemberId(2))).await;
    assert_eq!(leader.respond(written(&Answer::KvStored)).await, Some((1, 1)));
    assert_matches!(leader.outcome_of(call).await, Ok(7));
}

/// This happens in a rolling restart. The backoff of an idle client soon exceeds the timeout of a
/// call.
#[test]
fn call_skips_backoff_after_graceful_disconnect() {
    Testbed::run(async {
        let (listener, url) = listen().await;
        let client = Client::new([url]).expect("a client");
        for _ in 0..8 {
            let caller = client.clone();
            let mut call = env::spawn(async move { caller.put("k", "v").await });
            let mut node = tokio::select! {
                node = MockNode::handshake(&listener, 1) => node,
                outcome = &mut call => panic!("the node was not dialled: {outcome:?}"),
            };
            let (id, _) = node.write().await;
            node.send(0, ResponseBody::Leaving).await;
            node.send(id, written(&Answer::KvStored)).await;
            assert_matches!(call.await, Ok(Ok(7)));
        }
    });
}

#[test]
fn call_after_timeout_avoids_silent_leader() {
    Testbed::run(async {
        let ((one, first), (other, second)) = (listen().await, listen().await);
        let options = Options { timeout: Duration::from_millis(500), ..Options::default() };
        let client = Client::with([first, second], options).expect("a client");
        let mut leader = MockNode::handshake(&one, 1).await;
        leader.send(0, ResponseBody::Leader(Term(1), MemberId(1))).await;
        let caller = client.clone();
        let calls =
            env::spawn(async move { (caller.put("k", "v").await, caller.put("k", "w").await) });
        leader.write().await;
        let mut follower = MockNode::handshake(&other, 2).await;
        tokio::select! {
            _ = follower.respond(written(&Answer::KvStored)) => {}
            _ = leader.write() => panic!("the silent leader was asked again"),
        }
        assert_matches!(calls.await, Ok((Err(Error::Unknown(_)), Ok(7))));
    });
}
