//! Large generic code that rarely runs: the dry run of startup, and JSON Schema validation.
//!
//! This crate is internal, and may change in any release. Use it only through the crates that re-export its items.
//!
//! Rust compiles generic code in the crate that instantiates it. The dry run instantiates the log,
//! store and replica a second time, on a copy-on-write disk, and validation instantiates most of
//! `jsonschema`. Here both compile in parallel with the node and without optimisation.
#![forbid(unsafe_code)]

#[cfg(feature = "schemas")]
pub mod schema;

use holdfast_fsm::explain::{Configured, Explained};
use holdfast_log::RealDisk;
use std::io;

/// Runs [`holdfast_fsm::explain::explain`] on a real directory.
///
/// # Errors
/// The same as that function.
pub fn explain(disk: &RealDisk, configured: &Configured) -> io::Result<Explained> {
    holdfast_fsm::explain::explain(disk, configured)
}
