//! Runs the Raft group that stores event streams. It has its own log, leader and store, so that
//! events do not delay metadata.
//!
//! The group does not exist until a client creates the first stream. An entry of the metadata group
//! then records its number, and every node that applies that entry opens the group.

use super::runner::{Runner, idle};
use crate::group::{Group, GroupError, open_store};
use crate::node::streams::StreamsState;
use crate::node::{Node, Phase, RealStore};
use holdfast_controller::retention::Retention;
use holdfast_env as env;
use holdfast_fsm::View;
use holdfast_host::internal::LogLimiter;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// The shortest pause between two checks of which group stores the streams.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The pause before reopening a group that stopped or failed to open.
const RETRY_AFTER: Duration = Duration::from_secs(5);

fn is_stopping(node: &Node) -> bool {
    matches!(node.published().phase, Phase::Stopping | Phase::Stopped(_))
}

/// Tracks the number of the streams group in the local store.
struct GroupNumber {
    node: Arc<Node>,
    /// The store's change counter when the number was read.
    seen: Option<u64>,
    number: Option<u64>,
}

impl GroupNumber {
    async fn poll(&mut self) -> Option<u64> {
        let view = self.node.view()?.clone();
        let changes = Some(view.reserved_changes());
        // The read fails while the store is being reopened. The next poll retries it.
        if changes != self.seen
            && let Ok(Ok(read)) = env::blocking(move || view.stream_group()).await
        {
            (self.seen, self.number) = (changes, read.value);
        }
        self.number
    }

    /// Waits until the group's number differs from `number`, or the node stops.
    async fn wait_for_change(&mut self, number: Option<u64>) {
        loop {
            let progress = self.node.host.primary.state.next_progress();
            if is_stopping(&self.node) || self.poll().await != number {
                return;
            }
            // A failed read is retried without waiting for progress.
            if self.seen == self.node.view().map(View::reserved_changes) {
                idle(POLL_EVERY, progress).await;
            } else {
                env::sleep(POLL_EVERY).await;
            }
        }
    }
}

/// Keeps the status current while a copy of the group waits for other voters.
async fn report_awaited_voters(node: &Node, number: u64) -> Infallible {
    loop {
        env::sleep(POLL_EVERY).await;
        if let Some(why) = node.host.copy_waits(number) {
            node.streams().set_unavailable(number, format!("it is starting: {why}"));
        }
    }
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let (mut wanted, log_limiter) =
        (GroupNumber { node: Arc::clone(&node), seen: None, number: None }, LogLimiter::default());
    wanted.wait_for_change(None).await;
    while let Some(number) = wanted.number.filter(|_| !is_stopping(&node)) {
        let waits = "it is starting. Its first start waits for all voters";
        node.streams().set_unavailable(number, waits.to_owned());
        // Cancelling an open is safe, because it leaves nothing that blocks the next one.
        let opened = tokio::select! {
            biased;
            opened = open_store(&node, number) => opened,
            () = wanted.wait_for_change(Some(number)) => continue,
            never = report_awaited_voters(&node, number) => match never {},
        };
        let why = match opened {
            Ok(group) => {
                node.streams().set(StreamsState::Running(group.clone()));
                tokio::select! {
                    biased;
                    why = trim(&node, &group) => why,
                    () = wanted.wait_for_change(Some(number)) => {
                        group.stop().await;
                        continue;
                    }
                }
            }
            Err(GroupError::Stopping(_)) => break,
            Err(error) => error.to_string(),
        };
        if !is_stopping(&node) && log_limiter.is_due("streams", &why) {
            tracing::error!("cannot serve streams on this node, will retry: {why}");
        }
        node.streams().set_unavailable(number, why);
        env::timeout(RETRY_AFTER, wanted.wait_for_change(Some(number))).await.ok();
    }
    // The handle of the group holds the node, which holds the handle.
    node.streams().set(StreamsState::None);
}

/// Runs the [`Retention`] duty until the group stops, and returns why it stopped.
async fn trim(node: &Arc<Node>, group: &Group<RealStore>) -> String {
    Runner::new(node, Retention::default()).in_group(group).run().await;
    group.status().stopped.clone().unwrap_or_else(|| "the node is stopping".to_owned())
}
