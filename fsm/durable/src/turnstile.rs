//! Lets a reader wait for the lock of the state with a time limit, which the standard lock does not offer.
//!
//! Invariant: a writer holds or awaits that lock only while the turnstile is closed.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[derive(Default)]
struct Queue {
    is_closed: bool,
    /// The readers that wait for it to open. They pass before it closes again, so that writers cannot starve them.
    readers: usize,
}

#[derive(Default)]
pub(crate) struct Turnstile {
    queue: Mutex<Queue>,
    changed: Condvar,
}

/// Keeps a turnstile closed.
pub(crate) struct Closed<'a>(&'a Turnstile);

impl Turnstile {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.queue().is_closed
    }

    pub(crate) fn close(&self) -> Closed<'_> {
        let waited = self.changed.wait_while(self.queue(), |it| it.is_closed || it.readers > 0);
        waited.unwrap_or_else(PoisonError::into_inner).is_closed = true;
        Closed(self)
    }

    /// Calls `lock` while the turnstile is open, or returns `None` if it stays closed for too long.
    pub(crate) fn pass<T>(&self, within: Duration, lock: impl FnOnce() -> T) -> Option<T> {
        let mut queue = self.queue();
        if queue.is_closed {
            queue.readers += 1;
            let waited = self.changed.wait_timeout_while(queue, within, |it| it.is_closed);
            queue = waited.unwrap_or_else(PoisonError::into_inner).0;
            queue.readers -= 1;
            if queue.readers == 0 {
                self.changed.notify_all();
            }
        }
        (!queue.is_closed).then(lock)
    }
}

impl Drop for Closed<'_> {
    fn drop(&mut self) {
        self.0.queue().is_closed = false;
        self.0.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gives_up_and_delays_no_later_writer() {
        let turnstile = Turnstile::default();
        let closed = turnstile.close();
        assert_eq!(turnstile.pass(Duration::ZERO, || ()), None);
        drop(closed);
        drop(turnstile.close());
        assert_eq!(turnstile.pass(Duration::ZERO, || ()), Some(()));
    }

    #[test]
    fn a_waiting_reader_passes_before_the_next_writer() {
        let turnstile = Turnstile::default();
        let closed = turnstile.close();
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| turnstile.pass(Duration::MAX, || ()));
            while turnstile.queue().readers == 0 {
                std::thread::yield_now();
            }
            drop(closed);
            let _closed_again = turnstile.close();
            assert_eq!(reader.join().unwrap(), Some(()));
        });
    }
}
