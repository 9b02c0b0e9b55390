//! Leader confirmation: the question, the reply, and the checks that follow it.

use super::local::{believed, judge, trusted};
use super::permit::same_generation;
use super::standing::{AppliedCaughtUp, RuntimeStatus};
use super::{Claim, Keep, Proof, Verdict};
use crate::metadata::{Evidence, Metadata, Trust};
use bytes::Bytes;
use holdfast_consensus::codec;
use holdfast_consensus::message::{CONFIRM_QUESTION_MAX, Confirmation, Outcome};
use holdfast_consensus::{ClusterId, Index, MemberId, Term};
use serde::{Deserialize, Serialize};

/// A question to the leader. Frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// The sender's state epoch.
    pub epoch: u64,
    /// The sender.
    pub asker: MemberId,
    /// Distinguishes the question from all others of this sender.
    pub nonce: u64,
    /// What is asked about.
    pub claim: Claim,
}

/// A reply, containing the full question and the verdict. The encoding is frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The question.
    pub to: Question,
    /// The verdict.
    pub verdict: Verdict,
}

impl Question {
    /// Its bytes.
    ///
    /// # Errors
    /// [`Keep::BadStamp`] if it is longer than a question may be.
    pub fn encode(&self) -> Result<Bytes, Keep> {
        let bytes = codec::encode("question", self).map_err(|e| Keep::BadStamp(e.to_string()))?;
        if bytes.len() > CONFIRM_QUESTION_MAX {
            return Err(Keep::BadStamp(format!("{} bytes to ask about it", bytes.len())));
        }
        Ok(bytes.into())
    }

    /// Extracts the verdict from a leader's confirmation, if it answers exactly this question.
    ///
    /// # Errors
    /// [`Keep::StrangeReply`]. A late reply to an earlier question is rejected, because it may be
    /// stale.
    pub fn verdict(&self, confirmation: &Confirmation) -> Result<Verdict, Keep> {
        let reply = Reply::decode(&confirmation.answer)?;
        if reply.to == *self { Ok(reply.verdict) } else { Err(Keep::StrangeReply) }
    }
}

impl Reply {
    /// Reads a reply.
    ///
    /// # Errors
    /// [`Keep::StrangeReply`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Keep> {
        codec::decode("reply", bytes).map_err(|_| Keep::StrangeReply)
    }
}

/// Answers a question on a leader whose leadership the driver has confirmed. Returns `None`
/// ("unknown") if the question is from another cluster or malformed, or if the state is unreadable.
/// A state that is untrusted or has no proof answers [`Verdict::Unknown`].
#[must_use]
pub fn answer(view: &dyn Metadata, question: &[u8]) -> Option<(Index, Bytes)> {
    if question.len() > CONFIRM_QUESTION_MAX {
        return None;
    }
    let question: Question = codec::decode("question", question).ok()?;
    let evidence = view.evidence(&question.claim).ok()?;
    if question.cluster != evidence.cluster {
        return None;
    }
    let believable = evidence.trust == Trust::Walked && question.epoch == evidence.state_epoch;
    let verdict = match judge(&question.claim, &evidence) {
        Ok(verdict) if believable => verdict,
        _ => Verdict::Unknown,
    };
    let reply = codec::encode("reply", &Reply { to: question, verdict }).ok()?;
    Some((evidence.applied, reply.into()))
}

/// The leader's response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Told {
    leader: MemberId,
    term: Term,
    /// Index of the answer.
    pub(super) index: Index,
    verdict: Verdict,
}

impl Told {
    pub(super) fn proof(&self) -> Proof {
        Proof::Confirmed {
            verdict: self.verdict.clone(),
            leader: self.leader,
            term: self.term,
            index: self.index,
        }
    }
}

/// An inquiry in progress. It accepts one outcome.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "its question must be asked, and its outcome concluded"]
pub struct Inquiry {
    question: Question,
    /// Generation of the store when it began.
    generation: u64,
}

impl Inquiry {
    pub(super) fn begin(
        claim: Claim,
        view: &dyn Metadata,
        standing: &RuntimeStatus,
        nonce: u64,
    ) -> Result<Self, Keep> {
        let held = view.state_id()?;
        let question = Question {
            cluster: held.cluster,
            epoch: held.state_epoch,
            asker: standing.member,
            nonce,
            claim,
        };
        Ok(Self { question, generation: held.generation })
    }

    /// What to ask.
    #[must_use]
    pub const fn question(&self) -> &Question {
        &self.question
    }

    /// What is claimed.
    #[must_use]
    pub const fn claim(&self) -> &Claim {
        &self.question.claim
    }

    pub(super) fn into_claim(self) -> Claim {
        self.question.claim
    }

    pub(super) const fn state(&self) -> (ClusterId, u64) {
        (self.question.cluster, self.question.epoch)
    }

    pub(super) const fn generation(&self) -> u64 {
        self.generation
    }

    /// The leader's word, if it grants the claim. Everything but a definite answer to this very
    /// question is unknown.
    pub(super) fn told(&self, outcome: &Outcome) -> Result<Told, Keep> {
        let confirmation = answered(outcome)?;
        let verdict = self.question.verdict(confirmation)?;
        grants(self.claim(), &verdict)?;
        let Confirmation { leader, term, index, .. } = confirmation;
        Ok(Told { leader: *leader, term: *term, index: *index, verdict })
    }

    /// Looks at the own state again, behind the leader's answer: it must agree.
    pub(super) fn look_again(
        &self,
        told: &Told,
        view: &dyn Metadata,
        standing: &RuntimeStatus,
    ) -> Result<AppliedCaughtUp, Keep> {
        let evidence = believed(self.claim(), view, standing)?;
        same_generation(self.generation, evidence.generation)?;
        behind_the_answer(told, evidence.applied)?;
        let caught_up = AppliedCaughtUp::check(standing, evidence.applied)?;
        same_leader(told, &caught_up)?;
        agrees(self.claim(), &told.verdict, &evidence)?;
        Ok(caught_up)
    }
}

fn answered(outcome: &Outcome) -> Result<&Confirmation, Keep> {
    match outcome {
        Outcome::Confirmed(confirmation) => Ok(confirmation),
        Outcome::NotCommitted(refusal) | Outcome::Unknown(refusal) => {
            Err(Keep::NoAnswer(format!("{refusal:?}")))
        }
        Outcome::Committed { .. } | Outcome::Ready { .. } => Err(Keep::StrangeReply),
    }
}

fn grants(claim: &Claim, verdict: &Verdict) -> Result<(), Keep> {
    if claim.is_granted_by(verdict) {
        return Ok(());
    }
    Err(match *verdict {
        Verdict::Unknown | Verdict::Gone { .. } => Keep::LeaderUnknown,
        Verdict::Live { incarnation } | Verdict::Moved { incarnation, .. } => {
            Keep::LeaderLive { incarnation }
        }
    })
}

/// The own state must have reached what the leader read.
fn behind_the_answer(told: &Told, applied: Index) -> Result<(), Keep> {
    if applied >= told.index {
        return Ok(());
    }
    Err(Keep::BehindAnswer { applied, index: told.index })
}

/// A leader that was deposed meanwhile may have said what its successor has changed.
fn same_leader(told: &Told, caught_up: &AppliedCaughtUp) -> Result<(), Keep> {
    if (told.leader, told.term) == (caught_up.leader(), caught_up.term()) {
        return Ok(());
    }
    Err(Keep::LeaderChanged)
}

/// Checks that the local state gives the same verdict as the leader. If not, one of them is wrong.
///
/// # Errors
/// [`Keep`], also if the local state has no proof or is not trusted.
pub fn agrees(claim: &Claim, told: &Verdict, evidence: &Evidence) -> Result<(), Keep> {
    trusted(evidence)?;
    if judge(claim, evidence)? == *told { Ok(()) } else { Err(Keep::Disagreement) }
}
