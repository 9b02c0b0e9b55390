//! Proposes the entries of an application in group 0: its initial state, its upgrades, its commands and comparisons of its state.

use crate::clock;
use crate::error::CallError;
use crate::handle::Handle;
use crate::handle::state::Published;
use crate::host_core::HostCore;
use bytes::Bytes;
use holdfast_consensus::Term;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_durable::application::{Application, RequestId};
use holdfast_durable::internal::{self as entry, Gate, Rejection};
use holdfast_durable::{View, decode_reply};
use holdfast_env as env;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The pause while a member's first handshake is awaited.
const HANDSHAKE_POLL: Duration = Duration::from_millis(20);

/// How often an idle member checks whether a rolling upgrade is complete.
const UPGRADE_POLL: Duration = Duration::from_millis(500);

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
        let summary = self.view.summary();
        if !summary.is_current() {
            Box::pin(self.prepare()).await?;
        }
        let (nonce, needs) = (self.host.request_id(), entry::required::<A>(command));
        // Otherwise the gate could miss a member that has joined.
        let is_routine = self.host.primary.state.get().caught_up
            && summary.newest_type >= needs.max(if id.is_some() { entry::VERSIONED } else { 0 });
        let bytes = match self.gate().command(command, id, nonce) {
            Ok(bytes) if is_routine => bytes,
            Err(Rejection::Invalid(error)) => return Err(CallError::Command(error)),
            _ => self.admitted(Box::pin(self.current_gate()).await?.command(command, id, nonce))?,
        };
        match &*self.propose(bytes).await? {
            entry::ID_REUSED => Err(CallError::RequestIdReused),
            entry::TOO_MANY_REQUESTS => Err(CallError::TooManyRequests),
            result => decode_reply::<A>(result).map_err(CallError::Reply),
        }
    }

    /// Waits until the local state holds every committed command, and is the cluster's state even if there is none.
    pub async fn catch_up(&self) -> Result<(), CallError> {
        self.prepare().await?;
        barrier(&self.host.primary, self.remaining()).await
    }

    /// Invariant: the initial state is in the log before the first command, and so is an upgrade that all members are
    /// known to be ready for.
    pub(crate) async fn prepare(&self) -> Result<(), CallError> {
        if self.view.summary().is_current()
            || !self.view.needs_initial() && matches!(self.gate().preparation(0), Ok(None))
        {
            return Ok(());
        }
        let entry = self.current_gate().await?.preparation(self.host.request_id());
        let Some(bytes) = self.admitted(entry)? else { return Ok(()) };
        match self.propose(bytes).await {
            // The caller's own entry has not been proposed.
            Err(CallError::Unknown(why)) => Err(CallError::Rejected(why)),
            result => result.map(drop),
        }
    }

    fn gate(&self) -> Gate<A> {
        Gate::new(
            self.view,
            self.host.member_builds().into_iter().map(|it| (it.name, it.runs)).collect(),
        )
    }

    /// The gate with every committed member and entry.
    async fn current_gate(&self) -> Result<Gate<A>, CallError> {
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

    async fn propose(&self, command: Bytes) -> Result<Bytes, CallError> {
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

/// Completes rolling upgrades, and compares the members' states at this interval, until the host stops.
pub(crate) async fn maintain<A: Application>(
    host: Arc<HostCore>,
    view: View<A>,
    interval: Option<Duration>,
) {
    let upgrade = async {
        loop {
            env::sleep(UPGRADE_POLL).await;
            let proposer = Proposer::new(&host, &view, None, host.settings.write_timeout);
            if !view.needs_initial()
                && let Err(error) = proposer.prepare().await
            {
                tracing::debug!("the upgrade of the cluster is postponed: {error}");
            }
        }
    };
    let repeat = async {
        let mut compared = Vec::new();
        loop {
            // Hashing reads the whole state, so the pause grows by a second per megabyte.
            let by_size = Duration::from_micros(view.summary().checkpoint_bytes);
            env::sleep(interval.unwrap_or_default().max(by_size)).await;
            // Another build may read an unchanged state differently.
            let builds = host.member_builds();
            let is_due =
                (!view.summary().is_compared || builds != compared) && !view.needs_initial();
            if let Some(term) = host.primary.state.get().led_term().filter(|_| is_due) {
                match compare(&host, &view, term).await {
                    Ok(()) => compared = builds,
                    Err(error) => {
                        tracing::info!("the comparison of the states is postponed: {error}")
                    }
                }
            }
        }
    };
    tokio::select! {
        biased;
        _ = host.primary.state.wait_for(Published::is_ending) => {}
        _ = upgrade => {}
        _ = repeat, if interval.is_some() => {}
    }
}

async fn compare<A: Application>(
    host: &HostCore,
    view: &View<A>,
    term: Term,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let proposer = || Proposer::new(host, view, Some(term), host.settings.write_timeout);
    let capture = proposer().current_gate().await?.capture(host.request_id())?;
    proposer().propose(capture).await?;
    // The second entry waits for the hash. Give the followers twice the time that it takes here.
    let (started, local, nonce) = (clock::now(), view.clone(), host.request_id());
    let entry =
        env::blocking(move || local.comparison(nonce)).await.map_err(|error| error.to_string())?;
    env::sleep(Duration::from_micros(clock::now().saturating_sub(started))).await;
    proposer().propose(entry.ok_or("an upgrade is in progress")?).await?;
    Ok(())
}
