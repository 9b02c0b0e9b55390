//! Runs the [`Expiry`] duty, which also keeps this node's estimate of log time current.

use super::runner::Runner;
use crate::node::Node;
use holdfast_controller::expiry::Expiry;
use holdfast_host::clock;
use std::sync::{Arc, PoisonError};

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let mut runner = Runner::new(&node, Expiry::default());
    while let Some(entry) = runner.run().await {
        node.log_clock.lock().unwrap_or_else(PoisonError::into_inner).observe(entry, clock::now());
        runner.respond(());
    }
}
