//! The voters that the player has asked for, and the steps towards them.
//!
//! Invariant: only a move erases a disk or replaces a member. A voter that has lost its disk stays
//! in the configuration until the player adds or removes its machine.

use super::plan::{NODES, SPARES};
use crate::check::{Verdict, Violation};
use crate::world::script::Script;
use holdfast_consensus::MemberId;
use holdfast_consensus::change::ChangeRefusal;
use std::collections::{BTreeMap, BTreeSet};

/// An obstacle is reported after this many attempts, because every change meets some briefly.
const PATIENCE: usize = 4;

pub(super) struct Members {
    /// The machines that should vote.
    voters: BTreeSet<usize>,
    /// By machine: the voter that was on its previous disk.
    wiped: BTreeMap<usize, MemberId>,
    is_changing: bool,
    /// What the last attempts met, and how many of them.
    obstacle: (String, usize),
}

impl Members {
    pub(super) fn new() -> Self {
        Self {
            voters: (0..NODES.len() - SPARES).collect(),
            wiped: BTreeMap::new(),
            is_changing: false,
            obstacle: (String::new(), 0),
        }
    }

    /// Call this before a machine gets an empty disk.
    pub(super) fn before_wipe(&mut self, world: &Script, node: usize) {
        let member = world.member(node);
        if world.committed_membership().voters.contains(&member) {
            self.wiped.insert(node, member);
        }
    }

    pub(super) fn add(&mut self, world: &mut Script, node: usize) {
        self.voters.insert(node);
        self.begin(node);
        world.tell(Some(node), "is to become a voter");
    }

    pub(super) fn remove(&mut self, world: &mut Script, node: usize) {
        let text = if !self.voters.contains(&node) {
            "is not a voter, or is already being removed"
        } else if self.voters.len() == 1 {
            "is the last voter and cannot be removed"
        } else {
            self.voters.remove(&node);
            self.begin(node);
            "is to be removed"
        };
        world.tell(Some(node), text);
    }

    fn begin(&mut self, node: usize) {
        self.wiped.remove(&node);
        self.is_changing = true;
        self.obstacle = (String::new(), 0);
    }

    /// Requests the next step of a change, and says what a stuck one waits for.
    pub(super) fn advance(&mut self, world: &mut Script) -> Verdict {
        if !self.is_changing {
            return Ok(());
        }
        // A removal that has begun may commit although the player has asked for the node again.
        let removed: Vec<_> = self.voters.extract_if(.., |node| world.was_removed(*node)).collect();
        for node in removed {
            world.tell(Some(node), "was removed first. Add it again, which erases its disk");
        }
        let committed = world.committed_membership();
        let is_settled = committed.outgoing.is_empty() && committed.learners.is_empty();
        if self.voters.is_empty() || is_settled && committed.voters == self.wanted(world) {
            let is_voter = |node: &usize| committed.voters.contains(&self.member(world, *node));
            self.voters = (0..NODES.len()).filter(is_voter).collect();
            self.is_changing = false;
            return Ok(());
        }
        let obstacle = self.attempt(world)?;
        if obstacle != self.obstacle.0 {
            self.obstacle = (obstacle, 0);
        }
        self.obstacle.1 += 1;
        if self.obstacle.1 == PATIENCE {
            world.tell(None, &format!("The membership change waits, because {}", self.obstacle.0));
        }
        Ok(())
    }

    fn member(&self, world: &Script, node: usize) -> MemberId {
        self.wiped.get(&node).copied().unwrap_or_else(|| world.member(node))
    }

    fn wanted(&self, world: &Script) -> Vec<MemberId> {
        let members: BTreeSet<_> = self.voters.iter().map(|it| self.member(world, *it)).collect();
        members.into_iter().collect()
    }

    /// Asks the leader for the next step, and returns why the change is not complete.
    fn attempt(&self, world: &mut Script) -> Result<String, Violation> {
        let Some(leader) = world.leader().filter(|leader| !world.is_paused(*leader)) else {
            return Ok("no leader responds".to_owned());
        };
        let lacks_id = |node: &&usize| self.member(world, **node) == MemberId::default();
        if let Some(node) = self.voters.iter().find(lacks_id) {
            return Ok(format!("{} has not started on its disk", NODES[*node]));
        }
        Ok(match world.ask_for_members(leader, self.wanted(world))? {
            None | Some(ChangeRefusal::UnderWay { .. } | ChangeRefusal::InForce { .. }) => {
                "no majority has stored the latest configuration".to_owned()
            }
            // The session tries again by itself.
            Some(why) => why.to_string().split(": try again").take(1).collect(),
        })
    }
}
