//! Checks that calls are linearizable, and that a command commits at most once for each call that
//! was not rejected. [`Oracle`](super::oracle::Oracle) checks the replies.

use crate::check::calls::{CallOrder, CommittedLog};
use crate::check::{RESULTS, Verdict, Violation, linearizable};
use bytes::Bytes;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Body, Entry, Index, LogId, Ticket};
use std::collections::BTreeMap;

#[derive(Default)]
struct Committed {
    commands: BTreeMap<LogId, Bytes>,
    last: Index,
}

impl CommittedLog for Committed {
    const STALE_BARRIER: &str = linearizable::PROPERTY;

    fn last(&self) -> Index {
        self.last
    }

    fn check(&self, at: LogId, command: &Bytes, _: &Bytes) -> Option<Result<(), String>> {
        (self.commands.get(&at) == Some(command)).then_some(Ok(()))
    }
}

/// The calls of a run, and the commands that it has committed.
#[derive(Default)]
pub(super) struct CommandLog {
    calls: CallOrder<Committed>,
    committed: Committed,
    /// How often each command may still commit. Commands without a request id can be equal.
    credit: BTreeMap<Bytes, u64>,
}

impl CommandLog {
    pub(super) fn on_call(&mut self, ticket: Ticket, call: &Call) {
        self.calls.on_call(ticket, call, &self.committed);
        if let Some(command) = self.calls.command(ticket) {
            *self.credit.entry(command.clone()).or_default() += 1;
        }
    }

    /// True if this open call is a proposal.
    pub(super) fn is_command(&self, ticket: Ticket) -> bool {
        self.calls.command(ticket).is_some()
    }

    pub(super) fn on_commit(&mut self, entry: &Entry) -> Verdict {
        self.committed.last = entry.id.index;
        if let Body::Command(command) = &entry.body {
            self.committed.commands.insert(entry.id, command.clone());
            if !self.spend(command) {
                let what = format!("the command at {} was rejected or already committed", entry.id);
                return Err(Violation::new(RESULTS, what));
            }
        }
        Ok(())
    }

    pub(super) fn on_outcome(&mut self, who: &str, ticket: Ticket, outcome: &Outcome) -> Verdict {
        match (outcome, self.calls.command(ticket).cloned()) {
            (Outcome::NotCommitted(why), Some(command)) if !self.spend(&command) => {
                Err(Violation::new(RESULTS, format!("{who} rejects a committed command: {why}")))
            }
            _ => self.calls.on_outcome(who, ticket, outcome, &self.committed),
        }
    }

    /// At the end of a run, the log has every acknowledged command.
    pub(super) fn finish(&self) -> Verdict {
        self.calls.finish(&self.committed)
    }

    /// Uses up one call of this command. Returns false if none is left.
    fn spend(&mut self, command: &Bytes) -> bool {
        let credit = self.credit.get_mut(command).filter(|credit| **credit > 0);
        credit.map(|credit| *credit -= 1).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::fault::Refusal;

    fn entry(index: u64, command: &'static str) -> Entry {
        Entry { id: LogId::new(1, index), time: 0, body: Body::Command(command.into()) }
    }

    fn propose(command: &'static str) -> Call {
        Call::Propose { command: command.into() }
    }

    /// Commits `a`, begins the calls `b` and `call`, commits `b`, and reports the outcome.
    fn judged(ticket: u64, call: &Call, outcome: &Outcome) -> Result<(), &'static str> {
        let mut log = CommandLog::default();
        log.on_call(Ticket(1), &propose("a"));
        log.on_commit(&entry(1, "a")).expect("it was proposed");
        log.on_call(Ticket(2), &propose("b"));
        log.on_call(Ticket(3), call);
        log.on_commit(&entry(2, "b")).expect("it was proposed");
        let verdict = log.on_outcome("n1", Ticket(ticket), outcome);
        verdict.and_then(|()| log.finish()).map_err(|violation| violation.property)
    }

    #[test]
    fn outcomes_must_agree_with_the_log_and_with_real_time() {
        let at = |index| Outcome::Committed { at: LogId::new(1, index), result: Bytes::new() };
        let ready = |index| Outcome::Ready { applied: Index(index), age: 0 };
        let rejected = Outcome::NotCommitted(Refusal::Stopping);
        assert_eq!(judged(2, &Call::Barrier, &at(2)), Ok(()));
        assert_eq!(judged(3, &propose("a"), &at(1)), Err(linearizable::PROPERTY));
        assert_eq!(judged(3, &propose("c"), &at(2)), Err(RESULTS), "another command is there");
        assert_eq!(judged(3, &propose("c"), &at(3)), Err(RESULTS), "it never commits");
        assert_eq!(judged(3, &Call::Barrier, &ready(1)), Ok(()));
        assert_eq!(judged(3, &Call::Barrier, &ready(0)), Err(linearizable::PROPERTY));
        assert_eq!(judged(2, &Call::Barrier, &rejected), Err(RESULTS));
        assert_eq!(judged(3, &propose("b"), &rejected), Ok(()), "an equal command committed");
    }

    #[test]
    fn a_command_commits_once_for_each_call() {
        let mut log = CommandLog::default();
        log.on_call(Ticket(1), &propose("a"));
        assert_eq!(log.on_commit(&entry(1, "a")), Ok(()));
        assert!(log.on_commit(&entry(2, "a")).is_err());
    }
}
