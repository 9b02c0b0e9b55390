//! Scripted clusters whose logs a test corrupts.

use holdfast_consensus::message::Outcome;
use holdfast_fsm::Command;
use holdfast_log::inspect;
use holdfast_sim::world::script::Script;
use std::assert_matches;

pub(crate) const SECOND: u64 = 1_000_000;

pub(crate) fn put(n: u64) -> Command {
    let key = format!("k{n}").into_bytes().into();
    Command::KvPut { key, value: format!("value {n}").into_bytes().into() }
}

pub(crate) fn write(script: &mut Script, node: usize, n: u64) {
    let outcome = script.propose(node, &put(n)).expect("every property holds");
    assert_matches!(outcome, Some(Outcome::Committed { .. }), "{n}: {outcome:?}");
}

/// Flips a bit in the body of each of these entries on a node that is down.
pub(crate) fn corrupt_entries(script: &mut Script, node: usize, indexes: &[u64]) {
    assert!(!script.is_running(node));
    let records = inspect::records(&script.disk(node)).expect("a log").map(Result::unwrap);
    let found: Vec<_> = records
        .filter(|r| r.kind == "entry" && indexes.contains(&r.index.0))
        .map(|r| (r.file, r.offset + r.len - 9))
        .collect();
    assert!(found.len() >= indexes.len(), "{found:?}");
    for (file, offset) in found {
        script.flip(node, &file, offset, 3).expect("there");
    }
}
