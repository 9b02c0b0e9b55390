//! How old the state of this replica may be.
//!
//! The age counts from the beginning of the last barrier that was passed, never from the receipt of an append: what
//! a leader sent may have lain in a buffer for minutes before it was read. A node that serves nothing but local
//! reads would pass no barrier, so it passes one for all of them now and then, while they come.

use super::Node;
use super::Phase;
use crate::clock::{Latest, Moment};
use holdfast_consensus::message::Outcome;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Pause between two barriers for local reads: their age stays below this and two rounds.
const RENEW_EVERY: Duration = Duration::from_millis(200);
/// So many pauses behind the last local read they end: who reads every few seconds finds a young state too.
const LINGER: u32 = 50;
/// Without local reads a barrier still runs this often: writes are authorized only by a recent state.
const IDLE_EVERY: Duration = Duration::from_secs(1);
/// How long one of them may take.
const WITHIN: Duration = Duration::from_secs(1);

/// What the age is told by.
#[derive(Debug, Default)]
pub(super) struct Currency {
    /// When the last barrier that was passed began.
    proved: Latest,
    /// A local read has come since the last look.
    wanted: AtomicBool,
}

impl Node {
    /// For a local read that is made after this call: the state holds all that was committed this long ago. `None`
    /// if this process has passed no barrier yet.
    pub(crate) fn age_for_local_read(&self) -> Option<Duration> {
        let Currency { proved, wanted } = &self.currency;
        // Readers on all cores share the line of the cache as long as none of them writes it.
        if !wanted.load(Ordering::Relaxed) {
            wanted.store(true, Ordering::Relaxed);
        }
        proved.get().map(|at| Moment::now().since(at))
    }

    /// The time since the last successful barrier started; `None` if this process has passed none.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.currency.proved.get().map(|at| Moment::now().since(at))
    }

    /// A barrier that was asked for after `begun` has ended like this.
    pub(crate) fn note_barrier(&self, begun: Moment, outcome: &Outcome) {
        if matches!(outcome, Outcome::Ready { .. }) {
            self.currency.proved.note(begun);
        }
    }
}

/// Runs until the node stops.
pub(super) async fn run(node: Arc<Node>) {
    let mut left = 0_u32;
    loop {
        tokio::time::sleep(RENEW_EVERY).await;
        let published = node.published();
        if matches!(published.phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        let wanted = node.currency.wanted.swap(false, Ordering::Relaxed);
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
