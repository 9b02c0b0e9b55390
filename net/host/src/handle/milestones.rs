//! Records when entries became durable and committed, to split the latency of a write into stages.

use crate::metrics::Parts;
use holdfast_consensus::event::Event;
use holdfast_consensus::{Index, Micros};
use std::collections::VecDeque;

/// How many steps are remembered: those of some seconds under the heaviest load.
const STEPS_MAX: usize = 4096;

/// The times at which a write passed each stage on its replica.
#[derive(Copy, Clone, Debug)]
pub struct Steps {
    /// The core loop took it.
    pub taken: Micros,
    /// Its entry was durable here.
    pub durable: Option<Micros>,
    /// Its entry was committed.
    pub committed: Option<Micros>,
    /// It was answered.
    pub answered: Micros,
}

/// A place in the log that moves forward, and when it did.
#[derive(Debug, Default)]
struct Reached {
    steps: VecDeque<(Index, Micros)>,
    /// What was reached up to here is not known any more.
    forgotten: Index,
}

impl Reached {
    fn note(&mut self, through: Index, now: Micros) {
        // A truncation moves the durable end back: what follows is reached anew.
        while self.steps.back().is_some_and(|(last, _)| *last >= through) {
            self.steps.pop_back();
        }
        self.steps.push_back((through, now));
        if self.steps.len() > STEPS_MAX {
            self.forgotten = self.steps.pop_front().map_or(self.forgotten, |(oldest, _)| oldest);
        }
    }

    fn when(&self, at: Index) -> Option<Micros> {
        let next = self.steps.partition_point(|(through, _)| *through < at);
        self.steps.get(next).filter(|_| at > self.forgotten).map(|(_, when)| *when)
    }
}

/// When a write came, and when the core loop took it.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Came {
    pub(crate) called: Micros,
    pub(crate) taken: Micros,
}

/// The newest steps of a replica.
#[derive(Debug, Default)]
pub(crate) struct Milestones {
    durable: Reached,
    committed: Reached,
}

impl Milestones {
    pub(crate) fn note(&mut self, event: &Event, now: Micros) {
        match event {
            Event::Durable { through } => self.durable.note(through.index, now),
            Event::Committed { through } => self.committed.note(through.index, now),
            _ => {}
        }
    }

    /// The write with this entry is applied and answered now; returns how it came here.
    pub(crate) fn answered(&self, at: Index, came: Came, now: Micros, parts: &Parts) -> Steps {
        let (durable, committed) = (self.durable.when(at), self.committed.when(at));
        parts.queue.note(came.taken.saturating_sub(came.called));
        // A majority may hold an entry before the own log does, which then does not hold up the answer.
        if let Some(durable) = durable {
            parts.append.note(durable.saturating_sub(came.taken));
        }
        if let Some(committed) = committed {
            parts.replicate.note(committed.saturating_sub(came.taken));
            parts.apply.note(now.saturating_sub(committed));
        }
        Steps { taken: came.taken, durable, committed, answered: now }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_reached_with_the_first_step_that_covers_it() {
        let mut reached = Reached::default();
        for (through, now) in [(3, 10), (5, 20), (9, 30)] {
            reached.note(Index(through), now);
        }
        let when = |reached: &Reached, at| reached.when(Index(at));
        assert_eq!(
            [1, 3, 4, 9, 10].map(|at| when(&reached, at)),
            [Some(10), Some(10), Some(20), Some(30), None]
        );
        // The suffix from i5 on is cut and written again.
        reached.note(Index(4), 40);
        assert_eq!(when(&reached, 5), None);
        reached.note(Index(6), 50);
        assert_eq!([4, 5].map(|at| when(&reached, at)), [Some(40), Some(50)]);
    }

    #[test]
    fn what_was_long_ago_is_unknown_and_not_wrong() {
        let mut reached = Reached::default();
        for at in 1..=STEPS_MAX as u64 + 2 {
            reached.note(Index(at), at);
        }
        assert_eq!(reached.steps.len(), STEPS_MAX);
        assert_eq!([1, 2, 3].map(|at| reached.when(Index(at))), [None, None, Some(3)]);
    }
}
