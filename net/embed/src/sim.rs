//! Tests an [`App`](crate::App) in a deterministic simulator, inside an ordinary test.
//!
//! Each seed builds a cluster from the real Raft core, log and checkpoints. It injects crashes, torn writes, full
//! disks, partitions and membership changes. A failure is shrunk, and its report lists the commands that cause it.
//!
//! ```no_run
#![doc = include_str!("sim_example.rs")]
//! ```
//!
//! [`Simulation::of_app_with`] takes a [`Workload`] that sees replies, and [`Simulation::upgrade_from`] tests a rolling
//! upgrade. [`Simulation::of_store`] tests a [`Store`](crate::Store).

#[doc(inline)]
pub use holdfast_sim::check::Violation;
#[doc(inline)]
pub use holdfast_sim::lab::{
    AppHarness, Failure, Random, Report, Simulation, StoreHarness, Tested, Workload,
};
