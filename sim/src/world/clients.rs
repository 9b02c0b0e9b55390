//! The life cycle of clients: they draw an operation, call a node, and retry until it has an outcome.
//! The [`Subject`] supplies the operations and checks their results.

use super::{Event, Subject, WorldOf};
use crate::check::{READS, Verdict, Violation};
use crate::choices::{Actor, Stream};
use crate::profile::Setup;
use crate::trace::What;
use bytes::Bytes;
use holdfast_consensus::job::{Call, ReplicaInput};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Index, LogId, Micros, Ticket};
use std::fmt::Debug;

/// The operation that a client is working on.
#[derive(Debug)]
struct Work<O> {
    operation: O,
    /// When the replica must have answered, on its own clock.
    deadline: Micros,
    /// True while every attempt was refused for sure.
    refused: bool,
    /// What a barrier must cover.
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
    /// Operations that came to their end, those that were given up among them.
    ended: u64,
    /// Number of the operation it is at, or begins next; [`NO_MORE`] if a tape has no further one.
    operation: u64,
}

/// A client whose tape has come to its end.
const NO_MORE: u64 = u64::MAX;

impl<O> Client<O> {
    const fn is_done(&self, quota: u64) -> bool {
        self.work.is_none() && (self.ended >= quota || self.operation == NO_MORE)
    }
}

/// All of them.
pub(crate) struct Clients<O> {
    all: Vec<Client<O>>,
    quota: u64,
    /// Highest index acknowledged to anybody.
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

    pub(super) fn acked(&self) -> u64 {
        self.all.iter().map(|c| c.acked).sum()
    }

    pub(super) fn done(&self) -> bool {
        self.all.iter().all(|c| c.is_done(self.quota))
    }

    pub(super) fn nearly_done(&self) -> bool {
        self.finished() * 10 >= self.quota * self.all.len() as u64 * 8 || self.done()
    }

    /// Operations that were begun, registrations of sessions among them.
    pub(super) fn begun(&self) -> u64 {
        self.all.iter().map(|c| c.ended + u64::from(c.work.is_some())).sum()
    }

    /// Operations that came to their end.
    pub(super) fn finished(&self) -> u64 {
        self.all.iter().map(|c| c.ended).sum()
    }

    /// True if no operation is under way.
    pub(super) fn nobody_waits(&self) -> bool {
        self.all.iter().all(|c| c.work.is_none())
    }

    /// True if no client wants to begin another operation.
    pub(super) fn nobody_wants(&self) -> bool {
        self.all.iter().all(|c| c.ended >= self.quota || c.operation == NO_MORE)
    }

    pub(super) fn who_waits(&self) -> String {
        let waiting = self.all.iter().enumerate().filter(|(_, c)| c.work.is_some());
        let text: Vec<String> =
            waiting.map(|(n, c)| format!("client {n} at {:?}", c.work)).collect();
        text.join("; ")
    }
}

impl<S: Subject> WorldOf<S> {
    /// A client does something: begins an operation, or tries again.
    pub(super) fn act(&mut self, client: usize, turn: u64) -> Verdict {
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
            let work = |operation| Work { operation, deadline: 0, refused: true, floor: Index(0) };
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
        let node = self.served_by(picked);
        if self.nodes[node].process().is_none() {
            self.later(client, 50_000);
            return Ok(());
        }
        let (_, locally) = self.setup.workload.reads();
        if self.choices.chance("reads-locally", locally) && !self.local_read(client, node)? {
            return Ok(());
        }
        self.call(client, node)
    }

    /// Plans the next operation of a client, after a pause. Its time is on the tape as a point in
    /// time, so that a tape may lose operations without moving those behind them.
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
        let at = self.choices.when("time", self.now, self.setup.pause_before(next));
        self.choices.leave();
        self.queue.push(at, Event::Act { client, turn });
    }

    /// An operation has come to its end.
    fn ended(&mut self, client: usize) {
        let c = &mut self.clients.all[client];
        c.ended += 1;
        c.operation = c.operation.saturating_add(1);
        self.next_operation(client);
    }

    fn call(&mut self, client: usize, node: usize) -> Verdict {
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        let patience = self.choices.between("patience", 300_000, 2_500_000);
        let call = self.new_call(client)?;
        self.clients.all[client].ticket = Some((ticket, node));
        let give_up = self.now + patience + 4_000_000;
        self.queue.push(give_up, Event::GiveUp { client, ticket });
        if self.nodes[node].paused {
            // The kernel accepts the connection; it is read once the process goes on.
            let life = self.nodes[node].life;
            self.held[node].push(Event::Call { node, life, ticket, call, patience });
            return Ok(());
        }
        let deadline = self.nodes[node].clock.show(self.now) + patience;
        if let Some(work) = &mut self.clients.all[client].work {
            work.deadline = deadline;
        }
        self.note_call(node, Some(client), ticket, &call);
        self.step(node, ReplicaInput::Call { ticket, call, deadline })
    }

    /// A process that stood still reads a call that was made to it meanwhile.
    pub(super) fn late_call(
        &mut self,
        node: usize,
        life: u64,
        ticket: Ticket,
        call: Call,
        patience: Micros,
    ) -> Verdict {
        if !self.lives(node, life) {
            return Ok(());
        }
        if self.nodes[node].paused {
            self.held[node].push(Event::Call { node, life, ticket, call, patience });
            return Ok(());
        }
        let deadline = self.nodes[node].clock.show(self.now) + patience;
        let caller = self.clients.all.iter().position(|c| c.ticket.is_some_and(|t| t.0 == ticket));
        if let Some(caller) = caller
            && let Some(work) = &mut self.clients.all[caller].work
        {
            work.deadline = deadline;
        }
        self.note_call(node, caller, ticket, &call);
        self.step(node, ReplicaInput::Call { ticket, call, deadline })
    }

    /// The call of one attempt. Half of the writes carry a request id of their own.
    fn new_call(&mut self, client: usize) -> Result<Call, Violation> {
        let unique = self.choices.chance("unique", 500);
        let request = u128::from(self.choices.bits("request")) << 64 | u128::from(self.next_ticket);
        let call = S::new_call(self, client, request, unique)?;
        if let (Call::Barrier, Some(work)) = (&call, &mut self.clients.all[client].work) {
            work.floor = self.clients.floor;
        }
        Ok(call)
    }

    fn later(&mut self, client: usize, mean: Micros) {
        let at = self.now + self.choices.wait("again-after", mean);
        let c = &mut self.clients.all[client];
        c.turn += 1;
        c.ticket = None;
        self.queue.push(at, Event::Act { client, turn: c.turn });
    }

    /// An answer of a replica.
    pub(super) fn answered(&mut self, node: usize, ticket: Ticket, outcome: Outcome) -> Verdict {
        self.hash.fold(ticket.0);
        self.note_outcome(node, ticket, &outcome);
        if let Some((began, to)) = self.changes.remove(&ticket) {
            return self.suite.on_change_answered(began, &to, &outcome);
        }
        S::on_outcome(self, node, ticket, &outcome)?;
        let holder = self.clients.all.iter().position(|c| c.ticket.is_some_and(|t| t.0 == ticket));
        let Some(client) = holder else { return Ok(()) };
        self.choices.enter(Stream::Reply, Actor::Client(client), "");
        let verdict = self.heard(client, node, outcome);
        self.choices.leave();
        verdict
    }

    /// A client hears the outcome of its call.
    fn heard(&mut self, client: usize, node: usize, outcome: Outcome) -> Verdict {
        match outcome {
            Outcome::Committed { at, result } => self.committed_answer(client, node, at, result),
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
                self.ended(client);
                Ok(())
            }
            Outcome::NotCommitted(_) => {
                // Now and then the command is given up: then it must never take effect.
                let give_up = self.choices.chance("gives-up", 300);
                let refused = self.clients.all[client].work.as_ref().is_some_and(|it| it.refused);
                if give_up && refused && S::abandon(self, client, node) {
                    self.clients.all[client].work = None;
                    self.ended(client);
                    return Ok(());
                }
                self.later(client, 60_000);
                Ok(())
            }
            Outcome::Unknown(_) => {
                self.unknown(client);
                Ok(())
            }
            Outcome::Confirmed(_) => {
                let what = "a client received a confirmation without sending a query";
                Err(Violation::new(READS, what))
            }
        }
    }

    fn committed_answer(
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
        // At its deadline a committed write is answered even if this replica has not applied it.
        let late = self.nodes[node].clock.show(self.now) >= work.deadline;
        if !late {
            self.nodes[node].answered.on_answer(at);
        }
        let floor = if late { Index(0) } else { at.index };
        let (operation, write) = (work.operation, Some((at, result)));
        S::on_completed(self, Completed { client, node, operation, write, floor })?;
        self.ended(client);
        Ok(())
    }

    fn progress_moved(&mut self) {
        if self.phase != super::Phase::Active {
            self.progress.moved(self.now);
        }
    }

    fn unknown(&mut self, client: usize) {
        if let Some(work) = &mut self.clients.all[client].work {
            work.refused = false;
        }
        self.later(client, 60_000);
    }

    /// A client stops waiting: the outcome is unknown.
    pub(super) fn give_up(&mut self, client: usize, ticket: Ticket) {
        if self.clients.all[client].ticket.is_some_and(|t| t.0 == ticket) {
            self.note(None, || What::GaveUp { client, ticket: ticket.0 });
            self.unknown(client);
        }
    }

    /// Reads on a node; `false` if the client shall wait because the process is paused.
    fn local_read(&mut self, client: usize, node: usize) -> Result<bool, Violation> {
        if self.nodes[node].paused {
            self.later(client, 50_000);
            return Ok(false);
        }
        S::read_locally(self, node)?;
        Ok(true)
    }
}
