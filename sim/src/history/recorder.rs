//! Records the clients' operations as a register history. A write spans from its first attempt to
//! its last response, because retries share a session and sequence number. Only reads that follow a
//! barrier are recorded.

use super::{Action, End, History, NOTHING, Operation, Value};
use std::collections::BTreeMap;

/// The history so far.
#[derive(Clone, Debug)]
pub struct Recorder {
    history: History,
    open: BTreeMap<u32, Operation>,
    position: usize,
}

impl Default for Recorder {
    fn default() -> Self {
        Self { history: History::new(), open: BTreeMap::new(), position: 0 }
    }
}

impl Recorder {
    /// Returns the id of a value, where `None` is the empty register. Trailing dots are padding,
    /// and only their number matters.
    pub fn value(&mut self, value: Option<&[u8]>) -> Value {
        let Some(bytes) = value else { return NOTHING };
        let text = String::from_utf8_lossy(bytes);
        let short = text.trim_end_matches('.');
        Value(self.history.values.of(&format!("{short}~{}", bytes.len())))
    }

    /// Records an invocation. An earlier pending operation of the process stays pending forever. A
    /// read's result is recorded at its completion.
    pub fn begin(&mut self, process: u32, key: &[u8], action: Action) {
        self.abandon(process);
        let key = self.history.keys.of(&String::from_utf8_lossy(key));
        let name = self.history.processes.of(&process.to_string());
        let begun = self.tick();
        self.open.insert(process, Operation { process: name, key, action, begun, end: End::Open });
    }

    /// Records that a process's operation took effect. `action` can replace the invoked action: a
    /// failed compare-and-set, for example, is a read.
    pub fn ok(&mut self, process: u32, action: Option<Action>) {
        let at = self.tick();
        if let Some(mut operation) = self.open.remove(&process) {
            operation.action = action.unwrap_or(operation.action);
            operation.end = End::Ok(at);
            self.history.operations.push(operation);
        }
    }

    /// Records that a process's operation had no effect.
    pub fn fail(&mut self, process: u32) {
        let at = self.tick();
        if let Some(mut operation) = self.open.remove(&process) {
            operation.end = End::Fail(at);
            self.push(operation);
        }
    }

    /// Records that the outcome of a process's operation will never be known.
    pub fn abandon(&mut self, process: u32) {
        if let Some(operation) = self.open.remove(&process) {
            self.push(operation);
        }
    }

    fn push(&mut self, operation: Operation) {
        // A read without a result does not constrain the history.
        if operation.action.produces().is_some() {
            self.history.operations.push(operation);
        }
    }

    fn tick(&mut self) -> usize {
        self.position += 1;
        self.position
    }

    /// Returns the history so far. Pending operations have an unknown outcome.
    #[must_use]
    pub fn history(&self) -> History {
        let mut so_far = self.clone();
        for process in self.open.keys() {
            so_far.abandon(*process);
        }
        so_far.history.operations.sort_by_key(|operation| operation.begun);
        so_far.history
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::search::{Outcome, check};
    use std::assert_matches;

    #[test]
    fn operations_are_recorded_with_their_outcomes() {
        let mut recorder = Recorder::default();
        let a = recorder.value(Some(b"a..."));
        assert_eq!(recorder.value(Some(b"a...")), a);
        assert_ne!(recorder.value(Some(b"a..")), a);
        recorder.begin(1, b"k", Action::Write(a));
        recorder.begin(2, b"k", Action::Cas { expected: NOTHING, value: Value(9) });
        recorder.ok(2, Some(Action::Read(a)));
        recorder.begin(2, b"k", Action::Read(NOTHING));
        recorder.fail(2);
        let history = recorder.history();
        let ends: Vec<End> = history.operations.iter().map(|o| o.end).collect();
        assert_eq!(ends, [End::Open, End::Ok(3)], "the failed read is left out");
        assert_eq!(check(&history, 1000, &mut |_| {}), Outcome::Linearizable);
        recorder.fail(1);
        let inconsistent = recorder.history();
        assert_matches!(check(&inconsistent, 1000, &mut |_| {}), Outcome::Fails(_));
    }
}
