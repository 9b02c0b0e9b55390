//! Peer records detect rolled-back and cloned directories. The nodes and transports run in one
//! process, with real disks and sockets.

use crate::common::{PATIENCE, copy_dir};
use crate::groups::example::{Tally, add, open, open_all, start, stop};
use crate::groups::run;
use crate::members::hello;
use holdfast_consensus::handshake::Hello;
use holdfast_consensus::message::{Message, SendLane};
use holdfast_consensus::{LogId, MemberId, Membership, Term};
use holdfast_net::config::{MemberEntry, Settings};
use holdfast_net::group::Group;
use holdfast_net::node::{self, Running};
use holdfast_net::peer::{PeerAddress, Peers};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

const FORGOTTEN: &str = "others remember more";

async fn until<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let found = async {
        loop {
            match attempt() {
                Some(value) => return value,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(PATIENCE / 2, found).await.expect(what)
}

fn put_back(backup: &Path, dir: &Path) {
    fs::remove_dir_all(dir).expect("removed");
    copy_dir(backup, dir);
}

/// Addresses and listeners for three nodes that start one by one.
async fn places() -> (Vec<MemberEntry>, [TcpListener; 3]) {
    let bound = async || TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let listeners = [bound().await, bound().await, bound().await];
    let entry = |(at, number): (&TcpListener, u8)| {
        format!("n{number}={}", at.local_addr().expect("bound")).parse().expect("a member")
    };
    (listeners.iter().zip(1..).map(entry).collect(), listeners)
}

fn start_one(root: &Path, members: &[MemberEntry], node: usize, listener: TcpListener) -> Running {
    let settings = Settings {
        name: Some(members[node].name.clone()),
        data_dir: Some(root.join(&members[node].name)),
        peer_addr: Some(members[node].peer.clone()),
        initial_members: Some(members.to_vec()),
        ..Settings::default()
    };
    node::Node::builder(settings.validate().expect("sound")).start(listener).expect("it starts")
}

/// A transport without a node, which dials only the given peers.
fn transport(me: &Hello, listener: TcpListener, dials: &[&MemberEntry]) -> Peers {
    let at = |m: &&MemberEntry| PeerAddress { name: m.name.clone(), address: m.peer.clone() };
    let me = Hello { membership: Membership::default(), ..me.clone() };
    let dials = dials.iter().map(at).collect();
    Peers::start(listener, me, dials, None, Arc::default(), Arc::new(|_| {}))
}

async fn all_ready(nodes: &[Running]) {
    let ready = |running: &Running| running.node.published().not_ready().is_none();
    until("all are ready", || nodes.iter().all(ready).then_some(())).await;
}

/// The term of a member that a directory remembers, and the last index that it acknowledged in that term.
fn written(dir: &Path, member: MemberId) -> Option<(u64, u64)> {
    let text = fs::read_to_string(dir.join("peers")).ok()?;
    let line = text.lines().find(|line| line.starts_with(&format!("member {} ", member.0)))?;
    let term = line.split_once(" had term ")?.1.split(' ').next()?;
    Some((term.parse().ok()?, line.rsplit(' ').next()?.parse().ok()?))
}

#[test]
fn a_stale_copy_is_recognised_although_every_directory_was_moved() {
    let dir = tempfile::tempdir().expect("a directory");
    let (old, new) = (dir.path().join("old"), dir.path().join("new"));
    run(async {
        let nodes = start(&old).await.expect("three nodes");
        all_ready(&nodes).await;
        stop(nodes).await.expect("an orderly end");
    });
    copy_dir(&old.join("n3"), &new.join("n3"));
    run(async {
        let nodes = start(&old).await.expect("three nodes");
        all_ready(&nodes).await;
        // Bootstrapping a group adds a few entries in the same term.
        open_all(&nodes, 1).await.expect("group 1");
        let n3 = nodes[2].node.member();
        let last = nodes[2].node.published().replica.as_ref().expect("it runs").last;
        let heard = |running: &Running| {
            let memories = running.node.peers().memories();
            memories.iter().any(|told| told.of == n3 && told.acked.index >= last.index)
        };
        let witness = until("somebody has heard n3", || nodes[..2].iter().position(heard)).await;
        stop(nodes).await.expect("an orderly end");
        let kept = written(&old.join(format!("n{}", witness + 1)), n3);
        // The leader hands over when it stops, and a later term starts without acknowledgements.
        assert!(
            kept >= Some((last.term.0, last.index.0)),
            "an orderly end writes down the last moments: {kept:?}"
        );
    });
    for name in ["n1", "n2"] {
        copy_dir(&old.join(name), &new.join(name));
    }
    run(async {
        let nodes = start(&new).await.expect("three nodes");
        until("n3 is held", || {
            let why = nodes[2].node.published().not_ready();
            why.expect("it takes part with less than it had").contains(FORGOTTEN).then_some(())
        })
        .await;
        all_ready(&nodes[..2]).await;
    });
}

/// The reason why a group is fenced, or has stopped in order to be fenced.
async fn found_out(group: &Group<Tally>) -> String {
    until("the group is found out", || {
        let status = group.status();
        let why = status.not_ready().expect("it takes part with less than it had");
        why.contains(FORGOTTEN).then(|| why.to_owned())
    })
    .await
}

/// Copies the directory of group 1 on n3, which then acknowledges more, and stops.
async fn outdate(root: &Path, nodes: &[Running]) -> Vec<Group<Tally>> {
    let groups = open_all(nodes, 1).await.expect("group 1");
    add(&groups[2], 1).await.expect("it works");
    groups[2].stop().await;
    copy_dir(&root.join("n3/groups/1"), &root.join("backup"));
    let again = open(&nodes[2].node, 1).await.expect("it lacks nothing");
    add(&again, 1).await.expect("and takes part");
    // A replica that the quorum does not need may not have acknowledged anything yet.
    groups[1].stop().await;
    while add(&again, 0).await.is_err() {}
    again.stop().await;
    groups
}

#[test]
fn a_rolled_back_group_is_fenced_until_its_directory_is_removed() {
    let root = tempfile::tempdir().expect("a directory");
    let (root, dir) = (root.path(), root.path().join("n3/groups/1"));
    run(async {
        let nodes = start(root).await.expect("three nodes");
        outdate(root, &nodes).await;
        put_back(&root.join("backup"), &dir);
        let stale = open(&nodes[2].node, 1).await.expect("to be held is a state");
        let why = found_out(&stale).await;
        assert!(why.contains("groups/1"), "the remedy names the folder: {why}");
        all_ready(&nodes).await;
        stale.stop().await;
        fs::remove_dir_all(&dir).expect("removed");
        let _second = open(&nodes[1].node, 1).await.expect("it lacks nothing");
        let fresh = open(&nodes[2].node, 1).await.expect("an empty member");
        assert_eq!(add(&fresh, 1).await.expect("it is taken in"), 3);
        stop(nodes).await.expect("an orderly end");
    });
}

#[test]
fn a_group_rollback_is_detected_by_a_late_peer_that_does_not_run_it() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    run(async {
        let nodes = start(root).await.expect("three nodes");
        outdate(root, &nodes).await;
        stop(nodes).await.expect("an orderly end");
    });
    put_back(&root.join("backup"), &root.join("n3/groups/1"));
    // The file may contain records about n3 that its peers sent it.
    fs::remove_file(root.join("n3/peers")).expect("removed");
    run(async {
        let (members, [first, _, third]) = places().await;
        let n3 = start_one(root, &members, 2, third);
        let stale = open(&n3.node, 1).await.expect("nobody contradicts it");
        assert_eq!(stale.status().replica.fenced, None);
        let _n1 = start_one(root, &members, 0, first);
        found_out(&stale).await;
        assert!(stale.status().stopped.is_some());
        // The group reports the reason shortly before it releases its directory.
        let again = loop {
            match open(&n3.node, 1).await {
                Ok(again) => break again,
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        };
        assert!(again.status().replica.fenced.is_some() && root.join("n3/groups/1/held").exists());
    });
}

#[test]
fn a_copied_group_waits_for_its_voters_even_after_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let old = dir.path().join("old");
    let new = dir.path().join("new");
    run(async {
        let nodes = start(&old).await.expect("three nodes");
        open_all(&nodes, 1).await.expect("group 1");
        stop(nodes).await.expect("an orderly end");
    });
    copy_dir(&old, &new);
    // Group 0 passes its check, while group 1 stays closed.
    run(async {
        let nodes = start(&new).await.expect("three nodes");
        all_ready(&nodes).await;
        stop(nodes).await.expect("an orderly end");
    });
    run(async {
        let (members, [first, second, third]) = places().await;
        let pair = [start_one(&new, &members, 1, second), start_one(&new, &members, 2, third)];
        all_ready(&pair).await;
        let opening = async { tokio::join!(open(&pair[0].node, 1), open(&pair[1].node, 1)).1 };
        let mut opening = std::pin::pin!(opening);
        // A node that has not opened the group cannot say how far its log reaches.
        let n1 = start_one(&new, &members, 0, first);
        all_ready(std::slice::from_ref(&n1)).await;
        let early = tokio::time::timeout(Duration::from_secs(2), &mut opening).await;
        assert!(early.is_err(), "the group runs before n1 has reported its log");
        let why = pair[1].node.host().copy_waits(1).expect("it says why");
        assert!(why.contains("waits for n1 to"), "{why}");
        let group = tokio::join!(opening, open(&n1.node, 1)).0.expect("it lacks nothing");
        assert_eq!(group.status().replica.fenced, None);
    });
}

#[test]
fn a_late_peer_record_applies_to_a_member_in_a_higher_term() {
    let root = tempfile::tempdir().expect("a directory");
    let mut hellos = Vec::new();
    run(async {
        let nodes = start(root.path()).await.expect("three nodes");
        all_ready(&nodes).await;
        hellos.extend(nodes.iter().map(|running| running.node.peers().me()));
        stop(nodes).await.expect("an orderly end");
    });
    run(async {
        let (members, [first, second, third]) = places().await;
        let candidate = transport(&hellos[1], second, &[&members[0]]);
        let witness = transport(&hellos[2], third, &[&members[0]]);
        let n1 = start_one(root.path(), &members, 0, first);
        let (node, id) = (Arc::clone(&n1.node), hellos[0].member);
        // Its last handshake is the one that includes its volume.
        let before = until("the witness has met it", || {
            let met = witness.known_peers().remove(&id)?;
            (met.hello.volume > 0 && met.connections == 4).then_some(met.hello)
        })
        .await;
        let (term, last) = (Term(before.term.0 + 1), before.durable);
        until("its term rises", || {
            let vote = Message::Vote { term, pre: false, last, transfer: false };
            drop(candidate.send(id, vote, SendLane::Urgent));
            (node.peers().me().term == term).then_some(())
        })
        .await;
        // What the member acknowledged in the run that was rolled back.
        let (term, result) = (before.term, Ok(LogId::new(before.term.0, last.index.0 + 5)));
        let acked = Message::AppendReply { term, round: 1, result, promise: 0, low: false };
        witness.witness(hellos[2].member, id, &acked);
        witness.present(true, |_| {});
        until("it stops", || node.published().not_ready().filter(|why| why.contains(FORGOTTEN)))
            .await;
        assert!(n1.join().await.is_err() && root.path().join("n1/held").exists());
    });
}

/// The handshake of a clone from the same image, with the same start and URL.
fn clone_of(name: &str, member: u64) -> Hello {
    Hello { boot: 2, http: format!("http://{name}.example:7600"), ..hello(name, member) }
}

async fn is_kept_out(twin: &Peers) {
    let refused = || twin.missed().iter().any(|why| why.contains("n2 runs already")).then_some(());
    until("the clone is kept out", refused).await;
}

async fn has_connections(peers: &Peers, count: usize) {
    let met = || peers.known_peers().values().any(|met| met.connections == count).then_some(());
    until("they are connected", met).await;
}

#[test]
fn a_clone_with_an_identical_handshake_is_rejected() {
    run(async {
        let (members, [first, second, third]) = places().await;
        let _n1 = transport(&clone_of("n1", 1), first, &[&members[1]]);
        let member = transport(&clone_of("n2", 2), second, &[&members[0]]);
        has_connections(&member, 4).await;
        is_kept_out(&transport(&clone_of("n2", 2), third, &[&members[0]])).await;
        has_connections(&member, 4).await;
    });
}

#[test]
fn an_earlier_clone_is_disconnected_once_the_member_is_dialled() {
    run(async {
        let (members, [first, second, third]) = places().await;
        let _n1 = transport(&clone_of("n1", 1), first, &[&members[1]]);
        let twin = transport(&clone_of("n2", 2), third, &[&members[0]]);
        has_connections(&twin, 2).await;
        // It dials no peer, so no listener sees it.
        let member = transport(&clone_of("n2", 2), second, &[]);
        is_kept_out(&twin).await;
        has_connections(&member, 2).await;
    });
}
