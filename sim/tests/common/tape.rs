//! Replays tapes against a property that is false on purpose.

use holdfast_sim::campaign::{Run, Source, Watch, run_source};
use holdfast_sim::check::{Verdict, Violation};
use holdfast_sim::choices::Stream;
use holdfast_sim::tape::Tape;
use holdfast_sim::world::World;

pub(crate) const TAPED: Watch =
    Watch { trace: false, tape: true, until: None, check: None, disturb: None };

/// A deliberately false property: after the first acknowledged write, two nodes are never down
/// together.
pub(crate) fn two_are_never_down(world: &World) -> Verdict {
    let down = (0..world.names().len()).filter(|node| !world.is_running(*node)).count();
    match down >= 2 && world.acked() > 0 {
        true => Err(Violation::new("two-down", format!("{down} nodes are down"))),
        false => Ok(()),
    }
}

pub(crate) fn replayed(tape: &Tape, disturb: Option<Stream>) -> Run {
    let watch = Watch { check: Some(two_are_never_down), disturb, ..TAPED };
    run_source(&Source::Tape(tape.clone()), watch)
}
