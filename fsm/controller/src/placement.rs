//! Assigns an owner to each partition that has none, and follows a volume to a node with another name.
//!
//! The duty is level-triggered: each pass reads the state and proposes what is missing. A pass by a
//! deposed leader is harmless, because the store rejects an assignment if the partition has an owner
//! or the topic is another incarnation. It also rejects an owner that is no longer a member, unless an
//! operator has turned [`Rules::check_owners`] off.
//!
//! The leader assigns each unowned partition to the eligible voter that has the fewest partitions.
//! A voter is eligible if it has responded recently, is not being drained, and has no dead broker.
//! If a child topic is kept apart from its parent, the leader assigns the child's partition only
//! after the parent's assignment has committed. Otherwise two successive leaders could put both
//! partitions on one node.

use crate::catalog::Catalog;
use crate::duty::answer;
use crate::moves::partition_ref;
use crate::ownership::eligible;
use crate::records::{PartitionGoals, Rules, brokers};
use crate::separation::{self, Parents};
use crate::{Action, Context, Duty, Event, Notice, Proposal, Step};
use holdfast_consensus::{Membership, Micros, Term};
use holdfast_fsm::assign::{AssignToMember, Reassign};
use holdfast_fsm::command::{AssignPartition, PartitionRef, SetTarget};
use holdfast_fsm::records::{Owner, TableId};
use holdfast_fsm::view::CatalogPosition;
use holdfast_fsm::{Answer, Command, ReadError, View};
use holdfast_partitions::separation::Separation;
use holdfast_partitions::spread::{self, Planned, Unowned};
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
/// dead gets a partition. The exception is a revived partition, which goes to the voter that has its records.
#[derive(Debug, Default)]
pub struct Placement {
    catalog: Catalog,
    /// The inputs and time of the last pass that found nothing to do.
    settled: Option<(Inputs, Micros)>,
    /// The term and live voters, and when either last changed.
    voters: Option<(Term, Vec<Owner>, Micros)>,
}

/// A change to any of these calls for a new pass.
#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    term: Term,
    catalog: CatalogPosition,
    /// The goals, the rules and the dead brokers are reserved keys.
    reserved_changes: u64,
    live: Vec<Owner>,
    members: usize,
}

impl Duty for Placement {
    type Request = Infallible;
    type Response = Infallible;
    const POLL: Micros = 100_000;
    const IN_FLIGHT: usize = 64;
    const PLACES_PARTITIONS: bool = true;

    fn step(&mut self, event: Event<Infallible>, cx: &mut Context<'_>) -> Step<Infallible> {
        let (observed, idle) = (cx.observed, Ok(Action::Wait(Self::POLL)));
        if let Event::Proposed(replies) = event {
            let answers = replies.iter().filter_map(answer);
            let count = answers
                .filter(|it| {
                    matches!(it, Answer::PartitionAssigned { .. } | Answer::MoveCompleted { .. })
                })
                .count();
            if count > 0 {
                cx.notices.push(Notice::Info(format!("gave {count} partitions an owner")));
            }
            // More partitions probably wait after a full pass.
            return if count >= PER_PASS { Ok(Action::Wait(0)) } else { idle };
        }
        if !(observed.is_leader && observed.is_ready) {
            *self = Self::default();
            return Ok(Action::Idle);
        }
        let (term, live, now) = (observed.term, observed.live_owners(), observed.now);
        self.voters.take_if(|(then, voters, _)| (*then, &*voters) != (term, &live));
        let (.., changed) = self.voters.get_or_insert_with(|| (term, live.clone(), now));
        if cx.view.held()?.counts.of(TableId::Topics) == 0 {
            return Ok(Action::Idle);
        }
        if now < *changed + GRACE && observed.expects_voter(&live) {
            return idle;
        }
        let members = observed.membership.names.len();
        let reserved_changes = cx.view.reserved_changes();
        let catalog = self.catalog.update(cx.view)?;
        let inputs = Inputs { term, catalog, reserved_changes, live, members };
        if self.settled.as_ref().is_some_and(|(last, at)| *last == inputs && now < at + PASS_EVERY)
        {
            return idle;
        }
        let planned = pass(&inputs.live, &self.catalog, cx)?;
        if planned.is_empty() {
            let renames = renames(&inputs.live, &self.catalog.owned(), cx)?;
            if !renames.is_empty() {
                return Ok(Action::Propose(renames));
            }
            self.settled = Some((inputs, now));
            return idle;
        }
        Ok(Action::Propose(proposals(planned, cx)?))
    }
}

/// Gives partitions to the voter that has their volume under a new name.
///
/// Invariant: no member can still serve them under the old name. A member that is only silent may have the original of
/// a copied volume.
fn renames(
    live: &[Owner],
    owned: &BTreeMap<Owner, u64>,
    cx: &Context<'_>,
) -> Result<Vec<Proposal>, ReadError> {
    let mut proposals = Vec::new();
    for old in owned.keys().filter(|old| !live.contains(old)) {
        let Some(new) = live.iter().find(|new| new.volume == old.volume) else { continue };
        let members = cx.observed.membership.names.values().filter(|it| **it == old.node).count();
        if members > live.iter().filter(|it| it.node == old.node).count() {
            continue;
        }
        for row in cx.view.assignments_of(old, None, PAGE)?.value {
            if row.owner == *old && row.target.as_ref().is_none_or(|it| it.owner != *new) {
                let (of, placed) = (partition_ref(&row), row.stamp.incarnation);
                let to = SetTarget { of, placed, target: new.clone() };
                proposals.push(Proposal::Reassign(Reassign { to, forced: false }));
            }
        }
    }
    Ok(proposals)
}

fn pass(
    live: &[Owner],
    catalog: &Catalog,
    cx: &mut Context<'_>,
) -> Result<Vec<Planned>, ReadError> {
    let unowned = catalog.unowned();
    if unowned.is_empty() {
        return Ok(Vec::new());
    }
    let parents = catalog.parents(&Rules::read(cx.view)?);
    let Some((_, mut goals)) = PartitionGoals::load(cx)? else { return Ok(Vec::new()) };
    goals.retain(&cx.observed.membership);
    let dead = brokers::dead(cx.view)?;
    let mut due = parents_first(&unowned, &parents);
    let eligible = eligible(live, &goals, &dead);
    let mut planned = take_revived(&mut due, &goals, live, &cx.observed.membership);
    let separation = read_locations(cx.view, &parents, &due)?;
    planned.extend(spread::plan(&due, &eligible, &catalog.owned(), PER_PASS, &separation));
    if eligible.is_empty() {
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

/// Removes the revived partitions whose records a member has. Each goes to that member, or waits for it.
fn take_revived(
    due: &mut [Unowned],
    goals: &PartitionGoals,
    live: &[Owner],
    members: &Membership,
) -> Vec<Planned> {
    let mut planned = Vec::new();
    for Unowned { topic, incarnation, partitions } in due {
        let Some(revival) = goals.revivals.get(topic) else { continue };
        partitions.retain(|&partition| {
            let Some(holder) = revival.holders.get(&partition) else { return true };
            if let Some(owner) = live.iter().find(|owner| owner.node == *holder).cloned() {
                planned.push(Planned {
                    topic: topic.clone(),
                    incarnation: *incarnation,
                    partition,
                    owner,
                });
            }
            members.names.values().all(|name| name != holder)
        });
    }
    planned
}

/// Omits each partition of a child until the same partition of its parent has an owner. If one pass
/// planned both, another leader's pass could give the parent the owner that was meant for the child.
fn parents_first(unowned: &[Unowned], parents: &Parents) -> Vec<Unowned> {
    let waiting: BTreeMap<_, _> = unowned.iter().map(|it| (&it.topic, &it.partitions)).collect();
    let mut due = unowned.to_vec();
    for child in &mut due {
        if let Some(parent) = parents.get(&child.topic).and_then(|parent| waiting.get(parent)) {
            child.partitions.retain(|partition| parent.binary_search(partition).is_err());
        }
    }
    due
}

/// Returns the constraints for the first [`PER_PASS`] partitions of `due`, with the locations of the partitions that
/// are linked to them.
fn read_locations(
    view: &View,
    parents: &Parents,
    due: &[Unowned],
) -> Result<Separation, ReadError> {
    let partitions = due.iter().flat_map(|it| it.partitions.iter().map(|p| (&it.topic, *p)));
    let mut spans = BTreeMap::new();
    for (topic, partition) in partitions.take(PER_PASS) {
        spans.entry(topic).or_insert(partition..partition).end = partition + 1;
    }
    let mut separation = separation::between(parents);
    for (topic, other) in
        parents.iter().flat_map(|(child, parent)| [(child, parent), (parent, child)])
    {
        if let Some(span) = spans.get(topic) {
            view.each_assignment(other, span.clone(), |row| {
                separation::locate(&mut separation, &row)
            })?;
        }
    }
    Ok(separation)
}

/// Returns the entries for these assignments. They name the owner's member id if the rules ask for that.
fn proposals(planned: Vec<Planned>, cx: &Context<'_>) -> Result<Vec<Proposal>, ReadError> {
    let is_checked = Rules::read(cx.view)?.check_owners;
    let members = cx.observed.live_members();
    let proposal = |Planned { topic, incarnation, partition, owner }| {
        let member = *members.get(&owner).expect("only live members get partitions");
        let assign = AssignPartition { to: PartitionRef { topic, incarnation, partition }, owner };
        if is_checked {
            Proposal::Assign(AssignToMember { assign, member })
        } else {
            Proposal::Command(Command::AssignPartition(assign))
        }
    };
    Ok(planned.into_iter().map(proposal).collect())
}
