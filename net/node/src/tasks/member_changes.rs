//! Runs the [`MemberChanges`] duty, after recording the nodes that a restore expects.

use super::runner::{Runner, blocking};
use crate::node::{MembershipOutcome, Node};
use crate::operator::{former, goals};
use crate::restore::{self, Expected};
use crate::store::{newest_view, open_view};
use holdfast_controller::Duty;
use holdfast_controller::member_changes::MemberChanges;
use holdfast_controller::records::{MemberGoal, Verb};
use holdfast_env as env;
use holdfast_host::internal::LogLimiter;
use holdfast_log::RealDisk;
use holdfast_log::layout::FORMER_MEMBERS;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_micros(MemberChanges::TIMEOUT);
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let mut runner = Runner::new(&node, MemberChanges::default());
    let rate_limit = LogLimiter::default();
    while let Some(goal) = runner.run().await {
        match node.continue_change(&goal, TIMEOUT).await {
            (MembershipOutcome::Done { .. }, _) => tracing::info!("finished `{goal}`"),
            (MembershipOutcome::NotLeader(_), _) => {}
            (MembershipOutcome::Refused(why), detail) => {
                tracing::warn!(
                    "gave up `{goal}`: {}",
                    detail.unwrap_or_else(|| node.host().explain(&why))
                );
            }
            (MembershipOutcome::Waits(why), detail) => {
                if rate_limit.is_due(&goal.name, "") {
                    tracing::info!(
                        "continuing `{goal}`: {}",
                        detail.unwrap_or_else(|| node.host().explain(&why))
                    );
                }
            }
        }
        runner.respond(());
    }
}

/// Ends once the nodes that a restore adds are goals of the cluster, and none of this node's former members is expected.
pub(super) async fn expect_restored_members(node: Arc<Node>, disk: RealDisk) {
    node.host.primary.state.wait_for(|state| state.caught_up || state.is_ending()).await;
    let rate_limit = LogLimiter::default();
    let mut progress = Progress::default();
    while !node.published().is_ending() {
        match progress.advance(&node, &disk).await {
            Ok(true) => return,
            Err(why) if rate_limit.is_due("expected", &why) => {
                tracing::warn!("cannot record the other nodes of a restore yet: {why}");
            }
            _ => {}
        }
        env::sleep(RETRY_AFTER).await;
    }
}

/// What this node has recorded since its start.
#[derive(Default)]
struct Progress {
    /// The names in its file of former members, once the cluster has recorded them.
    former: Option<BTreeSet<String>>,
}

impl Progress {
    /// Returns true if nothing is left to do. The former members come first, so that every node which joins knows them.
    async fn advance(&mut self, node: &Node, disk: &RealDisk) -> Result<bool, String> {
        if self.former.is_none() {
            let files = disk.clone();
            let read = move || (restore::former::read(&files), Expected::read(&files));
            let Some((names, expected)) = blocking(read).await else { return Ok(true) };
            let recorded = record_former(node, names).await;
            if let Some(expected) = expected.map_err(|why| why.to_string())? {
                set_goals(node, &expected).await?;
                change_files(node, disk, Expected::remove).await?;
            }
            self.former = Some(recorded?);
        }
        let Some(names) = self.former.as_mut().filter(|names| !names.is_empty()) else {
            return Ok(true);
        };
        let view = open_view(node, true).map_err(|why| why.message)?;
        let expected = former::expected_with(&view, names).await.map_err(|why| why.message)?;
        let left = &*names & &expected;
        if left != *names {
            let kept = left.clone();
            change_files(node, disk, move |disk| restore::former::write(disk, &kept)).await?;
            *names = left;
        }
        Ok(names.is_empty())
    }
}

async fn record_former(
    node: &Node,
    names: io::Result<BTreeSet<String>>,
) -> Result<BTreeSet<String>, String> {
    let names = names.map_err(|why| format!("{FORMER_MEMBERS}: {why}"))?;
    if !names.is_empty() {
        former::record(node, &names).await.map_err(|why| why.message)?;
    }
    Ok(names)
}

async fn set_goals(node: &Node, expected: &Expected) -> Result<(), String> {
    let view = newest_view(node, None).await.map_err(|why| why.message)?;
    let header = view.held().map_err(|why| why.to_string())?;
    let record = goals::change_members(node, |goals| {
        for name in expected.members.iter().cloned() {
            let goal = MemberGoal {
                verb: Verb::Join,
                name,
                adds: None,
                removes: None,
                epoch: header.state_epoch,
            };
            goals.set(&goal, &header.membership);
        }
    });
    record.await.map_err(|why| why.message)
}

/// Changes nothing once the node has released its directory.
async fn change_files(
    node: &Node,
    disk: &RealDisk,
    change: impl FnOnce(&RealDisk) -> io::Result<()> + Send + 'static,
) -> Result<(), String> {
    let disk = disk.clone();
    let unlocked = Arc::clone(&node.unlocked).read_owned().await;
    let change = move || if *unlocked { Ok(()) } else { change(&disk) };
    blocking(change).await.transpose().map(drop).map_err(|why| why.to_string())
}
