//! The latest changes of topics, links and assignments, so that a reader can follow them without a scan.
//!
//! They exist only in this process. A change is added when its [version counter](crate::versions) increases. A reader
//! must therefore take its position before it reads the records, which may already be newer than the position.

use crate::records::TableId;
use std::collections::VecDeque;
use std::ops::Range;

/// The number of changes that are kept. A reader that has missed more must read all records again.
const KEPT: usize = 4096;

/// Records that were written or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CatalogChange {
    /// The topic with this name, or the link to its parent.
    Topic(String),
    /// The assignments of these partitions of a topic.
    Assignments(String, Range<u32>),
}

/// A position in the sequence of changes.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct CatalogPosition(u64);

/// Adds the change of the record with this full key, if it belongs to the catalog.
pub(crate) fn note(changes: &mut Vec<CatalogChange>, table: TableId, full: &[u8]) {
    let text = |name| String::from_utf8_lossy(name).into_owned();
    match (table, full) {
        (TableId::Topics | TableId::Links, [_, name @ ..]) => {
            changes.push(CatalogChange::Topic(text(name)));
        }
        (TableId::Assignments, [_, name @ .., 0, a, b, c, d]) => {
            let partition = u32::from_be_bytes([*a, *b, *c, *d]);
            match changes.last_mut() {
                Some(CatalogChange::Assignments(topic, run))
                    if topic.as_bytes() == name && run.end == partition =>
                {
                    run.end += 1;
                }
                _ => changes.push(CatalogChange::Assignments(text(name), partition..partition + 1)),
            }
        }
        _ => {}
    }
}

/// The latest changes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentChanges {
    kept: VecDeque<CatalogChange>,
    end: CatalogPosition,
}

impl RecentChanges {
    pub(crate) fn extend(&mut self, changes: Vec<CatalogChange>) {
        for change in changes {
            if self.kept.len() == KEPT {
                self.kept.pop_front();
            }
            self.kept.push_back(change);
            self.end.0 += 1;
        }
    }

    /// Records that anything may have changed.
    pub(crate) fn forget(&mut self) {
        self.kept.clear();
        self.end.0 += 1;
    }

    pub(crate) const fn end(&self) -> CatalogPosition {
        self.end
    }

    /// Returns the changes after `position`, if all of them are still known.
    pub(crate) fn since(&self, position: CatalogPosition) -> Option<Vec<CatalogChange>> {
        let missed = usize::try_from(self.end.0.checked_sub(position.0)?).ok()?;
        let first = self.kept.len().checked_sub(missed)?;
        Some(self.kept.range(first..).cloned().collect())
    }
}
