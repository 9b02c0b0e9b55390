//! Runs the barriers that bound the age of local reads.

use crate::node::{Node, Phase};
use holdfast_env as env;
use std::sync::Arc;
use std::time::Duration;

/// The pause between barriers while local reads arrive. Their age stays below this plus two round
/// trips.
const RENEW_EVERY: Duration = Duration::from_millis(200);

/// Barriers continue for this many pauses after the last local read, so that occasional readers
/// also get a fresh state.
const LINGER: u32 = 50;

/// Without local reads a barrier still runs this often: writes are authorized only by a recent state.
const IDLE_EVERY: Duration = Duration::from_secs(1);

/// The timeout of a barrier.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let mut left = 0_u32;
    loop {
        env::sleep(RENEW_EVERY).await;
        let published = node.published();
        if matches!(published.phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        let wanted = node.take_local_reads();
        left = if wanted { LINGER } else { left.saturating_sub(1) };
        let takes_calls =
            published.replica.as_ref().is_some_and(|replica| replica.fenced.is_none());
        let is_due = left > 0 || node.age().is_none_or(|age| age >= IDLE_EVERY);
        if is_due && takes_calls {
            node.background_barrier(TIMEOUT).await;
        }
    }
}
