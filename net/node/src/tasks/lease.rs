//! Runs the [`LeaseDuration`] duty, which follows the cluster rule for lease reads.

use super::runner::{blocking, idle};
use crate::node::Node;
use crate::node::rules::Rules;
use holdfast_consensus::duty::lease::{Action, LeaseDuration};
use holdfast_host::clock;
use holdfast_log::{RealDisk, promise};
use std::sync::Arc;
use std::time::Duration;

/// The shortest pause between two reads of the rule.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>, disk: RealDisk) {
    let mut lease = LeaseDuration::new(clock::now(), promise::longest(&disk));
    while !node.published().is_ending() {
        let progress = node.host.primary.state.next_progress();
        if follow_rule(&node, &disk, &mut lease).await.is_none() {
            return;
        }
        idle(POLL_EVERY, progress).await;
    }
}

/// Reads the rule and performs the duty's actions. Returns `None` if the node is stopping.
async fn follow_rule(node: &Node, disk: &RealDisk, lease: &mut LeaseDuration) -> Option<()> {
    // A fenced member does not modify its directory.
    let runs = node.published().replica.as_ref().is_some_and(|replica| replica.fenced.is_none());
    let Some(view) = node.view().cloned().filter(|_| runs) else { return Some(()) };
    // The read fails while the store is being reopened.
    let Ok(rules) = blocking(move || Rules::read(&view)).await? else { return Some(()) };
    while let Some(action) = lease.step(clock::now(), rules.lease()) {
        match action {
            Action::Grant(duration) if node.host.primary.grant_leases(duration) => {}
            Action::Grant(_) => return None,
            Action::Persist(duration) => {
                let disk = disk.clone();
                if let Err(e) = blocking(move || promise::note(&disk, duration)).await? {
                    tracing::warn!("failed to persist the lease duration, will retry: {e}");
                    break;
                }
                lease.persisted(duration);
            }
        }
    }
    Some(())
}
