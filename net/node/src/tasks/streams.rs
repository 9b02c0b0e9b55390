//! The group that keeps the streams of events, beside the metadata group: it has a log, a leader and a store of its
//! own, so that events hold up no metadata.
//!
//! There is none until somebody creates the first stream. An entry of the metadata group then names its number, and
//! every node that applies that entry opens the group.

use super::runner::Runner;
use crate::group::{Group, GroupError, open_store};
use crate::node::streams::Standing;
use crate::node::{Node, Phase, RealStore};
use holdfast_controller::retention::Retention;
use holdfast_env as env;
use holdfast_host::internal::Said;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two checks of which group stores the streams.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Pause before a group is opened again that has stopped, or was refused.
const AGAIN: Duration = Duration::from_secs(5);

fn ends(node: &Node) -> bool {
    matches!(node.published().phase, Phase::Stopping | Phase::Stopped(_))
}

/// The number of the group, as this node knows it.
struct Wanted {
    node: Arc<Node>,
    /// The count of changes at which it was read.
    seen: Option<u64>,
    number: Option<u64>,
}

impl Wanted {
    async fn look(&mut self) -> Option<u64> {
        let view = self.node.view()?.clone();
        let changes = Some(view.reserved_changes());
        // A closed store is opened again, and looked at next time.
        if changes != self.seen
            && let Ok(Ok(read)) = env::blocking(move || view.stream_group()).await
        {
            (self.seen, self.number) = (changes, read.value);
        }
        self.number
    }

    /// Waits until another one is wanted, or the node stops.
    async fn other_than(&mut self, number: Option<u64>) {
        while !ends(&self.node) && self.look().await == number {
            env::sleep(LOOK_EVERY).await;
        }
    }
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let (mut wanted, said) =
        (Wanted { node: Arc::clone(&node), seen: None, number: None }, Said::default());
    wanted.other_than(None).await;
    while let Some(number) = wanted.number.filter(|_| !ends(&node)) {
        let waits = "it is starting. Its first start waits for all voters";
        node.streams().away(number, waits.to_owned());
        // An open that is given up leaves nothing behind that the next one would mind.
        let opened = tokio::select! {
            biased;
            opened = open_store(&node, number) => opened,
            () = wanted.other_than(Some(number)) => continue,
        };
        let why = match opened {
            Ok(group) => {
                node.streams().set(Standing::Runs(group.clone()));
                tokio::select! {
                    biased;
                    why = trim(&node, &group) => why,
                    () = wanted.other_than(Some(number)) => {
                        group.stop().await;
                        continue;
                    }
                }
            }
            Err(GroupError::Stopping(_)) => break,
            Err(refusal) => refusal.to_string(),
        };
        if !ends(&node) && said.is_due("streams", &why) {
            tracing::error!("cannot serve streams on this node, will retry: {why}");
        }
        node.streams().away(number, why);
        env::timeout(AGAIN, wanted.other_than(Some(number))).await.ok();
    }
    // The handle of the group holds the node, which holds the handle.
    node.streams().set(Standing::None);
}

/// Runs the [`Retention`] duty until the group stops, and returns why it stopped.
async fn trim(node: &Arc<Node>, group: &Group<RealStore>) -> String {
    Runner::new(node, Retention::default()).in_group(group).run().await;
    group.status().stopped.clone().unwrap_or_else(|| "the node is stopping".to_owned())
}
