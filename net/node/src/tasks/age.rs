//! Runs the barriers that bound the age of local reads.

use crate::node::{Node, Phase};
use holdfast_env as env;
use holdfast_host::clock::Moment;
use std::sync::Arc;
use std::time::Duration;

/// Pause between two barriers for local reads: their age stays below this and two rounds.
const RENEW_EVERY: Duration = Duration::from_millis(200);

/// So many pauses behind the last local read they end: who reads every few seconds finds a young state too.
const LINGER: u32 = 50;

/// Without local reads a barrier still runs this often: writes are authorized only by a recent state.
const IDLE_EVERY: Duration = Duration::from_secs(1);

/// How long one of them may take.
const WITHIN: Duration = Duration::from_secs(1);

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
        let takes_calls = published.replica.as_ref().is_some_and(|replica| replica.held.is_none());
        let is_due = left > 0 || node.age().is_none_or(|age| age >= IDLE_EVERY);
        if is_due && takes_calls {
            let begun = Moment::now();
            // No client waits for it, so it is not among the times of their calls.
            let outcome = node.host.primary.background_barrier(WITHIN).await;
            node.note_barrier(begun, &outcome);
        }
    }
}
