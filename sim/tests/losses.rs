//! The four data losses need the actions on their tapes.

use crate::common::losses::{FOUR, TAPED, property};
use holdfast_sim::broker::Mode;
use holdfast_sim::broker::ledger::PROPERTY;
use holdfast_sim::campaign::{Source, run_source};
use holdfast_sim::shrink::Size;
use holdfast_sim::tape::{Play, Tape};

#[test]
fn scenario_without_actions_loses_nothing() {
    for name in FOUR {
        let play = Play::of(name, Mode::Off);
        let calm = Tape::calm(holdfast_sim::profile::Profile::Default);
        let run = run_source(&Source::Tape(Tape { play, ..calm }), TAPED);
        assert_ne!(property(&run), Some(PROPERTY), "{name}: {:#?}", run.story);
        assert_eq!(Size::of(&run).events, 0, "{name}");
    }
}
