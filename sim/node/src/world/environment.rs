//! What the code under test sees of the world.

use super::key_file::KeyFile;
use super::machine::{DATA_DIR, Machine};
use super::{network, sleep, world};
use crate::{check, nemesis};
use holdfast_consensus::event::Event;
use holdfast_consensus::message::Message;
use holdfast_consensus::replica::ReplicaConfig;
use holdfast_consensus::{Entry, MemberId, Micros};
use holdfast_env::process::Process;
use holdfast_env::{Accept, Connection, Pending, Simulation, Wait};
// A checker reads its model's store on whichever task calls it.
use holdfast_fsm::caching_rows as as_checker;
use holdfast_log::MemDisk;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::sync::oneshot;

pub(super) struct Environment;

/// Runs `work` on the machine whose task is running.
fn on_machine<T>(work: impl FnOnce(&Machine, Micros) -> T) -> T {
    let world = world();
    work(world.current_machine().expect("only nodes have an environment"), world.now())
}

/// Runs `task` in the current process. It makes progress even while nobody polls the result, as the kernel would.
pub(crate) fn in_background<T: Send + 'static>(
    task: impl Future<Output = io::Result<T>> + 'static,
) -> Pending<io::Result<T>> {
    let (mut sender, result) = oneshot::channel();
    let world = world();
    world.executor.spawn(
        world.executor.current(),
        Box::pin(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                outcome = task => drop(sender.send(outcome)),
            }
        }),
    );
    Box::pin(async { result.await.map_err(io::Error::other)? })
}

impl Simulation for Environment {
    fn now(&self) -> Micros {
        let world = world();
        world.current_machine().map_or(world.now() + 1, |machine| machine.clock(world.now()))
    }

    fn wall(&self) -> Micros {
        on_machine(Machine::wall)
    }

    fn fill_random(&self, into: &mut [u8]) {
        on_machine(|machine, _| machine.fill_random(into));
    }

    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        self.spawn_blocking(Box::pin(check::availability::without_disk(task)));
    }

    fn spawn_thread(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        self.spawn_blocking(Box::pin(check::availability::without_store_file(task)));
    }

    fn spawn_blocking(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        let world = world();
        world.executor.spawn(world.executor.current(), task);
    }

    fn sleep(&self, duration: Duration) -> Pending<()> {
        let duration = u64::try_from(duration.as_nanos().div_ceil(1000)).unwrap_or(u64::MAX);
        Box::pin(sleep(
            world().current_machine().map_or(duration, |machine| machine.true_duration(duration)),
        ))
    }

    /// The blocked job stays on the stack while other tasks run. If one of those blocks too, the outer one waits for it.
    fn block_on(&self, mut future: Pin<&mut dyn Future<Output = ()>>) {
        let world = world();
        let process = world.executor.current();
        world.mark("blocking-call");
        loop {
            if world.is_over.get() || world.executor.is_dead(process) {
                std::panic::resume_unwind(Box::new("the process was killed"));
            }
            let mut cx = Context::from_waker(Waker::noop());
            if world.executor.is_running(process) && future.as_mut().poll(&mut cx).is_ready() {
                return;
            }
            world.step();
        }
    }

    fn latency(&self, job: &'static str) -> (Duration, Duration) {
        nemesis::on_job(&world(), job);
        crate::embedded::on_job(&world(), job);
        let (before, after) = on_machine(|machine, now| machine.latency(job, now));
        let before = before + crate::embedded::delay_of_job(&world(), job);
        (Duration::from_micros(before), Duration::from_micros(after))
    }

    fn take_cost(&self) -> Option<Pin<Box<dyn Future<Output = ()>>>> {
        crate::embedded::take_cost(&world())
    }

    fn delay(&self, wait: Wait) -> Option<Pending<()>> {
        if world().setup.is_embedded && world().is_turbulent() {
            let bits = on_machine(|machine, _| machine.random());
            return (bits >> 60 == 0)
                .then(|| Box::pin(sleep(bits % world().setup.election())) as _);
        }
        crate::waits::on_wait(&world(), wait)
    }

    fn disk(&self, dir: &Path) -> (MemDisk, String) {
        assert!(dir.starts_with(DATA_DIR), "{} is outside the data directory", dir.display());
        (
            on_machine(|machine, _| machine.disk()),
            dir.to_string_lossy().trim_end_matches('/').to_owned(),
        )
    }

    fn file(&self, _: &Path) -> io::Result<Vec<u8>> {
        if let Some((_, backup)) = &*world().embedded.backup.borrow() {
            return Ok(backup.clone());
        }
        on_machine(|machine, now| KeyFile::of(&world(), machine.number, now)).contents()
    }

    /// The simulated operator reads no files.
    fn append(&self, _: &Path, _: &[u8]) {}

    fn connect(&self, address: SocketAddr) -> Pending<io::Result<Connection>> {
        in_background(network::connect(world(), on_machine(|machine, _| machine.number), address))
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(SocketAddr, Accept)> {
        network::listen(&world(), on_machine(|machine, _| machine.number), address)
    }

    fn process(&self) -> Arc<Process> {
        on_machine(|machine, _| Arc::clone(&machine.process_state.borrow()))
    }

    fn scale(&self, config: &mut ReplicaConfig) {
        let sizes = world().setup.sizes;
        config.core.append_bytes = sizes.append_bytes;
        config.core.window_bytes = sizes.window_bytes;
        config.core.window_messages = sizes.window_messages;
        config.core.cache_bytes = sizes.cache_bytes;
        config.checkpoint_after = sizes.checkpoint_after;
    }

    fn snapshot_chunk_bytes(&self) -> usize {
        world().setup.sizes.chunk_bytes
    }

    fn observe(&self, group: u64, event: &Event) {
        as_checker(|| {
            check::steps::on_event(&world(), group, event);
            nemesis::on_event(&world(), group, event);
        });
    }

    fn sent(&self, group: u64, to: MemberId, message: &Message) {
        as_checker(|| check::steps::on_send(&world(), group, to, message));
    }

    fn committed(&self, group: u64, entries: &[Entry]) {
        on_machine(|machine, _| machine.applying.set(group));
        if world().setup.is_embedded {
            return crate::embedded::on_commit(&world(), entries);
        }
        as_checker(|| check::ledger::record(&world(), group, entries));
    }
}
