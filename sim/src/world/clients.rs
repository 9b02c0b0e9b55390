//! The life cycle of clients: they draw an operation, call a node, and retry until it has an outcome.
//! The [`Subject`] supplies the operations and checks their results.

use super::{Event, Phase, Subject, WorldOf};
use crate::check::{READS, Verdict, Violation};
use crate::choices::{Actor, Stream};
use crate::profile::Setup;
use crate::trace::What;
use bytes::Bytes;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::{Call, ReplicaInput};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Index, LogId, Micros, Ticket};
use std::fmt::Debug;

/// The timeout of a call during lasting faults. The checker's bound ends the wait much sooner.
const UNLIMITED: Micros = 3_600_000_000;

/// The operation that a client is working on.
#[derive(Debug)]
struct Work<O> {
    operation: O,
    /// From this time on its clock, the replica may respond to a write that it has not applied.
    deadline: Micros,
    /// When the last attempt began.
    called_at: Micros,
    /// True while every attempt so far was definitely rejected.
    refused: bool,
    /// The lowest applied index at which a read barrier may complete.
    floor: Index,
}

/// An operation that has succeeded.
pub struct Completed<O> {
    pub(crate) client: usize,
    /// The node that responded.
    pub(crate) node: usize,
    pub(crate) operation: O,
    /// The position and response of a write, or `None` for a barrier.
    pub(crate) write: Option<(LogId, Bytes)>,
    /// The index that a read on that node must now reflect.
    pub(crate) floor: Index,
}

struct Client<O> {
    work: Option<Work<O>>,
    ticket: Option<(Ticket, usize)>,
    turn: u64,
    acked: u64,
    /// The number of operations that completed or were abandoned.
    ended: u64,
    /// The number of the current or next operation, or [`NO_MORE`].
    operation: u64,
}

/// The operation number of a client that has no operations left on the tape.
const NO_MORE: u64 = u64::MAX;

impl<O> Client<O> {
    const fn is_done(&self, quota: u64) -> bool {
        self.work.is_none() && (self.ended >= quota || self.operation == NO_MORE)
    }
}

/// All clients of a run.
pub(crate) struct Clients<O> {
    all: Vec<Client<O>>,
    quota: u64,
    /// The highest index acknowledged to any client.
    floor: Index,
}

impl<O: Debug> Clients<O> {
    pub(super) fn new(setup: &Setup) -> Self {
        let idle =
            || Client { work: None, ticket: None, turn: 0, acked: 0, ended: 0, operation: 0 };
        let all = std::iter::repeat_with(idle).take(setup.clients).collect();
        Self { all, quota: setup.quota, floor: Index(0) }
    }

    /// Returns the operation that a client is working on.
    pub(crate) fn operation(&mut self, client: usize) -> Option<&mut O> {
        self.all[client].work.as_mut().map(|work| &mut work.operation)
    }

    /// Returns the call that a client waits for: its ticket, its node and when it began.
    pub(super) fn pending_call(&self, client: usize) -> Option<(Ticket, usize, Micros)> {
        let (ticket, node) = self.all[client].ticket?;
        Some((ticket, node, self.all[client].work.as_ref()?.called_at))
    }

    pub(super) fn acked(&self) -> u64 {
        self.all.iter().map(|c| c.acked).sum()
    }

    pub(crate) fn done(&self) -> bool {
        self.all.iter().all(|c| c.is_done(self.quota))
    }

    pub(super) fn nearly_done(&self) -> bool {
        self.finished() * 10 >= self.quota * self.all.len() as u64 * 8 || self.done()
    }

    /// Counts the started operations, including session registrations.
    pub(super) fn started(&self) -> u64 {
        self.all.iter().map(|c| c.ended + u64::from(c.work.is_some())).sum()
    }

    /// Counts the operations that completed or were abandoned.
    pub(super) fn finished(&self) -> u64 {
        self.all.iter().map(|c| c.ended).sum()
    }

    /// True if no operation is in flight.
    pub(crate) fn all_idle(&self) -> bool {
        self.all.iter().all(|c| c.work.is_none())
    }

    /// True if no client will start another operation.
    pub(super) fn none_will_start(&self) -> bool {
        self.all.iter().all(|c| c.ended >= self.quota || c.operation == NO_MORE)
    }

    pub(super) fn describe_state(&self) -> String {
        let waiting = self.all.iter().enumerate().filter(|(_, c)| c.work.is_some());
        let text: Vec<String> =
            waiting.map(|(n, c)| format!("client {n} at {:?}", c.work)).collect();
        text.join("; ")
    }
}

impl<S: Subject> WorldOf<S> {
    /// Starts a client's next operation, or retries its current one.
    pub(super) fn run_client(&mut self, client: usize, turn: u64) -> Verdict {
        let c = &self.clients.all[client];
        if c.turn != turn || c.ticket.is_some() {
            return Ok(());
        }
        if c.work.is_some() {
            self.choices.enter(Stream::Try, Actor::Client(client), "");
        } else {
            if c.is_done(self.clients.quota) {
                return Ok(());
            }
            self.choices.enter_at(Stream::Op, Actor::Client(client), c.operation);
            let work = |operation| Work {
                operation,
                deadline: 0,
                called_at: 0,
                refused: true,
                floor: Index(0),
            };
            self.clients.all[client].work = S::new_operation(self, client).map(work);
        }
        let verdict = match self.clients.all[client].work {
            Some(_) => self.attempt(client),
            None => {
                self.clients.all[client].operation += 1;
                self.next_operation(client);
                Ok(())
            }
        };
        self.choices.leave();
        verdict
    }

    fn attempt(&mut self, client: usize) -> Verdict {
        let picked = self.choices.pick("at", self.nodes.len());
        let node = self.serving_node(picked);
        if self.nodes[node].process().is_none() {
            self.retry_later(client, 50_000);
            return Ok(());
        }
        let (_, locally) = self.setup.workload.reads();
        if self.choices.chance("reads-locally", locally) && !self.local_read(client, node)? {
            return Ok(());
        }
        self.call(client, node)
    }

    /// Schedules a client's next operation after a pause. The tape stores an absolute time, so
    /// removing an operation does not shift the later ones.
    pub(super) fn next_operation(&mut self, client: usize) {
        let c = &mut self.clients.all[client];
        c.turn += 1;
        c.ticket = None;
        let actor = Actor::Client(client);
        let Some(next) = self.choices.next_number(Stream::Op, actor, c.operation) else {
            c.operation = NO_MORE;
            return;
        };
        c.operation = next;
        let turn = c.turn;
        if c.is_done(self.clients.quota) {
            return;
        }
        self.choices.enter_at(Stream::Op, actor, next);
        let pause = self.lasting.pause().or(self.pause_in_partitions());
        let pause = pause.unwrap_or(self.setup.pause_before(next));
        let at = self.choices.when("time", self.now, pause);
        self.choices.leave();
        self.queue.push(at, Event::RunClient { client, turn });
    }

    /// Makes the clients work again, without a quota. Returns their old quota.
    pub(super) fn resume_clients(&mut self) -> u64 {
        let quota = std::mem::replace(&mut self.clients.quota, u64::MAX);
        (0..self.setup.clients).for_each(|client| self.next_operation(client));
        quota
    }

    /// Restores the clients' quota, and makes them repeat their pending calls.
    pub(super) fn release_clients(&mut self, quota: u64) {
        self.clients.quota = quota;
        for client in 0..self.setup.clients {
            self.skip_scheduled_operation(client);
            if let Some((ticket, ..)) = self.clients.pending_call(client) {
                self.on_client_timeout(client, ticket);
            }
        }
    }

    /// Drops the operation that an idle client has scheduled. A tape has only one time for each operation, so it must
    /// not be scheduled again.
    fn skip_scheduled_operation(&mut self, client: usize) {
        let c = &mut self.clients.all[client];
        if c.work.is_none() {
            c.operation = c.operation.saturating_add(1);
            self.next_operation(client);
        }
    }

    /// Counts a finished operation and schedules the next one.
    fn finish_operation(&mut self, client: usize) {
        let c = &mut self.clients.all[client];
        c.ended += 1;
        c.operation = c.operation.saturating_add(1);
        self.next_operation(client);
    }

    fn call(&mut self, client: usize, node: usize) -> Verdict {
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        let timeout = match self.phase {
            Phase::Slowed => UNLIMITED,
            _ => self.choices.between("patience", 300_000, 2_500_000),
        };
        let Some(call) = self.new_call(client, node)? else {
            self.clients.all[client].work = None;
            self.finish_operation(client);
            return Ok(());
        };
        self.clients.all[client].ticket = Some((ticket, node));
        let timeout_at = self.now + timeout + 4_000_000;
        self.queue.push(timeout_at, Event::ClientTimeout { client, ticket });
        if self.nodes[node].paused {
            // The kernel accepts the connection. The process reads it after it resumes.
            let life = self.nodes[node].life;
            self.deferred[node].push(Event::Call { node, life, ticket, call, timeout });
            return Ok(());
        }
        let local_now = self.nodes[node].clock.show(self.now);
        let deadline = local_now + timeout;
        let process = self.nodes[node].process();
        let apply_wait = process.map_or(timeout, |it| it.replica.config().read_your_writes);
        if let Some(work) = &mut self.clients.all[client].work {
            work.deadline = deadline.min(local_now + apply_wait);
            work.called_at = self.now;
        }
        self.note_call(node, Some(client), ticket, &call);
        self.step(node, ReplicaInput::Call { ticket, call, deadline })
    }

    /// Delivers a queued call, such as one that arrived while the process was paused.
    pub(super) fn deliver_call(
        &mut self,
        node: usize,
        life: u64,
        ticket: Ticket,
        call: Call,
        timeout: Micros,
    ) -> Verdict {
        if !self.is_alive(node, life) {
            return Ok(());
        }
        if self.nodes[node].paused {
            self.deferred[node].push(Event::Call { node, life, ticket, call, timeout });
            return Ok(());
        }
        let deadline = self.nodes[node].clock.show(self.now) + timeout;
        let caller = self.clients.all.iter().position(|c| c.ticket.is_some_and(|t| t.0 == ticket));
        if let Some(caller) = caller
            && let Some(work) = &mut self.clients.all[caller].work
        {
            work.deadline = deadline;
        }
        self.note_call(node, caller, ticket, &call);
        self.step(node, ReplicaInput::Call { ticket, call, deadline })
    }

    /// Builds the call for one attempt. Half of the writes carry a unique request id.
    fn new_call(&mut self, client: usize, node: usize) -> Result<Option<Call>, Violation> {
        let unique = self.choices.chance("unique", 500);
        let request = u128::from(self.choices.bits("request")) << 64 | u128::from(self.next_ticket);
        let call = S::new_call(self, client, node, request, unique)?;
        if let (Some(Call::Barrier), Some(work)) = (&call, &mut self.clients.all[client].work) {
            work.floor = self.clients.floor;
        }
        Ok(call)
    }

    fn retry_later(&mut self, client: usize, mean: Micros) {
        let at = self.now + self.choices.wait("again-after", mean);
        let c = &mut self.clients.all[client];
        c.turn += 1;
        c.ticket = None;
        self.queue.push(at, Event::RunClient { client, turn: c.turn });
    }

    /// Checks a replica's response and routes it to the caller.
    pub(super) fn on_response(&mut self, node: usize, ticket: Ticket, outcome: Outcome) -> Verdict {
        self.hash.fold(ticket.0);
        self.note_outcome(node, ticket, &outcome);
        if let Some((began, to)) = self.changes.remove(&ticket) {
            return self.suite.on_change_response(began, &to, &outcome);
        }
        S::on_outcome(self, node, ticket, &outcome)?;
        let holder = self.clients.all.iter().position(|c| c.ticket.is_some_and(|t| t.0 == ticket));
        let Some(client) = holder else { return Ok(()) };
        self.choices.enter(Stream::Reply, Actor::Client(client), "");
        let verdict = self.on_client_outcome(client, node, outcome);
        self.choices.leave();
        verdict
    }

    /// Handles the outcome of a client's call.
    fn on_client_outcome(&mut self, client: usize, node: usize, outcome: Outcome) -> Verdict {
        match outcome {
            Outcome::Committed { at, result } => self.on_write_committed(client, node, at, result),
            Outcome::Ready { applied, age } => {
                let Some(work) = self.clients.all[client].work.take() else { return Ok(()) };
                if age != 0 || applied < work.floor {
                    let name = &self.nodes[node].name;
                    let what = format!(
                        "{name} is ready at {applied} (age {age}), although {} was \
                         already acknowledged",
                        work.floor
                    );
                    return Err(Violation::new(READS, what));
                }
                let Work { operation, floor, .. } = work;
                S::on_completed(self, Completed { client, node, operation, write: None, floor })?;
                self.progress_moved();
                self.finish_operation(client);
                Ok(())
            }
            Outcome::NotCommitted(why) => {
                // The client sometimes abandons a rejected command, which must then never take
                // effect.
                let give_up = self.choices.chance("gives-up", 300);
                let refused = self.clients.all[client].work.as_ref().is_some_and(|it| it.refused);
                // An idle client would excuse the lack of a leader in a partial partition.
                let awaits_leader = self.phase == Phase::Partitioned
                    && matches!(why, Refusal::NotLeader { .. } | Refusal::Deadline);
                if give_up && refused && !awaits_leader && S::abandon(self, client, node) {
                    self.clients.all[client].work = None;
                    self.finish_operation(client);
                    return Ok(());
                }
                self.retry_later(client, 60_000);
                Ok(())
            }
            Outcome::Unknown(_) => {
                self.on_unknown_outcome(client);
                Ok(())
            }
            Outcome::Confirmed(_) => {
                let what = "a client received a confirmation without sending a query";
                Err(Violation::new(READS, what))
            }
        }
    }

    fn on_write_committed(
        &mut self,
        client: usize,
        node: usize,
        at: LogId,
        result: Bytes,
    ) -> Verdict {
        self.hash.bytes(&result);
        let Some(work) = self.clients.all[client].work.take() else { return Ok(()) };
        self.clients.all[client].acked += 1;
        self.clients.floor = self.clients.floor.max(at.index);
        self.progress_moved();
        // At the deadline, a replica acknowledges a committed write even if it has not applied it.
        let late = self.nodes[node].clock.show(self.now) >= work.deadline;
        if !late {
            self.nodes[node].answered.on_answer(at);
        }
        let floor = if late { Index(0) } else { at.index };
        let (operation, write) = (work.operation, Some((at, result)));
        S::on_completed(self, Completed { client, node, operation, write, floor })?;
        self.finish_operation(client);
        Ok(())
    }

    fn progress_moved(&mut self) {
        self.lasting.on_served(self.now);
        if self.phase != Phase::Active {
            self.progress.moved(self.now);
        }
    }

    fn on_unknown_outcome(&mut self, client: usize) {
        if let Some(work) = &mut self.clients.all[client].work {
            work.refused = false;
        }
        self.retry_later(client, 60_000);
    }

    /// Times out a client's call. The outcome is then unknown.
    pub(super) fn on_client_timeout(&mut self, client: usize, ticket: Ticket) {
        if self.clients.all[client].ticket.is_some_and(|t| t.0 == ticket) {
            self.note(None, || What::GaveUp { client, ticket: ticket.0 });
            self.on_unknown_outcome(client);
        }
    }

    /// Reads a node's local state. If the process is paused, schedules a retry and returns `false`.
    fn local_read(&mut self, client: usize, node: usize) -> Result<bool, Violation> {
        if self.nodes[node].paused {
            self.retry_later(client, 50_000);
            return Ok(false);
        }
        S::read_locally(self, node)?;
        Ok(true)
    }
}
