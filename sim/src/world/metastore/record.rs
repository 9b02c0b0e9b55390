//! Records client operations as a register history. Only keys are recorded, because topics are not
//! registers.

use super::clients::{Operation, ReadResult};
use crate::history::{Action, History, NOTHING};
use crate::world::World;
use bytes::Bytes;
use holdfast_fsm::{Answer, Command, Current};

/// Returns a client's process number in the history.
pub(super) fn process_of(client: usize) -> u32 {
    u32::try_from(client).unwrap_or(u32::MAX)
}

impl World {
    /// Returns the history that the clients have observed so far.
    pub(crate) fn client_history(&self) -> History {
        self.subject.checks.recorder.history()
    }

    /// Records an attempt. A write starts at its first attempt, because all attempts share one
    /// session and sequence number. A read starts again with each attempt.
    pub(super) fn record_attempt(&mut self, client: usize) {
        let Some(work) = self.clients.operation(client) else { return };
        let Some(key) = work.key.clone() else { return };
        if std::mem::replace(&mut work.recorded, true) && work.write.is_some() {
            return;
        }
        let write = work.write.clone();
        let recorder = &mut self.subject.checks.recorder;
        let action = match write {
            None => Action::Read(NOTHING),
            Some(Command::KvPut { value, .. }) => Action::Write(recorder.value(Some(&value))),
            Some(Command::KvDelete { .. }) => Action::Write(NOTHING),
            Some(Command::KvCas { expected, value, .. }) => Action::Cas {
                expected: recorder.value(expected.as_deref()),
                value: recorder.value(Some(&value)),
            },
            Some(_) => return,
        };
        recorder.begin(process_of(client), &key, action);
    }

    /// Records the result of a read after a barrier.
    pub(super) fn record_read(&mut self, client: usize, seen: ReadResult) {
        let recorder = &mut self.subject.checks.recorder;
        match seen {
            ReadResult::Rejected => recorder.fail(process_of(client)),
            ReadResult::Value(value) => {
                let value = recorder.value(value.as_deref());
                recorder.ok(process_of(client), Some(Action::Read(value)));
            }
        }
    }

    /// Records the response to a write. A failed compare-and-set and a deletion of a missing key
    /// count as reads.
    pub(super) fn record_response(
        &mut self,
        client: usize,
        work: &Operation,
        answer: Option<&Answer>,
    ) {
        if !work.recorded {
            return;
        }
        let recorder = &mut self.subject.checks.recorder;
        let process = process_of(client);
        let mut saw = |value: Option<&Bytes>| {
            Some(Action::Read(recorder.value(value.map(|bytes| bytes.as_ref()))))
        };
        let action = match answer {
            Some(Answer::KvStored | Answer::KvDeleted) => None,
            Some(Answer::NotFound | Answer::CasMissed { current: Current::Absent }) => saw(None),
            Some(Answer::CasMissed { current: Current::Value(value) }) => saw(Some(value)),
            // The write had no effect, and the response does not include the current value.
            _ => return recorder.fail(process),
        };
        recorder.ok(process, action);
    }
}
