//! What the test and its children see of the world.

use super::links::Route;
use super::{MACHINE, current_child, state};
use crate::world::environment::in_background;
use crate::world::machine::WALL_ORIGIN;
use crate::world::{SECOND, network, sleep, world};
use holdfast_consensus::event::Event;
use holdfast_consensus::message::Message;
use holdfast_consensus::{Entry, MemberId, Micros};
use holdfast_env::process::Process;
use holdfast_env::{Accept, Connection, Pending, Simulation, Wait};
use holdfast_log::MemDisk;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

/// What the monotonic clock shows when the test starts.
const UPTIME: Micros = 1_000 * SECOND;
/// A test that takes longer waits for something that never happens.
const DEADLINE: Micros = 3_600 * SECOND;

/// Wakes a caller of `block_on`.
struct Blocked {
    is_woken: AtomicBool,
    interrupter: Waker,
}

impl Wake for Blocked {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
        self.interrupter.wake_by_ref();
    }
}

pub(super) struct Environment;

impl Simulation for Environment {
    fn now(&self) -> Micros {
        UPTIME + world().now()
    }

    fn wall(&self) -> Micros {
        WALL_ORIGIN + world().now()
    }

    fn fill_random(&self, into: &mut [u8]) {
        world().machines[MACHINE].fill_random(into);
    }

    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        let world = world();
        world.executor.spawn(world.executor.current(), task);
    }

    fn spawn_blocking(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        self.spawn(task);
    }

    fn sleep(&self, duration: Duration) -> Pending<()> {
        Box::pin(sleep(u64::try_from(duration.as_nanos().div_ceil(1000)).unwrap_or(u64::MAX)))
    }

    fn block_on(&self, mut future: Pin<&mut dyn Future<Output = ()>>) {
        let world = world();
        let executor = &world.executor;
        let process = executor.current();
        let blocked =
            Arc::new(Blocked { is_woken: true.into(), interrupter: executor.interrupter() });
        let waker = Waker::from(Arc::clone(&blocked));
        loop {
            let violation = world.violation.borrow().clone();
            assert_eq!(violation, None, "a task has failed");
            if executor.is_dead(process) {
                std::panic::resume_unwind(Box::new("the process was killed"));
            }
            if executor.is_running(process)
                && blocked.is_woken.swap(false, Ordering::Relaxed)
                && future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready()
            {
                return;
            }
            assert!(world.now() < DEADLINE, "the test has taken an hour of virtual time");
            executor.step().expect("the tasks make progress");
        }
    }

    fn latency(&self, job: &'static str) -> (Duration, Duration) {
        let world = world();
        let (before, after) = world.machines[MACHINE].latency(job, world.now());
        let syncing = current_child().filter(|_| job == "persist");
        let delay = syncing.map(|child| child.sync_delay.get()).unwrap_or_default();
        (Duration::from_micros(before) + delay, Duration::from_micros(after))
    }

    fn delay(&self, _: Wait) -> Option<Pending<()>> {
        None
    }

    fn disk(&self, dir: &Path) -> (MemDisk, String) {
        let executor = &world().executor;
        if executor.is_dead(executor.current()) {
            // A destructor of a process that has ended must not change its directory.
            return (MemDisk::new(), "gone".to_owned());
        }
        state().volumes.borrow_mut().locate(dir, executor.current())
    }

    #[expect(clippy::disallowed_methods, reason = "the test provides the operator's files")]
    fn file(&self, path: &Path) -> io::Result<Vec<u8>> {
        std::fs::read(path)
    }

    fn append(&self, path: &Path, bytes: &[u8]) {
        let executor = &world().executor;
        if !executor.is_dead(executor.current()) {
            super::disk::append(path, bytes).expect("the data directory is writable");
        }
    }

    fn connect(&self, address: SocketAddr) -> Pending<io::Result<Connection>> {
        let route = Route::to(address.port());
        in_background(async move {
            let connection = network::connect(world(), MACHINE, address).await?;
            match route {
                Some(route) => route.admit(connection),
                None => Ok(connection),
            }
        })
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(SocketAddr, Accept)> {
        network::listen(&world(), MACHINE, address)
    }

    fn process(&self) -> Arc<Process> {
        current_child()
            .map_or_else(|| Arc::clone(&state().test), |child| Arc::clone(child.process()))
    }

    // A testbed has no checkers.
    fn observe(&self, _: u64, _: &Event) {}

    fn sent(&self, _: u64, _: MemberId, _: &Message) {}

    fn committed(&self, _: u64, _: &[Entry]) {}
}
