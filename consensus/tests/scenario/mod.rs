//! What the scripted tests of bare cores share: stable storage and the safety checks.

mod check;
mod disk;

pub(crate) use check::SafetyChecker;
pub(crate) use disk::{Stable, Write};
use holdfast_consensus::capabilities::Capabilities;
use holdfast_consensus::change::Change;
use holdfast_consensus::types::{MemberId, Membership};

/// A change that every member supports.
pub(crate) fn change(to: &Membership) -> Change {
    let understands = Capabilities::THIS_BUILD;
    Change { to: to.clone(), understands: (1..=9).map(|m| (MemberId(m), understands)).collect() }
}
