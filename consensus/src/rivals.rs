//! Decides which of two clusters with the same names may serve. A second one arises from a restore,
//! from a recovery, from a reverted disk, or when a founder loses its directory and bootstraps again.
//!
//! The serving cluster continues, and the starting one yields. A member that yields does not participate in its cluster.
//!
//! Invariants:
//! - A restored member does not start to serve while it sees a quorum of the cluster that it came from. Once it has served,
//!   only a quorum that is serving stops it.
//! - A minority of that cluster never stops it, and neither does a cluster of another lineage.
//! - A member does not start to serve after it has seen a descendant that has served, unless a quorum of its own cluster
//!   is serving. So machines that boot after a recovery do not take the cluster back.
//! - A restored cluster never stops a member of its source that is serving, unless that is a sole voter whose name the
//!   restored cluster uses beside others. Such a voter looks like a wiped founder.

use crate::handshake::Hello;
use crate::quorum::reached;
use crate::types::{ClusterId, Index, MemberId, Micros};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Every restored log continues above this index, which no other log reaches.
pub const RESTORED_ABOVE: Index = Index(1 << 40);
/// How long a rival counts as running after its last handshake. Handshakes repeat far more often.
const RUNS_FOR: Micros = 10_000_000;
/// Bounds the memory that peers can occupy.
const RIVALS_MAX: usize = 64;
/// The bits of a cluster id that a restore inherits from its source. Each half of the id still changes, because some
/// interfaces show only one half.
const LINEAGE: u128 = (u64::MAX as u128) << 32;

/// The id of a cluster that is restored from `source`. Every member thus knows its ancestry from the id alone.
#[must_use]
pub const fn descendant(source: ClusterId, random: ClusterId) -> ClusterId {
    ClusterId(source.0 & LINEAGE | random.0 & !LINEAGE)
}

const fn share_lineage(one: ClusterId, other: ClusterId) -> bool {
    one.0 & LINEAGE == other.0 & LINEAGE
}

/// The cluster and recovery epoch that a state was restored from.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its recovery epoch.
    pub epoch: u64,
}

const fn history(hello: &Hello) -> Source {
    Source { cluster: hello.cluster, epoch: hello.epoch }
}

fn lists(hello: &Hello, name: &str) -> bool {
    hello.membership.names.values().any(|it| it == name)
}

/// True if the member's cluster was restored or recovered at some time.
#[must_use]
pub fn is_restored(hello: &Hello) -> bool {
    hello.durable.index >= RESTORED_ABOVE
}

/// A restore raises the index, so within a lineage the cluster with the lower index is the older one.
fn is_restored_later(member: &Hello, than: &Hello) -> bool {
    is_restored(member) && member.durable.index > than.durable.index
}

/// True if the member commits without any peer, so that no election would reveal a rival.
#[must_use]
pub fn is_sole_voter(hello: &Hello) -> bool {
    hello.membership.voters == [hello.member] && hello.membership.outgoing.is_empty()
}

/// True if the cluster of `me` has gone on and removed it. No peer record shows such a rollback.
fn is_reverted(me: &Hello, peer: &Hello) -> bool {
    is_sole_voter(me)
        && history(me) == history(peer)
        && peer.commit > me.durable.index
        && !peer.membership.names.is_empty()
        && !peer.membership.names.contains_key(&me.member)
}

/// Whether a member has served clients.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Served {
    /// It runs release 0.2.0, which does not say, and never yields to a descendant.
    #[default]
    Unknown,
    /// It has not, or it has yielded since.
    Never,
    /// Only an earlier process has.
    BeforeStart,
    /// This process has.
    SinceStart,
    /// It yields to a rival now.
    Yields,
}

impl Served {
    /// True if the member's cluster is known to have accepted writes.
    #[must_use]
    pub const fn has_served(self) -> bool {
        matches!(self, Self::BeforeStart | Self::SinceStart)
    }

    const fn may_be_serving(self) -> bool {
        matches!(self, Self::SinceStart | Self::Unknown)
    }
}

/// The last handshake of a rival.
#[derive(Clone, Debug)]
struct Seen {
    hello: Hello,
    served: Served,
    at: Micros,
}

/// What one member knows about rival clusters.
#[derive(Clone, Debug)]
pub struct Rivals {
    /// Known only to the member on which the state was restored.
    pub source: Option<Source>,
    /// The backups of an embedded application have no cluster id, so any older rival may be the source.
    pub is_lineage_unknown: bool,
    /// The names in `initial_members`.
    listed: Vec<String>,
    served: Served,
    /// By name.
    seen: BTreeMap<String, Seen>,
    /// The members of its own cluster that were serving at their last handshake.
    serving_peers: BTreeSet<MemberId>,
    /// The members of descendants that had served at their last handshake. Their absence does not bring their writes here.
    descendants: BTreeMap<String, Hello>,
    /// The rivals that have shown this directory to be wiped or reverted. Their absence does not
    /// make it current again.
    superseded_by: BTreeSet<String>,
}

impl Rivals {
    /// For a member with these names in `initial_members`.
    #[must_use]
    pub const fn new(listed: Vec<String>) -> Self {
        Self {
            source: None,
            is_lineage_unknown: false,
            listed,
            served: Served::Never,
            seen: BTreeMap::new(),
            serving_peers: BTreeSet::new(),
            descendants: BTreeMap::new(),
            superseded_by: BTreeSet::new(),
        }
    }

    /// What this member tells its peers.
    #[must_use]
    pub const fn served(&self) -> Served {
        self.served
    }

    /// Records that an earlier process has served. Call it before the first handshake.
    pub const fn recall_service(&mut self) {
        self.served = Served::BeforeStart;
    }

    /// Records that this member is ready for clients.
    pub fn on_ready(&mut self) {
        if self.served != Served::Yields {
            self.served = Served::SinceStart;
            self.descendants.clear();
        }
    }

    /// Records an authenticated handshake. Returns true if the peer is a rival.
    pub fn observe(&mut self, now: Micros, me: &Hello, peer: &Hello, served: Served) -> bool {
        self.seen.retain(|name, seen| *name != peer.name && now < seen.at + RUNS_FOR);
        self.descendants.remove(&peer.name);
        self.serving_peers.remove(&peer.member);
        let is_member = history(me) == history(peer) && me.membership.is_voter(peer.member);
        if is_member && served.may_be_serving() {
            self.serving_peers.insert(peer.member);
        }
        let differs = history(me) != history(peer)
            && ![me.cluster, peer.cluster].contains(&ClusterId::default());
        let is_newer = is_restored_later(peer, me);
        let is_related = lists(me, &peer.name)
            || lists(peer, &me.name)
            || self.listed.iter().any(|name| lists(peer, name))
            || self.source == Some(history(peer))
            // It may be a restore of this cluster under another name.
            || is_newer;
        let is_rival = differs && is_related || is_reverted(me, peer);
        if !is_rival || self.seen.len() >= RIVALS_MAX {
            return false;
        }
        self.seen.insert(peer.name.clone(), Seen { hello: peer.clone(), served, at: now });
        if is_reverted(me, peer) || self.is_wiped_founder(now, me, peer) {
            self.superseded_by = self.seen.keys().cloned().collect();
        }
        // A member that has just joined has no log yet, which says nothing about the age of its cluster.
        let has_log = me.durable.index > Index(0);
        let is_descendant = differs && is_newer && has_log && self.may_share_lineage(me, peer);
        let is_starting = self.served != Served::SinceStart;
        if is_descendant
            && served.has_served()
            && is_starting
            && self.descendants.len() < RIVALS_MAX
        {
            self.descendants.insert(peer.name.clone(), peer.clone());
        }
        true
    }

    const fn may_share_lineage(&self, me: &Hello, peer: &Hello) -> bool {
        self.is_lineage_unknown || share_lineage(me.cluster, peer.cluster)
    }

    /// True if the other members are a quorum that is serving, as during a rolling restart.
    #[must_use]
    pub fn is_cluster_serving(&self, me: &Hello) -> bool {
        reached(&me.membership, |id| self.serving_peers.contains(&id).into()) == 1
    }

    fn running(&self, now: Micros) -> impl Iterator<Item = &Seen> {
        self.seen.values().filter(move |seen| now < seen.at + RUNS_FOR)
    }

    fn members_with(&self, now: Micros, peer: &Hello) -> impl Iterator<Item = &Seen> {
        self.running(now).filter(move |it| history(&it.hello) == history(peer))
    }

    /// The rivals whose clusters have a running quorum of members that count.
    fn live(&self, now: Micros, counts: impl Fn(Served) -> bool) -> impl Iterator<Item = &Hello> {
        self.running(now).map(|seen| &seen.hello).filter(move |peer| {
            let members = || self.members_with(now, peer).filter(|it| counts(it.served));
            reached(&peer.membership, |id| members().any(|it| it.hello.member == id).into()) == 1
        })
    }

    /// True if the peer's cluster lists the name of `me`, and most of its other voters run.
    fn is_wiped_founder(&self, now: Micros, me: &Hello, peer: &Hello) -> bool {
        let members = &peer.membership;
        let others = members.voters.iter().filter(|id| members.name_of(**id) != me.name);
        let running =
            self.members_with(now, peer).map(|it| &it.hello).filter(|it| it.name != me.name);
        is_sole_voter(me)
            && !is_restored(me)
            && me.cluster != peer.cluster
            && lists(peer, &me.name)
            && 2 * running.filter(|it| members.is_voter(it.member)).count() > others.count()
    }

    /// The names of the rivals that are running.
    #[must_use]
    pub fn names(&self, now: Micros) -> Vec<String> {
        self.running(now).map(|it| it.hello.name.clone()).collect()
    }

    /// A member of a live cluster other than the source. At the first start after a restore, it
    /// shows that another node was restored too.
    #[must_use]
    pub fn other_restore(&self, now: Micros) -> Option<String> {
        self.live(now, |_| true)
            .find(|it| self.source != Some(history(it)))
            .map(|it| it.name.clone())
    }

    /// The members of descendants to which `me` yields. They may have stopped since.
    pub fn preferred_descendants(&self, me: &Hello) -> impl Iterator<Item = &Hello> {
        self.descendants.values().filter(|_| !self.is_cluster_serving(me))
    }

    /// True if the cluster of `me` was restored after that of every rival that is running.
    #[must_use]
    pub fn is_newest(&self, now: Micros, me: &Hello) -> bool {
        self.running(now).all(|rival| is_restored_later(me, &rival.hello))
    }

    /// The rivals because of which `me` must not serve. Empty if it may. Its later handshakes say whether it yields.
    pub fn displacing(&mut self, now: Micros, me: &Hello) -> BTreeSet<String> {
        let mut names = self.superseded_by.clone();
        names.extend(self.preferred_descendants(me).map(|it| it.name.clone()));
        // An older sole voter is left out, because it may be a wiped founder or an abandoned restore.
        let precedes = |peer: &&Hello| {
            let is_older =
                self.may_share_lineage(me, peer) && peer.durable.index < me.durable.index;
            self.source == Some(history(peer)) || is_older && peer.membership.voters.len() > 1
        };
        let counts = |served: Served| {
            let has_served = self.served.has_served() || self.is_cluster_serving(me);
            served.may_be_serving() || !has_served && served != Served::Yields
        };
        let older = self.live(now, counts).filter(|_| is_restored(me)).filter(precedes);
        let older = Vec::from_iter(older.map(|it| it.name.clone()));
        if !older.is_empty() {
            // They yield too.
            self.serving_peers.clear();
        }
        names.extend(older);
        if !names.is_empty() {
            self.served = Served::Yields;
        } else if self.served == Served::Yields {
            self.served = Served::Never;
        }
        names
    }
}
