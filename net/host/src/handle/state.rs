//! The status that an event loop publishes. Any task can read it without entering the loop.

use holdfast_consensus::duty::preferred::Preferred;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{MemberId, Micros, Term};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use tokio::sync::watch;

/// The node's lifecycle phase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Opening its files.
    Starting,
    /// The node is empty and waits to bootstrap or join a cluster, or its directory is a copy and
    /// waits for the other voters. The text names the peers it is waiting for.
    Waiting(String),
    /// The replica runs.
    Running,
    /// The node is shutting down gracefully.
    Stopping,
    /// The replica stopped; the text is the reason with its remedy.
    Stopped(String),
}

/// The node's last published status.
#[derive(Clone, Debug)]
pub struct Published {
    /// Its lifecycle phase.
    pub phase: Phase,
    /// The replica, once it runs.
    pub replica: Option<ReplicaStatus>,
    /// True once the replica has been ready since this start. It has then applied everything it
    /// ever acknowledged, so the restart cannot take a reader back in time. From then on it serves
    /// local reads even without a quorum.
    pub caught_up: bool,
    /// Describes a divergence between the replicas that no majority settles. Clients are rejected meanwhile.
    pub dispute: Option<String>,
    /// When it became leader, if it is the leader.
    #[doc(hidden)]
    pub leads_since: Option<Micros>,
    /// A write to its log is overdue.
    #[doc(hidden)]
    pub write_stalled: bool,
    /// The members that have recently made its entries durable, itself included. Empty unless it is the leader.
    #[doc(hidden)]
    pub keeping_up: Vec<MemberId>,
    /// Its longest election timeout now, or zero before the replica runs.
    #[doc(hidden)]
    pub election_timeout: Micros,
    /// The last leader that handed over without having failed.
    #[doc(hidden)]
    pub handed_over_by: Option<MemberId>,
    /// The fastest of its recent log writes, if all took longer than the shortest election timeout.
    #[doc(hidden)]
    pub slow_disk: Option<Micros>,
    /// When its last log write completed.
    #[doc(hidden)]
    pub written_at: Micros,
    /// Like `slow_disk`, for the round trips to each voter. Empty unless it is the leader.
    #[doc(hidden)]
    pub slow_links: Vec<(MemberId, Micros)>,
    /// Its configuration is committed and not joint.
    pub(crate) is_settled: bool,
}

impl Published {
    /// A status with a phase and a replica only.
    #[doc(hidden)]
    #[must_use]
    pub const fn of(phase: Phase, replica: Option<ReplicaStatus>, caught_up: bool) -> Self {
        Self {
            phase,
            replica,
            caught_up,
            dispute: None,
            leads_since: None,
            write_stalled: false,
            keeping_up: Vec::new(),
            election_timeout: 0,
            handed_over_by: None,
            slow_disk: None,
            written_at: 0,
            slow_links: Vec::new(),
            is_settled: false,
        }
    }

    /// True if the replica is stopping or has stopped.
    #[doc(hidden)]
    pub const fn is_ending(&self) -> bool {
        matches!(self.phase, Phase::Stopping | Phase::Stopped(_))
    }

    /// Its longest election timeout, as the metrics show it.
    #[doc(hidden)]
    #[must_use]
    pub const fn election_timeout_seconds(&self) -> f64 {
        std::time::Duration::from_micros(self.election_timeout).as_secs_f64()
    }

    /// The term that this member leads.
    #[doc(hidden)]
    pub fn led_term(&self) -> Option<Term> {
        let replica = self.replica.as_ref().filter(|_| !self.is_ending())?;
        (replica.leader == Some(replica.member)).then_some(replica.hard.term)
    }

    /// The part of the status that can give an idle background task work. Heartbeats do not change it.
    fn progress(&self) -> impl PartialEq {
        let replica = self.replica.as_ref().map(|replica| {
            let is_ready = replica.not_ready.is_none();
            let is_fenced = replica.fenced.is_some();
            (replica.applied.last, replica.hard.term, replica.role, is_ready, is_fenced)
        });
        (&self.phase, self.dispute.is_some(), replica)
    }

    /// True if local reads may be served.
    #[must_use]
    pub fn serves_reads(&self) -> bool {
        self.caught_up && self.phase == Phase::Running
    }

    /// Returns the full-disk alarm with its remedy, or `None` if there is space. The alarm clears
    /// automatically.
    #[must_use]
    pub fn disk_full(&self) -> Option<String> {
        let why = self.replica.as_ref()?.no_space.as_ref()?;
        Some(format!(
            "the disk is full: {why}; free some space or raise the limit, and the node \
             resumes automatically"
        ))
    }

    /// `None` if the node may serve, else why not.
    #[must_use]
    pub fn not_ready(&self) -> Option<String> {
        self.not_caught_up().or_else(|| self.dispute.clone())
    }

    /// Like [`Self::not_ready`], but ignores a dispute. Only a member that runs can help to end one.
    pub(crate) fn not_caught_up(&self) -> Option<String> {
        match (&self.phase, &self.replica) {
            // The replica has not published its first status yet.
            (Phase::Starting, _) | (Phase::Running, None) => {
                Some("the node is opening its files".to_owned())
            }
            (Phase::Waiting(why), _) => Some(why.clone()),
            (Phase::Stopping, _) => Some("the node is stopping".to_owned()),
            (Phase::Stopped(why), _) => Some(format!("the replica stopped: {why}")),
            // The replica's reason names the members that it is waiting for.
            (Phase::Running, Some(replica)) => replica.not_ready.clone(),
        }
    }
}

/// The cell that holds the status of one group.
#[derive(Debug)]
pub struct State {
    published: watch::Sender<Arc<Published>>,
    progress: watch::Sender<()>,
    /// For the handover, because the loop reads no state machine.
    preferred: RwLock<Preferred>,
    /// Members whose removal is not committed yet. It is written before the configuration without them is published.
    leaving: RwLock<BTreeMap<MemberId, String>>,
}

impl State {
    pub(crate) fn new() -> Self {
        let first = Published::of(Phase::Starting, None, false);
        Self {
            published: watch::Sender::new(Arc::new(first)),
            progress: watch::Sender::new(()),
            preferred: RwLock::default(),
            leaving: RwLock::default(),
        }
    }

    /// The latest status.
    #[must_use]
    pub fn get(&self) -> Arc<Published> {
        Arc::clone(&self.published.borrow())
    }

    /// Waits for a status that satisfies the condition.
    pub async fn wait_for(&self, holds: impl Fn(&Published) -> bool) -> Arc<Published> {
        let mut published = self.published.subscribe();
        let found = published.wait_for(|published| holds(published)).await;
        Arc::clone(&found.expect("the sender lives in `self`"))
    }

    /// Waits until the replica is ready, or never will be because it is fenced or ending.
    pub async fn decided(&self) -> Arc<Published> {
        // The replica is published just before the phase changes, and until then the status gives no reason.
        let is_fenced = |it: &Published| {
            it.phase == Phase::Running && it.replica.as_ref().is_some_and(|it| it.fenced.is_some())
        };
        self.wait_for(|it| it.not_caught_up().is_none() || it.is_ending() || is_fenced(it)).await
    }

    /// Only the owner of the replica calls this, so updates do not race.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Published)) {
        let previous = self.get();
        let mut next = (*previous).clone();
        change(&mut next);
        let has_progressed = next.progress() != previous.progress();
        self.published.send_replace(Arc::new(next));
        if has_progressed {
            self.progress.send_replace(());
        }
    }

    /// Completes once the phase, the applied entry, the term, the role, the readiness or the fence differs from that at
    /// the time of this call. Call it before reading the state, so that no change is missed.
    pub fn next_progress(&self) -> impl Future<Output = ()> + use<> {
        let mut progress = self.progress.subscribe();
        // An error means that the group is gone, which also ends the wait.
        async move { progress.changed().await.unwrap_or(()) }
    }

    pub(crate) fn preferred(&self) -> Preferred {
        self.preferred.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sets the members that a handover tries first.
    pub fn set_preferred(&self, preferred: Preferred) {
        *self.preferred.write().unwrap_or_else(PoisonError::into_inner) = preferred;
    }

    pub(crate) fn leaving(&self) -> BTreeMap<MemberId, String> {
        self.leaving.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_leaving(&self, leaving: BTreeMap<MemberId, String>) {
        *self.leaving.write().unwrap_or_else(PoisonError::into_inner) = leaving;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Waker};

    #[test]
    fn progress_counts_from_the_call_and_ignores_other_updates() {
        let state = State::new();
        let has_progressed = |change: fn(&mut Published)| {
            let progress = std::pin::pin!(state.next_progress());
            state.update(change);
            progress.poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        assert!(has_progressed(|published| published.phase = Phase::Running));
        assert!(!has_progressed(|published| published.write_stalled = true));
    }

    #[test]
    fn node_is_not_ready_without_a_replica_status() {
        let state = State::new();
        state.update(|published| published.phase = Phase::Running);
        assert_eq!(state.get().not_ready().as_deref(), Some("the node is opening its files"));
    }
}
