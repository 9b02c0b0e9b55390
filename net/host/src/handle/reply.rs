//! Delivers the outcome of a call to its caller.

use super::milestones::StageTimes;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::sync::Notify;

/// Collects the outcomes for one caller, each with its call number. The caller is a single call or a whole connection.
#[derive(Debug, Default)]
pub struct Outbox {
    outcomes: Mutex<Vec<(u64, Outcome)>>,
    arrived: Notify,
    is_timeout_counted: AtomicBool,
}

impl Outbox {
    /// Adds an outcome. Returns true if the outbox was empty, so the caller must be woken.
    fn put(&self, call: u64, outcome: Outcome) -> bool {
        let mut outcomes = self.lock();
        outcomes.push((call, outcome));
        outcomes.len() == 1
    }

    /// True only once. Both a single call and the loop can see its timeout, and the first one counts it.
    pub(super) fn claim_timeout(&self) -> bool {
        !self.is_timeout_counted.swap(true, Ordering::Relaxed)
    }

    /// Wakes the task that waits for outcomes.
    pub fn wake(&self) {
        self.arrived.notify_one();
    }

    /// Adds an outcome that does not come from the replica, and wakes the caller.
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

/// Ensures that a call gets an outcome, even if it is dropped.
///
/// Invariant: a call that is dropped before the replica takes it, for example with the inbox, is
/// reported as not committed. A call that is dropped later has an unknown outcome.
#[derive(Debug)]
pub(crate) struct Reply {
    /// `None` once the outcome is delivered.
    outbox: Option<Arc<Outbox>>,
    number: u64,
    taken: bool,
    /// Receives the times of the write's stages, if the caller wants them.
    steps: Option<Arc<OnceLock<StageTimes>>>,
}

impl Reply {
    /// Creates the reply to the call with this number.
    pub(crate) fn to(
        outbox: &Arc<Outbox>,
        number: u64,
        steps: Option<Arc<OnceLock<StageTimes>>>,
    ) -> Self {
        Self { outbox: Some(Arc::clone(outbox)), number, taken: false, steps }
    }

    /// See [`Outbox::claim_timeout`].
    pub(crate) fn claim_timeout(&self) -> bool {
        self.outbox.as_ref().is_some_and(|outbox| outbox.claim_timeout())
    }

    pub(crate) fn note(&self, times: StageTimes) {
        if let Some(steps) = &self.steps {
            steps.get_or_init(|| times);
        }
    }

    /// Rejects the call. Returns false if the caller has left.
    pub(crate) fn reject(self, why: Refusal) -> bool {
        let mut to_wake = Vec::new();
        let is_waiting = self.respond(Outcome::NotCommitted(why), &mut to_wake);
        to_wake.iter().for_each(|outbox| outbox.wake());
        is_waiting
    }

    /// Marks the call as taken by the replica. Dropping it now reports an unknown outcome.
    pub(crate) fn taken(mut self) -> Self {
        self.taken = true;
        self
    }

    /// Delivers the outcome. Returns false if the caller has left. The outbox is added to `to_wake` instead of being
    /// woken, so that no caller runs before the whole step has its outcomes.
    pub(crate) fn respond(mut self, outcome: Outcome, to_wake: &mut Vec<Arc<Outbox>>) -> bool {
        let Some(outbox) = self.outbox.take().filter(|it| Arc::strong_count(it) > 1) else {
            return false;
        };
        if outbox.put(self.number, outcome) {
            to_wake.push(outbox);
        }
        true
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        let Some(outbox) = &self.outbox else { return };
        let outcome = if self.taken { Outcome::Unknown } else { Outcome::NotCommitted };
        outbox.send(self.number, outcome(Refusal::Stopping));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOT_COMMITTED: Outcome = Outcome::NotCommitted(Refusal::Stopping);
    const UNKNOWN: Outcome = Outcome::Unknown(Refusal::Stopping);

    #[tokio::test]
    async fn a_connection_is_woken_once_and_finds_every_outcome() {
        let outbox = Arc::new(Outbox::default());
        let reply = |call| Reply::to(&outbox, call, None);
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
