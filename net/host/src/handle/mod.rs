//! Sends calls to the event loop of a group, whatever its state machine is.

pub(crate) mod inbox;
pub(crate) mod membership;
pub(crate) mod milestones;
pub(crate) mod reply;
pub(crate) mod state;

use crate::clock;
use crate::metrics::Metrics;
use holdfast_consensus::Micros;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_env as env;
use inbox::{Input, Sender};
use milestones::Steps;
use reply::{Outbox, Reply};
use state::State;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// Bytes of batched calls that may be unanswered. Beyond it, batches wait.
const BATCH_BYTES: usize = 32 << 20;
/// What a call is charged in addition to its command.
const CALL_OVERHEAD: usize = 256;
/// How long a caller waits after its deadline. The replica normally responds at the deadline.
const GRACE: Duration = Duration::from_millis(1500);

/// A call on its way to the replica.
pub(crate) struct ClientCall {
    pub(crate) call: Call,
    pub(crate) deadline: Micros,
    pub(crate) reply: Reply,
    /// When it was made.
    pub(crate) called: Micros,
    /// The loop records its latency. Otherwise the caller does.
    pub(crate) is_batched: bool,
    pub(crate) permit: OwnedSemaphorePermit,
}

/// One call of a batch.
pub struct NumberedCall {
    /// Identifies its outcome.
    pub number: u64,
    /// The call.
    pub call: Call,
    /// Its timeout.
    pub within: Duration,
}

fn weight(call: &Call) -> usize {
    CALL_OVERHEAD
        + match call {
            Call::Propose { command } | Call::ProposeUnique { command } => command.len(),
            Call::Confirm { question } => question.len(),
            Call::Barrier | Call::Transfer { .. } => 0,
        }
}

fn deadline(from: Micros, within: Duration) -> Micros {
    from.saturating_add(u64::try_from(within.as_micros()).unwrap_or(u64::MAX))
}

/// The inbox and the status of one group.
#[derive(Clone)]
pub struct Handle {
    /// Its status.
    pub state: Arc<State>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) inbox: Sender,
    calls: Arc<Semaphore>,
    /// Batches have their own budget, because a waiting batch takes every permit that is released.
    batches: Arc<Semaphore>,
}

impl Handle {
    /// Callers get `Busy` while more than `call_bytes` of calls are unanswered.
    pub(crate) fn new(inbox: Sender, metrics: Arc<Metrics>, call_bytes: usize) -> Self {
        let [calls, batches] = [call_bytes, BATCH_BYTES].map(|n| Arc::new(Semaphore::new(n)));
        Self { state: Arc::new(State::new()), metrics, inbox, calls, batches }
    }

    /// Sends an input that needs no reply. Returns false if the loop has ended.
    pub(crate) fn send(&self, input: Input) -> bool {
        self.inbox.send(input).is_ok()
    }

    /// Sets the lease duration that this member grants. It must already be on disk. Returns false if the loop has
    /// ended.
    #[must_use]
    pub fn grant_leases(&self, duration: Micros) -> bool {
        self.send(Input::Lease(duration))
    }

    /// Makes a call and records its latency. The stages of a write go to `steps`.
    pub async fn call(
        &self,
        call: Call,
        within: Duration,
        steps: Option<Arc<OnceLock<Steps>>>,
    ) -> Outcome {
        let is_write = matches!(call, Call::Propose { .. } | Call::ProposeUnique { .. });
        let begun = clock::now();
        let outcome = match self.submit(begun, call, within, steps).await {
            Ok(outcome) => outcome,
            Err(why) => return Outcome::NotCommitted(why),
        };
        self.metrics.calls.note(clock::now().saturating_sub(begun));
        let is_late = matches!(
            outcome,
            Outcome::Unknown(Refusal::Deadline) | Outcome::NotCommitted(Refusal::Deadline)
        );
        if is_write && is_late {
            self.metrics.write_timeouts.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }

    /// A read barrier that no client waits for. Its latency is not recorded.
    pub async fn background_barrier(&self, within: Duration) -> Outcome {
        let outcome = self.submit(clock::now(), Call::Barrier, within, None).await;
        outcome.unwrap_or_else(Outcome::NotCommitted)
    }

    /// Fails if the call did not reach the inbox.
    async fn submit(
        &self,
        called: Micros,
        call: Call,
        within: Duration,
        steps: Option<Arc<OnceLock<Steps>>>,
    ) -> Result<Outcome, Refusal> {
        let weight = u32::try_from(weight(&call)).unwrap_or(u32::MAX);
        let Ok(permit) = Arc::clone(&self.calls).try_acquire_many_owned(weight) else {
            self.metrics.dropped("calls_full");
            return Err(Refusal::Busy);
        };
        let (reply, outcome) = oneshot::channel();
        let (reply, deadline) = (Reply::new(reply).noting(steps), deadline(called, within));
        let call = ClientCall { call, deadline, reply, called, is_batched: false, permit };
        self.metrics.inbox_depth.fetch_add(1, Ordering::Relaxed);
        self.inbox.send(Input::Call(Box::new(call))).map_err(|_| Refusal::Stopping)?;
        Ok(match env::timeout(within.saturating_add(GRACE), outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Outcome::Unknown(Refusal::Stopping),
            Err(_) => Outcome::Unknown(Refusal::Deadline),
        })
    }

    /// Submits calls that arrived at `called`, in order, as soon as there is room for all of them. `outbox` receives
    /// their outcomes.
    pub async fn call_all(&self, called: Micros, calls: Vec<NumberedCall>, outbox: &Arc<Outbox>) {
        let total = u32::try_from(calls.iter().map(|it| weight(&it.call)).sum::<usize>());
        let total = total.expect("a frame is far smaller");
        let longest = calls.iter().map(|call| call.within).max().unwrap_or_default();
        let room = Arc::clone(&self.batches).acquire_many_owned(total);
        let Ok(Ok(mut room)) = env::timeout(longest, room).await else {
            self.metrics.dropped("calls_full");
            let busy = || Outcome::NotCommitted(Refusal::Busy);
            return calls.iter().for_each(|call| outbox.tell(call.number, busy()));
        };
        let calls = calls.into_iter().map(|NumberedCall { number, call, within }| {
            let permit = room.split(weight(&call)).expect("this is a part of the total");
            let (reply, deadline) =
                (Reply::to(Arc::clone(outbox), number), deadline(called, within));
            let call = ClientCall { call, deadline, reply, called, is_batched: true, permit };
            Input::Call(Box::new(call))
        });
        let calls: Vec<_> = calls.collect();
        self.metrics.inbox_depth.fetch_add(calls.len() as u64, Ordering::Relaxed);
        self.inbox.send_calls(calls);
    }
}
