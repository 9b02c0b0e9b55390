//! The boundary between the world and the state machine that runs in it.

use super::WorldOf;
use super::clients::Completed;
use crate::check::{Verdict, Violation};
use crate::choices::Choices;
use crate::node::{NodeOf, Process, TheLog};
use crate::profile::Setup;
use bytes::Bytes;
use holdfast_consensus::fault::StopReason;
use holdfast_consensus::job::{Call, Done};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::{Replica, ReplicaConfig};
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Entry, LogId, Micros, Ticket};
use holdfast_log::startup::Directory;
use holdfast_log::{HomeOptions, Identity, MemDisk};
use std::fmt::{Debug, Display};

/// The default subject of a world.
#[cfg(feature = "metastore")]
pub(crate) type Standard = super::metastore::Metadata;
#[cfg(not(feature = "metastore"))]
pub(crate) type Standard = crate::lab::subject::Embedded;

/// A member that is ready to run.
pub struct Started<M: StateMachine> {
    pub(crate) lock: Box<dyn Send + Sync>,
    pub(crate) identity: Identity,
    pub(crate) log: TheLog,
    pub(crate) machine: M,
    pub(crate) replica: Replica<TheLog, M>,
}

/// A state machine with its workload and its checkers: the metadata store, or an embedder's machine.
///
/// The world owns everything else: processes, disks, the network, all faults and the checkers of
/// Raft. This trait cannot be named outside the crate. Embedders use [`crate::lab`].
pub trait Subject: Sized + 'static {
    /// The state machine.
    type Machine: StateMachine;
    /// The data directory of a member.
    type Directory: Directory;
    /// Why a member does not start.
    type Error: Display + From<<Self::Directory as Directory>::Error>;
    /// The subject's own events in the queue.
    type Event;
    /// An operation of a client.
    type Operation: Debug;

    /// Locks and checks the data directory on `disk`, which is the node's own or a copy of it.
    fn open_directory(
        &self,
        node: &NodeOf<Self>,
        disk: &MemDisk,
        options: &HomeOptions,
    ) -> Result<Self::Directory, Self::Error>;
    /// Opens the state machine and the replica.
    fn start(
        &self,
        node: &NodeOf<Self>,
        directory: Self::Directory,
        config: ReplicaConfig,
        seed: u64,
        now: Micros,
    ) -> Result<Started<Self::Machine>, Self::Error>;
    /// Returns the last applied entry and the digest, or `None` while the store is closed.
    fn applied(process: &Process<Self>) -> Option<(LogId, u128)>;

    /// Changes the settings that were drawn for a run.
    fn adjust(&mut self, _setup: &mut Setup, _choices: &mut Choices) {}
    /// A run with random clients and faults begins.
    fn begin(_world: &mut WorldOf<Self>) {}
    /// Nothing more happens before the next event, or before the next action of a script.
    fn on_rest(_world: &mut WorldOf<Self>) {}
    /// One of the subject's events is due.
    fn handle(world: &mut WorldOf<Self>, event: Self::Event) -> Verdict;
    /// A process has opened its state machine. The world has not looked at it yet.
    fn on_open(world: &mut WorldOf<Self>, node: usize, process: &mut Process<Self>) -> Verdict;
    /// A replica is about to get its first input.
    fn on_start(_world: &mut WorldOf<Self>, _node: usize) -> Verdict {
        Ok(())
    }
    /// A process is about to crash.
    fn on_exit(_world: &mut WorldOf<Self>, _node: usize) {}
    /// A replica has stopped by itself. Returns `None` unless the subject expected that.
    fn on_stop(_world: &mut WorldOf<Self>, _node: usize, _why: &StopReason) -> Option<Verdict> {
        None
    }
    /// Two nodes have exchanged handshakes.
    fn on_connect(_world: &mut WorldOf<Self>, _a: usize, _b: usize) {}
    /// A job of this kind has run. The replica has not seen its result yet.
    fn on_job_end(
        world: &mut WorldOf<Self>,
        node: usize,
        kind: &str,
        done: &Done<TheLog, Self::Machine>,
    ) -> Verdict;
    /// A node is the first to commit these entries.
    fn on_commit(world: &mut WorldOf<Self>, node: usize, entries: &[Entry]) -> Verdict;
    /// A call reaches a replica.
    fn on_call(&mut self, ticket: Ticket, call: &Call);
    /// A replica responds to a call.
    fn on_outcome(
        world: &mut WorldOf<Self>,
        node: usize,
        ticket: Ticket,
        outcome: &Outcome,
    ) -> Verdict;
    /// Returns a query for [`Call::Confirm`], if the machine has any.
    fn question(_world: &WorldOf<Self>, _node: usize) -> Result<Option<Bytes>, Violation> {
        Ok(None)
    }

    /// Draws a client's next operation. Returns `None` for one that a tape has removed.
    fn new_operation(world: &mut WorldOf<Self>, client: usize) -> Option<Self::Operation>;
    /// Encodes one attempt of a client's operation. If `unique` is true, a write should carry the
    /// request id. Returns `None` if the node does not propose it; the client then gives it up.
    fn new_call(
        world: &mut WorldOf<Self>,
        client: usize,
        node: usize,
        request: u128,
        unique: bool,
    ) -> Result<Option<Call>, Violation>;
    /// Every attempt of a client's operation was rejected. Returns true if the client gives it up.
    fn abandon(world: &mut WorldOf<Self>, client: usize, node: usize) -> bool;
    /// A client's operation has succeeded.
    fn on_completed(world: &mut WorldOf<Self>, completed: Completed<Self::Operation>) -> Verdict;
    /// A client reads a node's state without a barrier.
    fn read_locally(world: &mut WorldOf<Self>, node: usize) -> Verdict;

    /// True while the clients are done, but the subject still waits for an entry. The run must make progress meanwhile.
    fn awaits_entry(_world: &WorldOf<Self>) -> bool {
        false
    }
    /// The replicas have converged after the last restart.
    fn finish(world: &mut WorldOf<Self>) -> Verdict;
    /// Adds what the subject knows to the evidence of a violation.
    fn explain(_world: &WorldOf<Self>, violation: Violation) -> Violation {
        violation
    }
}
