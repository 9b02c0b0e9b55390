//! Connects a replica to the transport.
//!
//! The members of group 0 are the hosts themselves, so its status goes into every handshake and its configuration
//! decides who is dialled. An additional group sends its messages over those connections through a port.

use super::RealLog;
use super::rollback::RollbackDetector;
use crate::handle::membership::describe;
use crate::host_core::HostCore;
use crate::host_core::rollback_reason;
use crate::peer::groups::Port;
use crate::peer::{Configured, reach};
use holdfast_consensus::comparison::DigestReport;
use holdfast_consensus::duty::rollback::VoteFloor;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::fault::{Problem, Remedy};
use holdfast_consensus::job::ReplicaInput;
use holdfast_consensus::message::{Message, Outcome, SendLane};
use holdfast_consensus::peer_records::StateAtOpen;
use holdfast_consensus::replica::{Replica, ReplicaStatus};
use holdfast_consensus::traits::StateMachine;
use holdfast_consensus::{Index, MemberId, Membership};
use std::sync::Arc;

enum Kind {
    Primary {
        member: MemberId,
        /// The directory's state at startup.
        at_open: StateAtOpen,
        /// The last entry whose configuration names this member; zero before it was one.
        named: Index,
        /// The configuration whose members are dialled.
        dialled: Membership,
    },
    Additional {
        port: Arc<Port>,
        detector: RollbackDetector,
    },
}

/// One replica's use of the transport.
pub(crate) struct Link {
    pub(super) host: Arc<HostCore>,
    pub(super) group: u64,
    kind: Kind,
}

impl Link {
    pub(crate) fn primary(host: Arc<HostCore>, member: MemberId, at_open: StateAtOpen) -> Self {
        let kind =
            Kind::Primary { member, at_open, named: Index(0), dialled: Membership::default() };
        Self { host, group: 0, kind }
    }

    pub(crate) fn additional(
        host: Arc<HostCore>,
        group: u64,
        port: Arc<Port>,
        detector: RollbackDetector,
    ) -> Self {
        Self { host, group, kind: Kind::Additional { port, detector } }
    }

    /// Sends a message. If a call certainly was not sent, returns a rejection for it, so that the replica can try
    /// another leader.
    pub(super) fn send<M: StateMachine>(
        &mut self,
        to: MemberId,
        message: Message,
        lane: SendLane,
    ) -> Option<ReplicaInput<RealLog, M>> {
        let sent = match &mut self.kind {
            Kind::Primary { .. } => self.host.peers.send(to, message, lane),
            Kind::Additional { port, detector } => {
                detector.on_send(&message);
                self.host.peers.send_in(port, to, message, lane)
            }
        };
        reject_undelivered(to, *sent.err()?)
    }

    /// Updates the sender's peer record. For an additional group, the transport does this.
    pub(super) fn received(&self, from: MemberId, message: &Message) {
        if let Kind::Primary { member, .. } = self.kind {
            self.host.peers.witness(member, from, message);
        }
    }

    /// The problem of this member, which is fenced for this reason. In an additional group, a rollback has its own advice.
    pub(super) fn fence_problem(&self, why: &str) -> Problem {
        match (&self.kind, Remedy::of_fence(why)) {
            (Kind::Additional { .. }, Remedy::Replace) => why.into(),
            (_, remedy) => Problem::new(why, remedy),
        }
    }

    /// Returns why the member must be fenced, if a peer record shows state that its directory has
    /// lost.
    pub(super) fn rolled_back(&self, status: &ReplicaStatus) -> Option<String> {
        let (peers, now) = (&self.host.peers, (status.hard, status.last));
        let why = match &self.kind {
            Kind::Primary { at_open, .. } => {
                let why = at_open.forgotten_since(&peers.told(), now, peers.highest_reported());
                why.map(|why| rollback_reason(&why))
            }
            Kind::Additional { port, detector } => detector.detect(&port.take_records(), now),
        };
        why.filter(|_| status.fenced.is_none())
    }

    /// Returns a description once a peer has shown that this host was removed from the cluster.
    pub(super) fn removal(&self) -> Option<&str> {
        self.host.peers.removal().filter(|_| self.group == 0).map(|(_, why)| why)
    }

    /// Routes messages to the members of a new configuration. Group 0 does this in [`Link::update_hello`].
    pub(super) fn configured(&self, membership: &Membership) {
        if let Kind::Additional { port, .. } = &self.kind {
            self.host.peers.follow_in(port, membership);
        }
    }

    /// Puts the status of group 0 into future handshakes, and dials its members.
    pub(super) fn update_hello<M: StateMachine>(
        &mut self,
        replica: &Replica<RealLog, M>,
        status: &ReplicaStatus,
    ) {
        let is_doubtful = status.fenced.is_some() || self.host.copied_groups.contains(self.group);
        self.host.peers.present_doubt(self.group, is_doubtful);
        let Kind::Primary { named, dialled, .. } = &mut self.kind else {
            let log = VoteFloor { term: replica.core().durable_term(), last: status.proved };
            return self.host.peers.present_group_log(self.group, Some(log));
        };
        let (peers, core, members) = (&self.host.peers, replica.core(), &status.membership);
        // Compaction may have removed the entry that named this member.
        *named = Some(core.named_at()).filter(|at| *at > Index(0)).unwrap_or(*named);
        let at = core.membership().0;
        peers.led_by(status.leader);
        if status.not_ready.is_none() {
            peers.rivals().on_ready();
        }
        peers.present_member(
            Configured { at, committed: at <= status.commit, named: *named },
            |me| {
                (me.term, me.durable, me.commit) =
                    (core.durable_term(), status.proved, status.commit);
                if me.membership != *members {
                    me.membership = members.clone();
                }
            },
        );
        if *dialled != *members && !members.names.is_empty() {
            let is_first = std::mem::replace(dialled, members.clone()).names.is_empty();
            self.dial(members, is_first);
        }
    }

    /// For the first configuration, also warns if the initial members differ from it.
    fn dial(&self, members: &Membership, is_first: bool) {
        let HostCore { peers, settings, .. } = &*self.host;
        peers.follow(members);
        tracing::info!("members: {}", describe(members));
        if is_first {
            let listed: Vec<&str> = settings.members.iter().map(|at| at.name.as_str()).collect();
            if let Some(text) =
                reach::describe_mismatch(&listed, &settings.name, members, &peers.last_known())
            {
                tracing::warn!("{text}");
            }
        }
    }
}

/// The rejection for a call whose message was certainly never sent. Raft itself resends other messages.
pub(super) fn reject_undelivered<M: StateMachine>(
    to: MemberId,
    unsent: Message,
) -> Option<ReplicaInput<RealLog, M>> {
    let refusal = Refusal::NotLeader { hint: None };
    let message = match unsent {
        Message::Forward { ticket, .. } => {
            Message::ForwardReply { ticket, outcome: Outcome::NotCommitted(refusal) }
        }
        Message::ReadIndex { ticket, .. } => {
            Message::ReadIndexReply { ticket, result: Err(refusal) }
        }
        // State comparisons are repeated anyway.
        message if DigestReport::of(&message).is_some() => return None,
        Message::Confirm { ticket, .. } => Message::ConfirmReply { ticket, result: Err(refusal) },
        Message::Vote { .. }
        | Message::VoteReply { .. }
        | Message::TimeoutNow { .. }
        | Message::Append { .. }
        | Message::AppendReply { .. }
        | Message::SnapshotOffer { .. }
        | Message::SnapshotChunk { .. }
        | Message::SnapshotAck { .. }
        | Message::ForwardReply { .. }
        | Message::ForwardCommitted { .. }
        | Message::ReadIndexReply { .. }
        | Message::ConfirmReply { .. }
        | Message::Repair { .. }
        | Message::RepairReply { .. }
        | Message::Replicated { .. } => return None,
    };
    Some(ReplicaInput::Message { from: to, message })
}
