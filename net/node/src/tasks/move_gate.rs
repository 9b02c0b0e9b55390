//! Runs the [`MoveGate`] duty, and takes the census for it.

use super::runner::Runner;
use crate::node::Node;
use crate::operator::census::current_plan;
use holdfast_controller::move_gate::{MoveGate, TakeCensus};
use holdfast_controller::repair::Choices;
use std::sync::Arc;

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let mut runner = Runner::new(&node, MoveGate::default());
    while let Some(TakeCensus) = runner.run().await {
        let is_clean = match current_plan(&node, &Choices::default()).await {
            Ok((_, plan)) => plan.is_complete_and_clean(),
            Err(why) => {
                tracing::debug!("cannot take a census, will retry: {}", why.message);
                false
            }
        };
        runner.respond(is_clean);
    }
}
