//! Starts a node: opens its store, runs it on the host and spawns its tasks.

mod builder;
mod private;
mod start;
mod walk;

pub use builder::{NodeBuilder, Running};
#[expect(deprecated, reason = "the former functions stay public")]
pub use builder::{start, start_as, start_with, start_within};
