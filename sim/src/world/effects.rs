//! Steps a replica and executes its effects.

use super::Subject;
use super::{Event, WorldOf};
use crate::check::disk_images::Image;
use crate::check::durable_promises::promises_nothing;
use crate::check::step::{Effect, RaftState};
use crate::check::{Verdict, Violation, durable_promises};
use crate::choices::{Actor, Stream};
use crate::faults::Fault;
use crate::node::{Configured, TheLog};
use crate::trace::What;
use holdfast_consensus::event::{Cut, Event as ReplicaEvent, RoleKind};
use holdfast_consensus::invariant::{self, Before};
use holdfast_consensus::io::Persist;
use holdfast_consensus::job::{Done, Job, LogJob, LogResult, ReplicaInput};
use holdfast_consensus::message::{EARLY, Message};
use holdfast_consensus::replica::Replica;
use holdfast_consensus::traits::{LogStore, StateMachine};
use holdfast_consensus::{Index, LogId, MemberId, Micros};

/// Longest time that a process is busy.
const BUSY_MAX: Micros = 400;

impl<S: Subject> WorldOf<S> {
    /// Passes an input to a replica. If the process is busy, the input joins the next batch.
    pub(super) fn step(&mut self, node: usize, input: ReplicaInput<TheLog, S::Machine>) -> Verdict {
        if let ReplicaInput::Call { ticket, call, .. } = &input {
            self.begin_call(*ticket, call);
            self.at_most_once.on_call(call);
        }
        if self.is_busy(node)
            && let Some(process) = self.nodes[node].process_mut()
        {
            process.gathered.push(input);
            return Ok(());
        }
        let replied = Self::append_reply_sender(&input);
        self.audit_input(node, &input);
        self.step_with(node, replied.as_slice(), |replica, local_now, out| {
            replica.step(local_now, input, out);
        })
    }

    fn is_busy(&mut self, node: usize) -> bool {
        let Some(process) = self.nodes[node].process() else { return false };
        if !process.gathered.is_empty() || self.setup.busy == 0 {
            return !process.gathered.is_empty();
        }
        self.choices.enter(Stream::Process, Actor::Node(node), "busy");
        let busy = self.choices.chance("busy", self.setup.busy);
        if busy {
            let at = self.now + self.choices.between("busy-for", 1, BUSY_MAX);
            self.queue.push(at, Event::Burst { node, life: self.nodes[node].life });
        }
        self.choices.leave();
        busy
    }

    /// Ends a process's busy period and passes it the queued inputs.
    pub(super) fn burst(&mut self, node: usize, life: u64) -> Verdict {
        if !self.is_alive(node, life) {
            return Ok(());
        }
        if self.nodes[node].paused {
            self.deferred[node].push(Event::Burst { node, life });
            return Ok(());
        }
        let gathered = self.nodes[node].process_mut().map(|p| std::mem::take(&mut p.gathered));
        self.step_batch(node, gathered.unwrap_or_default())
    }

    /// Passes a batch of inputs to a replica as one step.
    fn step_batch(
        &mut self,
        node: usize,
        mut inputs: Vec<ReplicaInput<TheLog, S::Machine>>,
    ) -> Verdict {
        let replied: Vec<MemberId> = inputs.iter().filter_map(Self::append_reply_sender).collect();
        inputs.iter().for_each(|input| self.audit_input(node, input));
        self.step_with(node, &replied, |replica, local_now, out| {
            replica.burst(local_now, &mut inputs, out);
        })
    }

    /// Runs one step of a replica, checks it, and executes its effects in order. A planned crash
    /// can happen between any two effects.
    pub(super) fn step_with(
        &mut self,
        node: usize,
        replied: &[MemberId],
        act: impl FnOnce(&mut Replica<TheLog, S::Machine>, Micros, &mut Vec<Effect<S::Machine>>),
    ) -> Verdict {
        let mut out = std::mem::take(&mut self.effects);
        let local_now = self.nodes[node].clock.show(self.now);
        let n = &mut self.nodes[node];
        n.configured.is_new = false;
        let Some(process) = n.process_mut() else { return Ok(()) };
        let before = Before::of(process.replica.core());
        let state = RaftState::of(process.replica.core());
        act(&mut process.replica, local_now, &mut out);
        let core = process.replica.core();
        let broken =
            invariant::basic(core).into_iter().chain(invariant::delta(&before, core)).next();
        if let Some(broken) = broken {
            let name = &self.nodes[node].name;
            return Err(Violation::new("core-invariant", format!("{name}: {broken}")));
        }
        let (term, commit) = (core.hard().term, core.commit());
        self.note_settled(node);
        for effect in &out {
            if let Effect::Observe(event) = effect {
                let verdict = self.observe(node, event);
                self.enforce(verdict)?;
            }
        }
        // This must follow the events, so that a truncation is checked against the previous commit
        // index. A snapshot install truncates the log and advances the commit index in one step.
        let n = &mut self.nodes[node];
        n.marks.on_term(&n.name, term)?;
        n.marks.on_commit(&n.name, LogId { term, index: commit })?;
        let verdict =
            self.check_after_step(node, replied).and_then(|()| self.audit(node, state, &out));
        self.enforce(verdict)?;
        self.fire_triggers(node, state, &out);
        self.reconnect_after_change(node, commit);
        for effect in out.drain(..) {
            if let Effect::Observe(_) = effect {
                continue;
            }
            if self.crash_if_planned(node) {
                return Ok(());
            }
            self.execute(node, effect)?;
        }
        self.effects = out;
        self.schedule_wake(node);
        Ok(())
    }

    /// Counts down to a planned crash between effects. Returns `true` if the node crashed.
    fn crash_if_planned(&mut self, node: usize) -> bool {
        let Some((left, power)) = self.nodes[node].effect_plan else { return false };
        if left > 0 {
            self.nodes[node].effect_plan = Some((left - 1, power));
            return false;
        }
        self.faults.count(Fault::EffectBoundary);
        self.crash(node, power);
        true
    }

    pub(super) fn schedule_wake(&mut self, node: usize) {
        let now = self.now;
        let n = &mut self.nodes[node];
        let Some(deadline) = n.process().and_then(|p| p.replica.next_deadline()) else {
            n.wake_at = None;
            return;
        };
        let at = n.clock.when(deadline, now);
        n.wake_at = Some(at);
        if n.wake_queued.is_none_or(|queued| queued > at) {
            n.wake_queued = Some(at);
            let life = n.life;
            self.queue.push(at, Event::Wake { node, life, at });
        }
    }

    fn execute(&mut self, node: usize, effect: Effect<S::Machine>) -> Verdict {
        match effect {
            Effect::Observe(_) => Ok(()),
            Effect::Send { to, message, lane } => {
                self.check_promise(node, to, &message)?;
                self.check_recipient(node, to, &message)?;
                self.send(node, to, message, lane)
            }
            Effect::Run(job) => self.run_job(node, job),
            Effect::Answer { ticket, outcome } => {
                let verdict = self.on_response(node, ticket, outcome);
                self.enforce(verdict)
            }
            Effect::Stop(why) => self.stopped(node, &why),
        }
    }

    /// Checks and records the promises in a message. They must survive any crash of the sender.
    fn check_promise(&mut self, node: usize, to: MemberId, message: &Message) -> Verdict {
        let n = &mut self.nodes[node];
        durable_promises::check(&n.name, n.member, to, message, &n.ground)?;
        match message {
            Message::Vote { pre: true, .. } | Message::VoteReply { pre: true, .. } => Ok(()),
            // The candidate's own vote counts only once it leads.
            Message::Vote { term: EARLY, .. } => Ok(()),
            Message::Vote { term, .. } | Message::Append { term, .. } => {
                n.promises.on_term(*term);
                self.suite.elections.on_vote(n.member, *term, n.member)
            }
            // A rejection grants nothing, so the sender may safely forget its term.
            Message::VoteReply { granted: false, .. }
            | Message::AppendReply { result: Err(_), .. } => Ok(()),
            Message::VoteReply { term, asked, .. } => {
                n.promises.on_term(*term);
                self.suite.elections.on_vote(n.member, *asked, to)
            }
            Message::AppendReply { term, result: Ok(durable), .. } => {
                n.promises.on_term(*term);
                n.promises.on_acknowledged(*durable);
                n.ground.acknowledges(*term, *durable);
                Ok(())
            }
            promises_nothing!() => Ok(()),
        }
    }

    fn run_job(&mut self, node: usize, job: Job<TheLog, S::Machine>) -> Verdict {
        if let Job::Log(LogJob::Persist(batches)) = &job {
            let verdict = self.on_log_write(node, batches);
            self.enforce(verdict)?;
        }
        let (lane, kind) = (job.lane(), job.kind());
        self.note_job(node, lane, kind, true);
        let stated =
            self.conditions.as_mut().map(|it| it.latency((node, self.nodes[node].life), &job));
        let at = self.now + stated.unwrap_or_else(|| self.latency(node, lane, kind));
        let at = at + self.slowness[node].of_job(kind);
        let n = &mut self.nodes[node];
        let (life, name) = (n.life, n.name.clone());
        let Some(process) = n.process_mut() else { return Ok(()) };
        if process.lanes.insert(lane, job).is_some() {
            return Err(Violation::new(
                "lanes",
                format!("{name}: two concurrent jobs on {lane:?}"),
            ));
        }
        self.queue.push(at, Event::JobEnd { node, life, lane });
        Ok(())
    }

    /// Records a log write and checks its entries for log matching.
    fn on_log_write(&mut self, node: usize, batches: &[Persist]) -> Verdict {
        let mut entries = batches.iter().flat_map(|batch| batch.append.as_slice().last());
        entries.try_for_each(|entry| self.check_log_time(node, entry))?;
        let n = &mut self.nodes[node];
        n.ground.writes(batches);
        for batch in batches {
            if let Some(from) = batch.truncate_from {
                n.shadow.truncate(from);
            }
            for entry in &batch.append {
                let prev = n.shadow.last();
                if prev.index.next() != entry.id.index {
                    let what = format!("{} writes {} after {prev}", n.name, entry.id);
                    return Err(Violation::new("log-matching", what));
                }
                // The term of a corrupt entry may be unknown.
                if !n.ground.corrupt().contains(&prev.index) {
                    self.suite.on_entry(&n.name, prev, entry)?;
                }
                n.shadow.push(entry.id);
            }
        }
        Ok(())
    }

    /// Updates the shadow log and the ground truth with the result of a job.
    pub(super) fn before_done(&mut self, node: usize, done: &Done<TheLog, S::Machine>) {
        let n = &mut self.nodes[node];
        match done {
            Done::Log(Ok(done)) => match &done.result {
                LogResult::Reopened(recovered) => {
                    n.shadow = crate::shadow::Shadow::of(recovered);
                    n.ground.proved(recovered);
                }
                // A repair reveals the term of a corrupt entry whose identity was unknown.
                LogResult::Reset { .. } | LogResult::Repaired { .. } => {
                    if let Some(recovered) = n.process().map(|p| p.log.recovered()) {
                        n.sick &= !recovered.corrupt.is_empty() || recovered.fenced.is_some();
                        n.shadow = crate::shadow::Shadow::of(&recovered);
                        n.ground.proved(&recovered);
                    }
                }
                LogResult::Persisted { .. } => n.ground.written(),
                // The synced bytes decide, because a power loss must not bring a corrupt entry back.
                LogResult::Compacted { first }
                    if n.ground.corrupt().iter().any(|it| it < first) =>
                {
                    if let Some(process) = n.process()
                        && let Ok(image) = Image::of(&n.name, &n.disk)
                    {
                        let checkpoint = process.machine.applied().durable.index;
                        n.ground.compacted(image.log.base().index, checkpoint);
                    }
                }
                // Nothing was written. The core will retry the part of the write that it still
                // needs.
                LogResult::NoSpace { .. } => {
                    n.ground.not_written();
                    n.shadow = n.ground.log().clone();
                }
                _ => {}
            },
            Done::Log(Err(fault)) => {
                n.ground.not_written();
                let text = fault.to_string();
                self.note(Some(node), || What::fault("log-fault", text));
            }
            Done::Apply(Err(fault)) => {
                let text = fault.to_string();
                self.note(Some(node), || What::fault("store-fault", text));
            }
            Done::Apply(Ok(_)) | Done::Side(..) => {}
        }
    }

    fn observe(&mut self, node: usize, event: &ReplicaEvent) -> Verdict {
        self.note_inside(node, event);
        self.summary.marks.extend(crate::marks::mark_of(event));
        self.check_false_alarm(node, event)?;
        let n = &mut self.nodes[node];
        match event {
            ReplicaEvent::Role { role: RoleKind::Leader, term } => {
                n.ground.leads = Some(*term);
                self.suite.elections.on_leader(*term, n.member)?;
                self.suite.on_leader(&n.name, *term, n.shadow.last())
            }
            ReplicaEvent::Role { .. } => {
                n.ground.leads = None;
                Ok(())
            }
            ReplicaEvent::Committed { through } => {
                self.check_commit(node, *through)?;
                let entries = self.suite.on_commit(&self.nodes[node].name, *through)?;
                entries.iter().try_for_each(|entry| self.at_most_once.on_commit(entry))?;
                S::on_commit(self, node, &entries)?;
                self.check_leases(*through)
            }
            ReplicaEvent::Membership { at } => {
                let Some(process) = n.process() else { return Ok(()) };
                let (now_at, membership) = process.replica.core().membership();
                if now_at == *at {
                    n.configured = Configured::new(now_at, Index(0), membership);
                }
                Ok(())
            }
            ReplicaEvent::Truncated { from, why, .. } => self.on_truncated(node, *from, *why),
            ReplicaEvent::Applied { through, digest, skipped } => {
                let before = n.marks.applied();
                n.marks.check_committed(&n.name, through.index)?;
                n.marks.on_applied(&n.name, *through)?;
                let again = through.index.min(n.applied_ever);
                self.summary.replayed += again.0.saturating_sub(before.0) + skipped;
                n.applied_ever = n.applied_ever.max(through.index);
                if !n.altered {
                    self.suite.digests.on_applied(&n.name, *through, *digest)?;
                }
                self.suite.committed.agrees(&n.name, *through)
            }
            ReplicaEvent::StoreReopened { applied, .. } => {
                n.marks.on_reopened(*applied);
                Ok(())
            }
            ReplicaEvent::Installed { last } => {
                self.summary.snapshots[1] += 1;
                n.marks.installed = last.index;
                n.applied_ever = n.applied_ever.max(last.index);
                Ok(())
            }
            ReplicaEvent::SnapshotTaken { .. } => {
                self.summary.snapshots[0] += 1;
                Ok(())
            }
            ReplicaEvent::Compacted { .. } => {
                self.summary.snapshots[2] += 1;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn on_truncated(&mut self, node: usize, from: Index, why: Cut) -> Verdict {
        let n = &mut self.nodes[node];
        let kept = n.process().and_then(|process| {
            let term = process.replica.core().term_at(from.prev())?;
            Some(LogId { term, index: from.prev() })
        });
        // The core has already forgotten the entries that a snapshot covers.
        let kept = kept.or_else(|| n.shadow.at(from.prev()).filter(|_| why == Cut::Snapshot));
        if let (Cut::Replaced | Cut::Snapshot, Some(kept)) = (why, kept) {
            n.promises.on_replaced(from, kept);
        }
        // A corrupt entry of unknown identity is cut with a conflict after it, and is
        // rewritten in the same batch. The store may have applied it before the corruption.
        let last = n.process().map(|process| process.replica.core().last().index);
        let is_rewritten = n.ground.corrupt().contains(&from) && last > Some(n.marks.applied());
        match is_rewritten {
            true => n.marks.on_rewritten(&n.name, from),
            false => n.marks.on_truncated(&n.name, from),
        }
    }
}
