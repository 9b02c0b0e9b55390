//! `/v1/streams`: streams of events, which a [group of their own](crate::streams) keeps.
//!
//! Reads are linearizable unless the caller asks for less: a consumer must not be given again what it has acknowledged
//! at another node.

mod calls;
pub(super) mod events;
mod quorum;

use super::guard::{caller, context};
use super::intake::json_of;
use super::kv::DeleteQuery;
use super::members::unavailable;
use super::once::Idempotent;
use super::preconditions::preconditions;
use super::{APPLIED, ApiError, Level, deadline, newest_view, number_header, reading};
use crate::auth::grants::{Access, Subject};
use crate::clock;
use crate::group::{Group, is_bootstrapped};
use crate::node::{Node, RealStore};
use crate::service::topics::given;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use calls::{Way, broken, done, not_found};
use holdfast_fsm::records::Stream;
use holdfast_fsm::streams::{self, Ack, Append, Change, Settings, StreamCommand, StreamOperation};
use holdfast_fsm::{Image, Ticket, View};
use quorum::Verdict;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Streams that are looked at for one page, unless the caller asks for fewer.
const PAGE: usize = 1000;
const SETTINGS: &str = r#"{"retention_ms"?, "retention_bytes"?, "min_ack"?}"#;

/// What the sender of an append waits for.
#[derive(Copy, Clone, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Waited {
    /// For nothing.
    None,
    /// Gets `quorum`: the disks of leader and followers write side by side, and an event has no version before.
    Leader,
    /// For the disks of a majority.
    #[default]
    Quorum,
}

impl From<Waited> for Ack {
    fn from(waited: Waited) -> Self {
        match waited {
            Waited::None => Self::None,
            Waited::Leader | Waited::Quorum => Self::Quorum,
        }
    }
}

/// What is left out stays, or is the default of a new stream; null takes a limit away.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(super) struct StreamSettings {
    /// Events go at this age.
    #[serde(deserialize_with = "given")]
    retention_ms: Option<Option<u64>>,
    /// The oldest event goes while the newer ones have this many bytes without it.
    #[serde(deserialize_with = "given")]
    retention_bytes: Option<Option<u64>>,
    /// An append that waits for less is refused.
    min_ack: Option<Waited>,
}

/// The change in a request. A stream has no entity tag, so that a condition in a header could not be kept.
async fn change(headers: &HeaderMap, body: Body) -> Result<Change, ApiError> {
    if !preconditions(headers)?.only_demand_existence() {
        return Err(ApiError::invalid("a stream has no entity tag: name it by ?incarnation="));
    }
    let StreamSettings { retention_ms, retention_bytes, min_ack } = json_of(body, SETTINGS).await?;
    Ok(Change { retention_ms, retention_bytes, min_ack: min_ack.map(Ack::from) })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WriteQuery {
    /// Only if the stream is this incarnation
    incarnation: Option<u64>,
    timeout_ms: Option<u64>,
}

const fn linearizable() -> Level {
    Level::Linearizable
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadQuery {
    #[serde(default = "linearizable")]
    level: Level,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListQuery {
    after: Option<String>,
    limit: Option<usize>,
    #[serde(default = "linearizable")]
    level: Level,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AbandonQuery {
    /// The number of the group that keeps the streams now, as `/v1/status` shows it
    group: u64,
    timeout_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Abandoned {
    /// The one that keeps the streams from now on.
    group: u64,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Written {
    name: String,
    incarnation: u64,
    version: u64,
    /// Of the entry, in the log of the streams' group.
    index: u64,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Listed {
    name: String,
    incarnation: u64,
    /// That of its last event; 0 before the first.
    version: u64,
    /// How many are there: the last ones.
    events: u64,
    bytes: u64,
    retention_ms: Option<u64>,
    retention_bytes: Option<u64>,
    #[schemars(with = "String")]
    min_ack: Ack,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Described {
    #[serde(flatten)]
    stream: Listed,
    consumers: Vec<Consumer>,
}

#[derive(Serialize, JsonSchema)]
struct Consumer {
    name: String,
    /// It is done with all events up to this version.
    through: u64,
    /// Events that it has yet to read.
    behind: u64,
    /// Events that retention has removed before it was done with them.
    missed: u64,
}

#[derive(Default, Serialize, JsonSchema)]
pub(super) struct Streams {
    streams: Vec<Listed>,
    next: Option<String>,
    applied: u64,
}

impl Listed {
    fn of(name: String, stream: &Stream) -> Self {
        let Stream { incarnation, version, trimmed, bytes, settings, .. } = *stream;
        let Settings { retention_ms, retention_bytes, min_ack } = settings;
        let events = version.saturating_sub(trimmed);
        Self { name, incarnation, version, events, bytes, retention_ms, retention_bytes, min_ack }
    }
}

type Named = Result<Path<String>, PathRejection>;
type StreamQuery = Result<Query<WriteQuery>, QueryRejection>;

/// Refuses a name that is none, and what the caller may not do with a stream or with one of its consumers.
fn must(access: Access, name: &str, consumer: Option<&str>) -> Result<(), ApiError> {
    [name].into_iter().chain(consumer).try_for_each(streams::name).map_err(broken)?;
    Ok(caller()?.must(access, Subject::Stream(name, consumer))?)
}

/// The stream that a request writes to.
struct Target<'a> {
    node: &'a Node,
    way: Way<'a>,
    name: String,
    incarnation: Option<u64>,
    once: Idempotent,
}

impl<'a> Target<'a> {
    fn of(
        node: &'a Node,
        name: String,
        query: StreamQuery,
        once: Idempotent,
    ) -> Result<Self, ApiError> {
        let Query(WriteQuery { incarnation, timeout_ms }) = query?;
        Ok(Self { node, way: Way::new(node, timeout_ms), name, incarnation, once })
    }

    async fn group(&self) -> Result<Group<RealStore>, ApiError> {
        self.way.group().await?.ok_or_else(|| not_found(&self.name))
    }

    fn command(&self, deed: StreamOperation) -> Result<(Option<Ticket>, StreamCommand), ApiError> {
        let (name, incarnation) = (self.name.clone(), self.incarnation);
        let command = StreamCommand::With { name, incarnation, deed };
        Ok((ticket(&self.once, &command)?, command))
    }

    async fn write(&self, deed: StreamOperation) -> Result<Written, ApiError> {
        let (ticket, command) = self.command(deed)?;
        written(&self.way, &self.group().await?, &self.name, ticket, &command).await
    }

    /// The same of what is written down for the audit.
    async fn noted(&self, did: &str, deed: StreamOperation) -> Result<Json<Written>, ApiError> {
        note(self.node, did, &self.name, self.write(deed).await)
    }
}

/// What names a command that is sent again, whichever node takes it and when.
fn ticket(once: &Idempotent, command: &StreamCommand) -> Result<Option<Ticket>, ApiError> {
    command.validate().map_err(broken)?;
    let timeless = || {
        let mut command = command.clone();
        if let StreamCommand::With { deed: StreamOperation::Append(Append { at_ms, .. }), .. }
        | StreamCommand::Create { at_ms, .. } = &mut command
        {
            *at_ms = 0;
        }
        command.encode(None, 0)
    };
    Ok(once.0.idempotency_key().ticket_for(0, timeless, b"")?)
}

async fn written(
    way: &Way<'_>,
    group: &Group<RealStore>,
    name: &str,
    ticket: Option<Ticket>,
    command: &StreamCommand,
) -> Result<Written, ApiError> {
    let (at, answer) = way.write(group, ticket, command).await?;
    let (incarnation, version) = done(name, answer)?;
    Ok(Written { name: name.to_owned(), incarnation, version, index: at.index.0 })
}

fn note(
    node: &Node,
    did: &str,
    name: &str,
    written: Result<Written, ApiError>,
) -> Result<Json<Written>, ApiError> {
    let outcome = written.as_ref().map_or_else(|why| why.said().0, |_| "done");
    context()?.audit(node, &format!("{did} stream {name}"), outcome);
    written.map(Json)
}

pub(super) async fn create(
    State(node): State<Arc<Node>>,
    path: Named,
    query: Result<Query<DeleteQuery>, QueryRejection>,
    once: Idempotent,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<Written>), ApiError> {
    let (Path(name), Query(DeleteQuery { timeout_ms })) = (path?, query?);
    must(Access::Write, &name, None)?;
    let settings = change(&headers, body).await?.of(Settings::default());
    let command =
        StreamCommand::Create { name: name.clone(), settings, at_ms: clock::wall_millis() };
    let (ticket, way) = (ticket(&once, &command)?, Way::new(&node, timeout_ms));
    let created = written(&way, &way.founded().await?, &name, ticket, &command).await;
    Ok((StatusCode::CREATED, note(&node, "create", &name, created)?))
}

pub(super) async fn alter(
    State(node): State<Arc<Node>>,
    path: Named,
    query: StreamQuery,
    once: Idempotent,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Written>, ApiError> {
    let target = Target::of(&node, path?.0, query, once)?;
    must(Access::Admin, &target.name, None)?;
    target.noted("alter", StreamOperation::Alter(change(&headers, body).await?)).await
}

pub(super) async fn delete(
    State(node): State<Arc<Node>>,
    path: Named,
    query: StreamQuery,
    once: Idempotent,
) -> Result<Json<Written>, ApiError> {
    let target = Target::of(&node, path?.0, query, once)?;
    must(Access::Admin, &target.name, None)?;
    target.noted("delete", StreamOperation::Delete).await
}

pub(super) async fn describe(
    State(node): State<Arc<Node>>,
    path: Named,
    query: Result<Query<ReadQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), Query(ReadQuery { level, timeout_ms })) = (path?, query?);
    must(Access::Read, &name, None)?;
    let (way, wanted) = (Way::new(&node, timeout_ms), name.clone());
    let group = way.group().await?.ok_or_else(|| not_found(&name))?;
    way.fresh(&group, level).await?;
    let found = reading(group.view(), move |view| view.stream(&wanted)).await??;
    let read = found.value.ok_or_else(|| not_found(&name))?;
    let Stream { version, trimmed, .. } = read.stream;
    let consumer = |(name, through): (String, u64)| {
        let behind = version.saturating_sub(through.max(trimmed));
        Consumer { name, through, behind, missed: trimmed.saturating_sub(through) }
    };
    let consumers = read.cursors.into_iter().map(consumer).collect();
    let described = Described { stream: Listed::of(name, &read.stream), consumers };
    Ok(([number_header(APPLIED, found.applied.0)], Json(described)))
}

pub(super) async fn list(
    State(node): State<Arc<Node>>,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let Query(ListQuery { mut after, limit, level, timeout_ms }) = query?;
    if limit == Some(0) {
        return Err(ApiError::invalid("limit must be at least 1"));
    }
    let (caller, limit) = (caller()?, limit.unwrap_or(PAGE).min(PAGE));
    let (way, mut page) = (Way::new(&node, timeout_ms), Streams::default());
    if let Some(group) = way.group().await? {
        way.fresh(&group, level).await?;
        // A page goes on until it is full: `next` must not name a stream that the caller may not see.
        while page.next.is_none() {
            let from = after.take();
            let read = move |view: &View| view.streams(from.as_deref(), PAGE);
            let found = reading(group.view(), read).await??;
            (after, page.applied) = (found.value.last().map(|it| it.0.clone()), found.applied.0);
            let may =
                |(name, _): &(String, _)| caller.may(Access::Read, Subject::Stream(name, None));
            let shown = found.value.into_iter().filter(may).take(limit - page.streams.len());
            page.streams.extend(shown.map(|(name, stream)| Listed::of(name, &stream)));
            page.next = page.streams.get(limit - 1).map(|last| last.name.clone());
            if after.is_none() {
                break;
            }
        }
    }
    Ok(([number_header(APPLIED, page.applied)], Json(page)))
}

/// Discards a streams group that has permanently lost its quorum. Its directories stay.
pub(super) async fn abandon(
    State(node): State<Arc<Node>>,
    query: Result<Query<AbandonQuery>, QueryRejection>,
) -> Result<Json<Abandoned>, ApiError> {
    let Query(AbandonQuery { group, timeout_ms }) = query?;
    let refused = |why: &str| {
        ApiError::new(StatusCode::CONFLICT, "refused", format!("nothing was changed: {why}"))
    };
    let no_streams = || refused("no stream was ever created");
    let way = Way::new(&node, timeout_ms);
    let view = newest_view(&node, timeout_ms).await?;
    let current = reading(&view, View::stream_group).await??.value.ok_or_else(no_streams)?;
    if current != group {
        return Err(refused(&format!("the streams are in group {current}, not in group {group}")));
    }
    let window = quorum::window(&node);
    if deadline(&node, timeout_ms) <= window {
        let ms = window.as_millis();
        return Err(refused(&format!("checking the group takes {ms} ms; use a longer timeout")));
    }
    let nodes = reading(&view, View::held).await??.membership;
    match quorum::poll(&node, &nodes, group).await {
        Verdict::Healthy(name) => Err(refused(&format!(
            "group {group} has a majority and is healthy on {name}; repair the nodes on which it is not, or delete \
             its streams one by one"
        ))),
        Verdict::Unknown(names) => Err(unavailable(format!(
            "nothing was changed: cannot confirm that group {group} has lost its quorum, because there is no status \
             from {}; check that they are running and that their http_advertise is reachable",
            names.join(", ")
        ))),
        Verdict::Lost => {
            let group = way.place(Some(group)).await?.ok_or_else(no_streams)?;
            Ok(Json(Abandoned { group }))
        }
    }
}

/// Pins the state of the streams group for an export. `None` if the group has never held data.
pub(super) async fn image(
    node: &Node,
    number: u64,
    level: Level,
    timeout_ms: Option<u64>,
) -> Result<Option<Image>, ApiError> {
    if !is_bootstrapped(node, number).await {
        return Ok(None);
    }
    let way = Way::new(node, timeout_ms);
    let group = way.running(number).await?;
    way.fresh(&group, level).await?;
    Ok(Some(reading(group.view(), View::image).await??))
}
