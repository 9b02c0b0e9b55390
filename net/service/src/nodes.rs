//! How many partitions each node has, draining a node, and rebalancing. The leader serves all of these.

#[cfg(test)]
mod fixtures;
mod types;

pub use types::{DrainPlan, Finished, Nodes, Plan};

use super::leader::{GRACE, POLL_EVERY, Pending, Progress, READ_TIMEOUT, Relay, Routed};
use super::repair::ROUND_PAUSE;
use super::{Context, Need, Service};
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_consensus::{MemberId, Membership};
use holdfast_controller::move_gate::WAITS_FOR_REPAIR;
use holdfast_controller::next_step::RETURN_DISK;
use holdfast_controller::ownership::{LISTED, Ownership};
use holdfast_controller::records::{Drain, MemberGoal, PartitionGoals, Verb};
use holdfast_env as env;
use holdfast_fsm::records::Owner;
use holdfast_host::clock;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::client::Answer;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::operator::departure::{self, Occasion};
use holdfast_node::operator::{census, goals};
use holdfast_node::store::{self, newest_view};
use holdfast_partitions::moves::Move;
use hyper::Method;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;
use types::{Between, NodeLoad, Step};

/// Each poll reads all placements, so it is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u32 = 4;

/// The leader's view of the placements and of the live nodes.
struct ClusterView {
    ownership: Ownership,
    live: Vec<Owner>,
    members: BTreeSet<String>,
}

impl ClusterView {
    async fn take(node: &Node) -> Result<Self, Error> {
        // A deposed leader still believes that it leads, and would report "done" or "nothing to change" from old state.
        let view = newest_view(node, None).await?;
        let published = node.published();
        let replica: &ReplicaStatus = published.replica.as_ref().ok_or_else(Error::busy)?;
        // A deposed leader sees no live peers, so every placement would look balanced to it.
        if replica.leader != Some(node.member()) {
            return Err(Error::unavailable(
                "the leader has changed; moves in progress continue, so repeat the request",
            ));
        }
        let membership = replica.membership.clone();
        let read = env::blocking(move || Ownership::read(&view, &membership)).await;
        let ownership =
            read.map_err(|e| Error::internal(format!("cannot read the placements: {e}")))??;
        let members = replica.membership.names.values().cloned().collect();
        Ok(Self { ownership, live: node.live_owners(replica), members })
    }

    fn is_live(&self, name: &str) -> bool {
        self.live.iter().any(|owner| owner.node == name)
    }

    /// Returns this node's unreachable volumes with their partition counts. A replaced node has a
    /// new volume, and its old partitions still belong to the old one.
    fn unreachable_volumes(&self, name: &str) -> impl Iterator<Item = (&Owner, u64)> {
        let owned = self.ownership.owned.iter().map(|(owner, count)| (owner, *count));
        owned.filter(move |(owner, _)| owner.node == name && !self.live.contains(owner))
    }

    /// Returns the volumes to abandon if the operator declares the node lost, except any that another node has now.
    fn lost(&self, name: &str, is_lost: bool) -> BTreeSet<String> {
        self.unreachable_volumes(name)
            .filter(|(old, _)| is_lost && self.live.iter().all(|it| it.volume != old.volume))
            .map(|(owner, _)| owner.volume.to_string())
            .collect()
    }

    /// True if a volume of this node was declared lost and has not returned.
    fn has_lost_a_disk(&self, name: &str) -> bool {
        let goals = &self.ownership.wishes;
        let is_back = |owner: &Owner| owner.node == name && goals.is_lost(owner);
        goals.draining.get(name).is_some_and(|drain| !drain.lost_disks.is_empty())
            && !self.live.iter().any(is_back)
    }

    fn node(&self, name: &str) -> NodeLoad {
        let moving = |is: &dyn Fn(&holdfast_fsm::records::Assignment) -> bool| {
            self.ownership.moving.iter().filter(|row| is(row)).count()
        };
        let comes = |row: &holdfast_fsm::records::Assignment| {
            row.target.as_ref().is_some_and(|target| target.owner.node == name)
        };
        NodeLoad {
            name: name.to_owned(),
            member: self.members.contains(name),
            answers: self.is_live(name),
            partitions: self.ownership.owned_by(name),
            stranded: self.unreachable_volumes(name).map(|(_, count)| count).sum::<u64>(),
            leaving: moving(&|row| row.owner.node == name),
            coming: moving(&comes),
            draining: self.ownership.wishes.drains(name),
            broker_dead: self.ownership.dead.contains(name),
        }
    }

    /// True if a recorded drain of this node was ended early. The leader drops the drain of a node that has left, too.
    fn was_resumed(&self, name: &str) -> bool {
        !self.ownership.wishes.drains(name)
            && (self.members.contains(name) || !self.ownership.is_drained(name))
    }

    /// Rejects a drain that cannot be carried out.
    fn check(&self, name: &str, lost: bool) -> Result<(), Error> {
        let owned = self.ownership.owned_by(name);
        if !self.members.contains(name) && owned == 0 && !self.ownership.wishes.drains(name) {
            let members = self.members.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            let why = format!("{name} is not a member and owns nothing; the members are {members}");
            return Err(Error::new(Kind::NotFound, "not_found", why));
        }
        let all_answer = self.is_live(name) && self.unreachable_volumes(name).next().is_none();
        // Clients repeat the request until it is done, even after the lost volume has no partitions
        // left.
        if lost && all_answer && owned > 0 && !self.has_lost_a_disk(name) {
            return Err(Error::conflict(format!(
                "{name} is reachable, so it is not lost; drain it without --lost to keep its records"
            )));
        }
        let others = self.ownership.staying(&self.live);
        if owned > 0 && !others.iter().any(|owner| owner.node != name) {
            let why = format!("no other node can take the partitions of {name}");
            let stays = |other: &&String| *other != name && !self.ownership.wishes.drains(other);
            return Err(match self.members.iter().find(stays) {
                Some(other) if self.ownership.dead.contains(other) => Error::unavailable(format!(
                    "{why}: the broker of {other} is dead; start it, or see `holdfast broker`"
                )),
                Some(other) => {
                    Error::unavailable(format!("{why}: {other} does not answer as a voter"))
                }
                None => Error::conflict(why),
            });
        }
        Ok(())
    }

    /// Describes the remaining work of a drain, or returns `None` if the node owns and expects nothing.
    fn left(&self, name: &str) -> Option<String> {
        let owned = self.ownership.owned_by(name);
        if owned == 0 {
            // The leader aborts such a move, but the node may complete it first.
            let expects =
                self.ownership.held.iter().any(|(to, it)| to.node == name && it.count > 0);
            return expects.then(|| match self.ownership.holds_moves {
                true => WAITS_FOR_REPAIR.to_owned(),
                false => format!("a partition is still moving to {name}"),
            });
        }
        let partitions = |count| if count == 1 { "partition" } else { "partitions" };
        let stranded = self
            .unreachable_volumes(name)
            .filter(|(owner, _)| !self.ownership.wishes.is_lost(owner));
        let stranded = stranded.map(|(_, count)| count).sum::<u64>();
        if stranded > 0 {
            let who = if self.is_live(name) { "an earlier disk of " } else { "" };
            let is_stopped = self.members.contains(name) && !self.is_live(name);
            let remedy = if is_stopped { "bring it back" } else { RETURN_DISK };
            return Some(format!(
                "{who}{name} does not answer, so no node can copy the records of its {stranded} {}: {remedy}, \
                 and follow `holdfast health`",
                partitions(stranded)
            ));
        }
        if self.ownership.holds_moves && self.unreachable_volumes(name).next().is_none() {
            return Some(WAITS_FOR_REPAIR.to_owned());
        }
        let partitions = partitions(owned);
        Some(format!(
            "{owned} {partitions} remaining on {name}{}",
            self.describe_first_move(|row| row == name)
        ))
    }

    /// Names one moving partition, so that an operator can investigate a slow move.
    fn describe_first_move(&self, from: impl Fn(&str) -> bool) -> String {
        let row = self.ownership.moving.iter().find(|row| from(&row.owner.node));
        row.and_then(|row| Some((row, row.target.as_ref()?))).map_or_else(
            || {
                "; none is moving now. If that lasts, `holdfast health` shows whether a partition needs a repair"
                    .to_owned()
            },
            |(row, to)| {
                let (topic, partition) = (&row.topic.name, row.partition);
                format!("; moving {topic}/{partition} to {}", to.owner.node)
            },
        )
    }
}

/// Summarizes the moves, and lists them individually.
fn plan(moves: &[Move]) -> Plan {
    let mut counts = BTreeMap::<(&str, &str), u64>::new();
    for step in moves {
        *counts.entry((&step.from.node, &step.to.node)).or_default() += 1;
    }
    let count = |((from, to), partitions): ((&str, &str), u64)| Between {
        from: from.to_owned(),
        to: to.to_owned(),
        partitions,
    };
    let step = |step: &Move| Step {
        topic: step.of.topic.clone(),
        partition: step.of.partition,
        from: step.from.node.clone(),
        to: step.to.node.clone(),
    };
    Plan {
        summary: counts.into_iter().map(count).collect(),
        moves: moves.iter().map(step).collect(),
        more: moves.len() >= LISTED,
    }
}

/// Polls until no work remains or the deadline passes. Only a goal that can be cancelled is reported as recorded.
async fn wait_until_done(
    node: &Node,
    until: Instant,
    is_cancellable: bool,
    left: impl Fn(&ClusterView) -> Option<String>,
) -> Result<Progress<Finished>, Error> {
    loop {
        let begun = clock::instant();
        let Some(why) = left(&ClusterView::take(node).await?) else {
            return Ok(Progress::Done(Finished { done: true, changed: None }));
        };
        if clock::instant() >= until {
            return Ok(Progress::Pending(Pending::new(why).recorded(is_cancellable)));
        }
        env::sleep(POLL_EVERY.max(PAUSE_FACTOR * clock::since(begun))).await;
    }
}

/// Polls until a drained node has no bytes that the cluster lacks, or the deadline passes.
async fn wait_for_old_copies(
    node: &Node,
    member: MemberId,
    until: Instant,
) -> Result<Progress<Finished>, Error> {
    while let Some(why) = departure::obstacle(node, member, Occasion::Drain).await? {
        if clock::instant() + ROUND_PAUSE >= until {
            return Ok(Progress::Pending(Pending::new(why).recorded(true)));
        }
        env::sleep(ROUND_PAUSE).await;
    }
    Ok(Progress::Done(Finished { done: true, changed: None }))
}

impl Service {
    /// Authorizes a read, and runs it on the leader's current state.
    async fn inspect<T>(
        &self,
        cx: &Context,
        relay: &Relay,
        read: impl FnOnce(ClusterView) -> Result<T, Error>,
    ) -> Result<Routed<T>, Error> {
        cx.client_or_member(Need::LocalRead)?.must(Access::Read, Subject::Cluster)?;
        let result = match relay.to_leader(&self.node, Method::GET, READ_TIMEOUT).await? {
            Some(answer) => Ok(Routed::Relayed(answer)),
            None => read(ClusterView::take(&self.node).await?).map(Routed::Local),
        };
        cx.recheck(&self.node).await.and(result)
    }

    /// Authorizes a change. Returns the leader's response, or `None` if this node must make the change.
    pub(super) async fn relay_change(
        &self,
        cx: &Context,
        relay: &Relay,
    ) -> Result<Option<Answer>, Error> {
        self.relay_with(cx, relay, false).await
    }

    /// Like [`Self::relay_change`]. With `takes_census`, the leader also gets the time to list the members' copies.
    pub(super) async fn relay_with(
        &self,
        cx: &Context,
        relay: &Relay,
        takes_census: bool,
    ) -> Result<Option<Answer>, Error> {
        cx.operator(Need::Current)?;
        let within =
            store::timeout(&self.node, cx.timeout_ms()) + census::TIMEOUT * u32::from(takes_census);
        relay.to_leader(&self.node, Method::POST, within + GRACE).await
    }

    pub async fn nodes(&self, cx: &Context, relay: &Relay) -> Result<Routed<Nodes>, Error> {
        let read = |cluster: ClusterView| {
            let owners = cluster.ownership.owned.keys().map(|owner| owner.node.clone());
            let names: BTreeSet<String> = owners.chain(cluster.members.iter().cloned()).collect();
            let nodes = names.iter().map(|name| cluster.node(name)).collect();
            Ok(Nodes { nodes, rebalancing: cluster.ownership.wishes.rebalance })
        };
        self.inspect(cx, relay, read).await
    }

    /// The moves that [`Self::drain`] would start, ignoring other drains.
    pub async fn drain_plan(
        &self,
        cx: &Context,
        relay: &Relay,
        name: String,
        lost: bool,
    ) -> Result<Routed<DrainPlan>, Error> {
        let read = |mut cluster: ClusterView| {
            cluster.check(&name, lost)?;
            let drain = Drain::of(&name, &Membership::default(), cluster.lost(&name, lost));
            let others = std::mem::take(&mut cluster.ownership.wishes.draining);
            cluster
                .ownership
                .held
                .retain(|owner, _| owner.node == name || !others.contains_key(&owner.node));
            cluster.live.retain(|owner| owner.node == name || !others.contains_key(&owner.node));
            cluster.ownership.wishes.draining.insert(name.clone(), drain);
            let plan = plan(&cluster.ownership.drained(&cluster.live, LISTED));
            Ok(DrainPlan {
                partitions: cluster.ownership.owned_by(&name),
                answers: cluster.is_live(&name),
                name,
                plan,
            })
        };
        self.inspect(cx, relay, read).await
    }

    /// Moves all partitions off a node, and waits for that. With `lost`, the partitions on its unreachable disks
    /// continue from the best copies on other members, or else empty. With `is_recorded`, it continues a recorded drain, and
    /// fails if that was ended.
    pub async fn drain(
        &self,
        cx: &Context,
        relay: &Relay,
        name: &str,
        lost: bool,
        is_recorded: bool,
    ) -> Result<Routed<Progress<Finished>>, Error> {
        if let Some(answer) = self.relay_with(cx, relay, lost).await? {
            return Ok(Routed::Relayed(answer));
        }
        let node = &*self.node;
        let until = clock::instant() + store::timeout(node, cx.timeout_ms());
        let cluster = ClusterView::take(node).await?;
        if is_recorded && cluster.was_resumed(name) {
            return Err(Error::conflict(format!(
                "the drain of {name} has ended, because the node was resumed or replaced"
            )));
        }
        cluster.check(name, lost)?;
        let published = node.published();
        let replica = published.replica.as_ref().ok_or_else(Error::busy)?;
        let drain = Drain::of(name, &replica.membership, cluster.lost(name, lost));
        let stored =
            cluster.ownership.wishes.draining.get(name).map(|drain| drain.lost_disks.clone());
        let is_new_loss = !drain.lost_disks.is_subset(&stored.unwrap_or_default());
        let epoch = store::open_view(node, true)?.held()?.state_epoch;
        let record = async |lost_disks: &BTreeSet<String>| {
            let change = |goals: &mut PartitionGoals| {
                goals.retain(&replica.membership);
                // Only the first request starts the drain, so that a waiting command cannot undo a resume.
                if !is_recorded && !goals.drains(name) {
                    let started = Drain::of(name, &replica.membership, BTreeSet::new());
                    goals.draining.insert(name.to_owned(), started);
                }
                // Repeating the request without `lost` does not withdraw it.
                if let Some(stored) = goals.draining.get_mut(name) {
                    stored.declare_lost(lost_disks, epoch);
                }
            };
            goals::change(node, change).await
        };
        // Once the loss is stored, the leader recreates the remaining partitions empty.
        while is_new_loss && let Some(why) = self.rescue(cx, name, &drain.lost_disks).await? {
            env::sleep(ROUND_PAUSE).await;
            if clock::instant() >= until {
                // A resume must find a drain to end.
                record(&BTreeSet::new()).await?;
                return Ok(Routed::Local(Progress::Pending(Pending::new(why).recorded(true))));
            }
        }
        let declaration = format!(
            "accept the loss of the disk of {name}; a partition without a copy starts empty"
        );
        let audit = self.audit(cx, is_new_loss.then(|| declaration.into()));
        let recorded = record(&drain.lost_disks).await;
        audit.finish(&recorded);
        recorded?;
        let emptied = || wait_until_done(node, until, true, |cluster| cluster.left(name));
        let progress = match emptied().await? {
            // This node leads and has applied the goal, so only its earlier passes can still add a partition.
            Progress::Done(_) if goals::settle_passes(node, until).await? => emptied().await?,
            Progress::Done(_) => {
                let why = format!("an earlier plan may still give {name} a partition");
                Progress::Pending(Pending::new(why).recorded(true))
            }
            pending @ Progress::Pending(_) => pending,
        };
        // The operator has given up a node that is down, so nothing on it is checked.
        let is_lost = (lost || cluster.has_lost_a_disk(name)) && !cluster.is_live(name);
        let named = replica.membership.names.iter().find(|(_, it)| *it == name);
        Ok(Routed::Local(match (progress, named.filter(|_| !is_lost)) {
            (Progress::Done(_), Some((member, _))) => {
                wait_for_old_copies(node, *member, until).await?
            }
            (progress, _) => progress,
        }))
    }

    /// Stops draining a node.
    pub async fn resume(
        &self,
        cx: &Context,
        relay: &Relay,
        name: &str,
    ) -> Result<Routed<Finished>, Error> {
        if let Some(answer) = self.relay_change(cx, relay).await? {
            return Ok(Routed::Relayed(answer));
        }
        let was_draining = ClusterView::take(&self.node).await?.ownership.wishes.drains(name);
        // Otherwise a later drain would remove the member.
        let ends_with_drain =
            |goal: &MemberGoal| goal.verb == Verb::LeaveWhenDrained && goal.name == name;
        goals::change_members(&self.node, |goals| goals.0.retain(|goal| !ends_with_drain(goal)))
            .await?;
        goals::change(&self.node, |goals| drop(goals.draining.remove(name))).await?;
        Ok(Routed::Local(Finished { done: true, changed: Some(was_draining) }))
    }

    /// The moves that [`Self::rebalance`] would start.
    pub async fn rebalance_plan(&self, cx: &Context, relay: &Relay) -> Result<Routed<Plan>, Error> {
        self.inspect(cx, relay, |cluster| {
            Ok(plan(&cluster.ownership.rebalanced(&cluster.live, LISTED)))
        })
        .await
    }

    /// Spreads the partitions evenly, and waits for that.
    pub async fn rebalance(
        &self,
        cx: &Context,
        relay: &Relay,
    ) -> Result<Routed<Progress<Finished>>, Error> {
        if let Some(answer) = self.relay_change(cx, relay).await? {
            return Ok(Routed::Relayed(answer));
        }
        let node = &*self.node;
        let until = clock::instant() + store::timeout(node, cx.timeout_ms());
        let is_even =
            |cluster: &ClusterView| cluster.ownership.rebalanced(&cluster.live, 1).is_empty();
        let left = |cluster: &ClusterView| {
            let is_done = is_even(cluster)
                && cluster.ownership.moving.is_empty()
                && !cluster.ownership.wishes.rebalance;
            let (moving, first) =
                (cluster.ownership.moving.len(), cluster.describe_first_move(|_| true));
            (!is_done).then(|| match cluster.ownership.holds_moves {
                true => WAITS_FOR_REPAIR.to_owned(),
                false => format!("rebalancing; moves in progress: {moving}{first}"),
            })
        };
        if !is_even(&ClusterView::take(node).await?) {
            goals::change(node, |goals| goals.rebalance = true).await?;
        }
        wait_until_done(node, until, false, left).await.map(Routed::Local)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::fixtures::{owner, ownership, row};

    #[test]
    fn lost_drain_of_a_replaced_node_abandons_only_its_old_volume() {
        let [n1, old, new] = [owner("n1", 1), owner("n3", 3), owner("n3", 4)];
        let rows = [row(0, &old, None), row(1, &new, None)];
        let members = ["n1", "n3"].map(str::to_owned).into();
        let live = vec![n1.clone(), new.clone()];
        let mut cluster = ClusterView { ownership: ownership(rows.clone(), &[]), live, members };
        assert!(
            cluster
                .left("n3")
                .is_some_and(|why| why.contains("an earlier disk") && !why.contains("--lost"))
        );
        assert!(cluster.check("n3", true).is_ok());
        assert_eq!(cluster.lost("n3", true), [old.volume.to_string()].into());
        cluster.ownership = ownership(rows, &[("n3", &[&old])]);
        assert!(cluster.left("n3").is_some_and(|why| why.contains("2 partitions remaining on n3")));
        assert_eq!(cluster.ownership.drained(&cluster.live, 9).len(), 2);
        cluster.live = vec![n1, old, new];
        assert!(cluster.check("n3", true).is_err(), "all of its disks answer");
    }

    #[test]
    fn drain_waits_for_a_move_to_the_node() {
        let [n1, n2] = [owner("n1", 1), owner("n2", 2)];
        for target in [None, Some(&n2)] {
            let ownership = ownership([row(0, &n1, target)], &[("n2", &[])]);
            let cluster = ClusterView { ownership, live: Vec::new(), members: BTreeSet::new() };
            assert_eq!(cluster.left("n2").is_some(), target.is_some());
        }
    }

    #[test]
    fn lost_drain_can_be_repeated_after_the_volume_is_empty() {
        let [n1, old, new] = [owner("n1", 1), owner("n3", 3), owner("n3", 4)];
        for left in [&n1, &new] {
            let rows = [row(0, &n1, None), row(1, left, None)];
            let members = ["n1", "n3"].map(str::to_owned).into();
            let live = vec![n1.clone(), new.clone()];
            let cluster =
                ClusterView { ownership: ownership(rows, &[("n3", &[&old])]), live, members };
            assert!(cluster.check("n3", true).is_ok(), "the other one is on {}", left.node);
        }
    }
}
