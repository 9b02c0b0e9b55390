//! Proposes the entries of an application in group 0: its initial state, its commands and comparisons of its state.

use crate::clock;
use crate::error::CallError;
use crate::handle::Handle;
use crate::handle::state::Published;
use crate::host_core::HostCore;
use bytes::Bytes;
use holdfast_consensus::Term;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_durable::application::{Application, RequestId};
use holdfast_durable::internal::{self as entry, Requirement, VERSIONED};
use holdfast_durable::{View, decode_reply, encode};
use holdfast_env as env;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The pause while a member's first handshake is awaited.
const HANDSHAKE_POLL: Duration = Duration::from_millis(20);

/// Makes proposals that share a deadline.
pub struct Proposer<'a, A> {
    host: &'a HostCore,
    view: &'a View<A>,
    term: Option<Term>,
    deadline: Duration,
}

impl<'a, A: Application> Proposer<'a, A> {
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
        let bytes = match id {
            Some(id) => entry::encode_once::<A>(command, id, self.host.request_id()),
            None => encode::<A>(command, self.host.request_id()),
        };
        let bytes = bytes.map_err(CallError::Command)?;
        self.record_initial().await?;
        match &*self.propose(Requirement::command::<A>(command, id.is_some()), bytes).await? {
            entry::ID_REUSED => Err(CallError::RequestIdReused),
            entry::TOO_MANY_REQUESTS => Err(CallError::TooManyRequests),
            result => decode_reply::<A>(result).map_err(CallError::Reply),
        }
    }

    /// Waits until the local state holds every committed command, and is the cluster's state even if there is none.
    pub async fn catch_up(&self) -> Result<(), CallError> {
        self.record_initial().await?;
        barrier(&self.host.primary, self.remaining()).await
    }

    /// Invariant: the initial state is in the log before the first command.
    pub(crate) async fn record_initial(&self) -> Result<(), CallError> {
        if self.view.needs_initial() {
            barrier(&self.host.primary, self.remaining()).await?;
        }
        if !self.view.needs_initial() {
            return Ok(());
        }
        // A program written for 0.1.2 keeps working beside members that still run it.
        let mut announced = self.host.member_builds().into_iter().filter_map(|it| it.runs);
        if A::VERSION == 0 && announced.any(|(_, newest)| newest < VERSIONED) {
            return Ok(());
        }
        let bytes = entry::initial::<A>(self.host.request_id()).map_err(CallError::Command)?;
        match self.propose(Requirement::initial::<A>(), bytes).await {
            // The caller's own entry has not been proposed.
            Err(CallError::Unknown(why)) => Err(CallError::Rejected(why)),
            result => result.map(drop),
        }
    }

    async fn propose(&self, needs: Requirement, command: Bytes) -> Result<Bytes, CallError> {
        let primary = &self.host.primary;
        if needs.entry_type > self.view.summary().newest_type || !primary.state.get().caught_up {
            // Otherwise the check could miss a member that has joined.
            barrier(primary, self.remaining()).await?;
        }
        let used = self.view.summary().newest_type;
        let mut builds = self.host.member_builds();
        // Just after a bootstrap or a join, a member's first handshake may still be on its way.
        while needs.entry_type > used
            && builds.iter().any(|build| build.runs.is_none())
            && self.remaining() > 2 * HANDSHAKE_POLL
        {
            env::sleep(HANDSHAKE_POLL).await;
            builds = self.host.member_builds();
        }
        for build in builds {
            if let Err(older) = needs.check(&build.name, build.runs.map(|runs| runs.1), used) {
                self.host.metrics.unsupported.fetch_add(1, Ordering::Relaxed);
                return Err(CallError::OlderMember {
                    member: older.member,
                    problem: older.problem,
                });
            }
        }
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

/// While this member leads, makes all replicas add the hash of their state to the digests that they compare.
pub(crate) async fn compare_states<A: Application>(
    host: Arc<HostCore>,
    view: View<A>,
    interval: Duration,
) {
    let repeat = async {
        loop {
            // Hashing reads the whole state, so the pause grows by a second per megabyte.
            let by_size = Duration::from_micros(view.summary().checkpoint_bytes);
            env::sleep(interval.max(by_size)).await;
            let summary = view.summary();
            let is_due = !summary.is_compared && !view.needs_initial();
            if let Some(term) = host.primary.state.get().led_term().filter(|_| is_due)
                && let Err(error) = compare(&host, &view, term).await
            {
                tracing::info!("the comparison of the states is postponed: {error}");
            }
        }
    };
    tokio::select! {
        biased;
        _ = host.primary.state.wait_for(Published::is_ending) => {}
        _ = repeat => {}
    }
}

async fn compare<A: Application>(
    host: &HostCore,
    view: &View<A>,
    term: Term,
) -> Result<(), CallError> {
    let proposer = || Proposer::new(host, view, Some(term), host.settings.write_timeout);
    proposer().propose(Requirement::COMPARISON, entry::capture(host.request_id())).await?;
    // The second entry waits for the hash. Give the followers twice the time that it takes here.
    let (started, local) = (clock::now(), view.clone());
    if let Err(error) = env::blocking(move || local.captured_hash()).await {
        tracing::warn!("cannot hash the state: {error}");
    }
    env::sleep(Duration::from_micros(clock::now().saturating_sub(started))).await;
    proposer().propose(Requirement::COMPARISON, entry::compare(host.request_id())).await.map(drop)
}
