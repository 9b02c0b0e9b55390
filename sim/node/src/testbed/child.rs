//! The processes that a test starts.

use super::{MACHINE, block_on, state};
use crate::world::{ProcessId, world};
use holdfast_env::process::{Pipe, Process};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::SetOnce;

/// Above the process ids of real systems, so that a real signal for one reaches nobody.
const FIRST_PID: u32 = 10_000_000;

/// What a test can do to a process.
#[derive(Copy, Clone, Debug)]
pub enum Signal {
    /// Asks it to stop.
    Terminate,
    /// Ends it at once. What it has written stays in the page cache.
    Kill,
    /// Pauses it. Its clock keeps running, and its ports stay open.
    Stop,
    /// Ends the pause.
    Continue,
}

/// A process. It runs until it ends or the testbed is dropped.
pub struct Child {
    id: ProcessId,
    process: Arc<Process>,
    pub(super) log: Pipe,
    pub(super) sync_delay: Cell<Duration>,
    status: SetOnce<Option<u8>>,
}

impl Child {
    /// Gives the process an id, and runs `main` in it. Its other tasks end when that returns the exit status.
    pub fn spawn(mut process: Process, main: impl Future<Output = u8> + 'static) -> Rc<Self> {
        let world = world();
        let state = state();
        let started = u32::try_from(state.children.borrow().len());
        process.id = FIRST_PID + started.expect("a test starts few processes");
        let child = Rc::new(Self {
            id: world.executor.new_process(MACHINE),
            process: Arc::new(process),
            log: Pipe::default(),
            sync_delay: Cell::default(),
            status: SetOnce::new(),
        });
        state.children.borrow_mut().insert(child.id, Rc::clone(&child));
        let own = Rc::clone(&child);
        world.executor.spawn(child.id, Box::pin(async move { own.end(Some(main.await)) }));
        child
    }

    /// Its id and standard streams.
    #[must_use]
    pub const fn process(&self) -> &Arc<Process> {
        &self.process
    }

    /// What it has logged at the level `info` and above.
    #[must_use]
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&self.log.contents()).into_owned()
    }

    /// True once it has exited or was killed.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.status.initialized()
    }

    /// Waits for its exit status. Returns `None` if it was killed.
    pub fn wait(&self) -> Option<u8> {
        *block_on(self.status.wait())
    }

    /// Has no effect once it has ended.
    pub fn signal(&self, signal: Signal) {
        match signal {
            Signal::Terminate => self.process.terminate.notify_one(),
            Signal::Kill => self.end(None),
            Signal::Stop => world().executor.set_paused(self.id, true),
            Signal::Continue => world().executor.set_paused(self.id, false),
        }
    }

    fn end(&self, status: Option<u8>) {
        if self.status.set(status).is_ok() {
            // The disks come first, so that destructors can write nothing.
            state().volumes.borrow_mut().release(self.id);
            world().executor.kill(self.id);
        }
    }
}

/// Signals the child with this process id.
///
/// # Panics
/// If the testbed has not started such a process.
pub fn signal(pid: u64, signal: Signal) {
    with_pid(pid).signal(signal);
}

/// Makes each later write to a Raft log of this child take that much longer.
///
/// # Panics
/// If the testbed has not started such a process.
pub fn set_sync_delay(pid: u64, delay: Duration) {
    with_pid(pid).sync_delay.set(delay);
}

fn with_pid(pid: u64) -> Rc<Child> {
    let has_pid = |child: &&Rc<Child>| u64::from(child.process.id) == pid;
    let child = state().children.borrow().values().find(has_pid).cloned();
    child.expect("the testbed has started this process")
}
