//! Runs the [`Expiry`] duty, which also keeps this node's estimate of log time current.

use super::Node;
use crate::clock;
use crate::plane::runner::Runner;
use holdfast_consensus::Micros;
use holdfast_controller::expiry::Expiry;
use std::sync::{Arc, Mutex, PoisonError};

/// The node's estimate of log time, shared between the duty and its readers.
pub(super) type LogClock = Mutex<holdfast_controller::LogClock>;

impl Node {
    /// Returns the estimated log time, and at least `read`, the log time of a state that was read.
    pub(crate) fn log_time(&self, read: Micros) -> Micros {
        read.max(self.log_clock.lock().unwrap_or_else(PoisonError::into_inner).at(clock::now()))
    }
}

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let mut runner = Runner::new(&node, Expiry::default());
    while let Some(entry) = runner.run().await {
        node.log_clock.lock().unwrap_or_else(PoisonError::into_inner).observe(entry, clock::now());
        runner.respond(());
    }
}
