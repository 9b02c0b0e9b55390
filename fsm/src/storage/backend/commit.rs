//! The progress of a durable commit, in which redb may write half of its cache in a single call.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};

/// The durable commits of one file.
#[derive(Debug, Default)]
pub(crate) struct Commit {
    state: Mutex<State>,
    advanced: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The thread that is committing, if any.
    thread: Option<ThreadId>,
    /// The bytes that [`Commit::wait_for_progress`] still waits for. Zero unless a commit is in progress.
    awaited: usize,
}

/// Ends the commit, even after a panic.
struct Running<'a>(&'a Commit);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        *self.0.lock() = State::default();
        self.0.advanced.notify_one();
    }
}

impl Commit {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a commit on this thread.
    pub(crate) fn run<T>(&self, commit: impl FnOnce() -> T) -> T {
        self.lock().thread = Some(thread::current().id());
        let _running = Running(self);
        commit()
    }

    /// Counts a write, and returns true if the committing thread made it. Readers also write the pages that they evict.
    pub(super) fn count(&self, bytes: usize) -> bool {
        let mut state = self.lock();
        if (1..=bytes).contains(&state.awaited) {
            self.advanced.notify_one();
        }
        state.awaited = state.awaited.saturating_sub(bytes);
        state.thread.is_some_and(|id| id == thread::current().id())
    }

    /// Waits until the commit in progress, if any, has ended or has written this many more bytes. Only the thread that
    /// applies entries may call it.
    pub(crate) fn wait_for_progress(&self, bytes: usize) {
        let mut state = self.lock();
        if state.thread.is_some() {
            state.awaited = bytes;
            drop(self.advanced.wait_while(state, |state| state.awaited > 0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiter_wakes_after_enough_bytes_or_at_commit_end() {
        let commit = Commit::default();
        commit.wait_for_progress(100);
        thread::scope(|scope| {
            let waiter = || {
                let waiter = scope.spawn(|| commit.wait_for_progress(100));
                while commit.lock().awaited == 0 {
                    assert!(!waiter.is_finished(), "it did not wait");
                    thread::yield_now();
                }
                waiter
            };
            let last = commit.run(|| {
                let first = waiter();
                assert!(commit.count(99) && !first.is_finished());
                assert!(commit.count(1));
                first.join().unwrap();
                waiter()
            });
            last.join().unwrap();
        });
        assert!(!commit.count(1));
    }
}
