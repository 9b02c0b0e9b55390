//! The streams of watchers that are up to date. A new revision wakes only those whose keys it has changed, and costs
//! nothing for the others. A Kubernetes API server has a stream for each kind of object, and nearly all are idle.
//!
//! Invariant: no revision after the one at which a stream fell asleep, through the last examined one, changed its keys.

use holdfast_fsm::mvcc::{EventPage, KeyRange, RangeIndex};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

#[derive(Clone, Default)]
pub(super) struct Sleepers(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    next_stream: u64,
    /// The keys of all watchers, by the ids of stream and watcher. They stay here while their stream is awake.
    watched: RangeIndex<(u64, i64)>,
    asleep: BTreeMap<u64, Arc<Signal>>,
    /// The last revision whose changes were compared with `watched`.
    examined: u64,
}

struct Signal {
    /// The revision at which the stream fell asleep. Once it is awake, the last revision that it can skip.
    through: AtomicU64,
    wake: Notify,
}

impl Signal {
    fn through(&self) -> u64 {
        self.through.load(Ordering::Acquire)
    }
}

impl State {
    /// Does nothing if the stream is awake.
    fn wake(&mut self, stream: u64) {
        if let Some(signal) = self.asleep.remove(&stream) {
            signal.through.fetch_max(self.examined, Ordering::AcqRel);
            signal.wake.notify_one();
        }
    }

    fn wake_all(&mut self) {
        while let Some((&stream, _)) = self.asleep.first_key_value() {
            self.wake(stream);
        }
    }
}

impl Sleepers {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add(&self) -> Sleeper {
        let mut state = self.lock();
        state.next_stream += 1;
        Sleeper { sleepers: self.clone(), stream: state.next_stream, keys: BTreeMap::new() }
    }

    /// The revision that the next page must include, or `None` once all through `head` are examined.
    pub(super) fn wanted(&self, head: u64) -> Option<u64> {
        let mut state = self.lock();
        if state.asleep.is_empty() || state.examined > head {
            state.examined = head;
        }
        (state.examined < head).then(|| state.examined + 1)
    }

    /// Wakes the streams whose keys the wanted page changes. Revisions after `head` are left for the next call, because
    /// the streams do not know them yet.
    pub(super) fn examine(&self, page: &EventPage, head: u64) {
        let mut state = self.lock();
        let through = page.through.min(head);
        let events = page.since(state.examined + 1).iter().take_while(|it| it.revision <= through);
        for (stream, _) in state.watched.matching(events.map(|event| &event.key[..])) {
            if state.asleep.get(&stream).is_some_and(|signal| signal.through() < through) {
                state.wake(stream);
            }
        }
        state.examined = through;
    }

    /// Continues after `head` without a page. Every stream is woken, and reads the changes itself.
    pub(super) fn restart(&self, head: u64) {
        let mut state = self.lock();
        state.wake_all();
        state.examined = head;
    }

    pub(super) fn wake_all(&self) {
        self.lock().wake_all();
    }
}

/// One stream, with the keys of its watchers.
pub struct Sleeper {
    sleepers: Sleepers,
    stream: u64,
    keys: BTreeMap<i64, KeyRange>,
}

impl Sleeper {
    /// Sets the keys of a watcher. `None` removes it.
    pub fn set(&mut self, watcher: i64, keys: Option<&KeyRange>) {
        let watched = &mut self.sleepers.lock().watched;
        if let Some(old) = self.keys.remove(&watcher) {
            watched.remove(&old, (self.stream, watcher));
        }
        if let Some(keys) = keys {
            watched.insert(keys.clone(), (self.stream, watcher));
            self.keys.insert(watcher, keys.clone());
        }
    }

    /// Starts to wait for a change after `revision`. Returns `None` if a later revision has already been examined.
    pub fn sleep(&mut self, revision: u64) -> Option<Sleep<'_>> {
        let mut state = self.sleepers.lock();
        if state.examined > revision {
            return None;
        }
        let signal = Arc::new(Signal { through: revision.into(), wake: Notify::new() });
        state.asleep.insert(self.stream, Arc::clone(&signal));
        Some(Sleep { sleeper: self, signal })
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        // The lock is taken for each watcher, so that a large stream does not hold up the others.
        while let Some((&watcher, _)) = self.keys.first_key_value() {
            self.set(watcher, None);
        }
    }
}

/// The wait of a stream for a change of its keys.
pub struct Sleep<'a> {
    sleeper: &'a Sleeper,
    signal: Arc<Signal>,
}

impl Sleep<'_> {
    /// Completes when there is a revision to read, or when the node stops.
    pub async fn woken(&self) {
        self.signal.wake.notified().await;
    }

    /// Returns the last revision that the stream can skip.
    pub fn end(self) -> u64 {
        let signal = Arc::clone(&self.signal);
        drop(self);
        signal.through()
    }
}

impl Drop for Sleep<'_> {
    fn drop(&mut self) {
        self.sleeper.sleepers.lock().wake(self.sleeper.stream);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use holdfast_fsm::mvcc::Event;

    fn page(from: u64, through: u64, changes: &[(u64, &'static str)]) -> EventPage {
        let event = |&(revision, key): &(u64, &'static str)| {
            Arc::new(Event { revision, key: key.into(), current: None, previous: None })
        };
        EventPage { from, through, events: changes.iter().map(event).collect() }
    }

    fn stream(sleepers: &Sleepers, prefixes: &[&'static str]) -> Sleeper {
        let mut sleeper = sleepers.add();
        for (id, prefix) in (0..).zip(prefixes) {
            sleeper.set(id, Some(&KeyRange::prefix(*prefix)));
        }
        sleeper
    }

    fn outcome(sleep: Sleep<'_>) -> (bool, u64) {
        (sleep.woken().now_or_never().is_some(), sleep.end())
    }

    #[test]
    fn only_a_stream_that_cannot_skip_a_page_is_woken() {
        let sleepers = Sleepers::default();
        sleepers.restart(5);
        let mut streams = [(&["a", "c"][..], 5), (&["b/"], 5), (&["d"], 9), (&["e"], 5), (&[], 5)]
            .map(|(prefixes, revision)| (stream(&sleepers, prefixes), revision));
        let sleeps = streams.each_mut().map(|(it, revision)| it.sleep(*revision).unwrap());
        assert_eq!(sleepers.wanted(10), Some(6));
        sleepers.examine(&page(4, 9, &[(5, "a"), (8, "d"), (8, "b/1")]), 10);
        assert_eq!(sleepers.wanted(10), Some(10));
        sleepers.examine(&page(10, 11, &[(10, "e"), (11, "a")]), 10);
        assert_eq!(sleepers.wanted(10), None);
        let expected = [(false, 10), (true, 5), (false, 10), (true, 9), (false, 10)];
        assert_eq!(sleeps.map(outcome), expected);
    }

    #[test]
    fn no_stream_skips_a_revision_that_was_not_examined_while_it_slept() {
        let sleepers = Sleepers::default();
        let mut sleeper = stream(&sleepers, &["a"]);
        assert_eq!(sleepers.wanted(7), None);
        assert!(sleeper.sleep(6).is_none());
        let sleep = sleeper.sleep(7).unwrap();
        sleepers.restart(9);
        assert_eq!(outcome(sleep), (true, 7));
    }

    #[test]
    fn a_closed_stream_leaves_nothing() {
        let sleepers = Sleepers::default();
        drop(stream(&sleepers, &["a", "a", ""]).sleep(0));
        let state = sleepers.lock();
        assert!(state.asleep.is_empty());
        assert_eq!(state.watched.matching([&b"a"[..]].into_iter()), []);
    }
}
