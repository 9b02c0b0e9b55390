//! Runs the duties that move partitions or hold them back, and takes the census for them.

use super::runner::Runner;
use crate::node::Node;
use crate::operator::census::current_plan;
use holdfast_controller::Duty;
use holdfast_controller::move_gate::TakeCensus;
use holdfast_controller::repair::{Choices, Plan};
use std::sync::Arc;

/// Runs until the node stops.
pub(super) async fn run<D>(node: Arc<Node>, duty: D)
where
    D: Duty<Request = TakeCensus, Response = Option<Plan>> + Send + 'static,
{
    let mut runner = Runner::new(&node, duty);
    while let Some(TakeCensus) = runner.run().await {
        let taken = current_plan(&node, &Choices::default()).await.inspect_err(|why| {
            tracing::debug!("cannot take a census, will retry: {}", why.message);
        });
        runner.respond(taken.ok().map(|(_, plan)| plan));
    }
}
