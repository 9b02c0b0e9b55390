//! The identities of topics, attachments, placements and copies. The encodings are frozen, because
//! stamps are stored in partition directories and sent to the leader.

use holdfast_consensus::ClusterId;
use holdfast_consensus::rivals::descendant;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The kind of resource that a stamp identifies.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ResourceKind {
    /// A topic.
    Topic,
    /// A child topic's attachment to its parent.
    Attachment,
    /// The placement of a partition, or the move that may become it.
    Move,
}

impl ResourceKind {
    /// A stable lower-case name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Attachment => "attachment",
            Self::Move => "move",
        }
    }

    /// Its number in keys.
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::Topic => 1,
            Self::Attachment => 2,
            Self::Move => 3,
        }
    }
}

/// The full identity of a resource. Equal stamps denote the same resource, even across recovery and
/// import. An incarnation alone is unique only within one kind and name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stamp {
    /// The cluster that created it.
    pub cluster: ClusterId,
    /// The state epoch in which it was created.
    pub epoch: u64,
    /// The Raft group.
    pub group: u64,
    /// What it is.
    pub kind: ResourceKind,
    /// Its name.
    pub name: String,
    /// Index of the entry that created it.
    pub incarnation: u64,
}

impl Stamp {
    /// Returns the stamp that a stored one has in `cluster`, whose state epoch is `state_epoch`. A restore gives every
    /// resource in its backup the id of the new cluster, and keeps the rest of the stamp.
    ///
    /// A resource that was not in the backup keeps its epoch too, so its stamp never equals that of a later one.
    #[must_use]
    pub fn restored_in(self, cluster: ClusterId, state_epoch: u64) -> Self {
        if self.epoch != state_epoch && is_related(self.cluster, cluster) {
            return Self { cluster, ..self };
        }
        self
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} `{}` incarnation {}", self.kind.word(), self.name, self.incarnation)
    }
}

/// Identifies the disk that stores a node's partitions. It is random, never zero, created with the
/// partition directory, and survives a change of member id.
#[derive(
    Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct VolumeId(pub u128);

impl fmt::Display for VolumeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The owner of a copy: a node name and a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Owner {
    /// Configured node name.
    pub node: String,
    /// The disk.
    pub volume: VolumeId,
}

/// True if two clusters are the same, or descend from one cluster through restores. Relatives may run side by side, so this
/// alone does not make the copies of one usable in the other.
#[doc(hidden)]
#[must_use]
pub const fn is_related(one: ClusterId, other: ClusterId) -> bool {
    descendant(one, other).0 == other.0
}

/// The name under which the moves of a partition are stamped. No topic has a `/` in its name.
#[must_use]
pub fn move_name(topic: &str, partition: u32) -> String {
    format!("{topic}/{partition}")
}

/// The topic and partition that a stamp of a move names.
#[must_use]
pub fn moved_partition(name: &str) -> Option<(&str, u32)> {
    let (topic, partition) = name.rsplit_once('/')?;
    Some((topic, partition.parse().ok()?))
}

/// The identity of a copy of a partition on a disk: what the stamp file of its directory holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CopyStamp {
    /// The disk that it was made on.
    pub volume: VolumeId,
    /// The topic.
    pub topic: Stamp,
    /// The partition.
    pub partition: u32,
    /// The move that it was made for.
    pub placed: Stamp,
}

impl CopyStamp {
    /// The cluster that made it.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.topic.cluster
    }

    /// Orders the copies of a partition: a later placement has a greater age.
    pub(crate) const fn age(&self) -> (u64, u64) {
        (self.placed.epoch, self.placed.incarnation)
    }

    /// True if both are copies of one partition. An import changes the cluster id within its lineage.
    pub(crate) fn is_of_partition(&self, other: &Self) -> bool {
        self.partition == other.partition
            && is_related(self.cluster(), other.cluster())
            && Stamp { cluster: other.cluster(), ..self.topic.clone() } == other.topic
    }

    /// True if topic, partition and move are of one kind and belong together.
    #[must_use]
    pub fn is_consistent(&self) -> bool {
        self.topic.kind == ResourceKind::Topic
            && self.placed.kind == ResourceKind::Move
            && self.placed.name == move_name(&self.topic.name, self.partition)
            && self.placed.cluster == self.topic.cluster
            && self.placed.group == self.topic.group
    }
}
