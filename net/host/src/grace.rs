//! Limits the time for which calls wait for an upgrade.
//!
//! A call that follows a rolling upgrade then usually sees the new version, and a slow trial still blocks no writes.

use crate::clock;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// It is shared by all calls.
const LENGTH: Duration = Duration::from_secs(1);

/// Holds the time since which the upgrade is due, and this member has caught up.
#[derive(Default)]
pub(crate) struct UpgradeGrace(Mutex<Option<Instant>>);

impl UpgradeGrace {
    fn since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has no effect if it has started already.
    pub(crate) fn start(&self) {
        self.since().get_or_insert_with(clock::instant);
    }

    pub(crate) fn reset(&self) {
        *self.since() = None;
    }

    pub(crate) fn is_over(&self) -> bool {
        self.since().is_some_and(|since| clock::since(since) >= LENGTH)
    }
}
