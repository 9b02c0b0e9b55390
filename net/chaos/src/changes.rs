//! What an operator does to a cluster in its life, one thing after the other, under load.

use crate::failure::Failure;
use crate::network::name;
use crate::runner::Runner;
use std::time::Duration;

/// Nodes that these steps need.
pub(crate) const NODES: usize = 5;
/// About as long as the longest step: the longer one looks, the longer the gap that the machine alone makes.
const CALM: Duration = Duration::from_secs(2);
/// The step that all others are compared with.
const HAND_OVER: &str = "leadership round the ring";
const ALL_AT_ONCE: &str = "new ports, all at once";
const WIPED_LEADER: &str = "replace a wiped leader";

/// Goes through all steps so many times. The node that is left at the end of a round begins the next one.
pub(crate) async fn all(runner: &mut Runner, rounds: u8) -> Result<(), Failure> {
    runner.report.compare_with(HAND_OVER);
    runner.report.excuse(ALL_AT_ONCE, "all nodes were stopped");
    runner.report.excuse(WIPED_LEADER, "the leader was killed");
    let mut nodes: [usize; NODES] = std::array::from_fn(|node| node);
    for _ in 0..rounds {
        round(runner, nodes).await?;
        runner.report.end_round();
        nodes.rotate_right(1);
    }
    Ok(())
}

/// Grows from the first node to five, moves leadership, gives everybody new ports in two ways, replaces nodes whose
/// directories were wiped, and shrinks to the last one.
async fn round(runner: &mut Runner, nodes: [usize; NODES]) -> Result<(), Failure> {
    let [first, _, third, ..] = nodes;
    for (place, node) in nodes.into_iter().enumerate().skip(1) {
        runner.world.join(node).await?;
        let sizes = if place < 3 { "1 to 3" } else { "3 to 5" };
        runner.ended(&format!("grow from {sizes}"), &format!("{} has joined", name(node))).await?;
    }
    runner.leased().await?;
    tokio::time::sleep(CALM).await;
    runner.ended("nothing, for comparison", "nothing has changed").await?;
    for node in nodes.into_iter().skip(1).chain([first]) {
        hand_over(runner, node).await?;
    }
    runner.world.restart_all(true).await?;
    runner.ended("new ports, one by one", "all have other ports").await?;
    runner.world.move_all().await?;
    runner.ended(ALL_AT_ONCE, "all were stopped, and have other ports").await?;
    hand_over(runner, first).await?;
    for (node, step) in [(third, "replace a wiped follower"), (first, WIPED_LEADER)] {
        runner.world.replace(node).await?;
        runner.ended(step, &format!("{} was wiped, and is replaced", name(node))).await?;
    }
    for (place, node) in nodes.into_iter().enumerate().take(NODES - 1) {
        // The one that goes leads.
        hand_over(runner, node).await?;
        runner.world.leave(node).await?;
        let sizes = if place < 2 { "5 to 3" } else { "3 to 1" };
        runner.ended(&format!("shrink from {sizes}"), &format!("{} has left", name(node))).await?;
    }
    Ok(())
}

/// A step of its own, so that its gap is not laid at the door of the next one.
async fn hand_over(runner: &mut Runner, to: usize) -> Result<(), Failure> {
    runner.world.cluster.wish(to, "transfer").await?;
    runner.ended(HAND_OVER, &format!("{} leads", name(to))).await
}
