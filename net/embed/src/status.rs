//! The status and the metrics of a member.

use crate::App;
use crate::host::Host;
use holdfast_durable::internal::version_of;
use holdfast_host::AsHost;
use holdfast_host::internal::HostCore;

/// What one member knows about itself and its cluster. It may be stale.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The name of the leader, if one is known.
    pub leader: Option<String>,
    /// The current Raft term.
    pub term: u64,
    /// The index of the last entry that is known to be committed.
    pub commit_index: u64,
    /// The index of the last entry that is applied here.
    pub applied_index: u64,
    /// Why this member is not ready, or `None` if it is.
    pub not_ready: Option<String>,
    /// The members, sorted by name. A name appears twice while that member is being replaced.
    pub members: Vec<Member>,
}

impl Status {
    pub(crate) fn of(core: &HostCore) -> Self {
        let (published, builds) = (core.primary.state.get(), core.member_builds());
        let replica = published.replica.as_ref();
        let leader = replica.filter(|_| !published.is_ending()).and_then(|it| it.leader);
        let membership = replica.map(|it| it.membership.clone()).unwrap_or_default();
        let members = membership.names.iter().map(|(id, name)| {
            let role = match membership.is_voter(*id) {
                _ if leader == Some(*id) => Role::Leader,
                true => Role::Follower,
                false => Role::Learner,
            };
            let build = builds.iter().find(|build| build.member == *id);
            let version = build.and_then(|build| version_of(build.runs.as_ref()?.1));
            Member { name: name.clone(), role, version }
        });
        let mut members: Vec<_> = members.collect();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        Self {
            leader: leader.and_then(|id| membership.names.get(&id).cloned()),
            term: replica.map_or(0, |it| it.hard.term.0),
            commit_index: replica.map_or(0, |it| it.commit.0),
            applied_index: replica.map_or(0, |it| it.applied.last.index.0),
            not_ready: published.not_ready().or_else(|| core.primary.state.dispute()),
            members,
        }
    }

    /// True if this member knows a leader and has caught up with it, and the members have not diverged.
    #[must_use]
    pub const fn is_ready(&self) -> bool {
        self.not_ready.is_none()
    }
}

/// A member in a [`Status`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its name.
    pub name: String,
    /// Its role.
    pub role: Role,
    /// The [`App::VERSION`] that it last announced. `None` if it has never connected, or its build announces none.
    pub version: Option<u16>,
}

/// The role of a [`Member`].
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// It leads.
    Leader,
    /// It votes, and may become the leader.
    Follower,
    /// It replicates the state, but does not vote.
    Learner,
}

impl<A: App> Host<A> {
    /// The latest status. It needs no quorum, and may lag behind a call that has just returned.
    ///
    #[doc = example!("let status = host.status();", "assert!(status.is_ready());", "assert_eq!(status.leader.as_deref(), Some(\"n1\"));")]
    #[must_use]
    pub fn status(&self) -> Status {
        Status::of(self.inner.core())
    }

    /// This member's metrics in the Prometheus text format, for your own endpoint. They include `holdfast_ready`,
    /// `holdfast_is_leader`, `holdfast_leader_known`, `holdfast_term`, `holdfast_commit_index` and
    /// `holdfast_last_applied_index`. Of these, a node that has not joined yet has only the first.
    ///
    #[doc = example!("assert!(host.metrics().lines().any(|line| line == \"holdfast_is_leader 1\"));")]
    #[must_use]
    pub fn metrics(&self) -> String {
        self.inner.core().embedded_metrics()
    }
}
