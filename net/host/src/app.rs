//! Typed calls for state machines that are built from an [`App`].

use crate::group::{Group, GroupError};
use crate::handle::Handle;
use crate::host::Host;
use crate::host_core::HostCore;
use crate::registry::{Pending, Registry};
use bytes::Bytes;
use holdfast_consensus::Membership;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_durable::{App, CodecError, Durable, View, decode_reply, encode, registry};
use holdfast_log::RealDisk;
use std::sync::{Arc, Weak};
use std::time::Duration;
use thiserror::Error;

/// The state machine that stores an [`App`] in real files.
pub type AppMachine<A> = Durable<A, RealDisk>;

/// Why a command or a read has no result.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum CallError {
    /// The call had no effect, so it is safe to retry.
    #[error("the call had no effect: {0}")]
    Rejected(Refusal),
    /// The command may or may not take effect. Read before you retry, unless it is idempotent.
    #[error("the command may or may not take effect: {0}")]
    Unknown(Refusal),
    /// The command cannot be encoded. It was not proposed.
    #[error("the command cannot be encoded: {0}")]
    Command(CodecError),
    /// The command was applied, but its reply cannot be decoded.
    #[error("the command was applied, but its reply cannot be decoded: {0}")]
    Reply(CodecError),
}

impl<A: App> Host<AppMachine<A>> {
    /// Commits a command through the leader, and returns its reply once it is applied here. The command takes effect
    /// at most once, even if the leader changes meanwhile.
    ///
    /// # Errors
    /// [`CallError`] says whether the command may have taken effect.
    pub async fn execute(
        &self,
        command: &A::Command,
        within: Duration,
    ) -> Result<A::Reply, CallError> {
        let command = encode::<A>(command, self.core.request_id()).map_err(CallError::Command)?;
        execute::<A>(&self.core.primary, command, within).await
    }

    /// A linearizable read: `reader` sees every command that was committed before the call. Commands wait while it runs.
    ///
    /// # Errors
    /// [`CallError::Rejected`] if no quorum confirmed the read in time.
    pub async fn read<R>(
        &self,
        reader: impl FnOnce(&A) -> R,
        within: Duration,
    ) -> Result<R, CallError> {
        read(&self.core.primary, self.view(), reader, within).await
    }

    /// Runs another [`App`] as an additional Raft group. See [`Group::open`].
    ///
    /// # Errors
    /// As [`Group::open`].
    pub async fn open_app<B: App>(&self, group: u64) -> Result<Group<AppMachine<B>>, GroupError> {
        Group::open(self, group, |disk| Durable::open(disk.clone())).await
    }
}

impl<A: App> Group<AppMachine<A>> {
    /// Like [`Host::execute`], in this group.
    ///
    /// # Errors
    /// As [`Host::execute`].
    pub async fn execute(
        &self,
        command: &A::Command,
        within: Duration,
    ) -> Result<A::Reply, CallError> {
        let command = encode::<A>(command, self.host.request_id()).map_err(CallError::Command)?;
        execute::<A>(&self.handle, command, within).await
    }

    /// Like [`Host::read`], in this group.
    ///
    /// # Errors
    /// As [`Host::read`].
    pub async fn read<R>(
        &self,
        reader: impl FnOnce(&A) -> R,
        within: Duration,
    ) -> Result<R, CallError> {
        read(&self.handle, self.view(), reader, within).await
    }
}

async fn execute<A: App>(
    group: &Handle,
    command: Bytes,
    within: Duration,
) -> Result<A::Reply, CallError> {
    match group.call(Call::ProposeUnique { command }, within, None).await {
        Outcome::Committed { result, .. } => decode_reply::<A>(&result).map_err(CallError::Reply),
        Outcome::NotCommitted(why) => Err(CallError::Rejected(why)),
        Outcome::Unknown(why) => Err(CallError::Unknown(why)),
        other => unreachable!("a proposal ended as {other:?}"),
    }
}

async fn read<A: App, R>(
    group: &Handle,
    view: &View<A>,
    reader: impl FnOnce(&A) -> R,
    within: Duration,
) -> Result<R, CallError> {
    match group.call(Call::Barrier, within, None).await {
        // The state is poisoned only after a panic, which stops the replica.
        Outcome::Ready { .. } => {
            view.try_read(reader).map_err(|_| CallError::Rejected(Refusal::Stopping))
        }
        Outcome::NotCommitted(why) | Outcome::Unknown(why) => Err(CallError::Rejected(why)),
        other => unreachable!("a barrier ended as {other:?}"),
    }
}

/// Keeps the records of additional groups next to the [`App`] of group 0.
pub(crate) struct AppRegistry<A: App> {
    host: Weak<HostCore>,
    view: View<A>,
}

impl<A: App> AppRegistry<A> {
    pub(crate) fn install(host: &Arc<HostCore>, view: &View<A>) {
        host.set_registry(Self { host: Arc::downgrade(host), view: view.clone() });
    }
}

impl<A: App> Registry for AppRegistry<A> {
    fn record(&self, group: u64) -> Result<Option<Bytes>, String> {
        Ok(self.view.group_record(group))
    }

    fn members(&self) -> Result<Membership, String> {
        Ok(self.view.membership())
    }

    fn changes(&self) -> Option<u64> {
        Some(self.view.group_changes())
    }

    fn replace(&self, group: u64, expected: Option<Bytes>, value: Vec<u8>) -> Pending<'_, bool> {
        Box::pin(async move {
            let Some(host) = self.host.upgrade() else { return false };
            let command = registry::replace(group, expected, value.into(), host.request_id());
            let outcome = host.primary.call(
                Call::ProposeUnique { command },
                host.settings.write_timeout,
                None,
            );
            matches!(outcome.await, Outcome::Committed { result, .. } if registry::was_replaced(&result))
        })
    }
}
