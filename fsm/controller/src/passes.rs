//! Decides when no assignment or move that was planned before a drain can still commit.
//!
//! A *pass* reads the goals and then proposes owners or targets for partitions. The store does not check the goals, so
//! a pass that missed a drain can give the draining node a partition.
//!
//! Invariant: the entries of a pass enter the log only in the term that its node had applied when the pass started, and
//! only if that node leads it. A barrier therefore covers the passes of earlier terms, and those of later terms see the
//! drain. [`Passes`] tracks the rest, which are the leader's own.

use std::collections::BTreeSet;

/// A point in the order in which a node's passes start and end.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(u64);

/// The state of the passes that started before a mark.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Earlier {
    /// One may still propose entries.
    Running,
    /// One may have left an uncommitted entry in the log. Commit any entry, then call [`Passes::flushed`] with this mark.
    InDoubt(Mark),
    /// Each of their entries has committed, or never will.
    Settled,
}

/// The passes of one node.
#[derive(Debug, Default)]
pub struct Passes {
    last: Mark,
    running: BTreeSet<Mark>,
    /// When a pass last ended without the outcome of a proposal, unless a later entry has committed.
    in_doubt: Option<Mark>,
}

impl Passes {
    /// Returns a mark that follows all earlier ones.
    pub const fn mark(&mut self) -> Mark {
        self.last.0 += 1;
        self.last
    }

    /// Starts a pass. Call it before the pass reads the goals.
    pub fn start(&mut self) -> Mark {
        let pass = self.mark();
        self.running.insert(pass);
        pass
    }

    /// Ends a pass. `is_in_doubt` is true if one of its proposals timed out or was cancelled.
    pub fn end(&mut self, pass: Mark, is_in_doubt: bool) {
        self.running.remove(&pass);
        if is_in_doubt {
            self.in_doubt = Some(self.mark());
        }
    }

    /// Returns the state of the passes that started before `mark`.
    #[must_use]
    pub fn before(&self, mark: Mark) -> Earlier {
        if self.running.first().is_some_and(|pass| *pass < mark) {
            return Earlier::Running;
        }
        self.in_doubt.map_or(Earlier::Settled, Earlier::InDoubt)
    }

    /// Records that an entry which was proposed after `mark` has committed.
    pub fn flushed(&mut self, mark: Mark) {
        self.in_doubt.take_if(|at| *at <= mark);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_earlier_passes_delay_a_drain() {
        let mut passes = Passes::default();
        let (earlier, drain, _later) = (passes.start(), passes.mark(), passes.start());
        assert_eq!(passes.before(drain), Earlier::Running);
        passes.end(earlier, false);
        assert_eq!(passes.before(drain), Earlier::Settled);
    }

    #[test]
    fn a_flush_settles_only_the_passes_that_ended_before_it() {
        let mut passes = Passes::default();
        let (first, drain, second) = (passes.start(), passes.mark(), passes.start());
        passes.end(first, true);
        let Earlier::InDoubt(flush) = passes.before(drain) else { panic!("it timed out") };
        passes.end(second, true);
        passes.flushed(flush);
        let drain = passes.mark();
        let Earlier::InDoubt(flush) = passes.before(drain) else { panic!("it ended later") };
        passes.flushed(flush);
        assert_eq!(passes.before(drain), Earlier::Settled);
    }
}
