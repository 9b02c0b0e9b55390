//! `GET /v1/watch`: committed changes of keys and topics in log order, as server-sent events.
//!
//! A position means the same on every node, so a client can resume anywhere after the last event that it received.
//! All changes of one log entry are one event.

mod event_source;
mod filter;
mod render;
mod watcher;

pub(super) use event_source::{EventSource, is_transient};

use super::guard::context;
use super::{ApiError, newest_view, open_view};
use crate::node::Node;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use filter::{Filter, Only};
use holdfast_client::watch::Position;
use holdfast_consensus::Index;
use render::Cursor;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use watcher::Watcher;

/// How often an idle watcher receives `progress`.
pub(super) const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// How long a node may take to confirm with a quorum that it is up to date. This outlasts an election.
pub(super) const CONFIRM_WITHIN_MS: u64 = 3000;
/// A confirmation is reused for this long.
const CONFIRMED_FOR: Duration = Duration::from_secs(1);
const LAST_EVENT_ID: &str = "last-event-id";
/// Without the second header, nginx holds events back until its buffer is full.
const HEADERS: [(&str, &str); 2] =
    [("content-type", "text/event-stream"), ("x-accel-buffering", "no")];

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
    State(node): State<Arc<Node>>,
    query: Result<Query<WatchQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let Query(query) = query?;
    let start = Start::of(&query, &headers)?;
    let view = open_view(&node, false)?;
    let history = node.history().ok_or_else(|| ApiError::not_ready("the store is not open"))?;
    let cx = context()?;
    let filter = Filter::new(query.prefix, query.only, cx.caller())?;
    let slot = Arc::clone(history.places()).try_acquire_owned().map_err(|_| {
        let most = history.followers().1;
        let why = format!("this node has reached its limit of {most} watchers; try another node");
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, "busy", why)
    })?;
    confirm_current(&node).await?;
    let current = Position { index: view.applied()?.0.index.0, history: Some(node.history_id()) };
    start.check(&node, current).await?;
    let next = start.next(current.index);
    let cursor = Cursor::new(next, node.history_id(), query.ids == Ids::Position);
    let watcher = Watcher::new(Arc::clone(&node), history, cx, filter, cursor, slot);
    Ok((HEADERS, Body::from_stream(watcher.start().await?)).into_response())
}

/// Fails unless this node has recently confirmed with a quorum that it has applied all committed entries.
///
/// Invariant: a node reports `progress` only while it is in contact with a quorum. Otherwise a partition would look
/// like a period without changes.
async fn confirm_current(node: &Node) -> Result<(), ApiError> {
    // This also keeps the node's periodic barrier running, which all watchers share.
    if node.age_for_local_read().is_some_and(|age| age <= CONFIRMED_FOR) {
        return Ok(());
    }
    Ok(newest_view(node, Some(CONFIRM_WITHIN_MS)).await.map(drop)?)
}

/// Where a request asks to start. `Last-Event-ID` takes precedence, because `EventSource` reconnects to the same URL.
struct Start {
    last_event: Option<Position>,
    after: Option<Position>,
    from: Option<u64>,
}

impl Start {
    fn of(query: &WatchQuery, headers: &HeaderMap) -> Result<Self, ApiError> {
        if query.from.is_some() && query.after.is_some() {
            return Err(ApiError::invalid("give `from` or `after`, not both"));
        }
        let parse = |name: &str, text: &str| {
            text.parse::<Position>().map_err(|e| ApiError::invalid(format!("invalid {name}: {e}")))
        };
        let id = headers.get(LAST_EVENT_ID).map(|id| id.to_str().unwrap_or_default());
        Ok(Self {
            last_event: id.map(|id| parse("Last-Event-ID", id)).transpose()?,
            after: query.after.as_deref().map(|after| parse("`after`", after)).transpose()?,
            from: query.from,
        })
    }

    /// The first entry to report.
    fn next(&self, applied: u64) -> Index {
        Index(match (self.last_event.or(self.after), self.from) {
            (Some(seen), _) => seen.index.saturating_add(1),
            (None, Some(from)) => from.max(1),
            (None, None) => applied + 1,
        })
    }

    /// Rejects a position from another history than `current`.
    async fn check(&self, node: &Node, current: Position) -> Result<(), ApiError> {
        let mut given = self.last_event.into_iter().chain(self.after);
        if let Some(foreign) = given.find(|given| !given.shares_history(current)) {
            return Err(history_changed(foreign));
        }
        // A bare index names no history, but no event of this history has an index beyond the commit index. Only the
        // first `progress` of a watch that starts in the future does.
        let start = self.after.map(|after| after.index).or(self.from).unwrap_or(0);
        if let Some(seen) = self.last_event
            && seen.history.is_none()
            && seen.index > current.index.max(start)
            && seen.index > newest_view(node, Some(CONFIRM_WITHIN_MS)).await?.applied()?.0.index.0
        {
            return Err(history_changed(seen));
        }
        Ok(())
    }
}

fn history_changed(position: Position) -> ApiError {
    let why = format!(
        "position {position} is not in the history of this cluster: it was recovered or imported, or the position is \
         from another cluster; list the keys again and watch after the `applied` index of the list"
    );
    ApiError::new(StatusCode::GONE, "history_changed", why)
}
