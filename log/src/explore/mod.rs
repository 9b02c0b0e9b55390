//! Crash testing by exhaustive search. It runs short sequences of log operations, cuts the power
//! between every two disk operations, and recovers from every legal outcome.
//!
//! # What every recovery must satisfy
//!
//! - Everything acknowledged is present: entries and their content, hard state, base,
//!   configurations, the newest published snapshot and the member id. Nothing unknown is present.
//! - An interrupted operation took effect only up to a point that it could have reached.
//! - The boot counter increases, and the commit index is one that the log was given.
//! - The same holds after crashes during and after the recovery. What one recovery reported is
//!   never lost later.
//! - The recovered log accepts another entry, which the next recovery finds.
//!
//! # What is exhaustive
//!
//! The search covers every sequence of up to [`Bounds::ops`] steps after each [`Start`], and every
//! crash point in it. At each point it visits every legal combination of names, lengths and
//! sectors, up to [`Bounds::outcomes`]. Beyond that it takes the extremes and a seeded sample, and
//! [`Report`] counts both cases. Identical disk images, compared by a hash of names and bytes, are
//! recovered once.
//!
//! hashicorp/raft-wal tests its `append` in the same way from outside, with ALICE (Pillai et al.,
//! OSDI 2014).

mod content;
mod search;
mod steps;

use crate::disk::Disk;
use crate::mem_disk::MemDisk;
use serde::Serialize;
use std::fmt;
pub use steps::Step;

/// The limits of the search.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The maximum number of steps in a sequence.
    pub ops: u32,
    /// The number of nested crashes during recovery. 1 crashes each recovery at every point, and 2
    /// also crashes the recoveries from those crashes.
    pub depth: u32,
    /// Sequences of up to this many steps are crashed inside their recoveries too.
    pub inside: u32,
    /// The maximum number of outcomes for which a crash point is covered exhaustively.
    pub outcomes: usize,
    /// The number of extra random outcomes per crash point, with garbage and with sectors torn at
    /// any byte.
    pub draws: usize,
    /// The seed for random outcomes.
    pub seed: u64,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { ops: 3, depth: 1, inside: 1, outcomes: 1024, draws: 1, seed: 1 }
    }
}

/// The initial disk state of a sequence.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// A log that was just created.
    Fresh,
    /// Three segments with a configuration and a commit index, after a restart.
    Rolled,
}

impl Start {
    /// Every start.
    pub const ALL: [Self; 2] = [Self::Fresh, Self::Rolled];

    fn steps(self) -> &'static [Step] {
        match self {
            Self::Fresh => &[],
            Self::Rolled => &[
                Step::Configure,
                Step::Long,
                Step::Long,
                Step::Watermark,
                Step::Long,
                Step::LoseAndOpen,
                Step::Long,
                Step::Batch,
            ],
        }
    }
}

/// What was visited.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Sequences.
    pub sequences: u64,
    /// Crash points: power failures between two disk operations.
    pub points: u64,
    /// Crash points during a recovery.
    pub inner_points: u64,
    /// Crash points for which all outcomes were visited, including torn sectors.
    pub whole: u64,
    /// Crash points for which all subsets of writes were visited, without torn sectors.
    pub subsets: u64,
    /// Crash points that were sampled.
    pub sampled: u64,
    /// Outcomes.
    pub outcomes: u64,
    /// Distinct images among them.
    pub images: u64,
    /// Times that a log was opened from one.
    pub recoveries: u64,
}

/// A violated durability guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Where the sequence started.
    pub start: Start,
    /// The steps.
    pub sequence: Vec<Step>,
    /// The disk operation before which the power failed; empty if it did not.
    pub next: String,
    /// What was found, what was allowed, and the image.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { start, sequence, next, what } = self;
        writeln!(f, "start {start:?}, steps {sequence:?}, power failed before: {next}")?;
        write!(f, "{what}")
    }
}

/// Runs the search and returns its coverage and the first violation. `over` wraps each in-memory
/// disk. It can return the disk itself, or a faulty wrapper to check that the search detects the
/// fault.
pub fn explore<D: Disk>(
    bounds: Bounds,
    over: &dyn Fn(MemDisk) -> D,
) -> (Report, Option<Violation>) {
    let mut search = search::Search::new(over, bounds);
    let result = search.run();
    (search.report, result.err().map(|violation| *violation))
}
