//! Which groups a node runs beside group 0.

use super::handle::Handle;
use super::{GroupError, GroupStatus};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long the end of a node waits for its groups: they hand leadership over and write their ends down.
const END_WITHIN: Duration = Duration::from_secs(5);

/// The groups of a node, by number; without a handle while they are being opened.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    open: watch::Sender<BTreeMap<u64, Option<Handle>>>,
    stopping: watch::Sender<bool>,
}

impl Groups {
    /// Takes the number of a group that is to run.
    pub(super) fn enter(&self, group: u64) -> Result<(), GroupError> {
        if *self.stopping.borrow() {
            return Err(GroupError::Stopping(group));
        }
        let is_free = |open: &mut BTreeMap<_, _>| {
            let free = !open.contains_key(&group);
            open.entry(group).or_insert(None);
            free
        };
        if self.open.send_if_modified(is_free) { Ok(()) } else { Err(GroupError::Open(group)) }
    }

    /// Registers a group that has started.
    pub(super) fn runs(&self, group: u64, handle: Handle) {
        self.open.send_modify(|open| drop(open.insert(group, Some(handle))));
    }

    /// The handle of a group, if it is running.
    pub(super) fn handle(&self, group: u64) -> Option<Handle> {
        self.open.borrow().get(&group)?.clone()
    }

    pub(super) fn leave(&self, group: u64) {
        self.open.send_modify(|open| drop(open.remove(&group)));
    }

    /// Waits until the group does not run.
    pub(super) async fn without(&self, group: u64) {
        // The sender lives in `self`.
        self.open.subscribe().wait_for(|open| !open.contains_key(&group)).await.ok();
    }

    /// True once the node stops.
    pub(super) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    /// What each group last said of itself.
    pub(crate) fn statuses(&self) -> Vec<Arc<GroupStatus>> {
        let open = self.open.borrow();
        open.values().flatten().map(|handle| Arc::clone(&handle.status.borrow())).collect()
    }

    /// Asks all of them to stop.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Waits until all of them have, but not for ever: what they did not write down they find at the next start.
    pub(crate) async fn ended(&self) {
        let mut open = self.open.subscribe();
        if tokio::time::timeout(END_WITHIN, open.wait_for(BTreeMap::is_empty)).await.is_err() {
            tracing::warn!(
                "a group did not stop within {END_WITHIN:?}; its next start takes longer"
            );
        }
    }
}
