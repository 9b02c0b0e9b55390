//! Batches the wake-ups between the threads that serve clients and the Raft thread.
//!
//! A batched wake-up needs its runtime to keep running. An embedder may block its own, so only threads that opt in batch.

use crate::{Runtime, simulation};
use std::cell::Cell;
use std::pin::pin;
use std::task::{Context, Waker};

thread_local! {
    static IS_ENABLED: Cell<bool> = const { Cell::new(false) };
}

/// Enables batching on this thread. It must belong to a runtime whose tasks never block on a call.
pub fn enable() {
    IS_ENABLED.set(true);
}

/// The runtime of this thread, if it batches. A simulation always does.
#[must_use]
pub fn runtime() -> Option<Runtime> {
    (IS_ENABLED.get() || simulation().is_some()).then(Runtime::current)
}

/// Wakes `waker` once this thread has run the tasks that are ready, or at once if it does not batch. That also happens if
/// the calling task is dropped.
pub fn wake_after_round(waker: Waker) {
    if let Some(simulation) = simulation() {
        simulation.spawn(Box::pin(async { waker.wake() }));
    } else if !IS_ENABLED.get()
        || pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker)).is_ready()
    {
        waker.wake();
    }
}
