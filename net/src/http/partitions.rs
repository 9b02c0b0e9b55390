//! `/v1/partitions`: who owns which partition, and moving one. Brokers follow moves here, and say when a copy is
//! complete.

use super::guard::{caller, context};
use super::members::{GRACE, at_leader, unavailable};
use super::{ApiError, Level, deadline, newest_view, view};
use crate::auth::grants::{Access, Subject};
use crate::clock;
use crate::error::Error;
use crate::node::Node;
use crate::plane::assign::live;
use crate::plane::copy::{exists, is_empty, wanted};
use crate::plane::moves::{LOST_AFTER, abort as aborting, complete as completing, named};
use crate::plane::takeover::me;
use crate::plane::wishes::Wishes;
use crate::service::Service;
use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use holdfast_fsm::command::SetTarget;
use holdfast_fsm::records::{Assignment, Owner};
use holdfast_fsm::{Answer, Command, ReadError, View, rules};
use holdfast_partitions::plane::Place;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Partitions in one page unless the caller asks for fewer.
const PAGE: usize = 1000;
/// Pause between two looks at whether a move is complete.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(50);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListQuery {
    /// Only partitions of this topic.
    topic: Option<String>,
    /// Only partitions that this node owns, or that move to it.
    node: Option<String>,
    /// Only partitions that move.
    #[serde(default)]
    moving: bool,
    /// Only partitions of the node that is asked, with the directory that each has there.
    #[serde(default)]
    here: bool,
    after: Option<String>,
    limit: Option<usize>,
    #[serde(default)]
    level: Level,
    max_age_ms: Option<u64>,
    timeout_ms: Option<u64>,
}

impl ListQuery {
    fn wants(&self, row: &Assignment, me: &Owner) -> bool {
        let has = |is: &dyn Fn(&Owner) -> bool| {
            is(&row.owner) || row.target.as_ref().is_some_and(|target| is(&target.owner))
        };
        self.topic.as_ref().is_none_or(|topic| *topic == row.topic.name)
            && (!self.moving || row.target.is_some())
            && (!self.here || has(&|owner| owner == me))
            && self.node.as_ref().is_none_or(|node| has(&|owner| owner.node == *node))
    }

    /// Behind which partition the page begins.
    fn begin(&self) -> Result<Option<(String, u32)>, ApiError> {
        match &self.after {
            Some(after) => partition(after).map(Some),
            // No name sorts between the topic and its first partition.
            None => Ok(None),
        }
    }
}

/// Reads `TOPIC/PARTITION`.
fn partition(text: &str) -> Result<(String, u32), ApiError> {
    let parts = text.rsplit_once('/');
    let parts = parts.and_then(|(topic, number)| Some((topic.to_owned(), number.parse().ok()?)));
    parts.ok_or_else(|| ApiError::invalid(format!("{text:?} is not of the form TOPIC/PARTITION")))
}

fn render(row: &Assignment) -> Value {
    let moving = row.target.as_ref().map(|target| {
        json!({
            "move": target.stamp.incarnation,
            "node": target.owner.node,
            "volume": target.owner.volume.to_string(),
        })
    });
    json!({
        "topic": row.topic.name,
        "incarnation": row.topic.incarnation,
        "partition": row.partition,
        "node": row.owner.node,
        "volume": row.owner.volume.to_string(),
        "placed": row.stamp.incarnation,
        "length": row.length,
        "forced_at": row.forced_at,
        "moving": moving,
    })
}

/// The directory that this node has for a partition: as its owner, else as the one that it moves to.
fn here(row: &Assignment, me: &Owner, data_dir: &std::path::Path) -> Value {
    let place = wanted(row, me).next().map(|copy| Place::of(&copy));
    match place.filter(|place| exists(data_dir, place)) {
        Some(place) => {
            let empty = is_empty(data_dir, &place).is_ok_and(|is_empty| is_empty);
            json!({ "owns": row.owner == *me, "dir": place.dir(), "empty": empty })
        }
        None => Value::Null,
    }
}

pub(super) async fn list(
    State(node): State<Arc<Node>>,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let Query(query) = query?;
    if query.limit == Some(0) {
        return Err(ApiError::invalid("limit must be at least 1"));
    }
    let begin = query.begin()?;
    let (view, age) = view(&node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let (me, data_dir, caller) = (me(&node), node.config().data_dir.clone(), caller()?);
    // It may read every placement, and directories: not on a thread that serves others.
    let read = move || {
        let may = |row: &Assignment| caller.may(Access::Read, Subject::Topic(&row.topic.name));
        let wants = |row: &Assignment| query.wants(row, &me) && may(row);
        page(&view, &query, begin, &wants, &|row| here(row, &me, &data_dir))
    };
    let read = tokio::task::spawn_blocking(read).await;
    let mut page = read.map_err(|e| ApiError::internal(format!("the list failed: {e}")))??;
    page["told_by"] = node.config().name.clone().into();
    let applied = page["applied"].as_u64().unwrap_or_default();
    Ok((super::read_headers(applied, age), Json(page)))
}

fn page(
    view: &View,
    query: &ListQuery,
    mut after: Option<(String, u32)>,
    wants: &dyn Fn(&Assignment) -> bool,
    here: &dyn Fn(&Assignment) -> Value,
) -> Result<Value, ReadError> {
    let limit = query.limit.unwrap_or(PAGE).min(PAGE);
    let mut found = Vec::new();
    // Of a page that was cut short, so that the next one begins there.
    let mut next = None;
    let applied = view.applied()?.0.index.0;
    'pages: loop {
        let from = after.as_ref().map(|(topic, partition)| (topic.as_str(), *partition));
        let rows = match (&query.topic, &after) {
            // The partitions of one topic stand together.
            (Some(topic), after) => {
                let after = after.as_ref().filter(|(name, _)| name == topic).map(|(_, p)| *p);
                view.assignments(topic, after, PAGE)?.value
            }
            (None, _) => view.placements(from, PAGE)?.value,
        };
        after = rows.last().map(|row| (row.topic.name.clone(), row.partition));
        if after.is_none() {
            break;
        }
        for row in rows.iter().filter(|row| wants(row)) {
            if found.len() == limit {
                break 'pages;
            }
            let mut shown = render(row);
            if query.here {
                shown["here"] = here(row);
            }
            found.push(shown);
            next = (found.len() == limit).then(|| format!("{}/{}", row.topic.name, row.partition));
        }
    }
    Ok(json!({ "partitions": found, "next": next, "applied": applied }))
}

/// The placement of a partition, with everything in it that was committed before.
async fn placement(
    node: &Node,
    path: Result<Path<(String, String)>, PathRejection>,
    timeout_ms: Option<u64>,
) -> Result<Assignment, ApiError> {
    let Path((topic, number)) = path?;
    caller()?.must(Access::Write, Subject::Topic(&topic))?;
    rules::topic_name(&topic).map_err(ApiError::broken)?;
    let bad = |_| ApiError::invalid(format!("{number:?} is not a partition number"));
    let number: u32 = number.parse().map_err(bad)?;
    let view = newest_view(node, timeout_ms).await?;
    find(&view, &topic, number).await
}

async fn find(view: &View, topic: &str, number: u32) -> Result<Assignment, ApiError> {
    let name = topic.to_owned();
    let found = super::reading(view, move |view| view.assignment(&name, number)).await??;
    found.value.ok_or_else(|| {
        let why = format!(
            "{topic}/{number} has no owner: the partition does not exist or is not assigned yet"
        );
        ApiError::new(StatusCode::NOT_FOUND, "not_found", why)
    })
}

fn refused(why: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, "refused", why).with("may_commit", false)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MoveQuery {
    /// The node that is to own the partition.
    to: String,
    /// The disk of its owner is lost for good: the other node takes over without its records.
    #[serde(default)]
    lost: bool,
    timeout_ms: Option<u64>,
    /// A node has passed this on already.
    #[serde(default)]
    passed: bool,
}

/// Moves a partition, and waits for the end of the move.
pub(super) async fn change(
    State(node): State<Arc<Node>>,
    uri: Uri,
    path: Result<Path<(String, String)>, PathRejection>,
    query: Result<Query<MoveQuery>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let within = deadline(&node, query.timeout_ms);
    let until = Instant::now() + within;
    if let Some(answer) = at_leader(&node, Method::POST, &uri, within + GRACE, query.passed).await?
    {
        return Ok(answer);
    }
    let row = placement(&node, path, query.timeout_ms).await?;
    let (topic, number) = (row.topic.name.clone(), row.partition);
    while let Some(why) = if query.lost { too_early(&node, &row)? } else { None } {
        if Instant::now() >= until {
            return Ok(waits(&why));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let changed = begin(&node, &row, &query).await?;
    loop {
        let view = node.view().ok_or_else(|| ApiError::not_ready("the store is not open"))?;
        let row = find(view, &topic, number).await?;
        if row.owner.node == query.to && row.target.is_none() {
            let mut said = render(&row);
            (said["done"], said["changed"]) = (true.into(), changed.into());
            return Ok(Json(said).into_response());
        }
        if row.target.as_ref().is_none_or(|target| target.owner.node != query.to) {
            return Err(refused(format!("the move of {topic}/{number} was aborted")));
        }
        if Instant::now() >= until {
            let why = format!(
                "{topic}/{number} is on its way from {} to {}, and its records are copied first",
                row.owner.node, query.to
            );
            return Ok(waits(&why));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn waits(why: &str) -> Response {
    (StatusCode::ACCEPTED, Json(json!({ "done": false, "waits_for": why }))).into_response()
}

/// Begins a move, unless it is under way; false if there is nothing to do.
async fn begin(node: &Arc<Node>, row: &Assignment, query: &MoveQuery) -> Result<bool, ApiError> {
    let of = format!("{}/{}", row.topic.name, row.partition);
    let published = node.published();
    let replica = published.replica.as_ref().ok_or_else(ApiError::busy)?;
    let live = live(node, replica);
    let owner_answers = live.contains(&row.owner);
    if row.target.is_none() && row.owner.node == query.to && owner_answers {
        return Ok(false);
    }
    if query.lost && owner_answers {
        let why = format!(
            "{} is reachable, so it is not lost; move {of} without --lost to keep its records",
            row.owner.node
        );
        return Err(refused(why));
    }
    let incarnation = match &row.target {
        Some(target) if target.owner.node == query.to => target.stamp.incarnation,
        Some(target) => {
            let why = format!("{of} moves to {} already", target.owner.node);
            return Err(refused(format!("{why}; `holdfast partition abort {of}` ends that")));
        }
        None => {
            let Some(target) = live.into_iter().find(|owner| owner.node == query.to) else {
                let members = &replica.membership;
                return Err(match members.voters.iter().any(|v| members.name_of(*v) == query.to) {
                    true => unavailable(format!("{} does not answer now", query.to)),
                    false => refused(format!("{} is not a voter", query.to)),
                });
            };
            let view = node.view().ok_or_else(ApiError::busy)?;
            if super::reading(view, Wishes::read).await??.drains(&query.to) {
                let why = format!("{} is draining", query.to);
                return Err(refused(format!(
                    "{why}; `holdfast node resume {}` ends that",
                    query.to
                )));
            }
            let (of, placed) = (named(row), row.stamp.incarnation);
            moved(node, &Command::SetTarget(SetTarget { of, placed, target }), query.timeout_ms)
                .await?
        }
    };
    if query.lost {
        moved(node, &completing(row, incarnation, 0, true), query.timeout_ms).await?;
    }
    Ok(true)
}

/// What a move waits for whose owner is said to be lost: that it has been silent for as long as a drain demands. Who
/// answers is refused later. A node that answers with another disk has lost this one.
fn too_early(node: &Node, row: &Assignment) -> Result<Option<String>, ApiError> {
    let (published, name) = (node.published(), &row.owner.node);
    let replica = published.replica.as_ref().ok_or_else(ApiError::busy)?;
    if live(node, replica).iter().any(|owner| owner.node == *name) {
        return Ok(None);
    }
    let is_meant = |member| replica.membership.names.get(member).is_some_and(|n| n == name);
    let Some(peer) = replica.peers.iter().find(|peer| is_meant(&peer.member)) else {
        return match replica.membership.names.values().any(|n| n == name) {
            // It does not lead any more.
            true => Err(ApiError::busy()),
            false => Ok(None),
        };
    };
    // A leader that is new may never have heard it.
    let led_for = published.leads_since.map_or(0, |since| clock::now().saturating_sub(since));
    let silent = Duration::from_micros(peer.silent.unwrap_or(led_for));
    let why =
        || format!("{name} responded recently; it counts as lost after {LOST_AFTER:?} of silence");
    Ok((silent < LOST_AFTER).then(why))
}

/// Proposes a command about a move; the number of the move.
async fn moved(
    node: &Arc<Node>,
    command: &Command,
    timeout_ms: Option<u64>,
) -> Result<u64, ApiError> {
    let cx = context()?.with_timeout(timeout_ms);
    match Service::new(Arc::clone(node)).execute(&cx, command).await?.1 {
        Answer::MoveStarted { incarnation }
        | Answer::MoveCompleted { incarnation }
        | Answer::MoveAborted { incarnation } => Ok(incarnation),
        Answer::NotFound | Answer::WrongIncarnation { .. } => {
            Err(refused("the topic was deleted meanwhile"))
        }
        Answer::WrongPlacement { .. }
        | Answer::MoveUnderWay { .. }
        | Answer::NoMove { .. }
        | Answer::AlreadyOwner => {
            Err(refused("the partition was moved concurrently; check its owner and try again"))
        }
        other => Err(Error::unexpected(&other).into()),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CompleteQuery {
    /// The number of the move, as the list of partitions has it.
    #[serde(rename = "move")]
    of: u64,
    /// Records in the copy of the new owner, which are durable there.
    length: u64,
    /// The copy may lack records of the old owner, which is lost. Its copy is then kept for ever.
    #[serde(default)]
    forced: bool,
    timeout_ms: Option<u64>,
}

/// The new owner has everything.
pub(super) async fn complete(
    State(node): State<Arc<Node>>,
    path: Result<Path<(String, String)>, PathRejection>,
    query: Result<Query<CompleteQuery>, QueryRejection>,
) -> Result<Json<Value>, ApiError> {
    let Query(query) = query?;
    if query.forced {
        caller()?.must(Access::Admin, Subject::Cluster)?;
    }
    let row = placement(&node, path, query.timeout_ms).await?;
    // Somebody who got no answer asks again.
    let changed = row.stamp.incarnation != query.of;
    if changed {
        let command = completing(&row, query.of, query.length, query.forced);
        moved(&node, &command, query.timeout_ms).await?;
    }
    Ok(Json(json!({ "done": true, "changed": changed, "move": query.of })))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AbortQuery {
    /// Only this move; else whichever is under way.
    #[serde(rename = "move")]
    of: Option<u64>,
    timeout_ms: Option<u64>,
}

/// Gives a move up; the owner stays.
pub(super) async fn abort(
    State(node): State<Arc<Node>>,
    path: Result<Path<(String, String)>, PathRejection>,
    query: Result<Query<AbortQuery>, QueryRejection>,
) -> Result<Json<Value>, ApiError> {
    let Query(query) = query?;
    let row = placement(&node, path, query.timeout_ms).await?;
    let under_way = row.target.as_ref().map(|target| target.stamp.incarnation);
    let wanted = under_way.filter(|under_way| query.of.is_none_or(|of| of == *under_way));
    if query.of.is_some_and(|of| of == row.stamp.incarnation) {
        return Err(refused("the move is complete, and can no longer be aborted"));
    }
    if let Some(incarnation) = wanted {
        moved(&node, &aborting(&row, incarnation), query.timeout_ms).await?;
    }
    let said = json!({ "done": true, "changed": wanted.is_some(), "node": row.owner.node });
    Ok(Json(said))
}
