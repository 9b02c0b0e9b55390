//! Replays the tapes of the four data losses.

use holdfast_sim::campaign::{Run, Watch};

pub(crate) const FOUR: [&str; 4] =
    ["orphan-sweep", "stale-cursor", "discarded-records", "fresh-leader"];
pub(crate) const TAPED: Watch =
    Watch { trace: false, tape: true, until: None, check: None, disturb: None };

pub(crate) fn property(run: &Run) -> Option<&'static str> {
    run.violation.as_ref().map(|violation| violation.property)
}
