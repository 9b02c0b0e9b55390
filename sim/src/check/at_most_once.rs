//! A call enters the committed log at most once, however often its replica forwards it. Sessions
//! would hide a second entry from the clients, so this checker counts the entries themselves.

use super::{Verdict, Violation};
use crate::hash::of_bytes;
use holdfast_consensus::job::Call;
use holdfast_consensus::{Body, Entry};
use std::collections::BTreeMap;

const PROPERTY: &str = "at-most-once";

/// By the hash of a command: its calls, less its committed entries.
#[derive(Debug, Default)]
pub(crate) struct AtMostOnce(BTreeMap<u64, u64>);

impl AtMostOnce {
    pub(crate) fn on_call(&mut self, call: &Call) {
        if let Call::Propose { command } | Call::ProposeUnique { command } = call {
            *self.0.entry(of_bytes(command)).or_default() += 1;
        }
    }

    pub(crate) fn on_commit(&mut self, entry: &Entry) -> Verdict {
        let Body::Command(command) = &entry.body else { return Ok(()) };
        // A scenario may start from a log with commands of its own.
        let Some(calls) = self.0.get_mut(&of_bytes(command)) else { return Ok(()) };
        *calls = calls.checked_sub(1).ok_or_else(|| {
            Violation::new(
                PROPERTY,
                format!("{} repeats the command of an earlier entry", entry.id),
            )
        })?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use holdfast_consensus::LogId;

    #[test]
    fn each_call_allows_one_entry() {
        let command = Bytes::from("put");
        let entry = Entry { id: LogId::new(1, 1), time: 0, body: Body::Command(command.clone()) };
        let mut checker = AtMostOnce::default();
        (0..2).for_each(|_| checker.on_call(&Call::Propose { command: command.clone() }));
        assert_eq!([(); 3].map(|()| checker.on_commit(&entry).is_ok()), [true, true, false]);
    }
}
