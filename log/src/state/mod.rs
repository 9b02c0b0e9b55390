//! The in-memory state of the log. Recovery and the writer update it with the same operations.

mod corrupt;
pub(crate) mod entry_table;

use crate::format::record::{Content, EntryFacts, Item, Kind, Meta};
use crate::format::segment::SegmentHeader;
pub(crate) use entry_table::EntryLocation;
use entry_table::EntryTable;
use holdfast_consensus::damage::recall;
use holdfast_consensus::{HardState, Index, LogId, Membership, Micros, Recovered, SnapshotMeta};
use std::collections::BTreeMap;

/// The live content of the log. `base` is the entry before the first stored one.
///
/// Invariants:
///
/// - `entries` covers `base.index + 1 ..= last.index` without gaps.
/// - `terms` has the first entry of each term. An unidentified corrupt entry's term is meaningless.
/// - A segment's live entries start at or after its first index, because a deeper truncation starts
///   a new segment.
/// - An entry has size zero exactly if it is in `corrupt`.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) hard: HardState,
    pub(crate) base: LogId,
    pub(crate) base_time: Micros,
    pub(crate) entries: EntryTable,
    pub(crate) last: LogId,
    pub(crate) time: Micros,
    pub(crate) terms: Vec<LogId>,
    /// Configurations by index; the first may be at or below the base.
    pub(crate) memberships: Vec<(Index, Membership)>,
    /// The segment, offset and content of the newest base record, which recovery may have to copy.
    pub(crate) rebased: Option<(u64, u64, Box<SnapshotMeta>)>,
    pub(crate) commit: Index,
    pub(crate) boot: u64,
    pub(crate) meta: Meta,
    /// The corrupt entries. The value is true if the entry's term and CRC are known.
    pub(crate) corrupt: BTreeMap<Index, bool>,
}

impl State {
    /// Summarises the state. The caller adds the snapshot and the reason for fencing.
    pub(crate) fn recovered(&self) -> Recovered {
        Recovered {
            hard: self.hard,
            first: self.first(),
            base: self.base,
            last: self.last,
            time: self.time,
            terms: self.known_terms(),
            memberships: self.memberships.clone(),
            snapshot: None,
            commit: self.commit,
            boot: self.boot,
            corrupt: self.corrupt_entries(),
            fenced: None,
        }
    }

    /// The first stored index.
    pub(crate) fn first(&self) -> Index {
        self.base.index.next()
    }

    pub(crate) fn entry(&self, index: Index) -> Option<&EntryLocation> {
        let at = index.0.checked_sub(self.first().0)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    /// The id of the entry at `index`, if it is stored or is the base.
    pub(crate) fn id_at(&self, index: Index) -> Option<LogId> {
        if index == self.base.index {
            return Some(self.base);
        }
        if index <= self.base.index || index > self.last.index {
            return None;
        }
        let run = self.terms.partition_point(|start| start.index <= index);
        Some(LogId { term: self.terms.get(run.checked_sub(1)?)?.term, index })
    }

    /// The log time of the entry at `index`, if it is stored or is the base.
    pub(crate) fn time_at(&self, index: Index) -> Option<Micros> {
        if index == self.base.index {
            return Some(self.base_time);
        }
        self.entry(index).map(|e| e.time)
    }

    /// The configuration in effect at `index`.
    pub(crate) fn membership_at(&self, index: Index) -> Option<&(Index, Membership)> {
        self.memberships.iter().rev().find(|(at, _)| *at <= index)
    }

    /// Returns the meta record for a new segment that starts after `prev`.
    pub(crate) fn meta_at(&self, prev: LogId) -> Meta {
        Meta {
            boot: self.boot,
            commit: self.commit,
            time: self.time_at(prev.index).unwrap_or(self.time),
            membership: self.membership_at(prev.index).cloned(),
            ..self.meta.clone()
        }
    }

    #[inline(always)]
    pub(crate) fn append(
        &mut self,
        id: LogId,
        at: EntryLocation,
        membership: Option<Membership>,
    ) -> Result<(), String> {
        if id.index != self.last.index.next() || id.term < self.last.term || at.time < self.time {
            return Err(format!("entry {id} cannot follow {}", self.last));
        }
        if self.terms.last().is_none_or(|run| run.term != id.term) {
            self.terms.push(id);
        }
        if let Some(membership) = membership {
            self.memberships.push((id.index, membership));
        }
        self.time = at.time;
        self.last = id;
        self.entries.push(at);
        Ok(())
    }

    /// Removes the entries from `from` onwards. `from` must be after the base.
    pub(crate) fn truncate(&mut self, from: Index) -> Result<(), String> {
        let last = self.id_at(from.prev()).filter(|_| from > self.base.index);
        let Some(last) = last else {
            return Err(format!(
                "truncation from {from} is outside {}..={}",
                self.first(),
                self.last
            ));
        };
        let keep = usize::try_from(last.index.0 - self.base.index.0).unwrap_or(usize::MAX);
        self.entries.truncate(keep);
        self.terms.retain(|run| run.index < from);
        self.memberships.retain(|(at, _)| *at < from);
        self.corrupt.split_off(&from);
        self.time = self.entries.back().map_or(self.base_time, |e| e.time);
        self.last = last;
        Ok(())
    }

    /// True if the log has the snapshot's last entry, so that the entries after it are retained
    /// (Raft paper, Figure 13, step 6).
    pub(crate) fn keeps_suffix(&self, last: LogId) -> bool {
        match self.corrupt.get(&last.index) {
            Some(false) => self.term_fits(last),
            _ => self.id_at(last.index) == Some(last),
        }
    }

    /// Moves the base to the end of a snapshot. With `kept`, later entries stay and the base never
    /// moves back. Otherwise the entire log is discarded (Figure 13, step 7). The base record
    /// stores `kept`, because the segments needed to recompute it may be gone at replay.
    pub(crate) fn rebase(&mut self, meta: &SnapshotMeta, kept: bool) -> Result<(), String> {
        if kept && meta.last.index <= self.base.index {
            self.repair_base_membership(meta.membership_index, Some(&meta.membership));
            return Ok(());
        }
        if kept {
            if self.id_at(meta.last.index).is_none() {
                return Err(format!(
                    "a base at {} is past the end of the log, {}",
                    meta.last, self.last
                ));
            }
            self.drop_through(meta.last);
            // The snapshot's last entry may be corrupt in this log, so its time may be unknown.
            self.time = self.time.max(meta.time);
        } else {
            self.entries = EntryTable::default();
            self.terms.clear();
            self.memberships.clear();
            self.corrupt.clear();
            self.last = meta.last;
            self.time = meta.time;
        }
        self.base = meta.last;
        self.base_time = meta.time;
        self.memberships.retain(|(at, _)| *at > meta.last.index);
        self.memberships.insert(0, (meta.membership_index, meta.membership.clone()));
        Ok(())
    }

    /// Forgets the entries up to `through`, which becomes the base.
    pub(crate) fn compact(&mut self, through: Index) {
        let Some(base) = self.id_at(through).filter(|id| id.index > self.base.index) else {
            return;
        };
        let time = self.time_at(through).unwrap_or(self.base_time);
        self.drop_through(base);
        (self.base, self.base_time) = (base, time);
        // The configuration in effect at the base stays, whatever its index.
        let newer = self.memberships.partition_point(|(at, _)| *at <= through);
        self.memberships.drain(..newer.saturating_sub(1));
    }

    fn drop_through(&mut self, base: LogId) {
        let gone = usize::try_from(base.index.0 - self.base.index.0).unwrap_or(usize::MAX);
        self.corrupt = self.corrupt.split_off(&base.index.next());
        self.entries.drop_front(gone);
        let run = self.terms.partition_point(|start| start.index <= base.index);
        let first = base.index.next();
        let crossing = run.checked_sub(1).map(|at| self.terms[at].term);
        self.terms.drain(..run);
        let starts = self.terms.first().map(|start| start.index);
        if let Some(term) = crossing
            && first <= self.last.index
            && starts != Some(first)
        {
            self.terms.insert(0, LogId { term, index: first });
        }
    }

    /// Replays one record of the segment with this header, whose first meta record was `opening`.
    pub(crate) fn replay(
        &mut self,
        header: &SegmentHeader,
        opening: Option<&Meta>,
        found: &crate::format::segment::Record,
    ) -> Result<(), String> {
        match &found.content {
            Content::Batch(batch) => self.hard = batch.head.hard,
            Content::Entry(facts) => {
                let at = location_of(header, found, facts);
                self.append(found.header.id, at, facts.membership.as_deref().cloned())?;
            }
            Content::Repair(facts) => {
                let at = location_of(header, found, facts);
                let membership = facts.membership.as_deref().cloned();
                self.repair_base_membership(found.header.id.index, membership.as_ref());
                self.repair(found.header.id, at, membership)?;
            }
            // The repair record is corrupt too, so the entry stays corrupt.
            Content::CorruptEntry { .. } if found.header.kind == Kind::Repair => {}
            Content::CorruptEntry { crc } => {
                self.append_corrupt(header.unique, found.header.id, *crc)?
            }
            Content::Gap(resume) => self.replay_gap(header, **resume)?,
            Content::Truncate { .. } => {
                let from = found.header.id.index;
                // The preceding entry was compacted. Restart from this segment's meta record.
                if from <= self.base.index && from == header.first {
                    let lost = "the record of the log state before this segment is lost";
                    self.begin(header, opening.ok_or(lost)?);
                } else {
                    self.truncate(from)?;
                }
            }
            Content::Watermark { commit, .. } => self.commit = self.commit.max(*commit),
            Content::Base { kept, meta } => {
                self.rebase(meta, *kept)?;
                self.rebased = Some((header.unique, found.offset, meta.clone()));
            }
            Content::Meta(meta) => {
                self.boot = self.boot.max(meta.boot);
                self.commit = self.commit.max(meta.commit);
                self.meta = Meta { membership: None, ..meta.as_ref().clone() };
                self.recall(meta.membership.as_ref());
            }
            Content::Seal | Content::Index | Content::CorruptBatchHeader { .. } => {}
        }
        Ok(())
    }

    /// Applies a configuration at or before the base, from a repaired entry or a snapshot. The oldest segment's meta
    /// record lacks it if it was written while that entry was corrupt. The configuration is still valid: only
    /// committed entries are compacted, and a truncation that deep resets the state.
    fn repair_base_membership(&mut self, index: Index, membership: Option<&Membership>) {
        let newest = self.memberships.iter().rfind(|(at, _)| *at <= self.base.index);
        let newer = newest.is_none_or(|(at, _)| *at < index);
        if let Some(membership) = membership.filter(|_| newer && index <= self.base.index) {
            self.memberships.retain(|(at, _)| *at > self.base.index);
            self.memberships.insert(0, (index, membership.clone()));
        }
    }

    /// Restores a configuration whose entry is corrupt from another copy, such as the meta record
    /// of a later segment.
    pub(crate) fn recall(&mut self, repeated: Option<&(Index, Membership)>) {
        if let Some((index, membership)) = repeated {
            let is_corrupt = self.corrupt.contains_key(index);
            recall(&mut self.memberships, is_corrupt, *index, membership);
        }
    }

    /// Resets the entries and configurations to the start of this segment.
    pub(crate) fn begin(&mut self, header: &SegmentHeader, opening: &Meta) {
        self.entries = EntryTable::default();
        self.terms.clear();
        self.corrupt.clear();
        (self.base, self.base_time) = (header.prev, opening.time);
        (self.last, self.time) = (header.prev, opening.time);
        self.memberships = opening.membership.iter().cloned().collect();
    }

    /// Applies an item that was written at `offset` of `segment`.
    #[inline(always)]
    pub(crate) fn written(
        &mut self,
        segment: u64,
        offset: u64,
        item: &Item<'_>,
    ) -> Result<(), String> {
        match item {
            Item::Entry { id, time, weight, membership, crc, .. } => {
                let (size, weight, time, crc) = (item.size(), *weight, *time, *crc);
                let at = EntryLocation { segment, offset, size, weight, crc, term: id.term, time };
                self.append(*id, at, membership.as_deref().cloned())
            }
            Item::Truncate { from, .. } => self.truncate(*from),
            Item::Watermark { commit, .. } => {
                self.commit = self.commit.max(*commit);
                Ok(())
            }
            Item::Base { kept, meta, .. } => self.rebase(meta, *kept),
            Item::Repair(entry) => {
                let Item::Entry { id, time, weight, membership, crc, .. } = entry.as_ref() else {
                    return Err("a repair record without an entry".into());
                };
                let (size, weight, time, crc) = (item.size(), *weight, *time, *crc);
                let at = EntryLocation { segment, offset, size, weight, crc, term: id.term, time };
                self.repair(*id, at, membership.as_deref().cloned())
            }
            Item::Meta(_) | Item::Seal { .. } | Item::Index(_) => Ok(()),
        }
    }
}

fn location_of(
    header: &SegmentHeader,
    found: &crate::format::segment::Record,
    facts: &EntryFacts,
) -> EntryLocation {
    EntryLocation {
        segment: header.unique,
        offset: found.offset,
        size: found.header.size(),
        weight: facts.weight,
        crc: facts.crc,
        term: found.header.id.term,
        time: facts.time,
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
