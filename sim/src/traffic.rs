//! Counts the messages of a campaign or a search by kind.
//!
//! A check says nothing about a message that no member received. It is therefore inconclusive
//! unless it has delivered every kind. `EXCEPTIONS` relaxes that for the kinds of Holdfast's own
//! protocol, so a kind that a variant adds must be delivered, even if the check never sent it.

use holdfast_consensus::comparison::DigestReport;
use holdfast_consensus::labels;
use holdfast_consensus::message::Message;

/// A sporadic kind must be delivered once this many seeds have sent it. One partition can drop all
/// such messages of a seed, but the seeds are independent of each other.
const SPORADIC_SEEDS: u64 = 10;

labels! {
    /// A kind of message. A variant of [`Message`] has several kinds if they take different paths.
    pub(crate) enum Kind {
        PreVote = "pre-vote",
        PreVoteGrant = "pre-vote-grant",
        PreVoteRejection = "pre-vote-rejection",
        Vote = "vote",
        VoteReply = "vote-reply",
        TimeoutNow = "timeout-now",
        Heartbeat = "heartbeat",
        Append = "append",
        AppendReply = "append-reply",
        SnapshotOffer = "snapshot-offer",
        SnapshotChunk = "snapshot-chunk",
        SnapshotAck = "snapshot-ack",
        Forward = "forward",
        ForwardReply = "forward-reply",
        ForwardCommitted = "forward-committed",
        ReadIndex = "read-index",
        ReadIndexReply = "read-index-reply",
        Confirm = "confirm",
        ConfirmReply = "confirm-reply",
        DigestReport = "digest-report",
        Repair = "repair",
        RepairReply = "repair-reply",
        Replicated = "replicated",
    }
}

/// When a check must deliver a kind of message. None of these applies to a kind that was not sent.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum Delivery {
    /// In every search and every campaign.
    Repeated,
    /// In every search, and in a campaign in which [`SPORADIC_SEEDS`] seeds sent it.
    Sporadic,
    /// Like `Sporadic`, but a search may omit it if the election that it starts would exceed the
    /// bound on terms.
    StartsElection,
    /// Like `Sporadic`, but a search need not deliver it.
    Optional,
}

/// The kinds that a small check may have no reason to send. Do not list the messages of a variant.
const EXCEPTIONS: &[(Kind, Delivery)] = &[
    // Members repeat these until they arrive, and every run ends with a healthy cluster.
    (Kind::PreVote, Delivery::Repeated),
    (Kind::Vote, Delivery::Repeated),
    (Kind::VoteReply, Delivery::Repeated),
    (Kind::Heartbeat, Delivery::Repeated),
    (Kind::Append, Delivery::Repeated),
    (Kind::AppendReply, Delivery::Repeated),
    // A run may send only a few of these, all while a fault lasts.
    (Kind::SnapshotOffer, Delivery::Sporadic),
    (Kind::SnapshotChunk, Delivery::Sporadic),
    (Kind::SnapshotAck, Delivery::Sporadic),
    (Kind::Forward, Delivery::Sporadic),
    (Kind::ForwardReply, Delivery::Sporadic),
    (Kind::ForwardCommitted, Delivery::Sporadic),
    (Kind::ReadIndex, Delivery::Sporadic),
    (Kind::ReadIndexReply, Delivery::Sporadic),
    (Kind::Confirm, Delivery::Sporadic),
    (Kind::ConfirmReply, Delivery::Sporadic),
    (Kind::DigestReport, Delivery::Sporadic),
    (Kind::Repair, Delivery::Sporadic),
    (Kind::RepairReply, Delivery::Sporadic),
    (Kind::Replicated, Delivery::Sporadic),
    (Kind::PreVoteGrant, Delivery::StartsElection),
    (Kind::TimeoutNow, Delivery::StartsElection),
    // In a small search, all of these may arrive after the election and have no effect.
    (Kind::PreVoteRejection, Delivery::Optional),
];

impl Kind {
    pub(crate) fn of(message: &Message) -> Self {
        match message {
            Message::Vote { pre: true, .. } => Self::PreVote,
            Message::Vote { pre: false, .. } => Self::Vote,
            Message::VoteReply { pre: true, granted: true, .. } => Self::PreVoteGrant,
            Message::VoteReply { pre: true, granted: false, .. } => Self::PreVoteRejection,
            Message::VoteReply { pre: false, .. } => Self::VoteReply,
            Message::TimeoutNow { .. } => Self::TimeoutNow,
            Message::Append { entries, .. } if entries.is_empty() => Self::Heartbeat,
            Message::Append { .. } => Self::Append,
            Message::AppendReply { .. } => Self::AppendReply,
            Message::SnapshotOffer { .. } => Self::SnapshotOffer,
            Message::SnapshotChunk { .. } => Self::SnapshotChunk,
            Message::SnapshotAck { .. } => Self::SnapshotAck,
            Message::Forward { .. } => Self::Forward,
            Message::ForwardReply { .. } => Self::ForwardReply,
            Message::ForwardCommitted { .. } => Self::ForwardCommitted,
            Message::ReadIndex { .. } => Self::ReadIndex,
            Message::ReadIndexReply { .. } => Self::ReadIndexReply,
            Message::Confirm { .. } if DigestReport::of(message).is_some() => Self::DigestReport,
            Message::Confirm { .. } => Self::Confirm,
            Message::ConfirmReply { .. } => Self::ConfirmReply,
            Message::Repair { .. } => Self::Repair,
            Message::RepairReply { .. } => Self::RepairReply,
            Message::Replicated { .. } => Self::Replicated,
        }
    }
}

/// What happened to the messages of one kind.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Messages that were sent. In a campaign, this includes the network's duplicates.
    pub sent: u64,
    /// Messages that a member received.
    pub delivered: u64,
    /// Messages that a fault dropped, or that a search omitted.
    pub discarded: u64,
}

/// The counts of one kind that was sent.
#[derive(Copy, Clone, Debug)]
struct Row {
    kind: Kind,
    counts: Counts,
    /// The number of a campaign's seeds that sent this kind.
    seeds: u64,
    /// True if a search has cut a delivery of this kind because of its bound on terms.
    exceeded_terms: bool,
}

/// The messages of a run, a campaign or a search, by kind.
#[derive(Clone, Debug, Default)]
pub struct Traffic([Option<Row>; Kind::LABELS.len()]);

impl Traffic {
    fn row(&mut self, kind: Kind) -> &mut Row {
        self.0[kind as usize].get_or_insert(Row {
            kind,
            counts: Counts::default(),
            seeds: 0,
            exceeded_terms: false,
        })
    }

    pub(crate) fn of(&mut self, kind: Kind) -> &mut Counts {
        &mut self.row(kind).counts
    }

    /// Adds the messages of another run.
    pub(crate) fn add(&mut self, other: &Self) {
        for Row { kind, counts, .. } in other.0.iter().flatten() {
            let sum = self.of(*kind);
            sum.sent += counts.sent;
            sum.delivered += counts.delivered;
            sum.discarded += counts.discarded;
        }
    }

    /// Counts one more seed for each kind that this run has sent.
    pub(crate) fn count_seed(&mut self, run: &Self) {
        for Row { kind, .. } in run.0.iter().flatten() {
            self.row(*kind).seeds += 1;
        }
    }

    /// Records that a delivery of this kind led to a term beyond the bound of a search.
    pub(crate) fn exceed_terms(&mut self, kind: Kind) {
        self.row(kind).exceeded_terms = true;
    }

    /// Returns the name and the counts of every kind, including those that were never sent.
    pub fn kinds(&self) -> impl Iterator<Item = (&'static str, Counts)> {
        let counts = self.0.iter().map(|row| row.map(|row| row.counts).unwrap_or_default());
        Kind::LABELS.iter().copied().zip(counts)
    }

    /// Returns the kinds that make a campaign inconclusive.
    pub(crate) fn missed_by_campaign(&self) -> Vec<&'static str> {
        self.undelivered(EXCEPTIONS, |row, delivery| match delivery {
            Delivery::Repeated => true,
            Delivery::Sporadic | Delivery::StartsElection | Delivery::Optional => {
                row.seeds >= SPORADIC_SEEDS
            }
        })
    }

    /// Returns the kinds that make a search inconclusive.
    pub(crate) fn missed_by_search(&self) -> Vec<&'static str> {
        self.undelivered(EXCEPTIONS, |row, delivery| match delivery {
            Delivery::Repeated | Delivery::Sporadic => true,
            Delivery::StartsElection => !row.exceeded_terms,
            Delivery::Optional => false,
        })
    }

    fn undelivered(
        &self,
        exceptions: &[(Kind, Delivery)],
        is_required: impl Fn(&Row, Delivery) -> bool,
    ) -> Vec<&'static str> {
        let is_missed = |at: &usize| {
            let row = self.0[*at];
            let is_delivered = row.is_some_and(|row| row.counts.delivered > 0);
            let exception = exceptions.iter().find(|(kind, _)| *kind as usize == *at);
            let is_excused = exception
                .is_some_and(|(_, delivery)| row.is_none_or(|row| !is_required(&row, *delivery)));
            !is_delivered && !is_excused
        };
        (0..self.0.len()).filter(is_missed).map(|at| Kind::LABELS[at]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_without_an_exception_must_be_delivered_even_if_it_was_not_sent() {
        let mut others = EXCEPTIONS.to_vec();
        others.retain(|(kind, _)| *kind != Kind::Repair);
        let missed = |traffic: &Traffic| traffic.undelivered(&others, |_, _| false);
        let mut traffic = Traffic::default();
        assert!(traffic.missed_by_search().is_empty() && traffic.missed_by_campaign().is_empty());
        assert_eq!(missed(&traffic), ["repair"]);
        traffic.of(Kind::Repair).sent = 1;
        assert_eq!(missed(&traffic), ["repair"]);
        traffic.of(Kind::Repair).delivered = 1;
        assert!(missed(&traffic).is_empty());
    }
}
