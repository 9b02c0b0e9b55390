//! Reduces a failing tape by removing operations and faults.

use crate::run::{Run, Source, run};
use holdfast_sim::choices::Stream;
use holdfast_sim::tape::{Place, Tape};

/// Returns the smallest run that violates the same property. It tries another tape while `may_continue` returns true.
pub fn shrink(mut best: Run, mut may_continue: impl FnMut() -> bool) -> Run {
    let property = best.violation.as_ref().map(|violation| violation.property);
    let mut attempt = |best: &mut Run, removed: &[Place]| {
        let mut decisions = best.tape.decisions.clone();
        decisions.retain(|decision| !removed.contains(&decision.place));
        if decisions.len() == best.tape.decisions.len() {
            return Some(false);
        }
        let next =
            may_continue().then(|| run(&Source::Tape(Tape { decisions, ..best.tape.clone() })))?;
        let still_fails = next.violation.as_ref().map(|violation| violation.property) == property;
        if still_fails {
            *best = next;
        }
        Some(still_fails)
    };
    loop {
        let mut places = best.tape.places();
        places.retain(|place| place.stream != Stream::Setup);
        places.sort();
        // Whole clients go first, and then ever smaller parts of what remains.
        let mut progress = false;
        for actor in places.chunk_by(|a, b| (a.stream, a.actor) == (b.stream, b.actor)) {
            let Some(removed) = attempt(&mut best, actor) else { return best };
            progress |= removed;
        }
        let mut size = places.len();
        while size > 1 {
            let remaining = best.tape.places();
            places.retain(|place| remaining.contains(place));
            size = size.min(places.len()).div_ceil(2).max(1);
            for part in places.chunks(size) {
                let Some(removed) = attempt(&mut best, part) else { return best };
                progress |= removed;
            }
        }
        if !progress {
            return best;
        }
    }
}
