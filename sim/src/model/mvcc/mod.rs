//! Revision history and leases.
//!
//! The model keeps a full copy of the keys for every revision, and never discards one. The
//! expected reads and events therefore do not depend on what a trim removes.

mod limits;
mod reads;
mod retention;
mod txn;
mod watches;

pub use watches::WatchClient;

use super::limits::require;
use super::{Change, Model};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_fsm::mvcc::{
    Event, KeyRange, KeyValue, LeaseId, MvccAnswer, MvccCommand, RangeEnd, Rejection,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The prefix under which the store keeps history and leases.
pub(super) const PREFIX: &str = "_holdfast/mvcc/";
const RESERVED: &[u8] = b"_holdfast/";
const SECOND: Micros = 1_000_000;

type Keys = BTreeMap<Bytes, KeyValue>;

#[derive(Debug)]
pub(crate) struct Revision {
    pub(crate) number: u64,
    pub(crate) time: Micros,
    keys: Keys,
    events: Vec<Arc<Event>>,
}

#[derive(Copy, Clone, Debug)]
pub(crate) struct Lease {
    ttl: u64,
    pub(crate) expires: Micros,
    /// The last entry that granted it or attached a key.
    pub(crate) grown: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// The first is the entry that enabled history, and has no events.
    pub(crate) revisions: Vec<Arc<Revision>>,
    pub(crate) floor: u64,
    /// The newest revision whose changes the store has removed.
    pub(crate) trimmed: u64,
    pub(crate) leases: BTreeMap<LeaseId, Lease>,
    /// The number of entries that have skipped revisions.
    skips: usize,
    /// The changes that have not been trimmed.
    stored: Vec<retention::Stored>,
    /// The coverage points that the log has reached.
    pub(crate) marks: BTreeSet<&'static str>,
}

impl History {
    pub(crate) fn latest(&self) -> &Revision {
        self.revisions.last().expect("enabling history creates a revision")
    }

    /// A revision in a gap reads as the one before it.
    fn keys_at(&self, revision: u64) -> Result<&Keys, Rejection> {
        require(revision <= self.latest().number, Rejection::FutureRevision)?;
        let found = self.revisions.iter().rfind(|it| it.number <= revision);
        found.filter(|_| revision >= self.floor).map(|it| &it.keys).ok_or(Rejection::Compacted)
    }

    fn events(&self, from: u64, through: u64) -> impl Iterator<Item = &Arc<Event>> {
        let within = self.revisions.iter().filter(move |it| (from..=through).contains(&it.number));
        within.flat_map(|it| &it.events)
    }

    fn keys_of(&self, lease: LeaseId) -> Vec<Bytes> {
        let attached = self.latest().keys.values().filter(|it| it.lease == lease);
        attached.map(|it| it.key.clone()).collect()
    }
}

fn covers(KeyRange { start, end }: &KeyRange, key: &Bytes) -> bool {
    match end {
        RangeEnd::Single => key == start,
        RangeEnd::Before(end) => (start..end).contains(&key),
        RangeEnd::Unbounded => key >= start,
    }
}

impl Model {
    /// The current revision, or `None` while history is off.
    #[must_use]
    pub fn revision(&self) -> Option<u64> {
        Some(self.history.as_ref()?.latest().number)
    }

    /// The leases that exist, including overdue ones.
    #[must_use]
    pub fn leases(&self) -> Vec<LeaseId> {
        let mut ids = Vec::from_iter(self.history.iter().flat_map(|it| it.leases.keys().copied()));
        ids.sort_by_key(|id| id.cast_unsigned());
        ids
    }

    fn mark(&mut self, name: &'static str, is_reached: bool) {
        if let Some(history) = self.history.as_mut().filter(|_| is_reached) {
            history.marks.insert(name);
        }
    }

    pub(super) fn enabled(&self) -> Result<&History, Rejection> {
        self.history.as_ref().ok_or(Rejection::Disabled)
    }

    /// The keys that have history, including the writes of the entry that is being applied.
    pub(crate) fn visible_keys(&self) -> Keys {
        let visible = self.keys.iter().filter(|(key, _)| !key.starts_with(RESERVED));
        let records = visible.map(|(key, it)| {
            let old = self.history.as_ref().and_then(|history| history.latest().keys.get(key));
            KeyValue {
                key: key.clone(),
                value: it.value.clone(),
                created: old.map_or(it.modified, |old| old.created),
                modified: it.modified,
                version: old.map_or(1, |old| old.version + u64::from(old.modified != it.modified)),
                lease: it.lease,
            }
        });
        records.map(|it| (it.key.clone(), it)).collect()
    }

    /// Ends an entry of any type. Its net changes, if there are any, become a revision.
    pub(super) fn record_revision(&mut self, kind: u16) {
        let is_write = |it: &Change| matches!(it, Change::Put { .. } | Change::Delete { .. });
        let has_writes = self.history.is_some() && self.changes.iter().any(is_write);
        let keys = has_writes.then(|| self.visible_keys());
        let (Some(keys), Some(history)) = (keys, &mut self.history) else { return };
        let mut events: Vec<Arc<Event>> = Vec::new();
        for change in &self.changes {
            let (Change::Put { key, .. } | Change::Delete { key }) = change else { continue };
            let [previous, current] =
                [&history.latest().keys, &keys].map(|it| it.get(key).cloned());
            if previous == current || events.iter().any(|it| it.key == key) {
                continue;
            }
            let [old, new] = [&previous, &current].map(|it| it.as_ref().map_or(0, |it| it.lease));
            if let Some(lease) = history.leases.get_mut(&new).filter(|_| new != old) {
                lease.grown = self.index;
            }
            events.push(Event { revision: self.index, key: key.clone(), current, previous }.into());
        }
        if !events.is_empty() {
            events.iter().for_each(|event| history.store(Arc::clone(event), self.time));
            let revision = Revision { number: self.index, time: self.time, keys, events };
            history.revisions.push(revision.into());
            self.mark("history-of-an-older-type", kind < 1023);
        }
    }

    /// The revision, given the changes of the current entry so far.
    fn revision_so_far(&self) -> Result<u64, Rejection> {
        Ok(if self.changes.is_empty() { self.enabled()?.latest().number } else { self.index })
    }

    /// Inside the store, skipping revisions is a revision without events.
    pub(super) fn skip(&mut self, last: u64) -> Result<MvccAnswer, Rejection> {
        let history = self.history.as_mut().ok_or(Rejection::Disabled)?;
        require(last <= 1 << 62 && history.skips < 256, Rejection::RequestTooLarge)?;
        history.skips += 1;
        let (number, keys) = (self.index, history.latest().keys.clone());
        history.revisions.push(Revision { number, time: self.time, keys, events: vec![] }.into());
        Ok(MvccAnswer::Done { revision: number })
    }

    pub(super) fn mvcc_command(&mut self, command: &MvccCommand) -> Result<MvccAnswer, Rejection> {
        limits::command(command)?;
        if *command == MvccCommand::Enable && self.history.is_none() {
            self.enable()?;
        }
        let (now, history) = (self.time, self.history.as_mut().ok_or(Rejection::Disabled)?);
        let revision = history.latest().number;
        match command {
            MvccCommand::Enable => {}
            MvccCommand::Txn(txn) => return self.write(txn).map(MvccAnswer::Txn),
            MvccCommand::Grant { lease, ttl } => {
                require(!history.leases.contains_key(lease), Rejection::LeaseExists)?;
                let (ttl, grown) = (*ttl.max(&2), self.index);
                history.leases.insert(*lease, Lease { ttl, expires: now + ttl * SECOND, grown });
                return Ok(MvccAnswer::Leased { revision, ttls: vec![ttl] });
            }
            MvccCommand::Renew(leases) => {
                let renew = |id| {
                    let Some(lease) = history.leases.get_mut(id) else { return 0 };
                    lease.expires = now + lease.ttl * SECOND;
                    lease.ttl
                };
                return Ok(MvccAnswer::Leased {
                    revision,
                    ttls: leases.iter().map(renew).collect(),
                });
            }
            MvccCommand::Revoke { lease, unchanged_since } => self.end_lease(*lease, |it| {
                require(unchanged_since.is_none_or(|at| it.grown <= at), Rejection::LeaseChanged)
            })?,
            MvccCommand::Expire(lease) => {
                let ended =
                    self.end_lease(*lease, |it| require(now >= it.expires, Rejection::LeaseNotDue));
                self.mark("lease-not-due", ended == Err(Rejection::LeaseNotDue));
                self.mark("lease-expired-with-keys", !self.changes.is_empty());
                ended?;
            }
            MvccCommand::Compact(floor) => {
                require(*floor > history.floor, Rejection::Compacted)?;
                require(*floor <= revision, Rejection::FutureRevision)?;
                history.floor = *floor;
            }
            MvccCommand::Trim(retention) => history.trim(*retention, now),
        }
        Ok(MvccAnswer::Done { revision: self.revision_so_far()? })
    }

    fn enable(&mut self) -> Result<(), Rejection> {
        require(
            !self.keys.keys().any(|key| key.starts_with(PREFIX.as_bytes())),
            Rejection::PrefixInUse,
        )?;
        let (number, time) = (self.index, self.time);
        let first = Revision { number, time, keys: self.visible_keys(), events: Vec::new() };
        let (revisions, trimmed) = (vec![first.into()], number - 1);
        self.history = Some(History { revisions, floor: number, trimmed, ..History::default() });
        self.mark("history-enabled", true);
        Ok(())
    }

    fn end_lease(
        &mut self,
        id: LeaseId,
        may_end: impl FnOnce(&Lease) -> Result<(), Rejection>,
    ) -> Result<(), Rejection> {
        let history = self.history.as_mut().ok_or(Rejection::Disabled)?;
        may_end(history.leases.get(&id).ok_or(Rejection::LeaseNotFound)?)?;
        history.leases.remove(&id);
        for key in history.keys_of(id) {
            self.delete(&key);
        }
        Ok(())
    }

    /// True for a row in which the store keeps history or leases. No command may name it.
    pub(super) fn is_history_row(&self, key: &[u8]) -> bool {
        self.history.is_some() && key.starts_with(PREFIX.as_bytes())
    }
}
