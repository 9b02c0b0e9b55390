//! A dry run of startup on a real data directory.
//!
//! This instantiates the log, store and replica a second time, on a copy-on-write disk. It is a
//! separate crate so that it compiles in parallel with the node and with little optimisation.
#![forbid(unsafe_code)]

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
