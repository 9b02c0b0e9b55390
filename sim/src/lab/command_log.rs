//! Checks that calls are linearizable.
//!
//! The committed log is the candidate order, so no search is needed. An acknowledged command is the
//! entry that its acknowledgement names, and that entry follows everything that had taken effect
//! when the call began. [`Oracle`](super::oracle::Oracle) checks the replies.

use crate::check::{RESULTS, Verdict, Violation, linearizable};
use bytes::Bytes;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Body, Entry, Index, LogId, Ticket};
use std::collections::BTreeMap;

/// The calls of a run, and the commands that it has committed.
#[derive(Default)]
pub(super) struct CommandLog {
    /// Each open call's command, or `None` for a barrier, and the index that had taken effect.
    open: BTreeMap<Ticket, (Option<Bytes>, Index)>,
    /// How often each command may still commit. Commands without a request id can be equal.
    credit: BTreeMap<Bytes, u64>,
    committed: BTreeMap<LogId, Bytes>,
    /// Acknowledgements of entries that no replica has reported as committed yet.
    ahead: Vec<(LogId, Bytes)>,
    last: Index,
    acknowledged: Index,
}

impl CommandLog {
    pub(super) fn on_call(&mut self, ticket: Ticket, call: &Call) {
        let command = match call {
            Call::Propose { command } | Call::ProposeUnique { command } => Some(command.clone()),
            Call::Barrier => None,
            Call::Transfer { .. } | Call::Confirm { .. } => return,
        };
        if let Some(command) = &command {
            *self.credit.entry(command.clone()).or_default() += 1;
        }
        self.open.insert(ticket, (command, self.last.max(self.acknowledged)));
    }

    /// True if this open call is a proposal.
    pub(super) fn is_command(&self, ticket: Ticket) -> bool {
        self.open.get(&ticket).is_some_and(|(command, _)| command.is_some())
    }

    pub(super) fn on_commit(&mut self, entry: &Entry) -> Verdict {
        self.last = entry.id.index;
        if let Body::Command(command) = &entry.body {
            self.committed.insert(entry.id, command.clone());
            if !self.spend(command) {
                let what = format!("the command at {} was rejected or already committed", entry.id);
                return Err(Violation::new(RESULTS, what));
            }
        }
        self.check_acknowledged(self.last)
    }

    pub(super) fn on_outcome(&mut self, who: &str, ticket: Ticket, outcome: &Outcome) -> Verdict {
        let Some((command, floor)) = self.open.remove(&ticket) else { return Ok(()) };
        let stale = |what: String| {
            let why = format!("{who} {what}, but {floor} had taken effect before the call began");
            Err(Violation::new(linearizable::PROPERTY, why))
        };
        match (outcome, command) {
            (Outcome::Ready { applied, .. }, None) if *applied < floor => {
                stale(format!("serves a read at {applied}"))
            }
            (Outcome::Committed { at, .. }, Some(_)) if at.index <= floor => {
                stale(format!("orders a command at {at}"))
            }
            (Outcome::Committed { at, .. }, Some(command)) => {
                self.acknowledged = self.acknowledged.max(at.index);
                self.ahead.push((*at, command));
                self.check_acknowledged(self.last)
            }
            (Outcome::NotCommitted(why), Some(command)) if !self.spend(&command) => {
                Err(Violation::new(RESULTS, format!("{who} rejects a committed command: {why}")))
            }
            _ => Ok(()),
        }
    }

    /// At the end of a run, the log has every acknowledged command.
    pub(super) fn finish(&mut self) -> Verdict {
        self.check_acknowledged(Index(u64::MAX))
    }

    /// Uses up one call of this command. Returns false if none is left.
    fn spend(&mut self, command: &Bytes) -> bool {
        let credit = self.credit.get_mut(command).filter(|credit| **credit > 0);
        credit.map(|credit| *credit -= 1).is_some()
    }

    fn check_acknowledged(&mut self, through: Index) -> Verdict {
        for (at, command) in self.ahead.extract_if(.., |(at, _)| at.index <= through) {
            if self.committed.get(&at) != Some(&command) {
                let what =
                    format!("a command was acknowledged at {at}, but is not committed there");
                return Err(Violation::new(RESULTS, what));
            }
        }
        Ok(())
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
