//! Placements, moves and links.

use super::Resource;
use holdfast_fsm::command::{
    AbortMove, AssignPartition, AttachChild, CompleteMove, DetachChild, PartitionRef, SetTarget,
};
use holdfast_fsm::records::Owner;
use holdfast_fsm::{Answer, CreateTopic};
use std::collections::BTreeMap;

/// One partition's owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The current placement.
    pub placed: u64,
    /// The owner.
    pub owner: Owner,
    /// The incarnation and target of the move in progress.
    pub target: Option<(u64, Owner)>,
}

/// One child's attachment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attached {
    /// The attachment.
    pub incarnation: u64,
    /// Name of the parent.
    pub parent: String,
}

/// What the completed moves of a partition have reported.
#[derive(Copy, Clone, Debug, Default)]
pub(super) struct Handover {
    /// The length that the last move reported.
    pub(super) length: u64,
    /// The last move that was forced.
    pub(super) forced_at: Option<u64>,
}

/// The parameters of a link.
#[derive(Clone, Debug)]
pub(super) struct Feed {
    pub(super) delay_ms: u64,
    pub(super) tails: Vec<u64>,
}

/// Partition owners and topic links after a prefix of the committed log.
#[derive(Clone, Debug, Default)]
pub struct Placements {
    /// Incarnation and partitions of the live topics.
    topics: BTreeMap<String, (u64, u32)>,
    placed: BTreeMap<(String, u32), Placed>,
    pub(super) handovers: BTreeMap<(String, u32), Handover>,
    links: BTreeMap<String, Attached>,
    pub(super) feeds: BTreeMap<String, Feed>,
    /// The aborted moves and ended links that still need their tombstones.
    ended: Vec<Resource>,
}

impl Placements {
    /// A topic was created.
    pub fn created(&mut self, topic: &CreateTopic, index: u64) {
        self.topics.insert(topic.name.clone(), (index, topic.partitions));
    }

    /// A topic received more partitions.
    pub(super) fn resized(&mut self, topic: &str, partitions: u32) {
        if let Some((_, count)) = self.topics.get_mut(topic) {
            *count = partitions;
        }
    }

    /// Returns the moves and links that have ended since the last call.
    pub(super) fn take_ended(&mut self) -> Vec<Resource> {
        std::mem::take(&mut self.ended)
    }

    /// Records that a topic was deleted, with everything that depends on it.
    pub fn deleted(&mut self, topic: &str) {
        self.topics.remove(topic);
        self.handovers.retain(|(name, _), _| name != topic);
        for ((_, partition), row) in self.placed.extract_if(.., |(name, _), _| name == topic) {
            let moving = row.target.map(|(index, _)| Resource::placement(topic, partition, index));
            self.ended.extend(moving);
        }
        for (child, link) in
            self.links.extract_if(.., |child, it| child == topic || it.parent == topic)
        {
            self.feeds.remove(&child);
            self.ended.push(Resource::link(&child, link.incarnation));
        }
    }

    /// Owners by topic and partition.
    #[must_use]
    pub const fn owners(&self) -> &BTreeMap<(String, u32), Placed> {
        &self.placed
    }

    /// Attachments by child.
    #[must_use]
    pub const fn links(&self) -> &BTreeMap<String, Attached> {
        &self.links
    }

    /// Partitions of a live topic, or the refusal.
    fn topic(&self, name: &str, incarnation: u64) -> Result<u32, Answer> {
        match self.topics.get(name) {
            None => Err(Answer::NotFound),
            Some((current, _)) if *current != incarnation => {
                Err(Answer::WrongIncarnation { current: *current })
            }
            Some((_, partitions)) => Ok(*partitions),
        }
    }

    fn of(&mut self, of: &PartitionRef) -> Result<&mut Placed, Answer> {
        self.topic(&of.topic, of.incarnation)?;
        self.placed.get_mut(&(of.topic.clone(), of.partition)).ok_or(Answer::NotFound)
    }

    /// The first owner of a partition.
    pub fn assign(&mut self, c: AssignPartition, index: u64) -> Result<Answer, Answer> {
        let partitions = self.topic(&c.to.topic, c.to.incarnation)?;
        if c.to.partition >= partitions {
            return Err(Answer::NoSuchPartition { partitions });
        }
        let key = (c.to.topic, c.to.partition);
        if let Some(placed) = self.placed.get(&key) {
            return Err(Answer::AlreadyAssigned { placed: placed.placed });
        }
        self.placed.insert(key, Placed { placed: index, owner: c.owner, target: None });
        Ok(Answer::PartitionAssigned { placed: index })
    }

    /// Starts a move.
    pub fn set_target(&mut self, c: SetTarget, index: u64) -> Result<Answer, Answer> {
        let row = self.of(&c.of)?;
        if row.placed != c.placed {
            return Err(Answer::WrongPlacement { current: row.placed });
        }
        if let Some((incarnation, _)) = row.target {
            return Err(Answer::MoveUnderWay { incarnation });
        }
        if row.owner == c.target {
            return Err(Answer::AlreadyOwner);
        }
        row.target = Some((index, c.target));
        Ok(Answer::MoveStarted { incarnation: index })
    }

    /// Renames the owner, or starts and forces a move in one step.
    pub(super) fn reassign(
        &mut self,
        c: SetTarget,
        forced: bool,
        index: u64,
    ) -> Result<Answer, Answer> {
        let row = self.of(&c.of)?;
        match row.target.clone() {
            _ if row.placed != c.placed => Err(Answer::WrongPlacement { current: row.placed }),
            Some((incarnation, to)) if !forced && to == c.target => {
                Err(Answer::MoveUnderWay { incarnation })
            }
            aborted if forced => {
                row.target = Some((index, c.target));
                self.ended.extend(
                    aborted.map(|(of, _)| Resource::placement(&c.of.topic, c.of.partition, of)),
                );
                self.complete(&CompleteMove { of: c.of, incarnation: index, length: 0, forced })
            }
            _ if row.owner.volume == c.target.volume => {
                row.owner = c.target;
                Ok(Answer::MoveCompleted { incarnation: c.placed })
            }
            _ => Err(Answer::Invalid(holdfast_fsm::Rule::Owner)),
        }
    }

    /// The target of the wanted move, taken out of its row.
    fn end(&mut self, of: &PartitionRef, incarnation: u64) -> Result<(&mut Placed, Owner), Answer> {
        let row = self.of(of)?;
        match row.target.clone() {
            None => Err(Answer::NoMove { placed: row.placed }),
            Some((current, _)) if current != incarnation => {
                Err(Answer::MoveUnderWay { incarnation: current })
            }
            Some((_, owner)) => {
                row.target = None;
                Ok((row, owner))
            }
        }
    }

    /// A move is completed.
    pub fn complete(&mut self, c: &CompleteMove) -> Result<Answer, Answer> {
        let (row, owner) = self.end(&c.of, c.incarnation)?;
        row.owner = owner;
        row.placed = c.incarnation;
        let handover = self.handovers.entry((c.of.topic.clone(), c.of.partition)).or_default();
        handover.length = c.length;
        handover.forced_at = c.forced.then_some(c.incarnation).or(handover.forced_at);
        Ok(Answer::MoveCompleted { incarnation: c.incarnation })
    }

    /// Aborts a move.
    pub fn abort(&mut self, c: &AbortMove) -> Result<Answer, Answer> {
        self.end(&c.of, c.incarnation)?;
        self.ended.push(Resource::placement(&c.of.topic, c.of.partition, c.incarnation));
        Ok(Answer::MoveAborted { incarnation: c.incarnation })
    }

    /// A child is attached.
    pub fn attach(&mut self, c: AttachChild, index: u64) -> Result<Answer, Answer> {
        self.topic(&c.child, c.child_incarnation)?;
        let partitions = self.topic(&c.parent, c.parent_incarnation)?;
        if let Some(link) = self.links.get(&c.child) {
            return Err(Answer::AlreadyAttached { incarnation: link.incarnation });
        }
        if c.tails.len() as u64 != u64::from(partitions) {
            return Err(Answer::WrongTails { partitions });
        }
        let mut at = Some(&c.parent);
        while let Some(topic) = at {
            if *topic == c.child {
                return Err(Answer::WouldFeedItself);
            }
            at = self.links.get(topic).map(|link| &link.parent);
        }
        self.feeds.insert(c.child.clone(), Feed { delay_ms: c.delay_ms, tails: c.tails });
        self.links.insert(c.child, Attached { incarnation: index, parent: c.parent });
        Ok(Answer::Attached { incarnation: index })
    }

    /// A child is detached.
    pub fn detach(&mut self, c: &DetachChild) -> Result<Answer, Answer> {
        let current = self.links.get(&c.child).ok_or(Answer::NotFound)?.incarnation;
        if c.incarnation.is_some_and(|wanted| wanted != current) {
            return Err(Answer::WrongIncarnation { current });
        }
        self.links.remove(&c.child);
        self.feeds.remove(&c.child);
        self.ended.push(Resource::link(&c.child, current));
        Ok(Answer::Detached { incarnation: current })
    }
}
