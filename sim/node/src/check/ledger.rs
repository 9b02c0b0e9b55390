//! The committed log of each group, and the state that the independent model derives from it at every index.

use super::{ensure, writes};
use crate::world::World;
use bytes::Bytes;
use holdfast_consensus::{Body, Entry, Membership, Micros};
use holdfast_sim::model::{Change, Model};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A committed entry.
pub(crate) struct Step {
    pub(crate) entry: Entry,
    /// When a replica first knew that it was committed.
    pub(crate) at: Micros,
    pub(crate) changes: Vec<Change>,
    /// The state after it.
    pub(crate) model: Model,
}

/// The committed log of one group.
#[derive(Default)]
pub(crate) struct Log {
    steps: Vec<Step>,
    empty: Model,
    /// The versions of each key, with the indexes that wrote or deleted them.
    keys: BTreeMap<Bytes, Vec<(u64, Option<Bytes>)>>,
    configurations: Vec<(u64, Membership)>,
}

impl Log {
    /// The last index that is known to be committed.
    pub(crate) fn end(&self) -> u64 {
        self.steps.len() as u64
    }

    /// The same, as of an earlier time.
    pub(crate) fn end_at(&self, time: Micros) -> u64 {
        self.steps.partition_point(|step| step.at <= time) as u64
    }

    pub(crate) fn step(&self, index: u64) -> Option<&Step> {
        self.steps.get(usize::try_from(index.checked_sub(1)?).ok()?)
    }

    pub(crate) fn changes(&self, index: u64) -> &[Change] {
        self.step(index).map_or(&[], |step| &step.changes)
    }

    pub(crate) fn model(&self, index: u64) -> &Model {
        self.step(index).map_or(&self.empty, |step| &step.model)
    }

    pub(crate) fn latest(&self) -> &Model {
        self.model(self.end())
    }

    /// The value of a key at an index, and the index that wrote it.
    pub(crate) fn value(&self, key: &[u8], index: u64) -> Option<(u64, &Bytes)> {
        let versions = self.keys.get(key)?;
        let (written, value) =
            versions[..versions.partition_point(|(at, _)| *at <= index)].last()?;
        Some((*written, value.as_ref()?))
    }

    /// The keys with a prefix at an index, without the cluster's own.
    pub(crate) fn scan(&self, prefix: &str, index: u64) -> Vec<(Bytes, Bytes)> {
        let keys = self
            .keys
            .keys()
            .filter(|key| key.starts_with(prefix.as_bytes()) && !key.starts_with(b"_holdfast/"));
        keys.filter_map(|key| Some((key.clone(), self.value(key, index)?.1.clone()))).collect()
    }

    /// The configurations that were in force at these indexes.
    pub(crate) fn configurations(
        &self,
        indexes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = &Membership> {
        let until = |index: &u64| self.configurations.partition_point(|(at, _)| at <= index);
        self.configurations[until(indexes.start()).saturating_sub(1)..until(indexes.end())]
            .iter()
            .map(|(_, it)| it)
    }

    pub(crate) fn members(&self) -> Membership {
        self.configurations.last().map(|(_, members)| members.clone()).unwrap_or_default()
    }

    /// Returns true if the entry is new.
    fn append(&mut self, entry: &Entry, now: Micros) -> Result<bool, String> {
        let index = entry.id.index.0;
        if let Some(known) = self.step(index) {
            ensure!(
                known.entry == *entry,
                "{} and {} were both committed",
                known.entry.id,
                entry.id
            );
            return Ok(false);
        }
        let mut model = self.latest().clone();
        let changes = model.apply(entry).map_err(|why| why.to_string())?.changes;
        for change in &changes {
            match change {
                Change::Put { key, value } => {
                    self.keys.entry(key.clone()).or_default().push((index, Some(value.clone())))
                }
                Change::Delete { key } => {
                    self.keys.entry(key.clone()).or_default().push((index, None))
                }
                _ => {}
            }
        }
        if let Body::Membership(members) = &entry.body {
            self.configurations.push((index, Membership::clone(members)));
        }
        self.steps.push(Step { entry: entry.clone(), at: now, changes, model });
        Ok(true)
    }
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) metadata: Log,
    /// No run abandons its streams, so there is one such group.
    pub(crate) streams: Log,
    /// A new history has begun, which the ledger does not follow.
    pub(crate) is_closed: bool,
}

/// Records entries that a replica is about to apply.
pub(crate) fn record(world: &World, group: u64, entries: &[Entry]) {
    let ledger = &mut *world.ledger.borrow_mut();
    for entry in entries.iter().filter(|_| !ledger.is_closed) {
        let log = if group == 0 { &mut ledger.metadata } else { &mut ledger.streams };
        match log.append(entry, world.now()) {
            Ok(true) => {
                writes::on_commit(world, &ledger.metadata, (group != 0).then_some(&ledger.streams))
            }
            Ok(false) => {}
            Err(why) => return world.fail("commit-safety", format!("group {group}: {why}")),
        }
    }
}
