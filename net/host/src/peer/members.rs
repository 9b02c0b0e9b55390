//! What the transport knows of the configuration: whom it dials, whose connection rests on an older one,
//! who was met, and whether this node itself was removed.

use super::session::{Met, Standing};
use super::{PEERS_MAX, PeerAddress, Shared, dial, has_cluster};
use crate::clock;
use crate::peer::address::Addresses;
use crate::peer::remote::Peer;
use crate::vital::vital;
use holdfast_consensus::capabilities::Capabilities;
use holdfast_consensus::duty::membership::KnownPeer;
use holdfast_consensus::handshake::{Hello, HelloRefusal, PROTOCOL_VERSION, is_out};
use holdfast_consensus::message::SendLane;
use holdfast_consensus::{Index, MemberId, Membership};
use holdfast_env as env;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

/// How soon it shows that somebody else leads.
const HANDOVER_LOOK: Duration = Duration::from_millis(5);

/// The status of the configuration in this node's hello.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Configured {
    /// The index of its entry, or zero if that is not known yet.
    pub at: Index,
    /// False while it may still be replaced by another.
    pub committed: bool,
    /// The last entry in the log of this node whose configuration names it; zero before it was a member.
    pub named: Index,
}

/// Who has presented itself, by member id. Members are kept while they are away, others as long as they
/// are here.
#[derive(Debug, Default)]
pub(super) struct Acquaintances(BTreeMap<MemberId, KnownPeer>);

impl Acquaintances {
    fn arrived(&mut self, hello: &Hello, understands: Capabilities, settled: Index) {
        if self.0.len() >= PEERS_MAX && !self.0.contains_key(&hello.member) {
            return;
        }
        let fresh = || KnownPeer { hello: hello.clone(), understands, settled, connections: 0 };
        let known = self.0.entry(hello.member).or_insert_with(fresh);
        known.connections += 1;
        // An earlier start is that of a copied or restored directory.
        if hello.boot >= known.hello.boot {
            (known.hello, known.understands) = (hello.clone(), understands);
            known.settled = settled;
        }
    }

    pub(super) fn gone(&mut self, member: MemberId, is_member: bool) {
        let Some(known) = self.0.get_mut(&member) else { return };
        known.connections = known.connections.saturating_sub(1);
        if known.connections == 0 && !is_member {
            self.0.remove(&member);
        }
    }

    /// The latest start of a member.
    pub(super) fn boot(&self, member: MemberId) -> Option<u64> {
        self.0.get(&member).map(|met| met.hello.boot)
    }

    pub(super) fn all(&self) -> BTreeMap<MemberId, KnownPeer> {
        self.0.clone()
    }
}

/// Who else bears the name of `peer` by now, if that is certain: the configuration of this node has the
/// name under another id, and is at least as new as what the peer knows.
fn namesake(me: &Hello, configured: Configured, peer: &Hello, settled: Index) -> Option<MemberId> {
    let names = &me.membership.names;
    let outlived =
        configured.committed && configured.at >= settled && !names.contains_key(&peer.member);
    let mut others = names.iter().filter(|(_, name)| outlived && **name == peer.name);
    others.next().map(|(member, _)| *member)
}

impl Shared {
    /// Notes what a peer says that was just met. Returns false if another member bears its name by now.
    pub(super) fn learn(self: &Arc<Self>, met: &Met) -> bool {
        let (peer, settled) = (&met.peer, met.said.settled);
        let (me, configured) = self.card();
        let mut acquaintances = self.acquaintances.write().unwrap_or_else(PoisonError::into_inner);
        acquaintances.arrived(peer, met.said.understands, settled);
        drop(acquaintances);
        self.remember(&me, met);
        self.judge(&me, configured, peer, settled);
        // An empty node finds the others by the address of one.
        if has_cluster(peer) {
            let joins = !has_cluster(&me) && me.forming.is_none();
            for (name, address) in met.said.others.iter().filter(|(name, _)| *name != me.name) {
                let known = if joins { self.dialled(name) } else { self.peer(name) };
                if let Some(known) = known {
                    known.rumour(address);
                }
            }
        }
        namesake(&me, configured, peer, settled).is_none()
    }

    /// Keeps why this node is no member any more, if the hello of a peer proves it.
    fn judge(&self, me: &Hello, configured: Configured, peer: &Hello, settled: Index) {
        if !is_out(me, configured.named, peer, settled) {
            return;
        }
        // Said once; whoever runs the node asks for it.
        self.removal.get_or_init(|| {
            let members = peer.membership.names.values().map(String::as_str);
            let why = format!(
                "this node was removed from the cluster with entry {settled}, according to \
                 {}, whose members are {}. Its data is kept. To use the machine again, start \
                 it with an empty data_dir and run `holdfast cluster join {}`",
                peer.name,
                members.collect::<Vec<_>>().join(", "),
                me.name
            );
            (settled, why)
        });
    }

    /// Another configuration stands in the log of this node. What a peer said before may mean more now: who was
    /// behind then did not know yet that it had been a member.
    pub(super) fn judge_again(&self) {
        let (me, configured) = self.card();
        let met = self.acquaintances.read().unwrap_or_else(PoisonError::into_inner).all();
        for known in met.values() {
            self.judge(&me, configured, &known.hello, known.settled);
        }
    }

    /// Remembers what a peer says of itself and of others, and keeps for the core loop what it remembers of this
    /// node.
    fn remember(&self, me: &Hello, met: &Met) {
        let (peer, said) = (&met.peer, &met.said);
        if !has_cluster(me) || met.standing != Standing::Admitted {
            return;
        }
        // First into the memory: a group that opens meanwhile finds it there.
        self.in_groups.learn(&said.in_groups);
        self.groups.tell(peer, &said.in_groups);
        let mut witness = self.witness();
        // The first release says a term that need not be durable.
        if peer.protocol > PROTOCOL_VERSION {
            witness.met(peer);
        }
        for told in said.testimonies.iter().filter(|told| told.of != me.member) {
            // Whoever is no member has nothing to come back to.
            if me.membership.names.contains_key(&told.of) {
                witness.learn(told);
            }
        }
        drop(witness);
        let mine = said.testimonies.iter().filter(|told| told.of == me.member);
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        told.extend(mine);
        // The latest are as good as all of them.
        let surplus = told.len().saturating_sub(PEERS_MAX);
        told.drain(..surplus);
    }

    /// Why a peer that was dialled is not the one that was meant, if another member bears its name.
    pub(super) fn outlived(&self, met: &Met) -> Option<HelloRefusal> {
        let (me, configured) = self.card();
        let known = namesake(&me, configured, &met.peer, met.said.settled)?;
        let Hello { name, member, .. } = met.peer.clone();
        let admitted = met.standing == Standing::Admitted;
        admitted.then(|| HelloRefusal::Stranger { name, member, known: known.to_string() })
    }

    /// Returns once a connection with this peer rests on a configuration that is no longer in force: of one
    /// that waits to be taken in, or that was removed. It introduces itself again, and learns what is new.
    pub(super) async fn outdated(&self, standing: Standing, member: MemberId) {
        let mut news = self.news.subscribe();
        loop {
            if news.changed().await.is_err() {
                return std::future::pending().await;
            }
            let (me, configured) = self.card();
            let names = &me.membership.names;
            let is_out = configured.committed && !names.is_empty() && !names.contains_key(&member);
            if standing == Standing::Waiting || is_out {
                let until = clock::instant() + self.setup.pace.silent;
                while self.may_hand_over(standing, member) && clock::instant() < until {
                    env::sleep(HANDOVER_LOOK).await;
                }
                return;
            }
        }
    }

    /// True while a leader that has led its own removal hands over, or may have: until another one leads. It ends once
    /// it is told, and who still follows it would take that for its death and campaign against its heir.
    fn may_hand_over(&self, standing: Standing, member: MemberId) -> bool {
        let leader = MemberId(self.leader.load(Ordering::Relaxed));
        leader == member || standing == Standing::Admitted && leader == MemberId::default()
    }

    /// The peer of this name, which is dialled from now on if it was not.
    pub(super) fn dialled(self: &Arc<Self>, name: &str) -> Option<Arc<Peer>> {
        let mut peers = self.peers.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(peer) = peers.get(name) {
            peer.wanted.send_if_modified(|wanted| !std::mem::replace(wanted, true));
            return Some(Arc::clone(peer));
        }
        if peers.len() >= PEERS_MAX {
            return None;
        }
        let at = |list: &[PeerAddress]| {
            list.iter().find(|at| at.name == name).map(|at| at.address.clone())
        };
        let at = Addresses::new(at(&self.setup.listed), at(&self.setup.remembered));
        let peer = Arc::new(Peer::new(name, at));
        peers.insert(name.to_owned(), Arc::clone(&peer));
        // The caller may be on another thread than the transport.
        let _entered = self.runtime.enter();
        for lane in [SendLane::Urgent, SendLane::Bulk] {
            let dialing = dial::dial_loop(Arc::clone(self), Arc::clone(&peer), lane);
            let mut closed = self.closed.subscribe();
            vital("connection to a peer", async move {
                tokio::select! {
                    biased;
                    () = dialing => {}
                    _ = closed.wait_for(|closed| *closed) => {}
                }
            });
        }
        Some(peer)
    }

    /// Dials the members of this configuration and nobody else; those of `initial_members` while there
    /// is none.
    pub(super) fn dial_members(self: &Arc<Self>, membership: &Membership) {
        let me = self.me().name;
        let names: Vec<&String> = match membership.names.is_empty() {
            true => self.setup.listed.iter().map(|at| &at.name).collect(),
            false => membership.names.values().collect(),
        };
        for name in names.iter().filter(|name| ***name != me) {
            self.dialled(name);
        }
        if membership.names.is_empty() {
            return;
        }
        for peer in self.peers().into_iter().filter(|peer| !names.contains(&&peer.name)) {
            self.part_with(peer);
        }
    }

    /// Ceases to dial somebody who is no member any more. A leader that has led its own removal still needs the
    /// answers of those to whom it hands over.
    pub(super) fn part_with(self: &Arc<Self>, peer: Arc<Peer>) {
        let shared = Arc::clone(self);
        let _entered = self.runtime.enter();
        env::spawn(async move {
            env::sleep(shared.setup.pace.silent).await;
            let members = shared.me().membership.names;
            if !members.values().any(|name| *name == peer.name) {
                peer.wanted.send_if_modified(|wanted| std::mem::replace(wanted, false));
            }
        });
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::peer::{Pace, Peers, Setup, samples};
    use tokio::time::timeout;

    /// Somebody who is connected now.
    pub(crate) fn acquaintance(name: &str, member: u64, cluster: u128) -> KnownPeer {
        let hello = samples::hello(name, member, cluster);
        let understands = Capabilities::THIS_BUILD;
        KnownPeer { hello, understands, settled: Index(0), connections: 1 }
    }

    #[test]
    fn members_are_remembered_while_they_are_away_and_others_only_while_they_are_here() {
        let mut met = Acquaintances::default();
        let (old, new) = (Capabilities::FIRST_RELEASE, Capabilities::THIS_BUILD);
        let hello = |boot| Hello { boot, ..samples::hello("n2", 2, 7) };
        met.arrived(&hello(3), new, Index(0));
        met.arrived(&hello(2), old, Index(0));
        let all = met.all();
        let n2 = &all[&MemberId(2)];
        assert_eq!((n2.hello.boot, n2.understands, n2.connections), (3, new, 2));
        met.gone(MemberId(2), true);
        met.gone(MemberId(2), true);
        assert_eq!(met.all()[&MemberId(2)].connections, 0);
        met.arrived(&samples::hello("n9", 9, 0), new, Index(0));
        met.gone(MemberId(9), false);
        assert!(!met.all().contains_key(&MemberId(9)));
    }

    #[test]
    fn a_name_passes_on_only_by_a_configuration_that_is_committed_and_not_older() {
        let of = |ids: [u64; 2]| {
            Membership::of_voters(
                ids.map(|id| (MemberId(id), if id == 1 { "n1" } else { "n2" }.into())),
            )
        };
        let me = Hello { membership: of([1, 5]), ..samples::hello("n1", 1, 7) };
        let at = |at, committed| Configured { at: Index(at), committed, named: Index(at) };
        let (old, new) = (samples::hello("n2", 2, 7), samples::hello("n2", 5, 7));
        assert_eq!(namesake(&me, at(9, true), &old, Index(4)), Some(MemberId(5)));
        assert_eq!(namesake(&me, at(9, false), &old, Index(4)), None, "it may be replaced yet");
        assert_eq!(namesake(&me, at(9, true), &old, Index(12)), None, "it may know more");
        assert_eq!(namesake(&me, at(9, true), &new, Index(4)), None);
    }

    #[tokio::test]
    async fn a_leader_that_was_removed_is_told_only_when_another_one_leads() {
        let (gone, heir) = (MemberId(2), MemberId(3));
        let pace = Pace { silent: Duration::from_secs(3600), ..Pace::default() };
        let (me, setup) = (samples::hello("n1", 1, 7), Setup { pace, ..Setup::default() });
        let peers = Peers::new(me, setup, Arc::default(), Arc::new(|_| {}));
        let mut told = std::pin::pin!(peers.shared.outdated(Standing::Admitted, gone));
        let mut is_told = async |within| timeout(within, &mut told).await.is_ok();
        peers.led_by(Some(gone));
        assert!(!is_told(HANDOVER_LOOK).await);
        let rest = Membership::of_voters([(MemberId(1), "n1".into()), (heir, "n3".into())]);
        let settled = Configured { at: Index(9), committed: true, named: Index(9) };
        peers.present_member(settled, |me| me.membership = rest);
        assert!(!is_told(4 * HANDOVER_LOOK).await, "it still hands over");
        peers.led_by(None);
        assert!(!is_told(4 * HANDOVER_LOOK).await, "its end would start a second campaign");
        peers.led_by(Some(heir));
        assert!(is_told(Duration::from_secs(60)).await);
    }
}
