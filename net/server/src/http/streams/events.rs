//! `/v1/streams/{name}/events` and the cursors of consumers.

use super::{Named, StreamQuery, Waited, target};
use crate::http::batch::large_json;
use crate::http::guard::Authenticated;
use crate::http::intake::{json_of, object};
use crate::http::kv::value_of;
use crate::http::once::Idempotent;
use crate::http::relay::progress;
use crate::http::{APPLIED, ApiError, Level, consistency, number_header};
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse, Response};
use holdfast_fsm::streams::APPENDED_BYTES_MAX;
use holdfast_node::auth::grants::Access;
use holdfast_service::Service;
use holdfast_service::streams::Written;
use holdfast_service::streams::events::{Cursor, ReadEvents};
use schemars::JsonSchema;
use serde::Deserialize;

/// JSON spells a control character with six bytes.
const BODY_MAX: usize = 7 * APPENDED_BYTES_MAX;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct NewEvents {
    /// 1 to 128 events, appended atomically.
    events: Vec<NewEvent>,
    /// Append only if the stream has this version; 0 means that it never had an event.
    expected_version: Option<u64>,
    /// The `history` of the page from which that version was read. A restored or recreated stream requires it.
    history: Option<String>,
    #[serde(default)]
    ack: Waited,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewEvent {
    value: Option<String>,
    value_hex: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct EventsQuery {
    /// Start after this version; by default at the oldest event
    after: Option<u64>,
    /// Start after the cursor of this consumer
    consumer: Option<String>,
    /// Only if the stream is this incarnation
    incarnation: Option<u64>,
    /// Only if this is still the `history` of an earlier page. A restored or recreated stream requires it with `after`
    history: Option<String>,
    /// Maximum number of events: 100 by default, capped at 1,000
    limit: Option<usize>,
    /// If there is no event, wait this many milliseconds for one, up to 60,000
    wait_ms: Option<u64>,
    level: Option<Level>,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct Acknowledgement {
    /// The consumer has processed all events up to this version.
    through: u64,
    /// Allow the cursor to move backwards.
    #[serde(default)]
    rewind: bool,
    /// The `history` of the page from which the version was read. A restored or recreated stream requires it.
    history: Option<String>,
}

type OfConsumer = Result<Path<(String, String)>, PathRejection>;

pub(in crate::http) async fn append(
    State(service): State<Service>,
    Idempotent(cx): Idempotent,
    path: Named,
    query: StreamQuery,
    body: Body,
) -> Result<Response, ApiError> {
    let (cx, stream) = target(cx, path?.0, query)?;
    service.may_use_stream(&cx, Access::Write, &stream.name, None)?;
    let (_room, body) = large_json(&service, body, BODY_MAX).await?;
    let NewEvents { events, expected_version, history, ack } =
        object(&body, r#"{"events": [{"value": ...}], ...}"#)?;
    let value = |(place, event): (usize, NewEvent)| {
        value_of(event.value, event.value_hex).map_err(|e| e.of_part("events", place))
    };
    let events = events.into_iter().enumerate().map(value).collect::<Result<_, _>>()?;
    let history = history.as_deref();
    Ok(progress(service.append(&cx, stream, events, expected_version, history, ack.into()).await?))
}

pub(in crate::http) async fn read(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    path: Named,
    query: Result<Query<EventsQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    let EventsQuery { after, consumer, incarnation, history, limit, wait_ms, level, timeout_ms } =
        query;
    let read = ReadEvents {
        after,
        consumer,
        incarnation,
        history,
        limit,
        wait_ms,
        level: consistency(level, None),
    };
    let (applied, page) = service.read_events(&cx.with_timeout(timeout_ms), name, read).await?;
    Ok(([number_header(APPLIED, applied)], Json(page)))
}

pub(in crate::http) async fn acknowledge(
    State(service): State<Service>,
    Idempotent(cx): Idempotent,
    path: OfConsumer,
    query: StreamQuery,
    body: Body,
) -> Result<Json<Cursor>, ApiError> {
    let Path((name, consumer)) = path?;
    service.may_use_stream(&cx, Access::Write, &name, Some(&consumer))?;
    let Acknowledgement { through, rewind, history } =
        json_of(body, r#"{"through", "rewind"?, "history"?}"#).await?;
    let (cx, stream) = target(cx, name, query)?;
    Ok(Json(service.acknowledge(&cx, stream, consumer, through, rewind, history.as_deref()).await?))
}

pub(in crate::http) async fn forget(
    State(service): State<Service>,
    Idempotent(cx): Idempotent,
    path: OfConsumer,
    query: StreamQuery,
) -> Result<Json<Written>, ApiError> {
    let Path((name, consumer)) = path?;
    let (cx, stream) = target(cx, name, query)?;
    Ok(Json(service.forget_consumer(&cx, stream, consumer).await?))
}
