//! How old the state of this replica may be.
//!
//! The age counts from the beginning of the last barrier that was passed, never from the receipt of an append: what
//! a leader sent may have lain in a buffer for minutes before it was read. A node that serves nothing but local
//! reads would pass no barrier, so it passes one for all of them now and then, while they come.

use super::Node;
use holdfast_consensus::message::Outcome;
use holdfast_host::clock::{Latest, Moment};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// What the age is told by.
#[derive(Debug, Default)]
pub(crate) struct Currency {
    /// When the last barrier that was passed began.
    proved: Latest,
    /// A local read has come since the last look.
    wanted: AtomicBool,
}

impl Node {
    /// For a local read that is made after this call: the state holds all that was committed this long ago. `None`
    /// if this process has passed no barrier yet.
    #[doc(hidden)]
    pub fn age_for_local_read(&self) -> Option<Duration> {
        let Currency { proved, wanted } = &self.currency;
        // Readers on all cores share the line of the cache as long as none of them writes it.
        if !wanted.load(Ordering::Relaxed) {
            wanted.store(true, Ordering::Relaxed);
        }
        proved.get().map(|at| Moment::now().since(at))
    }

    /// True if a local read has come since the last call.
    pub(crate) fn take_local_reads(&self) -> bool {
        self.currency.wanted.swap(false, Ordering::Relaxed)
    }

    /// The time since the last successful barrier started; `None` if this process has passed none.
    #[doc(hidden)]
    pub fn age(&self) -> Option<Duration> {
        self.currency.proved.get().map(|at| Moment::now().since(at))
    }

    /// A barrier that was asked for after `begun` has ended like this.
    #[doc(hidden)]
    pub fn note_barrier(&self, begun: Moment, outcome: &Outcome) {
        if matches!(outcome, Outcome::Ready { .. }) {
            self.currency.proved.note(begun);
        }
    }
}
