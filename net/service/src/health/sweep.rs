//! The part of readiness that depends on the first sweep of the partition directories.

use holdfast_controller::readiness::before_first_sweep;
use holdfast_controller::records::Rules;
use holdfast_env as env;
use holdfast_node::node::Node;
use std::time::Duration;

/// A probe must get a response even when the disk gives none.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Why the first sweep keeps this node from being ready, if it does. The store is read only until that sweep has ended
/// or was skipped. The node must have caught up, so that it has the current rules.
pub(crate) async fn blocks_readiness(node: &Node) -> Option<String> {
    let report = node.report();
    if report.gate_open {
        return None;
    }
    match rules(node).await {
        Ok(rules) => before_first_sweep(&rules, report.alarm().as_deref()),
        Err(why) => {
            Some(format!("cannot read the cluster rules: {why}; check the node's disk and log"))
        }
    }
}

async fn rules(node: &Node) -> Result<Rules, String> {
    let view = node.view().ok_or("the store is not open")?.clone();
    let read = env::blocking(move || Rules::read(&view));
    let read = env::timeout(READ_TIMEOUT, read).await;
    let read = read.map_err(|_| format!("the store did not respond within {READ_TIMEOUT:?}"))?;
    read.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
}
