//! An operator's goals for partition placement: nodes to drain, and an even spread.

use super::{Codec, InvalidGoals, parse_goals, stored};
use crate::Context;
use bytes::Bytes;
use holdfast_consensus::{ClusterId, Membership};
use holdfast_fsm::records::{CopyStamp, Owner, TableId};
use holdfast_fsm::{ReadError, View};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Fields that a later build wrote. They are kept when the record is rewritten.
type UnknownFields = BTreeMap<String, Value>;

/// Sorts nested objects too, so that the bytes do not depend on whether some other crate enables the
/// `preserve_order` feature of `serde_json`.
fn sorted<'de, D: Deserializer<'de>>(from: D) -> Result<UnknownFields, D::Error> {
    let mut fields = UnknownFields::deserialize(from)?;
    fields.values_mut().for_each(Value::sort_all_objects);
    Ok(fields)
}

/// A request that a node should own no partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Drain {
    /// The id of the member that had the name. A later member with that name is not drained.
    pub member: Option<String>,
    /// The ids of the node's permanently lost volumes. Their partitions move without their records.
    pub lost_disks: BTreeSet<String>,
    /// The state epoch in which they were declared lost.
    #[serde(skip_serializing_if = "is_zero")]
    pub lost_in_epoch: u64,
    #[serde(flatten, deserialize_with = "sorted")]
    unknown: UnknownFields,
}

/// A request that the new partitions of a topic continue from directories that are newer than a restored state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Revival {
    /// The state epoch and the incarnation of the topic in those directories.
    pub origin: (u64, u64),
    /// The number of partitions that the topic needs.
    pub partitions: u32,
    /// The node with the best copy of each partition.
    pub holders: BTreeMap<u32, String>,
}

/// The goals that the leader pursues.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionGoals {
    /// The draining nodes, by name.
    pub draining: BTreeMap<String, Drain>,
    /// Whether a rebalance is in progress. The leader clears it once the spread is even.
    pub rebalance: bool,
    /// The ids of the members that have taken part in a completed rebalance. The leader maintains it
    /// only under [`Rules::rebalance_on_join`](super::Rules::rebalance_on_join).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub rebalanced: BTreeSet<String>,
    /// The ids of the volumes that an earlier release has declared lost after an import.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub imported_disks: BTreeSet<String>,
    /// The topics that a repair is reviving, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub revivals: BTreeMap<String, Revival>,
    /// The last state epoch in which a complete census needed no repair. See [`crate::move_gate`].
    #[serde(skip_serializing_if = "is_zero")]
    pub checked_epoch: u64,
    /// The ids of this cluster and of its [ancestors](crate::repair::Origin), once a census after a restore has found them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub lineage: BTreeSet<String>,
    #[serde(flatten, deserialize_with = "sorted")]
    unknown: UnknownFields,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

fn ids<'a>(name: &'a str, members: &'a Membership) -> impl Iterator<Item = String> + 'a {
    members.names.iter().filter(move |(_, it)| *it == name).map(|(member, _)| member.to_string())
}

impl Drain {
    /// Returns a request to drain the member that has this name now.
    #[must_use]
    pub fn of(name: &str, members: &Membership, lost_disks: BTreeSet<String>) -> Self {
        Self { member: ids(name, members).next(), lost_disks, ..Self::default() }
    }

    /// Declares volumes lost in this state epoch. That does not renew the declarations of an earlier epoch.
    pub fn declare_lost(&mut self, volumes: &BTreeSet<String>, epoch: u64) {
        if !volumes.is_empty() && self.lost_in_epoch != epoch {
            self.lost_disks.clear();
            self.lost_in_epoch = epoch;
        }
        self.lost_disks.extend(volumes.iter().cloned());
    }

    /// True unless the name now belongs to another member.
    fn applies(&self, name: &str, members: &Membership) -> bool {
        let mut ids = ids(name, members).peekable();
        ids.peek().is_none() || ids.any(|id| self.member == Some(id))
    }
}

impl Codec for PartitionGoals {}

impl PartitionGoals {
    /// The key of the record.
    pub const KEY: &str = "_holdfast/partitions";

    /// Decodes the record. An absent record sets no goals.
    ///
    /// # Errors
    /// If the record is invalid.
    pub fn parse(stored: Option<&[u8]>) -> Result<Self, InvalidGoals> {
        parse_goals(Self::KEY, stored)
    }

    /// Reads the goals from the local replica. An invalid record shows none, so that the nodes keep serving their
    /// partitions. The duties and the writers of the record must not use this.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn read(view: &View) -> Result<Self, ReadError> {
        Ok(Self::parse(stored(view, Self::KEY)?.as_deref()).unwrap_or_default())
    }

    /// Returns the stored bytes and the goals. If the record is invalid, it warns and returns `None`.
    pub(crate) fn load(cx: &mut Context<'_>) -> Result<Option<(Option<Bytes>, Self)>, ReadError> {
        let bytes = stored(cx.view, Self::KEY)?;
        let goals = Self::parse(bytes.as_deref()).inspect_err(|invalid| invalid.report(cx));
        Ok(goals.ok().map(|goals| (bytes, goals)))
    }

    /// True while automatic moves wait for the [check after a restore](crate::move_gate).
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn holds_moves(&self, view: &View) -> Result<bool, ReadError> {
        let state = view.held()?;
        Ok(self.checked_epoch != state.state_epoch && state.counts.of(TableId::Topics) > 0)
    }

    /// Drops the declarations of loss that predate this state epoch.
    pub(crate) fn retain_losses_of(&mut self, epoch: u64) {
        self.imported_disks.clear();
        for drain in self.draining.values_mut().filter(|drain| drain.lost_in_epoch != epoch) {
            drain.lost_disks.clear();
        }
    }

    /// Drops the drains of nodes whose names now belong to other members.
    pub fn retain(&mut self, members: &Membership) {
        self.draining.retain(|name, drain| drain.applies(name, members));
    }

    /// Ends a rebalance among the members with these ids, and forgets those that have left.
    pub(crate) fn end_rebalance(&mut self, among: BTreeSet<String>, members: &Membership) {
        self.rebalance = false;
        self.rebalanced.extend(among);
        self.rebalanced.retain(|id| members.names.keys().any(|member| member.to_string() == *id));
    }

    /// Returns the stamp of a copy, with the earlier topic if its own is being revived.
    #[must_use]
    pub fn origin_of(&self, copy: &CopyStamp) -> CopyStamp {
        let mut origin = copy.clone();
        if let Some(revival) = self.revivals.get(&copy.topic.name) {
            (origin.topic.epoch, origin.topic.incarnation) = revival.origin;
        }
        origin
    }

    /// True if a new placement of the cluster `own` may continue from a copy that the related cluster `other` has made.
    #[must_use]
    pub fn may_continue_from(&self, other: ClusterId, own: ClusterId, state_epoch: u64) -> bool {
        // A leader that runs 0.1.6 repairs a restored cluster without recording its ancestors.
        let is_unrecorded = state_epoch != 0 && !self.lineage.contains(&own.to_string());
        other == own || is_unrecorded || self.lineage.contains(&other.to_string())
    }

    /// True if this node should own no partitions.
    #[must_use]
    pub fn drains(&self, name: &str) -> bool {
        self.draining.contains_key(name)
    }

    /// True if an operator has declared this volume permanently lost, by a drain or by an import.
    #[must_use]
    pub fn is_lost(&self, owner: &Owner) -> bool {
        let (drain, volume) = (self.draining.get(&owner.node), owner.volume.to_string());
        drain.is_some_and(|drain| drain.lost_disks.contains(&volume))
            || self.imported_disks.contains(&volume)
    }

    /// Withdraws that declaration for the volumes in `live`. Their nodes keep draining.
    pub fn clear_lost(&mut self, live: &[Owner]) {
        for owner in live {
            self.imported_disks.remove(&owner.volume.to_string());
            if let Some(drain) = self.draining.get_mut(&owner.node) {
                drain.lost_disks.remove(&owner.volume.to_string());
            }
        }
    }
}
