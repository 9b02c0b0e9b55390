//! Who has which partitions now, and what is wanted of them.

use super::brokers;
use super::wishes::Wishes;
use holdfast_consensus::Membership;
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_fsm::{ReadError, View};
use holdfast_partitions::moves::{Holding, Move, Placed, drain, rebalance};
use std::collections::{BTreeMap, BTreeSet};

/// Rows in one reading step.
const PAGE: usize = 1000;
/// Most partitions of one owner that a plan looks at, and most moves under way.
pub(crate) const LISTED: usize = 1000;

/// What one look found.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scene {
    pub(crate) held: BTreeMap<Owner, Holding>,
    /// How many partitions each owner has today.
    pub(crate) owned: BTreeMap<Owner, u64>,
    /// Partitions that move, the first [`LISTED`] of them.
    pub(crate) moving: Vec<Assignment>,
    pub(crate) wishes: Wishes,
    /// Nodes whose brokers are dead.
    pub(crate) dead: BTreeSet<String>,
}

/// Of those that are there, who may get partitions: not who drains, nor whose broker is dead.
pub(super) fn staying(live: &[Owner], wishes: &Wishes, dead: &BTreeSet<String>) -> Vec<Owner> {
    let stays = |owner: &&Owner| !wishes.drains(&owner.node) && !dead.contains(&owner.node);
    live.iter().filter(stays).cloned().collect()
}

impl Scene {
    /// Reads every placement: not on a thread that serves others.
    pub(crate) fn read(view: &View, members: &Membership) -> Result<Self, ReadError> {
        let mut scene =
            Self { wishes: Wishes::read(view)?, dead: brokers::dead(view)?, ..Self::default() };
        scene.wishes.retain(members);
        let mut after: Option<(String, u32)> = None;
        loop {
            let from = after.as_ref().map(|(topic, partition)| (topic.as_str(), *partition));
            let rows = view.placements(from, PAGE)?.value;
            after = rows.last().map(|row| (row.topic.name.clone(), row.partition));
            if after.is_none() {
                return Ok(scene);
            }
            rows.into_iter().for_each(|row| scene.add(row));
        }
    }

    pub(super) fn add(&mut self, row: Assignment) {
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

    /// Partitions that the disks of a node have today.
    pub(crate) fn owned_by(&self, node: &str) -> u64 {
        self.owned.iter().filter(|(owner, _)| owner.node == node).map(|(_, count)| count).sum()
    }

    /// Of those that are there, who may get partitions.
    pub(crate) fn staying(&self, live: &[Owner]) -> Vec<Owner> {
        staying(live, &self.wishes, &self.dead)
    }

    /// The next moves off the nodes that drain. What a disk has that is not there can be copied by nobody: it is
    /// left alone, unless somebody has said that it is lost.
    pub(crate) fn drained(&self, live: &[Owner], most: usize) -> Vec<Move> {
        let leaves = |owner: &&Owner| {
            let wishes = &self.wishes;
            wishes.is_lost(owner) || wishes.drains(&owner.node) && live.contains(owner)
        };
        let leaving: Vec<_> = self.held.keys().filter(leaves).cloned().collect();
        drain(&self.held, &leaving, &self.staying(live), most)
    }

    /// The next moves towards an even spread.
    pub(crate) fn rebalanced(&self, live: &[Owner], most: usize) -> Vec<Move> {
        rebalance(&self.held, &self.staying(live), most)
    }
}
