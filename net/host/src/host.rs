//! The handle of a running host.

use crate::admin::Admin;
use crate::error::HostError;
use crate::handle::state::Published;
use crate::host_core::{AsHost, HostCore};
use crate::metrics::Metrics;
use crate::startup::Running;
use bytes::Bytes;
use holdfast_consensus::duty::membership::Unfulfilled;
use holdfast_consensus::duty::membership::{MembershipOutcome, MembershipRequest, resolve};
use holdfast_consensus::fault::{Refusal, StopReason};
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::traits::StateMachine;
use holdfast_env as env;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// How a host has ended. The error is shared between all handles.
type End = Result<(), Arc<HostError>>;

/// A running member of a cluster, with the state machine `M` as its group 0. A [`Builder`](crate::Builder) starts it.
///
/// A clone is another handle. The host runs until [`Host::stop`] is called, even if every handle is dropped.
pub struct Host<M: StateMachine> {
    pub(crate) core: Arc<HostCore>,
    admin: Admin,
    view: M::View,
    end: watch::Receiver<Option<End>>,
    is_stopping: Arc<AtomicBool>,
}

impl<M: StateMachine> Clone for Host<M> {
    fn clone(&self) -> Self {
        Self {
            core: Arc::clone(&self.core),
            admin: self.admin.clone(),
            view: self.view.clone(),
            end: self.end.clone(),
            is_stopping: Arc::clone(&self.is_stopping),
        }
    }
}

impl<M: StateMachine> AsHost for Host<M> {
    fn core(&self) -> &Arc<HostCore> {
        &self.core
    }
}

impl<M: StateMachine> Host<M> {
    pub(crate) fn new(
        core: Arc<HostCore>,
        admin: Admin,
        view: M::View,
        running: Running<HostError>,
    ) -> Self {
        let (ended, end) = watch::channel(None);
        let host = Arc::clone(&core);
        env::spawn(async move {
            let result = running.join().await;
            host.groups.closed().await;
            ended.send_replace(Some(result.map_err(Arc::new)));
        });
        Self { core, admin, view, end, is_stopping: Arc::default() }
    }

    /// Membership changes and transfers that are forwarded to the leader.
    #[doc(hidden)]
    #[must_use]
    pub const fn admin(&self) -> &Admin {
        &self.admin
    }

    /// The name of this member.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.core.settings.name
    }

    /// Local reads, which may be stale. For a linearizable read, wait for [`Host::barrier`] first.
    #[must_use]
    pub const fn view(&self) -> &M::View {
        &self.view
    }

    /// The latest status. [`Published::not_ready`] says what the host is waiting for.
    #[must_use]
    pub fn status(&self) -> Arc<Published> {
        self.core.primary.state.get()
    }

    /// The name of the leader, if it is known.
    #[must_use]
    pub fn leader(&self) -> Option<String> {
        let status = self.status();
        let replica = status.replica.as_ref().filter(|_| !status.is_ending())?;
        replica.membership.names.get(&replica.leader?).cloned()
    }

    /// The counters of the transport and of group 0.
    #[must_use]
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.core.metrics
    }

    /// Waits until this member belongs to a cluster, knows a leader and has caught up with it.
    ///
    /// # Errors
    /// The host has stopped or is fenced, so it will not become ready.
    pub async fn ready(&self) -> Result<(), Arc<HostError>> {
        let status = self.core.primary.state.decided().await;
        let Some(why) = status.not_caught_up() else { return Ok(()) };
        if status.is_ending() {
            self.stopped().await?;
        }
        Err(Arc::new(HostError::Stopped(StopReason::NeedsOperator(why.into()))))
    }

    /// Appends a command, here or through the leader, and waits up to three seconds until it is applied here.
    #[must_use = "the outcome may be a failure"]
    pub async fn propose(&self, command: Bytes, within: Duration) -> Outcome {
        self.call(Call::Propose { command }, within).await
    }

    /// Waits until this member has applied everything that was committed before the call.
    #[must_use = "the outcome may be a failure"]
    pub async fn barrier(&self, within: Duration) -> Outcome {
        self.call(Call::Barrier, within).await
    }

    /// Any call of the replica driver.
    #[must_use = "the outcome may be a failure"]
    pub async fn call(&self, call: Call, within: Duration) -> Outcome {
        self.core.primary.call(call, within, None).await
    }

    /// Transfers leadership to the member with this name. Call it on the leader.
    ///
    /// # Errors
    /// [`Unfulfilled::NoMember`] if no member has the name.
    pub async fn transfer(&self, to: &str, within: Duration) -> Result<Outcome, Unfulfilled> {
        let Some(replica) = &self.status().replica else {
            return Ok(Outcome::NotCommitted(Refusal::NotLeader { hint: None }));
        };
        let to = resolve(to, &replica.membership)?;
        Ok(self.call(Call::Transfer { to }, within).await)
    }

    /// Adds, promotes, removes or replaces a member. Call it on the leader. It is done once every group that is open
    /// here has followed.
    ///
    /// A step that has started is completed by whichever member leads, but no further step starts after the timeout.
    /// The request is idempotent: repeat it to continue.
    #[doc(alias("join", "remove", "replace"))]
    pub async fn change_members(
        &self,
        request: MembershipRequest,
        within: Duration,
    ) -> MembershipOutcome {
        let (outcome, detail) = self.core.change_members(request, within).await;
        if let Some(detail) = detail {
            tracing::warn!("a membership request is waiting: {detail}");
        }
        outcome
    }

    /// Stops all groups gracefully, and waits until the directory is released. A leader hands over first.
    ///
    /// # Errors
    /// As [`Host::stopped`].
    pub async fn stop(&self) -> Result<(), Arc<HostError>> {
        // A second request would cut the handover short.
        if !self.is_stopping.swap(true, Ordering::Relaxed) {
            self.core.stop();
        }
        self.stopped().await
    }

    /// Waits until the host has stopped. Returns `Ok` after [`Host::stop`], or after its removal from the cluster.
    ///
    /// # Errors
    /// Why the replica stopped itself, for example a panic in the state machine.
    pub async fn stopped(&self) -> Result<(), Arc<HostError>> {
        let mut end = self.end.clone();
        let end = end.wait_for(Option::is_some).await.ok().and_then(|end| end.clone());
        end.unwrap_or_else(|| Err(Arc::new(HostError::Panicked)))
    }
}
