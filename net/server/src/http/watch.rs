//! `GET /v1/watch`: committed changes of keys and topics in log order, as server-sent events.
//!
//! A position means the same on every node, so a client can resume anywhere after the last event that it received.
//! All changes of one log entry are one event.

mod render;

use crate::event_source::{HEADERS, LAST_EVENT_ID};

use super::ApiError;
use crate::http::guard::Authenticated;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use holdfast_client::watch::Position;
use holdfast_service::Service;
use holdfast_service::watch::{Only, Start};
use render::Cursor;
use schemars::JsonSchema;
use serde::Deserialize;

/// The format of the `id` of an event.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Ids {
    /// The log index.
    #[default]
    Index,
    /// The position, with which `Last-Event-ID` always detects a recovered or imported cluster.
    Position,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WatchQuery {
    /// Only keys and topics whose names start with this text.
    #[serde(default)]
    prefix: String,
    /// The index of the first entry to report; by default the next change.
    from: Option<u64>,
    /// Resume after the event with this `position`.
    after: Option<String>,
    only: Option<Only>,
    #[serde(default)]
    ids: Ids,
}

pub(super) async fn watch(
    State(service): State<Service>,
    Authenticated(cx): Authenticated,
    query: Result<Query<WatchQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let (start, full_ids) = (start(&query, &headers)?, query.ids == Ids::Position);
    let cursor = move |next, history| Cursor::new(next, history, full_ids);
    let chunks = service.watch(cx, query.prefix, query.only, start, cursor).await?;
    Ok((HEADERS, Body::from_stream(chunks)).into_response())
}

fn start(query: &WatchQuery, headers: &HeaderMap) -> Result<Start, ApiError> {
    if query.from.is_some() && query.after.is_some() {
        return Err(ApiError::invalid("give `from` or `after`, not both"));
    }
    let parse = |name: &str, text: &str| {
        text.parse::<Position>().map_err(|e| ApiError::invalid(format!("invalid {name}: {e}")))
    };
    let id = headers.get(LAST_EVENT_ID).map(|id| id.to_str().unwrap_or_default());
    Ok(Start {
        last_event: id.map(|id| parse("Last-Event-ID", id)).transpose()?,
        after: query.after.as_deref().map(|after| parse("`after`", after)).transpose()?,
        from: query.from,
    })
}
