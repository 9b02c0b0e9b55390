//! What the simulator needs from a member's data directory.

use super::TheLog;
use crate::world::Subject;
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{ClusterId, Membership, Micros, Recovered};
use holdfast_log::Identity;
use std::fmt::Display;

/// Why a member does not start.
pub(crate) type StartError<S> = <<S as Subject>::Directory as DataDirectory>::Error;

/// A data directory that is checked and locked, with its log open.
pub trait DataDirectory {
    /// The state machine that is stored in it.
    type Machine: StateMachine;
    /// Why it cannot be used.
    type Error: Display;

    /// Returns the identity of its member.
    fn identity(&self) -> &Identity;
    /// True once the member belongs to a cluster.
    fn is_formed(&self) -> bool;
    /// Returns what recovery found in the log.
    fn recovered(&mut self) -> Recovered;
    /// Fences the member.
    fn fence(&mut self, why: &str) -> Result<(), Self::Error>;
    /// Bootstraps a cluster.
    fn create(&mut self, id: ClusterId, epoch: u64, first: Membership) -> Result<(), Self::Error>;
    /// Joins a cluster that another member has bootstrapped.
    fn join(
        &mut self,
        id: ClusterId,
        epoch: u64,
        first: Option<&Membership>,
    ) -> Result<(), Self::Error>;
    /// Opens the state machine and the replica.
    fn start(
        self,
        config: ReplicaConfig,
        seed: u64,
        now: Micros,
    ) -> Result<Started<Self::Machine>, Self::Error>;
}

/// A member that is ready to run.
pub struct Started<M: StateMachine> {
    pub(crate) lock: Box<dyn Send + Sync>,
    pub(crate) identity: Identity,
    pub(crate) log: TheLog,
    pub(crate) machine: M,
    pub(crate) replica: Replica<TheLog, M>,
}
