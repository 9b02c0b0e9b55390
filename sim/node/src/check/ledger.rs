//! The committed log of each group, and the state that the independent model derives from it at every index.

use super::{durable, ensure, membership, placement, records, writes};
use crate::world::World;
use bytes::Bytes;
use holdfast_consensus::{Body, Entry, Membership, Micros};
use holdfast_fsm::Payload;
use holdfast_fsm::mvcc::MvccCommand;
use holdfast_sim::model::{Change, Expected, Model};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A committed entry.
pub(crate) struct Step {
    pub(crate) entry: Entry,
    /// When a replica first knew that it was committed.
    pub(crate) at: Micros,
    pub(crate) changes: Vec<Change>,
    pub(crate) response: Option<Bytes>,
    /// The state after it.
    pub(crate) model: Model,
}

impl Step {
    pub(crate) fn mvcc_command(&self) -> Option<MvccCommand> {
        let Body::Command(bytes) = &self.entry.body else { return None };
        let Ok(Payload::Mvcc(command)) = Payload::of(bytes) else { return None };
        Some(command)
    }
}

/// The committed log of one group.
#[derive(Default)]
pub(crate) struct Log {
    steps: Vec<Step>,
    empty: Model,
    /// The versions of each key, with the indexes that wrote or deleted them.
    keys: BTreeMap<Bytes, Vec<(u64, Option<Bytes>)>>,
    /// The same for the cluster's own keys, parsed and without their prefix.
    records: BTreeMap<String, Vec<(u64, Value)>>,
    /// The indexes that changed users, roles or tokens.
    access_changes: Vec<u64>,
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

    /// Every key that has ever had a value.
    pub(crate) fn all_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.keys()
    }

    /// The value of a key at an index, and the index that wrote it.
    pub(crate) fn value(&self, key: &[u8], index: u64) -> Option<(u64, &Bytes)> {
        let versions = self.keys.get(key)?;
        let (written, value) =
            versions[..versions.partition_point(|(at, _)| *at <= index)].last()?;
        Some((*written, value.as_ref()?))
    }

    /// The values that `_holdfast/NAME` has had since an index, starting with the one at that index. Null stands for none.
    pub(crate) fn records<'a>(
        &'a self,
        name: &str,
        since: u64,
    ) -> impl Iterator<Item = &'a Value> + use<'a> {
        let versions = self.records.get(name).map_or(&[][..], Vec::as_slice);
        let (earlier, later) = versions.split_at(versions.partition_point(|(at, _)| *at <= since));
        let first = earlier.last().map_or(&Value::Null, |(_, value)| value);
        [first].into_iter().chain(later.iter().map(|(_, value)| value))
    }

    pub(crate) fn record(&self, name: &str, index: u64) -> &Value {
        self.records(name, index).next().expect("there is always a first value")
    }

    /// The records with a prefix at an index, without that prefix.
    pub(crate) fn records_in(&self, prefix: &str, index: u64) -> Vec<(&str, &Value)> {
        let row = |name| Some((str::strip_prefix(name, prefix)?, self.record(name, index)));
        let rows = self.records.keys().map(String::as_str).filter_map(row);
        rows.filter(|(_, value)| !value.is_null()).collect()
    }

    /// An index for each state of the users since `first`.
    pub(crate) fn access_states(&self, first: u64) -> impl Iterator<Item = u64> {
        let later = self.access_changes.partition_point(|at| *at <= first);
        [first].into_iter().chain(self.access_changes[later..].iter().copied())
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
    pub(crate) fn append(&mut self, entry: &Entry, now: Micros) -> Result<bool, String> {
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
        let Expected { changes, response, .. } =
            model.apply(entry).map_err(|why| why.to_string())?;
        for change in &changes {
            let (key, value) = match change {
                Change::Put { key, value } => (key, Some(value)),
                Change::Delete { key } => (key, None),
                _ => continue,
            };
            self.keys.entry(key.clone()).or_default().push((index, value.cloned()));
            if let Some(name) = reserved(change) {
                let record = value.and_then(|it| serde_json::from_slice(it).ok());
                let versions = self.records.entry(name.to_owned()).or_default();
                versions.push((index, record.unwrap_or_default()));
                self.access_changes.extend(name.starts_with("access/").then_some(index));
            }
        }
        if let Body::Membership(members) = &entry.body {
            self.configurations.push((index, Membership::clone(members)));
        }
        self.steps.push(Step { entry: entry.clone(), at: now, changes, response, model });
        Ok(true)
    }
}

/// The name of the cluster's own record that a change concerns, if any.
fn reserved(change: &Change) -> Option<&str> {
    str::from_utf8(change.name()).ok()?.strip_prefix("_holdfast/")
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) metadata: Log,
    /// The ledger is closed before the streams are abandoned, so it has one such group.
    pub(crate) streams: Log,
    /// A new history has begun, which the ledger does not follow.
    pub(crate) is_closed: bool,
}

impl Ledger {
    /// The log of the group at this position.
    pub(crate) const fn log(&self, group: usize) -> &Log {
        if group == 0 { &self.metadata } else { &self.streams }
    }
}

/// Records entries that a replica is about to apply.
pub(crate) fn record(world: &World, group: u64, entries: &[Entry]) {
    let ledger = &mut *world.ledger.borrow_mut();
    for entry in entries.iter().filter(|_| !ledger.is_closed) {
        let log = if group == 0 { &mut ledger.metadata } else { &mut ledger.streams };
        match log.append(entry, world.now()) {
            Ok(true) if group == 0 => on_commit(world, ledger, entry),
            Ok(true) => writes::on_commit(world, &ledger.metadata, Some(&ledger.streams)),
            Ok(false) => {}
            Err(why) => return world.fail("commit-safety", format!("group {group}: {why}")),
        }
    }
}

/// Checks the last entry of the metadata.
fn on_commit(world: &World, ledger: &Ledger, entry: &Entry) {
    let (log, changes) = (&ledger.metadata, ledger.metadata.changes(entry.id.index.0));
    writes::on_commit(world, log, None);
    changes.iter().filter_map(reserved).for_each(|name| records::on_commit(world, log, name));
    for name in changes.iter().filter_map(reserved).filter(|it| it.starts_with("groups/")) {
        world.check("durable-order", durable::on_record(world, log, name));
    }
    let is_undecided = log.record("access/state", log.end()).is_null();
    if is_undecided
        && !log.members().learners.is_empty()
        && log.members().names.len() > world.setup.nodes
    {
        world.fail("authorization", "a node joins a new cluster that has no access policy yet");
    }
    match entry.body {
        Body::Membership(_) => world.check("membership", membership::on_commit(world, ledger)),
        _ if changes.iter().filter_map(reserved).eq(["partitions"]) => {
            world.check("placement", placement::on_goals(world, log))
        }
        _ if changes.is_empty() => world.check("placement", placement::on_commit(world, log)),
        _ => {}
    }
}
