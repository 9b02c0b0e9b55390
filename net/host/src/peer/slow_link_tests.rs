//! Two transports on slow links, in virtual time.

use super::envelope::HANDSHAKE_MAX;
use super::samples::{hello, transport};
use super::{Listener, PeerAddress, PeerEvent, Peers, Setup};
use crate::clock;
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::{LogId, MemberId, Term};
use holdfast_env::{self as env, sleep, timeout};
use holdfast_sim_node::testbed::{Testbed, block_on, free_ports};
use holdfast_socket::transport::Transport;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const POLL_EVERY: Duration = Duration::from_millis(5);
const PATIENCE: Duration = Duration::from_secs(600);

/// A message to which the peer is expected to respond.
fn request() -> Message {
    Message::Vote { term: Term(1), pre: true, last: LogId::default(), transfer: false }
}

fn listed(name: &str, address: &str) -> Vec<PeerAddress> {
    vec![PeerAddress { name: name.into(), address: address.into() }]
}

/// True if the urgent connection to this member is open.
fn sends(peers: &Peers, to: u64) -> bool {
    peers.send(MemberId(to), request(), SendLane::Urgent).is_ok()
}

/// Returns how long it takes until the urgent connection to this member is open.
async fn time_to_connect(peers: &Peers, to: u64) -> Duration {
    let started = clock::instant();
    while !sends(peers, to) {
        assert!(clock::since(started) < PATIENCE, "it never connects");
        sleep(POLL_EVERY).await;
    }
    clock::since(started)
}

/// Starts n1, which dials n2 through the address that `route` returns.
async fn pair(route: impl AsyncFnOnce(String) -> String) -> [Peers; 2] {
    let (n2, address) = transport("n2", 2, Vec::new()).await;
    let (n1, _) = transport("n1", 1, listed("n2", &route(address).await)).await;
    [n1, n2]
}

#[test]
fn opening_takes_a_few_round_trips_on_any_link() {
    for round_trip in [100, 450, 1_500, 4_000, 18_000].map(Duration::from_millis) {
        let testbed = Testbed::start();
        testbed.set_round_trip(round_trip);
        block_on(async {
            let [n1, _n2] = pair(async |address| address).await;
            let took = time_to_connect(&n1, 2).await;
            assert!(took < 5 * round_trip, "{took:?} with a round trip of {round_trip:?}");
        });
    }
}

#[test]
fn wait_after_an_outage_depends_on_the_link_and_not_on_the_outage() {
    for (round_trip_ms, limit_ms) in [(0, 300), (500, 6_000), (4_000, 35_000)] {
        for outage in [1, 20, 100].map(Duration::from_secs) {
            let testbed = Testbed::start();
            testbed.set_round_trip(Duration::from_millis(round_trip_ms));
            testbed.set_cut(true);
            block_on(async {
                let [n1, _n2] = pair(async |address| address).await;
                sleep(outage).await;
                testbed.set_cut(false);
                let took = time_to_connect(&n1, 2).await;
                assert!(took < Duration::from_millis(limit_ms), "{took:?} after {outage:?}");
            });
        }
    }
}

/// Passes bytes in both directions, and holds back those from `far`.
async fn relay(near: Transport, far: Transport, delay: Duration) -> std::io::Result<u64> {
    let (mut from_near, mut to_near) = near.into_split();
    let (mut from_far, mut to_far) = far.into_split();
    let responses = async {
        let mut bytes = Vec::with_capacity(HANDSHAKE_MAX);
        while from_far.read_buf(&mut bytes).await? > 0 {
            sleep(delay).await;
            to_near.write_all(&bytes).await?;
            bytes.clear();
        }
        Ok(0)
    };
    tokio::select! {
        biased;
        end = tokio::io::copy(&mut from_near, &mut to_far) => end,
        end = responses => end,
    }
}

/// Starts a proxy that accepts at once, and holds back each response of the listener. Returns its address.
async fn slow_proxy(target: String, delay: Duration) -> String {
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    env::spawn(async move {
        loop {
            let (near, _) = listener.accept().await.expect("a connection");
            let far = Transport::connect(&target).await.expect("n2 listens");
            env::spawn(relay(near, far, delay));
        }
    });
    address
}

#[test]
fn handshake_completes_through_a_proxy_that_hides_the_round_trip() {
    const DELAY: Duration = Duration::from_secs(2);
    Testbed::run(async {
        let [n1, _n2] = pair(async |address| slow_proxy(address, DELAY).await).await;
        let took = time_to_connect(&n1, 2).await;
        assert!(took < 4 * DELAY, "{took:?}");
    });
}

#[test]
fn connection_waits_for_a_response_on_a_slow_link_but_not_forever() {
    const ROUND_TRIP: Duration = Duration::from_secs(3);
    let testbed = Testbed::start();
    testbed.set_round_trip(ROUND_TRIP);
    block_on(async {
        let port = free_ports(2);
        let address = |member: u16| SocketAddr::from(([127, 0, 0, 1], port + member - 1));
        let start = async |me: u16, other: u16| {
            let listed = listed(&format!("n{other}"), &address(other).to_string());
            let setup = Setup { listed, ..Setup::default() };
            let hello = hello(&format!("n{me}"), me.into(), 7);
            let peers = Peers::new(hello, setup, Arc::default(), Arc::new(drop::<PeerEvent>));
            peers.start_on(Listener::bind(address(me)).await.expect("a free port"));
            peers
        };
        let n1 = start(1, 2).await;
        let n2 = start(2, 1).await;
        time_to_connect(&n1, 2).await;
        // Only a peer that has sent something is expected to respond.
        time_to_connect(&n2, 1).await;
        sleep(ROUND_TRIP).await;
        let started = clock::instant();
        while sends(&n1, 2) && clock::since(started) < PATIENCE {
            sleep(POLL_EVERY).await;
        }
        let waited = clock::since(started);
        assert!((5 * ROUND_TRIP..10 * ROUND_TRIP).contains(&waited), "{waited:?}");
    });
}

#[test]
fn silent_strangers_are_limited_and_do_not_keep_a_peer_out() {
    const STRANGERS: usize = 200;
    const SLOW_PLACES: usize = 64;
    Testbed::run(async {
        let (_n2, address) = transport("n2", 2, Vec::new()).await;
        let mut strangers = Vec::new();
        for _ in 0..STRANGERS {
            strangers.push(Transport::connect(&address).await.expect("n2 listens"));
        }
        let mut count_open = async || {
            let mut open = 0;
            for stranger in &mut strangers {
                open += usize::from(timeout(Duration::ZERO, stranger.read_u8()).await.is_err());
            }
            open
        };
        sleep(Duration::from_secs(15)).await;
        assert_eq!(count_open().await, SLOW_PLACES);
        let (n1, _) = transport("n1", 1, listed("n2", &address)).await;
        assert!(time_to_connect(&n1, 2).await < Duration::from_millis(50));
        sleep(Duration::from_secs(50)).await;
        assert_eq!(count_open().await, 0);
    });
}
