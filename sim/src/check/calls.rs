//! Strict serializability of all calls, across keys, topics and streams.
//!
//! The committed log is the candidate order, so no search is needed. An acknowledged command is the
//! entry that its acknowledgement names, and has the model's response. That entry follows everything
//! that was committed or acknowledged before the call began, and a barrier covers all of that.

use super::{RESULTS, Verdict, Violation, linearizable};
use bytes::Bytes;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Index, LogId, Ticket};
use std::collections::BTreeMap;
use std::marker::PhantomData;

/// The committed entries, against which calls are checked.
#[doc(hidden)]
pub trait CommittedLog {
    /// The property that a stale barrier violates.
    const STALE_BARRIER: &str;
    /// The index of the last entry.
    fn last(&self) -> Index;
    /// Checks a command's response. Returns `None` unless the command is committed at `at`.
    fn check(&self, at: LogId, command: &Bytes, response: &Bytes) -> Option<Result<(), String>>;
}

/// The calls to the metadata store.
#[cfg(feature = "metastore")]
pub type Calls = CallOrder<super::model::Model>;

#[derive(Debug)]
struct PendingCall {
    /// The command, or `None` for a barrier.
    command: Option<Bytes>,
    /// The last entry that had taken effect when the call began.
    floor: Index,
}

#[derive(Debug)]
struct Acknowledged {
    who: String,
    at: LogId,
    command: Bytes,
    response: Bytes,
}

/// The proposals and barriers of a run.
#[derive(Debug, Default)]
pub struct CallOrder<L> {
    log: PhantomData<L>,
    open: BTreeMap<Ticket, PendingCall>,
    /// The highest index in any acknowledgement.
    acknowledged: Index,
    /// Acknowledgements that the committed log does not reach yet.
    ahead: Vec<Acknowledged>,
}

impl<L: CommittedLog> CallOrder<L> {
    /// The command of an open proposal.
    pub(crate) fn command(&self, ticket: Ticket) -> Option<&Bytes> {
        self.open.get(&ticket)?.command.as_ref()
    }

    /// A call reaches a node.
    pub fn on_call(&mut self, ticket: Ticket, call: &Call, log: &L) {
        let command = match call {
            Call::Propose { command } | Call::ProposeUnique { command } => Some(command.clone()),
            Call::Barrier => None,
            Call::Transfer { .. } | Call::Confirm { .. } => return,
        };
        self.open.insert(ticket, PendingCall { command, floor: self.acknowledged.max(log.last()) });
    }

    /// A node responds to a call.
    ///
    /// # Errors
    /// The outcome contradicts real time, the committed log or the model.
    pub fn on_outcome(&mut self, who: &str, ticket: Ticket, outcome: &Outcome, log: &L) -> Verdict {
        let Some(PendingCall { command, floor }) = self.open.remove(&ticket) else { return Ok(()) };
        let too_early = |property, what: String| {
            let why = format!("{who} {what}, but {floor} had taken effect before the call began");
            Err(Violation::new(property, why))
        };
        match (outcome, command) {
            (Outcome::Ready { applied, .. }, None) if *applied < floor => {
                too_early(L::STALE_BARRIER, format!("completes a barrier at {applied}"))
            }
            (Outcome::Committed { at, .. }, Some(_)) if at.index <= floor => {
                too_early(linearizable::PROPERTY, format!("acknowledges a command at {at}"))
            }
            (Outcome::Committed { at, result }, Some(command)) => {
                self.acknowledged = self.acknowledged.max(at.index);
                let (who, response) = (who.to_owned(), result.clone());
                self.ahead.push(Acknowledged { who, at: *at, command, response });
                let reached = self.ahead.extract_if(.., |it| it.at.index <= log.last());
                reached.into_iter().try_for_each(|it| it.check(log))
            }
            _ => Ok(()),
        }
    }

    /// Checks the remaining acknowledgements at the end of a run.
    ///
    /// # Errors
    /// One of them is not in the committed log.
    pub fn finish(&self, log: &L) -> Verdict {
        self.ahead.iter().try_for_each(|it| it.check(log))
    }
}

#[cfg(feature = "metastore")]
impl CommittedLog for super::model::Model {
    const STALE_BARRIER: &str = super::READS;

    fn last(&self) -> Index {
        self.applied()
    }

    fn check(&self, at: LogId, command: &Bytes, response: &Bytes) -> Option<Result<(), String>> {
        let (entry, expected) = self.entry_at(at.index)?;
        (entry.id == at && entry.body == holdfast_consensus::Body::Command(command.clone()))
            .then(|| expected.check_response(entry, response).map_err(|why| why.to_string()))
    }
}

impl Acknowledged {
    fn check(&self, log: &impl CommittedLog) -> Verdict {
        let Self { who, at, command, response } = self;
        log.check(*at, command, response)
            .unwrap_or_else(|| Err("the acknowledged command is not committed there".to_owned()))
            .map_err(|why| Violation::new(RESULTS, format!("{who} at {at}: {why}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::{model::Model, reads, results};
    use holdfast_consensus::{Body, Entry};
    use holdfast_fsm::{Answer, Command};

    fn put(key: &'static str) -> Bytes {
        Command::KvPut { key: key.into(), value: "v".into() }.encode(None).expect("encodes")
    }

    /// Commits `a`, begins the call, commits `b`, and reports the outcome.
    fn check_outcome(call: &Call, outcome: &Outcome) -> Result<(), &'static str> {
        let (mut calls, mut model) = (Calls::default(), Model::default());
        model.apply(&Entry { id: LogId::new(1, 1), time: 0, body: Body::Command(put("a")) });
        calls.on_call(Ticket(1), call, &model);
        model.apply(&Entry { id: LogId::new(1, 2), time: 0, body: Body::Command(put("b")) });
        let verdict = calls.on_outcome("n1", Ticket(1), outcome, &model);
        verdict.and_then(|()| calls.finish(&model)).map_err(|violation| violation.property)
    }

    #[test]
    fn acknowledgement_names_its_own_later_entry() {
        let acked = |key, index, answer: Answer| {
            let outcome = Outcome::Committed { at: LogId::new(1, index), result: answer.encode() };
            check_outcome(&Call::Propose { command: put(key) }, &outcome)
        };
        assert_eq!(acked("b", 2, Answer::KvStored), Ok(()));
        assert_eq!(acked("a", 1, Answer::KvStored), Err(linearizable::PROPERTY));
        assert_eq!(acked("c", 2, Answer::KvStored), Err(results::PROPERTY), "another command");
        assert_eq!(acked("b", 2, Answer::NotFound), Err(results::PROPERTY), "another response");
        assert_eq!(acked("b", 3, Answer::KvStored), Err(results::PROPERTY), "never committed");
    }

    #[test]
    fn barrier_covers_earlier_commits() {
        let ready =
            |at| check_outcome(&Call::Barrier, &Outcome::Ready { applied: Index(at), age: 0 });
        assert_eq!((ready(0), ready(1)), (Err(reads::PROPERTY), Ok(())));
    }
}
