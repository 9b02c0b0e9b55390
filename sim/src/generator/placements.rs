//! Draws commands about placements, links and tombstones.

use super::{Deadline, Draw, Drawn};
use crate::model::Resource;
use holdfast_consensus::{ClusterId, Index, MemberId};
use holdfast_fsm::Command;
use holdfast_fsm::assign::{AssignToMember, Reassign};
use holdfast_fsm::command::{
    AbortMove, AssignPartition, AttachChild, CompleteMove, DetachChild, PartitionRef, SetTarget,
};
use holdfast_fsm::reap::{self, Reap};
use holdfast_fsm::records::{Owner, Stamp, VolumeId};

/// The most tails that a link has, so that the command stays small.
const TAILS_MAX: u64 = 16;

impl Draw<'_> {
    pub fn owner(&mut self) -> Owner {
        let volume = if self.rarely("no-volume") { 0 } else { self.one_of("volume", &[1, 2]) };
        Owner { node: self.text("node", 255), volume: VolumeId(volume) }
    }

    /// Usually the next step in the life of a partition, and otherwise any step.
    pub fn place(&mut self, topic: String) -> Command {
        let count = self.model.topics.get(&topic).map_or(1, |it| it.settings.partitions);
        let partition = self.one_of("partition", &[0, 0, 0, 0, 0, 1, count - 1, count]);
        let row = self.model.placements.owners().get(&(topic.clone(), partition));
        let placed = row.map_or(0, |it| it.placed);
        let moving = row.and_then(|it| it.target.as_ref()).map(|(index, _)| *index);
        let step = match (row, moving) {
            _ if self.choices.chance("any-step", 200) => self.choices.between("step", 0, 4),
            (None, _) => 0,
            (Some(_), None) => 1,
            (Some(_), Some(_)) => self.one_of("end", &[2, 2, 3]),
        };
        let of = PartitionRef { incarnation: self.incarnation(&topic), topic, partition };
        let incarnation = self.near("move", moving.unwrap_or(placed));
        match step {
            0 => Command::AssignPartition(AssignPartition { to: of, owner: self.owner() }),
            1 => {
                let placed = self.near("placed", placed);
                Command::SetTarget(SetTarget { of, placed, target: self.owner() })
            }
            2 => {
                let length = self.choices.between("length", 0, 9);
                let forced = self.choices.chance("forced", 400);
                Command::CompleteMove(CompleteMove { of, incarnation, length, forced })
            }
            _ => Command::AbortMove(AbortMove { of, incarnation }),
        }
    }

    /// An assignment that names a member, whose id or name is sometimes wrong, or a reassignment.
    pub fn assign_to_member(&mut self, topic: String) -> Drawn {
        if let Command::SetTarget(to) = self.place(topic.clone()) {
            return Reassign { to, forced: self.choices.chance("forced", 500) }
                .encode(self.request);
        }
        let mut members: Vec<_> = self.model.membership.names.clone().into_iter().collect();
        members.push((MemberId(1), "x0".to_owned()));
        let (member, node) = self.one_of("member", &members);
        let (member, owner) =
            (MemberId(self.near("member-id", member.0)), Owner { node, ..self.owner() });
        let partition = self.one_of("partition", &[0, 1, 2]);
        let to = PartitionRef { incarnation: self.incarnation(&topic), topic, partition };
        AssignToMember { assign: AssignPartition { to, owner }, member }.encode(self.request)
    }

    pub fn link(&mut self, child: String) -> Command {
        let current = self.model.placements.links().get(&child).map(|it| it.incarnation);
        if self.choices.chance("detaches", if current.is_some() { 600 } else { 80 }) {
            let current = current.unwrap_or(0);
            let incarnation = self.maybe("pinned", 600, |draw| draw.around("attachment", current));
            return Command::DetachChild(DetachChild { child, incarnation });
        }
        Command::AttachChild(self.attachment(child))
    }

    pub fn attachment(&mut self, child: String) -> AttachChild {
        let mut parents: Vec<_> = self.model.topics.keys().cloned().collect();
        parents.push(self.name());
        let parent = self.one_of("parent", &parents);
        let partitions = self.model.topics.get(&parent).map_or(1, |it| it.settings.partitions);
        let mut tails: Vec<_> =
            (1..=self.near("tails", partitions.into()).min(TAILS_MAX)).collect();
        if self.workload.is_large && self.rarely("many-tails") {
            tails.resize(self.edge(100_000), 0);
        }
        AttachChild {
            child_incarnation: self.incarnation(&child),
            child,
            parent_incarnation: self.incarnation(&parent),
            parent,
            delay_ms: self.choices.between("delay", 0, 3),
            tails,
        }
    }

    pub(super) fn tombstone(&mut self) -> Option<Resource> {
        let at = self.choices.pick("tombstone", self.model.tombstones.len().max(1));
        self.model.tombstones.keys().nth(at).cloned()
    }

    /// A member reports that it needs no tombstones up to the last entry, or up to about one of them.
    pub fn report(&mut self) -> Command {
        let members = self.model.membership.names.keys();
        let member = members.clone().nth(self.choices.pick("member", members.len().max(1)));
        let member = member.copied().unwrap_or(MemberId(1));
        if self.rarely("unreadable") {
            return Command::KvPut { key: reap::report_key(member), value: "all".into() };
        }
        let through = match self.tombstone().filter(|_| self.choices.chance("exact", 400)) {
            Some(of) => self.around("through", self.model.tombstones[&of].index),
            None => self.model.applied().0,
        };
        reap::report(member, Index(through))
    }

    /// A retention that is short, or about the age of some tombstone.
    pub fn keep_ms(&mut self) -> u64 {
        match self.tombstone().filter(|_| self.choices.chance("of-age", 500)) {
            Some(of) => {
                let age = self.now.saturating_sub(self.model.tombstones[&of].time);
                self.around("keep", age / 1000)
            }
            None => self.one_of("keep-briefly", &[0, 100]),
        }
    }

    /// Lists tombstones whether or not they may be removed, some with a stamp that is slightly wrong.
    pub fn reap(&mut self) -> Drawn {
        let is_due = self.deadline == Some(Deadline::Tombstone);
        let keep_ms = if is_due { 0 } else { self.keep_ms() };
        let listed = self.model.tombstones.keys().take(32).filter_map(|of| {
            let mut stamp = self.workload.origin.stamp(of.clone());
            match self.choices.between("stamp", 0, 16) {
                10 => stamp.epoch += 1,
                11 => stamp.cluster = ClusterId(stamp.cluster.0 ^ 1),
                12 => stamp.group += 1,
                13 => stamp.incarnation += 1,
                14 | 15 => return None,
                _ => {}
            }
            Some(stamp)
        });
        let mut stamps: Vec<Stamp> = listed.collect();
        if let Some(first) = stamps.first().cloned() {
            let length = match self.rarely_large("many-stamps") {
                true => self.edge(128),
                false => stamps.len() + usize::from(self.choices.chance("listed-twice", 100)),
            };
            stamps.resize(length, first);
        }
        Reap { keep_ms, stamps }.encode(self.request)
    }
}
