//! Cancels the work that reads a state on other threads, such as an export.
//!
//! Invariant: Holdfast waits for such work only for a bounded time, because it runs the user's code.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often a thread that waits for work checks whether that is cancelled.
const CANCEL_POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Shared {
    /// The number of cancellations so far.
    epoch: AtomicU64,
    held: Mutex<usize>,
    released: Condvar,
}

impl Shared {
    fn held(&self) -> MutexGuard<'_, usize> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The leases on one state.
#[derive(Clone, Default)]
pub(crate) struct Leases(Arc<Shared>);

impl Leases {
    pub(crate) fn take(&self) -> Lease {
        *self.0.held() += 1;
        Lease {
            shared: Arc::clone(&self.0),
            epoch: self.0.epoch.load(SeqCst),
            is_held: true.into(),
        }
    }

    /// Cancels every lease that has been taken.
    pub(crate) fn cancel(&self) {
        self.0.epoch.fetch_add(1, SeqCst);
    }

    /// Returns true once no lease is held, or false after this long.
    pub(crate) fn are_released(&self, within: Duration) -> bool {
        let waited = self.0.released.wait_timeout_while(self.0.held(), within, |held| *held > 0);
        *waited.unwrap_or_else(PoisonError::into_inner).0 == 0
    }
}

/// Tells work whether it is cancelled. It is held for as long as that work may use the state's files.
pub(crate) struct Lease {
    shared: Arc<Shared>,
    epoch: u64,
    is_held: AtomicBool,
}

/// The kind is the one with which a backup reports a state that cannot be read now.
pub(crate) fn cancelled() -> io::Error {
    io::Error::new(io::ErrorKind::WouldBlock, "it was cancelled, because the database is closing")
}

impl Lease {
    pub(crate) fn is_cancelled(&self) -> bool {
        self.shared.epoch.load(SeqCst) != self.epoch
    }

    pub(crate) fn check(&self) -> io::Result<()> {
        if self.is_cancelled() { Err(cancelled()) } else { Ok(()) }
    }

    /// Call it once the work has dropped its reader. The rest of it can still be cancelled.
    pub(crate) fn release(&self) {
        if self.is_held.swap(false, SeqCst) {
            *self.shared.held() -= 1;
            self.shared.released.notify_all();
        }
    }

    /// Runs work on another thread, and waits until it has ended or the lease is cancelled. A panic is passed on.
    pub(crate) fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let shared = Arc::clone(&self.shared);
        let epoch = self.epoch;
        let (sender, result) = mpsc::channel();
        std::thread::Builder::new().name("holdfast-export".into()).spawn(move || {
            // After a cancellation, nobody receives the result.
            drop(sender.send(catch_unwind(AssertUnwindSafe(|| work(&self)))));
        })?;
        loop {
            match result.recv_timeout(CANCEL_POLL) {
                Ok(result) => return result.unwrap_or_else(|payload| resume_unwind(payload)),
                Err(RecvTimeoutError::Timeout) if shared.epoch.load(SeqCst) == epoch => {}
                Err(_) => return Err(cancelled()),
            }
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelled_work_is_not_waited_for_and_holds_its_lease_until_it_ends() {
        let leases = Leases::default();
        let (release, released) = mpsc::channel::<()>();
        let inside = leases.clone();
        let hung = leases.take().run(move |_| {
            inside.cancel();
            Ok(released.recv().is_ok())
        });
        assert_eq!(hung.unwrap_err().kind(), io::ErrorKind::WouldBlock);
        assert!(!leases.are_released(Duration::ZERO));
        drop(release);
        assert!(leases.are_released(Duration::MAX));
        assert_eq!(leases.take().run(|_| Ok(7)).unwrap(), 7);
    }
}
