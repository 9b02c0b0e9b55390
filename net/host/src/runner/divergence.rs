//! Reports the result of comparing the replicas' states, and keeps a disputed state from clients.
//!
//! Invariant: no client gets a value or an acknowledgement from a state that this member knows to be in dispute.

use super::Runner;
use crate::wording::Advice;
use holdfast_consensus::comparison::Compared;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::traits::StateMachine;
use holdfast_durable::internal::Finding;
use std::sync::atomic::Ordering;

/// Rate-limit keys.
const DISPUTE: &str = "states differ";
const PEER_DIVERGED: &str = "another member's state differs";

impl<M: StateMachine> Runner<M> {
    /// What the comparisons of an application's states have found.
    pub(super) fn finding(&self) -> Option<Finding> {
        self.link.host.registry().filter(|_| self.link.group == 0)?.finding()
    }

    /// Stops the replica if a comparison has found its application's state wrong. Returns the application's dispute.
    fn heed_application(&mut self) -> Option<String> {
        let application = self.link.host.registry().filter(|_| self.link.group == 0);
        self.replica.set_holds_evidence(application.is_some_and(|it| it.holds_evidence()));
        match self.finding()? {
            Finding::Disputed(why) => Some(why),
            Finding::Diverged(evidence) => {
                self.fail(evidence);
                self.publish_at = Some(self.now);
                None
            }
        }
    }

    /// True if the published status has missed the start or the end of a dispute about digests.
    pub(super) fn is_dispute_news(&self) -> bool {
        self.replica.compared().is_disputed() != self.has_reported_dispute
    }

    /// Replaces the outcome of a client's call if it comes from a disputed state.
    pub(super) fn withhold_disputed(&self, outcome: Outcome) -> Outcome {
        match outcome {
            _ if !self.replica.compared().is_disputed() => outcome,
            Outcome::Committed { .. } => Outcome::Unknown(Refusal::Disputed),
            Outcome::Ready { .. } | Outcome::Confirmed(_) => {
                Outcome::NotCommitted(Refusal::Disputed)
            }
            Outcome::NotCommitted(_) | Outcome::Unknown(_) => outcome,
        }
    }

    /// The same for the client of a peer, which may not know of the dispute yet.
    pub(super) fn withhold_disputed_reply(&self, message: Message) -> Message {
        match message {
            _ if !self.replica.compared().is_disputed() => message,
            Message::ForwardReply { ticket, outcome } => {
                Message::ForwardReply { ticket, outcome: self.withhold_disputed(outcome) }
            }
            Message::ForwardCommitted { ticket, .. } => {
                Message::ForwardReply { ticket, outcome: Outcome::Unknown(Refusal::Disputed) }
            }
            Message::ConfirmReply { ticket, result } => {
                Message::ConfirmReply { ticket, result: result.and(Err(Refusal::Disputed)) }
            }
            Message::Vote { .. }
            | Message::VoteReply { .. }
            | Message::TimeoutNow { .. }
            | Message::Append { .. }
            | Message::AppendReply { .. }
            | Message::SnapshotOffer { .. }
            | Message::SnapshotChunk { .. }
            | Message::SnapshotAck { .. }
            | Message::Forward { .. }
            | Message::ReadIndex { .. }
            | Message::ReadIndexReply { .. }
            | Message::Confirm { .. }
            | Message::Repair { .. }
            | Message::RepairReply { .. }
            | Message::Replicated { .. } => message,
        }
    }

    /// Logs any new divergence, and describes the dispute if there is one.
    pub(super) fn report_divergence(&mut self) -> Option<String> {
        self.has_reported_dispute = self.replica.compared().is_disputed();
        let of_application = self.heed_application();
        let group = self.link.group;
        let prefix = || if group == 0 { String::new() } else { format!("group {group}: ") };
        let Compared { standing, dispute, odd, .. } = self.replica.compared();
        let members = self.replica.core().membership().1;
        let why = standing.disputed_at.map(|at| {
            let evidence = dispute.as_ref().map(|difference| difference.told(members));
            let origin = match standing.is_copy {
                true => " Its state is a copy from a snapshot, so it does not count.",
                false => "",
            };
            format!(
                "replicas hold different states, and no majority says which is right: {}.{origin} {}",
                evidence.unwrap_or_else(|| format!("they differed at entry {at}")),
                self.link.host.settings.front_end.advise(Advice::ResolveDispute)
            )
        });
        let why = why.or(of_application);
        match &why {
            // The text is not compared, because the index in it changes with every write.
            Some(why) if self.log_limiter.is_due(DISPUTE, "") => {
                tracing::error!("{}{why}", prefix())
            }
            Some(_) => {}
            None if self.handle.metrics.disputed.load(Ordering::Relaxed) > 0 => {
                tracing::info!(
                    "{}a majority of the replicas holds the same state as this one again",
                    prefix()
                );
                self.log_limiter.clear(DISPUTE);
            }
            None => {}
        }
        let names: Vec<_> = odd.iter().map(|member| members.name_of(*member)).collect();
        let names = names.join(", ");
        if !names.is_empty() && self.log_limiter.is_news(PEER_DIVERGED, &names) {
            tracing::error!(
                "{}{names} holds another state than a majority of the replicas: it will stop \
                 itself; see its log for details",
                prefix()
            );
        }
        self.handle.metrics.disputed.store(u64::from(why.is_some()), Ordering::Relaxed);
        why
    }
}
