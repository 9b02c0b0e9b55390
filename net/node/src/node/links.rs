//! The members with which this node has no link, and for how long.

use super::{Node, Phase};
use holdfast_consensus::{MemberId, Micros};
use holdfast_host::clock;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// When each link was first found missing, without an interruption since.
#[derive(Default)]
pub(super) struct MissingSince(Mutex<BTreeMap<MemberId, Micros>>);

/// A member of this node's configuration that it cannot exchange messages with. That member may be down.
#[derive(Clone, Debug)]
pub struct Unlinked {
    pub member: MemberId,
    pub name: String,
    /// How long this has lasted at least.
    pub duration: Micros,
}

#[doc(hidden)]
impl Node {
    /// The links that are missing now. The durations count from an earlier call, so call it regularly.
    pub fn unlinked(&self) -> Vec<Unlinked> {
        let published = self.published();
        let linked = self.peers().linked();
        let now = clock::now();
        // A node that starts or stops is not expected to have links.
        let replica = published.replica.as_ref().filter(|_| published.phase == Phase::Running);
        let mut missing = replica.map(|it| it.membership.names.clone()).unwrap_or_default();
        missing.retain(|member, _| *member != self.member() && !linked.contains(member));
        let mut since = self.missing_since.0.lock().unwrap_or_else(PoisonError::into_inner);
        since.retain(|member, _| missing.contains_key(member));
        let describe = |(member, name)| {
            let duration = now.saturating_sub(*since.entry(member).or_insert(now));
            Unlinked { member, name, duration }
        };
        missing.into_iter().map(describe).collect()
    }
}
