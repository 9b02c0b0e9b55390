//! Detects clones: two processes with one member id, because a copy of a data directory was started
//! while the original is running.
//!
//! If nothing was written since the copy, peer records cannot distinguish the two, and both could
//! vote. An open connection does not show that the first process is alive, because connections
//! outlive a power loss for a while. This node therefore dials the first process again. If it
//! responds, the second is rejected. Otherwise its connections are closed. If it was alive after
//! all, it reconnects and is then treated as the second process.
//!
//! Invariant: this node talks to one process per member at a time, and admits no other while that
//! process responds at its last address. A member that merely restarted or moved waits for at most
//! one connection attempt.

use super::Shared;
use super::open::{DialTarget, Opener};
use super::session::{Admission, HandshakeResult};
use holdfast_consensus::MemberId;
use holdfast_consensus::handshake::{Hello, HelloRefusal};
use holdfast_consensus::message::SendLane;
use holdfast_consensus::wire::Introduction;
use holdfast_env::timeout;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Marks a [`HelloRefusal::Myself`] as the rejection of a clone. Older builds could not decode a
/// new variant.
const CLONE_REASON: &str = "running member's id";

/// Returns the message for the rejection of a clone, worded to suit both sides.
pub(super) fn describe_clone_rejection(refusal: &HelloRefusal) -> Option<String> {
    let HelloRefusal::Myself { name, what } = refusal else { return None };
    (what == CLONE_REASON).then(|| {
        format!(
            "{name} runs already, and a second process with a copy of its data directory is kept out: stop the \
             second one, and keep its directory, which may have the newer data"
        )
    })
}

/// The values that distinguish two processes of one member.
#[derive(Clone, Debug)]
pub(super) struct Process {
    name: String,
    member: MemberId,
    boot: u64,
    http: String,
    /// A random id, or zero if the build sends none. Clones of one image are equal in all other
    /// fields.
    id: u64,
}

impl Process {
    pub(super) fn of(hello: &Hello, introduction: &Introduction) -> Self {
        let Hello { name, member, boot, http, .. } = hello;
        let (name, http) = (name.clone(), http.clone());
        Self { name, member: *member, boot: *boot, http, id: introduction.process }
    }

    fn is_clone_of(&self, other: &Self) -> bool {
        let ids_differ = self.id > 0 && other.id > 0 && self.id != other.id;
        self.member == other.member
            && (ids_differ || (self.boot, &self.http) != (other.boot, &other.http))
    }
}

/// The process of a member that this node talks to.
struct Admitted {
    process: Process,
    /// The resolved address at which it last responded. A host name may resolve to either clone.
    at: Option<SocketAddr>,
    /// Each of its connections subscribes to this, and closes when it is dropped.
    links: watch::Sender<()>,
}

/// The admitted process of each member that is connected.
#[derive(Default)]
pub(super) struct Processes(Mutex<BTreeMap<MemberId, Admitted>>);

/// Lives as long as a connection.
pub(super) struct Link(Option<watch::Receiver<()>>);

impl Link {
    /// Returns once another process is admitted under the id of this one.
    pub(super) async fn displaced(&mut self) {
        match &mut self.0 {
            Some(link) => while link.changed().await.is_ok() {},
            None => std::future::pending().await,
        }
    }
}

impl Processes {
    fn connected(&self) -> MutexGuard<'_, BTreeMap<MemberId, Admitted>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, admitted| admitted.links.receiver_count() > 0);
        all
    }

    /// Registers a connection, with its address if this node dialled. Closes the connections of any
    /// other process of that member.
    pub(super) fn link(&self, handshake: &HandshakeResult, at: Option<SocketAddr>) -> Link {
        if handshake.admission != Admission::Admitted {
            return Link(None);
        }
        let (process, mut all) =
            (Process::of(&handshake.peer, &handshake.introduction), self.connected());
        all.retain(|_, admitted| !admitted.process.is_clone_of(&process));
        let fresh = || Admitted { process, at, links: watch::Sender::new(()) };
        let admitted = all.entry(handshake.peer.member).or_insert_with(fresh);
        admitted.process.id = admitted.process.id.max(handshake.introduction.process);
        admitted.at = at.or(admitted.at);
        Link(Some(admitted.links.subscribe()))
    }

    /// Returns the name and address of another connected process with the same member id.
    fn conflicting_process(&self, candidate: &Process) -> Option<(String, Option<SocketAddr>)> {
        let all = self.connected();
        let first =
            all.get(&candidate.member).filter(|first| first.process.is_clone_of(candidate))?;
        Some((first.process.name.clone(), first.at))
    }
}

impl Shared {
    /// Returns a rejection if another live process has the member id of `candidate`. `dialled` is
    /// the candidate's address if this node opened the connection.
    pub(super) async fn reject_clone(
        &self,
        candidate: Process,
        dialled: Option<SocketAddr>,
    ) -> Option<HelloRefusal> {
        let (first, at) = self.processes.conflicting_process(&candidate)?;
        // The candidate responded at the address that would be probed, so the first process is
        // gone.
        if dialled.is_some() && (at.is_none() || at == dialled) {
            return None;
        }
        let peer = self.peer(&first)?;
        let address = peer.addresses().last_known().cloned()?;
        // The probe must finish within the candidate's handshake timeout.
        let mut opener = Opener::new(self, &peer, SendLane::Urgent);
        let probe = opener.open(DialTarget { address: &address, at });
        let (_, _, response) = timeout(self.setup.pace.handshake / 2, probe).await.ok()?.ok()?;
        Process::of(&response.peer, &response.introduction)
            .is_clone_of(&candidate)
            .then(|| HelloRefusal::Myself { name: candidate.name, what: CLONE_REASON.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::PeerAddress;
    use crate::peer::samples::{self, transport};
    use holdfast_sim_node::testbed::Testbed;
    use std::time::Duration;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn boot_and_url_distinguish_processes_without_an_id() {
        let of = |boot, id| {
            let hello = Hello { boot, ..samples::hello("n2", 2, 7) };
            Process::of(&hello, &Introduction { process: id, ..Introduction::default() })
        };
        assert!(of(1, 5).is_clone_of(&of(1, 6)) && of(1, 0).is_clone_of(&of(2, 0)));
        assert!(!of(1, 5).is_clone_of(&of(1, 5)) && !of(1, 0).is_clone_of(&of(1, 0)));
        assert!(!of(1, 5).is_clone_of(&of(1, 0)), "one connection of it may speak protocol 1");
    }

    #[test]
    fn dialled_clone_is_rejected_while_the_original_responds() {
        Testbed::run(async {
            let (_member, first) = transport("n2", 2, Vec::new()).await;
            let (_clone, second) = transport("n2", 2, Vec::new()).await;
            let listed = PeerAddress { name: "n2".into(), address: first.clone() };
            let (n1, _) = transport("n1", 1, vec![listed]).await;
            let connected = async {
                while n1.shared.processes.connected().is_empty() {
                    holdfast_env::sleep(Duration::from_millis(10)).await;
                }
            };
            timeout(PATIENCE, connected).await.expect("the member connects");
            let peer = n1.shared.peer("n2").expect("it is dialled");
            let mut opener = Opener::new(&n1.shared, &peer, SendLane::Bulk);
            let rejected = opener.open_unless_clone(&second).await.err();
            let why = rejected.expect("it is refused").to_string();
            assert!(why.contains("n2 runs already"), "{why}");
            assert!(opener.open_unless_clone(&first).await.is_ok());
        });
    }
}
