//! Many requests in flight on one connection.
//!
//! Requests that arrive together stay together: their writes enter the event loop as one burst, and their
//! linearizable reads share one barrier. Each request is admitted, audited and traced like a single operation.

mod queries;
mod writes;

pub use queries::weight;

use super::context::Deadline;
use super::{Age, Consistency, Context, Credentials, Need, Service, freshness};
use holdfast_client::protocol::{Found, Query, Refused, Request, RequestBody, ResponseBody};
use holdfast_consensus::Micros;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::View;
use holdfast_host::clock;
use holdfast_host::clock::Moment;
use holdfast_node::error::Error;
use holdfast_node::node::{NumberedCall, Outbox};
use holdfast_node::store::{self, in_memory, open_view, reading_file};
use holdfast_node::traces::{self, CallSpan, RequestSpan};
use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use writes::{Admission, InFlight};

/// Limits of one round of reads: their number, the bytes of their results and their duration. Responses that are
/// ready must not wait for more reads than that.
const ROUND_READS: usize = 1024;
const ROUND_BYTES: usize = 1 << 20;
const ROUND_TIME: Duration = Duration::from_millis(100);
/// The numbers of calls, in ascending order: request ids that clients chose, barriers, and tracked writes.
const BARRIERS: u64 = 1 << 32;
const WRITES: u64 = 1 << 63;

/// Responses, each with the id of its request.
pub type Responses = Vec<(u32, ResponseBody)>;
/// Reads that may run now, in their order.
type Runnable = VecDeque<(Open, Basis, Query)>;

/// A request that has no response yet.
struct Open {
    id: u32,
    span: Option<RequestSpan>,
}

impl Open {
    fn of(request: &Request) -> Self {
        let method =
            if matches!(request.request, RequestBody::Write(_)) { "write" } else { "read" };
        Self { id: request.id, span: traces::start_binary_span(method) }
    }

    fn respond(self, response: ResponseBody) -> (u32, ResponseBody) {
        if let Some(span) = self.span {
            span.end(None);
        }
        (self.id, response)
    }

    fn reject(self, service: &Service, why: &Error) -> (u32, ResponseBody) {
        service.count_rejection(why);
        if let Some(span) = self.span {
            span.end(Some(why));
        }
        (self.id, rejection(why))
    }
}

/// A read that waits for a barrier.
struct Blocked {
    open: Open,
    query: Query,
    trace: Option<CallSpan>,
}

/// The result of admitting requests that arrived together.
#[derive(Default)]
struct Admitted {
    calls: Vec<NumberedCall>,
    rejected: Responses,
    runnable: Vec<(Open, Basis, Query)>,
    blocked: Vec<Blocked>,
    /// The longest timeout of the blocked reads.
    longest: Duration,
    local_age: Option<Age>,
}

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
    context: Mutex<Option<Context>>,
    writes: Mutex<InFlight>,
}

#[derive(Default)]
struct Queues {
    rejected: Responses,
    runnable: Runnable,
    /// Reads that wait for a barrier, by the number of its call, with the time at which it was requested.
    blocked: HashMap<u64, (Moment, Vec<Blocked>)>,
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
            context: Mutex::default(),
            writes: Mutex::default(),
        }
    }
}

impl Pipeline {
    /// Submits requests that arrived together at `arrived`. Each gets exactly one response.
    pub async fn submit(&self, arrived: Micros, requests: Vec<Request>) {
        let (service, node) = (&self.service, &*self.service.node);
        let is_local =
            |request: &Request| matches!(request.request, RequestBody::Read(Consistency::Local, _));
        let wanted = if requests.iter().all(is_local) { Need::LocalRead } else { Need::Recent };
        let fresh = freshness::for_pipeline(node, wanted).await;
        let met = if fresh.is_ok() { wanted } else { Need::LocalRead };
        let cx = match Context::identify(node, self.credentials.clone(), met).await {
            Ok(cx) => cx,
            Err(why) => {
                let rejected = requests.iter().map(|it| Open::of(it).reject(service, &why));
                lock(&self.queues).rejected.extend(rejected);
                return self.wake();
            }
        };
        *lock(&self.context) = Some(cx.clone());
        let mut admitted = Admitted::default();
        for request in requests {
            let (open, Request { within_ms, request: body, .. }) = (Open::of(&request), request);
            let within = store::timeout(node, (within_ms > 0).then_some(within_ms.into()));
            let write = match body {
                RequestBody::Write(given) => {
                    fresh.clone().and_then(|()| self.admit_write(&cx, &given))
                }
                RequestBody::Read(level, query) => {
                    self.admit_read((&cx, &fresh), open, (level, query, within), &mut admitted);
                    continue;
                }
                RequestBody::Unknown => Err(Error::invalid(
                    "unknown request type: this node is older than the client; upgrade the node",
                )),
            };
            let write = match write {
                Ok(Admission::Done(write)) => Ok(write),
                Ok(Admission::IfOwner(delete, session)) => {
                    // Later requests wait for this one, which keeps the order of writes. Earlier ones need not.
                    self.dispatch(arrived, std::mem::take(&mut admitted)).await;
                    let waited = Duration::from_micros(clock::now().saturating_sub(arrived));
                    let left_ms = u64::try_from(within.saturating_sub(waited).as_millis()).ok();
                    let deadline = Deadline::after(node, left_ms);
                    Box::pin(self.admit_as_owner(&cx, (delete, session), deadline)).await
                }
                Ok(Admission::IfWithinLimit(transaction)) => {
                    Box::pin(self.admit_within_limit(*transaction)).await
                }
                Err(why) => Err(why),
            };
            match write {
                Ok(write) => admitted.calls.push(self.call_of(open, write, within)),
                Err(why) => admitted.rejected.push(open.reject(service, &why)),
            }
        }
        self.dispatch(arrived, admitted).await;
    }

    /// `fresh` is the reason why the replica cannot authorize a read that needs a barrier, if there is one.
    fn admit_read(
        &self,
        (cx, fresh): (&Context, &Result<(), Error>),
        open: Open,
        (consistency, query, within): (Consistency, Query, Duration),
        admitted: &mut Admitted,
    ) {
        let service = &self.service;
        if let Err(why) = queries::admit(service, cx, &query) {
            service.audit_denial(cx, queries::action(&query), &why);
            return admitted.rejected.push(open.reject(service, &why));
        }
        let local = || *admitted.local_age.get_or_insert_with(|| Age::local(&service.node));
        if let Some(age) = Age::without_barrier(consistency, local) {
            admitted.runnable.push((open, Basis { after_barrier: false, age }, query));
        } else if let Err(why) = fresh {
            admitted.rejected.push(open.reject(service, why));
        } else {
            let trace = open.span.as_ref().map(|span| span.call(&Call::Barrier));
            admitted.longest = admitted.longest.max(within);
            admitted.blocked.push(Blocked { open, query, trace });
        }
    }

    /// Queues the responses and the local reads, and submits the calls as one burst.
    async fn dispatch(&self, arrived: Micros, admitted: Admitted) {
        let Admitted { mut calls, rejected, runnable, blocked, longest, .. } = admitted;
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
            self.service.node.call_all(arrived, calls, &self.outbox).await;
        }
    }

    /// One barrier for all these reads.
    fn barrier(&self, reads: Vec<Blocked>, within: Duration) -> NumberedCall {
        let mut queues = lock(&self.queues);
        queues.barriers += 1;
        let number = BARRIERS + queues.barriers;
        queues.blocked.insert(number, (Moment::now(), reads));
        NumberedCall { number, call: Call::Barrier, within, steps: None }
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
        mut respond: impl FnMut(u32, &ResponseBody) -> Result<(), E>,
    ) -> Result<(), E> {
        self.outbox.take_now(&mut completions.0);
        for (number, outcome) in completions.0.drain(..) {
            match u32::try_from(number) {
                Ok(id) => respond(id, &self.finish_plain(outcome))?,
                Err(_) if number > WRITES => {
                    let (id, response) = self.finish_tracked(number, outcome);
                    respond(id, &response)?;
                }
                Err(_) => self.finish_barrier(number, outcome),
            }
        }
        Ok(())
    }

    fn finish_barrier(&self, number: u64, outcome: Outcome) {
        let (node, mut queues) = (&self.service.node, lock(&self.queues));
        let Some((requested, reads)) = queues.blocked.remove(&number) else { return };
        node.note_barrier(requested, &outcome);
        let failure = (!matches!(outcome, Outcome::Ready { .. }))
            .then(|| Error::from_outcome(outcome.clone(), false, &node.published()));
        let basis = Basis { after_barrier: true, age: Age::CURRENT };
        for Blocked { open, query, trace } in reads {
            if let Some(trace) = trace {
                trace.end(&outcome);
            }
            match &failure {
                None => queues.runnable.push_back((open, basis, query)),
                Some(why) => queues.rejected.push(open.reject(&self.service, why)),
            }
        }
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
        let Some((open, basis, query)) = reads.pop_front() else { return (Vec::new(), reads) };
        if query == Query::Members {
            let found = queries::members(&self.service);
            return (
                vec![open.respond(ResponseBody::Found { applied: 0, age_ms: None, found })],
                reads,
            );
        }
        let (first, after_barrier) = (open.id, basis.after_barrier);
        reads.push_front((open, basis, query));
        let view = match open_view(&self.service.node, after_barrier) {
            Ok(view) => view,
            Err(why) => {
                let (failed, rest): (Runnable, _) =
                    reads.into_iter().partition(|read| read.1.after_barrier == after_barrier);
                let failed = failed.into_iter().map(|(open, ..)| open.reject(&self.service, &why));
                return (failed.collect(), rest);
            }
        };
        let cx = lock(&self.context).clone().expect("a read is queued only for a known caller");
        let round = Round { service: self.service.clone(), cx, after_barrier };
        let from_memory = |query: &Query| in_memory(&view, |view| round.query(view, query));
        let responses = round.run(&mut reads, from_memory);
        if !responses.is_empty() {
            return (responses, reads);
        }
        let from_file = move |view: &View| {
            (round.run(&mut reads, |query| Some(round.query(view, query))), reads)
        };
        // Only a panic in the store fails the round. That stops the node, so the other reads get no response.
        let failed = |why| (vec![(first, rejection(&why))], Runnable::new());
        reading_file(&view, from_file).await.unwrap_or_else(failed)
    }
}

/// Reads that run together on one thread.
struct Round {
    service: Service,
    cx: Context,
    after_barrier: bool,
}

impl Round {
    fn query(&self, view: &View, query: &Query) -> Result<(u64, Found), Error> {
        queries::run(view, self.cx.caller(), query)
    }

    /// Answers the first reads, until it reaches a limit or `run` returns `None`.
    fn run(
        &self,
        reads: &mut Runnable,
        run: impl Fn(&Query) -> Option<Result<(u64, Found), Error>>,
    ) -> Responses {
        let mut responses = Vec::with_capacity(reads.len());
        let mut bytes = 0;
        let started = clock::instant();
        while let Some((open, basis, query)) = reads.pop_front() {
            let late = clock::since(started) > ROUND_TIME && !responses.is_empty();
            let differs = basis.after_barrier != self.after_barrier || query == Query::Members;
            let is_over = differs || bytes > ROUND_BYTES || late;
            let Some(result) = (!is_over).then(|| run(&query)).flatten() else {
                reads.push_front((open, basis, query));
                break;
            };
            responses.push(match result {
                Ok((applied, found)) => {
                    bytes += weight(&found);
                    let age_ms = basis.age.0.and_then(|age| u32::try_from(age).ok());
                    open.respond(ResponseBody::Found { applied, age_ms, found })
                }
                Err(why) => {
                    self.service.audit_denial(&self.cx, queries::action(&query), &why);
                    open.reject(&self.service, &why)
                }
            });
        }
        responses
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The response to a request that failed.
pub fn rejection(why: &Error) -> ResponseBody {
    let (code, message) = (why.code.to_owned(), why.message.clone());
    ResponseBody::Refused(Refused { may_commit: why.is_in_doubt(), code, message })
}
