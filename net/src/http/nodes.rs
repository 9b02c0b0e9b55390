//! `/v1/nodes` and `/v1/rebalance`: how many partitions each node has, and moving them all off one, or towards an
//! even spread. `GET` shows what would move, `POST` begins it and waits for its end. The leader answers.

use super::members::{GRACE, LOOK_WITHIN, at_leader, unavailable};
use super::partitions::LOOK_EVERY;
use super::{ApiError, deadline, newest_view};
use crate::node::Node;
use crate::plane::assign::live;
use crate::plane::scene::{LISTED, Scene};
use crate::plane::wishes::{self, Drain};
use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use holdfast_consensus::Membership;
use holdfast_consensus::replica::ReplicaStatus;
use holdfast_fsm::records::Owner;
use holdfast_partitions::moves::Move;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

/// A look reads all placements: the next one waits this many times as long as it took.
const REST: u32 = 4;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NodesQuery {
    timeout_ms: Option<u64>,
    /// A node has passed this on already.
    #[serde(default)]
    passed: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DrainQuery {
    /// The disk of the node is lost for good: others take over without its records.
    #[serde(default)]
    lost: bool,
    timeout_ms: Option<u64>,
    /// A node has passed this on already.
    #[serde(default)]
    passed: bool,
}

/// What the leader sees: the placements, and who is there.
struct Look {
    scene: Scene,
    live: Vec<Owner>,
    members: BTreeSet<String>,
}

impl Look {
    async fn take(node: &Node) -> Result<Self, ApiError> {
        // A deposed leader still believes that it leads, and would report "done" or "nothing to change" from old state.
        let view = newest_view(node, None).await?;
        let published = node.published();
        let replica: &ReplicaStatus = published.replica.as_ref().ok_or_else(ApiError::busy)?;
        // Nobody answers one that has lost the lead meanwhile: all would look even to it.
        if replica.leader != Some(node.member()) {
            return Err(unavailable(
                "the leader has changed; moves in progress continue, so repeat the request",
            ));
        }
        let membership = replica.membership.clone();
        let read = tokio::task::spawn_blocking(move || Scene::read(&view, &membership)).await;
        let scene = read.map_err(|e| ApiError::internal(format!("the look failed: {e}")))??;
        let members = replica.membership.names.values().cloned().collect();
        Ok(Self { scene, live: live(node, replica), members })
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

    fn node(&self, name: &str) -> Value {
        let moving = |is: &dyn Fn(&holdfast_fsm::records::Assignment) -> bool| {
            self.scene.moving.iter().filter(|row| is(row)).count()
        };
        let comes = |row: &holdfast_fsm::records::Assignment| {
            row.target.as_ref().is_some_and(|target| target.owner.node == name)
        };
        json!({
            "name": name,
            "member": self.members.contains(name),
            "answers": self.answers(name),
            "partitions": self.scene.owned_by(name),
            "stranded": self.away(name).map(|(_, count)| count).sum::<u64>(),
            "leaving": moving(&|row| row.owner.node == name),
            "coming": moving(&comes),
            "draining": self.scene.wishes.drains(name),
            "broker_dead": self.scene.dead.contains(name),
        })
    }

    /// Refuses to drain a node that nobody can.
    fn check(&self, name: &str, lost: bool) -> Result<(), ApiError> {
        let owned = self.scene.owned_by(name);
        if !self.members.contains(name) && owned == 0 && !self.scene.wishes.drains(name) {
            let members = self.members.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            let why = format!("{name} is not a member and owns nothing; the members are {members}");
            return Err(ApiError::new(StatusCode::NOT_FOUND, "not_found", why));
        }
        let all_answer = self.answers(name) && self.away(name).next().is_none();
        // The order is repeated until it is done, and so also when the lost disk has nothing left.
        if lost && all_answer && owned > 0 && !self.has_lost_a_disk(name) {
            return Err(refused(format!(
                "{name} is reachable, so it is not lost; drain it without --lost to keep its records"
            )));
        }
        let others = self.scene.staying(&self.live);
        if owned > 0 && !others.iter().any(|owner| owner.node != name) {
            let why = format!("no other node can take the partitions of {name}");
            let stays = |other: &&String| *other != name && !self.scene.wishes.drains(other);
            return Err(match self.members.iter().find(stays) {
                Some(other) if self.scene.dead.contains(other) => unavailable(format!(
                    "{why}: the broker of {other} is dead; start it, or see `holdfast broker`"
                )),
                Some(other) => unavailable(format!("{why}: {other} does not answer as a voter")),
                None => refused(why),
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

fn refused(why: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, "refused", why).with("may_commit", false)
}

/// The moves in numbers, and one by one as far as they are listed.
fn plan(moves: &[Move]) -> Value {
    let mut counts = BTreeMap::<(&str, &str), u64>::new();
    for step in moves {
        *counts.entry((&step.from.node, &step.to.node)).or_default() += 1;
    }
    let count = |((from, to), partitions): (&(&str, &str), &u64)| json!({ "from": from, "to": to, "partitions": partitions });
    let step = |step: &Move| {
        let (topic, partition) = (&step.of.topic, step.of.partition);
        json!({ "topic": topic, "partition": partition, "from": step.from.node, "to": step.to.node })
    };
    json!({
        "summary": counts.iter().map(count).collect::<Vec<_>>(),
        "moves": moves.iter().map(step).collect::<Vec<_>>(),
        "more": moves.len() >= LISTED,
    })
}

pub(super) async fn list(
    State(node): State<Arc<Node>>,
    uri: Uri,
    query: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    if let Some(answer) = at_leader(&node, Method::GET, &uri, LOOK_WITHIN, query.passed).await? {
        return Ok(answer);
    }
    let look = Look::take(&node).await?;
    let owners = look.scene.owned.keys().map(|owner| owner.node.clone());
    let names: BTreeSet<String> = owners.chain(look.members.iter().cloned()).collect();
    let nodes: Vec<_> = names.iter().map(|name| look.node(name)).collect();
    let said = json!({ "nodes": nodes, "rebalancing": look.scene.wishes.rebalance });
    Ok(Json(said).into_response())
}

pub(super) async fn drain_plan(
    State(node): State<Arc<Node>>,
    uri: Uri,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<DrainQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    if let Some(answer) = at_leader(&node, Method::GET, &uri, LOOK_WITHIN, query.passed).await? {
        return Ok(answer);
    }
    let mut look = Look::take(&node).await?;
    look.check(&name, query.lost)?;
    // As if it were wanted, and nothing else.
    let drain = Drain::of(&name, &Membership::default(), look.lost(&name, query.lost));
    let others = std::mem::take(&mut look.scene.wishes.draining);
    look.scene.held.retain(|owner, _| owner.node == name || !others.contains_key(&owner.node));
    look.live.retain(|owner| owner.node == name || !others.contains_key(&owner.node));
    look.scene.wishes.draining.insert(name.clone(), drain);
    let mut said = plan(&look.scene.drained(&look.live, LISTED));
    said["name"] = name.clone().into();
    said["partitions"] = look.scene.owned_by(&name).into();
    said["answers"] = look.answers(&name).into();
    Ok(Json(said).into_response())
}

pub(super) async fn drain(
    State(node): State<Arc<Node>>,
    uri: Uri,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<DrainQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    let within = deadline(&node, query.timeout_ms);
    if let Some(answer) = at_leader(&node, Method::POST, &uri, within + GRACE, query.passed).await?
    {
        return Ok(answer);
    }
    let until = Instant::now() + within;
    let look = Look::take(&node).await?;
    look.check(&name, query.lost)?;
    let published = node.published();
    let replica = published.replica.as_ref().ok_or_else(ApiError::busy)?;
    let drain = Drain::of(&name, &replica.membership, look.lost(&name, query.lost));
    wishes::change(&node, |wishes| {
        wishes.retain(&replica.membership);
        // Whoever repeats it without the word does not take it back.
        let held = wishes.draining.entry(name.clone()).or_insert_with(|| drain.clone());
        held.lost_disks.extend(drain.lost_disks.iter().cloned());
    })
    .await?;
    follow(&node, until, |look| look.left(&name)).await
}

/// Looks until nothing is left to do, or the time is up.
async fn follow(
    node: &Node,
    until: Instant,
    left: impl Fn(&Look) -> Option<String>,
) -> Result<Response, ApiError> {
    loop {
        let begun = Instant::now();
        let Some(why) = left(&Look::take(node).await?) else {
            return Ok(Json(json!({ "done": true })).into_response());
        };
        if Instant::now() >= until {
            let said = json!({ "done": false, "waits_for": why });
            return Ok((StatusCode::ACCEPTED, Json(said)).into_response());
        }
        tokio::time::sleep(LOOK_EVERY.max(REST * begun.elapsed())).await;
    }
}

pub(super) async fn resume(
    State(node): State<Arc<Node>>,
    uri: Uri,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    let within = deadline(&node, query.timeout_ms);
    if let Some(answer) = at_leader(&node, Method::POST, &uri, within + GRACE, query.passed).await?
    {
        return Ok(answer);
    }
    let drained = Look::take(&node).await?.scene.wishes.drains(&name);
    wishes::change(&node, |wishes| drop(wishes.draining.remove(&name))).await?;
    Ok(Json(json!({ "done": true, "changed": drained })).into_response())
}

pub(super) async fn rebalance_plan(
    State(node): State<Arc<Node>>,
    uri: Uri,
    query: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    if let Some(answer) = at_leader(&node, Method::GET, &uri, LOOK_WITHIN, query.passed).await? {
        return Ok(answer);
    }
    let look = Look::take(&node).await?;
    Ok(Json(plan(&look.scene.rebalanced(&look.live, LISTED))).into_response())
}

pub(super) async fn rebalance(
    State(node): State<Arc<Node>>,
    uri: Uri,
    query: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let within = deadline(&node, query.timeout_ms);
    if let Some(answer) = at_leader(&node, Method::POST, &uri, within + GRACE, query.passed).await?
    {
        return Ok(answer);
    }
    let until = Instant::now() + within;
    let is_even = |look: &Look| look.scene.rebalanced(&look.live, 1).is_empty();
    let left = |look: &Look| {
        let is_done = is_even(look) && look.scene.moving.is_empty() && !look.scene.wishes.rebalance;
        let (moving, first) = (look.scene.moving.len(), look.first(|_| true));
        (!is_done).then(|| format!("rebalancing; moves in progress: {moving}{first}"))
    };
    if !is_even(&Look::take(&node).await?) {
        wishes::change(&node, |wishes| wishes.rebalance = true).await?;
    }
    follow(&node, until, left).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plane::moves::tests::{owner, row, scene};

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
