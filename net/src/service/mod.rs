//! The operations that clients can request, independent of any protocol.
//!
//! Each method of [`Service`] authorizes its caller, validates the request, applies the idempotency key, proposes or
//! reads, and writes the audit log. A protocol only decodes a request, calls a method and encodes the result.
//!
//! Invariant: a protocol that holds only a [`Service`] cannot skip a check. The service never hands out its node or a
//! view of the store, every operation takes a [`Context`], and only authentication creates one.
//!
//! Clients receive the fields of a response in the order of their declaration, so do not reorder them.

pub(crate) mod batch;
mod context;
mod freshness;
mod idempotency;
pub(crate) mod keys;
pub(crate) mod links;
pub(crate) mod pipeline;
pub(crate) mod preconditions;
mod read;
pub(crate) mod remotes;
pub(crate) mod schemas;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod users;
mod write;

pub(crate) use context::{Context, Credentials};
pub(crate) use freshness::{BARRIER_TIMEOUT, Need};
pub(crate) use idempotency::settled;
pub(crate) use read::{Age, Consistency, Read, page_size, view};

use crate::node::Node;
use holdfast_client::protocol::Member;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::{MemberId, Term};
use std::sync::Arc;

/// The operations of one node.
#[derive(Clone)]
pub(crate) struct Service {
    node: Arc<Node>,
}

impl Service {
    pub(crate) const fn new(node: Arc<Node>) -> Self {
        Self { node }
    }

    /// The identity of this node. Clients learn it before they authenticate.
    pub(crate) fn identity(&self) -> Hello {
        self.node.peers().me()
    }

    /// The current term and its leader, or zero if this node knows none. Clients learn both before they authenticate.
    pub(crate) fn leader(&self) -> (Term, MemberId) {
        let published = self.node.published();
        let replica = published.replica.as_ref();
        replica.map(|known| (known.hard.term, known.leader.unwrap_or_default())).unwrap_or_default()
    }

    /// The peers that this node has connected to, with their client endpoints.
    fn peers(&self) -> impl Iterator<Item = Member> {
        self.node.peers().seen().into_iter().map(|(name, seen)| Member {
            member: seen.hello.member,
            name,
            endpoint: seen.hello.http,
        })
    }
}
