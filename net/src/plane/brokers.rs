//! Which brokers live. The broker of a node holds a lease, and its heartbeat is the renewal of that lease: so whoever
//! counts as alive may serve, and there is no second opinion about it.
//!
//! A broker has two reserved keys, which one entry writes: its record, which stays, and its lease, a key with a time
//! to live. The index of that entry is its fencing number. The lease goes as every such key does, by an entry that
//! takes effect only if no heartbeat came before it, and by log time, which a new leader carries on.

use bytes::Bytes;
use holdfast_consensus::{MemberId, Membership};
use holdfast_fsm::view::LIST_MAX;
use holdfast_fsm::{At, ReadError, View};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const ALL: &str = "_holdfast/brokers/";
const RECORDS: &str = "_holdfast/brokers/record/";
const LEASES: &str = "_holdfast/brokers/lease/";

/// What a broker has said of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// The member that bore the name: another one that gets it later has nothing of this broker.
    pub(crate) member: u64,
    /// Tells one start of it from every other.
    pub(crate) instance: String,
    pub(crate) address: String,
    pub(crate) build: String,
    /// How long it lives behind a heartbeat.
    pub(crate) lease_ms: u64,
}

impl Record {
    /// One that cannot be read says nothing, and cannot be renewed: its broker registers again.
    pub(crate) fn parse(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or_default()
    }

    /// True unless the name has passed on to another member, or to none.
    pub(crate) fn is_of(&self, node: &str, members: &Membership) -> bool {
        bearer(node, members) == Some(MemberId(self.member))
    }

    /// How long its broker may serve, from the moment in which it sent a heartbeat that was taken. A fifth is left
    /// for clocks that run at different speeds.
    pub(crate) const fn serves_for_ms(&self) -> u64 {
        self.lease_ms / 5 * 4
    }

    /// The pause between two heartbeats: three in a row may be lost.
    pub(crate) const fn beats_every_ms(&self) -> u64 {
        self.lease_ms / 6
    }
}

/// The broker of a node.
#[derive(Clone, Debug)]
pub(crate) struct Broker {
    pub(crate) node: String,
    pub(crate) record: Record,
    pub(crate) fence: u64,
    pub(crate) is_alive: bool,
}

/// The member of this name. Half-way through a replacement there are two: then the one that is to vote.
pub(crate) fn bearer(node: &str, members: &Membership) -> Option<MemberId> {
    let bearers = members.names.iter().filter(|(_, name)| *name == node).map(|(member, _)| *member);
    bearers.max_by_key(|member| members.voters.contains(member))
}

pub(crate) fn record_key(node: &str) -> Bytes {
    format!("{RECORDS}{node}").into()
}

pub(crate) fn lease_key(node: &str) -> Bytes {
    format!("{LEASES}{node}").into()
}

/// Those of the members that have registered, at one moment, in the order of their nodes.
pub(crate) fn all(view: &View) -> Result<At<Vec<Broker>>, ReadError> {
    let At { value: rows, applied } = view.kv_scan(ALL.as_bytes(), None, LIST_MAX)?;
    let members = view.held()?.membership;
    let leased: BTreeSet<_> =
        rows.iter().filter_map(|(key, _)| key.strip_prefix(LEASES.as_bytes())).collect();
    let brokers = rows.iter().filter_map(|(key, row)| {
        let node = key.strip_prefix(RECORDS.as_bytes())?;
        let (record, is_alive) = (Record::parse(&row.value), leased.contains(node));
        let node = String::from_utf8_lossy(node).into_owned();
        record.is_of(&node, &members).then_some(Broker {
            node,
            record,
            fence: row.modified,
            is_alive,
        })
    });
    Ok(At { value: brokers.collect(), applied })
}

/// The nodes whose brokers are dead. A node whose broker never registered is not among them: its broker may be in
/// the same process.
pub(crate) fn dead(view: &View) -> Result<BTreeSet<String>, ReadError> {
    let dead = all(view)?.value.into_iter().filter(|broker| !broker.is_alive);
    Ok(dead.map(|broker| broker.node).collect())
}
