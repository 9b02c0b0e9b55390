//! Many requests in flight on one connection.
//!
//! Requests that arrive together stay together: their writes enter the event loop as one burst, and their
//! linearizable reads share one barrier. The checks are those of the single operations. A pipeline cannot wait for a
//! read before it admits a request, so it authorizes topics by roles only, and not by their owner or visibility.

mod queries;
mod writes;

pub use queries::weight;

use super::{Age, Consistency, Context, Credentials, Need, Service, freshness};
use holdfast_client::protocol::{Ask, Query, Refused, Request, Said};
use holdfast_consensus::Micros;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::View;
use holdfast_host::clock;
use holdfast_host::clock::Moment;
use holdfast_node::auth::caller::Caller;
use holdfast_node::error::Error;
use holdfast_node::node::{NumberedCall, Outbox};
use holdfast_node::store::{self, open_view, reading};
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use writes::InFlight;

/// Limits of one round of reads: their number, the bytes of their results and their duration. Responses that are
/// ready must not wait for more reads than that.
const ROUND_READS: usize = 1024;
const ROUND_BYTES: usize = 1 << 20;
const ROUND_TIME: Duration = Duration::from_millis(100);
/// Calls with a higher number are barriers. The lower numbers are the request ids that clients chose.
const BARRIERS: u64 = 1 << 32;

/// Responses, each with the id of its request.
pub type Responses = Vec<(u32, Said)>;
/// Reads that may run now, in their order.
type Runnable = VecDeque<(u32, Basis, Query)>;

/// Why a read may run.
#[derive(Copy, Clone)]
struct Basis {
    after_barrier: bool,
    age: Age,
}

/// The requests of one connection. One task submits them while another collects the responses.
pub struct Pipeline {
    service: Service,
    credentials: Credentials,
    outbox: Arc<Outbox>,
    queues: Mutex<Queues>,
    /// The caller as it was identified for the latest requests.
    caller: Mutex<Arc<Caller>>,
    writes: Mutex<InFlight>,
}

#[derive(Default)]
struct Queues {
    rejected: Responses,
    runnable: Runnable,
    /// Reads that wait for a barrier, by the number of its call, with the time at which it was requested.
    blocked: HashMap<u64, (Moment, Vec<(u32, Query)>)>,
    /// The number of barriers that were requested.
    barriers: u64,
}

/// Outcomes that were taken from the event loop, but not turned into responses yet. Its buffer is reused.
#[derive(Default)]
pub struct Completions(Vec<(u64, Outcome)>);

impl Service {
    /// Opens a pipeline. The credentials are checked again for every group of requests.
    pub fn pipeline(&self, credentials: Credentials) -> Pipeline {
        Pipeline {
            service: self.clone(),
            credentials,
            outbox: Arc::default(),
            queues: Mutex::default(),
            caller: Mutex::new(Arc::new(Caller::nobody())),
            writes: Mutex::default(),
        }
    }
}

impl Pipeline {
    /// Submits requests that arrived together at `arrived`. Each gets exactly one response.
    pub async fn submit(&self, arrived: Micros, requests: Vec<Request>) {
        let (service, node) = (&self.service, &*self.service.node);
        let is_local = |request: &Request| matches!(request.ask, Ask::Read(Consistency::Local, _));
        let wanted = if requests.iter().all(is_local) { Need::LocalRead } else { Need::Recent };
        let fresh = freshness::for_pipeline(node, wanted).await;
        let met = if fresh.is_ok() { wanted } else { Need::LocalRead };
        let cx = match Context::identify(node, self.credentials.clone(), met).await {
            Ok(cx) => cx,
            Err(why) => {
                let rejected = requests.into_iter().map(|request| (request.id, rejection(&why)));
                lock(&self.queues).rejected.extend(rejected);
                return self.wake();
            }
        };
        lock(&self.caller).clone_from(cx.caller());
        let (mut calls, mut blocked, mut longest) = (Vec::new(), Vec::new(), Duration::ZERO);
        let (mut rejected, mut runnable, mut local_age) = (Vec::new(), Vec::new(), None);
        for Request { id, within_ms, ask } in requests {
            let within = store::timeout(node, (within_ms > 0).then_some(within_ms.into()));
            let admitted = match ask {
                Ask::Write(given) => {
                    let command = fresh.clone().and_then(|()| self.admit_write(&cx, id, &given));
                    command.map(|command| {
                        let call = Call::ProposeUnique { command };
                        calls.push(NumberedCall { number: id.into(), call, within });
                    })
                }
                Ask::Read(consistency, query) => {
                    queries::admit(service, &cx, &query).and_then(|()| {
                        let local = || *local_age.get_or_insert_with(|| Age::local(node));
                        if let Some(age) = Age::without_barrier(consistency, local) {
                            runnable.push((id, Basis { after_barrier: false, age }, query));
                        } else {
                            fresh.clone()?;
                            longest = longest.max(within);
                            blocked.push((id, query));
                        }
                        Ok(())
                    })
                }
                Ask::Unknown => Err(Error::invalid(
                    "unknown request type: this node is older than the client; upgrade the node",
                )),
            };
            rejected.extend(admitted.err().map(|why| (id, rejection(&why))));
        }
        if !blocked.is_empty() {
            calls.push(self.barrier(blocked, longest));
        }
        if !(rejected.is_empty() && runnable.is_empty()) {
            let mut queues = lock(&self.queues);
            queues.rejected.extend(rejected);
            queues.runnable.extend(runnable);
            drop(queues);
            self.wake();
        }
        if !calls.is_empty() {
            node.call_all(arrived, calls, &self.outbox).await;
        }
    }

    /// One barrier for all these reads.
    fn barrier(&self, reads: Vec<(u32, Query)>, within: Duration) -> NumberedCall {
        let mut queues = lock(&self.queues);
        queues.barriers += 1;
        let number = BARRIERS + queues.barriers;
        queues.blocked.insert(number, (Moment::now(), reads));
        NumberedCall { number, call: Call::Barrier, within }
    }

    /// Ends a call of [`Self::wait`].
    pub fn wake(&self) {
        self.outbox.wake();
    }

    /// Waits until there may be responses. `spare` must have been passed to [`Self::finish_writes`].
    pub async fn wait(&self, spare: Completions) -> Completions {
        Completions(self.outbox.take(spare.0).await)
    }

    /// Passes the response of every finished write to `respond`, and releases the reads whose barrier has finished.
    pub fn finish_writes<E>(
        &self,
        completions: &mut Completions,
        mut respond: impl FnMut(u32, &Said) -> Result<(), E>,
    ) -> Result<(), E> {
        self.outbox.take_now(&mut completions.0);
        let mut writes = lock(&self.writes);
        for (number, outcome) in completions.0.drain(..) {
            match u32::try_from(number) {
                Ok(id) => respond(id, &writes.finish(&self.service.node, id, outcome))?,
                Err(_) => self.finish_barrier(number, outcome),
            }
        }
        Ok(())
    }

    fn finish_barrier(&self, number: u64, outcome: Outcome) {
        let (node, mut queues) = (&self.service.node, lock(&self.queues));
        let Some((requested, reads)) = queues.blocked.remove(&number) else { return };
        node.note_barrier(requested, &outcome);
        if let Outcome::Ready { .. } = outcome {
            let basis = Basis { after_barrier: true, age: Age::CURRENT };
            return queues.runnable.extend(reads.into_iter().map(|(id, query)| (id, basis, query)));
        }
        let why = rejection(&Error::from_outcome(outcome, false, &node.published()));
        queues.rejected.extend(reads.into_iter().map(|(id, _)| (id, why.clone())));
    }

    /// Returns the responses to rejected requests, and those of one round of reads.
    pub async fn finish_reads(&self) -> (Responses, Responses) {
        let (rejected, reads) = {
            let mut queues = lock(&self.queues);
            let count = ROUND_READS.min(queues.runnable.len());
            (std::mem::take(&mut queues.rejected), queues.runnable.drain(..count).collect())
        };
        let (responses, rest) = self.run_reads(reads).await;
        if !rest.is_empty() {
            let mut queues = lock(&self.queues);
            rest.into_iter().rev().for_each(|read| queues.runnable.push_front(read));
        }
        (rejected, responses)
    }

    /// Runs reads on one thread until a limit of the round is reached. Also returns the reads that remain.
    async fn run_reads(&self, mut reads: Runnable) -> (Responses, Runnable) {
        let Some(&(first, Basis { after_barrier, .. }, ref query)) = reads.front() else {
            return (Vec::new(), reads);
        };
        if *query == Query::Members {
            reads.pop_front();
            let found = queries::members(&self.service);
            return (vec![(first, Said::Found { applied: 0, age_ms: None, found })], reads);
        }
        let view = match open_view(&self.service.node, after_barrier) {
            Ok(view) => view,
            Err(why) => {
                let (failed, rest): (Runnable, _) =
                    reads.into_iter().partition(|read| read.1.after_barrier == after_barrier);
                return (failed.into_iter().map(|(id, ..)| (id, rejection(&why))).collect(), rest);
            }
        };
        let caller = Arc::clone(&lock(&self.caller));
        let round = move |view: &View| {
            let (mut responses, mut bytes) = (Vec::with_capacity(reads.len()), 0);
            let started = clock::instant();
            while let Some((id, basis, query)) = reads.pop_front() {
                let late = clock::since(started) > ROUND_TIME && !responses.is_empty();
                let differs = basis.after_barrier != after_barrier || query == Query::Members;
                if differs || bytes > ROUND_BYTES || late {
                    reads.push_front((id, basis, query));
                    break;
                }
                let response = match queries::run(view, &caller, &query) {
                    Ok((applied, found)) => {
                        bytes += weight(&found);
                        let age_ms = basis.age.0.and_then(|age| u32::try_from(age).ok());
                        Said::Found { applied, age_ms, found }
                    }
                    Err(e) => rejection(&e.into()),
                };
                responses.push((id, response));
            }
            (responses, reads)
        };
        // Only a panic in the store fails the round. That stops the node, so the other reads get no response.
        let failed = |why| (vec![(first, rejection(&why))], Runnable::new());
        reading(&view, round).await.unwrap_or_else(failed)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The response to a request that failed.
pub fn rejection(why: &Error) -> Said {
    let (code, message) = (why.code.to_owned(), why.message.clone());
    Said::Refused(Refused { may_commit: why.is_in_doubt(), code, message })
}
