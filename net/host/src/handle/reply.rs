//! Delivers the outcome of a call to its caller.

use super::milestones::StageTimes;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::sync::{Notify, oneshot};

/// Collects the outcomes of one connection's calls, each with its call number.
#[derive(Debug, Default)]
pub struct Outbox {
    outcomes: Mutex<Vec<(u64, Outcome)>>,
    arrived: Notify,
}

impl Outbox {
    /// Adds an outcome. Returns true if the outbox was empty, so the connection must be woken.
    fn put(&self, call: u64, outcome: Outcome) -> bool {
        let mut outcomes = self.lock();
        outcomes.push((call, outcome));
        outcomes.len() == 1
    }

    /// Wakes the task that waits for outcomes.
    pub fn wake(&self) {
        self.arrived.notify_one();
    }

    /// Adds an outcome that does not come from the replica, and wakes the connection.
    pub fn send(&self, call: u64, outcome: Outcome) {
        if self.put(call, outcome) {
            self.wake();
        }
    }

    /// Takes all outcomes, first waiting for a wake-up if there are none. `spare` is cleared and
    /// reused as the next buffer.
    pub async fn take(&self, mut spare: Vec<(u64, Outcome)>) -> Vec<(u64, Outcome)> {
        spare.clear();
        if self.lock().is_empty() {
            self.arrived.notified().await;
        }
        std::mem::replace(&mut self.lock(), spare)
    }

    /// Moves all outcomes to `outcomes` without waiting, if that vector is empty.
    pub fn take_now(&self, outcomes: &mut Vec<(u64, Outcome)>) {
        if outcomes.is_empty() {
            std::mem::swap(&mut *self.lock(), outcomes);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(u64, Outcome)>> {
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The recipient of an outcome.
#[derive(Debug)]
enum Caller {
    One(oneshot::Sender<Outcome>),
    /// A connection with many calls in flight.
    Connection(Arc<Outbox>, u64),
}

/// Ensures that a call gets an outcome, even if it is dropped.
///
/// Invariant: a call that is dropped before the replica takes it, for example with the inbox, is
/// reported as not committed. A call that is dropped later has an unknown outcome.
#[derive(Debug)]
pub(crate) struct Reply {
    caller: Option<Caller>,
    taken: bool,
    /// Receives the times of the write's stages, if the caller wants them.
    steps: Option<Arc<OnceLock<StageTimes>>>,
    /// Shared with a caller that has its own timeout. The side that sets it counts the timeout.
    is_counted: Option<Arc<AtomicBool>>,
}

impl Reply {
    pub(crate) fn new(caller: oneshot::Sender<Outcome>) -> Self {
        Self::of(Caller::One(caller))
    }

    const fn of(caller: Caller) -> Self {
        Self { caller: Some(caller), taken: false, steps: None, is_counted: None }
    }

    pub(crate) fn sharing_timeout(mut self, is_counted: Option<Arc<AtomicBool>>) -> Self {
        self.is_counted = is_counted;
        self
    }

    /// True unless the caller has already counted the timeout of this call.
    pub(crate) fn claim_timeout(&self) -> bool {
        self.is_counted.as_ref().is_none_or(|it| !it.swap(true, Ordering::Relaxed))
    }

    /// Sets the cell that receives the times of the write's stages.
    pub(crate) fn with_stage_times(mut self, steps: Option<Arc<OnceLock<StageTimes>>>) -> Self {
        self.steps = steps;
        self
    }

    pub(crate) fn note(&self, times: StageTimes) {
        if let Some(steps) = &self.steps {
            steps.get_or_init(|| times);
        }
    }

    /// Creates the reply to a connection's call with this number.
    pub(crate) fn to(outbox: Arc<Outbox>, call: u64) -> Self {
        Self::of(Caller::Connection(outbox, call))
    }

    /// Rejects the call. Returns false if the caller has left.
    pub(crate) fn reject(mut self, why: Refusal) -> bool {
        self.send(Outcome::NotCommitted(why))
    }

    /// Marks the call as taken by the replica. Dropping it now reports an unknown outcome.
    pub(crate) fn taken(mut self) -> Self {
        self.taken = true;
        self
    }

    /// Delivers the outcome. Returns false if the caller has left. A connection is added to
    /// `to_wake` instead of being woken, so that a burst wakes it only once.
    pub(crate) fn respond(mut self, outcome: Outcome, to_wake: &mut Vec<Arc<Outbox>>) -> bool {
        match self.caller.take() {
            Some(Caller::Connection(outbox, call)) => {
                if outbox.put(call, outcome) {
                    to_wake.push(outbox);
                }
                true
            }
            Some(Caller::One(caller)) => caller.send(outcome).is_ok(),
            None => false,
        }
    }

    fn send(&mut self, outcome: Outcome) -> bool {
        match self.caller.take() {
            Some(Caller::Connection(outbox, call)) => {
                outbox.send(call, outcome);
                true
            }
            Some(Caller::One(caller)) => caller.send(outcome).is_ok(),
            None => false,
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        // It does not matter if the caller has left.
        self.send(match self.taken {
            true => Outcome::Unknown(Refusal::Stopping),
            false => Outcome::NotCommitted(Refusal::Stopping),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOT_COMMITTED: Outcome = Outcome::NotCommitted(Refusal::Stopping);
    const UNKNOWN: Outcome = Outcome::Unknown(Refusal::Stopping);

    #[test]
    fn dropped_call_is_unknown_only_after_it_was_taken() {
        let (caller, mut outcome) = oneshot::channel();
        drop(Reply::new(caller));
        assert_eq!(outcome.try_recv(), Ok(NOT_COMMITTED));
        let (caller, mut outcome) = oneshot::channel();
        drop(Reply::new(caller).taken());
        assert_eq!(outcome.try_recv(), Ok(UNKNOWN), "the replica has taken it");
    }

    #[tokio::test]
    async fn a_connection_is_woken_once_and_finds_every_outcome() {
        let outbox = Arc::new(Outbox::default());
        let reply = |call| Reply::to(Arc::clone(&outbox), call);
        let mut to_wake = Vec::new();
        for call in [1, 2] {
            let outcome = Outcome::NotCommitted(Refusal::Busy);
            assert!(reply(call).taken().respond(outcome, &mut to_wake));
        }
        assert_eq!(to_wake.len(), 1);
        drop(reply(3));
        drop(reply(4).taken());
        let found = outbox.take(Vec::new()).await;
        let busy = Outcome::NotCommitted(Refusal::Busy);
        assert_eq!(found, [(1, busy.clone()), (2, busy), (3, NOT_COMMITTED), (4, UNKNOWN)]);
    }
}
