//! The leader's copy of the topics, their links and the owners of their partitions.
//!
//! It reads all of them once, and afterwards only the records that the store reports as changed. A new topic therefore
//! costs the same in a cluster of any size.
//!
//! Invariant: after an update, the copy reflects every change before its position. It may reflect later ones too,
//! and the next update reads those records again.

use crate::records::Rules;
use crate::separation::{Parent, Parents};
use holdfast_fsm::records::Owner;
use holdfast_fsm::view::{CatalogChange, CatalogPosition};
use holdfast_fsm::{ReadError, View};
use holdfast_partitions::spread::Unowned;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The number of topics in one read.
const PAGE: usize = 1000;

#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// `None` before the first update, and after one that failed.
    position: Option<CatalogPosition>,
    topics: BTreeMap<String, Entry>,
    /// The topics that have a partition without an owner.
    incomplete: BTreeSet<String>,
    /// The names of the parent and the child of each link.
    links: BTreeSet<(String, String)>,
    /// Each owner that was seen, with its current number of partitions.
    loads: Vec<(Owner, u64)>,
}

#[derive(Debug)]
struct Entry {
    incarnation: u64,
    /// For each partition, the position of its owner in [`Catalog::loads`].
    owners: Vec<Option<usize>>,
    /// The number of partitions that have an owner.
    assigned: usize,
    parent: Option<Parent>,
}

impl Catalog {
    /// Reads what has changed since the last update, and returns the new position.
    pub(crate) fn update(&mut self, view: &View) -> Result<CatalogPosition, ReadError> {
        let (position, changes) = view.catalog_changes(self.position.take());
        match changes {
            Some(changes) => changes.into_iter().try_for_each(|change| match change {
                CatalogChange::Topic(name) => self.read_topic(view, &name),
                CatalogChange::Assignments(name, run) => self.read_assignments(view, &name, run),
            })?,
            None => self.read_all(view)?,
        }
        self.position = Some(position);
        Ok(position)
    }

    fn read_all(&mut self, view: &View) -> Result<(), ReadError> {
        *self = Self::default();
        let mut topics = view.topics(None, PAGE)?.value;
        // A short page is not always the last one, because pages also have a byte limit.
        while let Some(last) = topics.last() {
            topics.iter().try_for_each(|topic| self.read_topic(view, &topic.stamp.name))?;
            topics = view.topics(Some(&last.stamp.name), PAGE)?.value;
        }
        Ok(())
    }

    /// Reads a topic and its link. If its incarnation is new, also reads its assignments.
    fn read_topic(&mut self, view: &View, name: &str) -> Result<(), ReadError> {
        let topic = view.topic(name)?.value;
        let mut known = self.remove(name);
        let live = topic.as_ref().map(|topic| topic.stamp.incarnation);
        if let Some(deleted) = known.take_if(|entry| Some(entry.incarnation) != live) {
            deleted.owners.into_iter().flatten().for_each(|owner| self.loads[owner].1 -= 1);
        }
        let Some(topic) = topic else { return Ok(()) };
        // Read after the topic, so that a topic that was created with its link is never seen without it.
        let parent = view.link(name)?.value.map(Parent::of);
        self.links.extend(parent.iter().map(|parent| (parent.name.clone(), name.to_owned())));
        let unread = if known.is_some() { 0..0 } else { 0..topic.partitions };
        let (mut owners, assigned) = known.map(|it| (it.owners, it.assigned)).unwrap_or_default();
        // A topic never loses partitions.
        owners.resize(topic.partitions as usize, None);
        if assigned < owners.len() {
            self.incomplete.insert(name.to_owned());
        }
        let entry = Entry { incarnation: topic.stamp.incarnation, owners, assigned, parent };
        self.topics.insert(name.to_owned(), entry);
        self.read_assignments(view, name, unread)
    }

    /// Removes a topic from everything but the loads.
    fn remove(&mut self, name: &str) -> Option<Entry> {
        let (name, entry) = self.topics.remove_entry(name)?;
        self.incomplete.remove(&name);
        if let Some(parent) = &entry.parent {
            self.links.remove(&(parent.name.clone(), name));
        }
        Some(entry)
    }

    /// An assignment is removed only with its topic, so this looks only at those that exist.
    fn read_assignments(
        &mut self,
        view: &View,
        name: &str,
        partitions: Range<u32>,
    ) -> Result<(), ReadError> {
        let Some(entry) = self.topics.get_mut(name) else { return Ok(()) };
        let loads = &mut self.loads;
        view.each_assignment(name, partitions, |row| {
            // The topic may have grown or been recreated after the position.
            let is_known = row.topic.incarnation == entry.incarnation;
            let slot = entry.owners.get_mut(row.partition as usize).filter(|_| is_known);
            let Some(slot) = slot else { return };
            let owner = loads.iter().position(|(owner, _)| *owner == row.owner);
            let owner = owner.unwrap_or_else(|| {
                loads.push((row.owner, 0));
                loads.len() - 1
            });
            loads[owner].1 += 1;
            match slot.replace(owner) {
                Some(previous) => loads[previous].1 -= 1,
                None => entry.assigned += 1,
            }
        })?;
        if entry.assigned == entry.owners.len() {
            self.incomplete.remove(name);
        }
        Ok(())
    }

    /// Returns the number of partitions of each owner that has any.
    pub(crate) fn owned(&self) -> BTreeMap<Owner, u64> {
        self.loads.iter().filter(|(_, count)| *count > 0).cloned().collect()
    }

    /// Returns the partitions without an owner, in the order of topic and partition.
    pub(crate) fn unowned(&self) -> Vec<Unowned> {
        let unowned = |name: &String| {
            let entry = &self.topics[name];
            let missing = (0..).zip(&entry.owners).filter(|(_, owner)| owner.is_none());
            let partitions = missing.map(|(partition, _)| partition).collect();
            Unowned { topic: name.clone(), incarnation: entry.incarnation, partitions }
        };
        self.incomplete.iter().map(unowned).collect()
    }

    /// Returns the links that keep a topic with unowned partitions apart from its parent or its children.
    pub(crate) fn parents(&self, rules: &Rules) -> Parents {
        let children = self.incomplete.iter().flat_map(|name| {
            let links = self.links.range((name.clone(), String::new())..);
            links.take_while(move |(parent, _)| parent == name).map(|(_, child)| child)
        });
        let link = |child: &String| {
            let parent = self.topics[child].parent.as_ref().filter(|it| it.is_avoided(rules))?;
            Some((child.clone(), parent.name.clone()))
        };
        self.incomplete.iter().chain(children).filter_map(link).collect()
    }
}
