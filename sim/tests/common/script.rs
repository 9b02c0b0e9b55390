//! Writes to a scripted cluster.

use holdfast_consensus::message::Outcome;
use holdfast_fsm::Command;
use holdfast_sim::world::script::Script;
use std::assert_matches;

pub(crate) const NAMES: [&str; 3] = ["anna", "bert", "cleo"];

pub(crate) fn put(key: &str, value: &str) -> Command {
    Command::KvPut { key: key.to_owned().into(), value: value.to_owned().into() }
}

pub(crate) fn write(script: &mut Script, node: usize, key: &str, value: &str) {
    let outcome = script.propose(node, &put(key, value)).expect("every property holds");
    assert_matches!(outcome, Some(Outcome::Committed { .. }), "{key}: {outcome:?}");
}
