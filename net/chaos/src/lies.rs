//! Nodes that are made to lie, to show that the judge notices it.

use crate::disk;
use crate::failure::Failure;
use crate::runner::{Runner, disks};
use clap::ValueEnum;
use std::fs;
use std::time::Duration;
use tokio::time::sleep;

/// What is wrong with the nodes.
#[derive(Copy, Clone, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Lie {
    /// Nodes serve stale local reads as linearizable, even when they are partitioned
    StaleReads,
    /// All data directories are rolled back together, so that no peer can detect it
    OldCopies,
}

/// Long enough for some hundred writes.
const WRITES: Duration = Duration::from_secs(1);

/// Puts all nodes back to where they were a moment ago.
pub(crate) async fn old_copies(runner: &mut Runner) -> Result<(), Failure> {
    let wrong = |e| Failure::Environment(format!("cannot copy the directories: {e}"));
    let copies = runner.world.cluster.setup.dir.join("copies");
    for restore in [false, true] {
        sleep(WRITES).await;
        let nodes = 0..runner.world.cluster.setup.nodes;
        for node in nodes.clone() {
            runner.world.cluster.kill(node).await?;
        }
        for (node, data) in disks(runner).iter().enumerate() {
            let copy = copies.join(node.to_string());
            if restore {
                fs::remove_dir_all(data).map_err(wrong)?;
                disk::copy(&copy, data).map_err(wrong)?;
            } else {
                disk::copy(data, &copy).map_err(wrong)?;
            }
        }
        nodes.into_iter().try_for_each(|node| runner.world.cluster.start(node, &[]))?;
        runner.world.cluster.well().await?;
    }
    sleep(WRITES).await;
    runner.ended("old copies", "all nodes were put back to old copies").await
}
