//! The streams of watchers that are up to date. A new revision wakes only those whose keys it has changed. A
//! Kubernetes API server has a stream for each kind of object, and nearly all are idle.
//!
//! Invariant: no revision from the one after which a sleeper was added through [`Sleeper::through`] changed its keys.

use holdfast_fsm::mvcc::{EventPage, KeyRange};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// A stream that waits for a change of its keys.
pub struct Sleeper {
    keys: Option<KeyRange>,
    through: AtomicU64,
    wake: Notify,
}

impl Sleeper {
    /// Completes when there is a revision to look at, or when the node stops.
    pub async fn woken(&self) {
        self.wake.notified().await;
    }

    /// The last revision that the stream can skip.
    pub fn through(&self) -> u64 {
        self.through.load(Ordering::Acquire)
    }

    /// Skips a page unless it has a change of the keys. `changed` has the sorted keys of its events.
    fn skip(&self, page: &EventPage, changed: &[&[u8]]) {
        let is_changed = |keys: &KeyRange| {
            let first = changed.partition_point(|key| **key < *keys.start);
            changed.get(first).is_some_and(|key| keys.contains(key))
        };
        if page.from <= self.through() + 1 && !self.keys.as_ref().is_some_and(is_changed) {
            self.through.fetch_max(page.through, Ordering::AcqRel);
        }
    }
}

#[derive(Default)]
pub(super) struct Sleepers(Mutex<Vec<Arc<Sleeper>>>);

impl Sleepers {
    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Sleeper>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add(&self, keys: Option<KeyRange>, revision: u64) -> Arc<Sleeper> {
        let sleeper = Arc::new(Sleeper { keys, through: revision.into(), wake: Notify::new() });
        let mut all = self.lock();
        // A stream that stops waiting only drops its reference.
        if all.len() == all.capacity() {
            all.retain(|it| Arc::strong_count(it) > 1);
            let waiting = all.len();
            all.reserve(waiting);
        }
        all.push(Arc::clone(&sleeper));
        sleeper
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Skips a page where possible, and wakes the sleepers that have not reached `revision` afterwards.
    pub(super) fn advance(&self, page: Option<&EventPage>, revision: u64) {
        let events = page.iter().flat_map(|page| &page.events);
        let mut changed: Vec<_> = events.map(|event| &event.key[..]).collect();
        changed.sort_unstable();
        self.lock().retain(|sleeper| {
            page.inspect(|page| sleeper.skip(page, &changed));
            let sleeps = sleeper.through() >= revision;
            if !sleeps {
                sleeper.wake.notify_one();
            }
            sleeps
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use holdfast_fsm::mvcc::Event;

    #[test]
    fn only_a_sleeper_that_cannot_skip_a_page_is_woken() {
        let event = |key: &'static str| {
            Arc::new(Event { revision: 8, key: key.into(), current: None, previous: None })
        };
        let page = EventPage { from: 6, through: 9, events: vec![event("d"), event("b/1")] };
        let sleepers = Sleepers::default();
        let add =
            |prefix: &'static str, revision| sleepers.add(Some(KeyRange::prefix(prefix)), revision);
        let all = [
            add("a", 5),
            add("b/", 5),
            add("c", 5),
            add("c", 4),
            add("d", 9),
            sleepers.add(None, 5),
        ];
        sleepers.advance(Some(&page), 9);
        let seen = all.each_ref().map(|it| (it.woken().now_or_never().is_some(), it.through()));
        assert_eq!(seen, [(false, 9), (true, 5), (false, 9), (true, 4), (false, 9), (false, 9)]);
        sleepers.advance(None, 10);
        assert!(sleepers.is_empty() && all[0].woken().now_or_never().is_some());
    }
}
