//! Starts a member of the metadata store with the same code and checks as a real node.

use super::directory::{DataDirectory, Started};
use super::{Boot, Node, Process, TheLog};
use crate::profile::Setup;
use crate::world::{Standard, Subject};
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::traits::LogStore;
use holdfast_consensus::{ClusterId, MemberId, Membership, Micros, Recovered};
use holdfast_fsm::Metastore;
use holdfast_fsm::startup::{Directory, Member, Refusal};
use holdfast_log::{Identity, MemDisk};

/// The state machine under test.
pub type TheMachine = Metastore<MemDisk>;
/// The replica under test.
pub type TheReplica = Replica<TheLog, TheMachine>;

/// Opens a machine's data directory.
///
/// # Errors
/// The reason why the member cannot start.
pub fn open(
    node: &Node,
    setup: &Setup,
    initial: &[String],
    fresh: MemberId,
    seed: u64,
    now: Micros,
) -> Result<(MemberId, Boot), Refusal> {
    let options = super::home_options(&node.name, setup, fresh);
    let directory = Standard::default().open_directory(node, &node.disk, &options)?;
    super::boot(node, directory, setup, initial, seed, now)
}

/// Starts the replica of a member that belongs to a cluster.
///
/// # Errors
/// Why the member does not start.
pub fn run(
    node: &Node,
    directory: Directory<MemDisk>,
    setup: &Setup,
    seed: u64,
    now: Micros,
) -> Result<Process, Refusal> {
    super::start(node, directory, setup, seed, now)
}

impl DataDirectory for Directory<MemDisk> {
    type Machine = TheMachine;
    type Error = Refusal;

    fn identity(&self) -> &Identity {
        self.identity()
    }

    fn is_formed(&self) -> bool {
        self.is_formed()
    }

    fn recovered(&mut self) -> Recovered {
        self.log().recovered()
    }

    fn fence(&mut self, why: &str) -> Result<(), Refusal> {
        self.hold(why)
    }

    fn create(&mut self, id: ClusterId, epoch: u64, first: Membership) -> Result<(), Refusal> {
        self.found(id, epoch, first)
    }

    fn join(
        &mut self,
        id: ClusterId,
        epoch: u64,
        first: Option<&Membership>,
    ) -> Result<(), Refusal> {
        self.join(id, epoch, first)
    }

    fn start(
        self,
        config: ReplicaConfig,
        seed: u64,
        now: Micros,
    ) -> Result<Started<TheMachine>, Refusal> {
        let Member { lock, identity, log, store, replica, .. } =
            self.start(|_| config, seed, now)?;
        Ok(Started { lock, identity, log, machine: store, replica })
    }
}
