//! Sends calls to the event loop of a group, whatever its state machine is.
//!
//! Every protocol takes the same path. Calls of all connections queue in one [`inbox`], and a step of the loop takes
//! those that have arrived. Their outcomes return through an [`Outbox`], which is woken once, after that step.

pub(crate) mod inbox;
pub(crate) mod membership;
pub(crate) mod milestones;
pub(crate) mod reply;
pub(crate) mod state;

use crate::clock;
use crate::metrics::Metrics;
use crate::metrics::labels::Dropped;
use bytes::Bytes;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Micros, Term};
use holdfast_env::{self as env, Wait};
use inbox::{Input, Sender};
use milestones::StageTimes;
use reply::{Outbox, Reply};
use state::State;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limit of in-flight batched calls, in bytes. Further batches wait.
const BATCH_BYTES: usize = 32 << 20;
/// The bytes that a call is charged in addition to its command.
const CALL_OVERHEAD: usize = 256;
/// How long a caller waits after its deadline. The replica normally responds at the deadline.
const GRACE: Duration = Duration::from_millis(1500);

/// For whom a call is made.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The call is rejected while the state is in dispute.
    Client,
    /// The host itself, for example to change the members. That is how an operator ends a dispute.
    Host,
}

/// A call on its way to the replica.
pub(crate) struct ClientCall {
    pub(crate) call: Call,
    /// The term that the replica must lead to accept a [`Call::Propose`].
    pub(crate) term: Option<Term>,
    pub(crate) deadline: Micros,
    pub(crate) reply: Reply,
    /// When it was made.
    pub(crate) called: Micros,
    /// The loop records its latency. Otherwise the caller does.
    pub(crate) is_batched: bool,
    pub(crate) caller: Caller,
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
    /// Receives the stages of a write.
    pub steps: Option<Arc<OnceLock<StageTimes>>>,
}

pub(crate) const fn is_write(call: &Call) -> bool {
    matches!(call, Call::Propose { .. } | Call::ProposeUnique { .. })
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
    /// The metrics that the node exports. They count the calls of every group that time out or are dropped.
    node_metrics: Arc<Metrics>,
    pub(crate) inbox: Sender,
    calls: Arc<Semaphore>,
    /// The budget of `calls`.
    call_bytes: usize,
    /// Batches have their own budget, because a waiting batch takes every permit that is released.
    batches: Arc<Semaphore>,
}

impl Handle {
    /// Callers get `Busy` while more than `call_bytes` of calls are in flight.
    pub(crate) fn new(inbox: Sender, metrics: Arc<Metrics>, call_bytes: usize) -> Self {
        let [calls, batches] = [call_bytes, BATCH_BYTES].map(|n| Arc::new(Semaphore::new(n)));
        let node_metrics = Arc::clone(&metrics);
        let state = Arc::new(State::new());
        Self { state, metrics, node_metrics, inbox, calls, call_bytes, batches }
    }

    /// The handle of an additional group. It has its own latencies, so that they do not distort those of group 0.
    pub(crate) fn of_group(inbox: Sender, node_metrics: Arc<Metrics>, call_bytes: usize) -> Self {
        Self { node_metrics, ..Self::new(inbox, Arc::default(), call_bytes) }
    }

    /// Counts a write that timed out.
    pub(crate) fn count_timeout(&self) {
        self.node_metrics.write_timeouts.fetch_add(1, Ordering::Relaxed);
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
        steps: Option<Arc<OnceLock<StageTimes>>>,
    ) -> Outcome {
        let started = clock::now();
        let outcome = match self.submit(Caller::Client, call, None, within, steps).await {
            Ok(outcome) => outcome,
            Err(why) => return Outcome::NotCommitted(why),
        };
        self.metrics.calls.note(clock::now().saturating_sub(started));
        outcome
    }

    /// A read barrier that no client waits for. See [`Self::background_call`].
    pub async fn background_barrier(&self, within: Duration) -> Outcome {
        self.background_call(Call::Barrier, within).await
    }

    /// A call of the host's own. Its latency is not recorded, and it is also served during a dispute.
    pub async fn background_call(&self, call: Call, within: Duration) -> Outcome {
        let outcome = self.submit(Caller::Host, call, None, within, None).await;
        outcome.unwrap_or_else(Outcome::NotCommitted)
    }

    /// Proposes a command if this replica leads `term`. It never goes to another leader, and its latency is not recorded.
    pub async fn propose_in(
        &self,
        term: Term,
        command: Bytes,
        within: Duration,
        steps: Option<Arc<OnceLock<StageTimes>>>,
    ) -> Outcome {
        let call = Call::Propose { command };
        let outcome = self.submit(Caller::Client, call, Some(term), within, steps).await;
        outcome.unwrap_or_else(Outcome::NotCommitted)
    }

    /// Fails if the call did not reach the inbox.
    async fn submit(
        &self,
        caller: Caller,
        call: Call,
        term: Option<Term>,
        within: Duration,
        steps: Option<Arc<OnceLock<StageTimes>>>,
    ) -> Result<Outcome, Refusal> {
        let called = clock::now();
        let is_write = is_write(&call);
        if is_write {
            Wait::BeforeProposal.pass().await;
        }
        // A call above the whole budget would be `Busy` forever, and never reach the replica's own limit.
        let weight = u32::try_from(weight(&call)).ok().filter(|it| *it as usize <= self.call_bytes);
        let weight = weight.ok_or(Refusal::TooLarge)?;
        let Ok(permit) = Arc::clone(&self.calls).try_acquire_many_owned(weight) else {
            self.node_metrics.dropped(Dropped::CallsFull.label());
            return Err(Refusal::Busy);
        };
        let outbox = Arc::default();
        let (reply, deadline) = (Reply::to(&outbox, 0, steps), deadline(called, within));
        let call =
            ClientCall { call, term, deadline, reply, called, is_batched: false, caller, permit };
        self.enqueue([call].into_iter())?;
        if is_write {
            Wait::BeforeOutcome.pass().await;
        }
        let outcomes = env::timeout(within.saturating_add(GRACE), outbox.take(Vec::new())).await;
        let mut outcomes = outcomes.unwrap_or_default();
        // The timer can fire after the outcome is delivered, but before the wake-up.
        outbox.take_now(&mut outcomes);
        let Some((_, outcome)) = outcomes.pop() else {
            if is_write && outbox.claim_timeout() {
                self.count_timeout();
            }
            return Ok(Outcome::Unknown(Refusal::Deadline));
        };
        if matches!(outcome, Outcome::Ready { .. } | Outcome::Confirmed { .. }) {
            Wait::AfterBarrier.pass().await;
        }
        Ok(outcome)
    }

    /// Queues calls for the loop's next step. If the loop has ended they are dropped, which answers them.
    fn enqueue(&self, calls: impl ExactSizeIterator<Item = ClientCall>) -> Result<(), Refusal> {
        self.metrics.inbox_depth.fetch_add(calls.len() as u64, Ordering::Relaxed);
        self.inbox.send_calls(calls).map_err(|_| Refusal::Stopping)
    }

    /// Submits calls that arrived at `called`, in order, as soon as there is room for all of them. `outbox` receives
    /// their outcomes.
    pub async fn call_all(&self, called: Micros, calls: Vec<NumberedCall>, outbox: &Arc<Outbox>) {
        let total = u32::try_from(calls.iter().map(|it| weight(&it.call)).sum::<usize>());
        let total = total.expect("a frame is far smaller");
        let longest = calls.iter().map(|call| call.within).max().unwrap_or_default();
        let permits = Arc::clone(&self.batches).acquire_many_owned(total);
        let Ok(Ok(mut permits)) = env::timeout(longest, permits).await else {
            self.node_metrics.dropped(Dropped::CallsFull.label());
            calls.iter().filter(|it| is_write(&it.call)).for_each(|_| self.count_timeout());
            let busy = || Outcome::NotCommitted(Refusal::Busy);
            return calls.iter().for_each(|call| outbox.send(call.number, busy()));
        };
        let calls = calls.into_iter().map(|NumberedCall { number, call, within, steps }| {
            let permit = permits.split(weight(&call)).expect("this is a part of the total");
            let (reply, deadline) = (Reply::to(outbox, number, steps), deadline(called, within));
            let caller = Caller::Client;
            ClientCall {
                call,
                term: None,
                deadline,
                reply,
                called,
                is_batched: true,
                caller,
                permit,
            }
        });
        // A loop that has ended must drop every reply, so they are all created first.
        self.enqueue(calls.collect::<Vec<_>>().into_iter()).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_sim_node::testbed::Testbed;

    fn write(bytes: usize) -> Call {
        Call::ProposeUnique { command: Bytes::from(vec![0; bytes]) }
    }

    #[test]
    fn timeout_is_counted_once_by_the_caller() {
        Testbed::run(async {
            let ((sender, stalled), node) = (inbox::inbox(), Arc::new(Metrics::default()));
            let handle = Handle::of_group(sender, Arc::clone(&node), 1 << 20);
            let call = |call| handle.call(call, Duration::ZERO, None);
            let (written, read) = tokio::join!(call(write(1)), call(Call::Barrier));
            assert_eq!([written, read], [const { Outcome::Unknown(Refusal::Deadline) }; 2]);
            assert_eq!(node.write_timeouts.load(Ordering::Relaxed), 1);
            let mut claimed = Vec::new();
            while let Some(Input::Call(call)) = stalled.next(Duration::ZERO).await {
                claimed.extend(is_write(&call.call).then(|| call.reply.claim_timeout()));
            }
            assert_eq!(claimed, [false]);
        });
    }

    #[test]
    fn an_outcome_that_precedes_the_timeout_is_returned_without_a_wake_up() {
        Testbed::run(async {
            let (sender, inbox) = inbox::inbox();
            let handle = Handle::new(sender, Arc::default(), 1 << 20);
            let busy = Outcome::NotCommitted(Refusal::Busy);
            let respond = async {
                let Some(Input::Call(call)) = inbox.next(Duration::ZERO).await else {
                    panic!("a call")
                };
                assert!(call.reply.respond(busy.clone(), &mut Vec::new()));
            };
            let call = handle.call(write(1), Duration::ZERO, None);
            assert_eq!(tokio::join!(biased; call, respond).0, busy);
        });
    }

    #[test]
    fn a_call_above_the_whole_budget_is_too_large() {
        Testbed::run(async {
            let (sender, _stalled) = inbox::inbox();
            let handle = Handle::new(sender, Arc::default(), 1 << 10);
            let outcome = handle.call(write(1 << 10), Duration::ZERO, None).await;
            assert_eq!(outcome, Outcome::NotCommitted(Refusal::TooLarge));
        });
    }

    #[test]
    fn batch_timeouts_under_backpressure_are_counted() {
        Testbed::run(async {
            let ((sender, _stalled), metrics) = (inbox::inbox(), Arc::new(Metrics::default()));
            let (handle, outbox) = (Handle::new(sender, Arc::clone(&metrics), 0), Arc::default());
            let within = Duration::from_millis(1);
            let numbered = |call| NumberedCall { number: 0, call, within, steps: None };
            let filling = vec![numbered(write(BATCH_BYTES - CALL_OVERHEAD))];
            handle.call_all(clock::now(), filling, &outbox).await;
            let late = [write(1), Call::Barrier, write(1)].map(numbered);
            handle.call_all(clock::now(), late.into(), &outbox).await;
            assert_eq!(outbox.take(Vec::new()).await.len(), 3);
            assert_eq!(metrics.write_timeouts.load(Ordering::Relaxed), 2);
        });
    }
}
