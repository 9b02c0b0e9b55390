//! What the node publishes of itself: written by the core loop, read by anybody at any time
//! without entering it.

use super::preferred::Preferred;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{MemberId, Micros};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

/// The node's lifecycle phase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Opening its files.
    Starting,
    /// The node is empty and waits to bootstrap or join a cluster. The text names the peers it is
    /// waiting for.
    Waiting(String),
    /// The replica runs.
    Running,
    /// The node is shutting down gracefully.
    Stopping,
    /// The replica stopped; the text is the reason with its remedy.
    Stopped(String),
}

/// The node's last published status.
#[derive(Clone, Debug)]
pub struct Published {
    /// Its lifecycle phase.
    pub phase: Phase,
    /// The replica, once it runs.
    pub replica: Option<ReplicaStatus>,
    /// True once the replica has been ready since this start. It has then applied everything it
    /// ever acknowledged, so the restart cannot take a reader back in time. From then on it serves
    /// local reads even without a quorum.
    pub caught_up: bool,
    /// Since when it leads, if it does.
    pub(crate) leads_since: Option<Micros>,
}

impl Published {
    /// True if local reads may be served.
    #[must_use]
    pub fn serves_reads(&self) -> bool {
        self.caught_up && self.phase == Phase::Running
    }

    /// Returns the full-disk alarm with its remedy, or `None` if there is space. The alarm clears
    /// automatically.
    #[must_use]
    pub fn disk_full(&self) -> Option<String> {
        let why = self.replica.as_ref()?.no_space.as_ref()?;
        Some(format!(
            "the disk is full: {why}; free some space or raise the limit, and the node \
             resumes automatically"
        ))
    }

    /// `None` if the node may serve, else why not.
    #[must_use]
    pub fn not_ready(&self) -> Option<String> {
        match (&self.phase, &self.replica) {
            // A replica runs for a moment before it first says how it stands.
            (Phase::Starting, _) | (Phase::Running, None) => {
                Some("the node is opening its files".to_owned())
            }
            (Phase::Waiting(why), _) => Some(why.clone()),
            (Phase::Stopping, _) => Some("the node is stopping".to_owned()),
            (Phase::Stopped(why), _) => Some(format!("the replica stopped: {why}")),
            // The replica itself names whom it waits for.
            (Phase::Running, Some(replica)) => replica.not_ready.clone(),
        }
    }
}

/// The cell that holds it.
#[derive(Debug)]
pub(crate) struct State {
    published: RwLock<Arc<Published>>,
    /// Why nobody knows whether the state held here is right, if that is so.
    dispute: RwLock<Option<String>>,
    /// For the core loop, which needs it when it stops and reads no store.
    preferred: RwLock<Preferred>,
    /// Whose removal is not committed yet. Written before the configuration without them is published.
    leaving: RwLock<BTreeMap<MemberId, String>>,
}

impl State {
    pub(crate) fn new() -> Self {
        let first = Published {
            phase: Phase::Starting,
            replica: None,
            caught_up: false,
            leads_since: None,
        };
        Self {
            published: RwLock::new(Arc::new(first)),
            dispute: RwLock::default(),
            preferred: RwLock::default(),
            leaving: RwLock::default(),
        }
    }

    pub(crate) fn get(&self) -> Arc<Published> {
        Arc::clone(&self.published.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Published)) {
        let mut next = (*self.get()).clone();
        change(&mut next);
        *self.published.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(next);
    }

    pub(super) fn preferred(&self) -> Preferred {
        self.preferred.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set_preferred(&self, preferred: Preferred) {
        *self.preferred.write().unwrap_or_else(PoisonError::into_inner) = preferred;
    }

    pub(super) fn leaving(&self) -> BTreeMap<MemberId, String> {
        self.leaving.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set_leaving(&self, leaving: BTreeMap<MemberId, String>) {
        *self.leaving.write().unwrap_or_else(PoisonError::into_inner) = leaving;
    }

    pub(super) fn dispute(&self) -> Option<String> {
        self.dispute.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set_dispute(&self, why: Option<String>) {
        *self.dispute.write().unwrap_or_else(PoisonError::into_inner) = why;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_not_ready_before_its_replica_has_said_so() {
        let state = State::new();
        state.update(|published| published.phase = Phase::Running);
        assert_eq!(state.get().not_ready().as_deref(), Some("the node is opening its files"));
    }
}
