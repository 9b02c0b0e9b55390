//! Monotonic watermarks (Raft figure 2). Within one process, the term, commit index and applied
//! index never decrease, except that a reopened store may go back. A truncation never
//! removes a committed or applied entry. A process applies only entries up to its commit index,
//! although a store that it opens or installs may be ahead of that index.

use super::{Verdict, Violation};
use holdfast_consensus::{Index, LogId, Term};

/// The name of this property.
pub const PROPERTY: &str = "watermarks";

/// The watermarks of one process.
#[derive(Clone, Debug, Default)]
pub struct Watermarks {
    term: Term,
    commit: Index,
    applied: Index,
    /// The last entry of the newest installed snapshot.
    pub(crate) installed: Index,
}

impl Watermarks {
    /// The applied index that a process starts with.
    pub fn start(&mut self, applied: Index) {
        *self = Self { applied, ..Self::default() };
    }

    /// Last applied index that was reported.
    #[must_use]
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// Records a new term.
    ///
    /// # Errors
    /// The term decreased.
    pub fn on_term(&mut self, who: &str, term: Term) -> Verdict {
        if term < self.term {
            return Err(decreased(who, "term", self.term.0, term.0));
        }
        self.term = term;
        Ok(())
    }

    /// Records a new commit index.
    ///
    /// # Errors
    /// The index decreased.
    pub fn on_commit(&mut self, who: &str, through: LogId) -> Verdict {
        if through.index < self.commit {
            return Err(decreased(who, "commit index", self.commit.0, through.index.0));
        }
        self.commit = through.index;
        Ok(())
    }

    /// Records a new applied index.
    ///
    /// # Errors
    /// The index decreased.
    pub fn on_applied(&mut self, who: &str, through: LogId) -> Verdict {
        if through.index < self.applied {
            return Err(decreased(who, "applied index", self.applied.0, through.index.0));
        }
        self.applied = through.index;
        Ok(())
    }

    /// Checks a new applied index against the commit index, before it is recorded.
    pub(crate) fn check_committed(&self, who: &str, applied: Index) -> Verdict {
        if applied > self.commit.max(self.applied).max(self.installed) {
            let what = format!("{who} applies {applied}, but its commit index is {}", self.commit);
            return Err(Violation::new(PROPERTY, what));
        }
        Ok(())
    }

    /// The store was reopened with this applied index.
    pub fn on_reopened(&mut self, applied: Index) {
        self.applied = applied;
    }

    /// Records a truncation from this index.
    ///
    /// # Errors
    /// It removed a committed or applied entry.
    pub fn on_truncated(&self, who: &str, from: Index) -> Verdict {
        Self::check_truncation(who, from, self.commit.max(self.applied))
    }

    /// Records a truncation at a corrupt entry, after which the log is rewritten beyond the applied
    /// index.
    pub(crate) fn on_rewritten(&self, who: &str, from: Index) -> Verdict {
        Self::check_truncation(who, from, self.commit)
    }

    fn check_truncation(who: &str, from: Index, floor: Index) -> Verdict {
        if from <= floor {
            return Err(Violation::new(
                PROPERTY,
                format!(
                    "{who} truncates its log from {from}, although {floor} is committed \
                     or applied"
                ),
            ));
        }
        Ok(())
    }
}

fn decreased(who: &str, what: &str, before: u64, now: u64) -> Violation {
    Violation::new(PROPERTY, format!("{who}: the {what} decreased from {before} to {now}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decreasing_watermarks_are_detected() {
        let mut marks = Watermarks::default();
        marks.start(Index(2));
        assert_eq!(marks.on_term("a", Term(3)), Ok(()));
        assert!(marks.on_term("a", Term(2)).is_err());
        assert_eq!(marks.on_commit("a", LogId::new(1, 5)), Ok(()));
        assert!(marks.on_commit("a", LogId::new(1, 4)).is_err());
        assert_eq!(marks.on_applied("a", LogId::new(1, 4)), Ok(()));
        assert!(marks.on_applied("a", LogId::new(1, 3)).is_err());
        marks.on_reopened(Index(1));
        assert_eq!(marks.on_applied("a", LogId::new(1, 3)), Ok(()));
    }

    #[test]
    fn commit_index_bounds_truncating_and_applying() {
        let mut marks = Watermarks::default();
        marks.on_commit("a", LogId::new(1, 5)).expect("rises");
        assert!(marks.on_truncated("a", Index(5)).is_err());
        assert_eq!(marks.on_truncated("a", Index(6)), Ok(()));
        assert_eq!([5, 6].map(|at| marks.check_committed("a", Index(at)).is_ok()), [true, false]);
    }
}
