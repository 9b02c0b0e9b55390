//! Which changes the store still holds, and what a trim removes.

use super::History;
use holdfast_consensus::Micros;
use holdfast_fsm::mvcc::{Event, KeyValue, Retention};
use std::sync::Arc;

/// One trim examines this many changes, or stops at the one that reaches this size.
const EXAMINED_MAX: usize = 1024;
const EXAMINED_BYTES_MAX: u64 = 4 << 20;

#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub(super) event: Arc<Event>,
    time: Micros,
    bytes: u64,
}

impl History {
    /// Retention is measured in stored bytes, so this repeats the frozen sizes of a change's row.
    pub(super) fn store(&mut self, event: Arc<Event>, time: Micros) {
        let enabled = self.revisions[0].number;
        let record = |it: &KeyValue| it.value.len() + if it.modified > enabled { 44 } else { 16 };
        let records: usize = event.previous.iter().chain(&event.current).map(record).sum();
        let links_to_deletion =
            event.previous.is_none() && self.stored.iter().any(|it| it.event.key == event.key);
        let bytes = 83 + event.key.len() + records + if links_to_deletion { 12 } else { 0 };
        self.stored.push(Stored { event, time, bytes: bytes as u64 });
    }

    /// The size of the stored changes from a revision on.
    pub(crate) fn bytes_from(&self, revision: u64) -> u64 {
        self.stored.iter().filter(|it| it.event.revision >= revision).map(|it| it.bytes).sum()
    }

    /// Specified for a grace that is no longer than the age, as the leader proposes it.
    pub(super) fn trim(&mut self, keep: Retention, now: Micros) {
        let mut examined = 0;
        for change in self.stored.clone().iter().take(EXAMINED_MAX) {
            let (revision, age) = (change.event.revision, now - change.time);
            let is_too_large = self.bytes_from(0) > keep.bytes;
            let next =
                self.revisions.iter().find(|it| it.number > revision && !it.events.is_empty());
            let is_newest = next.is_none();
            let next = next.filter(|it| is_too_large || now - it.time >= keep.age);
            let reached = next.map(|it| it.number).or((age >= keep.age).then_some(revision));
            self.floor = self.floor.max(reached.unwrap_or(0));
            // The rest of a partly removed revision is of no use to a watcher.
            let may_go = is_too_large || age >= keep.grace || revision == self.trimmed;
            if revision >= self.floor || !may_go || is_newest {
                break;
            }
            self.trimmed = revision;
            self.marks.insert("history-trimmed");
            examined += self.stored.remove(0).bytes;
            if examined >= EXAMINED_BYTES_MAX {
                break;
            }
        }
    }
}
