//! The additional groups that run on a host.

mod status;

pub use status::{GroupError, GroupStatus};

use crate::handle::Handle;
use crate::handle::inbox::Input;
use holdfast_env as env;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a stopping host waits for its groups to hand over and close their storage.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The groups by number. A group has no handle while it is being opened.
#[derive(Default)]
pub struct Groups {
    open: watch::Sender<BTreeMap<u64, Option<Handle>>>,
    stopping: watch::Sender<bool>,
}

impl Groups {
    /// Reserves the number of a group.
    pub(crate) fn reserve(&self, group: u64) -> Result<(), GroupError> {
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
    pub(crate) fn register(&self, group: u64, handle: &Handle) {
        self.open.send_modify(|open| drop(open.insert(group, Some(handle.clone()))));
        // `stop` sets its flag before it reads the handles, so one of the two sees the other.
        if *self.stopping.borrow() {
            handle.send(Input::Stop);
        }
    }

    /// The handle of a group, if it is running.
    pub(crate) fn handle(&self, group: u64) -> Option<Handle> {
        self.open.borrow().get(&group)?.clone()
    }

    pub(crate) fn release(&self, group: u64) {
        self.open.send_modify(|open| drop(open.remove(&group)));
    }

    /// Waits until the group is not running.
    pub(crate) async fn wait_until_stopped(&self, group: u64) {
        // The sender lives in `self`.
        self.open.subscribe().wait_for(|open| !open.contains_key(&group)).await.ok();
    }

    /// Becomes true when the host stops.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    /// The groups that are running or being opened.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.open.borrow().keys().copied().collect()
    }

    /// The latest status of each group.
    #[must_use]
    pub fn statuses(&self) -> Vec<Arc<GroupStatus>> {
        let open = self.open.borrow();
        let running = open.iter().filter_map(|(group, handle)| Some((*group, handle.as_ref()?)));
        running.map(|(group, handle)| Arc::new(GroupStatus::of(group, handle))).collect()
    }

    /// The handle of each running group, by its number.
    #[must_use]
    pub fn handles(&self) -> BTreeMap<u64, Handle> {
        let open = self.open.borrow();
        open.iter().filter_map(|(group, handle)| Some((*group, handle.clone()?))).collect()
    }

    /// Asks all groups to stop.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
        for handle in self.open.borrow().values().flatten() {
            handle.send(Input::Stop);
        }
    }

    /// Waits until every group that has started has closed its storage.
    pub(crate) async fn closed(&self) {
        // The sender lives in `self`.
        self.open.subscribe().wait_for(|open| open.values().all(Option::is_none)).await.ok();
    }

    /// Waits a limited time for all groups to stop. A group that takes longer replays more at its next start.
    pub async fn ended(&self) {
        let mut open = self.open.subscribe();
        if env::timeout(STOP_TIMEOUT, open.wait_for(BTreeMap::is_empty)).await.is_err() {
            tracing::warn!(
                "a group did not stop within {STOP_TIMEOUT:?}; its next start takes longer"
            );
        }
    }
}
