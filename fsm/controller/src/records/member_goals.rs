//! The membership changes that an operator has started, and that any leader finishes.
//!
//! Invariant: a goal names its members by id, so it never applies to a later member with the same name. Only the nodes
//! that a restore expects have no id yet.

use super::{Codec, InvalidGoals, PartitionGoals, parse_goals, stored};
use crate::command_line::{arguments, option};
use holdfast_consensus::duty::membership::MembershipRequest;
use holdfast_consensus::{MemberId, Membership};
use holdfast_fsm::{ReadError, View};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The kind of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verb {
    /// Add a voter.
    Join,
    /// Add a learner.
    JoinAsLearner,
    /// Give a learner a vote.
    Promote,
    /// Remove a running member.
    Leave,
    /// Remove a draining member once it owns no partitions.
    LeaveWhenDrained,
    /// Remove a lost member.
    Forget,
    /// Replace a lost member with the node of this name.
    ReplaceWith(String),
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberGoal {
    /// What to do.
    pub verb: Verb,
    /// The name or id that the operator gave.
    pub name: String,
    /// The member that it adds or promotes.
    pub adds: Option<MemberId>,
    /// The member that it removes.
    pub removes: Option<MemberId>,
    /// The state epoch in which it was set. A goal in a backup means nothing to the restored cluster.
    pub epoch: u64,
}

impl MemberGoal {
    /// The goal of a request that changes the configuration `from` into `to`.
    #[must_use]
    pub fn of(request: &MembershipRequest, from: &Membership, to: &Membership, epoch: u64) -> Self {
        let (verb, name) = match request.clone() {
            MembershipRequest::Join { name, votes: true } => (Verb::Join, name),
            MembershipRequest::Join { name, votes: false } => (Verb::JoinAsLearner, name),
            MembershipRequest::Promote { name } => (Verb::Promote, name),
            MembershipRequest::Leave { name, lost: false } => (Verb::Leave, name),
            MembershipRequest::Leave { name, lost: true } => (Verb::Forget, name),
            MembershipRequest::Replace { name, by } => (Verb::ReplaceWith(by), name),
        };
        let is_added =
            |id: &MemberId| !from.names.contains_key(id) || to.is_voter(*id) && !from.is_voter(*id);
        let adds = to.names.keys().copied().find(is_added);
        let removes = from.names.keys().copied().find(|id| !to.names.contains_key(id));
        Self { verb, name, adds, removes, epoch }
    }

    /// The request that pursues it.
    #[must_use]
    pub fn request(&self) -> MembershipRequest {
        let name = self.name.clone();
        match &self.verb {
            Verb::Join => MembershipRequest::Join { name, votes: true },
            Verb::JoinAsLearner => MembershipRequest::Join { name, votes: false },
            Verb::Promote => MembershipRequest::Promote { name },
            Verb::Leave | Verb::LeaveWhenDrained => MembershipRequest::Leave { name, lost: false },
            Verb::Forget => MembershipRequest::Leave { name, lost: true },
            Verb::ReplaceWith(by) => MembershipRequest::Replace { name, by: by.clone() },
        }
    }

    /// True if changing `from` into `to` concerns only the members of this goal.
    #[must_use]
    pub fn allows(&self, from: &Membership, to: &Membership) -> bool {
        let step = Self::of(&self.request(), from, to, self.epoch);
        step.removes == self.removes
            && step.adds.zip(self.adds).is_none_or(|(added, wanted)| added == wanted)
    }

    /// True if an operator can mean this goal by a name or an id.
    #[must_use]
    pub fn is_about(&self, word: &str, members: &Membership) -> bool {
        self.name == word
            || self.request().newcomer() == Some(word)
            || self.members().any(|id| id.to_string() == word || members.name_of(id) == word)
    }

    /// The ids that it names.
    pub fn members(&self) -> impl Iterator<Item = MemberId> {
        self.adds.into_iter().chain(self.removes)
    }

    /// True if this is the node that it adds or promotes.
    #[must_use]
    pub fn is_newcomer(&self, id: MemberId, name: &str) -> bool {
        self.adds.map_or_else(|| self.request().newcomer() == Some(name), |added| added == id)
    }

    fn is_reached(&self, members: &Membership) -> bool {
        let has_role = |id: MemberId| self.verb == Verb::JoinAsLearner || members.is_voter(id);
        match self.removes {
            Some(removed) => !members.names.contains_key(&removed),
            None => {
                members.names.iter().any(|(id, name)| self.is_newcomer(*id, name) && has_role(*id))
            }
        }
    }
}

/// The command that sets the goal.
impl fmt::Display for MemberGoal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, options) = match &self.verb {
            Verb::Join => ("join", String::new()),
            Verb::JoinAsLearner => ("join", "--learner".to_owned()),
            Verb::Promote => ("promote", String::new()),
            Verb::Leave => ("leave", String::new()),
            Verb::LeaveWhenDrained => ("leave", "--drain".to_owned()),
            Verb::Forget => ("forget", String::new()),
            Verb::ReplaceWith(by) if *by == self.name => ("replace", String::new()),
            Verb::ReplaceWith(by) => ("replace", option("--with", by)),
        };
        write!(f, "holdfast cluster {verb} {}", arguments(&self.name, &options))
    }
}

/// The stored goals, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberGoals(pub Vec<MemberGoal>);

impl Codec for MemberGoals {}

impl MemberGoals {
    /// The key of the record.
    pub const KEY: &str = "_holdfast/changes";

    /// Decodes the record. An absent record sets no goals.
    ///
    /// # Errors
    /// If the record is invalid.
    pub fn parse(stored: Option<&[u8]>) -> Result<Self, InvalidGoals> {
        parse_goals(Self::KEY, stored)
    }

    /// Reads the open goals from the local replica. An invalid record shows none, so no step is taken for it.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn read(view: &View) -> Result<Self, ReadError> {
        Self::parse(stored(view, Self::KEY)?.as_deref()).unwrap_or_default().still_open(view)
    }

    /// Drops the goals that were reached, or that a restore or the end of a drain has withdrawn.
    pub(crate) fn still_open(mut self, view: &View) -> Result<Self, ReadError> {
        if self.0.is_empty() {
            return Ok(self);
        }
        let header = view.held()?;
        let partitions = PartitionGoals::parse(stored(view, PartitionGoals::KEY)?.as_deref()).ok();
        let may_drain = |name: &str| partitions.as_ref().is_none_or(|goals| goals.drains(name));
        self.0.retain(|goal| {
            goal.epoch == header.state_epoch
                && !goal.is_reached(&header.membership)
                && (goal.verb != Verb::LeaveWhenDrained || may_drain(&goal.name))
        });
        Ok(self)
    }

    /// Adds a goal in place of the earlier ones for the same members.
    pub fn set(&mut self, goal: &MemberGoal, members: &Membership) {
        let is_superseded = |earlier: &MemberGoal| {
            let concerns =
                |id| earlier.removes == Some(id) || earlier.is_newcomer(id, &members.name_of(id));
            earlier.name == goal.name || goal.members().any(concerns)
        };
        if !self.0.contains(goal) {
            self.0.retain(|earlier| !is_superseded(earlier));
            self.0.push(goal.clone());
        }
    }
}
