//! Exchanges handshakes with nodes that are not members, to find rival clusters.

use super::address::Addresses;
use super::fault::PeerFault;
use super::open::{DialTarget, Opener};
use super::remote::Peer;
use super::{PEERS_MAX, Peers, Shared};
use crate::clock;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::message::SendLane;
use holdfast_consensus::rivals::{Rivals, Served, is_restored};
use holdfast_consensus::wire::Introduction;
use holdfast_env as env;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A peer that times out may be starting, so it is tried this often.
const ATTEMPTS: usize = 3;
const PROBE_EVERY: Duration = Duration::from_secs(1);

/// Names and addresses.
type Targets = BTreeSet<(String, String)>;

/// What handshakes have shown about rival clusters.
#[derive(Debug)]
pub(super) struct Sightings {
    rivals: Mutex<Rivals>,
    /// `initial_members`, and the peers that rivals have named.
    targets: Mutex<Targets>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sightings {
    pub(super) fn new(listed: &[super::PeerAddress]) -> Self {
        Self {
            rivals: Mutex::new(Rivals::new(listed.iter().map(|at| at.name.clone()).collect())),
            targets: Mutex::new(
                listed.iter().map(|at| (at.name.clone(), at.address.clone())).collect(),
            ),
        }
    }

    pub(super) fn served(&self) -> Served {
        lock(&self.rivals).served()
    }

    pub(super) fn record(&self, me: &Hello, peer: &Hello, introduction: &Introduction) {
        let mut rivals = lock(&self.rivals);
        if rivals.observe(clock::now(), me, peer, introduction.served) {
            // The next handshake must say whether this member yields, even if its replica does not run yet.
            rivals.displacing(clock::now(), me);
            drop(rivals);
            let mut targets = lock(&self.targets);
            let room = PEERS_MAX.saturating_sub(targets.len());
            targets.extend(introduction.others.iter().take(room).cloned());
        }
    }
}

impl Peers {
    pub(crate) fn rivals(&self) -> MutexGuard<'_, Rivals> {
        lock(&self.shared.sightings.rivals)
    }

    /// The rivals because of which this member must not serve.
    pub(crate) fn displacing(&self) -> BTreeSet<String> {
        let me = self.shared.me.read().unwrap_or_else(PoisonError::into_inner);
        self.rivals().displacing(clock::now(), &me.0)
    }

    /// Connects once to each target, and then to those that they have named.
    pub(crate) async fn probe(&self) {
        let listed = targets(&self.shared);
        probe_all(Arc::clone(&self.shared), listed.clone()).await;
        probe_all(Arc::clone(&self.shared), &targets(&self.shared) - &listed).await;
    }
}

/// The source of a restored member may return at any time, and may not know the member's address. A member that yields
/// must learn when its rival does.
pub(super) async fn probe_loop(shared: Arc<Shared>) {
    let mut closed = shared.closed.subscribe();
    while env::timeout(PROBE_EVERY, closed.wait_for(|closed| *closed)).await.is_err() {
        if is_restored(&shared.me()) || shared.sightings.served() == Served::Yields {
            // An unreachable node must not delay the next handshake with the others.
            env::spawn(probe_all(Arc::clone(&shared), targets(&shared)));
        }
    }
}

/// Members are left out, because they are dialled anyway.
fn targets(shared: &Shared) -> Targets {
    let (me, mut all) = (shared.me(), lock(&shared.sightings.targets).clone());
    all.retain(|(name, _)| *name != me.name && me.membership.names.values().all(|it| it != name));
    all
}

async fn probe_all(shared: Arc<Shared>, targets: Targets) {
    let probes = targets.into_iter().map(|at| env::spawn(probe(Arc::clone(&shared), at)));
    env::join_all(probes.collect()).await;
}

/// The handshake itself records a rival.
async fn probe(shared: Arc<Shared>, (name, address): (String, String)) {
    let peer = Peer::new(&name, Addresses::new(None, None));
    let target = DialTarget { address: &address, at: None };
    let mut opener = Opener::new(&shared, &peer, SendLane::Urgent);
    for _ in 0..ATTEMPTS {
        let opened = opener.open(target).await;
        if !matches!(opened, Err(PeerFault::Timeout(_))) {
            break;
        }
    }
}
