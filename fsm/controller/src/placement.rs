//! Assigns an owner to each partition that has none.
//!
//! The duty is level-triggered: each pass reads the state and proposes what is missing. A pass by a
//! deposed leader is harmless, because the store rejects an assignment if the partition has an owner
//! or the topic is another incarnation.

use crate::duty::answer;
use crate::ownership::eligible;
use crate::records::{PartitionGoals, brokers};
use crate::{Action, Context, Duty, Event, Notice, Proposal, Step};
use holdfast_consensus::{Index, Micros, Term};
use holdfast_fsm::command::{AssignPartition, PartitionRef};
use holdfast_fsm::records::{Counts, Owner, Topic};
use holdfast_fsm::{Answer, Command, ReadError, View};
use holdfast_partitions::spread::{Planned, Unowned, plan};
use std::collections::BTreeMap;
use std::convert::Infallible;

/// The longest time between two passes.
const PASS_EVERY: Micros = 10_000_000;
/// How long to wait for more voters after the leader or the live voters changed. Without this wait,
/// the first topic of a starting cluster would land on one node.
const GRACE: Micros = 1_000_000;
/// The maximum number of assignments in one pass.
const PER_PASS: usize = 1024;
/// The number of rows in one read.
const PAGE: usize = 1000;

/// The placement duty. Invariant: only a live voter that is not draining and whose broker is not
/// dead gets a partition.
#[derive(Debug, Default)]
pub struct Placement {
    /// The inputs and time of the last pass that found nothing to do.
    settled: Option<(Inputs, Micros)>,
    /// The term and live voters, and when either last changed.
    voters: Option<(Term, Vec<Owner>, Micros)>,
}

/// A change to any of these calls for a new pass.
#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    term: Term,
    counts: Counts,
    /// The last entry that added partitions to a topic, which changes no row count.
    grown: Index,
    live: Vec<Owner>,
}

impl Duty for Placement {
    type Request = Infallible;
    type Response = Infallible;
    const POLL: Micros = 100_000;
    const IN_FLIGHT: usize = 64;

    fn step(&mut self, event: Event<Infallible>, cx: &mut Context<'_>) -> Step<Infallible> {
        let (observed, idle) = (cx.observed, Ok(Action::Wait(Self::POLL)));
        if let Event::Proposed(replies) = event {
            let answers = replies.iter().filter_map(answer);
            let count = answers.filter(|it| matches!(it, Answer::PartitionAssigned { .. })).count();
            cx.notices.push(Notice::Info(format!("gave {count} partitions an owner")));
            return idle;
        }
        if !(observed.is_leader && observed.is_ready) {
            *self = Self::default();
            return idle;
        }
        let (term, live, now) = (observed.term, observed.live_owners(), observed.now);
        self.voters.take_if(|(then, voters, _)| (*then, &*voters) != (term, &live));
        let (.., changed) = self.voters.get_or_insert_with(|| (term, live.clone(), now));
        if now < *changed + GRACE && observed.expects_voter(&live) {
            return idle;
        }
        let inputs = Inputs { term, counts: cx.view.held()?.counts, grown: cx.view.grown()?, live };
        if self.settled.as_ref().is_some_and(|(last, at)| *last == inputs && now < at + PASS_EVERY)
        {
            return idle;
        }
        let planned = pass(&inputs.live, cx)?;
        if planned.is_empty() {
            self.settled = Some((inputs, now));
            return idle;
        }
        Ok(Action::Propose(planned.into_iter().map(assignment).collect()))
    }
}

fn pass(live: &[Owner], cx: &mut Context<'_>) -> Result<Vec<Planned>, ReadError> {
    let (unowned, owned) = read_topics(cx.view)?;
    let (_, mut goals) = PartitionGoals::load(cx)?;
    goals.retain(&cx.observed.membership);
    let dead = brokers::dead(cx.view)?;
    let planned = plan(&unowned, &eligible(live, &goals, &dead), &owned, PER_PASS);
    if planned.is_empty() && !unowned.is_empty() {
        let why = match (live.is_empty(), dead.is_empty()) {
            (true, _) => "no voter is available",
            (false, true) => "all voters drain",
            (false, false) => "all voters drain or have dead brokers; see `holdfast broker list`",
        };
        let text = format!("{} topics wait for an owner: {why}", unowned.len());
        cx.notices.push(Notice::Warning(text));
    }
    Ok(planned)
}

fn assignment(Planned { topic, incarnation, partition, owner }: Planned) -> Proposal {
    let to = PartitionRef { topic, incarnation, partition };
    Proposal::Command(Command::AssignPartition(AssignPartition { to, owner }))
}

/// Returns the partitions without an owner, and the number of partitions of each owner.
fn read_topics(view: &View) -> Result<(Vec<Unowned>, BTreeMap<Owner, u64>), ReadError> {
    let (mut unowned, mut owned) = (Vec::new(), BTreeMap::new());
    let mut after: Option<String> = None;
    loop {
        let topics = view.topics(after.as_deref(), PAGE)?.value;
        for topic in &topics {
            let partitions = read_topic(view, topic, &mut owned)?;
            if !partitions.is_empty() {
                let (name, incarnation) = (topic.stamp.name.clone(), topic.stamp.incarnation);
                unowned.push(Unowned { topic: name, incarnation, partitions });
            }
        }
        // A short page is not always the last one, because pages also have a byte limit.
        after = topics.last().map(|topic| topic.stamp.name.clone());
        if after.is_none() {
            return Ok((unowned, owned));
        }
    }
}

/// Returns the topic's partitions without an owner, and adds the others to `owned`.
fn read_topic(
    view: &View,
    topic: &Topic,
    owned: &mut BTreeMap<Owner, u64>,
) -> Result<Vec<u32>, ReadError> {
    let (mut missing, mut next) = (Vec::new(), 0_u32);
    loop {
        let after = next.checked_sub(1);
        let rows = view.assignments(&topic.stamp.name, after, PAGE)?.value;
        let Some(last) = rows.last().map(|row| row.partition) else { break };
        for row in rows.into_iter().filter(|row| row.topic == topic.stamp) {
            missing.extend(next..row.partition);
            next = row.partition + 1;
            *owned.entry(row.owner).or_default() += 1;
        }
        // Rows of another incarnation mean that the topic was recreated during this pass. The next
        // pass reads it again.
        if next <= last {
            return Ok(Vec::new());
        }
    }
    missing.extend(next..topic.partitions);
    Ok(missing)
}
