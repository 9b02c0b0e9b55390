//! Detects a second cluster that uses the names of this one, as after a founder has lost its
//! directory and bootstrapped again.

use crate::handshake::Hello;
use crate::types::ClusterId;
use std::collections::BTreeMap;

/// Bounds the memory that peers can occupy.
const RIVALS_MAX: usize = 64;

/// The peers whose last handshake showed a rival cluster, by name.
#[derive(Clone, Debug, Default)]
pub struct Rivals(BTreeMap<String, Hello>);

impl Rivals {
    /// Records an authenticated handshake. The peer is a rival if either cluster lists the other
    /// side's name.
    pub fn observe(&mut self, me: &Hello, peer: &Hello) {
        let lists =
            |one: &Hello, other: &Hello| one.membership.names.values().any(|it| *it == other.name);
        let differs = me.cluster != peer.cluster
            && ![me.cluster, peer.cluster].contains(&ClusterId::default());
        self.0.remove(&peer.name);
        if differs && (lists(me, peer) || lists(peer, me)) && self.0.len() < RIVALS_MAX {
            self.0.insert(peer.name.clone(), peer.clone());
        }
    }

    /// The names of the rivals.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    /// True if the member `me` must not serve: a rival cluster lists its name, and a majority of that
    /// cluster's other voters has been seen. One stale member of a larger cluster is not enough.
    #[must_use]
    pub fn displace(&self, me: &str) -> bool {
        self.0.values().any(|Hello { membership, cluster, .. }| {
            let others =
                membership.voters.iter().map(|id| membership.name_of(*id)).filter(|it| it != me);
            let seen =
                others.clone().filter(|it| self.0.get(it).is_some_and(|it| it.cluster == *cluster));
            membership.names.values().any(|it| it == me) && 2 * seen.count() > others.count()
        })
    }
}
