//! Corrupt entries in the core's view of the log. This is a Holdfast extension: Raft assumes that
//! stable storage never fails.
//!
//! A corrupt entry keeps its index and still counts when logs are compared for a vote (Raft 5.4.1).
//! Truncating it could elect a leader that lacks a committed entry. Until it is repaired, the
//! member does not campaign and acknowledges nothing from [`LogView::first_corrupt`] onwards.
//!
//! An entry's *identity* is its term and checksum. The log stores it apart from the entry, so it
//! may survive the corruption.

use super::log_view::LogView;
use super::shared::Shared;
use crate::damage::{self, CorruptEntry, Identity};
use crate::types::{Body, Entry, Index, LogId};

impl LogView {
    /// The corrupt entries, in ascending order.
    pub(crate) fn corrupt_entries(&self) -> &[CorruptEntry] {
        &self.corrupt_entries
    }

    /// The index of the first corrupt entry.
    pub(crate) fn first_corrupt(&self) -> Option<Index> {
        self.corrupt_entries.first().map(|corrupt| corrupt.index)
    }

    /// The corrupt entry at an index, if there is one.
    pub(crate) fn corrupt_at(&self, index: Index) -> Option<&CorruptEntry> {
        damage::corrupt_at(&self.corrupt_entries, index)
    }

    /// True if the entry is corrupt and its identity, including its term, is unknown.
    #[inline]
    pub(crate) fn is_term_unknown(&self, index: Index) -> bool {
        self.corrupt_at(index).is_some_and(|corrupt| corrupt.known.is_none())
    }

    /// The nearest entry at or below an index of the log whose term is known.
    #[inline]
    pub(crate) fn known_at_or_below(&self, index: Index) -> LogId {
        let mut index = index.min(self.last().index);
        loop {
            if index <= self.base().index {
                return self.base();
            }
            if let Some(id) = self.id_at(index) {
                return id;
            }
            index = index.prev();
        }
    }

    /// The nearest entry above an index whose term is known. The last entry's term is always known.
    pub(crate) fn known_above(&self, index: Index) -> LogId {
        let from = self.corrupt_entries.partition_point(|corrupt| corrupt.index <= index);
        let mut next = index.next();
        for corrupt in &self.corrupt_entries[from..] {
            if corrupt.index > next || corrupt.known.is_some() {
                break;
            }
            next = next.next();
        }
        self.id_at(next).unwrap_or(self.last())
    }

    /// True if the log has this entry, or has a corrupt entry of unknown identity at its index
    /// whose neighbours allow its term.
    #[inline]
    pub(crate) fn may_contain(&self, id: LogId) -> bool {
        match self.term_at(id.index) {
            Some(term) => term == id.term,
            None => {
                let term_at = |index: Index| self.term_at(index);
                self.is_term_unknown(id.index)
                    && damage::allows(id, self.base().index, self.last(), term_at)
            }
        }
    }

    /// Records corruption found at run time. Returns true if any of it is new.
    ///
    /// Invariant: the last entry's identity stays known. A member that cannot verify the end of its
    /// log must be fenced instead.
    pub(crate) fn mark_corrupt(&mut self, found: &[CorruptEntry]) -> bool {
        let mut changed = false;
        for corrupt in found {
            let within = corrupt.index > self.base().index && corrupt.index <= self.last().index;
            let Err(at) = self.corrupt_entries.binary_search_by_key(&corrupt.index, |h| h.index)
            else {
                continue;
            };
            // An identity with a different term belongs to another entry, so ignore it.
            let term = self.term_at(corrupt.index);
            let known = corrupt.known.filter(|known| Some(known.term) == term);
            let last = corrupt.index == self.last().index;
            if within && (known.is_some() || !last) {
                self.corrupt_entries.insert(at, CorruptEntry { index: corrupt.index, known });
                changed = true;
            }
        }
        changed
    }

    /// Replaces the list with the one from a reopened log. Entries above `through` are omitted,
    /// because they are rewritten from memory.
    pub(crate) fn set_corrupt_entries(&mut self, mut entries: Vec<CorruptEntry>, through: Index) {
        let base = self.base().index;
        entries.retain(|corrupt| corrupt.index > base && corrupt.index <= through);
        self.corrupt_entries = entries;
    }

    /// True if `entry` may replace the corrupt entry at its index. It must have the recorded
    /// identity. If that is unknown, its term must fit between those of its neighbours.
    pub(crate) fn is_valid_repair(&self, entry: &Entry) -> bool {
        let Some(corrupt) = self.corrupt_at(entry.id.index) else { return false };
        match corrupt.known {
            Some(known) => entry.identity() == Ok::<Identity, _>(known),
            None => self.may_contain(entry.id),
        }
    }

    /// Records a durable repair. Repairing a configuration entry restores that configuration.
    pub(crate) fn mark_repaired(&mut self, entry: &Entry) {
        if !self.is_valid_repair(entry) {
            return;
        }
        let id = entry.id;
        // Entries that this member proposes later must not have an earlier log time.
        self.raise_last_time(entry.time);
        self.corrupt_entries.retain(|corrupt| corrupt.index != id.index);
        self.record_term(id);
        if let Body::Membership(membership) = &entry.body {
            let memberships = self.memberships_mut();
            let at = memberships.partition_point(|(index, _)| *index < id.index);
            if memberships.get(at).is_none_or(|(index, _)| *index != id.index) {
                memberships.insert(at, (id.index, membership.as_ref().clone()));
            }
        }
    }

    /// Updates the runs of equal terms for an entry whose term has become known.
    fn record_term(&mut self, id: LogId) {
        let terms = self.terms_mut();
        let next = terms.partition_point(|run| run.index <= id.index);
        let within = next.checked_sub(1).is_some_and(|at| terms[at].term == id.term);
        if within {
            return;
        }
        match terms.get_mut(next) {
            // Terms never decrease, so the unknown entries between this one and the run have the
            // same term.
            Some(run) if run.term == id.term => run.index = id.index,
            _ => terms.insert(next, id),
        }
    }
}

impl Shared {
    /// The durable watermark to report to other members.
    ///
    /// Invariant: it ends before the first corrupt entry, so that entry never counts towards a
    /// commit.
    pub(crate) fn durable(&self) -> LogId {
        let durable = match self.disk.ack_limit() {
            Some(limit) if limit.index < self.disk.durable().index => limit,
            _ => self.disk.durable(),
        };
        match self.log.first_corrupt() {
            Some(corrupt) if corrupt <= durable.index => self.log.known_at_or_below(corrupt.prev()),
            _ => durable,
        }
    }

    /// True while the log has a corrupt entry. The member then neither campaigns nor leads, because
    /// a leader must be able to send its entire log.
    pub(crate) fn has_corruption(&self) -> bool {
        !self.log.corrupt_entries().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entries::Entries;
    use crate::types::{MemberId, Membership, Recovered, Term};

    fn corrupt(index: u64, known: Option<(u64, u32)>) -> CorruptEntry {
        let known = known.map(|(term, crc)| Identity { term: Term(term), crc });
        CorruptEntry { index: Index(index), known }
    }

    fn blank(term: u64, index: u64) -> Entry {
        Entry { id: LogId::new(term, index), time: index, body: Body::Blank }
    }

    /// Terms 1 1 1 3 3 3 5, with corrupt entries of unknown identity at 3 and 4.
    fn view() -> LogView {
        LogView::new(Recovered {
            first: Index(1),
            last: LogId::new(5, 7),
            terms: vec![LogId::new(1, 1), LogId::new(3, 5), LogId::new(5, 7)],
            corrupt: vec![corrupt(3, None), corrupt(4, None)],
            ..Recovered::default()
        })
    }

    #[test]
    fn repair_of_unknown_entry_must_fit_neighbour_terms() {
        let log = view();
        for (term, fits) in [(0, false), (1, true), (2, true), (3, true), (4, false)] {
            assert_eq!(log.is_valid_repair(&blank(term, 3)), fits, "{term}");
        }
        assert!(!log.is_valid_repair(&blank(1, 2)), "the entry is intact");
        assert_eq!(log.known_at_or_below(Index(4)), LogId::new(1, 2));
        assert_eq!(log.term_at(Index(4)), None);
    }

    #[test]
    fn compaction_keeps_terms_after_unknown_entry() {
        let mut log = LogView::new(Recovered {
            first: Index(1),
            last: LogId::new(3, 7),
            terms: vec![LogId::new(1, 1), LogId::new(3, 4)],
            corrupt: vec![corrupt(6, None)],
            ..Recovered::default()
        });
        log.compact(Index(6));
        assert_eq!(log.base(), LogId::new(3, 5));
        assert_eq!(log.terms(), [LogId::new(3, 7)], "the unknown entry starts no run");
        assert_eq!(log.id_at(Index(7)), Some(LogId::new(3, 7)));
    }

    #[test]
    fn repair_order_does_not_affect_term_runs() {
        for (three, four) in [(1, 1), (1, 2), (1, 3), (2, 2), (2, 3), (3, 3)] {
            let mut want: Vec<LogId> = Vec::new();
            let all = [1, 1, three, four, 3, 3, 5];
            for (index, term) in (1..).zip(all) {
                if want.last().is_none_or(|run| run.term.0 != term) {
                    want.push(LogId::new(term, index));
                }
            }
            for order in [[3, 4], [4, 3]] {
                let mut log = view();
                for index in order {
                    log.mark_repaired(&blank(if index == 3 { three } else { four }, index));
                }
                assert_eq!(log.terms(), want, "{three} {four} {order:?}");
                assert!(log.corrupt_entries().is_empty());
            }
        }
    }

    #[test]
    fn repair_checks_identity_and_restores_configuration() {
        let voters = Membership::of_voters([(MemberId(4), "n4".into())]);
        let body = Body::Membership(voters.clone().into());
        let entry = Entry { id: LogId::new(3, 5), time: 5, body };
        let known = entry.identity().expect("small");
        let mut log = view();
        assert!(log.mark_corrupt(&[CorruptEntry { index: Index(5), known: Some(known) }]));
        assert!(
            !log.mark_corrupt(&[CorruptEntry { index: Index(5), known: None }]),
            "known already"
        );
        log.mark_repaired(&blank(3, 5));
        assert_eq!(log.corrupt_entries().len(), 3);
        log.mark_repaired(&entry);
        assert_eq!(log.corrupt_entries().len(), 2);
        assert_eq!(log.memberships(), [(Index(5), voters)]);
    }

    #[test]
    fn last_entry_keeps_its_term_when_corrupt() {
        let mut log = view();
        assert!(!log.mark_corrupt(&[corrupt(7, None)]), "the last entry needs an identity");
        assert!(log.mark_corrupt(&[corrupt(7, Some((5, 1)))]));
        assert!(log.mark_corrupt(&[corrupt(6, Some((4, 1))), corrupt(9, None)]));
        assert!(log.is_term_unknown(Index(6)), "an identity with another term is ignored");
        assert_eq!(log.last(), LogId::new(5, 7));
        let run = Entries::new(vec![blank(5, 8)]).expect("one");
        log.append(&run);
        assert_eq!(log.first_corrupt(), Some(Index(3)));
    }
}
