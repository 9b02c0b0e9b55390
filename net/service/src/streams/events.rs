//! Appending to a stream, reading it, and the cursors of its consumers.

use super::calls::require_agreement;
use super::calls::{GroupRequest, broken, done, not_found};
use super::history::Meant;
use super::{StreamRef, Target, Written, history};
use crate::leader::Progress;
use crate::watch::{CONFIRM_WITHIN_MS, PROGRESS_EVERY, WAIT_MAX_MS};
use crate::{Consistency, Context, Service};
use bytes::Bytes;
use holdfast_consensus::Index;
use holdfast_fsm::View;
use holdfast_fsm::records::Event;
use holdfast_fsm::streams::{Ack, Append, StreamAnswer, StreamOperation, StreamRule};
use holdfast_fsm::view::{Events, Position};
use holdfast_host::clock;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::error::{Error, Kind};
use holdfast_node::group::Group;
use holdfast_node::hex::hex;
use holdfast_node::node::Node;
use holdfast_node::node::RealStore;
use holdfast_node::store::reading;
use schemars::JsonSchema;
use serde::Serialize;
use std::time::{Duration, Instant};

/// The default and the maximum number of events in a page.
const PAGE: (usize, usize) = (100, 1000);
/// A page ends before its values take more bytes than this in JSON.
const PAGE_BYTES: usize = 4 << 20;

#[derive(Serialize, JsonSchema)]
pub struct Appended {
    name: String,
    incarnation: u64,
    /// The version of the first appended event.
    first_version: u64,
    /// The version of the last appended event.
    version: u64,
    index: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct Page {
    name: String,
    incarnation: u64,
    /// Send it back with every version from this page. It changes whenever versions may be reused for other events.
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

#[derive(Serialize, JsonSchema)]
pub struct Cursor {
    name: String,
    consumer: String,
    /// The current position of the cursor.
    through: u64,
}

/// Events that were submitted with `ack` `none`.
#[derive(Serialize, JsonSchema)]
pub struct Submitted {
    name: String,
    submitted: u64,
}

/// Which events to read.
pub struct ReadEvents {
    /// Start after this version, or after the cursor of `consumer`.
    pub after: Option<u64>,
    pub consumer: Option<String>,
    /// The read fails unless the stream has this incarnation and history.
    pub incarnation: Option<u64>,
    pub history: Option<String>,
    pub limit: Option<usize>,
    pub wait_ms: Option<u64>,
    pub level: Consistency,
}

impl Service {
    /// Appends events atomically, if the stream has the `expected` version. `history` is that of the page from which
    /// the version was read. With [`Ack::None`] it does not wait.
    pub async fn append(
        &self,
        cx: &Context,
        stream: StreamRef,
        events: Vec<Bytes>,
        expected: Option<u64>,
        history: Option<&str>,
        ack: Ack,
    ) -> Result<Progress<Appended, Submitted>, Error> {
        let (target, count) = (self.target(cx, Access::Write, stream, None)?, events.len() as u64);
        if history.is_some() && expected.is_none() {
            return Err(Error::invalid(
                "`history` belongs to a version: give `expected_version` too",
            ));
        }
        let append = Append { expected, ack, at_ms: clock::wall_millis(), events };
        if ack == Ack::None {
            submit_without_waiting(&target, append).await?;
            return Ok(Progress::Pending(Submitted { name: target.name, submitted: count }));
        }
        let Written { name, incarnation, version, index } = target
            .write_at(StreamOperation::Append(append), expected.unwrap_or(0), history)
            .await?;
        let first_version = (version + 1).saturating_sub(count);
        Ok(Progress::Done(Appended { name, incarnation, first_version, version, index }))
    }

    /// A page of events, and the applied index of the group. If there is none, waits for one as long as `query` allows.
    pub async fn read_events(
        &self,
        cx: &Context,
        name: String,
        query: ReadEvents,
    ) -> Result<(u64, Page), Error> {
        self.may_use_stream(cx, Access::Read, &name, None)?;
        let node = &*self.node;
        let from = query.position()?;
        let limit = query.limit.unwrap_or(PAGE.0).min(PAGE.1);
        let until =
            clock::instant() + Duration::from_millis(query.wait_ms.unwrap_or(0).min(WAIT_MAX_MS));
        let group_request = GroupRequest::new(node, cx.timeout_ms());
        let group = group_request.group().await?.ok_or_else(|| not_found(&name))?;
        group_request.fresh(&group, query.level).await?;
        let version = query.after.unwrap_or(0);
        history::require_after_restore(node, &group, version, query.history.as_deref())?;
        let mut meant =
            history::meant(node, &group, version, query.history.as_deref(), query.incarnation)?;
        let view = node.reader_of(group.view());
        let mut cx = cx.clone();
        loop {
            let (of, at) = (name.clone(), from.clone().unwrap_or(Position::After(0)));
            let read = move |view: &View| {
                let found = view.events(&of, &at, limit)?;
                Ok::<_, Error>((found, history::recorded(view, &of)?))
            };
            let (found, recorded) = reading(&view, read).await??;
            cx.recheck(node).await?;
            require_agreement(&group)?;
            let read = found.value.ok_or_else(|| not_found(&name))?;
            let incarnation = read.stream.incarnation;
            let first = recorded.unwrap_or(incarnation);
            must_be(&name, meant.required(first), incarnation)?;
            // A read that waits stays with the stream that it has found.
            meant = Meant::Incarnation(incarnation);
            // No reader can have reached this position yet. Waiting would skip the events before
            // it.
            if read.after > read.stream.version && query.level == Consistency::Linearizable {
                let why = format!(
                    "version {} does not exist: the latest version of {name} is {}",
                    read.after, read.stream.version
                );
                let wrong = Error::new(Kind::Conflict, "wrong_version", why);
                return Err(wrong.with("version", read.stream.version));
            }
            let is_empty =
                read.events.is_empty() && (from.is_none() || read.after >= read.stream.trimmed);
            if !is_empty || !wait(node, &group, query.level, found.applied, until).await? {
                let history = history::of_page(node, &group, incarnation, first);
                let page = page(name, history, read, from.is_some());
                return Ok((found.applied.0, page));
            }
            // Its rights may have changed while it waited.
            cx.renew(node).await?;
            cx.caller().must(Access::Read, Subject::Stream(&name, None))?;
        }
    }

    /// Moves the cursor of a consumer. `history` is that of the page from which `through` was read.
    pub async fn acknowledge(
        &self,
        cx: &Context,
        stream: StreamRef,
        consumer: String,
        through: u64,
        rewind: bool,
        history: Option<&str>,
    ) -> Result<Cursor, Error> {
        let target = self.target(cx, Access::Write, stream, Some(&consumer))?;
        let deed = StreamOperation::Acknowledge { consumer: consumer.clone(), through, rewind };
        let Written { name, version, .. } = target.write_at(deed, through, history).await?;
        Ok(Cursor { name, consumer, through: version })
    }

    pub async fn forget_consumer(
        &self,
        cx: &Context,
        stream: StreamRef,
        consumer: String,
    ) -> Result<Written, Error> {
        let target = self.target(cx, Access::Write, stream, Some(&consumer))?;
        let action = format!("forget {consumer} of");
        target.audited(&action, target.write(StreamOperation::Forget { consumer })).await
    }
}

/// The client will not learn of a later rejection, so this rejects what is already known to fail.
async fn submit_without_waiting(target: &Target<'_>, append: Append) -> Result<(), Error> {
    if append.expected.is_some() {
        let why = "expected_version needs ack quorum: with ack none, a version conflict could not be reported";
        return Err(Error::invalid(why));
    }
    let group = target.group().await?;
    let (view, mut verdict) = (target.group_request.node.reader_of(group.view()), Ok(()));
    // This node may be behind the one that created or altered the stream.
    for level in [Consistency::Local, Consistency::Linearizable] {
        if level == Consistency::Linearizable {
            target.group_request.fresh(&group, level).await?;
        }
        let name = target.name.clone();
        let read = move |view: &View| view.events(&name, &Position::After(0), 0);
        verdict = match reading(&view, read).await??.value.map(|found| found.stream) {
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
    target.group_request.submit_without_waiting(&group, ticket, &command)
}

fn must_be(name: &str, wanted: Option<u64>, current: u64) -> Result<(), Error> {
    match wanted.is_none_or(|wanted| wanted == current) {
        true => Ok(()),
        false => done(name, StreamAnswer::WrongIncarnation { current }).map(drop),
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
    level: Consistency,
    applied: Index,
    until: Instant,
) -> Result<bool, Error> {
    let check_at = until.min(clock::instant() + PROGRESS_EVERY);
    if group.applies_beyond(applied, check_at).await {
        return Ok(true);
    }
    if check_at == until || clock::instant() < check_at {
        return Ok(false);
    }
    GroupRequest::new(node, Some(CONFIRM_WITHIN_MS)).fresh(group, level).await.map(|()| true)
}

impl ReadEvents {
    fn position(&self) -> Result<Option<Position>, Error> {
        match (self.after, &self.consumer) {
            _ if self.limit == Some(0) => Err(Error::invalid("limit must be at least 1")),
            (Some(_), Some(_)) => Err(Error::invalid("give `after` or `consumer`, not both")),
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
