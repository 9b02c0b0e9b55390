//! `/v1/topics`.

use super::alter::{NewTopic, create_whole};
use super::guard::{self, caller};
use super::intake::json_body;
use super::kv::DeleteQuery;
use super::once::{IdempotencyKey, write_once};
use super::preconditions::{Preconditions, TagNamesOnly};
use super::topic_entry::delete_once;
use super::{ApiError, Level, reading, unexpected, view};
use crate::auth::caller::Caller;
use crate::auth::grants::{Access, Subject};
use crate::auth::records::Unread;
use crate::auth::topics::{may, owner_name};
use crate::clock;
use crate::node::Node;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::{ETAG, LOCATION};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use holdfast_consensus::LogId;
use holdfast_fsm::records::Assignment;
use holdfast_fsm::topics::{CreateWhole, TopicChange};
use holdfast_fsm::view::{At, WholeTopic};
use holdfast_fsm::{Answer, Command, CreateTopic, DeleteTopic, ReadError, Rule, View, rules};
use schemars::JsonSchema;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Topics in one page unless the caller asks for fewer.
const PAGE: usize = 1000;
/// Longest wait for owners, and the pause between two looks.
const OWNERS_WITHIN_MAX: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(10);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListQuery {
    after: Option<String>,
    limit: Option<usize>,
    #[serde(default)]
    level: Level,
    max_age_ms: Option<u64>,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadQuery {
    #[serde(default)]
    pub(super) level: Level,
    pub(super) max_age_ms: Option<u64>,
    pub(super) timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateQuery {
    timeout_ms: Option<u64>,
    /// Wait this long for the leader to give every partition an owner, and show them.
    owners_within_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateBody {
    name: String,
    partitions: u32,
    #[serde(default, deserialize_with = "retention")]
    retention_ms: Option<u64>,
}

/// Other systems say "for ever" with -1, and whoever does is told how it is said here.
pub(super) fn retention<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    let given = Value::deserialize(from)?;
    if given.as_f64().is_some_and(|number| number < 0.0) {
        return Err(Error::custom(Rule::TopicRetention));
    }
    serde_json::from_value(given).map_err(Error::custom)
}

impl CreateBody {
    /// The command that creates this topic now.
    pub(super) fn command(self) -> CreateTopic {
        CreateTopic {
            name: self.name,
            partitions: self.partitions,
            retention_ms: self.retention_ms,
            created_at_ms: clock::wall_millis(),
        }
    }
}

/// What became of a topic that was to be created.
pub(super) fn created(topic: &CreateTopic, at: LogId, answer: &Answer) -> Result<Value, ApiError> {
    let name = &topic.name;
    match answer {
        Answer::TopicCreated { incarnation } => Ok(json!({
            "name": name,
            "incarnation": incarnation,
            "partitions": topic.partitions,
            "retention_ms": topic.retention_ms,
            "index": at.index.0,
        })),
        Answer::TopicExists { incarnation } => Err(ApiError::new(
            StatusCode::CONFLICT,
            "topic_exists",
            format!("topic {name} exists already; choose another name or delete it first"),
        )
        .with("incarnation", *incarnation)),
        other => Err(unexpected(other)),
    }
}

/// What became of a topic that was to be deleted.
pub(super) fn deleted(name: &str, at: LogId, answer: &Answer) -> Result<Value, ApiError> {
    match answer {
        Answer::TopicDeleted { incarnation } => {
            Ok(json!({ "name": name, "incarnation": incarnation, "index": at.index.0 }))
        }
        Answer::NotFound => Err(not_found(name)),
        Answer::WrongIncarnation { current } => Err(ApiError::new(
            StatusCode::PRECONDITION_FAILED,
            "wrong_incarnation",
            format!("nothing was deleted: topic {name} has a different incarnation"),
        )
        .with("incarnation", *current)),
        other => Err(unexpected(other)),
    }
}

/// The entity tag of a topic. It begins with the incarnation, which no other topic ever has, and is no more than that
/// until the topic is altered.
pub(super) fn tag(incarnation: u64, version: u64) -> String {
    match version == incarnation {
        true => format!("\"{incarnation}\""),
        false => format!("\"{incarnation}-{version}\""),
    }
}

pub(super) fn tag_of(topic: &WholeTopic) -> String {
    tag(topic.topic.stamp.incarnation, topic.version)
}

/// A topic with the name of its owner.
type Shown = (WholeTopic, Option<String>);

fn render((whole, owner): &Shown) -> Value {
    let WholeTopic { topic, version, details, schemas } = whole;
    json!({
        "name": topic.stamp.name,
        "incarnation": topic.stamp.incarnation,
        "version": version,
        "partitions": topic.partitions,
        "retention_ms": topic.retention_ms,
        "max_record_bytes": details.max_record_bytes,
        "visibility": details.visibility,
        "owner": owner,
        "labels": details.labels,
        "schemas": schemas.latest,
        "created_at_ms": topic.created_at_ms,
    })
}

pub(super) async fn list(
    State(node): State<Arc<Node>>,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let Query(query) = query?;
    if query.limit == Some(0) {
        return Err(ApiError::invalid("limit must be at least 1"));
    }
    let limit = query.limit.unwrap_or(PAGE).min(PAGE);
    let (view, age) = view(&node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let caller = caller()?;
    let read = move |view: &View| {
        let may = |topic: &WholeTopic| may(topic, &caller, Access::Read);
        let At { value, applied } = guard::topics(view, query.after.as_deref(), limit, may)?;
        let shown = value.into_iter().map(|topic| Ok((owner_name(view, &topic)?, topic)));
        let shown = shown.map(|shown| shown.map(|(owner, topic)| (topic, owner)));
        Ok::<_, Unread>(At { value: shown.collect::<Result<Vec<Shown>, Unread>>()?, applied })
    };
    let found = reading(&view, read).await??;
    let full = found.value.len() == limit;
    let next = found.value.last().filter(|_| full).map(|(t, _)| t.topic.stamp.name.clone());
    let topics: Vec<_> = found.value.iter().map(render).collect();
    let body = json!({ "topics": topics, "next": next, "applied": found.applied.0 });
    Ok((age.headers(found.applied.0), Json(body)))
}

/// Owners of the first [`PAGE`] partitions of exactly this incarnation; a partition that has none
/// yet is not in it.
fn owners(view: &View, name: &str, incarnation: u64) -> Result<Vec<Value>, ReadError> {
    let rows = view.assignments(name, None, PAGE)?.value.into_iter();
    let render = |row: Assignment| {
        json!({
            "partition": row.partition,
            "node": row.owner.node,
            "volume": row.owner.volume.to_string(),
            "placed": row.stamp.incarnation,
            "moving_to": row.target.map(|target| target.owner.node),
        })
    };
    Ok(rows.filter(|row| row.topic.incarnation == incarnation).map(render).collect())
}

/// As [`owners`], once there are `partitions` of them, or the time is up.
async fn owners_within(
    node: &Node,
    name: &str,
    incarnation: u64,
    partitions: u32,
    within_ms: u64,
) -> Result<Vec<Value>, ApiError> {
    let wanted = PAGE.min(partitions as usize);
    let until = Instant::now() + Duration::from_millis(within_ms).min(OWNERS_WITHIN_MAX);
    loop {
        let view = node.view().ok_or_else(|| ApiError::not_ready("the store is not open"))?;
        let topic = name.to_owned();
        let found = reading(view, move |view| owners(view, &topic, incarnation)).await??;
        if found.len() >= wanted || Instant::now() >= until {
            return Ok(found);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

pub(super) async fn create(
    State(node): State<Arc<Node>>,
    query: Result<Query<CreateQuery>, QueryRejection>,
    once: IdempotencyKey,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    let (Query(query), body) = (query?, json_body(body).await?);
    // Whatever the content type says: `curl -d` sends none of ours.
    let new: NewTopic = serde_json::from_slice(&body).map_err(|e| {
        ApiError::invalid(format!(
            "the body must be {{\"name\", \"partitions\", \"retention_ms\"?, ...}}: {e}"
        ))
    })?;
    let (topic, with, schema) = new.parts(&node, query.timeout_ms).await?;
    let (at, answer) = if with == TopicChange::default() && schema.is_none() {
        let command = Command::CreateTopic(topic.clone());
        let ticket = once.ticket(0, &command, b"")?;
        write_once(&node, ticket, &command, query.timeout_ms).await?
    } else {
        let ticket = once.ticket_of("create", &[&body]);
        let whole = CreateWhole { topic: topic.clone(), with, schema };
        create_whole(&node, whole, ticket, query.timeout_ms).await?
    };
    let mut created = created(&topic, at, &answer)?;
    if let (Some(within), Answer::TopicCreated { incarnation }) = (query.owners_within_ms, answer) {
        // The topic is created whether or not its owners can be shown.
        let found = owners_within(&node, &topic.name, incarnation, topic.partitions, within);
        created["owners"] = found.await.map(Value::from).unwrap_or_default();
    }
    // A name has no letter that a path would escape.
    let incarnation = created["incarnation"].as_u64().unwrap_or_default();
    let tag = tag(incarnation, incarnation);
    let place = [(LOCATION, format!("/v1/topics/{}", topic.name)), (ETAG, tag)];
    Ok((StatusCode::CREATED, place, Json(created)))
}

pub(super) fn not_found(name: &str) -> ApiError {
    ApiError::new(
        StatusCode::NOT_FOUND,
        "topic_not_found",
        format!("topic {name} not found in this node's applied state"),
    )
}

/// What somebody hears for whom there is no topic of this name. Whoever has no right to it does not learn whether
/// there is one.
pub(super) fn unseen(caller: &Caller, access: Access, name: &str, applied: u64) -> ApiError {
    let refused = caller.must(access, Subject::Topic(name)).err();
    refused.unwrap_or_else(|| not_found(name).with("applied", applied))
}

pub(super) async fn describe(
    State(node): State<Arc<Node>>,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    rules::topic_name(&name).map_err(ApiError::broken)?;
    let (view, age) = view(&node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let (wanted, caller) = (name.clone(), caller()?);
    let is_shown = Arc::clone(&caller);
    let read = move |view: &View| {
        let At { value, applied } = view.whole_topic(&wanted)?;
        let Some(topic) = value.filter(|topic| may(topic, &is_shown, Access::Read)) else {
            return Ok((applied, None));
        };
        let owners = owners(view, &wanted, topic.topic.stamp.incarnation)?;
        let owner = owner_name(view, &topic)?;
        Ok::<_, Unread>((applied, Some(((topic, owner), owners))))
    };
    let (applied, found) = reading(&view, read).await??;
    let unseen = || age.told_with(unseen(&caller, Access::Read, &name, applied.0));
    let (shown, owners) = found.ok_or_else(unseen)?;
    let mut body = render(&shown);
    body["owners"] = owners.into();
    let tag = [(ETAG, tag_of(&shown.0))];
    Ok((Extension(TagNamesOnly), tag, age.headers(applied.0), Json(body)))
}

pub(super) async fn delete(
    State(node): State<Arc<Node>>,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
    once: IdempotencyKey,
    headers: HeaderMap,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    let incarnation = Preconditions::of(&headers)?.incarnation()?;
    let asked = DeleteTopic { name: name.clone(), incarnation };
    let ticket = once.ticket(0, &Command::DeleteTopic(asked.clone()), b"")?;
    let (at, answer) = delete_once(&node, ticket, asked, query.timeout_ms).await?;
    deleted(&name, at, &answer).map(Json)
}
