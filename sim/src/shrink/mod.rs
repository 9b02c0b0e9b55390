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

use crate::broker::Mode;
use crate::broker::ledger::PROPERTY;
use crate::campaign::{Check, Run, Source, Watch, run_source};
use crate::check::Violation;
use crate::choices::Stream;
use crate::tape::{Decision, Tape, Value};
use holdfast_consensus::Micros;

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

/// Bits between a decision and the calm one.
fn weight(decision: &Decision) -> u64 {
    match (&decision.value, &decision.calm) {
        (Value::Number(value), Value::Number(calm)) => {
            u64::from(u64::BITS - value.abs_diff(*calm).leading_zeros())
        }
        _ => 1,
    }
}

/// What to shrink, and how far.
pub struct Task<'a> {
    /// Where the failure comes from.
    pub source: Source,
    /// The property that must fail; `None` for whichever fails first.
    pub property: Option<String>,
    /// An additional property, checked after every event.
    pub check: Option<Check>,
    /// Maximum number of runs.
    pub runs: u64,
    /// Called after every run with the run count and the best size. Return `false` to stop.
    pub go_on: &'a mut dyn FnMut(u64, Size) -> bool,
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

/// Why nothing was shrunk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotFailing {
    /// Every property held.
    #[error("no property is violated, so there is nothing to shrink")]
    Held,
    /// Another property failed.
    #[error("the run violates {0}, not the requested property")]
    Other(String),
}

/// Shrinks a failing run.
///
/// # Errors
/// [`NotFailing`] if the input does not violate the property.
pub fn shrink(task: Task<'_>) -> Result<Shrunk, NotFailing> {
    let watch = Watch { tape: true, check: task.check, ..Watch::default() };
    let run = run_source(&task.source, watch);
    let Some(violation) = run.violation.clone() else { return Err(NotFailing::Held) };
    if task.property.as_ref().is_some_and(|wanted| *wanted != violation.property) {
        return Err(NotFailing::Other(violation.property.to_owned()));
    }
    let size = Size::of(&run);
    let guarded = is_kept(&run.tape);
    let best = Best { tape: run.tape, violation, size, end: run.summary.virtual_micros };
    let mut shrinker = Shrinker {
        best,
        check: task.check,
        guarded,
        runs: 1,
        most: task.runs,
        go_on: task.go_on,
        ended: false,
    };
    shrinker.exhaust();
    let Best { tape, violation, size: least, .. } = shrinker.best;
    Ok(Shrunk { tape, violation, size: least, from: size, runs: shrinker.runs })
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
    check: Option<Check>,
    /// What the guard prevents is shrunk to something that it prevents.
    guarded: bool,
    runs: u64,
    most: u64,
    go_on: &'a mut dyn FnMut(u64, Size) -> bool,
    ended: bool,
}

impl Shrinker<'_> {
    /// All passes in turn until none of them helps any more.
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
        let source = Source::Tape(Tape { decisions, play, ..Tape::calm(profile) });
        // Who does not fail within a fair time after the best of them is not worth waiting for.
        let until = Some(self.best.end + self.best.end / 2 + 5_000_000);
        let watch = Watch { tape: true, check: self.check, until, ..Watch::default() };
        let run = run_source(&source, watch);
        self.runs += 1;
        let size = Size::of(&run);
        let kept = match run.violation {
            Some(violation)
                if same(&violation, &self.best.violation)
                    && size < self.best.size
                    && (!self.guarded || is_kept(&run.tape)) =>
            {
                let end = run.summary.virtual_micros;
                self.best = Best { tape: run.tape, violation, size, end };
                true
            }
            _ => false,
        };
        self.ended = self.runs >= self.most || !(self.go_on)(self.runs, self.best.size);
        kept
    }
}

/// True if a scenario without the guard keeps everything with it, by the same moves.
fn is_kept(tape: &Tape) -> bool {
    let unguarded = tape.play.filter(|play| play.guard != Mode::On);
    unguarded.is_some_and(|play| {
        let play = Some(play.guarded(Mode::On));
        let source = Source::Tape(Tape { play, ..tape.clone() });
        run_source(&source, Watch::default()).violation.is_none()
    })
}

/// The same property; panics only if they come from the same line of code, losses only if what is
/// lost was due for the same reason: a record that its owner holds and one that a child is owed are
/// lost by different acts.
fn same(a: &Violation, b: &Violation) -> bool {
    let place = |v: &Violation| {
        v.evidence.split_whitespace().find(|word| word.contains(".rs:")).map(str::to_owned)
    };
    let reason = |v: &Violation| v.evidence.replace(|c: char| c.is_ascii_digit(), "");
    a.property == b.property
        && (a.property != "panic" || place(a) == place(b))
        && (a.property != PROPERTY || reason(a) == reason(b))
}
