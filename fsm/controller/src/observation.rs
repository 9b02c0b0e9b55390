//! What a node knows about itself and its peers, apart from the contents of the store.

use holdfast_consensus::handshake::Hello;
use holdfast_consensus::replica::PeerStatus;
use holdfast_consensus::{ClusterId, LogId, MemberId, Membership, Micros, Term};
use holdfast_fsm::records::{Owner, VolumeId};
use std::collections::BTreeMap;

/// A voter is available until it has been silent for this long, or for two election timeouts if
/// that is longer.
const SILENCE_MAX: Micros = 1_000_000;

/// A node's state at one moment.
#[derive(Clone, Debug)]
pub struct Observation {
    /// The node's monotonic clock.
    pub now: Micros,
    /// The node's wall clock, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The node's [estimate](holdfast_consensus::duty::log_clock::LogClock) of the metadata group's log time.
    pub log_time: Micros,
    /// The longest election timeout.
    pub election_timeout: Micros,
    /// This member.
    pub member: MemberId,
    /// This node's name and volume.
    pub owner: Owner,
    /// The replica's term.
    pub term: Term,
    /// Whether the replica is the leader. It may have been deposed without knowing it.
    pub is_leader: bool,
    /// When this node became the leader of the metadata group.
    pub leader_since: Option<Micros>,
    /// Whether the node has caught up and can serve requests.
    pub is_ready: bool,
    /// Whether the replica is fenced.
    pub is_fenced: bool,
    /// The last applied entry.
    pub applied: LogId,
    /// The latest configuration.
    pub membership: Membership,
    /// The leader's view of the other members. Empty on a follower.
    pub progress: Vec<PeerStatus>,
    /// For each node name, the process that the transport accepts under that name.
    pub accepted: Vec<Peer>,
    /// Every process that has introduced itself, including empty nodes that use a member's name.
    pub introduced: Vec<Peer>,
}

/// Another process, as the transport and the leader know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its member id.
    pub member: MemberId,
    /// Its name and volume.
    pub owner: Owner,
    /// Whether any connection to it is open.
    pub is_connected: bool,
    /// Whether it has no data.
    pub is_empty: bool,
    /// Whether it has recently made this node's entries durable. Always false on a follower.
    pub keeps_up: bool,
}

impl Peer {
    /// Describes the sender of `hello`, as seen by a member of `cluster`.
    #[must_use]
    pub fn new(hello: Hello, connections: usize, cluster: ClusterId, keeps_up: bool) -> Self {
        // A node that was about to join when the leader changed knows the cluster id and nothing else.
        let has_no_log = hello.membership.names.is_empty() && hello.durable == LogId::default();
        Self {
            member: hello.member,
            is_connected: connections > 0,
            is_empty: hello.cluster == ClusterId::default()
                || hello.cluster == cluster && has_no_log,
            keeps_up,
            owner: Owner { node: hello.name, volume: VolumeId(hello.volume) },
        }
    }
}

impl Observation {
    /// Returns the voters that respond to the leader and have a volume, including this node, sorted
    /// by name.
    #[must_use]
    pub fn live_owners(&self) -> Vec<Owner> {
        self.live_members().into_keys().collect()
    }

    /// Returns the member id of each of the [`Observation::live_owners`].
    pub(crate) fn live_members(&self) -> BTreeMap<Owner, MemberId> {
        // An open connection is not enough: it stays open for seconds after its host has vanished.
        let responds = |member| self.silence(member).is_some_and(|it| it <= self.silence_max());
        let peers = self.accepted.iter().filter(|peer| peer.is_connected && responds(peer.member));
        peers
            .map(|peer| (peer.member, &peer.owner))
            .chain([(self.member, &self.owner)])
            .filter(|(member, owner)| self.membership.is_voter(*member) && owner.volume.0 != 0)
            .map(|(member, owner)| (owner.clone(), member))
            .collect()
    }

    fn silence(&self, member: MemberId) -> Option<Micros> {
        self.progress.iter().find(|peer| peer.member == member)?.silent
    }

    /// Returns when the voter with this volume last responded to this leader.
    pub(crate) fn last_response(&self, owner: &Owner) -> Option<Micros> {
        let is_voter = |peer: &&Peer| peer.owner == *owner && self.membership.is_voter(peer.member);
        Some(self.now.saturating_sub(self.silence(self.accepted.iter().find(is_voter)?.member)?))
    }

    /// True while this node has not led long enough to rely on [`Observation::live_owners`]. Some
    /// voters have not responded yet, or it has not applied its predecessors' entries.
    #[must_use]
    pub fn is_new_leader(&self) -> bool {
        self.leader_since.is_some_and(|since| self.now < since + self.silence_max())
            && (self.applied.term < self.term || self.expects_voter(&self.live_owners()))
    }

    /// True if a voter that is not in `live` may respond soon: it has not connected since this node
    /// started, or it is connected. A voter whose connections have closed is down.
    pub(crate) fn expects_voter(&self, live: &[Owner]) -> bool {
        let mut others = self.membership.voters.iter().filter(|voter| **voter != self.member);
        others.any(|voter| {
            self.accepted.iter().find(|peer| peer.member == *voter).is_none_or(|peer| {
                peer.is_connected && live.iter().all(|owner| owner.node != peer.owner.node)
            })
        })
    }

    fn silence_max(&self) -> Micros {
        SILENCE_MAX.max(2 * self.election_timeout)
    }
}
