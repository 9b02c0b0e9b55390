//! Tests an [`App`](crate::App) in a deterministic simulator, inside an ordinary test.
//!
//! Each seed builds a cluster from the real Raft core, log and checkpoints. It injects crashes, torn writes, full
//! disks, partitions and membership changes. A failure is shrunk, and its report lists the commands that cause it.
//!
//! ```
//! use holdfast::{App, Context, sim::Simulation};
//!
//! #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
//! struct Stock(u64);
//!
//! impl App for Stock {
//!     type Command = i64;
//!     type Reply = u64;
//!
//!     fn apply(&mut self, change: i64, _: &Context) -> u64 {
//!         self.0 = self.0.saturating_add_signed(change).min(100);
//!         self.0
//!     }
//! }
//!
//! Simulation::of_app::<Stock>(|random| random.pick(&[-30, 10, 40]))
//!     .check("the stock fits", |stock| match stock.0 {
//!         0..=100 => Ok(()),
//!         items => Err(format!("{} items have no room", items - 100)),
//!     })
//!     .seeds(0..2)
//!     .run();
//! ```
//!
//! [`Simulation::of_app_with`] takes a [`Workload`] that sees replies, and [`Simulation::upgrade_from`] tests a rolling
//! upgrade.

#[doc(inline)]
pub use holdfast_sim::check::Violation;
#[doc(inline)]
pub use holdfast_sim::lab::{AppHarness, Failure, Random, Report, Simulation, Workload};
