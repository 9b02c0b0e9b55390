//! The leader gives an owner to each partition that has none.
//!
//! Level-triggered: each pass reads what is there and proposes what is missing. A pass of a leader
//! that was deposed meanwhile does no harm: an assignment is refused if the partition has an owner
//! by then, or if the topic is another incarnation.

use super::brokers;
use super::scene::staying;
use super::wishes::Wishes;
use crate::clock;
use crate::node::{Node, Phase};
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::replica::{PeerStatus, ReplicaStatus};
use holdfast_consensus::{Index, MemberId, Micros, Term};
use holdfast_fsm::command::{AssignPartition, PartitionRef};
use holdfast_fsm::records::{Counts, Owner, Topic, VolumeId};
use holdfast_fsm::{Answer, Command, ReadError, View};
use holdfast_partitions::spread::{Planned, Unowned, plan};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Pause between two looks.
const TICK: Duration = Duration::from_millis(100);
/// A pass is made at least this often, in microseconds.
const AT_LEAST_EVERY: Micros = 10_000_000;
/// How long a pass waits for voters that may be on their way, since one arrived or the leader changed:
/// else the first topic of a cluster that is just starting lands on one node.
const ARRIVALS: Micros = 1_000_000;
/// Who has not answered its leader for this long, or for two election timeouts, is given nothing.
const ANSWERED: Micros = 1_000_000;
/// Most assignments of one pass, and of those under way at a time.
const PER_PASS: usize = 1024;
const AT_A_TIME: usize = 64;
/// How long an assignment may take.
const WITHIN: Duration = Duration::from_secs(5);
/// Rows in one reading step.
const PAGE: usize = 1000;

/// What the last complete pass saw: while it is like that, another would find nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Seen {
    term: Term,
    counts: Counts,
    /// A topic that was given more partitions is no further row.
    grown: Index,
    live: Vec<Owner>,
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    let mut complete: Option<(Seen, Micros)> = None;
    let mut arrival: Option<(Term, Vec<Owner>, Micros)> = None;
    loop {
        tokio::time::sleep(TICK).await;
        let published = node.published();
        if matches!(published.phase, Phase::Stopping | Phase::Stopped(_)) {
            return;
        }
        let leads = |replica: &&ReplicaStatus| {
            replica.role == RoleKind::Leader && replica.not_ready.is_none()
        };
        let (Some(replica), Some(view)) = (published.replica.as_ref().filter(leads), node.view())
        else {
            (complete, arrival) = (None, None);
            continue;
        };
        let (term, live, now) = (replica.hard.term, live(&node, replica), clock::now());
        if arrival.as_ref().is_none_or(|(t, l, _)| (*t, l) != (term, &live)) {
            arrival = Some((term, live.clone(), now));
        }
        let since = arrival.as_ref().map_or(now, |(.., at)| *at);
        if now < since + ARRIVALS && is_awaited(&node, replica, &live) {
            continue;
        }
        // A closed store is reopened, and looked at again at the next tick. A read may wait for the disk, and
        // this thread serves the peers.
        let reading = view.clone();
        let read = move || Ok::<_, ReadError>((reading.held()?.counts, reading.grown()?));
        let Ok(Ok((counts, grown))) = tokio::task::spawn_blocking(read).await else { continue };
        let seen = Seen { term, counts, grown, live };
        let fresh = |(last, at): &(Seen, Micros)| *last == seen && now < at + AT_LEAST_EVERY;
        if complete.as_ref().is_some_and(fresh) {
            continue;
        }
        match pass(&node, view, &seen.live).await {
            Ok(true) => complete = Some((seen, now)),
            Ok(false) => {}
            Err(error) => tracing::debug!("a partition assignment pass failed: {error}"),
        }
    }
}

/// True if this member has answered its leader lately. A connection alone says little: that of a host that
/// vanished looks well for seconds.
fn answers(peers: &[PeerStatus], member: MemberId, within: Micros) -> bool {
    let lately = |peer: &PeerStatus| peer.silent.is_some_and(|silent| silent <= within);
    peers.iter().any(|peer| peer.member == member && lately(peer))
}

/// How long a voter may be silent and still count as there.
fn patience(node: &Node) -> Micros {
    ANSWERED.max(2 * 1000 * node.config().timing.election_max_ms)
}

/// True while this node leads for too short a time to judge by [`live`]: it would take for away whom it has yet to
/// hear, or has not applied what its predecessors committed.
pub(crate) fn is_new_leader(node: &Node) -> bool {
    let published = node.published();
    let (Some(replica), Some(since)) = (&published.replica, published.leads_since) else {
        return false;
    };
    let is_behind = replica.applied.last.term < replica.hard.term;
    clock::now() < since + patience(node)
        && (is_behind || is_awaited(node, replica, &live(node, replica)))
}

/// The voters that answer and have a disk for topics, this node included, by name.
pub(crate) fn live(node: &Node, replica: &ReplicaStatus) -> Vec<Owner> {
    let within = patience(node);
    let mut owners: Vec<Owner> = node
        .peers()
        .seen()
        .into_values()
        .filter(|seen| seen.connections > 0 && replica.membership.is_voter(seen.hello.member))
        .filter(|seen| answers(&replica.peers, seen.hello.member, within))
        .map(|seen| Owner { node: seen.hello.name, volume: VolumeId(seen.hello.volume) })
        .collect();
    if replica.membership.is_voter(node.member()) {
        let volume = VolumeId(node.peers().me().volume);
        owners.push(Owner { node: node.config().name.clone(), volume });
    }
    owners.retain(|owner| owner.volume != VolumeId(0));
    owners.sort();
    owners
}

/// True if some voter that is not there yet may be in a moment.
fn is_awaited(node: &Node, replica: &ReplicaStatus, live: &[Owner]) -> bool {
    let seen = node.peers().seen();
    let mut others = replica.membership.voters.iter().filter(|voter| **voter != node.member());
    others.any(|voter| {
        let seen = seen.values().find(|seen| seen.hello.member == *voter);
        let is_live = seen.is_some_and(|seen| live.iter().any(|o| o.node == seen.hello.name));
        !is_live && may_come(seen.map(|seen| seen.connections))
    })
}

/// True of who has not come since this start, and of who is connected and has yet to answer. Whoever came
/// and has no connection any more has ended, and nobody waits for that one.
fn may_come(connections: Option<usize>) -> bool {
    connections != Some(0)
}

/// One pass. True if nothing was left to do.
async fn pass(node: &Arc<Node>, view: &View, live: &[Owner]) -> Result<bool, ReadError> {
    let view = view.clone();
    let read = tokio::task::spawn_blocking(move || {
        Ok((read(&view)?, Wishes::read(&view)?, brokers::dead(&view)?))
    });
    let ((unowned, owned), mut wishes, dead) = match read.await {
        Ok(read) => read?,
        Err(panicked) => {
            tracing::error!("reading the assignments failed: {panicked}");
            return Ok(false);
        }
    };
    if let Some(replica) = &node.published().replica {
        wishes.retain(&replica.membership);
    }
    let planned = plan(&unowned, &staying(live, &wishes, &dead), &owned, PER_PASS);
    if planned.is_empty() {
        if !unowned.is_empty() {
            let why = match (live.is_empty(), dead.is_empty()) {
                (true, _) => "no voter is available",
                (false, true) => "all voters drain",
                (false, false) => {
                    "all voters drain or have dead brokers; see `holdfast broker list`"
                }
            };
            tracing::warn!("{} topics wait for an owner: {why}", unowned.len());
        }
        return Ok(true);
    }
    let mut under_way = JoinSet::new();
    let mut assigned = 0;
    for assignment in planned {
        if under_way.len() >= AT_A_TIME {
            assigned += u64::from(matches!(under_way.join_next().await, Some(Ok(true))));
        }
        under_way.spawn(propose(Arc::clone(node), assignment));
    }
    while let Some(done) = under_way.join_next().await {
        assigned += u64::from(matches!(done, Ok(true)));
    }
    tracing::info!("gave {assigned} partitions an owner");
    Ok(false)
}

/// Proposes one assignment; true if it took effect.
async fn propose(node: Arc<Node>, planned: Planned) -> bool {
    let Planned { topic, incarnation, partition, owner } = planned;
    let to = PartitionRef { topic, incarnation, partition };
    let command = Command::AssignPartition(AssignPartition { to, owner });
    let bytes = match command.encode_unique(None, node.request_id()) {
        Ok(bytes) => bytes,
        Err(error) => {
            tracing::error!("an assignment cannot be encoded: {error}");
            return false;
        }
    };
    match node.propose(bytes, WITHIN).await {
        Outcome::Committed { result, .. } => {
            matches!(Answer::decode(&result), Ok(Answer::PartitionAssigned { .. }))
        }
        // The next pass sees what became of it.
        _ => false,
    }
}

type Read = (Vec<Unowned>, BTreeMap<Owner, u64>);

/// All partitions without an owner, and how many each owner has.
fn read(view: &View) -> Result<Read, ReadError> {
    let (mut unowned, mut owned) = (Vec::new(), BTreeMap::new());
    let mut after: Option<String> = None;
    loop {
        let topics = view.topics(after.as_deref(), PAGE)?.value;
        for topic in &topics {
            let partitions = read_topic(view, topic, &mut owned)?;
            if !partitions.is_empty() {
                let (name, incarnation) = (topic.stamp.name.clone(), topic.stamp.incarnation);
                unowned.push(Unowned { topic: name, incarnation, partitions });
            }
        }
        // A page may also end early, at its limit of bytes.
        after = topics.last().map(|topic| topic.stamp.name.clone());
        if after.is_none() {
            return Ok((unowned, owned));
        }
    }
}

fn read_topic(
    view: &View,
    topic: &Topic,
    owned: &mut BTreeMap<Owner, u64>,
) -> Result<Vec<u32>, ReadError> {
    let (mut missing, mut next) = (Vec::new(), 0_u32);
    loop {
        let after = next.checked_sub(1);
        let rows = view.assignments(&topic.stamp.name, after, PAGE)?.value;
        let Some(last) = rows.last().map(|row| row.partition) else { break };
        for row in rows.into_iter().filter(|row| row.topic == topic.stamp) {
            missing.extend(next..row.partition);
            next = row.partition + 1;
            *owned.entry(row.owner).or_default() += 1;
        }
        // Rows of another incarnation belong to a topic that was replaced under our eyes: the next
        // pass reads it anew.
        if next <= last {
            return Ok(Vec::new());
        }
    }
    missing.extend(next..topic.partitions);
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_waits_for_who_is_on_the_way_and_not_for_who_was_killed() {
        assert_eq!([None, Some(2), Some(0)].map(may_come), [true, true, false]);
    }

    #[test]
    fn a_member_that_has_not_answered_lately_is_given_nothing() {
        let peer = |id, silent| PeerStatus {
            member: MemberId(id),
            match_index: Index(0),
            silent,
            state: "replicate",
        };
        let peers = [peer(1, Some(ANSWERED)), peer(2, Some(ANSWERED + 1)), peer(3, None)];
        let live = |id| answers(&peers, MemberId(id), ANSWERED);
        assert_eq!([1, 2, 3, 4].map(live), [true, false, false, false]);
    }
}
