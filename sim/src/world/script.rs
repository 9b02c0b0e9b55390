//! Scripted worlds, for scenarios and directed tests.
//!
//! A script uses the same core, driver, log, store, disks and checkers as a campaign, but has no
//! random clients and no nemesis. Your program decides what happens and when. Latencies are still
//! drawn from the seed, and the loss and duplication rates in [`Setup`] apply if you set them.
//! Campaigns never use this module.
//!
//! Times are virtual microseconds, and nodes are indexes into the list of names. A property
//! violation ends the script.

use super::trace_events::relief;
use super::{Event, POLL_INTERVAL, Standard, World};
use crate::check::ground_truth::GroundTruth;
use crate::check::promises::Promises;
use crate::check::results::Acked;
use crate::check::{Verdict, Violation};
use crate::choices::{Actor, Choices, Stream};
use crate::node::State;
use crate::profile::{Profile, Setup};
use crate::tape::Decision;
use crate::trace::{Recording, Trace, What};
use bytes::Bytes;
use holdfast_consensus::job::{Call, Lane, ReplicaInput};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::traits::{LogReader, LogStore};
use holdfast_consensus::{Entry, Index, LogId, MemberId, Micros, Ticket};
use holdfast_fsm::{Command, SessionRef, View, command};
use std::collections::BTreeMap;
use std::ops::Deref;

/// A script's calls and their outcomes.
#[derive(Default)]
pub(super) struct Calls {
    /// The session and sequence number of each pending call.
    open: BTreeMap<Ticket, Option<SessionRef>>,
    pub(super) outcomes: BTreeMap<Ticket, Outcome>,
}

/// A subset of a disk's files.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// Everything.
    Whole,
    /// The log with its identity file and the snapshots.
    Raft,
    /// The store.
    Store,
}

impl Part {
    fn includes(self, path: &str) -> bool {
        let raft = ["log/", "snap/"].iter().any(|dir| path.starts_with(dir)) || !path.contains('/');
        match self {
            Self::Whole => true,
            Self::Raft => raft,
            Self::Store => path.starts_with("store/"),
        }
    }
}

/// A backup of a disk's contents at one instant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskImage(BTreeMap<String, Vec<u8>>);

/// A world that a program drives. Reads go through [`World`].
pub struct Script {
    pub(super) world: World,
}

impl Deref for Script {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

impl Setup {
    /// Returns settings for a script: a small cluster on a fast network, with no random faults,
    /// frequent checkpoints and snapshots only on request.
    #[must_use]
    pub fn quiet(nodes: usize) -> Self {
        Self {
            nodes,
            clients: 0,
            quota: 0,
            active_min: 0,
            snapshot_entries: u64::MAX,
            kept_entries: 0,
            delay: 100,
            jitter: 200,
            ..Self::draw(Profile::Calm, &mut Choices::new(0))
        }
    }
}

impl World {
    /// Creates a scripted world with nodes of these names. No node is started yet.
    #[must_use]
    pub fn scripted(seed: u64, names: &[&str], setup: Setup, trace: Trace) -> Script {
        Self::scripted_by(Choices::new(seed), names, setup, trace)
    }

    /// As [`World::scripted`], with these choices.
    #[must_use]
    pub fn scripted_by(choices: Choices, names: &[&str], setup: Setup, trace: Trace) -> Script {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let setup = Setup { nodes: names.len(), clients: 0, ..setup };
        let mut world = Self::build(Standard::default(), choices, names, setup, trace);
        for node in &mut world.nodes {
            node.kept_down = true;
        }
        Script { world }
    }

    /// Returns a handle for local reads, or `None` if no replica is running. A view can outlive its
    /// process, and then reports that the store is closed.
    #[must_use]
    pub fn view(&self, node: usize) -> Option<View> {
        self.nodes[node].process().map(|process| process.view.clone())
    }

    /// Returns the outcome of a call, or `None` if it is pending or its process has exited.
    #[must_use]
    pub fn outcome(&self, ticket: Ticket) -> Option<&Outcome> {
        self.subject.scripted.outcomes.get(&ticket)
    }

    /// Records the response to a script's call. Ignores responses to other callers.
    pub(super) fn on_script_response(
        &mut self,
        node: usize,
        ticket: Ticket,
        outcome: &Outcome,
    ) -> Verdict {
        let Some(by) = self.subject.scripted.open.remove(&ticket) else { return Ok(()) };
        self.subject.scripted.outcomes.insert(ticket, outcome.clone());
        if let Outcome::Committed { at, result } = outcome {
            self.summary.acked += 1;
            let who = self.nodes[node].name.clone();
            self.subject.checks.on_acked(
                Acked { who, at: *at, result: result.clone(), by },
                &self.suite.committed,
            )?;
        }
        Ok(())
    }
}

impl Script {
    /// Returns whether the script should perform an action. This is always true for a seed. For a
    /// tape it is true only if the tape has the action, which lets the shrinker remove it.
    pub fn acts(&mut self, actor: Actor, kind: &'static str) -> bool {
        self.amount(actor, kind, "do", 1) > 0
    }

    /// Returns how much of an action to perform: all of it for a seed, or the amount on the tape.
    pub fn amount(&mut self, who: Actor, kind: &'static str, name: &'static str, all: u64) -> u64 {
        let choices = &mut self.world.choices;
        choices.enter(Stream::Act, who, kind);
        let amount = choices.asked(name, all);
        choices.leave();
        amount
    }

    /// Takes the decisions recorded so far.
    pub fn take_tape(&mut self) -> Vec<Decision> {
        self.world.choices.take_tape()
    }

    /// Runs until this time.
    ///
    /// # Errors
    /// A property was violated.
    pub fn run_until(&mut self, time: Micros) -> Verdict {
        self.run_until_true(|_| false, time).map(|_| ())
    }

    /// Runs for this long.
    ///
    /// # Errors
    /// A property was violated.
    pub fn run_for(&mut self, span: Micros) -> Verdict {
        let span = self.amount(Actor::World, "wait", "for", span);
        self.run_until(self.world.now.saturating_add(span))
    }

    /// Runs until a condition, checked after each event, is true or this time is reached. Returns
    /// whether the condition became true.
    ///
    /// # Errors
    /// A property was violated.
    pub fn run_until_true(
        &mut self,
        mut done: impl FnMut(&World) -> bool,
        limit: Micros,
    ) -> Result<bool, Violation> {
        loop {
            if done(&self.world) {
                return Ok(true);
            }
            match self.world.queue.next_at() {
                Some(at) if at <= limit => self.world.advance()?,
                _ => {
                    self.world.capture_frames();
                    self.world.now = self.world.now.max(limit);
                    return Ok(done(&self.world));
                }
            };
        }
    }

    /// Runs until every running node serves clients (see [`World::is_serving`]).
    ///
    /// # Errors
    /// A property was violated, or the nodes were not serving within 30 s.
    pub fn run_until_serving(&mut self) -> Verdict {
        let limit = self.world.now + 30_000_000;
        if self.run_until_true(World::is_serving, limit)? {
            return Ok(());
        }
        Err(Violation::new(
            "progress",
            format!("no node serves clients: {}", self.world.describe_state()),
        ))
    }

    /// Draws from the stream of the workload.
    pub fn draw(&mut self, low: u64, high: u64) -> u64 {
        self.world.choices.between(Stream::Workload, low, high)
    }

    /// Adds a transition to the trace, if tracing is on. A string becomes a line of narration. Use
    /// [`What::Guard`] for deletion decisions.
    pub fn note<W: Into<What>>(&mut self, node: Option<usize>, what: impl FnOnce() -> W) {
        self.world.capture_frames();
        self.world.note(node, what);
    }

    /// Takes the recording, which is empty if tracing is off.
    pub fn take_trace(&mut self) -> Recording {
        self.world.take_trace()
    }

    /// Starts a node now.
    ///
    /// # Errors
    /// The property that did not hold; `restart` if the node refuses to start.
    pub fn start(&mut self, node: usize) -> Verdict {
        if self.acts(Actor::Node(node), "start") { self.start_anyway(node) } else { Ok(()) }
    }

    /// Like [`Script::start`], but a tape cannot remove the action.
    pub(super) fn start_anyway(&mut self, node: usize) -> Verdict {
        self.world.nodes[node].kept_down = false;
        let life = self.world.nodes[node].life;
        self.world.start(node, life)
    }

    /// Starts every node, each within 20 ms.
    pub fn start_all(&mut self) {
        for node in 0..self.world.nodes.len() {
            self.world.nodes[node].kept_down = false;
            let at = self.world.now + self.world.choices.between(Stream::Process, 0, 20_000);
            let life = self.world.nodes[node].life;
            self.world.queue.push(at, Event::Start { node, life });
        }
    }

    /// Ends the process of a node, by power loss or by kill -9; it stays down until
    /// [`Script::start`]. Nothing happens to one that is down.
    pub fn crash(&mut self, node: usize, power: bool) {
        if !self.acts(Actor::Node(node), if power { "power-loss" } else { "kill" }) {
            return;
        }
        self.keep_down(node);
        if self.world.nodes[node].is_running() {
            self.world.crash(node, power);
        }
    }

    /// After a crash, the node stays down until [`Script::start`].
    pub fn keep_down(&mut self, node: usize) {
        self.world.nodes[node].kept_down = true;
    }

    /// Pauses a node's process until [`Script::resume`]. Its clock keeps running.
    pub fn pause(&mut self, node: usize) {
        if self.acts(Actor::Node(node), "pause") {
            self.world.pause(node);
        }
    }

    /// Resumes a paused process.
    pub fn resume(&mut self, node: usize) {
        if self.acts(Actor::Node(node), "resume") {
            self.world.resume(node);
        }
    }

    /// Stalls the jobs of this lane until [`Script::free_lane`] or until the process exits.
    pub fn stall_lane(&mut self, node: usize, lane: Lane) {
        if !self.acts(Actor::Node(node), "stall") {
            return;
        }
        self.world.nodes[node].stuck.insert(lane);
        self.world
            .note(Some(node), || What::fault("stuck", format!("jobs stall on lane {lane:?}")));
    }

    /// Resumes the jobs of this lane.
    pub fn free_lane(&mut self, node: usize, lane: Lane) {
        if self.acts(Actor::Node(node), "free") {
            self.free_lane_anyway(node, lane);
        }
    }

    /// Like [`Script::free_lane`], but a tape cannot remove the action.
    pub(super) fn free_lane_anyway(&mut self, node: usize, lane: Lane) {
        self.world.nodes[node].stuck.remove(&lane);
        self.world.note(Some(node), || relief("stuck", &format!("jobs resume on lane {lane:?}")));
        self.world.release(node);
    }

    /// Drops all messages from one node to another, in that direction only. Cuts accumulate.
    pub fn cut(&mut self, from: usize, to: usize) {
        if !self.acts(Actor::Link(from, to), "cut") {
            return;
        }
        self.world.network.cut(from, to);
        self.world.note(None, || What::Cut { links: vec![(from, to)] });
    }

    /// Undoes one [`Script::cut`].
    pub fn mend(&mut self, from: usize, to: usize) {
        if !self.acts(Actor::Link(from, to), "mend") {
            return;
        }
        self.world.network.uncut(from, to);
        self.world.note(None, || What::Uncut { links: vec![(from, to)] });
    }

    /// Drops messages above a size limit in this direction, until [`Script::widen`].
    pub fn narrow(&mut self, from: usize, to: usize, longest: usize) {
        if self.acts(Actor::Link(from, to), "narrow") {
            self.world.network.link(from, to).narrow(longest, Micros::MAX);
            self.world.note(Some(from), || {
                What::fault(
                    "narrow-link",
                    format!("its messages above {longest} bytes are dropped"),
                )
            });
        }
    }

    /// Makes each kilobyte in this direction take `pace`, and adds a latency.
    pub fn throttle(&mut self, from: usize, to: usize, pace: Micros, latency: Micros) {
        self.world.network.link(from, to).throttle(pace, latency);
    }

    /// The bytes sent since [`Script::throttle`].
    pub(crate) fn carried(&mut self, from: usize, to: usize) -> u64 {
        self.world.network.link(from, to).carried
    }

    /// Undoes [`Script::narrow`].
    pub fn widen(&mut self, from: usize, to: usize) {
        if self.acts(Actor::Link(from, to), "widen") {
            self.world.network.link(from, to).narrow(usize::MAX, 0);
        }
    }

    /// After this delay, a node detects that another node's host refuses connections.
    pub fn finds_dead(&mut self, node: usize, other: usize, after: Micros) {
        if self.acts(Actor::Link(node, other), "finds-dead") {
            let (life, peer) = (self.world.nodes[node].life, self.world.nodes[other].member);
            self.world.queue.push(self.world.now + after, Event::Reset { node, life, peer });
        }
    }

    /// Cuts a node off from all others, in both directions.
    pub fn isolate(&mut self, node: usize) {
        for other in (0..self.world.nodes.len()).filter(|other| *other != node) {
            self.cut(node, other);
            self.cut(other, node);
        }
    }

    /// Undoes one [`Script::isolate`].
    pub fn rejoin(&mut self, node: usize) {
        for other in (0..self.world.nodes.len()).filter(|other| *other != node) {
            self.mend(node, other);
            self.mend(other, node);
        }
    }

    /// Durably flips one bit (0 to 7) in a file of this node, even in synced data.
    ///
    /// # Errors
    /// The offset is outside the file.
    pub fn flip(&mut self, node: usize, path: &str, offset: u64, bit: u8) -> Verdict {
        self.world.flip(node, path, offset, bit)
    }

    /// Enables background log scrubbing at this interval, on running nodes and on nodes that start
    /// later.
    pub fn scrub_every(&mut self, time: Micros) {
        self.world.setup.scrub = time;
        for node in 0..self.world.nodes.len() {
            self.world.schedule_scrub(node);
        }
    }

    /// Reads every entry in a running node's log.
    ///
    /// # Errors
    /// The node is down, or an entry cannot be read.
    pub fn entries(&self, node: usize) -> Result<Vec<Entry>, Violation> {
        let n = &self.world.nodes[node];
        let process = n.process();
        let process =
            process.ok_or_else(|| Violation::new("plot", format!("{} is down", n.name)))?;
        let found = process.log.recovered();
        let (mut next, mut entries) = (found.first, Vec::new());
        while next <= found.last.index {
            let read = process.log.reader().read(next, found.last.index, 1 << 20);
            let read = read.map_err(|e| Violation::new("reads", format!("{}: {e}", n.name)))?;
            next = Index(next.0 + read.as_slice().len() as u64);
            entries.extend(read.as_slice().iter().cloned());
        }
        Ok(entries)
    }

    /// Describes the state of every node, for the report of a stalled run.
    #[must_use]
    pub fn who_stands(&self) -> String {
        self.world.describe_state()
    }

    /// Takes a backup of a disk, including unsynced writes.
    #[must_use]
    pub fn image(&self, node: usize) -> DiskImage {
        DiskImage(self.world.nodes[node].disk.files())
    }

    /// Replaces part of a stopped node's files with a backup. Files missing from the backup are
    /// removed, so an empty image wipes that part. Unless the log is kept, the checkers forget the
    /// node's earlier promises.
    ///
    /// # Panics
    /// If the node is running.
    pub fn restore(&mut self, node: usize, image: &DiskImage, part: Part) {
        assert!(!self.world.nodes[node].is_running(), "a running node cannot be restored");
        let n = &mut self.world.nodes[node];
        let mut files = n.disk.files();
        files.retain(|path, _| !part.includes(path));
        let back = image.0.iter().filter(|(path, _)| part.includes(path));
        files.extend(back.map(|(path, bytes)| (path.clone(), bytes.clone())));
        n.disk = n.disk.with_files(files);
        // The node's promises were backed by the log that has just been replaced.
        if part != Part::Store {
            n.promises = Promises::default();
            n.ground = GroundTruth::default();
            self.world.rollback_states.fill_with(Default::default);
        }
        self.world.note(Some(node), || {
            let what = if image.0.is_empty() { "is wiped" } else { "is replaced from a backup" };
            What::fault("restored", format!("{part:?} {what}").to_lowercase())
        });
    }

    /// Tells the checkers about the members and committed entries on disks that were restored from
    /// an earlier world.
    ///
    /// # Errors
    /// A property was violated.
    pub fn remember(&mut self, members: &[MemberId], committed: &[Entry]) -> Verdict {
        for (node, member) in members.iter().enumerate() {
            self.world.nodes[node].member = *member;
            self.world.members.insert(*member, node);
        }
        let mut last = LogId::default();
        for entry in committed {
            self.world.suite.history.on_entry("the past", last, entry)?;
            last = entry.id;
        }
        let entries = self.world.suite.on_commit("the past", last)?;
        self.world.subject.checks.on_commit(&entries)
    }

    /// Calls a replica with the timeout `timeout`, measured on the node's clock. Returns `None` if
    /// the replica is stopped or paused.
    ///
    /// # Errors
    /// A property was violated.
    pub fn call(
        &mut self,
        node: usize,
        call: Call,
        timeout: Micros,
    ) -> Result<Option<Ticket>, Violation> {
        let world = &mut self.world;
        if world.nodes[node].paused || !matches!(world.nodes[node].state, State::Up(_)) {
            return Ok(None);
        }
        world.next_ticket += 1;
        let ticket = Ticket(world.next_ticket);
        let by = match &call {
            Call::Propose { command } | Call::ProposeUnique { command } => {
                command::decode(command).ok().and_then(|(by, _)| by)
            }
            _ => None,
        };
        world.subject.scripted.open.insert(ticket, by);
        let deadline = world.clock(node) + timeout;
        world.note_call(node, None, ticket, &call);
        world.step(node, ReplicaInput::Call { ticket, call, deadline })?;
        Ok(Some(ticket))
    }

    /// Like [`Script::call`], and runs until the response arrives, for at most `timeout` plus one
    /// second.
    ///
    /// # Errors
    /// A property was violated.
    pub fn ask(
        &mut self,
        node: usize,
        call: Call,
        timeout: Micros,
    ) -> Result<Option<Outcome>, Violation> {
        let Some(ticket) = self.call(node, call, timeout)? else { return Ok(None) };
        let limit = self.world.now + timeout + 1_000_000;
        self.run_until_true(|world| world.outcome(ticket).is_some(), limit)?;
        Ok(self.world.outcome(ticket).cloned())
    }

    /// Proposes a command through a node and waits for its answer, up to 5 s.
    ///
    /// # Errors
    /// A property was violated.
    pub fn propose(
        &mut self,
        node: usize,
        command: &Command,
    ) -> Result<Option<Outcome>, Violation> {
        let encoded: Bytes = command
            .encode(None)
            .map_err(|e| Violation::new("codec", format!("{command:?}: {e}")))?;
        self.ask(node, Call::Propose { command: encoded }, 5_000_000)
    }

    /// Ends the script like a campaign run. All faults end, the replicas converge, and all nodes
    /// lose power and restart from their disks. They must converge again with every acknowledged
    /// write.
    ///
    /// # Errors
    /// A property was violated.
    pub fn settle(&mut self) -> Verdict {
        for node in &mut self.world.nodes {
            node.kept_down = false;
        }
        self.world.heal_links();
        self.world.heal();
        self.world.queue.push(self.world.now + POLL_INTERVAL, Event::PollPhase);
        self.world.run_to_end(Micros::MAX)
    }
}
