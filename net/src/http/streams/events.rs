//! Appending to a stream, reading it, and the cursors of its consumers.

use super::calls::{Way, broken, done, not_found};
use super::{Named, StreamQuery, Target, Waited, Written, linearizable, must};
use crate::auth::grants::Access;
use crate::clock;
use crate::group::Group;
use crate::http::batch::large_json;
use crate::http::guard::context;
use crate::http::intake::{json_of, object};
use crate::http::kv::value_of;
use crate::http::once::Idempotent;
use crate::http::watch::{CONFIRM_WITHIN_MS, PROGRESS_EVERY};
use crate::http::{APPLIED, ApiError, Level, hex, number_header, reading};
use crate::node::{Node, RealStore};
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use holdfast_consensus::Index;
use holdfast_fsm::records::Event;
use holdfast_fsm::streams::{
    APPENDED_BYTES_MAX, Ack, Append, StreamAnswer, StreamOperation, StreamRule,
};
use holdfast_fsm::view::{Events, Position};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Events of one answer, unless the caller asks for another number; and the most that it gets.
const PAGE: (usize, usize) = (100, 1000);
/// JSON spells a control character with six bytes.
const BODY_MAX: usize = 7 * APPENDED_BYTES_MAX;
const WAIT_MAX_MS: u64 = 60_000;
/// A page ends before its values take more bytes than this in JSON.
const PAGE_BYTES: usize = 4 << 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct NewEvents {
    /// 1 to 128 events, appended atomically.
    events: Vec<NewEvent>,
    /// Append only if the stream has this version; 0 means that it never had an event.
    expected_version: Option<u64>,
    #[serde(default)]
    ack: Waited,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewEvent {
    value: Option<String>,
    value_hex: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(in crate::http) struct Appended {
    name: String,
    incarnation: u64,
    /// The version of the first appended event.
    first_version: u64,
    /// The version of the last appended event.
    version: u64,
    index: u64,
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
    /// Only if this is still the `history` of an earlier page
    history: Option<String>,
    limit: Option<usize>,
    /// If there is no event, wait this many milliseconds for one, up to 60,000
    wait_ms: Option<u64>,
    #[serde(default = "linearizable")]
    level: Level,
    timeout_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub(in crate::http) struct Page {
    name: String,
    incarnation: u64,
    /// Changes with `recover`, `import` and `stream abandon`, after which versions may be reused for other events.
    history: String,
    /// The latest version of the stream.
    version: u64,
    events: Vec<Shown>,
    /// The number of events after the requested position that retention has already removed.
    missed: u64,
    /// Continue after this version, or acknowledge it.
    through: u64,
}

#[derive(Serialize, JsonSchema)]
struct Shown {
    version: u64,
    /// When the receiving node accepted it, in Unix milliseconds.
    at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// Replaces `value` if the value is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct Acknowledgement {
    /// The consumer has processed all events up to this version.
    through: u64,
    /// Allow the cursor to move backwards.
    #[serde(default)]
    rewind: bool,
}

#[derive(Serialize, JsonSchema)]
pub(in crate::http) struct Cursor {
    name: String,
    consumer: String,
    /// The current position of the cursor.
    through: u64,
}

type OfConsumer = Result<Path<(String, String)>, PathRejection>;

pub(in crate::http) async fn append(
    State(node): State<Arc<Node>>,
    path: Named,
    query: StreamQuery,
    once: Idempotent,
    body: Body,
) -> Result<Response, ApiError> {
    let target = Target::of(&node, path?.0, query, once)?;
    must(Access::Write, &target.name, None)?;
    let (_room, body) = large_json(body, BODY_MAX).await?;
    let asked: NewEvents = object(&body, r#"{"events": [{"value": ...}], ...}"#)?;
    let value = |(place, event): (usize, NewEvent)| {
        value_of(event.value, event.value_hex).map_err(|e| e.of_part("events", place))
    };
    let events: Vec<_> =
        asked.events.into_iter().enumerate().map(value).collect::<Result<_, _>>()?;
    let (count, ack) = (events.len() as u64, asked.ack.into());
    let append =
        Append { expected: asked.expected_version, ack, at_ms: clock::wall_millis(), events };
    if ack == Ack::None {
        hand_over(&target, append).await?;
        let said = json!({ "name": target.name, "submitted": count });
        return Ok((StatusCode::ACCEPTED, Json(said)).into_response());
    }
    let Written { name, incarnation, version, index } =
        target.write(StreamOperation::Append(append)).await?;
    let first_version = (version + 1).saturating_sub(count);
    Ok(Json(Appended { name, incarnation, first_version, version, index }).into_response())
}

/// Nobody will hear of a refusal: so what is known here to be refused is said now.
async fn hand_over(target: &Target<'_>, append: Append) -> Result<(), ApiError> {
    if append.expected.is_some() {
        let why = "expected_version needs ack quorum: with ack none, a version conflict could not be reported";
        return Err(ApiError::invalid(why));
    }
    let group = target.group().await?;
    let mut verdict = Ok(());
    // This node may be behind the one that created or altered the stream.
    for level in [Level::Local, Level::Linearizable] {
        if level == Level::Linearizable {
            target.way.fresh(&group, level).await?;
        }
        let name = target.name.clone();
        let read = move |view: &holdfast_fsm::View| view.events(&name, &Position::After(0), 0);
        verdict = match reading(group.view(), read).await??.value.map(|found| found.stream) {
            None => Err(not_found(&target.name)),
            Some(it) if it.settings.min_ack > Ack::None => Err(broken(StreamRule::Ack)),
            Some(it) => must_be(&target.name, target.incarnation, it.incarnation),
        };
        if verdict.is_ok() {
            break;
        }
    }
    verdict?;
    let (ticket, command) = target.command(StreamOperation::Append(append))?;
    target.way.hand_over(&group, ticket, &command)
}

fn must_be(name: &str, wanted: Option<u64>, current: u64) -> Result<(), ApiError> {
    match wanted.is_none_or(|wanted| wanted == current) {
        true => Ok(()),
        false => done(name, StreamAnswer::WrongIncarnation { current }).map(drop),
    }
}

pub(in crate::http) async fn read(
    State(node): State<Arc<Node>>,
    path: Named,
    query: Result<Query<EventsQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let (Path(name), Query(query)) = (path?, query?);
    must(Access::Read, &name, None)?;
    let from = query.position()?;
    let limit = query.limit.unwrap_or(PAGE.0).min(PAGE.1);
    let until = Instant::now() + Duration::from_millis(query.wait_ms.unwrap_or(0).min(WAIT_MAX_MS));
    let way = Way::new(&node, query.timeout_ms);
    let group = way.group().await?.ok_or_else(|| not_found(&name))?;
    way.fresh(&group, query.level).await?;
    let history = format!("{:016x}", node.history_id() ^ group.number());
    query.check_history(&history)?;
    let (mut incarnation, mut cx) = (query.incarnation, context()?);
    loop {
        let (of, at) = (name.clone(), from.clone().unwrap_or(Position::After(0)));
        let found = reading(group.view(), move |view| view.events(&of, &at, limit)).await??;
        let read = found.value.ok_or_else(|| not_found(&name))?;
        must_be(&name, incarnation.replace(read.stream.incarnation), read.stream.incarnation)?;
        // No reader has been there. Waiting would pass over the events up to it.
        if read.after > read.stream.version && query.level == Level::Linearizable {
            let why = format!(
                "version {} does not exist: the latest version of {name} is {}",
                read.after, read.stream.version
            );
            let wrong = ApiError::new(StatusCode::CONFLICT, "wrong_version", why);
            return Err(wrong.with("version", read.stream.version));
        }
        let is_empty =
            read.events.is_empty() && (from.is_none() || read.after >= read.stream.trimmed);
        if !is_empty || !wait(&node, &group, query.level, found.applied, until).await? {
            let page = page(name, history, read, from.is_some());
            return Ok(([number_header(APPLIED, found.applied.0)], Json(page)));
        }
        // Its rights may have changed while it waited.
        cx.renew(&node).await?;
        cx.caller().must(Access::Read, super::Subject::Stream(&name, None))?;
    }
}

/// Waits for an entry after `applied`. Returns false if the time is up or the group has stopped, and true if the
/// caller should read again.
///
/// A partitioned node applies nothing, which looks like an idle stream. So a long wait is interrupted to confirm
/// that the node may still serve this level.
async fn wait(
    node: &Node,
    group: &Group<RealStore>,
    level: Level,
    applied: Index,
    until: Instant,
) -> Result<bool, ApiError> {
    let check_at = until.min(Instant::now() + PROGRESS_EVERY);
    if group.applies_beyond(applied, check_at).await {
        return Ok(true);
    }
    if check_at == until || Instant::now() < check_at {
        return Ok(false);
    }
    Way::new(node, Some(CONFIRM_WITHIN_MS)).fresh(group, level).await.map(|()| true)
}

impl EventsQuery {
    fn check_history(&self, current: &str) -> Result<(), ApiError> {
        if self.history.as_ref().is_none_or(|given| given.trim().eq_ignore_ascii_case(current)) {
            return Ok(());
        }
        let why = "the streams were recovered, imported or abandoned since that page was read, so its versions may \
                   now name other events; read the stream again from the start";
        Err(ApiError::new(StatusCode::GONE, "history_changed", why).with("history", current))
    }

    fn position(&self) -> Result<Option<Position>, ApiError> {
        match (self.after, &self.consumer) {
            _ if self.limit == Some(0) => Err(ApiError::invalid("limit must be at least 1")),
            (Some(_), Some(_)) => Err(ApiError::invalid("give `after` or `consumer`, not both")),
            (None, Some(consumer)) => {
                holdfast_fsm::streams::name(consumer).map_err(broken)?;
                Ok(Some(Position::Of(consumer.clone())))
            }
            (after, None) => Ok(after.map(Position::After)),
        }
    }
}

/// An upper bound on the size of a value in JSON.
fn json_bytes(value: &[u8]) -> usize {
    let Ok(text) = std::str::from_utf8(value) else { return 2 * value.len() };
    let escaped = |byte| match byte {
        0..0x20 => 6,
        b'"' | b'\\' => 2,
        _ => 1,
    };
    text.bytes().map(escaped).sum()
}

/// A reader that names no position has missed nothing.
fn page(name: String, history: String, read: Events, has_place: bool) -> Page {
    let Events { stream, after, mut events } = read;
    let mut bytes = 0;
    let is_beyond = |event: &Event| {
        bytes += json_bytes(&event.value);
        bytes > PAGE_BYTES
    };
    if let Some(end) = events.iter().position(is_beyond) {
        events.truncate(end);
    }
    let missed = if has_place { stream.trimmed.saturating_sub(after) } else { 0 };
    let through = events.last().map_or(after.max(stream.trimmed), |last| last.version);
    let shown = |Event { version, at_ms, value, .. }| {
        let text = std::str::from_utf8(&value).ok().map(str::to_owned);
        Shown { version, at_ms, value_hex: text.is_none().then(|| hex(&value)), value: text }
    };
    let events = events.into_iter().map(shown).collect();
    let (incarnation, version) = (stream.incarnation, stream.version);
    Page { name, incarnation, history, version, events, missed, through }
}

pub(in crate::http) async fn acknowledge(
    State(node): State<Arc<Node>>,
    path: OfConsumer,
    query: StreamQuery,
    once: Idempotent,
    body: Body,
) -> Result<Json<Cursor>, ApiError> {
    let Path((name, consumer)) = path?;
    must(Access::Write, &name, Some(&consumer))?;
    let Acknowledgement { through, rewind } = json_of(body, r#"{"through", "rewind"?}"#).await?;
    let deed = StreamOperation::Acknowledge { consumer: consumer.clone(), through, rewind };
    let Written { name, version, .. } = Target::of(&node, name, query, once)?.write(deed).await?;
    Ok(Json(Cursor { name, consumer, through: version }))
}

pub(in crate::http) async fn forget(
    State(node): State<Arc<Node>>,
    path: OfConsumer,
    query: StreamQuery,
    once: Idempotent,
) -> Result<Json<Written>, ApiError> {
    let Path((name, consumer)) = path?;
    must(Access::Write, &name, Some(&consumer))?;
    let (target, did) = (Target::of(&node, name, query, once)?, format!("forget {consumer} of"));
    target.noted(&did, StreamOperation::Forget { consumer }).await
}
