//! The background tasks of a node. Each runs until the node stops.

mod access;
mod age;
mod expiry;
mod lease;
mod preferred;
mod reaping;
mod runner;
mod streams;
mod takeover;
mod tend;

use crate::node::Node;
use holdfast_controller::history::History;
use holdfast_controller::moves::Moves;
use holdfast_controller::placement::Placement;
use holdfast_host::internal::vital;
use holdfast_log::RealDisk;
use runner::Runner;
use std::sync::Arc;

/// Starts all of them.
pub(crate) fn spawn(node: &Arc<Node>, disk: RealDisk) {
    let (mut placement, mut moves) =
        (Runner::new(node, Placement::default()), Runner::new(node, Moves::default()));
    vital("partition placement", async move {
        placement.run().await;
    });
    vital("partition moves", async move {
        moves.run().await;
    });
    vital("partition takeover", takeover::run(Arc::clone(node)));
    vital("tombstone reaping", reaping::run(Arc::clone(node)));
    vital("automatic membership", tend::run(Arc::clone(node)));
    vital("key expiry", expiry::run(Arc::clone(node)));
    let mut history = Runner::new(node, History::default());
    vital("lease expiry and history trimming", async move {
        history.run().await;
    });
    vital("streams group", streams::run(Arc::clone(node)));
    vital("read barriers", age::run(Arc::clone(node)));
    vital("access policy", access::run(Arc::clone(node)));
    vital("lease duration", lease::run(Arc::clone(node), disk));
}
