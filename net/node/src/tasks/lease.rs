//! Runs the [`LeaseDuration`] duty, which follows the cluster rule for lease reads.

use super::runner::blocking;
use crate::node::rules::Rules;
use crate::node::{Node, Phase};
use holdfast_consensus::duty::lease::{Action, LeaseDuration};
use holdfast_env as env;
use holdfast_host::clock;
use holdfast_log::{RealDisk, promise};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two reads of the rule.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>, disk: RealDisk) {
    let mut lease = LeaseDuration::new(clock::now(), promise::longest(&disk));
    loop {
        env::sleep(POLL_EVERY).await;
        let published = node.published();
        if matches!(published.phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        // A fenced member does not modify its directory.
        let runs = published.replica.as_ref().is_some_and(|replica| replica.held.is_none());
        let Some(view) = node.view().cloned().filter(|_| runs) else { continue };
        // The read fails while the store is being reopened.
        let Some(Ok(rules)) = blocking(move || Rules::read(&view)).await else { continue };
        while let Some(action) = lease.step(clock::now(), rules.lease()) {
            match action {
                Action::Grant(duration) if node.host.primary.grant_leases(duration) => {}
                Action::Grant(_) => return,
                Action::Persist(duration) => {
                    let disk = disk.clone();
                    let Some(written) = blocking(move || promise::note(&disk, duration)).await
                    else {
                        return;
                    };
                    if let Err(e) = written {
                        tracing::warn!("failed to persist the lease duration, will retry: {e}");
                        break;
                    }
                    lease.persisted(duration);
                }
            }
        }
    }
}
