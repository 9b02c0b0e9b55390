//! The environment of a host: its clock, randomness, tasks, timers, threads, data directory and process.
//!
//! These functions use the operating system and tokio, unless a [`Simulation`] is installed on the calling thread. The
//! host, the node, its server and its clients use nothing else to observe time or to run work concurrently. The
//! simulator can therefore run them unchanged, on one thread and in virtual time.
//!
//! Code that the simulator runs must also write `biased;` in every `select!`, because tokio's own choice is not seeded.
//!
//! This crate is a part of `holdfast-host`, and has no stable interface of its own.
#![forbid(unsafe_code)]

pub mod clock;
#[cfg(unix)]
mod disk;
mod executor;
pub mod process;
mod process_state;
mod simulation;
mod task;
mod task_set;
mod thread;
mod time;

#[cfg(unix)]
pub use disk::{Input, create_disk, open_disk, open_file, read_file};
pub use executor::Executor;
pub use holdfast_disk::text;
pub use simulation::{
    Accept, Connection, Pending, Reader, Simulation, Wait, Writer, simulate, simulation,
};
pub use task::{Interrupted, Runtime, Task, blocking, catch_panic, join_all, spawn, yield_now};
pub use task_set::TaskSet;
pub use thread::{Lane, has_threads, thread};
pub use time::{Elapsed, sleep, sleep_until, timeout, timeout_at};
