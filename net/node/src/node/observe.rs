//! What a node knows about itself and its peers, as the duties see it.

use super::Node;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_controller::{Observation, Peer};
use holdfast_fsm::records::{Owner, VolumeId};
use holdfast_host::clock;

impl Node {
    /// This node's name and volume.
    #[doc(hidden)]
    pub fn owner(&self) -> Owner {
        Owner { node: self.config().name.clone(), volume: VolumeId(self.peers().me().volume) }
    }

    /// The voters that respond and have a volume, including this node, sorted by name.
    #[doc(hidden)]
    pub fn live_owners(&self, replica: &ReplicaStatus) -> Vec<Owner> {
        observe(self, replica).live_owners()
    }

    /// True while this node has not led long enough to rely on [`Self::live_owners`].
    #[doc(hidden)]
    pub fn is_new_leader(&self) -> bool {
        observe_metadata(self).is_some_and(|observed| observed.is_new_leader())
    }
}

/// Describes this node and one of its replicas.
pub(crate) fn observe(node: &Node, replica: &ReplicaStatus) -> Observation {
    let (me, peers) = (node.peers().me(), node.peers());
    let metadata = node.published();
    let peer = |hello: Hello, connections| {
        let keeps_up = metadata.keeping_up.contains(&hello.member);
        Peer::new(hello, connections, me.cluster, keeps_up)
    };
    let accepted = peers.seen().into_values().map(|it| peer(it.hello, it.connections));
    let introduced = peers.known_peers().into_values().map(|it| peer(it.hello, it.connections));
    Observation {
        now: clock::now(),
        wall_ms: clock::wall_millis(),
        log_time: node.log_time(0),
        election_timeout: 1000 * node.config().timing.election_max_ms,
        member: me.member,
        owner: Owner { node: node.config().name.clone(), volume: VolumeId(me.volume) },
        term: replica.hard.term,
        is_leader: replica.role == RoleKind::Leader,
        leader_since: None,
        is_ready: replica.not_ready.is_none(),
        is_fenced: replica.fenced.is_some(),
        applied: replica.applied.last,
        membership: replica.membership.clone(),
        progress: replica.peers.clone(),
        accepted: accepted.collect(),
        introduced: introduced.collect(),
    }
}

/// Describes this node and its replica of the metadata group, once that is running.
pub(crate) fn observe_metadata(node: &Node) -> Option<Observation> {
    let published = node.published();
    Some(Observation {
        leader_since: published.leads_since,
        is_ready: published.not_ready().is_none(),
        ..observe(node, published.replica.as_ref()?)
    })
}
