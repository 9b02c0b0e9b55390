//! Sample hellos and transports for tests.

use super::{Listener, PeerAddress, Peers, Setup};
use holdfast_consensus::handshake::{Hello, PROTOCOL_VERSION};
use holdfast_consensus::{ClusterId, Index, LogId, MemberId, Membership, Term};
use std::sync::Arc;

/// Returns the hello of a member with an empty log, on its first boot.
pub(crate) fn hello(name: &str, member: u64, cluster: u128) -> Hello {
    Hello {
        protocol: PROTOCOL_VERSION,
        name: name.into(),
        member: MemberId(member),
        cluster: ClusterId(cluster),
        epoch: 0,
        group: 0,
        boot: 1,
        term: Term(0),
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

/// Starts a transport that ignores its events, and returns it with its address.
pub(super) async fn transport(name: &str, member: u64, dials: Vec<PeerAddress>) -> (Peers, String) {
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let me = hello(name, member, 7);
    let setup = Setup { listed: dials, ..Setup::default() };
    let peers = Peers::new(me, setup, Arc::default(), Arc::new(|_| {}));
    peers.start_on(listener);
    (peers, address)
}
