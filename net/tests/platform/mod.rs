//! What `common` runs on in the ordinary tests: simulated processes, connections and data directories.
#![allow(dead_code, reason = "the target `long` uses only a part of this module")]

mod dev;
pub(crate) mod faults;
mod process;
mod tcp;

pub(crate) use dev::Dev;
pub(crate) use holdfast_sim_node::testbed::{Testbed, block_on, disk, free_ports};
pub(crate) use process::{Command, Process, binary, feed, kill, restart};
pub(crate) use tcp::TcpStream;

/// Advances virtual time.
pub(crate) fn sleep(duration: std::time::Duration) {
    block_on(holdfast_env::sleep(duration));
}
