//! One other node, as this one reaches it.

use super::address::Addresses;
use super::attempt::Attempts;
use super::fault::PeerFault;
use super::groups::Guests;
use super::queue::Outbox;
use super::resolve::Names;
use crate::clock;
use holdfast_consensus::Micros;
use holdfast_consensus::handshake::NEWEST_PROTOCOL;
use holdfast_consensus::message::SendLane;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, watch};

/// Bytes that may wait for one peer in the urgent lane.
const URGENT_BYTES: usize = 4 << 20;
/// Bytes that may wait for one peer in the bulk lane; above the core's window for one peer.
const BULK_BYTES: usize = 32 << 20;
/// Nodes are started one after the other, and restarted: that somebody is not there yet is worth a line
/// only after this long.
const PATIENCE: Micros = 3_000_000;

/// Why there is no connection.
#[derive(Clone, Debug)]
struct Trouble {
    since: Micros,
    text: String,
}

/// A peer with its outgoing queues.
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) names: Names,
    pub(super) attempts: Attempts,
    at: Mutex<Addresses>,
    trouble: Mutex<Option<Trouble>>,
    urgent: Outbox,
    bulk: Outbox,
    pub(super) guests: [Guests; 2],
    /// Dial now: the peer was just seen alive, or another address of it is known.
    nudge: [Notify; 2],
    /// The protocol that it is dialled with: the newest one that both sides are known to speak.
    pub(super) protocol: watch::Sender<u16>,
    /// False while the configuration in the log does not list it: then nobody dials it.
    pub(super) wanted: watch::Sender<bool>,
    /// When its last message came; zero before the first.
    heard: AtomicU64,
    /// Start of its process that was met last.
    boot: AtomicU64,
    /// Rises when its connections are found to lead nowhere.
    pub(super) silences: watch::Sender<u64>,
}

impl Peer {
    pub(super) fn new(name: &str, at: Addresses) -> Self {
        Self {
            name: name.to_owned(),
            names: Names::default(),
            attempts: Attempts::default(),
            at: Mutex::new(at),
            trouble: Mutex::default(),
            urgent: Outbox::new(URGENT_BYTES),
            bulk: Outbox::new(BULK_BYTES),
            guests: Default::default(),
            nudge: [Notify::new(), Notify::new()],
            protocol: watch::Sender::new(NEWEST_PROTOCOL),
            wanted: watch::Sender::new(true),
            heard: AtomicU64::new(0),
            boot: AtomicU64::new(0),
            silences: watch::Sender::new(0),
        }
    }

    pub(super) fn outbox(&self, lane: SendLane) -> &Outbox {
        match lane {
            SendLane::Urgent => &self.urgent,
            SendLane::Bulk => &self.bulk,
        }
    }

    pub(super) fn nudge(&self, lane: SendLane) -> &Notify {
        match lane {
            SendLane::Urgent => &self.nudge[0],
            SendLane::Bulk => &self.nudge[1],
        }
    }

    /// It is alive, or may be found elsewhere: whoever pauses between two dials dials now.
    pub(super) fn nudge_all(&self) {
        self.nudge.iter().for_each(Notify::notify_one);
    }

    pub(super) fn protocol(&self) -> u16 {
        *self.protocol.borrow()
    }

    /// It dialled us with this protocol. A lower one than is known says nothing: it may have been
    /// told of ours before this node was upgraded.
    pub(super) fn speaks(&self, protocol: u16) {
        self.protocol.send_if_modified(|known| {
            let newer = protocol > *known;
            *known = protocol.max(*known);
            newer
        });
    }

    /// Waits until it is known to speak a newer protocol than this.
    pub(super) async fn outgrows(&self, protocol: u16) {
        let mut known = self.protocol.subscribe();
        if known.wait_for(|known| *known > protocol).await.is_err() {
            // The sender lives in `self`.
            std::future::pending::<()>().await;
        }
    }

    pub(super) fn at(&self) -> MutexGuard<'_, Addresses> {
        self.at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// It says where it listens, on a connection from `source`.
    pub(super) fn told(&self, addresses: &[String], source: IpAddr) {
        if self.at().told(addresses, source) {
            self.nudge_all();
        }
    }

    /// Another member has met it there.
    pub(super) fn rumour(&self, address: &str) {
        if self.at().rumoured(address) {
            self.nudge_all();
        }
    }

    fn trouble(&self) -> MutexGuard<'_, Option<Trouble>> {
        self.trouble.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// It was met at this address. True if it was somewhere else before.
    pub(super) fn met(&self, address: &str) -> bool {
        *self.trouble() = None;
        self.at().met(address)
    }

    /// It was not reached.
    pub(super) fn missed(&self, address: Option<&str>, fault: &PeerFault) {
        let now = clock::now();
        let text = match (address, fault) {
            // It names the address itself.
            (None, _) | (_, PeerFault::WrongName { .. }) => format!(": {fault}"),
            (Some(address), _) => format!(" at {address}: {fault}"),
        };
        if let Some(address) = address {
            self.at().failed(address);
        }
        let mut trouble = self.trouble();
        let since = trouble.as_ref().map_or(now, |trouble| trouble.since);
        // What lies in a configuration does not pass by itself.
        let since = if fault.reason().is_some() { 0 } else { since };
        *trouble = Some(Trouble { since, text });
    }

    /// Why it is not reached, to be put behind its name, once that has lasted for a while.
    pub(super) fn why_missed(&self) -> Option<String> {
        let trouble = self.trouble();
        let lasting = trouble.as_ref().filter(|t| clock::now().saturating_sub(t.since) >= PATIENCE);
        lasting.map(|trouble| trouble.text.clone())
    }

    /// It was met as this start of its process. What an earlier one said does not mean that this one
    /// answers: it may be held, or still busy with its files.
    pub(super) fn is_start(&self, boot: u64) {
        if self.boot.swap(boot, Ordering::Relaxed) != boot {
            self.heard.store(0, Ordering::Relaxed);
        }
    }

    /// A message came from it.
    pub(super) fn hear(&self) {
        self.heard.store(clock::now(), Ordering::Relaxed);
    }

    /// When the last message of this start came. None before the first: who never sent any may not be able to.
    pub(super) fn heard(&self) -> Option<Micros> {
        Some(self.heard.load(Ordering::Relaxed)).filter(|at| *at > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_an_earlier_start_said_is_no_sign_that_this_one_answers() {
        let peer = Peer::new("n2", Addresses::default());
        peer.is_start(1);
        peer.hear();
        peer.is_start(1);
        assert!(peer.heard().is_some(), "the other lane met the same start");
        peer.is_start(2);
        assert_eq!(peer.heard(), None);
    }
}
