//! Runs an application's deadlines as its host does, and checks each entry for one.
//!
//! A deadline may be days away, so the run skips the idle time before it. That sometimes happens between two operations,
//! whose command then races with the deadline's. It also happens when the clients are done, until no deadline is left.

use super::erased::Command;
use super::subject::Embedded;
use crate::check::{Verdict, Violation};
use crate::node::Process;
use crate::world::WorldOf;
use holdfast_consensus::job::Call;
use holdfast_consensus::{Entry, Index, Micros, Ticket};
use holdfast_durable::internal::{Summary, Timer};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const PROPERTY: &str = "deadline";
/// How often each leader consults its timer.
const POLL: Micros = 10_000;
/// The timeout of a proposal.
const TIMEOUT: Micros = 2_000_000;
/// The thousandths of the operations in an idle cluster that wait for the next deadline.
const WAITS: u64 = 100;
/// Such an operation starts at most this long before the deadline.
const LEAD_MAX: Micros = 20_000;
/// A periodic timer never ends, so a run waits for only this many deadlines once its clients are done.
const AWAITED_MAX: u64 = 16;
/// A run does not wait for a later deadline, which probably means "never".
const HORIZON: Duration = Duration::from_hours(100 * 365 * 24);

/// The event at which the leaders consult their timers.
pub(crate) struct Poll;

/// The task of one process.
#[derive(Default)]
struct Task {
    timer: Timer,
    /// The proposal that it waits for.
    proposal: Option<Ticket>,
    /// Idle time was skipped, in which its timer would have recorded log time.
    has_missed_entries: bool,
}

#[derive(Default)]
pub(super) struct Deadlines {
    /// By node.
    tasks: BTreeMap<usize, Task>,
    proposals: u128,
    /// The last committed entry at the latest skip.
    skipped_at: Index,
    /// The deadlines that were applied after the clients were done.
    awaited: u64,
}

impl Deadlines {
    pub(super) fn on_open(&mut self, node: usize) {
        self.tasks.remove(&node);
    }

    pub(super) fn on_outcome(&mut self, node: usize, ticket: Ticket) {
        if let Some(task) = self.tasks.get_mut(&node) {
            task.proposal.take_if(|proposal| *proposal == ticket);
        }
    }
}

impl Embedded {
    /// Checks an entry for a deadline, which the reference has just applied. `before` was the deadline until then.
    pub(super) fn check_deadline(
        &mut self,
        entry: &Entry,
        command: &Rc<dyn Command>,
        before: Option<Duration>,
    ) -> Verdict {
        let at = entry.id;
        let time = Duration::from_micros(entry.time);
        let is_applied = self.oracle.at(at.index).is_some_and(|it| it.reply.is_some());
        if is_applied != before.is_some_and(|deadline| deadline <= time) {
            let how = if is_applied { "applied" } else { "skipped" };
            let what = format!(
                "{command:?} is {how} at {at}, whose log time is {time:?}, but the deadline was {before:?}"
            );
            return Err(Violation::new(PROPERTY, what));
        }
        if !is_applied {
            return Ok(());
        }
        self.oracle.transcript.commands.push((at.index, Rc::clone(command), false));
        self.oracle.transcript.counts.deadlines += 1;
        let after = self.summary().and_then(|it| it.deadline);
        // A deadline that follows the time of each entry is always due too.
        if after == before || after == Some(time) {
            let what = format!(
                "the command for a deadline leaves that deadline in place, so the leader would commit it again. It \
                 must handle everything that is due at `Context::time`, including that very time. {command:?} at \
                 {at} has the log time {time:?}, and the deadline is then {after:?}"
            );
            return Err(Violation::new(PROPERTY, what));
        }
        Ok(())
    }
}

pub(super) fn begin(world: &mut WorldOf<Embedded>) {
    if world.subject.has_deadlines() {
        world.schedule(POLL, Poll);
    }
}

/// The log time of the committed state's deadline, if a run can reach it.
fn next_deadline(summary: &Summary) -> Option<Micros> {
    let deadline = summary.deadline.filter(|deadline| *deadline < HORIZON)?;
    Micros::try_from(deadline.as_nanos().div_ceil(1_000)).ok()
}

/// The deadline that the run waits for, once its clients are done.
pub(super) fn awaited(world: &WorldOf<Embedded>) -> Option<Micros> {
    let may_wait = world.clients.done() && world.subject.deadlines.awaited < AWAITED_MAX;
    next_deadline(&world.subject.summary().filter(|_| may_wait)?)
}

/// This many deadlines have just been applied.
pub(super) fn on_applied(world: &mut WorldOf<Embedded>, count: u64) {
    if count > 0 && world.clients.done() {
        world.subject.deadlines.awaited += count;
        world.on_awaited_entry();
    }
}

/// Sometimes lets an idle cluster wait until just before the next deadline.
pub(super) fn before_operation(world: &mut WorldOf<Embedded>) {
    let deadline = world.subject.summary().as_ref().and_then(next_deadline);
    if let Some(deadline) = deadline.filter(|_| world.clients.all_idle())
        && world.choices.chance("waits", WAITS)
    {
        let lead = world.choices.between("lead", 0, LEAD_MAX);
        skip_to(world, deadline.saturating_sub(lead));
    }
}

/// A restart or an entry that was in flight can undo a skip. It is then repeated after the next commit.
fn skip_to(world: &mut WorldOf<Embedded>, time: Micros) {
    let Some(summary) = world.subject.summary() else { return };
    let deadlines = &mut world.subject.deadlines;
    if time > summary.time && summary.applied > deadlines.skipped_at {
        deadlines.tasks.values_mut().for_each(|task| task.has_missed_entries = true);
        deadlines.skipped_at = summary.applied;
        world.skip_log_time(time);
    }
}

pub(super) fn poll(world: &mut WorldOf<Embedded>) {
    world.schedule(POLL, Poll);
    if world.is_converging() {
        return;
    }
    if let Some(deadline) = awaited(world) {
        skip_to(world, deadline);
    }
    for node in 0..world.nodes.len() {
        if is_due(world, node) {
            propose(world, node);
        }
    }
}

/// True if this node believes that it leads, and its timer asks for an entry. Its state may be out of date.
fn is_due(world: &mut WorldOf<Embedded>, node: usize) -> bool {
    let now = world.local_time(node);
    let machine = &world.nodes[node];
    let leads =
        |process: &&Process<Embedded>| process.replica.core().leader() == Some(machine.member);
    let process = machine.process().filter(leads).filter(|_| !machine.paused);
    let Some((process, release)) = process.zip(world.subject.release_of(node)) else {
        return false;
    };
    let summary = release.summary(&process.view);
    let task = world.subject.deadlines.tasks.entry(node).or_default();
    let wait = task.timer.wait(&summary, now);
    wait.is_some_and(|wait| wait.is_zero() || task.has_missed_entries) && task.proposal.is_none()
}

fn propose(world: &mut WorldOf<Embedded>, node: usize) {
    let now = world.local_time(node);
    world.subject.deadlines.proposals += 1;
    let nonce = world.subject.deadlines.proposals;
    let Some(command) = world.subject.deadline_entry(node, &world.nodes, nonce) else { return };
    world.trace.label(&command, || "Deadline".to_owned());
    let ticket = world.call_from_host(node, Call::ProposeUnique { command }, TIMEOUT);
    let task = world.subject.deadlines.tasks.entry(node).or_default();
    task.timer.on_proposal(now);
    task.proposal = Some(ticket);
    task.has_missed_entries = false;
}
