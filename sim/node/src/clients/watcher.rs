//! Watches the changes of keys and topics from any position.

use super::arguments::{PREFIXES, check_denial, is_denied};
use super::calls::Family;
use super::request::{Request, body, credentials, inside};
use crate::check::ensure;
use crate::check::rights::{Claim, Level, Right};
use crate::slots::Slot;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use bytes::Bytes;
use futures_util::StreamExt;
use holdfast_client::watch::Position;
use holdfast_consensus::{Index, Micros};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::{Change as Reported, Node, Page};
use holdfast_service::watch::{Encoder, Start};
use holdfast_service::{Need, Service};
use holdfast_sim::hash::of_bytes;
use holdfast_sim::model::Change;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub(super) const FAMILY: Family = Family {
    methods: &[("watch", 1)],
    period: 500 * MILLISECOND,
    call: |world, slot| Box::pin(call(world, slot)),
};

/// A watcher checks an expiring token every five seconds.
const TOKEN_GRACE: Micros = 5_020 * MILLISECOND;

/// A change: its index, what happened, the key or topic, and a digest of the value.
type Event = (u64, String, Bytes, u64);

#[derive(Serialize, Deserialize)]
enum Chunk {
    /// All changes up to this index.
    Changes(u64, Vec<Event>),
    /// The position, and whether the caller may read only some of what it watches.
    Progress(u64, bool),
    /// The position from which the client resumes, and whether the log no longer has it.
    End(u64, bool),
}

struct Cursor {
    next: Index,
    history: u64,
}

fn encode(chunk: &Chunk) -> String {
    serde_json::to_string(chunk).expect("a chunk is JSON")
}

fn event(index: u64, what: &str, name: &[u8], value: &[u8]) -> Event {
    (index, what.to_owned(), Bytes::copy_from_slice(name), of_bytes(value))
}

impl Encoder for Cursor {
    fn next(&self) -> Index {
        self.next
    }

    fn position(&self) -> Position {
        Position { index: self.next.0 - 1, history: Some(self.history) }
    }

    fn is_within_event(&self) -> bool {
        false
    }

    fn changes(&mut self, page: &Page, wanted: impl Fn(&Reported) -> bool) -> String {
        let mut events = Vec::new();
        for (index, changes) in page.changes.iter().filter(|(index, _)| *index >= self.next) {
            events.extend(changes.iter().filter(|change| wanted(change)).map(
                |change| match change {
                    Reported::Put { key, value } => event(index.0, "put", key, value),
                    Reported::Delete { key } => event(index.0, "delete", key, b""),
                    Reported::CreateTopic { name, .. } => {
                        event(index.0, "create topic", name.as_bytes(), b"")
                    }
                    Reported::AlterTopic { name, .. } | Reported::AddSchema { name } => {
                        event(index.0, "alter topic", name.as_bytes(), b"")
                    }
                    Reported::DeleteTopic { name } => {
                        event(index.0, "delete topic", name.as_bytes(), b"")
                    }
                },
            ));
        }
        self.next = page.through.next();
        if events.is_empty() {
            String::new()
        } else {
            encode(&Chunk::Changes(page.through.0, events))
        }
    }

    fn progress(&self, is_partial: bool) -> String {
        encode(&Chunk::Progress(self.position().index, is_partial))
    }

    fn end(&self, why: &Error) -> String {
        encode(&Chunk::End(self.position().index, why.kind == Kind::Gone))
    }
}

/// One connection of a watcher.
#[derive(Clone)]
pub(crate) struct Watch {
    pub(crate) request: Request,
    prefix: &'static str,
    /// `keys` or `topics`.
    only: Option<&'static str>,
    /// The parameter that carries the position.
    resumes_by: &'static str,
    /// The last index that the client has seen. `None` starts at the node's applied index.
    position: Cell<Option<Position>>,
    /// How long the client takes for each chunk.
    pace: Micros,
}

async fn call(world: Rc<World>, slot: Slot) {
    let request = Request::draw(&world, &slot, Need::Read);
    let Some(own) = world.machines[request.machine].node().map(|it| it.history_id()) else {
        return;
    };
    let index =
        request.floor.saturating_add_signed(slot.pick("start", &[0, 0, -1, -4, -30, -200, 1, 20]));
    let history = if slot.one_in("foreign", 10) {
        Some(!own)
    } else {
        slot.pick("history", &[Some(own), None])
    };
    let position = (!slot.one_in("from now", 5)).then_some(Position { index, history });
    let watch = Watch {
        prefix: slot.pick("prefix", &[PREFIXES, &["", "", "", "", "data"]].concat()),
        only: slot.pick("only", &[None, None, Some("keys"), Some("topics")]),
        resumes_by: slot.pick("parameter", &["last-event", "after", "from"]),
        pace: slot.pick("pace", &[0, 0, 0, 300 * MILLISECOND]),
        ..Watch::of_all(request, position)
    };
    let stay = (slot.pick("stay", &[1, 3, 12]) * SECOND)
        .min(world.setup.duration.saturating_sub(world.now()));
    let ended = holdfast_env::timeout(Duration::from_micros(stay), watch.follow(u64::MAX)).await;
    if ended
        .is_ok_and(|it| it.is_err_and(|it| it.kind == Kind::Gone && it.code != "history_changed"))
    {
        world.mark("watch-compacted");
    }
}

/// Requires the right to what a stream reports of this index. Its client asked for that at the time `pulled`.
pub(super) fn check_delivery(request: &Request, right: Right, index: u64, pulled: Micros) {
    let (world, at) = (&request.world, pulled.saturating_sub(TOKEN_GRACE));
    let claim = Claim { at, ..request.claim(right) };
    world.check("authorization", claim.since(world, &world.ledger.borrow().metadata, index));
}

impl Watch {
    pub(crate) fn of_all(request: Request, position: Option<Position>) -> Self {
        let position = Cell::new(position);
        Self { request, prefix: "", only: None, resumes_by: "last-event", position, pace: 0 }
    }

    fn start(&self) -> Start {
        let by = |parameter| self.position.get().filter(|_| self.resumes_by == parameter);
        let (last_event, from) = (by("last-event"), by("from").map(|seen| seen.index + 1));
        // A browser reconnects to its first URL.
        let first = last_event.map(|seen| Position { index: seen.index / 2, ..seen });
        Start { last_event, after: by("after").or(first), from }
    }

    /// A watch must be rejected if it can never report anything, or if its position is not in this history.
    fn check_start<T>(&self, history: u64, result: &Result<T, Error>) -> Result<(), String> {
        let (request, ledger) = (&self.request, self.request.world.ledger.borrow());
        let kinds = self.only.map_or(vec!["keys", "topics"], |it| vec![it]).into_iter();
        let kinds = kinds.filter(|_| !self.prefix.starts_with("_holdfast/"));
        let rights = kinds.map(|kind| Right::SomeName(Level::Read, kind, self.prefix.to_owned()));
        if result.is_ok() || is_denied(result) {
            request.check_right(Right::Any(rights.collect()), request.applied, result);
        }
        let Start { last_event, after, .. } = self.start();
        let is_foreign = |end| {
            after.is_some_and(|it| it.history.is_some_and(|it| it != history))
                || last_event.is_some_and(|it| it.history.is_none() && it.index > end)
        };
        let is_true = match result {
            Ok(_) => !is_foreign(ledger.metadata.end()),
            Err(error) => error.code != "history_changed" || is_foreign(request.floor),
        };
        ensure!(
            is_true || ledger.is_closed,
            "a watch after {:?} got {:?}",
            self.position,
            result.as_ref().err()
        );
        Ok(())
    }

    /// Checks every chunk until the client has seen the index `until`. The error says why the watch ended before.
    pub(crate) async fn follow(self, until: u64) -> Result<(), Error> {
        let world = Rc::clone(&self.request.world);
        let machine = &world.machines[self.request.machine];
        let followed = inside(&world, machine, async move |node| self.follow_at(node, until).await);
        let followed = crate::check::availability::watch(&world, machine, followed).await;
        followed.unwrap_or_else(|| Err(Error::unavailable("the node is down")))
    }

    async fn follow_at(self, node: Arc<Node>, until: u64) -> Result<(), Error> {
        let (world, service) = (&self.request.world, Service::new(Arc::clone(&node)));
        let applied =
            || node.view().and_then(|view| view.applied().ok()).map(|(last, _)| last.index.0);
        // The node reads the caller's rights from a state within `granted`. A confirmation lasts for one second.
        let (oldest, mut confirmed) =
            (applied().unwrap_or(0), world.now().saturating_sub(1_010 * MILLISECOND));
        let cx = service
            .authenticate(
                credentials(&node, &self.request.caller).await,
                Need::Read,
                Duration::from_secs(1),
            )
            .await?;
        let only = self.only.map(|only| body(only.into()));
        let chunks = service
            .watch(cx, self.prefix.to_owned(), only, self.start(), |next, history| Cursor {
                next,
                history,
            })
            .await;
        world.check("watch", self.check_start(node.history_id(), &chunks));
        let (mut chunks, granted) =
            (Box::pin(chunks?), oldest..=world.ledger.borrow().metadata.end());
        let (mut pulled, mut is_partial, mut names) = (world.now(), true, BTreeSet::new());
        while let Some(Ok(chunk)) = chunks.next().await {
            let mut end = None;
            let (through, events) =
                match serde_json::from_str(&chunk).expect("the cursor has encoded it") {
                    Chunk::Changes(through, events) => (through, events),
                    Chunk::Progress(through, reported) => {
                        is_partial &= reported;
                        self.check_progress((through, reported), applied(), (pulled, confirmed));
                        (through, Vec::new())
                    }
                    Chunk::End(through, is_gone) => {
                        end = Some(if is_gone { Kind::Gone } else { Kind::Unavailable });
                        (through, Vec::new())
                    }
                };
            let seen = self
                .position
                .replace(Some(Position { index: through, history: Some(node.history_id()) }));
            world.check(
                "watch",
                self.check(
                    (seen.map_or(through.max(oldest), |seen| seen.index), through),
                    &events,
                    (Some(granted.clone()).filter(|_| is_partial), &mut names),
                    pulled,
                ),
            );
            if let Some(kind) = end {
                return Err(Error::new(kind, "ended", "the watch ended"));
            }
            if through >= until {
                return Ok(());
            }
            sleep(self.pace).await;
            // The next `progress` comes after five idle seconds.
            (pulled, confirmed) = (world.now(), world.now() + 4 * SECOND - 50 * MILLISECOND);
        }
        Err(Error::unavailable("the watch was aborted"))
    }

    /// A node that reports progress must have applied everything that was committed at `confirmed`.
    fn check_progress(
        &self,
        (through, is_partial): (u64, bool),
        applied: Option<u64>,
        (pulled, mut confirmed): (Micros, Micros),
    ) {
        let world = &self.request.world;
        if is_partial {
            let all = if self.only == Some("keys") {
                Right::Prefix(Level::Read, self.prefix.into())
            } else {
                Right::Operate
            };
            check_denial(&self.request, all, "its watch is partial");
        }
        // Skipped entries are reported after one second instead of five.
        if self.position.get().is_some_and(|seen| seen.index < through) {
            confirmed = confirmed.min(pulled.saturating_sub(50 * MILLISECOND));
        }
        let due = world.ledger.borrow().metadata.end_at(confirmed);
        if let Some(applied) = applied.filter(|applied| *applied < due) {
            let why = format!(
                "a node reported progress at index {applied}, long after {due} was committed"
            );
            world.fail("watch", why);
        }
    }

    /// `events` must be the committed changes after `seen`, in order. Only those that the caller could not read when
    /// the watch began may be missing, and only if the node has said so and has not `reported` that name.
    fn check(
        &self,
        (seen, through): (u64, u64),
        events: &[Event],
        (granted, reported): (Option<RangeInclusive<u64>>, &mut BTreeSet<Bytes>),
        pulled: Micros,
    ) -> Result<(), String> {
        let world = &self.request.world;
        let (log, mut events) = (&world.ledger.borrow().metadata, events.iter().peekable());
        ensure!(
            seen <= through && through <= log.end().max(seen),
            "a watch went from {seen} to {through}, with {} committed",
            log.end()
        );
        for (index, change) in (seen + 1..=through)
            .flat_map(|index| log.changes(index).iter().map(move |it| (index, it)))
        {
            let (name, (kind, expected)) = (change.name(), expected(index, change));
            if !name.starts_with(self.prefix.as_bytes())
                || name.starts_with(b"_holdfast/")
                || self.only.is_some_and(|only| only != kind)
            {
                continue;
            }
            let right = Right::Name(Level::Read, kind, String::from_utf8_lossy(name).into_owned());
            let claim = self.request.claim(right.clone());
            if events.next_if_eq(&&expected).is_some() {
                // A new topic's settings are reported as an alteration in the same entry.
                events.next_if(|next| {
                    (next.0, &next.1[..], &expected.1[..]) == (index, "alter topic", "create topic")
                });
                world.mark("change-watched");
                reported.insert(expected.2.clone());
                check_delivery(&self.request, right, index, pulled);
            } else {
                let may_lack = granted
                    .clone()
                    .into_iter()
                    .flatten()
                    .any(|index| !claim.holds_at(world, log, index));
                ensure!(
                    may_lack && !reported.contains(&expected.2),
                    "a watch skipped {expected:?}; its next event is {:?}",
                    events.peek()
                );
            }
        }
        events.next().map_or(Ok(()), |event| {
            Err(format!("a watch reported {event:?}, which was not committed there"))
        })
    }
}

/// The kind of the changed name, and the event that reports the change.
fn expected(index: u64, change: &Change) -> (&'static str, Event) {
    let (kind, what, value) = match change {
        Change::Put { value, .. } => ("keys", "put", &value[..]),
        Change::Delete { .. } => ("keys", "delete", &[][..]),
        Change::CreateTopic { .. } => ("topics", "create topic", &[][..]),
        Change::AlterTopic { .. } | Change::AddSchema { .. } => ("topics", "alter topic", &[][..]),
        Change::DeleteTopic { .. } => ("topics", "delete topic", &[][..]),
    };
    (kind, event(index, what, change.name(), value))
}
