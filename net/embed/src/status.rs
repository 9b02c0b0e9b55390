//! The status and the metrics of a member.

use crate::error::Error;
use crate::host::{Host, RETRY_DELAY};
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{MemberId, Micros};
use holdfast_durable::internal::version_of;
use holdfast_durable::replicated::Replicated;
use holdfast_host::internal::HostCore;
use holdfast_host::{AsHost, clock};
use std::time::Duration;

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
    /// The [`App::VERSION`](crate::App::VERSION) that the cluster has moved to. `None` before its first call, and while it still uses the
    /// encoding of Holdfast 0.1.3, in which types must not change.
    pub version: Option<u16>,
    /// Why the cluster keeps its version, although every member that is up runs this build. It serves meanwhile, and can be rolled
    /// back.
    pub upgrade_withheld: Option<String>,
    /// The nodes that were last seen in another cluster which shares a member's name with this one.
    pub rivals: Vec<String>,
}

impl Status {
    pub(crate) fn of(core: &HostCore) -> Self {
        let (published, builds) = (core.primary.state.get(), core.member_builds());
        let replica = published.replica.as_ref();
        let leader = replica.filter(|_| !published.is_ending()).and_then(|it| it.leader);
        let membership = replica.map(|it| it.membership.clone()).unwrap_or_default();
        let (connected, me) = (core.peers.known_peers(), replica.map(|it| it.member));
        let members = membership.names.iter().map(|(id, name)| {
            let role = match membership.is_voter(*id) {
                _ if leader == Some(*id) => Role::Leader,
                true => Role::Follower,
                false => Role::Learner,
            };
            let build = builds.iter().find(|build| build.member == *id);
            let version = build.and_then(|build| version_of(build.runs.as_ref()?.1));
            let is_connected = match me == Some(*id) {
                true => !published.is_ending(),
                false => connected.get(id).is_some_and(|it| it.connections > 0),
            };
            let progress = replica.filter(|_| leader.is_some()).and_then(|it| progress(it, *id));
            let (last_contact, lag) =
                progress.map(|(silent, lag)| (Duration::from_micros(silent), lag)).unzip();
            Member { name: name.clone(), role, version, is_connected, last_contact, lag }
        });
        let mut members: Vec<_> = members.collect();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        // A leader that removes itself leads until the configuration without it is committed.
        let name_of = |id| match membership.names.get(&id) {
            None if me == Some(id) => Some(&core.settings.name),
            name => name.or_else(|| Some(&connected.get(&id)?.hello.name)),
        };
        Self {
            leader: leader.and_then(name_of).cloned(),
            term: replica.map_or(0, |it| it.hard.term.0),
            commit_index: replica.map_or(0, |it| it.commit.0),
            applied_index: replica.map_or(0, |it| it.applied.last.index.0),
            not_ready: published.not_ready().or_else(|| core.doubt()),
            members,
            version: None,
            upgrade_withheld: None,
            rivals: core.rivals(),
        }
    }

    /// True if this member knows a leader and has caught up with it, and the members have not diverged.
    #[must_use]
    pub const fn is_ready(&self) -> bool {
        self.not_ready.is_none()
    }
}

/// The time since a member was heard from and its lag, as far as this replica knows them.
fn progress(replica: &ReplicaStatus, member: MemberId) -> Option<(Micros, u64)> {
    if member == replica.member {
        let commit = replica.contact.map_or(replica.commit, |it| it.commit);
        return Some((0, replica.entries_between(replica.durable.index, commit)));
    }
    match replica.peers.iter().find(|peer| peer.member == member) {
        Some(peer) => {
            Some((peer.silent?, replica.entries_between(peer.match_index, replica.commit)))
        }
        None => replica
            .contact
            .filter(|it| it.leader == member)
            .map(|it| (clock::now().saturating_sub(it.at), 0)),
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
    /// The [`App::VERSION`](crate::App::VERSION) that it last announced. `None` if it has never connected, or its build announces none.
    pub version: Option<u16>,
    /// True if this member has a connection with it, or is that member and runs.
    pub is_connected: bool,
    /// The time since its last message. The leader knows it for every member that has responded in its term. A follower
    /// knows it only for the leader and itself.
    pub last_contact: Option<Duration>,
    /// The number of committed entries that it has not stored yet. It is known whenever `last_contact` is.
    pub lag: Option<u64>,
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

impl<A: Replicated> Host<A> {
    /// The latest status. It needs no quorum, and may lag behind a call that has just returned.
    ///
    #[doc = example!("status")]
    #[must_use]
    pub fn status(&self) -> Status {
        let summary = self.inner.view().summary();
        let upgrade_withheld = summary.withheld.as_ref().map(ToString::to_string);
        Status { version: summary.version(), upgrade_withheld, ..Status::of(self.inner.core()) }
    }

    /// Waits, without a timeout, for a status that satisfies the predicate, and returns it. It may miss a status that
    /// lasts only briefly.
    ///
    #[doc = example!("wait_for_status")]
    ///
    /// # Errors
    /// This member has stopped.
    pub async fn wait_for_status(
        &self,
        mut predicate: impl FnMut(&Status) -> bool,
    ) -> Result<Status, Error> {
        loop {
            let is_ending = self.inner.status().is_ending();
            let status = self.status();
            if predicate(&status) {
                return Ok(status);
            } else if is_ending {
                return Err(self.ended().await);
            }
            // A status also changes with the time and the connections, of which no event tells.
            holdfast_env::sleep(RETRY_DELAY).await;
        }
    }

    /// This member's metrics in the Prometheus text format, for your own endpoint. They include `holdfast_ready`,
    /// `holdfast_is_leader`, `holdfast_leader_known`, `holdfast_term`, `holdfast_commit_index` and
    /// `holdfast_last_applied_index`. Of these, a node that has not joined yet has only the first.
    ///
    #[doc = example!("metrics")]
    #[must_use]
    pub fn metrics(&self) -> String {
        self.inner.core().embedded_metrics()
    }
}
