//! Shrinking: reduces a failing tape to a small one that violates the same property.
//!
//! As in Hypothesis (MacIver and Donaldson, ECOOP 2020), the shrinker edits the tape, not the run.
//! It resets decisions to their defaults: first entire streams, then ever smaller chunks, then
//! single decisions. It then reduces the nodes, clients, numbers and pauses. A step is kept only if
//! the *same* property is violated and the result has a smaller [`Size`]. Each step continues from
//! the tape that its run recorded, which drops unused decisions.
//!
//! The same tape and number of runs always give the same result. A caller that stops early gets the
//! best result so far.

mod passes;
#[cfg(feature = "metastore")]
mod task;

use crate::check::Violation;
use crate::choices::Stream;
use crate::run::Run;
use crate::tape::{Decision, Tape, Value};
use holdfast_consensus::Micros;
#[cfg(feature = "metastore")]
pub use task::{NotFailing, Task, shrink};

/// The size of a failing run. Fields are compared in order.
///
/// The main measure is the number of *events* that a person must read: client operations, and the
/// places on the tape with a non-default decision. Examples are a fault, a lost message, a slow
/// job, a crash, or the settings as a whole. Transitions follow from these events.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Size {
    /// Number of client operations and of places with a non-default decision.
    pub events: u64,
    /// Nodes of the cluster.
    pub nodes: u64,
    /// Decisions on the tape.
    pub decisions: u64,
    /// Virtual time, rounded to a hundredth of a second.
    pub centis: u64,
    /// The total distance, in bits, of the tape's numbers from their defaults.
    pub weight: u64,
    /// Transitions of the world.
    pub transitions: u64,
}

impl Size {
    /// Measures a run that recorded its tape.
    #[must_use]
    pub fn of(run: &Run) -> Self {
        let of_clients = run.tape.count(Stream::Op) as u64;
        Self {
            events: run.tape.places().len() as u64 - of_clients + run.summary.operations,
            nodes: run.summary.nodes,
            decisions: run.tape.decisions.len() as u64,
            centis: run.summary.virtual_micros / 10_000,
            weight: run.tape.decisions.iter().map(weight).sum(),
            transitions: run.summary.events,
        }
    }
}

/// The bit length of a decision's distance from its default.
fn weight(decision: &Decision) -> u64 {
    match (&decision.value, &decision.calm) {
        (Value::Number(value), Value::Number(calm)) => u64::from(value.abs_diff(*calm).bit_width()),
        _ => 1,
    }
}

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest tape that was found. It fails as `violation` says.
    pub tape: Tape,
    /// How it fails.
    pub violation: Violation,
    /// Its size.
    pub size: Size,
    /// The original size.
    pub from: Size,
    /// Number of runs used.
    pub runs: u64,
}

/// How the shrinker runs and accepts candidates.
pub(crate) struct Trial<'a> {
    /// Runs a tape until a virtual time at most, and records its tape again.
    pub(crate) run: &'a dyn Fn(Tape, Micros) -> Run,
    /// A further condition on a smaller tape that violates the same property.
    pub(crate) accepts: &'a dyn Fn(&Tape, &Violation) -> bool,
    /// Called after every run with the run count and the best size. Returns `false` to stop.
    pub(crate) go_on: &'a mut dyn FnMut(u64, Size) -> bool,
}

/// Shrinks a run that has recorded its tape and ended with this violation.
pub(crate) fn reduce(run: Run, violation: Violation, trial: Trial<'_>) -> Shrunk {
    let size = Size::of(&run);
    let best = Best { tape: run.tape, violation, size, end: run.summary.virtual_micros };
    let mut shrinker = Shrinker { best, trial, runs: 1, ended: false };
    shrinker.exhaust();
    let Best { tape, violation, size: least, .. } = shrinker.best;
    Shrunk { tape, violation, size: least, from: size, runs: shrinker.runs }
}

/// The smallest failing run so far.
struct Best {
    tape: Tape,
    violation: Violation,
    size: Size,
    end: Micros,
}

struct Shrinker<'a> {
    best: Best,
    trial: Trial<'a>,
    runs: u64,
    ended: bool,
}

impl Shrinker<'_> {
    /// Repeats all passes until none makes progress.
    fn exhaust(&mut self) {
        loop {
            let before = self.best.size;
            self.drop_streams();
            self.drop_places();
            self.drop_decisions();
            self.fewer_nodes();
            self.shorter_pauses();
            self.smaller_numbers();
            if self.ended || self.best.size == before {
                return;
            }
        }
    }

    /// Runs a candidate and keeps it if it fails in the same way and is smaller.
    fn attempt(&mut self, decisions: Vec<Decision>) -> bool {
        if self.ended {
            return false;
        }
        let (profile, play) = (self.best.tape.profile, self.best.tape.play);
        // A candidate that has not failed soon after the best one is not worth waiting for.
        let until = self.best.end + self.best.end / 2 + 5_000_000;
        let run = (self.trial.run)(Tape { decisions, play, ..Tape::calm(profile) }, until);
        self.runs += 1;
        let size = Size::of(&run);
        let kept = match run.violation {
            Some(violation)
                if violation.property == self.best.violation.property
                    && size < self.best.size
                    && (self.trial.accepts)(&run.tape, &violation) =>
            {
                let end = run.summary.virtual_micros;
                self.best = Best { tape: run.tape, violation, size, end };
                true
            }
            _ => false,
        };
        self.ended = !(self.trial.go_on)(self.runs, self.best.size);
        kept
    }
}
