//! A summary of partition ownership, from which drains and rebalances are planned.

use crate::records::{PartitionGoals, Rules, brokers};
use crate::separation;
use holdfast_consensus::Membership;
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_fsm::view::CatalogChange;
use holdfast_fsm::{ReadError, View};
use holdfast_partitions::moves::{Holding, Move, Placed, drain, rebalance};
use holdfast_partitions::separation::Separation;
use std::collections::{BTreeMap, BTreeSet};

/// The number of rows in one read.
const PAGE: usize = 1000;
/// The maximum number of partitions listed for each owner, and of moves in progress listed.
pub const LISTED: usize = 1000;

/// The current owners of all partitions, and the operator's goals for them.
#[derive(Clone, Debug, Default)]
pub struct Ownership {
    /// What each owner will have once the moves in progress are complete.
    pub held: BTreeMap<Owner, Holding>,
    /// The number of partitions that each owner has now.
    pub owned: BTreeMap<Owner, u64>,
    /// The first [`LISTED`] partitions that are moving.
    pub moving: Vec<Assignment>,
    /// The goals that apply to the current members.
    pub wishes: PartitionGoals,
    /// Whether automatic moves wait for the [check after a restore](crate::move_gate). The goals then lack the
    /// declarations of loss that predate the restore.
    pub holds_moves: bool,
    /// The nodes whose brokers are dead.
    pub dead: BTreeSet<String>,
    /// The linked partitions that moves must keep apart.
    separation: Separation,
}

/// Returns the live owners that may get partitions: those that are not draining and whose broker is
/// not dead.
pub(crate) fn eligible(
    live: &[Owner],
    goals: &PartitionGoals,
    dead: &BTreeSet<String>,
) -> Vec<Owner> {
    let is_eligible = |owner: &&Owner| !goals.drains(&owner.node) && !dead.contains(&owner.node);
    live.iter().filter(is_eligible).cloned().collect()
}

/// True if one of the changed assignments exists and `matters`.
pub(crate) fn any_changed(
    view: &View,
    changes: &[CatalogChange],
    matters: impl Fn(&Assignment) -> bool,
) -> Result<bool, ReadError> {
    let mut found = false;
    for change in changes {
        if let CatalogChange::Assignments(topic, partitions) = change {
            view.each_assignment(topic, partitions.clone(), |row| found |= matters(&row))?;
        }
    }
    Ok(found)
}

impl Ownership {
    /// Reads every assignment, so it may block for a long time.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn read(view: &View, members: &Membership) -> Result<Self, ReadError> {
        let (wishes, dead) = (PartitionGoals::read(view)?, brokers::dead(view)?);
        let separation = separation::between(&separation::parents(view, &Rules::read(view)?)?);
        let mut ownership = Self { wishes, dead, separation, ..Self::default() };
        ownership.wishes.retain(members);
        ownership.holds_moves = ownership.wishes.holds_moves(view)?;
        if ownership.holds_moves {
            ownership.wishes.retain_losses_of(view.held()?.state_epoch);
        }
        let mut after: Option<(String, u32)> = None;
        loop {
            let from = after.as_ref().map(|(topic, partition)| (topic.as_str(), *partition));
            let rows = view.placements(from, PAGE)?.value;
            after = rows.last().map(|row| (row.topic.name.clone(), row.partition));
            if after.is_none() {
                return Ok(ownership);
            }
            rows.into_iter().for_each(|row| ownership.add(row));
        }
    }

    /// Adds a partition to the summary.
    pub fn add(&mut self, row: Assignment) {
        separation::locate(&mut self.separation, &row);
        *self.owned.entry(row.owner.clone()).or_default() += 1;
        if let Some(target) = &row.target {
            self.held.entry(target.owner.clone()).or_default().count += 1;
            if self.moving.len() < LISTED {
                self.moving.push(row);
            }
            return;
        }
        let holding = self.held.entry(row.owner).or_default();
        holding.count += 1;
        if holding.movable.len() < LISTED {
            let (topic, incarnation) = (row.topic.name, row.topic.incarnation);
            let (partition, placed) = (row.partition, row.stamp.incarnation);
            holding.movable.push(Placed { topic, incarnation, partition, placed });
        }
    }

    /// Returns the number of partitions on all volumes of a node.
    #[must_use]
    pub fn owned_by(&self, node: &str) -> u64 {
        self.owned.iter().filter(|(owner, _)| owner.node == node).map(|(_, count)| count).sum()
    }

    /// True if a node owns no partition, and none is moving to it.
    #[must_use]
    pub fn is_drained(&self, node: &str) -> bool {
        self.owned.keys().chain(self.held.keys()).all(|owner| owner.node != node)
    }

    /// Returns the live owners that may get partitions.
    #[must_use]
    pub fn staying(&self, live: &[Owner]) -> Vec<Owner> {
        eligible(live, &self.wishes, &self.dead)
    }

    /// Plans up to `limit` moves off the draining nodes. Records cannot be copied from an
    /// unavailable volume, so its partitions stay unless an operator has declared it lost.
    #[must_use]
    pub fn drained(&self, live: &[Owner], limit: usize) -> Vec<Move> {
        let goals = &self.wishes;
        let leaves = |owner: &Owner| {
            goals.is_lost(owner) || goals.drains(&owner.node) && live.contains(owner)
        };
        self.moves_off(leaves, live, limit)
    }

    /// Plans up to `limit` moves off the volumes that an operator has declared lost.
    pub(crate) fn abandoned(&self, live: &[Owner], limit: usize) -> Vec<Move> {
        self.moves_off(|owner| self.wishes.is_lost(owner), live, limit)
    }

    fn moves_off(
        &self,
        leaves: impl Fn(&Owner) -> bool,
        live: &[Owner],
        limit: usize,
    ) -> Vec<Move> {
        let leaving: Vec<_> = self.held.keys().filter(|owner| leaves(owner)).cloned().collect();
        drain(&self.held, &leaving, &self.staying(live), limit, &self.separation)
    }

    /// Plans up to `limit` moves towards an even spread.
    #[must_use]
    pub fn rebalanced(&self, live: &[Owner], limit: usize) -> Vec<Move> {
        rebalance(&self.held, &self.staying(live), limit, &self.separation)
    }
}
