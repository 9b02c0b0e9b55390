//! The messages between replicas. Frame and handshake carry version, cluster id, recovery epoch,
//! group and member ids; the message itself does not repeat them.

use crate::damage::CorruptEntry;
use crate::entries::Entries;
use crate::fault::Refusal;
use crate::types::{Entry, Index, LogId, MemberId, Micros, SnapshotMeta, Term, Ticket, TransferId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A message between two replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// RequestVote, for a vote or a pre-vote (Raft 5.2, dissertation 9.6).
    Vote {
        /// The term of the campaign; in a pre-vote the term that a campaign would have. An early
        /// request has [`EARLY`] instead; see [`campaign_term`].
        term: Term,
        /// True for a pre-vote, which changes nothing at the receiver.
        pre: bool,
        /// Last entry of the candidate's log.
        last: LogId,
        /// True if a leader asked the candidate to campaign: overrides leader stickiness.
        transfer: bool,
    },
    /// Response to [`Message::Vote`].
    VoteReply {
        /// If granted, the term that was asked for; else the voter's own current term.
        term: Term,
        /// As in the request.
        pre: bool,
        /// The term of the request that this answers.
        asked: Term,
        /// True if the vote was granted.
        granted: bool,
    },
    /// The leader tells a voter to campaign immediately (dissertation 3.10).
    TimeoutNow {
        /// The leader's term.
        term: Term,
        /// The leader's last entry. A receiver that lacks it ignores the request.
        last: LogId,
        /// How long the request is valid, in microseconds from receipt. The highest value also says
        /// that the leader is unfit to lead.
        within: Micros,
    },
    /// AppendEntries (Raft 5.3). A request without entries is a heartbeat.
    Append {
        /// The leader's term.
        term: Term,
        /// The leader's heartbeat round in this term. It identifies reads and matches replies to
        /// requests. A [commit notice](Message::is_commit_notice) has round zero.
        round: u64,
        /// The entry before `entries`.
        prev: LogId,
        /// The leader's commit index. It is not capped at the receiver's log, so the receiver can
        /// tell how far it lags.
        commit: Index,
        /// True if the leader has committed an entry of its own term: only then does `commit` cover
        /// all that was ever committed.
        commit_own_term: bool,
        /// Consecutive entries from `prev.index + 1`.
        entries: Entries,
    },
    /// Response to [`Message::Append`].
    AppendReply {
        /// The follower's term.
        term: Term,
        /// The round of the request.
        round: u64,
        /// The durable log id, capped at what the request matched, or the conflict.
        result: Result<LogId, Conflict>,
        /// The lease granted, in microseconds: the follower acknowledges no entry from a later
        /// leader for this long. Zero grants none.
        promise: Micros,
        /// True if the follower has no space for more segments.
        low: bool,
    },
    /// The leader offers a snapshot to a follower whose next entry was compacted. When there is no
    /// leader, any member offers its snapshot to a member that requests repair of entries it has
    /// compacted.
    SnapshotOffer {
        /// The leader's term, or [`LENT`].
        term: Term,
        /// The transfer id. For a snapshot from a non-leader, this is the sender's term.
        transfer: TransferId,
        /// The snapshot's metadata.
        meta: SnapshotMeta,
    },
    /// A piece of the snapshot.
    SnapshotChunk {
        /// The leader's term.
        term: Term,
        /// The transfer id.
        transfer: TransferId,
        /// Offset of `bytes` in the content.
        offset: u64,
        /// The piece.
        bytes: Bytes,
    },
    /// Response to an offer or a chunk.
    SnapshotAck {
        /// The follower's term.
        term: Term,
        /// The transfer id.
        transfer: TransferId,
        /// The next offset wanted (resume point).
        next: u64,
        /// The outcome of the transfer so far.
        state: TransferState,
    },
    /// A call that a replica forwards to the leader.
    Forward {
        /// The sender's ticket, returned in the reply.
        ticket: Ticket,
        /// The term of the intended leader. The call is rejected in any other term, so the sender
        /// can tell when it can no longer enter a log.
        term: Term,
        /// The command.
        command: Bytes,
        /// How long the sender still waits, in microseconds.
        within: Micros,
    },
    /// Response to [`Message::Forward`].
    ForwardReply {
        /// The sender's ticket.
        ticket: Ticket,
        /// The outcome.
        outcome: Outcome,
    },
    /// A replica asks the leader for a read index (dissertation 6.4).
    ///
    /// The request counts as its sender's confirmation of the leader. It may therefore be sent only
    /// to the leader of the sender's current term, and only for reads that have already begun.
    ReadIndex {
        /// The sender's ticket.
        ticket: Ticket,
        /// How long the sender still waits, in microseconds.
        within: Micros,
    },
    /// Response to [`Message::ReadIndex`].
    ReadIndexReply {
        /// The sender's ticket.
        ticket: Ticket,
        /// The index to wait for, or why there is none.
        result: Result<Index, Refusal>,
    },
    /// A query about the replicated state. The leader responds only after confirming its leadership
    /// and catching up, because a new leader may still be replaying its log.
    Confirm {
        /// The sender's ticket, returned in the reply.
        ticket: Ticket,
        /// How long the sender still waits, in microseconds.
        within: Micros,
        /// The question, at most [`CONFIRM_QUESTION_MAX`] bytes; the state machine's own encoding.
        question: Bytes,
    },
    /// Requests copies of entries that are corrupt in the sender's log. Any member returns the
    /// entries it has whose identity is given, regardless of leader and commit index. Entries
    /// without an identity are returned by the leader if they are at or below its commit index.
    /// They are also returned by any member that has a later entry named in the same request (even
    /// by term alone), because both logs are identical up to that entry.
    Repair {
        /// The request id, returned in the reply.
        ask: u64,
        /// The requested entries in ascending order, at most [`REPAIR_WANTS_MAX`].
        wants: Vec<CorruptEntry>,
    },
    /// Response to [`Message::Repair`].
    RepairReply {
        /// The request id.
        ask: u64,
        /// The requested entries in ascending order, at most [`REPAIR_WANTS_MAX`]. Entries that the
        /// sender lacks or that did not fit are omitted.
        entries: Vec<Entry>,
    },
    /// Response to [`Message::Confirm`].
    ConfirmReply {
        /// The sender's ticket.
        ticket: Ticket,
        /// The response. Any rejection means "unknown".
        result: Result<Confirmation, Refusal>,
    },
    /// A leader with snapshots on demand tells its followers which entries no member lacks. They
    /// keep the later ones. It has no reply, and its loss only delays a compaction.
    Replicated {
        /// Every member that can still catch up from the log has stored the entries up to here.
        through: Index,
    },
    /// Response to an inquiry about a [`Message::Forward`] whose command the leader has committed but
    /// not applied. The sender can then take the result from its own state machine.
    ForwardCommitted {
        /// The sender's ticket.
        ticket: Ticket,
        /// The command's entry.
        at: LogId,
    },
}

/// The highest index, term, log time or length accepted from a peer. No real cluster reaches it. A
/// higher value could overflow and crash this process, and every restart too once it is in the log.
const NUMBER_MAX: u64 = u64::MAX / 2;

impl Message {
    /// True if every number that the receiver may add to is at most `NUMBER_MAX`.
    pub(crate) fn numbers_in_range(&self) -> bool {
        self.highest_number() <= NUMBER_MAX
    }

    fn highest_number(&self) -> u64 {
        let of = |id: LogId| id.index.0.max(id.term.0);
        match self {
            Self::Vote { term, last, .. } | Self::TimeoutNow { term, last, .. } => {
                term.0.max(of(*last))
            }
            Self::VoteReply { term, asked, .. } => term.0.max(asked.0),
            Self::Append { term, prev, commit, entries, .. } => {
                // Ids and times never decrease, so the last entry has the highest.
                let last = entries.as_slice().last().map_or(0, |e| of(e.id).max(e.time));
                term.0.max(of(*prev)).max(commit.0).max(last)
            }
            Self::AppendReply { term, result: Ok(id), .. } => term.0.max(of(*id)),
            Self::AppendReply { term, result: Err(conflict), .. } => {
                let Conflict { prev, last, first_of_term, .. } = *conflict;
                term.0.max(of(prev)).max(last.0).max(first_of_term.0)
            }
            Self::SnapshotOffer { term, transfer, meta } => {
                let term = if *term == LENT { Term(transfer.0) } else { *term };
                let ends = of(meta.last).max(meta.membership_index.0);
                term.0.max(ends).max(meta.time).max(meta.bytes)
            }
            Self::Repair { wants, .. } => wants.iter().map(|w| w.index.0).max().unwrap_or(0),
            Self::RepairReply { entries, .. } => {
                entries.iter().map(|e| of(e.id).max(e.time)).max().unwrap_or(0)
            }
            // The numbers in these messages are only compared, never incremented.
            Self::SnapshotChunk { .. }
            | Self::SnapshotAck { .. }
            | Self::Forward { .. }
            | Self::ForwardReply { .. }
            | Self::ForwardCommitted { .. }
            | Self::ReadIndex { .. }
            | Self::ReadIndexReply { .. }
            | Self::Confirm { .. }
            | Self::ConfirmReply { .. }
            | Self::Replicated { .. } => 0,
        }
    }

    /// True for an append that only announces the commit index. It has no entries and no round, and
    /// needs no reply.
    #[must_use]
    pub fn is_commit_notice(&self) -> bool {
        matches!(self, Self::Append { round: NO_ROUND, entries, .. } if entries.is_empty())
    }

    /// True for forwarded client requests. These may be delayed, unlike the messages that keep the
    /// cluster running.
    #[must_use]
    pub const fn is_call(&self) -> bool {
        matches!(self, Self::Forward { .. } | Self::ReadIndex { .. } | Self::Confirm { .. })
    }
}

/// The `within` of a [`Message::TimeoutNow`] from a leader that is unfit to lead, for example because
/// its disk has stalled. A build without this feature sees an ordinary transfer with time left.
pub(crate) const UNFIT: Micros = Micros::MAX;

/// The round of a message that confirms nothing. A leader's rounds start at one.
pub(crate) const NO_ROUND: u64 = 0;

/// The term of an *early* vote request, which a candidate sends before its own vote is durable. It
/// stands for the term after that of the candidate's last entry.
///
/// Peers record any other term as durable, and fence a member that restarts without it. A build
/// without this feature rejects an early request as stale, and then gets an ordinary one.
pub const EARLY: Term = Term(0);

/// Returns the term for which a [`Message::Vote`] with these fields asks.
#[must_use]
pub const fn campaign_term(term: Term, last: LogId) -> Term {
    if term.0 == EARLY.0 { Term(last.term.0.saturating_add(1)) } else { term }
}

/// The term used in snapshot messages from a non-leader. No leader ever has this term, so a build
/// without this feature rejects the offer as stale.
pub const LENT: Term = Term(0);
/// The maximum number of entries that one [`Message::Repair`] asks for.
pub const REPAIR_WANTS_MAX: usize = 64;
/// Largest question of a [`Message::Confirm`], in bytes.
pub const CONFIRM_QUESTION_MAX: usize = 4 << 10;
/// Largest answer of a [`Confirmation`], in bytes.
pub const CONFIRM_ANSWER_MAX: usize = 4 << 10;

/// A confirmed leader's response to a query about the replicated state. The leader confirmed its
/// leadership of `term` with a quorum round sent after the query arrived. It then applied
/// everything committed before that, and read the response from its state at `index`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// The leader that answered.
    pub leader: MemberId,
    /// The term that it led.
    pub term: Term,
    /// The applied index of the read that produced the response.
    pub index: Index,
    /// The answer, at most [`CONFIRM_ANSWER_MAX`] bytes; the state machine's own encoding.
    pub answer: Bytes,
}

/// The receiver's state of a snapshot transfer.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferState {
    /// More chunks are wanted, from `next`.
    Wanted,
    /// Installed, or not needed any more.
    Done,
    /// The receiver aborted. Offer the snapshot again later.
    Failed,
}

/// Why an append did not match, for fast back-off by term (Raft 5.3, last paragraphs).
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Conflict {
    /// The `prev` that did not match, so that the leader can tell an old answer from a new one.
    pub prev: LogId,
    /// The follower's last index. If `prev` is a corrupt entry of unknown identity, this is the
    /// last index before it whose term is known.
    pub last: Index,
    /// The follower's term at `prev.index`; `None` if it does not know, never zero for "unknown".
    pub term: Option<Term>,
    /// First index that the follower holds of that term (or its `last + 1` if `term` is `None`).
    pub first_of_term: Index,
}

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Committed and applied, with the state machine's response.
    Committed {
        /// The entry.
        at: LogId,
        /// The state machine's response.
        result: Bytes,
    },
    /// A read may be served from the local replica.
    Ready {
        /// The local replica has applied at least this.
        applied: Index,
        /// How old the answer may be, in microseconds; 0 for a linearizable one.
        age: Micros,
    },
    /// It never took effect and never will: safe to try again.
    NotCommitted(Refusal),
    /// It may or may not take effect later: retry only under the same session and sequence.
    Unknown(Refusal),
    /// A confirmed leader responded to a query, and the local replica has applied at least the
    /// index of that response.
    Confirmed(Confirmation),
}

/// The priority class of a message. Heartbeats and votes never wait for bulk data.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SendLane {
    /// Small and timely: votes, heartbeats, replies, reads.
    Urgent,
    /// Entries, forwards and snapshot chunks. Deliver them in order: reordering is safe, but looks like a loss.
    Bulk,
}
