//! The event loop. It owns the replica of one Raft group, feeds it inputs and performs its effects.
//!
//! The loop is a task. That of group 0 shares a dedicated thread with the transport, and the others run on the caller's
//! runtime.

mod barriers;
mod divergence;
pub(crate) mod lanes;
pub(crate) mod link;
mod observe;
mod reconfigure;
pub(crate) mod rollback;
mod scrub;
mod simulated;
mod stop;

pub(crate) use stop::OnDivergence;
pub use stop::Stopped;

use crate::clock;
use crate::handle::inbox::{Inbox, Input};
use crate::handle::milestones::{CallTimes, Milestones};
use crate::handle::reply::{Outbox, Reply};
use crate::handle::state::Phase;
use crate::handle::{Caller, ClientCall, Handle, is_write};
use crate::log_limiter::LogLimiter;
use crate::metrics::labels::CALLER_LEFT;
use crate::peer::{PeerEvent, reach};
use barriers::Barriers;
use holdfast_consensus::duty::handover::Handover;
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::fault::{Refusal, StopReason};
use holdfast_consensus::job::{Call, Done, ReplicaEffect, ReplicaInput};
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::replica::Replica;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{MemberId, Membership, Micros, Ticket};
use holdfast_env as env;
use holdfast_env::Task;
use holdfast_log::{Log, RealDisk};
use lanes::{Lanes, Workers, panicked};
use link::{Link, reject_undelivered};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// A log on real files.
pub type RealLog = Log<RealDisk>;

/// The most calls in one step, so that protocol messages are handled in between.
const CALLS_PER_STEP: usize = 256;
/// The longest time that a changed status stays unpublished.
const PUBLISH_WITHIN: Micros = 5_000;
/// How often an idle replica publishes its status.
const REFRESH: Micros = 1_000_000;
/// The longest sleep, so that a clock jump after a suspend is noticed.
const MAX_SLEEP: Duration = Duration::from_secs(1);

thread_local! {
    static IS_IN_PRIMARY_LOOP: Cell<bool> = const { Cell::new(false) };
}

/// True while this thread runs a turn of group 0. A panic hook cannot tell that from the thread's name, because the
/// thread also serves peers that are not authenticated yet.
#[must_use]
pub fn is_in_primary_loop() -> bool {
    IS_IN_PRIMARY_LOOP.get()
}

/// A call that waits for its outcome.
struct PendingCall {
    reply: Reply,
    times: CallTimes,
    is_batched: bool,
    is_write: bool,
    /// Its outcome tells a client something about the state.
    serves_client: bool,
    _permit: OwnedSemaphorePermit,
}

/// A replica with its storage, before its first input.
pub(crate) struct Opened<M: StateMachine> {
    pub(crate) replica: Replica<RealLog, M>,
    pub(crate) log: RealLog,
    pub(crate) machine: M,
}

/// The state of the loop.
pub(crate) struct Runner<M: StateMachine> {
    replica: Replica<RealLog, M>,
    lanes: Lanes<M>,
    link: Link,
    handle: Handle,
    scrubber: Task<()>,
    /// The callers of each call. Only a barrier has more than one.
    waiting: BTreeMap<Ticket, Vec<PendingCall>>,
    barriers: Barriers,
    milestones: Milestones,
    next_ticket: Ticket,
    /// The time of the current step.
    now: Micros,
    /// The inputs of the next step.
    burst: Vec<ReplicaInput<RealLog, M>>,
    effects: Vec<ReplicaEffect<RealLog, M>>,
    /// Callers that have new outcomes and have not been woken yet.
    to_wake: Vec<Arc<Outbox>>,
    /// Member names for log lines.
    names: Membership,
    /// The members of every configuration that this process has known to be committed, and when each was
    /// removed.
    past_members: BTreeMap<MemberId, Option<Micros>>,
    has_been_ready: bool,
    /// The published status has a dispute about digests.
    has_reported_dispute: bool,
    leads_since: Option<Micros>,
    log_limiter: LogLimiter,
    stopped: Option<StopReason>,
    /// Why the member must be fenced when the loop ends.
    rolled_back: Option<String>,
    /// Why no call is accepted, while a rival cluster takes precedence.
    displaced: Option<String>,
    /// The loop itself panicked, so the replica must not be called again.
    is_poisoned: bool,
    handover: Option<Handover>,
    /// When to publish the status, if it has changed.
    publish_at: Option<Micros>,
    published_at: Micros,
}

impl<M: StateMachine> Runner<M> {
    /// Takes the first step and publishes the status. Call it inside a tokio runtime.
    pub(crate) fn start(opened: Opened<M>, link: Link, handle: Handle, workers: Workers) -> Self {
        let Opened { replica, log, machine } = opened;
        // The boot number makes tickets unique across restarts, so a late response cannot match a new call.
        let next_ticket = Ticket((log.recovered().boot << 40) + 1);
        let scrubber =
            env::spawn(scrub::run(log.reader().scrub(), Arc::clone(&link.host), handle.clone()));
        let lanes =
            Lanes::new((log, machine), workers, handle.inbox.clone(), Arc::clone(&handle.metrics));
        let mut runner = Self {
            names: replica.core().membership().1.clone(),
            replica,
            lanes,
            link,
            handle,
            scrubber,
            waiting: BTreeMap::new(),
            barriers: Barriers::default(),
            milestones: Milestones::default(),
            next_ticket,
            now: clock::now(),
            burst: Vec::new(),
            effects: Vec::new(),
            to_wake: Vec::new(),
            past_members: BTreeMap::new(),
            has_been_ready: false,
            has_reported_dispute: false,
            leads_since: None,
            log_limiter: LogLimiter::default(),
            stopped: None,
            rolled_back: None,
            displaced: None,
            is_poisoned: false,
            handover: None,
            publish_at: None,
            published_at: 0,
        };
        runner.link.configured(&runner.names);
        runner.check_for_rollback();
        runner.check_for_rivals();
        runner.burst.push(ReplicaInput::Wake);
        runner.step();
        // Invariant: a running replica has published whether it is fenced. Otherwise tasks would write to its directory.
        runner.publish();
        runner.handle.state.update(|p| p.phase = Phase::Running);
        runner
    }

    /// Runs until the replica stops.
    pub(crate) async fn run(mut self, inbox: Inbox) -> Stopped<M> {
        let mut inputs = Vec::new();
        while let Some(sleep) = self.turn(&mut inputs) {
            inbox.take(&mut inputs, CALLS_PER_STEP, sleep).await;
        }
        self.finish(inbox)
    }

    /// Handles the inputs and the timers. Returns how long to wait for more, or `None` if the loop ends.
    fn turn(&mut self, inputs: &mut Vec<Input>) -> Option<Duration> {
        IS_IN_PRIMARY_LOOP.set(self.link.group == 0);
        let sleep = catch_unwind(AssertUnwindSafe(|| self.advance(inputs)));
        IS_IN_PRIMARY_LOOP.set(false);
        sleep.unwrap_or_else(|payload| {
            self.is_poisoned = true;
            self.fail(panicked("the event loop", &*payload));
            None
        })
    }

    fn advance(&mut self, inputs: &mut Vec<Input>) -> Option<Duration> {
        self.now = clock::now();
        // The deletion guard reads the time of the last leader contact, so the status must stay
        // fresh without traffic.
        let is_stale = inputs.is_empty() && self.now >= self.published_at + REFRESH;
        self.check_for_rivals();
        for input in inputs.drain(..) {
            if !self.take(input) {
                return None;
            }
        }
        self.step();
        self.now = clock::now();
        if is_stale || self.replica.next_deadline().is_some_and(|at| at <= self.now) {
            self.burst.push(ReplicaInput::Wake);
            self.step();
        }
        self.hand_over();
        if self.is_over() {
            return None;
        }
        if self.now >= self.publish_at.unwrap_or(self.published_at + REFRESH) || is_stale {
            self.publish();
        }
        let handover =
            self.handover.as_ref().map(|it| it.due_at().unwrap_or(Micros::MAX).min(it.deadline()));
        let wake_at =
            [self.replica.next_deadline(), self.publish_at, handover].into_iter().flatten().min();
        Some(wake_at.map_or(MAX_SLEEP, |at| {
            Duration::from_micros(at.saturating_sub(self.now)).min(MAX_SLEEP)
        }))
    }

    fn check_for_rivals(&mut self) {
        let displaced = self.link.host.displacement();
        if displaced == self.displaced {
            return;
        }
        match &displaced {
            _ if self.link.group != 0 => {}
            Some(why) => tracing::error!("{why}"),
            None => {
                tracing::info!("the other cluster has stopped or yields, so this member serves")
            }
        }
        (self.displaced, self.publish_at) = (displaced, Some(0));
    }

    /// Adds an input to the next step. Returns false if the loop must end immediately.
    fn take(&mut self, input: Input) -> bool {
        match input {
            // Its vote or its acknowledgement would give another member of this cluster a quorum.
            Input::Peer(PeerEvent::Message { .. }) if self.displaced.is_some() => {}
            Input::Peer(PeerEvent::Message { message, .. })
                if self.is_drained()
                    && matches!(&*message, Message::Append { entries, .. } if !entries.is_empty()) =>
                {}
            Input::Request(pending) if self.displaced.is_some() => pending.not_leader(),
            Input::Peer(PeerEvent::Message { from, message, permit }) => {
                drop(permit);
                self.link.received(from, &message);
                self.burst.push(ReplicaInput::Message { from, message: *message });
            }
            Input::Peer(PeerEvent::Undelivered(to, message)) => {
                self.burst.extend(reject_undelivered(to, *message))
            }
            Input::Peer(PeerEvent::Reset(peer)) => self.burst.push(ReplicaInput::PeerReset(peer)),
            Input::Peer(PeerEvent::Hello { .. }) => self.check_for_rollback(),
            Input::Peer(PeerEvent::Gone(_)) => {}
            Input::Done(done) => {
                let done =
                    done.downcast::<Done<RealLog, M>>().expect("only the lanes send results");
                self.burst.push(ReplicaInput::Done(*done));
            }
            Input::Corrupt(fault) => self.burst.push(ReplicaInput::Damaged(fault)),
            Input::Call(call) => self.call(*call),
            Input::Request(pending) => self.advance_request(*pending),
            Input::Reconcile(goal) => self.reconcile(&goal),
            Input::Lease(duration) => self.replica.set_lease_duration(duration),
            Input::Fail(why) => self.fail(why),
            Input::Stop => return self.stop_gracefully(),
        }
        true
    }

    fn call(&mut self, call: ClientCall) {
        let ClientCall { call, term, deadline, reply, called, is_batched, caller, permit } = call;
        self.handle.metrics.inbox_depth.fetch_sub(1, Ordering::Relaxed);
        let displaced = self.displaced.as_ref().map(|_| Refusal::NotLeader { hint: None });
        let serves_client = caller == Caller::Client && !matches!(call, Call::Transfer { .. });
        let is_disputed = serves_client && self.replica.compared().is_disputed();
        let stopping = self.is_stopping().then_some(Refusal::Stopping);
        if let Some(why) = stopping.or(displaced).or(is_disputed.then_some(Refusal::Disputed)) {
            if !reply.reject(why) {
                self.handle.metrics.event(CALLER_LEFT);
            }
            return;
        }
        let (ticket, times) = (self.ticket(), CallTimes { called, taken: self.now });
        let (reply, is_write) = (reply.taken(), is_write(&call));
        let waiting =
            PendingCall { reply, times, is_batched, is_write, serves_client, _permit: permit };
        if matches!(call, Call::Barrier) {
            self.waiting.entry(self.barriers.join(ticket, deadline)).or_default().push(waiting);
        } else if let (Some(term), Call::Propose { command }) = (term, &call) {
            // A forwarded command enters the log in its term or never, so the replica gets this one from itself.
            let (from, within) = (self.replica.core().member(), deadline.saturating_sub(self.now));
            let message = Message::Forward { ticket, term, command: command.clone(), within };
            self.waiting.insert(ticket, vec![waiting]);
            self.burst.push(ReplicaInput::Message { from, message });
        } else {
            self.waiting.insert(ticket, vec![waiting]);
            self.burst.push(ReplicaInput::Call { ticket, call, deadline });
        }
    }

    fn ticket(&mut self) -> Ticket {
        let next = self.next_ticket.next();
        std::mem::replace(&mut self.next_ticket, next)
    }

    /// Passes the collected inputs to the replica. Invariant: a replica that has stopped gets no further input.
    fn step(&mut self) {
        self.burst.extend(self.barriers.take().map(|shared| ReplicaInput::Call {
            ticket: shared.ticket,
            call: Call::Barrier,
            deadline: shared.deadline,
        }));
        // The replica delays an undelivered call before it resends it, so this loop terminates.
        while !self.burst.is_empty() && self.stopped.is_none() {
            self.replica.burst(self.now, &mut self.burst, &mut self.effects);
            self.perform();
        }
        self.burst.clear();
    }

    /// Performs the effects that the replica has produced. Call it after each use of the replica.
    fn perform(&mut self) {
        let mut effects = std::mem::take(&mut self.effects);
        // An input can change the status without any effect, for example if its entry waits for the disk.
        // After a quiet period this is due at once, which saves an idle member a wake-up for each heartbeat.
        self.publish_at.get_or_insert(self.published_at + PUBLISH_WITHIN);
        for effect in effects.drain(..) {
            simulated::report(self.link.group, &effect);
            match effect {
                ReplicaEffect::Send {
                    to,
                    message: Message::ForwardReply { ticket, outcome },
                    ..
                } if to == self.replica.core().member() => self.complete(ticket, outcome),
                ReplicaEffect::Send { to, message, lane } => {
                    // An inquiry about a forwarded write has no time left.
                    if matches!(message, Message::Forward { within: 1.., .. }) {
                        self.handle.metrics.forwarded.fetch_add(1, Ordering::Relaxed);
                    }
                    let message = self.withhold_disputed_reply(message);
                    self.burst.extend(self.link.send(to, message, lane));
                }
                ReplicaEffect::Run(job) => self.lanes.run(job),
                ReplicaEffect::Answer { ticket, outcome } => self.complete(ticket, outcome),
                ReplicaEffect::Observe(event) => self.observe(&event),
                ReplicaEffect::Stop(reason) => self.stopped = Some(reason),
            }
        }
        self.effects = effects;
        if self.is_dispute_news() {
            // Local reads do not pass through this loop.
            self.publish();
        }
        self.to_wake.drain(..).for_each(|outbox| outbox.wake());
    }

    fn complete(&mut self, ticket: Ticket, outcome: Outcome) {
        let Some(callers) = self.waiting.remove(&ticket) else {
            return self.transfer_completed(ticket, &outcome);
        };
        if !self.has_been_ready {
            // The caller may read from this replica as soon as it has its outcome.
            self.publish();
        }
        for (outcome, waiting) in std::iter::repeat_n(outcome, callers.len()).zip(callers) {
            self.respond(waiting, outcome);
        }
    }

    fn respond(&mut self, waiting: PendingCall, outcome: Outcome) {
        let outcome = if waiting.serves_client { self.withhold_disputed(outcome) } else { outcome };
        let metrics = &self.handle.metrics;
        if waiting.is_batched {
            metrics.calls.note(self.now.saturating_sub(waiting.times.called));
        }
        let timed_out = matches!(
            outcome,
            Outcome::Unknown(Refusal::Deadline) | Outcome::NotCommitted(Refusal::Deadline)
        );
        if waiting.is_write && timed_out && (waiting.is_batched || waiting.reply.claim_timeout()) {
            self.handle.count_timeout();
        }
        if let Outcome::Committed { at, .. } = &outcome {
            waiting.reply.note(self.milestones.on_completed(
                at.index,
                waiting.times,
                self.now,
                &metrics.writes,
            ));
        }
        if !waiting.reply.respond(outcome, &mut self.to_wake) {
            metrics.event(CALLER_LEFT);
        }
    }

    fn observe(&mut self, event: &Event) {
        self.milestones.note(event, self.now);
        let host = &self.link.host;
        match event {
            Event::Membership { .. } => {
                self.names = self.replica.core().membership().1.clone();
                self.link.configured(&self.names);
            }
            Event::Leader { leader: Some(leader), .. } => {
                self.log_limiter.clear(observe::NO_QUORUM);
                if !self.names.names.contains_key(leader) {
                    // A member that has just joined has no configuration yet, but the handshakes have the names.
                    let seen = host.peers.seen().into_iter();
                    self.names.names.extend(seen.map(|(name, seen)| (seen.hello.member, name)));
                }
            }
            Event::Role { role, .. } => {
                self.leads_since = (*role == RoleKind::Leader).then_some(self.now)
            }
            _ => {}
        }
        if matches!(event, Event::Membership { .. } | Event::Leader { .. } | Event::Role { .. }) {
            self.publish_at = Some(0);
        }
        let missed = || reach::unreachable_hint(&host.peers.missed());
        match self.link.group {
            0 => observe::report(event, &self.names, host, &self.log_limiter, &missed),
            group => observe::report_in(group, event, host, &self.log_limiter),
        }
    }

    fn publish(&mut self) {
        (self.publish_at, self.published_at) = (None, self.now);
        let mut status = self.replica.status(self.now);
        if let Some(why) = &mut status.fenced {
            *why = self.link.host.explain(&self.link.fence_problem(why));
            status.not_ready = Some(format!("this member is fenced: {why}"));
        }
        if let Some(why) = status.not_ready.as_mut().filter(|_| status.leader.is_none()) {
            why.push_str(&reach::unreachable_hint(&self.link.host.peers.missed()));
        }
        status.not_ready = self.displaced.clone().or(status.not_ready);
        if self.replica.core().membership().0 <= status.commit {
            self.past_members.values_mut().for_each(|at| *at = at.or(Some(self.now)));
            self.past_members.extend(status.membership.names.keys().map(|id| (*id, None)));
        }
        let dispute = self.report_divergence();
        self.replica.set_rejects_clients(dispute.is_some() || self.displaced.is_some());
        let core = self.replica.core();
        self.handle.metrics.leased.store(core.leased(self.now).is_some().into(), Ordering::Relaxed);
        self.handle.state.set_leaving(core.leaving());
        self.link.host.copied_groups.on_progress(self.link.group, core);
        self.link.update_hello(&self.replica, &status);
        self.has_been_ready |= status.not_ready.is_none();
        self.handle.state.update(|p| {
            p.dispute = dispute;
            p.write_stalled = core.write_stalled();
            p.keeping_up = core.keeping_up(self.now);
            p.election_timeout = core.election_timeout();
            p.handed_over_by = core.handed_over_by();
            p.slow_disk = core.slow_disk();
            if p.replica.as_ref().is_some_and(|before| before.durable != status.durable) {
                p.written_at = self.now;
            }
            p.slow_links = core.slow_links();
            p.is_settled =
                status.membership.outgoing.is_empty() && core.membership().0 <= status.commit;
            (p.caught_up, p.leads_since, p.replica) =
                (self.has_been_ready, self.leads_since, Some(status));
        });
    }
}
