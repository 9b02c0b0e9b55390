//! Decides whether a node that has caught up must still wait for its first sweep of the partition
//! directories. Until that sweep ends, the node creates no directories and may still have those of
//! deleted topics.

use crate::records::Rules;

/// Returns why a node whose first sweep has not ended is not ready, or `None` if the rules let it
/// be ready. `failure` describes the last attempt, if that failed.
#[must_use]
pub fn before_first_sweep(rules: &Rules, failure: Option<&str>) -> Option<String> {
    const WAITING: &str = "waiting for the first sweep of the partition directories";
    rules.ready_after_sweep.then(|| match failure {
        None => format!("{WAITING}, which follows the verification of the store"),
        Some(why) => format!("{WAITING}, which failed: {why}"),
    })
}
