//! The interface through which a simulator replaces the environment.

use crate::process_state::Process;
use holdfast_consensus::event::Event;
use holdfast_consensus::message::Message;
use holdfast_consensus::replica::ReplicaConfig;
use holdfast_consensus::traits::SNAPSHOT_CHUNK_MAX;
use holdfast_consensus::{Entry, MemberId, Micros};
use holdfast_disk::MemDisk;
use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Join};

/// A boxed future.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;
/// The receiving half of a connection.
pub type Reader = Box<dyn AsyncRead + Send + Unpin>;
/// The sending half of a connection.
pub type Writer = Box<dyn AsyncWrite + Send + Unpin>;
/// A byte stream to a peer.
pub type Connection = Join<Reader, Writer>;
/// Accepts one connection, and returns it with the address of its other end. Dropping it closes the port.
pub type Accept = Box<dyn Fn() -> Pending<(Connection, SocketAddr)> + Send + Sync>;

/// A point inside an operation at which what its task knows can become outdated.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// A barrier or a confirmation has succeeded, and the task has not used it yet.
    AfterBarrier,
    /// The task has decided on a command, and has not proposed it yet.
    BeforeProposal,
    /// The replica has the proposal, and the task has not seen the outcome yet.
    BeforeOutcome,
}

impl Wait {
    /// Completes at once, unless a simulation delays the task here.
    pub async fn pass(self) {
        if let Some(delay) = simulation().and_then(|it| it.delay(self)) {
            delay.await;
        }
    }
}

/// A simulated world. Each method acts for the simulated process whose task is running.
pub trait Simulation: Sync {
    /// The monotonic clock of the machine. It is never zero.
    fn now(&self) -> Micros;
    /// Its wall clock, since 1970.
    fn wall(&self) -> Micros;
    /// Fills the buffer with seeded random bytes.
    fn fill_random(&self, into: &mut [u8]);
    /// Starts a task, which ends when the process is killed. It shares its thread, so it must not wait for the disk.
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()>>>);
    /// Starts a task that stands for a blocking job, and may wait for the disk.
    fn spawn_blocking(&self, task: Pin<Box<dyn Future<Output = ()>>>);
    /// Starts a task that stands for the thread of an event loop. It may wait for the disk while it starts and stops.
    fn spawn_thread(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        self.spawn_blocking(task);
    }
    /// Completes after this time on the machine's clock.
    fn sleep(&self, duration: Duration) -> Pending<()>;
    /// Runs other tasks until the future completes. Unwinds if the process is killed first.
    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>);
    /// The delays before a blocking job of this kind runs, and before its result arrives.
    fn latency(&self, job: &'static str) -> (Duration, Duration);
    /// The time that slow code has used since the last call. A job runs in one step, so its result waits for this.
    fn take_cost(&self) -> Option<Pin<Box<dyn Future<Output = ()>>>> {
        None
    }
    /// What the running task must wait for at this point.
    fn delay(&self, wait: Wait) -> Option<Pending<()>>;
    /// The disk of the machine, and the path of `dir` on it.
    fn disk(&self, dir: &Path) -> (MemDisk, String);
    /// The contents of a file that the operator provides.
    ///
    /// # Errors
    /// The machine has no such file.
    fn file(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// Appends to a file in the data directory that only the operator reads.
    fn append(&self, path: &Path, bytes: &[u8]);
    /// Connects to a listener.
    fn connect(&self, address: SocketAddr) -> Pending<io::Result<Connection>>;
    /// Opens a port, and returns its address. Port zero stands for any free port.
    ///
    /// # Errors
    /// The port is taken, or the machine does not have this address.
    fn listen(&self, address: SocketAddr) -> io::Result<(SocketAddr, Accept)>;
    /// The variables, standard streams and global state of the process.
    fn process(&self) -> Arc<Process>;
    /// Lowers limits of a replica that have no setting, so that a short run reaches them.
    fn scale(&self, _config: &mut ReplicaConfig) {}
    /// The size of the largest chunk of a snapshot.
    fn snapshot_chunk_bytes(&self) -> usize {
        SNAPSHOT_CHUNK_MAX
    }
    /// Reports an event of the replica of this group.
    fn observe(&self, group: u64, event: &Event);
    /// Reports a message that the replica of this group is about to send.
    fn sent(&self, group: u64, to: MemberId, message: &Message);
    /// Reports entries that the replica of this group is about to apply.
    fn committed(&self, group: u64, entries: &[Entry]);
}

thread_local! {
    static SIMULATION: Cell<Option<&'static dyn Simulation>> = const { Cell::new(None) };
}

/// Installs a simulation on this thread, or removes it.
pub fn simulate(simulation: Option<&'static dyn Simulation>) {
    SIMULATION.set(simulation);
}

/// The simulation that is installed on this thread.
#[inline]
#[must_use]
pub fn simulation() -> Option<&'static dyn Simulation> {
    SIMULATION.get()
}
