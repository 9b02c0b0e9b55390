//! Asks several members one question about the application. Any member may ask any other.
//!
//! Invariant: a member that does not answer delays no other member's answer.

use super::send;
use super::wire::Payload;
use crate::clock;
use crate::host_core::HostCore;
use crate::question::{Answer, Question};
use holdfast_consensus::MemberId;
use holdfast_env as env;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// How often a survey checks its members' connections, and the least pause before it asks again.
const POLL: Duration = Duration::from_millis(10);
/// A question is repeated after one of this many parts of the survey's age, so that long work gets few questions.
const AGE_PARTS: u32 = 8;

/// One question, and the members that have yet to answer it. A member that says [`Answer::Later`] is asked again.
pub(crate) struct Survey<'a> {
    host: &'a HostCore,
    id: u64,
    question: Question,
    inbox: mpsc::UnboundedReceiver<(MemberId, Answer)>,
    started: Instant,
    /// When each of them is asked next.
    awaited: BTreeMap<MemberId, Instant>,
    answers: BTreeMap<MemberId, Answer>,
    /// The time that a majority has needed.
    majority_took: Option<Duration>,
}

impl<'a> Survey<'a> {
    /// The members may include this one.
    pub(crate) fn new(
        host: &'a HostCore,
        members: impl IntoIterator<Item = MemberId>,
        question: Question,
    ) -> Self {
        let id = host.nonce();
        let started = clock::instant();
        Self {
            host,
            id,
            question,
            inbox: host.questions.register(id),
            started,
            awaited: members.into_iter().map(|member| (member, started)).collect(),
            answers: BTreeMap::new(),
            majority_took: None,
        }
    }

    pub(crate) const fn answers(&self) -> &BTreeMap<MemberId, Answer> {
        &self.answers
    }

    /// The members that are connected, and have not answered.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = MemberId> {
        self.awaited.keys().copied().filter(|member| self.host.can_ask(*member))
    }

    /// True for a member that was to be asked, and has not answered.
    pub(crate) fn is_missing(&self, member: MemberId) -> bool {
        self.awaited.contains_key(&member)
    }

    pub(crate) fn age(&self) -> Duration {
        clock::since(self.started)
    }

    /// Waits for an answer, but only for a short time. Returns false if no member is [awaited](Self::awaited).
    pub(crate) async fn advance(&mut self) -> bool {
        let awaited = Vec::from_iter(self.awaited());
        for member in &awaited {
            if clock::until(self.awaited[member]).is_zero() {
                self.ask(*member);
            }
        }
        if awaited.is_empty() {
            return false;
        }
        let has_new_answer = awaited.iter().any(|member| !self.is_missing(*member));
        if !has_new_answer
            && let Ok(Some((member, answer))) = env::timeout(POLL, self.inbox.recv()).await
        {
            self.receive(member, answer);
        }
        true
    }

    /// Like [`Self::advance`], but also returns false once the members outside a majority have had their time. That is
    /// as much as the majority has needed, and an election timeout.
    pub(crate) async fn advance_with_majority(&mut self) -> bool {
        if self.majority_took.is_none() && self.has_majority() {
            self.majority_took = Some(self.age());
        }
        let is_over = |took| self.age() >= 2 * took + self.host.settings.election_timeout();
        !self.majority_took.is_some_and(is_over) && self.advance().await
    }

    /// True if the members that are not [missing](Self::is_missing) are a majority.
    pub(crate) fn has_majority(&self) -> bool {
        self.host.is_majority(|member| !self.is_missing(member))
    }

    fn ask(&mut self, member: MemberId) {
        let question = self.question.clone();
        if Some(member) == self.host.member() {
            let answer = self.host.registry().and_then(|registry| registry.answer(question));
            return self.receive(member, answer.unwrap_or(Answer::Later));
        }
        // The question or its answer may be lost with a connection.
        let pause = match send(self.host, member, &Payload::Question(self.id, question)) {
            Ok(()) => self.host.settings.election_timeout().max(self.age()),
            Err(_) => POLL,
        };
        self.awaited.insert(member, clock::instant() + pause);
    }

    fn receive(&mut self, member: MemberId, answer: Answer) {
        if answer == Answer::Later {
            let next = clock::instant() + POLL.max(self.age() / AGE_PARTS);
            self.awaited.entry(member).and_modify(|at| *at = next);
        } else if self.awaited.remove(&member).is_some() {
            self.answers.insert(member, answer);
        }
    }
}

impl Drop for Survey<'_> {
    fn drop(&mut self) {
        self.host.questions.unregister(self.id);
    }
}

pub(super) async fn answer(host: Arc<HostCore>, from: MemberId, id: u64, question: Question) {
    let answer = host.read_registry(move |registry| Ok(registry.answer(question))).await;
    let sent = answer.and_then(|answer| {
        send(&host, from, &Payload::Answer(id, answer.ok_or("this host has no application")?))
    });
    if let Err(why) = sent {
        tracing::debug!("cannot answer a question: {why}");
    }
}
