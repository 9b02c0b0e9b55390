//! Proposes the entries of an application in group 0: its initial state, its upgrades, its commands and comparisons of its state.

use crate::admin::ask;
use crate::clock;
use crate::error::CallError;
use crate::handle::Handle;
use crate::host_core::HostCore;
use crate::membership::MemberBuild;
use crate::question::{Answer, Question};
use bytes::Bytes;
use holdfast_consensus::capabilities::ADMIN_MESSAGE_MAX;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::quorum::reached;
use holdfast_consensus::{Index, MemberId, Term};
use holdfast_durable::application::RequestId;
use holdfast_durable::internal::{self as entry, Gate, Reading, Rejection, can_be_asked};
use holdfast_durable::protocol::Protocol;
use holdfast_durable::{View, decode_reply};
use holdfast_env as env;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The pause while a member's first handshake or the upgrade of the cluster is awaited.
const HANDSHAKE_POLL: Duration = Duration::from_millis(20);

/// Makes proposals that share a deadline.
pub struct Proposer<'a, A> {
    host: &'a HostCore,
    view: &'a View<A>,
    term: Option<Term>,
    deadline: Duration,
}

impl<'a, A: Protocol> Proposer<'a, A> {
    /// With a `term`, entries are appended only if this member leads that term.
    #[must_use]
    pub fn new(
        host: &'a HostCore,
        view: &'a View<A>,
        term: Option<Term>,
        within: Duration,
    ) -> Self {
        let deadline = Duration::from_micros(clock::now()).saturating_add(within);
        Self { host, view, term, deadline }
    }

    /// The time until the deadline.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_sub(Duration::from_micros(clock::now()))
    }

    /// Commits a command, and returns its reply.
    pub async fn execute(
        &self,
        command: &A::Command,
        id: Option<RequestId>,
    ) -> Result<A::Reply, CallError> {
        let summary = self.view.summary();
        if !summary.is_current() {
            Box::pin(self.prepare()).await?;
        }
        let (nonce, needs) = (self.host.request_id(), entry::required::<A>(command));
        // Otherwise the gate could miss a member that has joined.
        let is_routine = self.host.primary.state.get().caught_up
            && summary.newest_type >= needs.max(if id.is_some() { entry::VERSIONED } else { 0 });
        let mut gate = self.gate();
        let bytes = match gate.command(command, id, nonce) {
            Ok(bytes) if is_routine => bytes,
            Err(Rejection::Invalid(error)) => return Err(CallError::Command(error)),
            _ => {
                gate = Box::pin(self.current_gate()).await?;
                self.admitted(gate.command(command, id, nonce))?
            }
        };
        if !gate.other_builds().is_empty() {
            Box::pin(self.ask_other_builds(&bytes)).await?;
        }
        match &*self.propose(bytes).await? {
            entry::ID_REUSED => Err(CallError::RequestIdReused),
            entry::TOO_MANY_REQUESTS => Err(CallError::TooManyRequests),
            result => decode_reply::<A>(result).map_err(CallError::Reply),
        }
    }

    /// Invariant: a command is proposed only if no build has said that it would stop there, and the members whose builds
    /// have read it are a majority.
    async fn ask_other_builds(&self, entry: &Bytes) -> Result<(), CallError> {
        // Half of a message is the limit of a command, so the replica would reject this one too.
        if entry.len() > ADMIN_MESSAGE_MAX / 2 {
            return Err(CallError::Rejected(Refusal::TooLarge));
        }
        let members = self.host.member_builds();
        let gate = self.gate_of(&members);
        let mut absent = Vec::new();
        for mut positions in gate.other_builds() {
            // The members take turns, so that a retry passes one that has stalled.
            let turn = self.host.questions.next_turn() % positions.len();
            positions.rotate_left(turn);
            // During a replacement, two members have one name. The build of one may be unknown although it is connected.
            let is_connected = |position: &&usize| {
                let build = &members[**position];
                build.runs.is_some() && self.host.peers.accepts_admin(build.member)
            };
            let (position, reading) = match positions.iter().find(is_connected) {
                Some(position) => (*position, self.reading(&members[*position], entry).await?),
                None => {
                    absent.extend(positions.iter().map(|position| members[*position].member));
                    (positions[0], Reading::Absent)
                }
            };
            self.admitted(gate.check_reading(position, entry, reading))?;
        }
        self.require_majority_without(&absent)
    }

    pub(crate) fn require_majority_without(&self, absent: &[MemberId]) -> Result<(), CallError> {
        match self.is_majority(|member| !absent.contains(&member)) {
            true => Ok(()),
            false => Err(CallError::Rejected(Refusal::Busy)),
        }
    }

    pub(crate) fn is_majority(&self, counts: impl Fn(MemberId) -> bool) -> bool {
        let published = self.host.primary.state.get();
        let weight = |member: MemberId| u64::from(counts(member));
        published.replica.as_ref().is_some_and(|replica| reached(&replica.membership, weight) == 1)
    }

    async fn reading(&self, build: &MemberBuild, entry: &Bytes) -> Result<Reading, CallError> {
        if !build.runs.as_ref().is_some_and(can_be_asked) {
            return Ok(Reading::Unanswerable);
        }
        match ask(self.host, build.member, Question::Reads(entry.clone()), self.remaining()).await {
            Some(Answer::Reads(answer)) => Ok(Reading::Answered(answer)),
            _ => Err(CallError::Rejected(Refusal::Busy)),
        }
    }

    /// Waits until the local state holds every committed command, and is the cluster's state even if there is none.
    pub async fn catch_up(&self) -> Result<(), CallError> {
        self.prepare().await?;
        barrier(&self.host.primary, self.remaining()).await
    }

    /// Invariant: the initial state is in the log before the first command. A call also waits for an upgrade that all
    /// members are ready for, unless that is withheld or takes half of its time.
    pub(crate) async fn prepare(&self) -> Result<(), CallError> {
        if self.view.needs_initial() {
            let entry = self.current_gate().await?.preparation(self.host.request_id());
            // The barrier may have shown that the cluster has a state already.
            if let Some(bytes) = self.admitted(entry)?.filter(|_| self.view.needs_initial()) {
                self.propose(bytes).await.map_err(|error| match error {
                    // The caller's own entry has not been proposed.
                    CallError::Unknown(why) => CallError::Rejected(why),
                    error => error,
                })?;
            }
        }
        let patience = self.remaining() / 2;
        while self.is_upgrade_due()
            && self.view.summary().withheld.is_none()
            && self.remaining() > patience
        {
            self.host.upgrade_wanted.notify_one();
            env::sleep(HANDSHAKE_POLL).await;
        }
        Ok(())
    }

    /// True if every member runs this build, and the cluster has yet to move to it.
    pub(crate) fn is_upgrade_due(&self) -> bool {
        !self.view.summary().is_current()
            && !self.view.needs_initial()
            && !self.host.primary.state.get().is_ending()
            && matches!(self.gate().preparation(0), Ok(Some(_)))
    }

    /// The entry that moves the cluster to this build, if that is still due after a barrier.
    pub(crate) async fn upgrade_entry(&self) -> Result<Option<Bytes>, CallError> {
        self.admitted(self.current_gate().await?.preparation(self.host.request_id()))
    }

    /// Returns the index of the trial.
    pub(crate) async fn propose_trial(&self) -> Result<Index, CallError> {
        let command = self.gate().trial(self.host.request_id());
        match self.host.primary.call(Call::ProposeUnique { command }, self.remaining(), None).await
        {
            Outcome::Committed { at, .. } => Ok(at.index),
            Outcome::NotCommitted(why) | Outcome::Unknown(why) => Err(CallError::Rejected(why)),
            other => unreachable!("a proposal ended as {other:?}"),
        }
    }

    fn gate(&self) -> Gate<A> {
        self.gate_of(&self.host.member_builds())
    }

    fn gate_of(&self, members: &[MemberBuild]) -> Gate<A> {
        let members = members.iter().map(|member| (member.name.clone(), member.runs.clone()));
        Gate::new(self.view, members.collect())
    }

    /// The gate with every committed member and entry.
    pub(crate) async fn current_gate(&self) -> Result<Gate<A>, CallError> {
        barrier(&self.host.primary, self.remaining()).await?;
        // Just after a bootstrap or a join, a member's first handshake may still be on its way.
        let is_needed = || entry::version_of(self.view.summary().newest_type) < Some(A::VERSION);
        let patience = self.remaining() / 2;
        while is_needed() && !self.gate().knows_all() && self.remaining() > patience {
            env::sleep(HANDSHAKE_POLL).await;
        }
        Ok(self.gate())
    }

    fn admitted<T>(&self, result: Result<T, Rejection>) -> Result<T, CallError> {
        result.map_err(|rejection| match rejection {
            Rejection::Invalid(error) => CallError::Command(error),
            Rejection::Pending => CallError::Rejected(Refusal::Busy),
            Rejection::Member(older) => {
                self.host.metrics.unsupported.fetch_add(1, Ordering::Relaxed);
                CallError::OlderMember { member: older.member, problem: older.problem }
            }
        })
    }

    pub(crate) async fn propose(&self, command: Bytes) -> Result<Bytes, CallError> {
        let primary = &self.host.primary;
        committed(match self.term {
            Some(term) => primary.propose_in(term, command, self.remaining(), None).await,
            None => primary.call(Call::ProposeUnique { command }, self.remaining(), None).await,
        })
    }
}

/// The result of a proposal.
pub(crate) fn committed(outcome: Outcome) -> Result<Bytes, CallError> {
    match outcome {
        Outcome::Committed { result, .. } => Ok(result),
        Outcome::NotCommitted(why) => Err(CallError::Rejected(why)),
        Outcome::Unknown(why) => Err(CallError::Unknown(why)),
        other => unreachable!("a proposal ended as {other:?}"),
    }
}

pub(crate) async fn barrier(group: &Handle, within: Duration) -> Result<(), CallError> {
    match group.call(Call::Barrier, within, None).await {
        Outcome::Ready { .. } => Ok(()),
        Outcome::NotCommitted(why) | Outcome::Unknown(why) => Err(CallError::Rejected(why)),
        other => unreachable!("a barrier ended as {other:?}"),
    }
}
