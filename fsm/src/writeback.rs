//! The handle with which another thread writes a checkpoint.

use crate::store::Store;
use std::sync::{Arc, Weak};

/// A store's pending checkpoint. Call [`Writeback::step`] until it returns false, on a thread that may block.
#[derive(Clone, Debug)]
pub struct Writeback(Weak<Store>);

impl Writeback {
    pub(crate) fn of(store: &Arc<Store>) -> Self {
        Self(Arc::downgrade(store))
    }

    /// Writes a part of the checkpoint or syncs it, and returns true if there may be more. The store reports any
    /// failure on its next use.
    #[must_use]
    pub fn step(&self) -> bool {
        self.0.upgrade().is_some_and(|store| store.step().unwrap_or(false))
    }

    /// True if the store's memory or disk is filling up. Otherwise the next step can wait, for example to leave the disk to the
    /// log.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        self.0.upgrade().is_some_and(|store| {
            let backlog = store.backlog();
            store.limits().is_urgent(backlog.active, backlog.frozen) || store.pacer.is_urgent()
        })
    }

    /// Runs all remaining steps.
    pub fn finish(self) {
        while self.step() {}
    }
}
