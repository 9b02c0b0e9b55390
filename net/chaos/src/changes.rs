//! What an operator does to a cluster in its life, one thing after the other, under load.

use crate::failure::Failure;
use crate::network::name;
use crate::runner::Runner;
use std::time::Duration;

/// Nodes that these steps need.
pub(crate) const NODES: usize = 5;
/// About as long as the longest step: the longer one looks, the longer the gap that the machine alone makes.
const CALM: Duration = Duration::from_secs(2);

/// Grows from one node to five, moves leadership, gives everybody new ports, replaces a node whose directory
/// was wiped, and shrinks to one again.
pub(crate) async fn all(runner: &mut Runner) -> Result<(), Failure> {
    for node in 1..NODES {
        runner.world.join(node).await?;
        let sizes = if node < 3 { "1 to 3" } else { "3 to 5" };
        runner.ended(&format!("grow from {sizes}"), &format!("{} has joined", name(node))).await?;
    }
    tokio::time::sleep(CALM).await;
    runner.ended("nothing, for comparison", "nothing has changed").await?;
    for node in (0..NODES).map(|node| (node + 1) % NODES) {
        runner.world.cluster.wish(node, "transfer").await?;
        runner.ended("leadership round the ring", &format!("{} leads", name(node))).await?;
    }
    runner.world.restart_all(true).await?;
    runner.ended("new ports for all", "all have other ports").await?;
    for node in [2, 0] {
        runner.world.replace(node).await?;
        let what = format!("{} was wiped, and is replaced", name(node));
        runner.ended("replace a wiped node", &what).await?;
    }
    for node in 0..NODES - 1 {
        // The one that goes leads.
        runner.world.cluster.wish(node, "transfer").await?;
        runner.world.leave(node).await?;
        let sizes = if node < 2 { "5 to 3" } else { "3 to 1" };
        runner.ended(&format!("shrink from {sizes}"), &format!("{} has left", name(node))).await?;
    }
    Ok(())
}
