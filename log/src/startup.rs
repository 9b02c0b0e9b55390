//! The steps from an open data directory to a replica. Every host and simulator runs this code.

use crate::{DataDir, Disk, HomeError, Identity, Log, promise};
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{ClusterId, Membership, Micros, Recovered};
use std::fmt::Display;

/// A locked data directory with an open log.
pub trait Directory {
    /// Why it cannot be used.
    type Error: Display;

    /// The identity of the member. Its id is already durable.
    fn identity(&self) -> &Identity;
    /// True once the member belongs to a cluster.
    fn is_formed(&self) -> bool {
        self.identity().state == crate::IdentityState::Formed
    }
    /// The log's state when it was opened.
    fn recovered(&mut self) -> Recovered;
    /// Creates a cluster with this first configuration.
    fn create(&mut self, id: ClusterId, epoch: u64, first: Membership) -> Result<(), Self::Error>;
    /// Joins a cluster. An initial member gets the first configuration.
    fn join(
        &mut self,
        id: ClusterId,
        epoch: u64,
        first: Option<&Membership>,
    ) -> Result<(), Self::Error>;
    /// Fences the member, now and at later starts.
    fn fence(&mut self, why: &str) -> Result<(), Self::Error>;
}

impl<D: Disk> Directory for DataDir<D> {
    type Error = HomeError;

    fn identity(&self) -> &Identity {
        self.identity()
    }

    fn recovered(&mut self) -> Recovered {
        self.log().recovered()
    }

    fn create(&mut self, id: ClusterId, epoch: u64, first: Membership) -> Result<(), HomeError> {
        self.bootstrap(id, epoch, first)
    }

    fn join(
        &mut self,
        id: ClusterId,
        epoch: u64,
        first: Option<&Membership>,
    ) -> Result<(), HomeError> {
        let Some(first) = first else { return self.adopt(id, epoch) };
        self.log().follows_bootstrap_node = true;
        self.bootstrap(id, epoch, first.clone())
    }

    fn fence(&mut self, why: &str) -> Result<(), HomeError> {
        self.fence(why)
    }
}

/// Opens a replica that honours the leases which its member granted before the restart.
///
/// # Errors
/// As [`Replica::open`].
pub fn open_replica<D: Disk, M: StateMachine>(
    config: ReplicaConfig,
    seed: u64,
    log: &mut Log<D>,
    machine: &mut M,
    now: Micros,
) -> Result<Replica<Log<D>, M>, StopReason> {
    let mut replica = Replica::open(config, seed, log, machine, now)?;
    replica.restore_lease_grant(promise::longest(&log.disk));
    if log.follows_bootstrap_node {
        replica.wait_for_bootstrap_node();
    }
    Ok(replica)
}
