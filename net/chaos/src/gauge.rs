//! How the clients fared during each step, above all the longest time without an acknowledged write.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// What happened during a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Window {
    /// The longest time without an acknowledged write, through whatever node.
    pub(crate) gap: Duration,
    /// Acknowledged writes.
    pub(crate) writes: u64,
    /// Answered reads.
    pub(crate) reads: u64,
    /// Writes of which nobody knows what became of them.
    pub(crate) unknown: u64,
    /// Operations that were refused, by the code of the answer.
    pub(crate) refused: BTreeMap<String, u64>,
}

/// What a client speaks.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http,
    Binary,
    Etcd,
}

struct Inner {
    last: Instant,
    /// Over which no write was acknowledged since one was last demanded.
    owed: Vec<Protocol>,
    window: Window,
}

/// Measures one step after the other.
pub(crate) struct Gauge(Mutex<Inner>);

impl Default for Gauge {
    fn default() -> Self {
        Self(Mutex::new(Inner {
            last: Instant::now(),
            owed: Vec::new(),
            window: Window::default(),
        }))
    }
}

impl Gauge {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn wrote(&self, over: Protocol) {
        let mut inner = self.inner();
        inner.owed.retain(|owed| *owed != over);
        inner.window.writes += 1;
        inner.window.gap = inner.window.gap.max(inner.last.elapsed());
        inner.last = Instant::now();
    }

    pub(crate) fn read(&self) {
        self.inner().window.reads += 1;
    }

    pub(crate) fn unknown(&self) {
        self.inner().window.unknown += 1;
    }

    pub(crate) fn refused(&self, code: &str) {
        let mut inner = self.inner();
        *inner.window.refused.entry(code.to_owned()).or_default() += 1;
    }

    /// From now on each protocol owes an acknowledged write: clients that get nowhere prove nothing.
    pub(crate) fn demand_writes(&self, protocols: &[Protocol]) {
        self.inner().owed = protocols.to_vec();
    }

    /// A protocol that still owes it.
    pub(crate) fn owed(&self) -> Option<Protocol> {
        self.inner().owed.first().copied()
    }

    /// Ends a step and begins the next one.
    pub(crate) fn turn(&self) -> Window {
        let mut inner = self.inner();
        let mut window = std::mem::take(&mut inner.window);
        window.gap = window.gap.max(inner.last.elapsed());
        inner.last = Instant::now();
        window
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_without_a_write_is_one_gap() {
        let gauge = Gauge::default();
        gauge.refused("busy");
        gauge.refused("busy");
        let first = gauge.turn();
        assert!(first.gap > Duration::ZERO && first.writes == 0);
        assert_eq!(first.refused["busy"], 2);
        gauge.wrote(Protocol::Http);
        let second = gauge.turn();
        assert!(second.writes == 1 && second.refused.is_empty());
    }

    #[test]
    fn writes_over_one_protocol_do_not_hide_that_the_other_is_silent() {
        let gauge = Gauge::default();
        gauge.wrote(Protocol::Binary);
        gauge.demand_writes(&[Protocol::Http, Protocol::Binary]);
        gauge.wrote(Protocol::Http);
        assert_eq!(gauge.owed(), Some(Protocol::Binary));
        gauge.wrote(Protocol::Binary);
        assert_eq!(gauge.owed(), None);
    }
}
