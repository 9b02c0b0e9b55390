//! Additional Raft groups on a host.
//!
//! Group 0 is the group that every host runs; on a node of the metadata store it is the metadata group. Any other
//! number names a group that a program opens with [`Group::open`], on each host that is to take part. It has the members
//! of group 0, but its own leader, log, member ids and directory (`groups/NUMBER`).
//!
//! **Bootstrap.** Each group has a record in group 0, which is written only by compare-and-set. A host first creates
//! its directory with a random, durable member id, and then adds that id to the record. Once all voters of group 0 are
//! listed, one of them writes the initial configuration into the record. Only one such write can win, and each member
//! that it names appends it as the first entry of its log.
//!
//! **Membership.** A membership change of the cluster is done once every group that is open on the leader has
//! followed it. A voter is removed only if each of those groups keeps its quorum.
//!
//! **Threads.** The groups share the connections of group 0. Each is a task whose jobs run on the runtime's blocking
//! pool. So the logs of several groups are synced in parallel, and an idle group has no thread.

pub(crate) mod departure;
pub(crate) mod follow;
mod reconcile;
mod record;
pub(crate) mod rollback;
mod start;
mod survey;

#[doc(hidden)]
pub use record::{has_joined, is_bootstrapped, was_bootstrapped};
#[doc(hidden)]
pub use start::start;

pub use crate::groups::{GroupError, GroupStatus};

use crate::clock;
use crate::handle::Handle;
use crate::handle::inbox::Input;
use crate::handle::state::{Phase, Published};
use crate::host_core::{AsHost, HostCore};
use bytes::Bytes;
use holdfast_consensus::Index;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::traits::StateMachine;
use holdfast_env as env;
use holdfast_log::{DataDir, RealDisk};
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A group on this node. It runs until the node stops or [`Group::stop`] is called, even if every handle is
/// dropped; a clone is another handle.
pub struct Group<M: StateMachine> {
    number: u64,
    pub(crate) host: Arc<HostCore>,
    view: M::View,
    pub(crate) handle: Handle,
}

impl<M: StateMachine> Clone for Group<M> {
    fn clone(&self) -> Self {
        Self {
            number: self.number,
            host: Arc::clone(&self.host),
            view: self.view.clone(),
            handle: self.handle.clone(),
        }
    }
}

impl<M: StateMachine> Group<M> {
    /// Runs group `number` on this node. `machine` opens its state machine; it gets the directory of the group, in
    /// which the names `lock`, `identity`, `formed`, `held`, `log` and `snap` are taken.
    ///
    /// The first call returns once all voters of group 0 have called it and the group is bootstrapped. A
    /// node that joins later does not wait for them. After a restart the call asks the other nodes, for at most an
    /// election timeout, what this member had acknowledged. If its directory has less, the member is fenced, and its
    /// status reports that. If the data directory is a copy, the call waits until enough of the group's voters have
    /// responded, and logs their names. Drop the future to cancel the call.
    ///
    /// # Errors
    /// [`GroupError`]; a directory that cannot be used is left unchanged.
    pub async fn open<E: Display>(
        host: &impl AsHost,
        number: u64,
        machine: impl FnOnce(&RealDisk) -> Result<M, E> + Send + 'static,
    ) -> Result<Self, GroupError> {
        let parts = |home: DataDir<RealDisk>, disk: &RealDisk| {
            let (lock, _, log) = home.into_parts();
            machine(disk).map(|machine| (lock, log, machine))
        };
        let open = move |disk, options: &_| DataDir::open_group(disk, number, options);
        start(host.core(), number, open, parts, None).await
    }

    /// Its number.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// Local reads. For a linearizable one, wait for [`Group::barrier`] first.
    #[must_use]
    pub const fn view(&self) -> &M::View {
        &self.view
    }

    /// Its latest status on this node.
    #[must_use]
    pub fn status(&self) -> Arc<GroupStatus> {
        Arc::new(GroupStatus::of(self.number, &self.handle))
    }

    /// Name of the node that leads it, where known.
    #[must_use]
    pub fn leader(&self) -> Option<String> {
        self.status().leader()
    }

    /// Waits until this node may serve the group: a leader is known, and all entries that the node
    /// had acknowledged are applied.
    pub async fn ready(&self) {
        // A stopped group reports that in its status, and rejects every call.
        let is_ready =
            |it: &Published| it.replica.as_ref().is_some_and(|it| it.not_ready.is_none());
        self.handle
            .state
            .wait_for(|it| matches!(it.phase, Phase::Stopped(_)) || is_ready(it))
            .await;
    }

    /// Appends a command, here or at the leader, and waits up to three seconds until it is applied here.
    pub async fn propose(&self, command: Bytes, within: Duration) -> Outcome {
        self.call(Call::Propose { command }, within).await
    }

    /// Like [`Group::propose`], for a command whose bytes are unique. Its outcome is known even after a leader change.
    pub async fn propose_unique(&self, command: Bytes, within: Duration) -> Outcome {
        self.call(Call::ProposeUnique { command }, within).await
    }

    /// Waits until an entry after this one is applied. Returns false if the time is up or the group has stopped.
    #[doc(hidden)]
    pub async fn applies_beyond(&self, index: Index, until: Instant) -> bool {
        let has_stopped = |it: &Published| matches!(it.phase, Phase::Stopped(_));
        let is_beyond =
            |it: &Published| it.replica.as_ref().is_some_and(|it| it.applied.last.index > index);
        let next = self.handle.state.wait_for(|it| has_stopped(it) || is_beyond(it));
        let left = clock::until(until);
        !left.is_zero() && env::timeout(left, next).await.is_ok_and(|it| !has_stopped(&it))
    }

    /// Waits until this node has applied everything that was committed in this group before the call.
    pub async fn barrier(&self, within: Duration) -> Outcome {
        self.call(Call::Barrier, within).await
    }

    /// Any call of the replica driver.
    pub async fn call(&self, call: Call, within: Duration) -> Outcome {
        self.handle.call(call, within, None).await
    }

    /// The handle of its event loop.
    #[doc(hidden)]
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Stops the group on this node in an orderly way, and waits until it has; the other members continue without it.
    /// [`Group::open`] starts it again.
    pub async fn stop(&self) {
        if self.handle.send(Input::Stop) {
            self.host.groups.wait_until_stopped(self.number).await;
        }
    }
}
