//! `/v1/links`: which topic is fed from which. A child has one parent; the brokers hand the records on.

use super::guard::caller;
use super::intake::json_of;
use super::kv::DeleteQuery;
use super::topics::{ReadQuery, not_found};
use super::{ApiError, Level, newest_view, reading, unexpected, view, write};
use crate::auth::caller::Caller;
use crate::auth::grants::{Access, Subject};
use crate::node::Node;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use holdfast_fsm::command::{AttachChild, DetachChild};
use holdfast_fsm::records::Link;
use holdfast_fsm::{Answer, Command, View, rules};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// Links that are looked at for one page, unless the caller asks for fewer.
const PAGE: usize = 1000;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LinksQuery {
    /// Only the children of this topic.
    parent: Option<String>,
    after: Option<String>,
    limit: Option<usize>,
    #[serde(default)]
    level: Level,
    max_age_ms: Option<u64>,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewLink {
    /// The topic that feeds the child.
    parent: String,
    /// How long a record waits before it is handed on.
    #[serde(default)]
    delay_ms: u64,
    /// The first record to hand on, for each partition of the parent; else the first that there is.
    tails: Option<Vec<u64>>,
    /// Only if the child is this incarnation.
    child_incarnation: Option<u64>,
    /// Only if the parent is this incarnation: that whose tails were read.
    parent_incarnation: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DetachQuery {
    /// Only this attachment; else whichever is in force.
    pub(super) attachment: Option<u64>,
    pub(super) timeout_ms: Option<u64>,
}

fn render(link: &Link) -> Value {
    json!({
        "child": link.child.name,
        "child_incarnation": link.child.incarnation,
        "parent": link.parent.name,
        "parent_incarnation": link.parent.incarnation,
        "attachment": link.stamp.incarnation,
        "delay_ms": link.delay_ms,
        "tails": link.tails,
    })
}

/// A link tells of two topics.
fn is_shown(link: &Link, caller: &Caller) -> bool {
    [&link.child, &link.parent].iter().all(|of| caller.may(Access::Read, Subject::Topic(&of.name)))
}

fn no_link(child: &str) -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, "link_not_found", format!("no topic feeds {child}"))
}

pub(super) async fn list(
    State(node): State<Arc<Node>>,
    query: Result<Query<LinksQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let Query(LinksQuery { parent, mut after, limit, level, max_age_ms, timeout_ms }) = query?;
    if limit == Some(0) {
        return Err(ApiError::invalid("limit must be at least 1"));
    }
    let (caller, limit) = (caller()?, limit.unwrap_or(PAGE).min(PAGE));
    let (view, age) = view(&node, level, max_age_ms, timeout_ms).await?;
    let is_wanted = |link: &&Link| {
        is_shown(link, &caller) && parent.as_ref().is_none_or(|name| link.parent.name == *name)
    };
    // A page goes on until it is full: `next` must not name a topic that the caller may not see.
    let mut links = Vec::new();
    loop {
        let from = after.take();
        let found = reading(&view, move |view| view.links(from.as_deref(), PAGE)).await??;
        let room = limit - links.len();
        links.extend(found.value.iter().filter(is_wanted).take(room).map(render));
        after = found.value.last().map(|link| link.child.name.clone());
        let full = links.len() == limit;
        if full || after.is_none() {
            let next = links.last().filter(|_| full).map(|link| link["child"].clone());
            let body = json!({ "links": links, "next": next, "applied": found.applied.0 });
            return Ok((age.headers(found.applied.0), Json(body)));
        }
    }
}

pub(super) async fn read(
    State(node): State<Arc<Node>>,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(child), Query(query), caller) = (path?, query?, caller()?);
    rules::topic_name(&child).map_err(ApiError::broken)?;
    caller.must(Access::Read, Subject::Topic(&child))?;
    let (view, age) = view(&node, query.level, query.max_age_ms, query.timeout_ms).await?;
    let wanted = child.clone();
    let found = reading(&view, move |view| view.link(&wanted)).await??;
    let applied = found.applied.0;
    let link = found.value.filter(|link| is_shown(link, &caller));
    let link = link.ok_or_else(|| age.told_with(no_link(&child).with("applied", applied)))?;
    Ok((age.headers(applied), Json(render(&link))))
}

/// The command, for the topics that bear these names now.
fn attaching(view: &View, child: String, new: NewLink) -> Result<AttachChild, ApiError> {
    let topic = |name: &str| {
        rules::topic_name(name).map_err(ApiError::broken)?;
        view.topic(name)?.value.ok_or_else(|| not_found(name))
    };
    let (fed, feeds) = (topic(&child)?, topic(&new.parent)?);
    Ok(AttachChild {
        child,
        child_incarnation: new.child_incarnation.unwrap_or(fed.stamp.incarnation),
        parent: new.parent,
        parent_incarnation: new.parent_incarnation.unwrap_or(feeds.stamp.incarnation),
        delay_ms: new.delay_ms,
        tails: new.tails.unwrap_or_else(|| vec![0; feeds.partitions as usize]),
    })
}

/// True if the link is what the command would make: whoever got no answer asks again.
fn is_made_by(link: &Link, asked: &AttachChild) -> bool {
    let incarnations = (asked.child_incarnation, asked.parent_incarnation);
    (link.child.incarnation, link.parent.incarnation) == incarnations
        && link.delay_ms == asked.delay_ms
        && link.tails.len() <= asked.tails.len()
        && (0..).zip(&asked.tails).all(|(partition, tail)| link.tail(partition) == *tail)
}

pub(super) async fn attach(
    State(node): State<Arc<Node>>,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
    body: Body,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(child), Query(query)) = (path?, query?);
    let new: NewLink = json_of(body, r#"{"parent", "delay_ms"?, ...}"#).await?;
    let view = newest_view(&node, query.timeout_ms).await?;
    let asked = reading(&view, move |view| attaching(view, child, new)).await??;
    let (_, answer) = write(&node, &Command::AttachChild(asked.clone()), query.timeout_ms).await?;
    let (child, parent) = (asked.child.clone(), asked.parent.clone());
    let (status, attachment) = match answer {
        Answer::Attached { incarnation } => (StatusCode::CREATED, incarnation),
        Answer::AlreadyAttached { incarnation } => {
            let fed = child.clone();
            let link = reading(&view, move |view| view.link(&fed)).await??.value;
            link.filter(|link| link.stamp.incarnation == incarnation && is_made_by(link, &asked))
                .ok_or_else(|| not_attached(&child, &parent, &answer))?;
            (StatusCode::OK, incarnation)
        }
        _ => return Err(not_attached(&child, &parent, &answer)),
    };
    Ok((status, Json(json!({ "child": child, "parent": parent, "attachment": attachment }))))
}

fn not_attached(child: &str, parent: &str, answer: &Answer) -> ApiError {
    let conflict = |code, why: String| ApiError::new(StatusCode::CONFLICT, code, why);
    match *answer {
        Answer::AlreadyAttached { incarnation } => {
            conflict("already_attached", format!("{child} has another link; detach it first"))
                .with("attachment", incarnation)
        }
        Answer::WouldFeedItself => {
            conflict("would_feed_itself", format!("the link would create a cycle through {child}"))
        }
        Answer::WrongTails { partitions } => ApiError::invalid(format!(
            "tails: give one number for each partition of {parent}, which has {partitions}"
        )),
        Answer::NotFound => not_found(&format!("{child} or {parent}")),
        Answer::WrongIncarnation { current } => other_incarnation(
            format!("nothing was attached: {child} or {parent} has a different incarnation"),
            current,
        ),
        _ => unexpected(answer),
    }
}

fn other_incarnation(why: String, current: u64) -> ApiError {
    ApiError::new(StatusCode::PRECONDITION_FAILED, "wrong_incarnation", why)
        .with("incarnation", current)
}

pub(super) async fn detach(
    State(node): State<Arc<Node>>,
    path: Result<Path<String>, PathRejection>,
    query: Result<Query<DetachQuery>, QueryRejection>,
) -> Result<Json<Value>, ApiError> {
    let (Path(child), Query(query)) = (path?, query?);
    let asked = DetachChild { child: child.clone(), incarnation: query.attachment };
    match write(&node, &Command::DetachChild(asked), query.timeout_ms).await? {
        (at, Answer::Detached { incarnation }) => {
            Ok(Json(json!({ "child": child, "attachment": incarnation, "index": at.index.0 })))
        }
        (_, Answer::NotFound) => Err(no_link(&child)),
        (_, Answer::WrongIncarnation { current }) => Err(other_incarnation(
            format!("nothing was detached: the current attachment of {child} is {current}"),
            current,
        )),
        (_, other) => Err(unexpected(&other)),
    }
}
