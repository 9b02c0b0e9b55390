//! How many partitions each node has, draining a node, and rebalancing. The leader serves all of these.

#[cfg(test)]
mod fixtures;
mod types;

pub use types::{DrainPlan, Finished, Nodes, Plan};

use super::goals;
use super::leader::{GRACE, POLL_EVERY, Pending, Progress, READ_TIMEOUT, Relay, Routed};
use super::{Context, Need, Service};
use holdfast_consensus::Membership;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_controller::ownership::{LISTED, Ownership};
use holdfast_controller::records::Drain;
use holdfast_env as env;
use holdfast_fsm::records::Owner;
use holdfast_host::clock;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::client::Answer;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::Node;
use holdfast_node::store::{self, newest_view};
use holdfast_partitions::moves::Move;
use hyper::Method;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;
use types::{Between, NodeLoad, Step};

/// A look reads all placements: the next one waits this many times as long as it took.
const REST: u32 = 4;

/// What the leader sees: the placements, and who is there.
struct Look {
    scene: Ownership,
    live: Vec<Owner>,
    members: BTreeSet<String>,
}

impl Look {
    async fn take(node: &Node) -> Result<Self, Error> {
        // A deposed leader still believes that it leads, and would report "done" or "nothing to change" from old state.
        let view = newest_view(node, None).await?;
        let published = node.published();
        let replica: &ReplicaStatus = published.replica.as_ref().ok_or_else(Error::busy)?;
        // Nobody answers one that has lost the lead meanwhile: all would look even to it.
        if replica.leader != Some(node.member()) {
            return Err(Error::unavailable(
                "the leader has changed; moves in progress continue, so repeat the request",
            ));
        }
        let membership = replica.membership.clone();
        let read = env::blocking(move || Ownership::read(&view, &membership)).await;
        let scene = read.map_err(|e| Error::internal(format!("the look failed: {e}")))??;
        let members = replica.membership.names.values().cloned().collect();
        Ok(Self { scene, live: node.live_owners(replica), members })
    }

    fn answers(&self, name: &str) -> bool {
        self.live.iter().any(|owner| owner.node == name)
    }

    /// Disks of this name that have partitions and do not answer, with how many each has. A node that was replaced
    /// answers with another disk, and what the old one had still belongs to that.
    fn away(&self, name: &str) -> impl Iterator<Item = (&Owner, u64)> {
        let owned = self.scene.owned.iter().map(|(owner, count)| (owner, *count));
        owned.filter(move |(owner, _)| owner.node == name && !self.live.contains(owner))
    }

    /// The disks that are given up if somebody says that the node is lost.
    fn lost(&self, name: &str, is_lost: bool) -> BTreeSet<String> {
        self.away(name).filter(|_| is_lost).map(|(owner, _)| owner.volume.to_string()).collect()
    }

    /// True if a disk of this node was given up, and has not come back.
    fn has_lost_a_disk(&self, name: &str) -> bool {
        let wishes = &self.scene.wishes;
        let is_back = |owner: &Owner| owner.node == name && wishes.is_lost(owner);
        wishes.draining.get(name).is_some_and(|drain| !drain.lost_disks.is_empty())
            && !self.live.iter().any(is_back)
    }

    fn node(&self, name: &str) -> NodeLoad {
        let moving = |is: &dyn Fn(&holdfast_fsm::records::Assignment) -> bool| {
            self.scene.moving.iter().filter(|row| is(row)).count()
        };
        let comes = |row: &holdfast_fsm::records::Assignment| {
            row.target.as_ref().is_some_and(|target| target.owner.node == name)
        };
        NodeLoad {
            name: name.to_owned(),
            member: self.members.contains(name),
            answers: self.answers(name),
            partitions: self.scene.owned_by(name),
            stranded: self.away(name).map(|(_, count)| count).sum::<u64>(),
            leaving: moving(&|row| row.owner.node == name),
            coming: moving(&comes),
            draining: self.scene.wishes.drains(name),
            broker_dead: self.scene.dead.contains(name),
        }
    }

    /// Refuses to drain a node that nobody can.
    fn check(&self, name: &str, lost: bool) -> Result<(), Error> {
        let owned = self.scene.owned_by(name);
        if !self.members.contains(name) && owned == 0 && !self.scene.wishes.drains(name) {
            let members = self.members.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            let why = format!("{name} is not a member and owns nothing; the members are {members}");
            return Err(Error::new(Kind::NotFound, "not_found", why));
        }
        let all_answer = self.answers(name) && self.away(name).next().is_none();
        // The order is repeated until it is done, and so also when the lost disk has nothing left.
        if lost && all_answer && owned > 0 && !self.has_lost_a_disk(name) {
            return Err(Error::conflict(format!(
                "{name} is reachable, so it is not lost; drain it without --lost to keep its records"
            )));
        }
        let others = self.scene.staying(&self.live);
        if owned > 0 && !others.iter().any(|owner| owner.node != name) {
            let why = format!("no other node can take the partitions of {name}");
            let stays = |other: &&String| *other != name && !self.scene.wishes.drains(other);
            return Err(match self.members.iter().find(stays) {
                Some(other) if self.scene.dead.contains(other) => Error::unavailable(format!(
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

    /// What still has to happen until a node owns nothing; `None` if that is so.
    fn left(&self, name: &str) -> Option<String> {
        let owned = self.scene.owned_by(name);
        if owned == 0 {
            return None;
        }
        let partitions = |count| if count == 1 { "partition" } else { "partitions" };
        let away = self.away(name).filter(|(owner, _)| !self.scene.wishes.is_lost(owner));
        let away = away.map(|(_, count)| count).sum::<u64>();
        if away > 0 {
            let who = if self.answers(name) { "an earlier disk of " } else { "" };
            return Some(format!(
                "{who}{name} does not answer, so no node can copy the records of its {away} {}: bring it back, \
                 or discard them with --lost if the disk is gone permanently",
                partitions(away)
            ));
        }
        let partitions = partitions(owned);
        Some(format!("{owned} {partitions} remaining on {name}{}", self.first(|row| row == name)))
    }

    /// Names one partition that moves, so that somebody can look at it if it lasts.
    fn first(&self, from: impl Fn(&str) -> bool) -> String {
        let row = self.scene.moving.iter().find(|row| from(&row.owner.node));
        row.and_then(|row| Some((row, row.target.as_ref()?))).map_or_else(
            String::new,
            |(row, to)| {
                let (topic, partition) = (&row.topic.name, row.partition);
                format!("; moving {topic}/{partition} to {}", to.owner.node)
            },
        )
    }
}

/// The moves in numbers, and one by one as far as they are listed.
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

/// Looks until nothing is left to do, or the time is up.
async fn follow(
    node: &Node,
    until: Instant,
    left: impl Fn(&Look) -> Option<String>,
) -> Result<Progress<Finished>, Error> {
    loop {
        let begun = clock::instant();
        let Some(why) = left(&Look::take(node).await?) else {
            return Ok(Progress::Done(Finished { done: true, changed: None }));
        };
        if clock::instant() >= until {
            return Ok(Progress::Pending(Pending::new(why)));
        }
        env::sleep(POLL_EVERY.max(REST * clock::since(begun))).await;
    }
}

impl Service {
    /// Authorizes a read, and runs it on the leader's current state.
    async fn inspect<T>(
        &self,
        cx: &Context,
        relay: &Relay,
        read: impl FnOnce(Look) -> Result<T, Error>,
    ) -> Result<Routed<T>, Error> {
        cx.client_or_member(Need::LocalRead)?.must(Access::Read, Subject::Cluster)?;
        let result = match relay.to_leader(&self.node, Method::GET, READ_TIMEOUT).await? {
            Some(answer) => Ok(Routed::Relayed(answer)),
            None => read(Look::take(&self.node).await?).map(Routed::Local),
        };
        cx.recheck(&self.node).await.and(result)
    }

    /// Authorizes a change. Returns the leader's response, or `None` if this node must make the change.
    pub(super) async fn relay_change(
        &self,
        cx: &Context,
        relay: &Relay,
    ) -> Result<Option<Answer>, Error> {
        cx.operator(Need::Current)?;
        let within = store::timeout(&self.node, cx.timeout_ms());
        relay.to_leader(&self.node, Method::POST, within + GRACE).await
    }

    pub async fn nodes(&self, cx: &Context, relay: &Relay) -> Result<Routed<Nodes>, Error> {
        let read = |look: Look| {
            let owners = look.scene.owned.keys().map(|owner| owner.node.clone());
            let names: BTreeSet<String> = owners.chain(look.members.iter().cloned()).collect();
            let nodes = names.iter().map(|name| look.node(name)).collect();
            Ok(Nodes { nodes, rebalancing: look.scene.wishes.rebalance })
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
        let read = |mut look: Look| {
            look.check(&name, lost)?;
            let drain = Drain::of(&name, &Membership::default(), look.lost(&name, lost));
            let others = std::mem::take(&mut look.scene.wishes.draining);
            look.scene
                .held
                .retain(|owner, _| owner.node == name || !others.contains_key(&owner.node));
            look.live.retain(|owner| owner.node == name || !others.contains_key(&owner.node));
            look.scene.wishes.draining.insert(name.clone(), drain);
            let plan = plan(&look.scene.drained(&look.live, LISTED));
            Ok(DrainPlan {
                partitions: look.scene.owned_by(&name),
                answers: look.answers(&name),
                name,
                plan,
            })
        };
        self.inspect(cx, relay, read).await
    }

    /// Moves all partitions off a node, and waits for that. With `lost`, the records on its unreachable disks are
    /// discarded.
    pub async fn drain(
        &self,
        cx: &Context,
        relay: &Relay,
        name: &str,
        lost: bool,
    ) -> Result<Routed<Progress<Finished>>, Error> {
        if let Some(answer) = self.relay_change(cx, relay).await? {
            return Ok(Routed::Relayed(answer));
        }
        let node = &*self.node;
        let until = clock::instant() + store::timeout(node, cx.timeout_ms());
        let look = Look::take(node).await?;
        look.check(name, lost)?;
        let published = node.published();
        let replica = published.replica.as_ref().ok_or_else(Error::busy)?;
        let drain = Drain::of(name, &replica.membership, look.lost(name, lost));
        goals::change(node, |goals| {
            goals.retain(&replica.membership);
            // Repeating the request without `lost` does not withdraw it.
            let stored = goals.draining.entry(name.to_owned()).or_insert_with(|| drain.clone());
            stored.lost_disks.extend(drain.lost_disks.iter().cloned());
        })
        .await?;
        follow(node, until, |look| look.left(name)).await.map(Routed::Local)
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
        let was_draining = Look::take(&self.node).await?.scene.wishes.drains(name);
        goals::change(&self.node, |goals| drop(goals.draining.remove(name))).await?;
        Ok(Routed::Local(Finished { done: true, changed: Some(was_draining) }))
    }

    /// The moves that [`Self::rebalance`] would start.
    pub async fn rebalance_plan(&self, cx: &Context, relay: &Relay) -> Result<Routed<Plan>, Error> {
        self.inspect(cx, relay, |look| Ok(plan(&look.scene.rebalanced(&look.live, LISTED)))).await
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
        let is_even = |look: &Look| look.scene.rebalanced(&look.live, 1).is_empty();
        let left = |look: &Look| {
            let is_done =
                is_even(look) && look.scene.moving.is_empty() && !look.scene.wishes.rebalance;
            let (moving, first) = (look.scene.moving.len(), look.first(|_| true));
            (!is_done).then(|| format!("rebalancing; moves in progress: {moving}{first}"))
        };
        if !is_even(&Look::take(node).await?) {
            goals::change(node, |goals| goals.rebalance = true).await?;
        }
        follow(node, until, left).await.map(Routed::Local)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::fixtures::{owner, row, scene};

    #[test]
    fn a_node_that_was_replaced_gives_up_what_its_lost_disk_had_and_no_more() {
        let [n1, old, new] = [owner("n1", 1), owner("n3", 3), owner("n3", 4)];
        let rows = [row(0, &old, None), row(1, &new, None)];
        let members = ["n1", "n3"].map(str::to_owned).into();
        let live = vec![n1.clone(), new.clone()];
        let mut look = Look { scene: scene(rows.clone(), &[]), live, members };
        assert!(look.left("n3").is_some_and(|why| why.contains("--lost")));
        assert!(look.check("n3", true).is_ok());
        assert_eq!(look.lost("n3", true), [old.volume.to_string()].into());
        look.scene = scene(rows, &[("n3", &[&old])]);
        assert!(look.left("n3").is_some_and(|why| why.contains("2 partitions remaining on n3")));
        assert_eq!(look.scene.drained(&look.live, 9).len(), 2);
        look.live = vec![n1, old, new];
        assert!(look.check("n3", true).is_err(), "all of its disks answer");
    }

    #[test]
    fn the_order_to_give_a_disk_up_holds_when_that_disk_has_nothing_left() {
        let [n1, old, new] = [owner("n1", 1), owner("n3", 3), owner("n3", 4)];
        for left in [&n1, &new] {
            let rows = [row(0, &n1, None), row(1, left, None)];
            let members = ["n1", "n3"].map(str::to_owned).into();
            let live = vec![n1.clone(), new.clone()];
            let look = Look { scene: scene(rows, &[("n3", &[&old])]), live, members };
            assert!(look.check("n3", true).is_ok(), "the other one is on {}", left.node);
        }
    }
}
