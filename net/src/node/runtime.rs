//! The core loop: one thread that owns the replica, gives it inputs and carries out its effects.

use super::inbox::Inbox;
use super::lanes::Lanes;
use super::leaving::Leaving;
use super::milestones::{Came, Milestones};
use super::probation::with_remedy;
use super::reply::{Outbox, Reply};
use super::state::{Phase, State};
use super::{Input, Node, RealLog, RealStore, members, observe, reach};
use crate::clock;
use crate::metrics::Metrics;
use crate::peer::{Configured, PeerEvent, Peers};
use crate::said::Said;
use holdfast_consensus::change::{Change, ChangeRefusal};
use holdfast_consensus::comparison::Told;
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_consensus::fault::{Refusal, StopReason};
use holdfast_consensus::job::{Call, ReplicaEffect, ReplicaInput};
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::replica::Replica;
use holdfast_consensus::testimony::Past;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{Index, MemberId, Membership, Micros, Ticket};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Most calls of one step: what keeps the cluster together comes between two of them.
const CALLS: usize = 256;
/// Longest time that a changed status stays unpublished, in microseconds.
const PUBLISH_WITHIN: Micros = 5_000;
/// The status of an idle node is published again after this long, in microseconds.
const REFRESH: Micros = 1_000_000;
/// How long a change of the configuration is watched. It ends all the same.
const CHANGE_WITHIN: Micros = 60_000_000;
/// Longest sleep, so that a clock that jumped over a suspend is noticed.
const NAP: Duration = Duration::from_secs(1);

/// A call that waits for its outcome.
struct Waiting {
    reply: Reply,
    came: Came,
    /// Somebody else measures how long it takes.
    measured: bool,
    _permit: OwnedSemaphorePermit,
}

/// Why the loop ended.
pub(super) enum End {
    /// The node was asked to stop.
    Asked,
    /// The replica stopped.
    Stopped(StopReason),
}

/// The answer that a call gets whose message was certainly never sent: the member that was to
/// lead did not take it, so another may. Other messages are sent again by Raft itself.
pub(crate) fn bounce<L: LogStore, M: StateMachine>(
    to: MemberId,
    unsent: Message,
) -> Option<ReplicaInput<L, M>> {
    let refusal = Refusal::NotLeader { hint: None };
    let message = match unsent {
        Message::Forward { ticket, .. } => {
            Message::ForwardReply { ticket, outcome: Outcome::NotCommitted(refusal) }
        }
        Message::ReadIndex { ticket, .. } => {
            Message::ReadIndexReply { ticket, result: Err(refusal) }
        }
        // States that were told are told again.
        message if Told::of(&message).is_some() => return None,
        Message::Confirm { ticket, .. } => Message::ConfirmReply { ticket, result: Err(refusal) },
        _ => return None,
    };
    Some(ReplicaInput::Message { from: to, message })
}

/// The loop's state.
pub(super) struct Runtime {
    pub(super) replica: Replica<RealLog, RealStore>,
    pub(super) inbox: Inbox,
    pub(super) lanes: Lanes,
    pub(super) peers: Peers,
    pub(super) metrics: Arc<Metrics>,
    pub(super) state: Arc<State>,
    waiting: BTreeMap<Ticket, Waiting>,
    milestones: Milestones,
    next_ticket: Ticket,
    out: Vec<ReplicaEffect<RealLog, RealStore>>,
    /// Answers to calls whose message could not be sent.
    bounced: Vec<ReplicaInput<RealLog, RealStore>>,
    /// Connections that have outcomes and do not know it yet.
    to_wake: Vec<Arc<Outbox>>,
    /// When the burst at hand came.
    now: Micros,
    /// What has come since the last step.
    burst: Vec<ReplicaInput<RealLog, RealStore>>,
    names: Membership,
    /// The configuration whose members are dialled.
    followed: Membership,
    /// This member, and what its directory held at the start.
    past: (MemberId, Past),
    /// What it has forgotten of its own past, if others have proved that meanwhile.
    pub(super) forgotten: Option<String>,
    /// The last entry whose configuration names this node; zero before it was a member.
    named: Index,
    /// True once this node has been ready.
    serves: bool,
    /// Since when this node leads, if it does.
    pub(super) leads_since: Option<Micros>,
    /// `initial_members`, to be compared with the members in the log.
    listed: Vec<String>,
    pub(super) said: Said,
    stopped: Option<StopReason>,
    leaving: Option<Leaving>,
    /// When the status changed first since it was published.
    dirty: Option<Micros>,
    published_at: Micros,
    /// A change that nobody should wait for, such as a new role.
    urgent: bool,
    pub(super) election_max_ms: u64,
}

impl Runtime {
    /// The number of the start makes tickets unique across restarts: a late answer to a call of the process
    /// before must not be taken for one of this process.
    pub(super) fn new(
        replica: Replica<RealLog, RealStore>,
        inbox: Inbox,
        lanes: Lanes,
        node: &Node,
        past: Past,
    ) -> Self {
        let past = (replica.core().member(), past);
        Self {
            replica,
            inbox,
            lanes,
            peers: node.peers.clone(),
            metrics: Arc::clone(&node.metrics),
            state: Arc::clone(&node.state),
            waiting: BTreeMap::new(),
            milestones: Milestones::default(),
            next_ticket: Ticket((past.1.boot << 40) + 1),
            out: Vec::new(),
            bounced: Vec::new(),
            to_wake: Vec::new(),
            now: 0,
            burst: Vec::new(),
            names: Membership::default(),
            followed: Membership::default(),
            past,
            forgotten: None,
            named: Index(0),
            serves: false,
            leads_since: None,
            listed: node.config.members.iter().map(|member| member.name.clone()).collect(),
            said: Said::default(),
            stopped: None,
            leaving: None,
            dirty: None,
            published_at: 0,
            urgent: true,
            election_max_ms: node.config.timing.election_max_ms,
        }
    }

    /// Runs until the replica stops or somebody asks to.
    pub(super) fn run(&mut self) -> End {
        let mut now = clock::now();
        self.step(now, ReplicaInput::Wake);
        // Invariant: a running node has published whether it is fenced. Tasks write to its directory otherwise.
        self.publish(now);
        self.state.update(|p| p.phase = Phase::Running);
        let mut inputs = Vec::new();
        loop {
            self.publish_if_due(now);
            self.inbox.take(&mut inputs, CALLS, self.nap(now));
            now = clock::now();
            let idle = inputs.is_empty();
            for input in inputs.drain(..) {
                if !self.take(now, input) {
                    return End::Asked;
                }
            }
            self.step_burst(now);
            now = clock::now();
            self.wake_if_due(now);
            self.hand_over(now);
            if idle {
                self.refresh_if_idle(now);
            }
            if let Some(end) = self.end(now) {
                return end;
            }
        }
    }

    /// Stops if somebody remembers more of this member than its directory held at the start.
    fn is_contradicted(&mut self) {
        let (told, status) = (self.peers.told(), self.replica.status(self.now));
        if status.held.is_some() {
            return;
        }
        let (now, highest) = ((status.hard, status.last), self.peers.highest());
        if let Some(why) = self.past.1.forgotten_since(&told, now, highest).map(with_remedy) {
            self.stopped.get_or_insert(StopReason::NeedsOperator(why.clone()));
            self.forgotten.get_or_insert(why);
        }
    }

    /// Why the loop ends now, if it does.
    fn end(&mut self, now: Micros) -> Option<End> {
        if let Some(reason) = self.stopped.take() {
            return Some(End::Stopped(reason));
        }
        // One that was removed and still leads hands over first.
        let leads = self.replica.core().role() == RoleKind::Leader;
        if let Some((_, why)) = self.peers.removal().filter(|_| !leads) {
            tracing::warn!("{why}");
            return Some(End::Asked);
        }
        let leaving = self.leaving.as_ref()?;
        let done = leaving.is_over() && self.waiting.is_empty();
        (done || now >= leaving.until).then_some(End::Asked)
    }

    /// Somebody asked to stop: a leader first hands over, and callers get their answers. False if asked a second
    /// time: then it ends at once.
    fn leave(&mut self, now: Micros) -> bool {
        if self.leaving.is_some() {
            return false;
        }
        self.leaving = Some(Leaving::new(now, 1000 * self.election_max_ms));
        self.state.update(|p| p.phase = Phase::Stopping);
        // Whoever waits for a leader is better off elsewhere.
        let mut out = Vec::new();
        self.replica.refuse_leaderless(&mut out);
        out.into_iter().for_each(|effect| self.carry_out(effect));
        self.wake_connections();
        true
    }

    /// Takes the next step of the hand-over before a stop, if one is due.
    fn hand_over(&mut self, now: Micros) {
        let is_due = |leaving: &&mut Leaving| leaving.look_at().is_some_and(|at| at <= now);
        let Some(leaving) = self.leaving.as_mut().filter(is_due) else { return };
        let (ticket, deadline) = (self.next_ticket, leaving.until);
        let (status, fittest) = (self.replica.status(now), self.replica.core().successor());
        if let Some(to) = leaving.look((now, ticket), &status, &self.state.preferred(), fittest) {
            self.next_ticket = ticket.next();
            self.step(now, ReplicaInput::Call { ticket, call: Call::Transfer { to }, deadline });
        }
    }

    /// How long the loop may sleep.
    fn nap(&self, now: Micros) -> Duration {
        let publish_at = self.dirty.map(|since| since + PUBLISH_WITHIN);
        let leave_at = self.leaving.as_ref().map(|l| l.look_at().unwrap_or(l.until).min(l.until));
        let wakes = [self.replica.next_deadline(), publish_at, leave_at];
        let until = wakes.into_iter().flatten().min();
        until.map_or(NAP, |t| Duration::from_micros(t.saturating_sub(now)).min(NAP))
    }

    fn wake_if_due(&mut self, now: Micros) {
        if self.replica.next_deadline().is_some_and(|at| at <= now) {
            self.step(now, ReplicaInput::Wake);
        }
    }

    /// What is published must not grow old where nothing happens, in an idle cluster of one: the
    /// guard asks when the leader was last heard.
    fn refresh_if_idle(&mut self, now: Micros) {
        if now >= self.published_at + REFRESH {
            self.step(now, ReplicaInput::Wake);
            self.publish(now);
        }
    }

    /// Puts one input to the burst; false if it asks to stop at once.
    fn take(&mut self, now: Micros, input: Input) -> bool {
        let input = match input {
            Input::Peer(PeerEvent::Message { from, message, permit }) => {
                drop(permit);
                self.peers.witness(self.past.0, from, &message);
                ReplicaInput::Message { from, message: *message }
            }
            Input::Peer(PeerEvent::Undelivered(to, message)) => match bounce(to, *message) {
                Some(input) => input,
                None => return true,
            },
            Input::Peer(PeerEvent::Reset(peer)) => ReplicaInput::PeerReset(peer),
            Input::Peer(PeerEvent::Hello(_)) => {
                self.is_contradicted();
                return true;
            }
            Input::Peer(PeerEvent::Gone(_)) => return true,
            Input::Done(done) => ReplicaInput::Done(*done),
            Input::Damaged(fault) => ReplicaInput::Damaged(fault),
            Input::Call(call) => {
                self.metrics.inbox_depth.fetch_sub(1, Ordering::Relaxed);
                if self.leaving.is_some() || self.stopped.is_some() {
                    if !call.reply.refuse(Refusal::Stopping) {
                        self.metrics.event("caller_left");
                    }
                    return true;
                }
                let ticket = self.next_ticket;
                self.next_ticket = ticket.next();
                let (reply, measured) = (call.reply.taken(), call.measured);
                let came = Came { called: call.called, taken: now };
                let waiting = Waiting { reply, came, measured, _permit: call.permit };
                self.waiting.insert(ticket, waiting);
                ReplicaInput::Call { ticket, call: call.call, deadline: call.deadline }
            }
            Input::Members(asked) => {
                self.step_burst(now);
                if self.leaving.is_some() || self.stopped.is_some() {
                    asked.not_leader();
                } else {
                    self.change_members(now, *asked);
                }
                return true;
            }
            Input::Promise(length) => {
                self.replica.promise(length);
                return true;
            }
            Input::Stop => {
                self.step_burst(now);
                return self.leave(now);
            }
        };
        self.burst.push(input);
        true
    }

    fn step(&mut self, now: Micros, input: ReplicaInput<RealLog, RealStore>) {
        self.burst.push(input);
        self.step_burst(now);
    }

    /// One step of the replica for all that has gathered.
    fn step_burst(&mut self, now: Micros) {
        if self.stopped.is_some() {
            return self.burst.clear();
        }
        if self.burst.is_empty() {
            return;
        }
        self.now = now;
        let mut out = std::mem::take(&mut self.out);
        self.replica.burst(now, &mut self.burst, &mut out);
        if !out.is_empty() {
            self.dirty.get_or_insert(now);
        }
        for effect in out.drain(..) {
            self.carry_out(effect);
        }
        self.out = out;
        self.wake_connections();
        // Each bounced call waits in the replica before it is sent again, so this ends.
        while !self.bounced.is_empty() {
            std::mem::swap(&mut self.burst, &mut self.bounced);
            self.step_burst(now);
        }
    }

    fn carry_out(&mut self, effect: ReplicaEffect<RealLog, RealStore>) {
        match effect {
            ReplicaEffect::Send { to, message, lane } => {
                if matches!(message, Message::Forward { .. }) {
                    self.metrics.forwarded.fetch_add(1, Ordering::Relaxed);
                }
                if let Err(unsent) = self.peers.send(to, message, lane) {
                    self.bounced.extend(bounce(to, *unsent));
                }
            }
            ReplicaEffect::Run(job) => self.lanes.run(job),
            ReplicaEffect::Answer { ticket, outcome } => self.answer(ticket, outcome),
            ReplicaEffect::Observe(event) => self.observe(&event),
            ReplicaEffect::Stop(reason) => self.stopped = Some(reason),
        }
    }

    fn answer(&mut self, ticket: Ticket, outcome: Outcome) {
        if self.leaving.as_mut().is_some_and(|l| l.answered(self.now, ticket, &outcome)) {
            return;
        }
        let Some(waiting) = self.waiting.remove(&ticket) else { return };
        if !self.serves {
            // Whoever has an answer may read here at once.
            self.publish(self.now);
        }
        if !waiting.measured {
            self.metrics.calls.note(self.now.saturating_sub(waiting.came.called));
        }
        if let Outcome::Committed { at, .. } = &outcome {
            let (came, parts) = (waiting.came, &self.metrics.writes);
            waiting.reply.note(self.milestones.answered(at.index, came, self.now, parts));
        }
        if !waiting.reply.answer(outcome, &mut self.to_wake) {
            // The client hung up: the outcome stands all the same.
            self.metrics.event("caller_left");
        }
    }

    /// Begins a change of the configuration. Nobody waits for its end: it shows in the configuration.
    pub(super) fn begin_change(
        &mut self,
        now: Micros,
        change: &Change,
    ) -> Result<(), ChangeRefusal> {
        let ticket = self.next_ticket;
        self.next_ticket = ticket.next();
        let mut out = std::mem::take(&mut self.out);
        let begun = self.replica.change(now, ticket, change, now + CHANGE_WITHIN, &mut out);
        out.drain(..).for_each(|effect| self.carry_out(effect));
        self.out = out;
        self.urgent = true;
        self.wake_connections();
        begun
    }

    /// Once for all outcomes of a burst.
    fn wake_connections(&mut self) {
        self.to_wake.drain(..).for_each(|connection| connection.wake());
    }

    fn observe(&mut self, event: &Event) {
        self.milestones.note(event, self.now);
        match event {
            Event::Membership { .. } => {
                self.names = self.replica.status(clock::now()).membership;
                self.urgent = true;
            }
            Event::Leader { leader: Some(leader), .. }
                if !self.names.names.contains_key(leader) =>
            {
                // Adopted, and the first configuration is still on its way: the handshakes know.
                for (name, seen) in self.peers.seen() {
                    self.names.names.insert(seen.hello.member, name);
                }
                self.urgent = true;
            }
            Event::Role { role, .. } => {
                self.leads_since = (*role == RoleKind::Leader).then_some(self.now);
                self.urgent = true;
            }
            Event::Leader { .. } => self.urgent = true,
            _ => {}
        }
        if let Event::Leader { leader: Some(_), .. } = event {
            self.said.over(observe::NO_QUORUM);
        }
        let missed = || reach::missed(&self.peers.missed());
        observe::report(event, &self.names, &self.metrics, &self.said, &missed);
    }

    fn publish_if_due(&mut self, now: Micros) {
        let due = self.dirty.is_some_and(|since| now >= since + PUBLISH_WITHIN);
        if due || self.urgent {
            self.publish(now);
        }
    }

    /// Publishes the status, and what new connections tell the peers.
    pub(super) fn publish(&mut self, now: Micros) {
        (self.dirty, self.urgent) = (None, false);
        self.published_at = now;
        let mut status = self.replica.status(now);
        if let Some(why) = status.not_ready.as_mut().filter(|_| status.leader.is_none()) {
            why.push_str(&reach::missed(&self.peers.missed()));
        }
        let core = self.replica.core();
        let leased = u64::from(core.leased(now).is_some());
        self.metrics.leased.store(leased, Ordering::Relaxed);
        self.state.set_leaving(core.leaving());
        self.tell_compared();
        let (at, _) = core.membership();
        // The log may give up the entry that named it.
        self.named = Some(core.named_at()).filter(|at| *at > Index(0)).unwrap_or(self.named);
        let configured = Configured { at, committed: at <= status.commit, named: self.named };
        self.peers.led_by(status.leader);
        self.peers.present_member(configured, |me| {
            me.term = self.replica.core().durable_term();
            me.durable = status.proved;
            me.commit = status.commit;
            if me.membership != status.membership {
                me.membership = status.membership.clone();
            }
        });
        self.follow(&status.membership);
        self.serves |= status.not_ready.is_none();
        self.state.update(|p| {
            p.caught_up |= status.not_ready.is_none();
            (p.replica, p.leads_since) = (Some(status), self.leads_since);
        });
    }

    /// Dials the members of the configuration in force, and says at the start if `initial_members` names others.
    fn follow(&mut self, membership: &Membership) {
        if self.followed == *membership || membership.names.is_empty() {
            return;
        }
        let before = std::mem::replace(&mut self.followed, membership.clone());
        self.names = membership.clone();
        self.peers.follow(membership);
        tracing::info!("members: {}", members::told(membership));
        if !before.names.is_empty() {
            return;
        }
        let listed: Vec<&str> = self.listed.iter().map(String::as_str).collect();
        let me = self.peers.me().name;
        let difference = reach::difference(&listed, &me, membership, &self.peers.last_known());
        if let Some(text) = difference {
            tracing::warn!("{text}");
        }
    }

    /// Answers everybody who still waits. The replica knows who is in doubt: those whose command entered a
    /// log or was passed on. Peers are told nothing: they learn from their own logs what became of theirs.
    pub(super) fn dismiss(&mut self) {
        let mut out = Vec::new();
        self.replica.dismiss(&mut out);
        for effect in out {
            if let ReplicaEffect::Answer { ticket, outcome } = effect {
                self.answer(ticket, outcome);
            }
        }
        self.wake_connections();
    }
}
