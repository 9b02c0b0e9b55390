//! Startups, crashes, pauses and jobs.
//!
//! A power loss or `kill -9` can happen between two events, between two effects of a step, or after
//! any disk operation of a job or startup. The last case uses the disk's *fuse*, a countdown of
//! operations after which the disk is dead. The fuse is set to zero before a replica and its stores
//! are dropped, so that a clean shutdown cannot hide a crash. A process or a single lane can also
//! pause. A cluster must tolerate all of this, because Raft assumes only that synced data survives.
//!
//! See `stress_faults` for combined faults, `members` and `copies` for replaced and rolled-back
//! disks, and `corruption` for corruption of synced data.

use super::Subject;
use super::trace_events::relief;
use super::{Event, Phase, WorldOf, draw_clock};
use crate::check::read_your_writes::Answered;
use crate::check::watermarks::Watermarks;
use crate::check::{Verdict, Violation};
use crate::choices::{Actor, Choices, Stream};
use crate::faults::{Fault, Faults};
use crate::node::{self, Boot, Configured, Process, State};
use crate::profile::Trigger;
use crate::shadow::Shadow;
use crate::trace::What;
use crate::traffic::Kind;
use holdfast_consensus::damage::corrupt_at;
use holdfast_consensus::job::{Done, Job, Lane, ReplicaInput};
use holdfast_consensus::replica::SnapshotPolicy;
use holdfast_consensus::traits::{LogReader, LogStore, StateMachine};
use holdfast_consensus::{LogId, MemberId, Recovered};
use holdfast_log::mem_disk::{LoseAll, PowerLoss, SectorFate};

/// Draws which unsynced data survives a power loss.
struct RandomPowerLoss<'a> {
    choices: &'a mut Choices,
    faults: &'a mut Faults,
    mode: u64,
    lost: bool,
}

impl PowerLoss for RandomPowerLoss<'_> {
    fn name(&mut self, _what: &str) -> bool {
        let kept = self.choices.chance("kept", 500);
        self.faults.count_if(!kept, Fault::DirUndone);
        kept
    }

    fn file(&mut self, _path: &str, _dirty: usize, _differs: bool) -> bool {
        self.mode = self.choices.between("file", 0, 5);
        self.lost = false;
        self.choices.chance("longer", 500)
    }

    fn sector(&mut self, _sector: usize, blank: bool) -> SectorFate {
        let fate = match self.mode {
            0 => SectorFate::Old,
            1 => SectorFate::New,
            _ => {
                let drawn = self.choices.bits("sector");
                match drawn % 10 {
                    0..=3 => SectorFate::Old,
                    4..=6 => SectorFate::New,
                    7 => SectorFate::Middle,
                    8 => SectorFate::Torn(usize::try_from((drawn >> 32) % 512).unwrap_or(0)),
                    _ if blank => SectorFate::Garbage(drawn),
                    _ => SectorFate::Torn(256),
                }
            }
        };
        match fate {
            SectorFate::Old | SectorFate::Middle => self.faults.count(Fault::Lost),
            SectorFate::Torn(_) | SectorFate::Garbage(_) => self.faults.count(Fault::Torn),
            SectorFate::New => {}
        }
        fate
    }
}

/// How a process ends.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// `kill -9`: all written data stays readable.
    Kill,
    /// Power loss: the seed decides which unsynced data survives.
    Power,
    /// Power loss: no unsynced data survives.
    PowerLosingAll,
}

impl<S: Subject> WorldOf<S> {
    pub(super) fn start(&mut self, node: usize, life: u64) -> Verdict {
        let n = &self.nodes[node];
        if n.life != life || n.is_running() || n.kept_down {
            return Ok(());
        }
        self.choices.enter_at(Stream::Boot, Actor::Node(node), life);
        let verdict = self.boot(node);
        self.choices.leave();
        verdict
    }

    fn snapshot_policy(&self) -> SnapshotPolicy {
        let mut policy = SnapshotPolicy::default();
        policy.fixed_snapshot_entries = self.min_log_bytes == 0;
        policy.min_log_bytes = if self.min_log_bytes == 0 { u64::MAX } else { self.min_log_bytes };
        policy
    }

    fn boot(&mut self, node: usize) -> Verdict {
        let fused = self.phase == Phase::Active && self.choices.chance("cut", self.setup.boot_fuse);
        if fused {
            let left = self.choices.between("cut-after", 1, 60);
            self.nodes[node].disk.set_fuse(Some(left));
        }
        let counts = self.nodes[node].disk.counts();
        self.nodes[node].failures = (counts.full, counts.failed);
        let fresh = MemberId(self.choices.bits("member") | 1);
        let seed = self.choices.bits("seed");
        let bootstrap_nodes = self.names.len() - self.setup.spares;
        let initial = if self.nodes[node].founds { &self.names[..bootstrap_nodes] } else { &[] };
        let n = &self.nodes[node];
        let options = node::home_options(&n.name, &self.setup, fresh);
        let opened = self.subject.open_directory(n, &n.disk, &options).and_then(|directory| {
            node::boot(&self.subject, n, directory, &self.setup, initial, seed, self.now)
        });
        let (member, boot) = match opened {
            Ok(opened) => opened,
            Err(why) => return self.start_failed(node, &why.to_string()),
        };
        self.nodes[node].member = member;
        self.members.insert(member, node);
        self.trace.member(member, node);
        self.note(Some(node), || What::life("starts", format!("starts as {member}")));
        match boot {
            Boot::Up(process) => self.start_replica(node, *process),
            Boot::Forming(waiting) => {
                let step = waiting.1.step();
                self.nodes[node].state = State::Forming(waiting);
                self.note(Some(node), || What::life("forming", "waits for a cluster"));
                if self.crash_if_blown(node)? {
                    return Ok(());
                }
                self.dial_all(node);
                self.bootstrap_step(node, step)
            }
        }
    }

    /// Handles a failed startup, which is a violation unless an injected fault explains it.
    pub(super) fn start_failed(&mut self, node: usize, why: &str) -> Verdict {
        let counts = self.nodes[node].disk.counts();
        let blown = self.nodes[node].disk.is_blown();
        let has_new_errors = (counts.full, counts.failed) != self.nodes[node].failures;
        self.nodes[node].failures = (counts.full, counts.failed);
        if !blown && has_new_errors {
            // The disk is full or failing. Retry, as a supervisor would.
            let why = why.to_owned();
            self.note(Some(node), || What::life("refuses", format!("does not start: {why}")));
            self.crash(node, false);
            return Ok(());
        }
        if !blown && self.nodes[node].damaged {
            let why = why.to_owned();
            self.note(Some(node), || What::life("refuses", format!("does not start: {why}")));
            self.nodes[node].kept_down = true;
            self.nodes[node].refused = Some(why);
            return Ok(());
        }
        if !blown {
            let name = self.nodes[node].name.clone();
            return Err(Violation::new("restart", format!("{name} does not start: {why}")));
        }
        self.faults.count(Fault::BootCrash);
        let power = self.choices.chance("power", 500);
        self.crash(node, power);
        Ok(())
    }

    /// Crashes a node if its disk's fuse has blown. Returns `true` in that case.
    pub(super) fn crash_if_blown(&mut self, node: usize) -> Result<bool, Violation> {
        if !self.nodes[node].disk.is_blown() {
            return Ok(false);
        }
        let planned = self.nodes[node].fuse_plan.take();
        self.faults.count(if planned.is_some() { Fault::Fuse } else { Fault::BootCrash });
        let power = match planned {
            Some(power) => power,
            None => self.choices.chance("power", 500),
        };
        self.crash(node, power);
        Ok(true)
    }

    /// Checks a newly opened replica and starts running it.
    pub(super) fn start_replica(&mut self, node: usize, mut process: Process<S>) -> Verdict {
        process.replica.set_snapshot_policy(self.snapshot_policy());
        S::on_open(self, node, &mut process)?;
        let recovered = process.log.recovered();
        let applied = process.machine.applied();
        self.check_corruption_was_injected(node, &recovered)?;
        self.check_restart(node, &process, &recovered)?;
        self.rollback_states[node].on_start(&recovered);
        let n = &mut self.nodes[node];
        n.shadow = Shadow::of(&recovered);
        n.ground.proved(&recovered);
        n.ground.leads = None;
        n.answered = Answered::default();
        n.marks = Watermarks::default();
        n.marks.start(applied.last.index);
        if recovered.fenced.is_some() {
            self.summary.marks.insert("event-held");
        } else {
            n.promises.on_restart(&n.name, recovered.hard.term, recovered.last)?;
        }
        if let Err(why) = self.check_recovered_log(node, &process, &recovered)? {
            return match self.crash_if_blown(node)? {
                true => Ok(()),
                false => {
                    Err(Violation::new("restart", format!("{}: {why}", self.nodes[node].name)))
                }
            };
        }
        let n = &mut self.nodes[node];
        if applied.last.index.0 > 0 && !n.altered {
            self.suite.digests.on_applied(&n.name, applied.last, applied.digest)?;
        }
        let (at, membership) = process.replica.core().membership();
        n.configured = Configured::new(at, process.replica.core().commit(), membership);
        n.state = State::Up(Box::new(process));
        self.begin_audit(node, &recovered, &applied);
        if self.crash_if_blown(node)? {
            return Ok(());
        }
        if self.nodes[node].fuse_plan.is_none() {
            self.nodes[node].disk.set_fuse(None);
        }
        self.note(Some(node), || {
            let (hard, last) = (recovered.hard, recovered.last);
            let what = format!("runs: {}, last {last}, applied {}", hard.term, applied.last);
            let what = match (&recovered.fenced, recovered.corrupt.len()) {
                (Some(why), _) => format!("{what}; held: {why}"),
                (None, 0) => what,
                (None, corrupt) => format!("{what}; {corrupt} entries are corrupt"),
            };
            What::life("runs", what)
        });
        if self.phase == Phase::Active && self.nodes[node].loops > 0 {
            self.nodes[node].loops -= 1;
            let left = self.choices.between("loop-effects", 0, 25);
            let power = self.choices.chance("loop-power", 500);
            self.nodes[node].effect_plan = Some((left, power));
        }
        self.dial_all(node);
        self.schedule_scrub(node);
        S::on_start(self, node)?;
        self.on_trigger(node, Trigger::Startup, Lane::Log);
        self.step(node, ReplicaInput::Wake)
    }

    /// Checks every recovered entry for log matching. Skips corrupt entries, and entries whose
    /// predecessor has an unknown term. The inner error is a failed read, which a crash during
    /// startup can explain.
    fn check_recovered_log(
        &mut self,
        node: usize,
        process: &Process<S>,
        recovered: &Recovered,
    ) -> Result<Result<(), String>, Violation> {
        let name = &self.nodes[node].name;
        let mut prev = recovered.base;
        while prev.index < recovered.last.index {
            let next = prev.index.next();
            if corrupt_at(&recovered.corrupt, next).is_some() {
                let term = recovered.term_at(next);
                prev = LogId { term: term.unwrap_or(prev.term), index: next };
                continue;
            }
            let entries = process.log.reader().read(next, recovered.last.index, 1 << 20);
            let entries = match entries {
                Ok(entries) => entries,
                Err(why) => return Ok(Err(why.to_string())),
            };
            for entry in &entries {
                let follows_unknown_term = recovered.term_at(prev.index).is_none();
                if !follows_unknown_term {
                    self.suite.on_entry(name, prev, entry)?;
                }
                prev = entry.id;
            }
        }
        Ok(Ok(()))
    }

    /// Crashes a node's process immediately.
    pub(super) fn crash(&mut self, node: usize, power: bool) {
        self.end_process(node, if power { End::Power } else { End::Kill });
    }

    /// Kills a node's process, if it has one, so that it starts again with another build.
    pub(crate) fn restart_upgraded(&mut self, node: usize) {
        self.note(Some(node), || What::life("upgrade", "is upgraded"));
        if self.nodes[node].is_running() {
            self.crash(node, false);
        }
    }

    pub(super) fn end_process(&mut self, node: usize, how: End) {
        let power = how != End::Kill;
        self.faults.count(if power { Fault::Crash } else { Fault::Kill });
        let life = self.nodes[node].life;
        self.choices.enter_at(Stream::Crash, Actor::Node(node), life);
        self.end(node, how);
        self.choices.leave();
    }

    fn end(&mut self, node: usize, how: End) {
        let power = how != End::Kill;
        let before = self.crash_losses();
        S::on_exit(self, node);
        self.nodes[node].disk.set_fuse(Some(0));
        let state = std::mem::replace(&mut self.nodes[node].state, State::Down);
        drop(state);
        let disk = match how {
            End::Power => {
                let (choices, faults) = (&mut self.choices, &mut self.faults);
                let mut loss = RandomPowerLoss { choices, faults, mode: 0, lost: false };
                self.nodes[node].disk.crash(&mut loss)
            }
            End::PowerLosingAll => self.nodes[node].disk.crash(&mut LoseAll),
            End::Kill => self.nodes[node].disk.kill(),
        };
        if power {
            // The monotonic clock restarts with the machine.
            self.nodes[node].clock = draw_clock(&mut self.choices, &self.setup, node);
        }
        self.nodes[node].disk = disk;
        self.after_exit(node, power, &before);
    }

    /// Cleans up after a process exit: checks the disk, closes the connections and schedules the
    /// restart.
    pub(super) fn after_exit(&mut self, node: usize, power: bool, before: &[u64; 3]) {
        let member = self.nodes[node].member;
        let n = &mut self.nodes[node];
        n.life += 1;
        n.wake_at = None;
        n.wake_queued = None;
        n.effect_plan = None;
        n.fuse_plan = None;
        n.paused = false;
        n.stuck.clear();
        n.hang = None;
        let (life, kept_down) = (n.life, n.kept_down);
        for event in self.deferred[node].drain(..) {
            if let Event::Deliver { message, .. } = event {
                self.summary.messages.of(Kind::of(&message)).discarded += 1;
            }
        }
        self.note_crash(node, power, before);
        self.check_disks_after_exit(node);
        for peer in 0..self.nodes.len() {
            if peer == node {
                continue;
            }
            let was = self.network.is_connected(node, peer);
            self.network.set_connected(node, peer, false);
            if let State::Forming(waiting) = &mut self.nodes[peer].state {
                waiting.1.gone(&self.names[node]);
            }
            if let Some(conditions) = &self.conditions {
                let (at, life) =
                    (self.now + conditions.detect_exit(node, peer), self.nodes[peer].life);
                if was && !power && !self.network.is_cut(node, peer) {
                    self.queue.push(at, Event::Reset { node: peer, life, peer: member });
                }
            } else if was && !power && self.choices.chance("reset", 500) {
                // A busy survivor notices later than the others.
                let busy = self.choices.chance("reset-late", 300);
                let late = if busy { self.choices.wait("reset-after", 20_000) } else { 0 };
                let at = self.now + self.setup.delay + late;
                let life = self.nodes[peer].life;
                self.queue.push(at, Event::Reset { node: peer, life, peer: member });
            }
        }
        if kept_down {
            return;
        }
        let mean = match self.phase {
            Phase::Active if self.nodes[node].loops > 0 => 30_000,
            Phase::Active => 600_000,
            _ => 20_000,
        };
        let down = self.choices.wait("down", mean);
        self.queue.push(self.now + down, Event::Start { node, life });
    }

    /// Pauses a process. Its events are deferred until it resumes.
    pub(super) fn pause(&mut self, node: usize) {
        self.nodes[node].paused = true;
        self.nodes[node].pause += 1;
        self.note(Some(node), || What::fault("pause", "the process is paused"));
    }

    /// Resumes a process and delivers its deferred events in order.
    pub(super) fn resume(&mut self, node: usize) {
        if !std::mem::take(&mut self.nodes[node].paused) {
            return;
        }
        self.note(Some(node), || relief("pause", "the process resumes"));
        self.release(node);
    }

    /// Requeues a process's deferred events. Those of a lane that is still stalled are deferred
    /// again.
    pub(super) fn release(&mut self, node: usize) {
        for event in std::mem::take(&mut self.deferred[node]) {
            self.queue.push(self.now, event);
        }
    }

    pub(super) fn wake(&mut self, node: usize, life: u64, at: u64) -> Verdict {
        if !self.is_alive(node, life) || self.nodes[node].wake_queued != Some(at) {
            return Ok(());
        }
        if self.nodes[node].paused {
            self.deferred[node].push(Event::Wake { node, life, at });
            return Ok(());
        }
        self.nodes[node].wake_queued = None;
        match self.nodes[node].wake_at {
            None => Ok(()),
            Some(wanted) if wanted > self.now => {
                self.nodes[node].wake_queued = Some(wanted);
                self.queue.push(wanted, Event::Wake { node, life, at: wanted });
                Ok(())
            }
            Some(_) => {
                self.nodes[node].wake_at = None;
                self.note(Some(node), || What::Timer);
                self.step(node, ReplicaInput::Wake)
            }
        }
    }

    /// Draws the latency of a job. The job has no visible effect until that time has passed.
    pub(super) fn latency(&mut self, node: usize, lane: Lane, kind: &'static str) -> u64 {
        let (low, high) = match kind {
            "persist" | "watermark" | "reset" => (80, 1_500),
            "checkpoint" | "adopt" | "restore" | "reopen-log" | "reopen-store" => (300, 6_000),
            "apply" | "fetch" => (10, 250),
            _ => (30, 1_200),
        };
        let scale = self.setup.disk_latency;
        self.choices.enter(Stream::Job, Actor::Node(node), kind);
        let mut latency = self.choices.between("takes", low * scale / 100, high * scale / 100);
        let n = &mut self.nodes[node];
        let slow = n.lane_stalled.is_some_and(|(which, until)| which == lane && until > self.now);
        latency += n.hang.take().unwrap_or(0);
        if slow || n.stalled_until > self.now {
            latency += self.choices.wait("stalls", 80_000);
        }
        self.choices.leave();
        latency
    }

    pub(super) fn job_end(&mut self, node: usize, life: u64, lane: Lane) -> Verdict {
        if !self.is_alive(node, life) {
            return Ok(());
        }
        if self.nodes[node].paused || self.nodes[node].stuck.contains(&lane) {
            self.deferred[node].push(Event::JobEnd { node, life, lane });
            return Ok(());
        }
        let failures = self.nodes[node].disk.counts().failed;
        let Some(process) = self.nodes[node].process_mut() else { return Ok(()) };
        let Some(job) = process.lanes.remove(&lane) else { return Ok(()) };
        let kind = job.kind();
        let done = match job {
            Job::Log(job) => Done::Log(job.run(&mut process.log)),
            Job::Apply(job) => Done::Apply(job.run(&mut process.machine)),
            Job::Side(lane, job) => Done::Side(lane, job.run()),
        };
        self.hash.fold(crate::hash::of_bytes(kind.as_bytes()));
        if self.crash_if_blown(node)? {
            return Ok(());
        }
        S::on_job_end(self, node, kind, &done)?;
        self.note_job(node, lane, kind, false);
        let n = &self.nodes[node];
        let failed = n.disk.counts().failed > failures;
        self.audits[node].checkers.storage.on_done(&n.name, &done, failed)?;
        self.before_done(node, &done);
        self.step(node, ReplicaInput::Done(done))
    }
}
