//! The bounds of small searches. The long tests include this file too.

use super::{Bounds, Changes, Report, explore};

pub(super) fn small() -> Bounds {
    Bounds { nodes: 2, terms: 2, lapses: 2, entries: 1, crashes: 1, losses: 1, ..Bounds::default() }
}

pub(super) fn run(bounds: &Bounds) -> Report {
    explore(bounds, &Changes::default(), &mut |_, _| {})
}

/// Three voters and one membership change, with no machine to add.
#[allow(clippy::field_reassign_with_default, reason = "it is non-exhaustive in the long tests")]
pub(super) fn leaving() -> (Bounds, Changes) {
    let bounds = Bounds { terms: 1, lapses: 2, entries: 0, flight: 12, ..Bounds::default() };
    let mut changes = Changes::default();
    changes.changes = 1;
    (bounds, changes)
}

/// One voter, and a learner that may be promoted.
pub(super) fn joining() -> (Bounds, Changes) {
    let (bounds, mut changes) = leaving();
    changes.voters = 1;
    changes.learners = 1;
    (Bounds { nodes: 2, ..bounds }, changes)
}
