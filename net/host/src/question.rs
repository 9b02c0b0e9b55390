//! What the members of an embedded cluster ask each other about their builds.

use bytes::Bytes;
use holdfast_consensus::{Index, MemberId};
use holdfast_durable::internal::Trial;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;

/// A question about an application, for a member that [can be asked](holdfast_durable::internal::can_be_asked).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// Would its build apply this entry without a loss?
    Reads(Bytes),
    /// What was the result of its trial at this index?
    Trial(Index),
}

/// The answer to a [`Question`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// It would, or why not.
    Reads(Result<(), String>),
    /// The result, if it has run that trial.
    Trial(Option<Trial>),
    /// It has not applied that entry yet.
    Later,
}

type Waiting = BTreeMap<(MemberId, u64), oneshot::Sender<Answer>>;

/// The questions of this host that wait for their answers.
#[derive(Default)]
pub(crate) struct Questions {
    waiting: Mutex<Waiting>,
    turns: AtomicUsize,
}

impl Questions {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A number that grows with each call.
    pub(crate) fn next_turn(&self) -> usize {
        self.turns.fetch_add(1, Ordering::Relaxed)
    }

    /// Starts to wait for the answer to a question.
    pub(crate) fn register(&self, member: MemberId, id: u64) -> oneshot::Receiver<Answer> {
        let (caller, answer) = oneshot::channel();
        let mut waiting = self.waiting();
        // The callers of unanswered questions have dropped their receivers.
        waiting.retain(|_, caller| !caller.is_closed());
        waiting.insert((member, id), caller);
        answer
    }

    pub(crate) fn deliver(&self, from: MemberId, id: u64, answer: Answer) {
        if self.waiting().remove(&(from, id)).is_none_or(|caller| caller.send(answer).is_err()) {
            tracing::debug!("the caller of a question has left");
        }
    }
}
