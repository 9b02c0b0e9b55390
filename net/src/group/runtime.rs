//! The loop of one group: a task that owns its replica, gives it inputs and carries out its effects.

use super::GroupStatus;
use super::probation::Account;
use super::start::{Opened, Seat};
use crate::clock;
use crate::node::{RealLog, bounce, close, observe};
use crate::peer::PeerEvent;
use crate::peer::groups::Port;
use crate::said::Said;
use holdfast_consensus::capabilities::Capabilities;
use holdfast_consensus::change::{Change, next_step};
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::fault::{LogFault, StopReason};
use holdfast_consensus::job::{Call, Done, Job, ReplicaEffect, ReplicaInput};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::Replica;
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Membership, Micros, Ticket};
use holdfast_log::RealDisk;
use holdfast_log::home::hold;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};

/// Most inputs of one step.
const BURST: usize = 256;
/// Longest time that a changed status stays unpublished, in microseconds.
const PUBLISH_WITHIN: Micros = 5_000;
/// How long a change of the members is watched. It ends all the same.
const CHANGE_WITHIN: Micros = 60_000_000;
/// Longest sleep, so that a clock that jumped over a suspend is noticed.
const NAP: Duration = Duration::from_secs(1);

/// Something for a group.
pub(super) enum Input {
    /// From the transport.
    Peer(PeerEvent),
    /// From a program.
    Call { call: Call, deadline: Micros, waiting: Waiting },
    /// From the scrub of the log: entries that do not verify any more.
    Damaged(LogFault),
    /// These are to be the members.
    Members(Membership),
    /// Stop immediately, for this reason.
    Fail(String),
    /// Stop in an orderly way.
    Stop,
}

/// Somebody who waits for the outcome of a call.
pub(super) struct Waiting {
    pub(super) reply: oneshot::Sender<Outcome>,
    pub(super) _permit: OwnedSemaphorePermit,
}

/// A job that has ended, with what it had borrowed.
struct Finished<M: StateMachine> {
    log: Option<Box<RealLog>>,
    machine: Option<Box<M>>,
    done: Done<RealLog, M>,
}

pub(super) struct Runtime<M: StateMachine> {
    replica: Replica<RealLog, M>,
    /// Here while no job has it; a lane has one job at a time.
    log: Option<Box<RealLog>>,
    machine: Option<Box<M>>,
    jobs: JoinSet<Finished<M>>,
    burst: Vec<ReplicaInput<RealLog, M>>,
    waiting: BTreeMap<Ticket, Waiting>,
    next_ticket: Ticket,
    status: watch::Sender<Arc<GroupStatus>>,
    /// When the status is to be published.
    publish_at: Option<Micros>,
    stopped: Option<StopReason>,
    /// It was asked to stop, and does so at this time whatever is still open.
    leaving: Option<Micros>,
    port: Arc<Port>,
    disk: RealDisk,
    /// `None` of a member that is held already.
    account: Option<Account>,
    /// What it has forgotten of its own past, if others have proved that meanwhile.
    forgotten: Option<String>,
    said: Said,
    /// Given back before the seat: whoever opens the group again finds the directory free.
    _lock: Box<dyn Send + Sync>,
    seat: Seat,
}

impl<M: StateMachine> Runtime<M> {
    pub(super) fn new(
        seat: Seat,
        port: Arc<Port>,
        opened: Opened<M>,
    ) -> (Self, watch::Receiver<Arc<GroupStatus>>) {
        let Opened { replica, log, machine, lock, first_ticket, disk, account } = opened;
        let first = GroupStatus::of(seat.group, &replica);
        seat.node.peers().follow_in(&port, &first.replica.membership);
        let account = first.replica.held.is_none().then_some(account);
        let (status, seen) = watch::channel(Arc::new(first));
        let runtime = Self {
            replica,
            log: Some(Box::new(log)),
            machine: Some(Box::new(machine)),
            jobs: JoinSet::new(),
            burst: Vec::new(),
            waiting: BTreeMap::new(),
            next_ticket: first_ticket,
            status,
            publish_at: None,
            stopped: None,
            leaving: None,
            port,
            disk,
            account,
            forgotten: None,
            said: Said::default(),
            _lock: lock,
            seat,
        };
        (runtime, seen)
    }

    /// Runs until the replica stops or somebody asks to.
    pub(super) async fn run(mut self, mut inputs: mpsc::UnboundedReceiver<Input>) {
        let mut stopping = self.seat.node.groups().stopping();
        let mut taken = Vec::new();
        self.hear_witnesses();
        self.burst.push(ReplicaInput::Wake);
        self.step();
        while !self.is_over() {
            let nap = self.nap();
            let asked = self.leaving.is_some();
            tokio::select! {
                _ = inputs.recv_many(&mut taken, BURST) => {}
                Some(done) = self.jobs.join_next(), if !self.jobs.is_empty() => self.end_job(done),
                () = tokio::time::sleep(nap) => {}
                _ = stopping.wait_for(|stopping| *stopping), if !asked => self.leave(),
            }
            taken.drain(..).for_each(|input| self.take(input));
            while let Some(done) = self.jobs.try_join_next() {
                self.end_job(done);
            }
            self.step();
        }
        drop(inputs);
        self.end().await;
    }

    fn nap(&self) -> Duration {
        let wakes = [self.replica.next_deadline(), self.publish_at, self.leaving];
        let until = wakes.into_iter().flatten().min();
        let now = clock::now();
        until.map_or(NAP, |at| Duration::from_micros(at.saturating_sub(now)).min(NAP))
    }

    /// Whoever leaves waits until somebody else leads and its callers have their answers.
    fn is_over(&self) -> bool {
        let is_free = || {
            let core = self.replica.core();
            let leads = core.role() == RoleKind::Leader && core.successor().is_some();
            !leads && self.waiting.is_empty()
        };
        self.stopped.is_some()
            || self.leaving.is_some_and(|until| clock::now() >= until || is_free())
    }

    fn take(&mut self, input: Input) {
        match input {
            Input::Peer(PeerEvent::Message { from, message, permit }) => {
                drop(permit);
                self.burst.push(ReplicaInput::Message { from, message: *message });
            }
            Input::Peer(PeerEvent::Undelivered(to, message)) => {
                self.burst.extend(bounce(to, *message));
            }
            Input::Peer(PeerEvent::Reset(peer)) => self.burst.push(ReplicaInput::PeerReset(peer)),
            Input::Peer(PeerEvent::Hello(_)) => self.hear_witnesses(),
            // That is told to group 0.
            Input::Peer(PeerEvent::Gone(_)) => {}
            Input::Call { call, deadline, waiting } => {
                let ticket = self.ticket();
                self.waiting.insert(ticket, waiting);
                self.burst.push(ReplicaInput::Call { ticket, call, deadline });
            }
            Input::Damaged(fault) => self.burst.push(ReplicaInput::Damaged(fault)),
            Input::Members(to) => self.change(&to),
            Input::Fail(why) => {
                self.stopped.get_or_insert(StopReason::NeedsOperator(why));
            }
            Input::Stop => self.leave(),
        }
    }

    /// Stops if somebody remembers more of this member than it can answer for.
    fn hear_witnesses(&mut self) {
        let (told, core) = (self.port.told(), self.replica.core());
        let now = (core.hard(), core.last());
        if let Some(why) = self.account.and_then(|account| account.forgotten(&told, now)) {
            self.stopped.get_or_insert(StopReason::NeedsOperator(why.clone()));
            self.forgotten.get_or_insert(why);
        }
    }

    fn ticket(&mut self) -> Ticket {
        let ticket = self.next_ticket;
        self.next_ticket = ticket.next();
        ticket
    }

    /// One step of the replica for all that has gathered.
    fn step(&mut self) {
        let (now, mut out) = (clock::now(), Vec::new());
        if self.replica.next_deadline().is_some_and(|at| at <= now) {
            self.burst.push(ReplicaInput::Wake);
        }
        // Each call that could not be sent waits in the replica before it is sent again, so this ends.
        while !self.burst.is_empty() && self.stopped.is_none() {
            self.replica.burst(now, &mut self.burst, &mut out);
            self.carry_out(std::mem::take(&mut out));
        }
        if self.publish_at.is_some_and(|at| at <= clock::now()) {
            self.publish();
        }
    }

    fn carry_out(&mut self, effects: Vec<ReplicaEffect<RealLog, M>>) {
        if !effects.is_empty() {
            self.publish_at.get_or_insert(clock::now() + PUBLISH_WITHIN);
        }
        for effect in effects {
            match effect {
                ReplicaEffect::Send { to, message, lane } => {
                    if let Some(account) = &mut self.account {
                        account.says(&message);
                    }
                    let sent = self.seat.node.peers().send_in(&self.port, to, message, lane);
                    if let Err(unsent) = sent {
                        self.burst.extend(bounce(to, *unsent));
                    }
                }
                ReplicaEffect::Run(job) => self.run_job(job),
                ReplicaEffect::Answer { ticket, outcome } => {
                    // Whoever has left does not need it, and the outcome stands all the same.
                    let waiting = self.waiting.remove(&ticket);
                    waiting.and_then(|waiting| waiting.reply.send(outcome).err());
                }
                ReplicaEffect::Observe(event) => self.observe(&event),
                ReplicaEffect::Stop(reason) => self.stopped = Some(reason),
            }
        }
    }

    fn observe(&mut self, event: &Event) {
        let group = self.seat.group;
        observe::report_in(group, event, self.seat.node.metrics(), &self.said);
        match event {
            Event::Role { role: RoleKind::Leader, term } => {
                tracing::info!(group, "leads group {group} in {term}");
            }
            Event::Membership { .. } => {
                self.seat.node.peers().follow_in(&self.port, self.replica.core().membership().1);
            }
            Event::Role { .. } | Event::Leader { .. } => {}
            _ => return,
        }
        self.publish_at = Some(0);
    }

    /// A job has a thread for as long as it takes. So logs of several groups are synced side by side.
    fn run_job(&mut self, job: Job<RealLog, M>) {
        match job {
            Job::Log(job) => {
                let mut log = self.log.take().expect("the log has one job at a time");
                self.jobs.spawn_blocking(move || {
                    let done = Done::Log(job.run(&mut log));
                    Finished { log: Some(log), machine: None, done }
                });
            }
            Job::Apply(job) => {
                let mut machine = self.machine.take().expect("the machine has one job at a time");
                self.jobs.spawn_blocking(move || {
                    let done = Done::Apply(job.run(&mut machine));
                    Finished { log: None, machine: Some(machine), done }
                });
            }
            Job::Side(lane, job) => {
                self.jobs.spawn_blocking(move || {
                    let done = Done::Side(lane, job.run());
                    Finished { log: None, machine: None, done }
                });
            }
        }
    }

    fn end_job(&mut self, ended: Result<Finished<M>, JoinError>) {
        match ended {
            Ok(Finished { log, machine, done }) => {
                self.log = log.or_else(|| self.log.take());
                self.machine = machine.or_else(|| self.machine.take());
                self.burst.push(ReplicaInput::Done(done));
            }
            Err(_) => {
                let why = format!(
                    "a job of group {} panicked; the log has the message. Open the group again",
                    self.seat.group
                );
                self.stopped.get_or_insert(StopReason::NeedsOperator(why));
            }
        }
    }

    /// Leads one step towards these members, if this replica leads and nothing else is under way.
    fn change(&mut self, to: &Membership) {
        let next = next_step(self.replica.core().membership().1, to);
        // Whoever takes part in a group runs a build that follows changes.
        let members = [self.replica.core().membership().1.members(), next.members()].concat();
        let understands = members.into_iter().map(|m| (m, Capabilities::THIS_BUILD)).collect();
        let (now, ticket, mut out) = (clock::now(), self.ticket(), Vec::new());
        let change = Change { to: next, understands };
        let begun = self.replica.change(now, ticket, &change, now + CHANGE_WITHIN, &mut out);
        if let Err(why) = begun {
            tracing::debug!(group = self.seat.group, "the members do not change now: {why}");
        }
        self.carry_out(out);
    }

    /// Somebody asked to stop: leadership goes to a voter that holds as much, and callers get their answers.
    fn leave(&mut self) {
        if self.leaving.is_some() {
            return;
        }
        let within = 2 * 1000 * self.seat.node.config().timing.election_max_ms;
        let deadline = clock::now() + within;
        self.leaving = Some(deadline);
        let mut out = Vec::new();
        self.replica.refuse_leaderless(&mut out);
        self.carry_out(out);
        if let Some(to) = self.replica.core().successor() {
            let (ticket, call) = (self.ticket(), Call::Transfer { to });
            self.burst.push(ReplicaInput::Call { ticket, call, deadline });
        }
    }

    fn publish(&mut self) {
        self.publish_at = None;
        let mut status = GroupStatus::of(self.seat.group, &self.replica);
        status.has_caught_up |= self.status.borrow().has_caught_up;
        self.status.send_replace(Arc::new(status));
    }

    /// Waits for what is under way, and writes down how far the group has come.
    async fn end(mut self) {
        let group = self.seat.group;
        let mut out = Vec::new();
        self.replica.dismiss(&mut out);
        self.carry_out(out);
        while let Some(done) = self.jobs.join_next().await {
            self.end_job(done);
        }
        if let Some(why) = self.forgotten.take() {
            let disk = self.disk.clone();
            if let Ok(Err(e)) = tokio::task::spawn_blocking(move || hold(&disk, &why)).await {
                tracing::error!(group, "failed to persist the fencing of group {group}: {e}");
            }
        }
        let status = GroupStatus::of(group, &self.replica);
        let replica = &status.replica;
        let whole = self.stopped.is_none() && replica.held.is_none();
        if let (true, Some(mut log), Some(mut machine)) = (whole, self.log, self.machine) {
            let (proved, commit) = (replica.proved, replica.commit);
            let closed = tokio::task::spawn_blocking(move || {
                close(&mut *log, &mut *machine, proved, commit)
            });
            if let Ok(Err(why)) = closed.await {
                tracing::warn!(
                    group,
                    "failed to persist the clean shutdown of group {group}: {why}"
                );
            }
        }
        let stopped = match self.stopped {
            Some(reason) => {
                observe::stopped(&self.seat.node, group, &reason);
                tracing::error!(group, "group {group} stops: {reason}");
                reason.to_string()
            }
            None => "it was asked to stop".to_owned(),
        };
        let last = GroupStatus { stopped: Some(stopped), ..status };
        self.status.send_replace(Arc::new(last));
    }
}
