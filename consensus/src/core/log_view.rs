//! The paper's `log[]`, as far as the core keeps it in memory: its bounds, the term of every entry,
//! the configurations and the newest entries. Older entries are read from disk on demand.

use super::tail::Tail;
use crate::damage::CorruptEntry;
use crate::entries::Entries;
use crate::types::{Body, Entry, Index, LogId, Membership, Micros, Recovered, SnapshotMeta, Term};

/// The log as the core sees it.
#[derive(Clone, Debug)]
pub(crate) struct LogView {
    /// The entry before the first stored one (the "last included" entry of Raft section 7).
    /// Invariant: `base.index <= last.index`.
    base: LogId,
    /// The last entry, which may not be durable yet.
    last: LogId,
    /// Log time of `last` (an upper bound of it after a truncation below the cache).
    last_time: Micros,
    /// First id of every run of equal terms in `base.index + 1..=last.index`.
    /// Invariant: terms and indexes strictly increase.
    terms: Vec<LogId>,
    /// The configuration at the base and all later ones, oldest first. The last one is in effect,
    /// committed or not (dissertation 4.1). Invariant: indexes strictly increase and are at most
    /// `last.index`.
    memberships: Vec<(Index, Membership)>,
    /// The newest entries. Invariant: ends at `last`, or is empty.
    tail: Tail,
    /// Newest published snapshot, for peers that need entries the log no longer holds.
    snapshot: Option<SnapshotMeta>,
    /// Durable entries that fail their checksum; see [`super::corruption`].
    pub(super) corrupt_entries: Vec<CorruptEntry>,
}

impl LogView {
    /// The view of a freshly recovered log: nothing is cached.
    pub(crate) fn new(recovered: Recovered) -> Self {
        Self {
            base: recovered.base,
            last: recovered.last,
            last_time: recovered.time,
            terms: recovered.terms,
            memberships: recovered.memberships,
            tail: Tail::default(),
            snapshot: recovered.snapshot,
            corrupt_entries: recovered.corrupt,
        }
    }

    pub(crate) const fn base(&self) -> LogId {
        self.base
    }

    pub(crate) const fn last(&self) -> LogId {
        self.last
    }

    /// Invariant: it is not before the log time of the last entry, or followers could not append the next one. The log
    /// forgets that time if it compacts the entry after a corruption, but the snapshot has it.
    pub(crate) const fn last_time(&self) -> Micros {
        match &self.snapshot {
            Some(meta) if meta.last.index.0 == self.last.index.0 && meta.time > self.last_time => {
                meta.time
            }
            _ => self.last_time,
        }
    }

    pub(crate) fn terms(&self) -> &[LogId] {
        &self.terms
    }

    pub(crate) const fn tail(&self) -> &Tail {
        &self.tail
    }

    pub(crate) const fn snapshot(&self) -> Option<&SnapshotMeta> {
        self.snapshot.as_ref()
    }

    pub(crate) fn memberships(&self) -> &[(Index, Membership)] {
        &self.memberships
    }

    /// The term of the entry at `index`. Returns `None` if the entry was compacted, does not exist,
    /// or is corrupt with an unknown identity.
    #[inline]
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        if index < self.base.index || index > self.last.index || self.is_term_unknown(index) {
            return None;
        }
        if let Some(newest) = self.terms.last().filter(|first| first.index <= index) {
            return Some(newest.term);
        }
        let run = self.terms.partition_point(|first| first.index <= index);
        run.checked_sub(1).and_then(|n| self.terms.get(n)).map(|first| first.term)
    }

    /// The id of the entry at `index`, if its term is known.
    #[inline]
    pub(crate) fn id_at(&self, index: Index) -> Option<LogId> {
        self.term_at(index).map(|term| LogId { term, index })
    }

    /// The first stored index that has the same term as the entry at `index`.
    pub(crate) fn first_of_term_at(&self, index: Index) -> Index {
        let run = self.terms.partition_point(|first| first.index <= index);
        run.checked_sub(1)
            .and_then(|n| self.terms.get(n))
            .map_or(self.base.index, |first| first.index)
    }

    /// Last index of `term`, if the log (base included) holds an entry of it.
    pub(crate) fn last_of_term(&self, term: Term) -> Option<Index> {
        let next = self.terms.partition_point(|first| first.term <= term);
        let end = self.terms.get(next).map_or(self.last.index, |first| first.index.prev());
        (self.term_at(end) == Some(term)).then_some(end)
    }

    /// The last entry with a term below `term`, or zero if that entry is no longer known.
    pub(crate) fn last_before(&self, term: Term) -> LogId {
        let run = self.terms.partition_point(|first| first.term < term);
        let end = self.terms.get(run).map_or(self.last.index, |first| first.index.prev());
        self.id_at(end).filter(|id| id.term < term).unwrap_or_default()
    }

    /// The first cached index, or the index after the last entry if the cache is empty.
    #[inline]
    pub(crate) fn cached_from(&self) -> Index {
        self.tail.first().unwrap_or_else(|| self.last.index.next())
    }

    /// Cached entries of `from..=to` within a byte budget (at least one, if any is cached).
    #[inline]
    pub(crate) fn cached(&self, from: Index, to: Index, max_bytes: usize) -> Entries {
        self.tail.slice(from, to, max_bytes)
    }

    /// Raises the last entry's log time to at least `time`.
    pub(super) fn raise_last_time(&mut self, time: Micros) {
        self.last_time = self.last_time.max(time);
    }

    /// Appends entries that follow the last one.
    pub(crate) fn append(&mut self, entries: &Entries) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        assert!(
            first.index == self.last.index.next() && first.term >= self.last.term,
            "{first} does not follow {}",
            self.last
        );
        for entry in entries {
            self.record_entry(entry);
        }
        self.last = last;
        self.last_time = entries.as_slice().last().map_or(self.last_time, |e| e.time);
        self.tail.push(entries.clone());
    }

    pub(super) fn terms_mut(&mut self) -> &mut Vec<LogId> {
        &mut self.terms
    }

    pub(super) fn memberships_mut(&mut self) -> &mut Vec<(Index, Membership)> {
        &mut self.memberships
    }

    fn record_entry(&mut self, entry: &Entry) {
        if self.terms.last().is_none_or(|run| run.term < entry.id.term) {
            self.terms.push(entry.id);
        }
        if let Body::Membership(membership) = &entry.body {
            self.memberships.push((entry.id.index, membership.as_ref().clone()));
        }
    }

    /// Deletes the entries from `from` onwards. If they include a configuration, the previous one
    /// takes effect again (dissertation 4.1).
    pub(crate) fn truncate(&mut self, from: Index) {
        assert!(from > self.base.index, "cannot truncate at {from}, below the base {}", self.base);
        let last = self.id_at(from.prev()).expect("an index between base and end has a term");
        self.last = last;
        self.terms.retain(|first| first.index < from);
        self.corrupt_entries.retain(|corrupt| corrupt.index < from);
        self.memberships.retain(|(index, _)| *index < from);
        self.tail.truncate(from);
        self.last_time = self.tail.last_entry().map_or(self.last_time, |e| e.time);
    }

    /// Reverts a truncation that never reached the disk, by restoring the suffix that is still
    /// there.
    pub(crate) fn undo_truncate(&mut self, disk: &Recovered) {
        let end = self.last.index;
        self.terms.extend(disk.terms.iter().filter(|first| first.index > end));
        self.memberships.extend(disk.memberships.iter().filter(|(at, _)| *at > end).cloned());
        self.corrupt_entries
            .extend(disk.corrupt.iter().filter(|corrupt| corrupt.index > end).copied());
        (self.last, self.last_time) = (disk.last, disk.time);
        self.tail.clear();
    }

    /// Records that the log has discarded the entries before `first` (Raft section 7).
    pub(crate) fn compact(&mut self, first: Index) {
        let Some(base) = self.id_at(first.prev()) else { return };
        if base.index <= self.base.index {
            return;
        }
        self.rebase(base);
        // Keep the newest configuration at or below the base, and drop the older ones.
        let covered = self.memberships.partition_point(|(index, _)| *index <= base.index);
        self.memberships.drain(..covered.saturating_sub(1));
    }

    /// Moves the base up to an entry of this log.
    fn rebase(&mut self, base: LogId) {
        self.base = base;
        let runs = self.terms.partition_point(|first| first.index <= base.index);
        let straddling = runs.checked_sub(1).map(|n| self.terms[n].term);
        self.terms.drain(..runs);
        let first = base.index.next();
        self.corrupt_entries.retain(|corrupt| corrupt.index >= first);
        if let Some(term) = straddling {
            // The run now starts at its first remaining entry whose term is known.
            let end = self.terms.first().map_or(self.last.index, |run| run.index.prev());
            let mut remaining = (first.0..=end.0).map(Index);
            if let Some(index) = remaining.find(|index| !self.is_term_unknown(*index)) {
                self.terms.insert(0, LogId { term, index });
            }
        }
        while self.tail.evict_oldest(base.index) {}
    }

    /// Resets the log to start after a snapshot. Returns true if the suffix was retained.
    ///
    /// The suffix is retained only if the log has the snapshot's last entry (Raft figure 13, rules
    /// 6 and 7). A corrupt entry that may be that entry counts, because a snapshot contains only
    /// committed entries. The snapshot's configuration replaces all those that it covers, including
    /// a stale uncommitted one.
    pub(crate) fn reset(&mut self, meta: &SnapshotMeta) -> bool {
        let keep = self.may_contain(meta.last);
        if keep {
            self.rebase(meta.last);
            // The snapshot's last entry may have been corrupt here, with an unknown log time.
            self.raise_last_time(meta.time);
        } else {
            self.base = meta.last;
            self.last = meta.last;
            self.last_time = meta.time;
            self.terms.clear();
            self.corrupt_entries.clear();
            self.tail.clear();
        }
        let newer = |index: &Index| keep && *index > meta.last.index;
        self.memberships.retain(|(index, _)| newer(index));
        self.memberships.insert(0, (meta.membership_index, meta.membership.clone()));
        self.record_snapshot(meta.clone());
        keep
    }

    /// Records a published snapshot, unless a newer one is known.
    pub(crate) fn record_snapshot(&mut self, meta: SnapshotMeta) {
        if self.snapshot.as_ref().is_none_or(|old| old.last.index <= meta.last.index) {
            self.snapshot = Some(meta);
        }
    }

    /// Drops cached entries beyond `max_bytes`, oldest first, but none above `through`.
    #[inline]
    pub(crate) fn evict(&mut self, max_bytes: usize, through: Index) {
        while self.tail.weight() > max_bytes && self.tail.evict_oldest(through) {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::MemberId;

    fn entries(ids: &[(u64, u64)]) -> Entries {
        let entry =
            |(t, i): &(u64, u64)| Entry { id: LogId::new(*t, *i), time: *i, body: Body::Blank };
        Entries::new(ids.iter().map(entry).collect()).expect("ordered")
    }

    fn view() -> LogView {
        let mut log = LogView::new(Recovered { first: Index(1), ..Recovered::default() });
        log.append(&entries(&[(1, 1), (1, 2), (3, 3), (3, 4), (4, 5)]));
        log
    }

    #[test]
    fn unknown_term_is_none() {
        let mut log = view();
        assert_eq!(log.term_at(Index(0)), Some(Term(0)));
        assert_eq!(log.term_at(Index(4)), Some(Term(3)));
        assert_eq!(log.term_at(Index(6)), None);
        log.compact(Index(4));
        assert_eq!(log.base(), LogId::new(3, 3));
        assert_eq!(log.term_at(Index(2)), None);
        assert_eq!(log.term_at(Index(4)), Some(Term(3)));
        assert_eq!(log.terms(), [LogId::new(3, 4), LogId::new(4, 5)]);
        log.compact(Index(6));
        assert_eq!((log.base(), log.last()), (LogId::new(4, 5), LogId::new(4, 5)));
        assert!(log.terms().is_empty());
    }

    #[test]
    fn term_runs_give_first_and_last_index() {
        let log = view();
        assert_eq!(log.first_of_term_at(Index(4)), Index(3));
        assert_eq!(log.last_of_term(Term(3)), Some(Index(4)));
        assert_eq!(log.last_of_term(Term(2)), None);
        assert_eq!(log.last_of_term(Term(4)), Some(Index(5)));
    }

    #[test]
    fn truncation_rolls_terms_back() {
        let mut log = view();
        log.truncate(Index(4));
        assert_eq!(log.last(), LogId::new(3, 3));
        log.append(&entries(&[(5, 4)]));
        assert_eq!(log.terms().last(), Some(&LogId::new(5, 4)));
        assert_eq!(log.cached(Index(1), Index(9), usize::MAX).len(), 4);
    }

    fn meta(term: u64, index: u64) -> SnapshotMeta {
        SnapshotMeta {
            last: LogId::new(term, index),
            time: 77,
            membership: Membership::of_voters([(MemberId(9), "n9".into())]),
            membership_index: Index(1),
            ..SnapshotMeta::default()
        }
    }

    #[test]
    fn snapshot_keeps_only_a_matching_suffix() {
        let mut log = view();
        assert!(log.reset(&meta(3, 4)));
        assert_eq!((log.base(), log.last()), (LogId::new(3, 4), LogId::new(4, 5)));
        assert_eq!(log.cached(Index(5), Index(5), usize::MAX).len(), 1);

        let mut log = view();
        assert!(!log.reset(&meta(2, 4)));
        assert_eq!((log.base(), log.last()), (LogId::new(2, 4), LogId::new(2, 4)));
        assert_eq!(log.last_time(), 77);
        assert!(log.cached(Index(1), Index(9), usize::MAX).is_empty());
    }

    #[test]
    fn snapshot_supplies_the_time_of_a_compacted_last_entry() {
        let (last, snapshot) = (LogId::new(2, 4), Some(meta(2, 4)));
        let recovered = Recovered {
            first: Index(5),
            base: last,
            last,
            time: 3,
            snapshot,
            ..Recovered::default()
        };
        assert_eq!(LogView::new(recovered).last_time(), 77);
    }

    #[test]
    fn snapshot_replaces_covered_configuration() {
        let mut log = view();
        let stale = Membership::of_voters([(MemberId(7), "n7".into())]);
        let entry = Entry { id: LogId::new(4, 6), time: 6, body: Body::Membership(stale.into()) };
        log.append(&Entries::new(vec![entry]).expect("one"));
        assert!(!log.reset(&meta(6, 30)));
        assert_eq!(log.memberships().len(), 1);
        assert_eq!(log.memberships()[0].0, Index(1));
    }
}
