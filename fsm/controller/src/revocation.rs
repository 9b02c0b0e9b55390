//! Keeps the old owner's broker from serving a partition after a forced move.
//!
//! That broker takes no part in the move. If its node is down, it cannot even learn of it, but it can still renew its
//! lease through another node. So a forced move waits until the lease has ended, and then *revokes* it in one transaction:
//!
//! - No heartbeat restores the lease.
//! - No broker registers under that name for a few seconds. The move is proposed within [`VALID_MS`], so the next lease
//!   follows it in the log.
//! - Only the broker's own node grants the next lease, after it has applied the move.
//!
//! Invariant: a broker serves only while it holds its lease, and lists its partitions again after each registration.
//! It then never serves a partition that a forced move has taken from its node.

use crate::Reply;
use crate::records::brokers::{
    Registration, hold_key, lease_key, record_key, renewable_key, revoked_key,
};
use bytes::Bytes;
use holdfast_fsm::records::Owner;
use holdfast_fsm::transaction::{Compare, Operation, Transaction, TransactionAnswer};
use holdfast_fsm::{OnceAnswer, ReadError, View};
use std::fmt;

/// How long a revocation rejects registrations, in milliseconds.
const HOLD_MS: u64 = 15_000;
/// How long after the start of a revocation a forced move may be proposed, in milliseconds.
pub const VALID_MS: u64 = 10_000;

/// What the old owner's node tells its broker about a partition.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum OldCopy {
    /// The node offers the copy, or may have offered it before it fell silent.
    Offered,
    /// The member with that name lacks the copy, or is the new owner too. Only the broker of an earlier member can
    /// conflict with the new owner, and its lease cannot be renewed.
    NotOffered,
}

impl OldCopy {
    /// Classifies a copy that is lost. If its node is live, that has another disk or reports the copy as missing.
    #[must_use]
    pub fn lost_by(node: &str, live: &[Owner]) -> Self {
        if live.iter().any(|owner| owner.node == node) { Self::NotOffered } else { Self::Offered }
    }
}

/// A lease that holds back a forced move. It prints the reason and the remedy.
#[derive(Clone, Debug)]
pub struct LiveLease {
    node: String,
    holder: Registration,
}

impl LiveLease {
    /// Returns the lease of this node's broker, if that broker may still serve the copy.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn find(view: &View, node: &str, copy: OldCopy) -> Result<Option<Self>, ReadError> {
        if view.kv_get(&lease_key(node))?.value.is_none() {
            return Ok(None);
        }
        let record = view.kv_get(&record_key(node))?.value;
        let holder = record.map(|row| Registration::parse(&row.value)).unwrap_or_default();
        let may_serve = copy == OldCopy::Offered || !holder.is_of(node, &view.held()?.membership);
        Ok(may_serve.then(|| Self { node: node.to_owned(), holder }))
    }
}

impl fmt::Display for LiveLease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Registration { address, lease_ms, .. } = &self.holder;
        write!(
            f,
            "the broker of {} at {address:?} holds its lease, so it may still serve its partitions. Stop that broker if \
             it runs; the lease ends when it is released, or {lease_ms} ms after its last heartbeat",
            self.node
        )
    }
}

/// Returns the transaction that revokes the lease of a node's broker. It fails while that lease is live.
#[must_use]
pub fn revoke(node: &str) -> Transaction {
    Transaction {
        compare: vec![Compare::Absent { key: lease_key(node) }],
        then: vec![
            Operation::Delete { key: renewable_key(node) },
            Operation::Put { key: hold_key(node), value: Bytes::new(), ttl_ms: Some(HOLD_MS) },
            Operation::Put { key: revoked_key(node), value: Bytes::new(), ttl_ms: None },
        ],
        otherwise: Vec::new(),
    }
}

/// True if this is the reply to a revocation that has succeeded.
pub(crate) fn has_revoked(reply: &Reply) -> bool {
    let Ok(Ok(OnceAnswer::Done(answer))) = reply.as_deref().map(OnceAnswer::decode) else {
        return false;
    };
    matches!(TransactionAnswer::decode(&answer), Ok(TransactionAnswer::Done { held: true, .. }))
}
