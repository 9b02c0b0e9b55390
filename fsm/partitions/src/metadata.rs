//! The interface between the guard and a broker's metadata.

use crate::guard::{Claim, Keep};
use crate::stamp::{Owner, Stamp};
use holdfast_consensus::{ClusterId, Index};
use std::ops::Deref;
use thiserror::Error;

/// A metadata replica as the guard reads it. Each result must come from one read transaction.
///
/// The trait is also implemented for pointers to metadata, such as references and `Arc`.
pub trait Metadata {
    /// Returns the identity of the current state.
    ///
    /// # Errors
    /// [`Unreadable`].
    fn state_id(&self) -> Result<StateId, Unreadable>;

    /// Returns the rows relevant to a claim.
    ///
    /// # Errors
    /// [`Unreadable`]. Never report a failed read as an empty result.
    fn evidence(&self, claim: &Claim) -> Result<Evidence, Unreadable>;
}

impl<T: Deref<Target: Metadata>> Metadata for T {
    fn state_id(&self) -> Result<StateId, Unreadable> {
        self.deref().state_id()
    }

    fn evidence(&self, claim: &Claim) -> Result<Evidence, Unreadable> {
        self.deref().evidence(claim)
    }
}

/// The state cannot be read, and why.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct Unreadable(pub String);

impl From<Unreadable> for Keep {
    fn from(unreadable: Unreadable) -> Self {
        Self::Unreadable(unreadable.0)
    }
}

/// Identifies a state. A proof from one state is not valid for another.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct StateId {
    /// The cluster.
    pub cluster: ClusterId,
    /// Changes when the cluster is restored from an export.
    pub state_epoch: u64,
    /// Increases when the store of this replica is reopened or replaced.
    pub generation: u64,
}

/// How far the open store is trusted.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Its records have not been scanned since it was opened.
    Unwalked,
    /// All of its records were scanned since it was opened, and they match its digest.
    Walked,
    /// It replaced a store that was set aside during this start.
    Rebuilt,
}

/// Everything the guard may use to evaluate a claim, from one read transaction. The guard compares
/// stamps itself, so the metadata may return any row with a matching name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence {
    /// Generation of the store.
    pub generation: u64,
    /// How far the store is trusted.
    pub trust: Trust,
    /// The cluster.
    pub cluster: ClusterId,
    /// State epoch.
    pub state_epoch: u64,
    /// Last applied entry.
    pub applied: Index,
    /// Recorded deletions of what the claim names ([`Claim::stamps`]).
    pub tombstones: Vec<Deletion>,
    /// The live resources with the claim's names, of any incarnation. For a move, these are the
    /// current placement and the move in progress.
    pub live: Vec<Stamp>,
    /// The current placement, if the claim is about a copy.
    pub placement: Option<Placement>,
}

/// A recorded deletion: the only proof that an incarnation is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// What was deleted.
    pub stamp: Stamp,
    /// The state epoch in which it was deleted.
    pub epoch: u64,
    /// Index of the deleting entry.
    pub deleted_at: u64,
}

/// The placement of a partition on its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The placement. Its incarnation increases with every change of the owner.
    pub stamp: Stamp,
    /// The topic.
    pub topic: Stamp,
    /// The partition.
    pub partition: u32,
    /// The owner.
    pub owner: Owner,
    /// Length of the owner's durable copy, in records, as it reported when it took over. The guard
    /// does not use it.
    pub length: u64,
    /// The last placement that was forced without the new owner having all of the previous owner's
    /// records.
    pub forced_at: Option<u64>,
}
