//! Proposes owners and targets for partitions, so that a drain can [wait for them](holdfast_controller::passes).

use super::Node;
use crate::traces;
use bytes::Bytes;
use holdfast_consensus::Term;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_controller::passes::{Mark, Passes};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

/// A running pass. It ends when it is dropped.
pub struct Pass {
    node: Arc<Node>,
    started: Mark,
    term: Term,
    /// The number of its proposals whose outcome is not known.
    in_doubt: AtomicUsize,
}

impl Pass {
    /// Call it before reading the goals. `term` is that of an entry that this node has applied.
    pub fn start(node: &Arc<Node>, term: Term) -> Self {
        let started = node.passes().start();
        Self { node: Arc::clone(node), started, term, in_doubt: AtomicUsize::new(0) }
    }

    /// Proposes a command that every member supports. It is rejected unless this node leads the term of the pass.
    pub async fn propose(&self, command: Bytes, within: Duration) -> Outcome {
        let traced = traces::call(&Call::Propose { command: command.clone() });
        let steps = traced.as_ref().map(traces::CallSpan::steps);
        self.in_doubt.fetch_add(1, Ordering::Relaxed);
        let outcome = self.node.host.primary.propose_in(self.term, command, within, steps).await;
        if !matches!(outcome, Outcome::Unknown(_)) {
            self.in_doubt.fetch_sub(1, Ordering::Relaxed);
        }
        if let Some(traced) = traced {
            traced.end(&outcome);
        }
        outcome
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        self.node.passes().end(self.started, *self.in_doubt.get_mut() > 0);
    }
}

impl Node {
    #[doc(hidden)]
    pub fn passes(&self) -> MutexGuard<'_, Passes> {
        self.passes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
