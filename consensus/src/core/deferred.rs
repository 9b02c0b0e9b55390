//! Replies that wait for the write they depend on. The only way from the core to the network for
//! anything that another member may rely on, so no world can acknowledge before durability.

use crate::message::{Conflict, Message};
use crate::types::{HardState, LogId, MemberId, Seq, Term};

/// A reply that another member may rely on: what it says must be durable before it leaves.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum DeferredReply {
    /// A granted vote in `term`.
    Vote { to: MemberId, term: Term },
    /// "I hold durably what I may report of this": `matched` is what the request matched.
    Ack { to: MemberId, term: Term, round: u64, matched: LogId },
    /// The request of this round did not match. Waits because it also says "I am in `term`".
    Conflict { to: MemberId, term: Term, round: u64, conflict: Conflict },
}

/// Replies by the write they wait for.
///
/// Invariant: bounded, because acknowledgements that wait for one write merge into one.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeferredReplies {
    waiting: Vec<(Seq, DeferredReply)>,
    /// An acknowledgement that a promise to an earlier leader keeps back.
    kept_back: Option<DeferredReply>,
}

impl DeferredReplies {
    pub(crate) fn waiting(&self) -> &[(Seq, DeferredReply)] {
        &self.waiting
    }

    /// Keeps a reply back until `seq` is durable.
    #[inline]
    pub(crate) fn defer(&mut self, seq: Seq, reply: DeferredReply) {
        for (write, waiting) in &mut self.waiting {
            if *write == seq && waiting.merge(&reply) {
                return;
            }
        }
        self.waiting.push((seq, reply));
    }

    /// Keeps back an acknowledgement whose write is durable.
    pub(crate) fn keep_back(&mut self, reply: DeferredReply) {
        if !self.kept_back.as_mut().is_some_and(|kept| kept.merge(&reply)) {
            self.kept_back = Some(reply);
        }
    }

    pub(crate) const fn keeps_back(&self) -> bool {
        self.kept_back.is_some()
    }

    pub(crate) const fn take_kept_back(&mut self) -> Option<DeferredReply> {
        self.kept_back.take()
    }

    /// The log was reopened: what waited for a lost write waits for `seq` instead.
    pub(crate) fn rebind(&mut self, done: Seq, seq: Seq) {
        for (write, _) in &mut self.waiting {
            if *write > done {
                *write = seq;
            }
        }
    }

    /// What was matched beyond this entry is gone from memory: nothing above it is acknowledged.
    pub(crate) fn cap(&mut self, kept: LogId) {
        let waiting = self.waiting.iter_mut().map(|(_, reply)| reply);
        for reply in waiting.chain(&mut self.kept_back) {
            if let DeferredReply::Ack { matched, .. } = reply
                && matched.index > kept.index
            {
                *matched = kept;
            }
        }
    }

    /// Drops replies that are not true any more: a raised term voids them.
    pub(crate) fn retain_current(&mut self, hard: &HardState) {
        self.waiting.retain(|(_, reply)| reply.term() == hard.term);
        self.kept_back.take_if(|reply| reply.term() != hard.term);
    }

    /// Takes the next reply whose write is durable; acknowledgements to one receiver merge.
    #[inline]
    pub(crate) fn release(&mut self, done: Seq) -> Option<DeferredReply> {
        let at = self.waiting.iter().position(|(seq, _)| *seq <= done)?;
        let (_, mut released) = self.waiting.remove(at);
        self.waiting.retain(|(seq, reply)| *seq > done || !released.merge(reply));
        Some(released)
    }
}

impl DeferredReply {
    const fn term(&self) -> Term {
        match self {
            Self::Vote { term, .. } | Self::Ack { term, .. } | Self::Conflict { term, .. } => *term,
        }
    }

    /// Takes over what an acknowledgement to the same leader says beyond this one.
    fn merge(&mut self, other: &Self) -> bool {
        match (self, other) {
            (
                Self::Ack { to, term, round, matched },
                Self::Ack { to: to2, term: term2, round: round2, matched: matched2 },
            ) if to == to2 && term == term2 => {
                // Both were matched by the same leader, so the longer one covers the shorter.
                *round = (*round).max(*round2);
                *matched = (*matched).max(*matched2);
                true
            }
            (mine @ Self::Vote { .. }, other @ Self::Vote { .. }) => mine == other,
            _ => false,
        }
    }
}

/// The reply to a vote request that was granted.
pub(crate) const fn granted(term: Term) -> Message {
    Message::VoteReply { term, pre: false, asked: term, granted: true }
}
