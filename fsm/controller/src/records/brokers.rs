//! Broker registrations and leases. A broker's heartbeat renews its lease, so a broker counts as
//! alive exactly as long as it may serve.
//!
//! One entry writes three keys: the registration, which is permanent, the lease, which has a TTL, and
//! a marker that stays until the lease is released. The index of that entry is the broker's fencing
//! token. The lease expires like any other key, in log time and only if no heartbeat was committed
//! first.
//!
//! Invariant: a lease belongs to the instance in the registration. While the registration and the
//! marker are unchanged, no other instance has held the lease and this one has not released it. A
//! heartbeat may then restore an expired lease with the same token.
//!
//! A forced move [revokes](crate::revocation) an ended lease. It removes the marker, and writes two more keys.

use super::Codec;
use bytes::Bytes;
use holdfast_consensus::{MemberId, Membership};
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{At, ReadError, View};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const PREFIX: &str = "_holdfast/brokers/";
const RECORDS: &str = "_holdfast/brokers/record/";
const LEASES: &str = "_holdfast/brokers/lease/";

/// The details that a broker registered with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Registration {
    /// The member that had the node's name. A later member with that name does not inherit the broker.
    pub member: u64,
    /// Identifies one run of the broker.
    pub instance: String,
    /// The address for its clients.
    pub address: String,
    /// Its build version.
    pub build: String,
    /// How long the lease lasts after a heartbeat.
    pub lease_ms: u64,
}

impl Codec for Registration {}

impl Registration {
    /// Decodes a registration. An invalid one cannot be renewed, so its broker registers again.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Self {
        Self::decode(bytes).unwrap_or_default()
    }

    /// True if the name `node` still belongs to the member in this registration.
    #[must_use]
    pub fn is_of(&self, node: &str, members: &Membership) -> bool {
        member_named(node, members) == Some(MemberId(self.member))
    }

    /// Returns how long the broker may serve after it sent a heartbeat that was accepted. A fifth of
    /// the lease is a margin for clock drift.
    #[must_use]
    pub const fn serves_for_ms(&self) -> u64 {
        self.lease_ms / 5 * 4
    }

    /// Returns the heartbeat interval. Three consecutive heartbeats may be lost.
    #[must_use]
    pub const fn beats_every_ms(&self) -> u64 {
        self.lease_ms / 6
    }
}

/// The broker of a node.
#[derive(Clone, Debug)]
pub struct Broker {
    /// The node's name.
    pub node: String,
    /// Its registration.
    pub record: Registration,
    /// Its fencing token.
    pub fence: u64,
    /// Whether it holds its lease.
    pub is_alive: bool,
}

/// Returns the member with this name. During a replacement there are two, and this returns the one
/// that votes in the new configuration.
#[must_use]
pub fn member_named(node: &str, members: &Membership) -> Option<MemberId> {
    let named = members.names.iter().filter(|(_, name)| *name == node).map(|(member, _)| *member);
    named.max_by_key(|member| members.voters.contains(member))
}

/// Returns the key of a node's [`Registration`].
#[must_use]
pub fn record_key(node: &str) -> Bytes {
    format!("{RECORDS}{node}").into()
}

/// Returns the key of a node's lease, whose value is empty.
#[must_use]
pub fn lease_key(node: &str) -> Bytes {
    format!("{LEASES}{node}").into()
}

/// Returns the key that marks a node's lease as not released. Its value is empty.
#[must_use]
pub fn renewable_key(node: &str) -> Bytes {
    format!("{PREFIX}renewable/{node}").into()
}

/// Returns the key that rejects registrations while a forced move may be in flight. It has a TTL and an empty value.
#[must_use]
pub fn hold_key(node: &str) -> Bytes {
    format!("{PREFIX}hold/{node}").into()
}

/// Returns the key that exists from a forced move until the next registration. Its value is empty.
#[must_use]
pub fn revoked_key(node: &str) -> Bytes {
    format!("{PREFIX}revoked/{node}").into()
}

/// Returns the registered brokers of the current members, sorted by node.
///
/// # Errors
/// If the store cannot be read.
pub fn all(view: &View) -> Result<At<Vec<Broker>>, ReadError> {
    let At { value: rows, applied } = view.kv_scan(PREFIX.as_bytes(), None, LIST_MAX)?;
    let members = view.held()?.membership;
    let leased: BTreeSet<_> =
        rows.iter().filter_map(|(key, _)| key.strip_prefix(LEASES.as_bytes())).collect();
    let brokers = rows.iter().filter_map(|(key, row)| {
        let node = key.strip_prefix(RECORDS.as_bytes())?;
        let (record, is_alive) = (Registration::parse(&row.value), leased.contains(node));
        let (node, fence) = (String::from_utf8_lossy(node).into_owned(), row.modified);
        record.is_of(&node, &members).then_some(Broker { node, record, fence, is_alive })
    });
    Ok(At { value: brokers.collect(), applied })
}

/// Returns the nodes whose brokers are dead. A node without a registration is not included, because
/// its broker may run in the same process.
pub(crate) fn dead(view: &View) -> Result<BTreeSet<String>, ReadError> {
    let dead = all(view)?.value.into_iter().filter(|broker| !broker.is_alive);
    Ok(dead.map(|broker| broker.node).collect())
}
