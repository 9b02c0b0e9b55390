//! The leader moves partitions: off nodes that drain, and towards an even spread if that is wanted.
//!
//! Level-triggered: each pass goes by the state as it is, so what one leader began goes on under the next. A pass of
//! a leader that was deposed meanwhile does no harm: each command names the placement or the move that it saw, and is
//! refused if another one is in force.
//!
//! A few partitions move at a time. Who copies their records, and who says that a copy is complete, is not decided
//! here: a broker does, or the [nodes](super::takeover) where there is nothing to copy.

use super::assign::{is_new_leader, live};
use super::brokers;
use super::scene::Scene;
use super::wishes::{self, Wishes};
use crate::node::{Node, Phase};
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{Membership, Term};
use holdfast_fsm::command::{AbortMove, CompleteMove, PartitionRef, SetTarget};
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_fsm::{Answer, Command, ReadError, View};
use holdfast_partitions::moves::Move;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Pause between two looks; it grows to [`REST`] times the length of the look before.
const TICK: Duration = Duration::from_millis(200);
const REST: u32 = 4;
/// Most partitions that move at a time.
const AT_A_TIME: usize = 16;
/// How long a command, or the barrier of a new leader, may take.
const WITHIN: Duration = Duration::from_secs(5);
/// Who is said to be lost must have been silent for this long: a moment without an answer is no proof of it.
pub(crate) const LOST_AFTER: Duration = Duration::from_secs(5);
/// A move to a node that has been silent for this long is given up, and another node takes the partition.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(30);

/// Something to do.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Begin(Move),
    /// Nobody will complete it, or nobody wants it any more.
    Abort(Assignment),
    /// The owner is lost: the target takes over without its records.
    Force(Assignment),
}

/// Since when owners have been silent, as far as this leader knows.
#[derive(Debug, Default)]
struct Silence(BTreeMap<Owner, Instant>);

impl Silence {
    fn look<'a>(&mut self, owners: impl Iterator<Item = &'a Owner>, live: &[Owner], now: Instant) {
        let away = owners.filter(|owner| !live.contains(owner));
        let since = |owner: &Owner| self.0.get(owner).copied().unwrap_or(now);
        self.0 = away.map(|owner| (owner.clone(), since(owner))).collect();
    }

    fn of(&self, owner: &Owner, now: Instant) -> Duration {
        self.0.get(owner).map_or(Duration::ZERO, |since| now.saturating_duration_since(*since))
    }
}

/// What was seen when nothing was left to do: while it is like that, another look would find nothing.
#[derive(Debug, PartialEq, Eq)]
struct Seen {
    wishes: Wishes,
    members: Membership,
    live: Vec<Owner>,
    /// Nodes whose brokers are dead.
    dead: BTreeSet<String>,
    changes: u64,
}

/// What a leader remembers from one look to the next.
#[derive(Debug, Default)]
struct Memory {
    silence: Silence,
    idle: Option<Seen>,
}

/// True if a move will end by itself, unless it waits for a broker. One whose owner or target is away waits for that
/// one, and must hold up no others.
fn goes_on(row: &Assignment, wishes: &Wishes, live: &[Owner]) -> bool {
    (live.contains(&row.owner) || wishes.is_lost(&row.owner))
        && row.target.as_ref().is_some_and(|target| live.contains(&target.owner))
}

/// What is to be done now.
fn steps(scene: &Scene, live: &[Owner], silent: &dyn Fn(&Owner) -> Duration) -> Vec<Step> {
    let wishes = &scene.wishes;
    let wanted = |row: &Assignment| wishes.rebalance || wishes.drains(&row.owner.node);
    let mut steps = Vec::new();
    for row in &scene.moving {
        let Some(target) = &row.target else { continue };
        let is_given_up =
            silent(&target.owner) >= GIVEN_UP_AFTER || scene.dead.contains(&target.owner.node);
        if wishes.drains(&target.owner.node) || wanted(row) && is_given_up {
            steps.push(Step::Abort(row.clone()));
        } else if wishes.is_lost(&row.owner)
            && silent(&row.owner) >= LOST_AFTER
            && live.contains(&target.owner)
        {
            steps.push(Step::Force(row.clone()));
        }
    }
    let under_way = scene.moving.iter().filter(|row| goes_on(row, wishes, live)).count();
    let room = AT_A_TIME.saturating_sub(under_way);
    let mut moves = scene.drained(live, room);
    if moves.is_empty() && wishes.rebalance {
        moves = scene.rebalanced(live, room);
    }
    steps.extend(moves.into_iter().map(Step::Begin));
    steps
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let (mut led, mut memory): (Option<Term>, _) = (None, Memory::default());
    let mut pause = TICK;
    loop {
        tokio::time::sleep(pause).await;
        pause = TICK;
        if is_new_leader(&node) {
            continue;
        }
        let published = node.published();
        if matches!(published.phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        let leads = |r: &&ReplicaStatus| r.role == RoleKind::Leader && r.not_ready.is_none();
        let Some(replica) = published.replica.as_ref().filter(leads) else {
            (led, memory) = (None, Memory::default());
            continue;
        };
        if led != Some(replica.hard.term) {
            memory = Memory::default();
            // What its predecessors have committed must be seen first.
            if !matches!(node.barrier(WITHIN).await, Outcome::Ready { .. }) {
                continue;
            }
            // Who answers is looked up anew, too.
            led = Some(replica.hard.term);
            continue;
        }
        let begun = Instant::now();
        // Who was silent before a gap in the looks may have answered in it.
        memory = pass(&node, replica, memory).await.unwrap_or_default();
        pause = TICK.max(REST * begun.elapsed().min(WITHIN));
    }
}

/// Reads on a thread that may wait for the disk. A closed store is opened again, and looked at next time.
async fn reading<T: Send + 'static>(
    view: &View,
    read: impl FnOnce(&View) -> Result<T, ReadError> + Send + 'static,
) -> Option<T> {
    let view = view.clone();
    match tokio::task::spawn_blocking(move || read(&view)).await {
        Ok(Ok(found)) => Some(found),
        Ok(Err(why)) => {
            tracing::debug!("the partition move check will be retried: {why}");
            None
        }
        Err(why) => {
            tracing::warn!("the partition move check failed: {why}");
            None
        }
    }
}

/// Does what is to be done now. `None` if nothing was looked at, or nothing is wanted.
async fn pass(node: &Arc<Node>, replica: &ReplicaStatus, mut memory: Memory) -> Option<Memory> {
    let view = node.view()?;
    // Both before the rows are read: what changes meanwhile is seen again.
    let (changes, wishes) = (view.placement_changes(), reading(view, Wishes::read).await?);
    if !wishes.rebalance && wishes.draining.is_empty() {
        return None;
    }
    let (live, members) = (live(node, replica), replica.membership.clone());
    let seen = Seen { wishes, members, live, dead: reading(view, brokers::dead).await?, changes };
    if memory.idle.as_ref() == Some(&seen) {
        return Some(memory);
    }
    let (live, members) = (&seen.live, seen.members.clone());
    let mut scene = reading(view, move |view| Scene::read(view, &members)).await?;
    if scene.wishes.found(live) {
        let found = wishes::change(node, |wishes| _ = wishes.found(live)).await;
        if let Err(why) = found {
            tracing::debug!(
                "failed to record that a lost disk is back, will retry: {}",
                why.said().1
            );
            return None;
        }
    }
    let now = Instant::now();
    memory.silence.look(scene.owned.keys().chain(scene.held.keys()), live, now);
    let steps = steps(&scene, live, &|owner| memory.silence.of(owner, now));
    let is_still = steps.is_empty() && scene.moving.is_empty();
    if is_still && scene.wishes.rebalance {
        let done = wishes::change(node, |wishes| wishes.rebalance = false).await;
        if done.is_ok() {
            tracing::info!("the partitions are spread evenly");
        }
    }
    let forgot = forget(node, replica, &scene).await;
    let taken = futures_util::future::join_all(steps.iter().map(|step| take(node, step))).await;
    let taken = taken.into_iter().filter(|taken| *taken).count();
    if taken > 0 {
        tracing::info!("took {taken} steps to move partitions");
    }
    memory.idle = (is_still && !scene.wishes.rebalance && !forgot).then_some(seen);
    Some(memory)
}

/// Forgets nodes that drained and have left, so that the record does not grow for ever; true if there are any.
async fn forget(node: &Node, replica: &ReplicaStatus, scene: &Scene) -> bool {
    let members = &replica.membership;
    let is_over =
        |name: &String| !members.names.values().any(|n| n == name) && scene.owned_by(name) == 0;
    let over: Vec<_> = scene.wishes.draining.keys().filter(|name| is_over(name)).collect();
    if !over.is_empty()
        && let Err(why) = wishes::change(node, |wishes| {
            wishes.draining.retain(|name, _| !over.contains(&name));
        })
        .await
    {
        tracing::debug!("failed to forget nodes that have left, will retry: {}", why.said().1);
    }
    !over.is_empty()
}

/// Takes one step; true if it took effect. If it did not, the next pass sees what there is.
async fn take(node: &Node, step: &Step) -> bool {
    let command = match step {
        Step::Begin(begun) => begin(begun),
        Step::Abort(row) => match &row.target {
            Some(target) => abort(row, target.stamp.incarnation),
            None => return false,
        },
        Step::Force(row) => match &row.target {
            Some(target) => {
                tracing::warn!(
                    "{} takes over partition {} of {} without the records of {}, which is lost",
                    target.owner.node,
                    row.partition,
                    row.topic.name,
                    row.owner.node
                );
                complete(row, target.stamp.incarnation, 0, true)
            }
            None => return false,
        },
    };
    give(node, &command).await
}

/// Proposes a command about a move; true if it took effect.
pub(super) async fn give(node: &Node, command: &Command) -> bool {
    let Ok(bytes) = command.encode_unique(None, node.request_id()) else { return false };
    match node.propose(bytes, WITHIN).await {
        Outcome::Committed { result, .. } => matches!(
            Answer::decode(&result),
            Ok(Answer::MoveStarted { .. }
                | Answer::MoveCompleted { .. }
                | Answer::MoveAborted { .. })
        ),
        _ => false,
    }
}

/// Names the partition of a row.
pub(crate) fn named(row: &Assignment) -> PartitionRef {
    let (topic, incarnation) = (row.topic.name.clone(), row.topic.incarnation);
    PartitionRef { topic, incarnation, partition: row.partition }
}

fn begin(begun: &Move) -> Command {
    let of = &begun.of;
    let (topic, incarnation) = (of.topic.clone(), of.incarnation);
    Command::SetTarget(SetTarget {
        of: PartitionRef { topic, incarnation, partition: of.partition },
        placed: of.placed,
        target: begun.to.clone(),
    })
}

/// The command that gives up a move of this partition.
pub(crate) fn abort(row: &Assignment, incarnation: u64) -> Command {
    Command::AbortMove(AbortMove { of: named(row), incarnation })
}

/// The command that completes a move of this partition.
pub(crate) fn complete(row: &Assignment, incarnation: u64, length: u64, forced: bool) -> Command {
    Command::CompleteMove(CompleteMove { of: named(row), incarnation, length, forced })
}

#[cfg(test)]
#[path = "moves_tests.rs"]
pub(crate) mod tests;
