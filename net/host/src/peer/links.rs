//! Which members this node can exchange messages with now.

use super::Peers;
use holdfast_consensus::MemberId;
use holdfast_consensus::message::SendLane;
use std::collections::BTreeSet;
use std::sync::PoisonError;

const LANES: [SendLane; 2] = [SendLane::Urgent, SendLane::Bulk];

impl Peers {
    /// The members with connections in both directions. One direction is not enough, because responses use the
    /// connections that the other side dials.
    #[doc(hidden)]
    #[must_use]
    pub fn linked(&self) -> BTreeSet<MemberId> {
        let known = self.known_peers();
        let routes = self.shared.routes.read().unwrap_or_else(PoisonError::into_inner);
        let linked = routes.iter().filter(|(member, peer)| {
            let sends = LANES.iter().all(|lane| peer.outbox(*lane).is_up());
            // The count includes the connections that this node has dialled.
            sends && known.get(member).is_some_and(|known| known.connections > LANES.len())
        });
        linked.map(|(member, _)| *member).collect()
    }
}
