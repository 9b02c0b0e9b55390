//! Watches the changes of keys and topics from any position.

use super::arguments::{self, PREFIXES, check_denial, is_denied, text};
use super::calls::Family;
use super::request::{Request, body, credentials, inside};
use super::waiting::{check_failure, patiently};
use super::{access, topics};
use crate::check::ensure;
use crate::check::rights::{Claim, Level, Right};
use crate::slots::Slot;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use futures_util::StreamExt;
use holdfast_client::watch::Position;
use holdfast_consensus::{Index, Micros};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::{Change as Reported, Node, Page};
use holdfast_service::watch::{Encoder, Start};
use holdfast_service::{Need, Service};
use holdfast_sim::hash::of_bytes;
use holdfast_sim::model::Change;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub(super) const FAMILY: Family = Family {
    methods: &[("watch", 1)],
    period: 300 * MILLISECOND,
    call: |world, slot| Box::pin(call(world, slot)),
};

/// A watcher checks an expiring token every five seconds.
const TOKEN_GRACE: Micros = 5_020 * MILLISECOND;

/// A change: its index, what happened, the key or topic, and a digest of the value.
type Event = (u64, &'static str, Vec<u8>, u64);

enum Chunk {
    Changes(Vec<Event>),
    /// Whether the caller may read only some of what it watches.
    Progress(bool),
    End(Error),
}

/// Hands each chunk to the client together with its position, instead of encoding it.
struct Cursor<'a> {
    next: Index,
    history: u64,
    chunk: &'a Cell<Option<(u64, Chunk)>>,
}

impl Cursor<'_> {
    fn emit(&self, chunk: Chunk) -> String {
        self.chunk.set(Some((self.position().index, chunk)));
        "a chunk".to_owned()
    }
}

impl Encoder for Cursor<'_> {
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
            for change in changes.iter().filter(|change| wanted(change)) {
                let (what, name, digest) = match change {
                    Reported::Put { key, value } => ("put", &key[..], of_bytes(value)),
                    Reported::Delete { key } => ("delete", &key[..], 0),
                    Reported::CreateTopic { name, .. } => ("create", name.as_bytes(), 0),
                    Reported::AlterTopic { name, .. } => ("alter", name.as_bytes(), 0),
                    Reported::AddSchema { name } => ("alter", name.as_bytes(), 1),
                    Reported::DeleteTopic { name } => ("drop", name.as_bytes(), 0),
                };
                events.push((index.0, what, name.to_vec(), digest));
            }
        }
        self.next = page.through.next();
        if events.is_empty() { String::new() } else { self.emit(Chunk::Changes(events)) }
    }

    fn progress(&self, is_partial: bool) -> String {
        self.emit(Chunk::Progress(is_partial))
    }

    fn end(&self, why: &Error) -> String {
        self.emit(Chunk::End(why.clone()))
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
    position: Option<Position>,
    /// How long the client takes for each chunk.
    pace: Micros,
    /// The states from which the node may have read the caller's rights at the start.
    granted: Vec<u64>,
    /// The node has never said that it reports everything.
    is_partial: bool,
    reported: BTreeSet<Vec<u8>>,
}

async fn call(world: Rc<World>, slot: Slot) {
    let request = arguments::request(&world, &slot, Need::Read);
    let Some(own) = world.machines[request.machine].node().map(|it| it.history_id()) else {
        return;
    };
    let index =
        request.floor.saturating_add_signed(slot.pick("start", &[0, 0, -1, -4, -30, -200, 1, 20]));
    let history = slot.pick("history", &[Some(own), None]);
    let history = if slot.one_in("foreign", 10) { Some(!own) } else { history };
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
    if matches!(ended, Ok(Err(Error { code: "compacted", .. }))) {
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
        let (prefix, only, pace, granted, reported) = Default::default();
        // The shortest of the node's own timeouts in a watch.
        let request = Request { timeout_ms: 1_000, ..request };
        let (resumes_by, is_partial) = ("last-event", true);
        Self { request, prefix, only, resumes_by, position, pace, granted, is_partial, reported }
    }

    fn start(&self) -> Start {
        let by = |parameter| self.position.filter(|_| self.resumes_by == parameter);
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
        let error = result.as_ref().err();
        ensure!(is_true || ledger.is_closed, "a watch after {:?} got {error:?}", self.position);
        Ok(())
    }

    /// Checks every chunk until the client has seen the index `until`. The error says why the watch ended before.
    pub(crate) async fn follow(mut self, until: u64) -> Result<(), Error> {
        let world = Rc::clone(&self.request.world);
        let machine = &world.machines[self.request.machine];
        let followed = inside(&world, machine, async move |node| {
            self.follow_at(node, until).await.inspect_err(|it| check_failure(&self.request, it))
        });
        let followed = crate::check::availability::watch(&world, machine, followed).await;
        followed.unwrap_or_else(|| Err(Error::unavailable("the node is down")))
    }

    async fn follow_at(&mut self, node: Arc<Node>, until: u64) -> Result<(), Error> {
        let (request, service) =
            (arguments::renewed(&self.request), Service::new(Arc::clone(&node)));
        let (world, shown) = (&request.world, credentials(&node, &request.caller).await);
        let cx = service.authenticate(shown, Need::Read, Duration::from_secs(1)).await?;
        let (only, chunk) = (self.only.map(|only| body(only.into())), &Cell::new(None));
        let cursor = |next, history| Cursor { next, history, chunk };
        let chunks = service.watch(cx, self.prefix.to_owned(), only, self.start(), cursor).await;
        world.check("watch", self.check_start(node.history_id(), &chunks));
        self.granted = world.ledger.borrow().metadata.access_states(request.applied).collect();
        let (mut chunks, mut seen) = (Box::pin(chunks?), self.position.map(|it| it.index));
        request.succeeded();
        // A confirmation lasts for one second.
        let mut confirmed = request.begun.saturating_sub(1_010 * MILLISECOND);
        loop {
            let pulled = world.now();
            let next = patiently(&request, chunks.next(), |_, due| {
                ensure!(world.now() < pulled + 9 * SECOND, "an idle watch gets no progress");
                self.check((seen.unwrap_or(due), due), &[], pulled)
            });
            let next = next.await.and_then(|_| chunk.take());
            let (through, chunk) = next.ok_or(Error::internal("a watch ends without a reason"))?;
            let seen = seen.replace(through).unwrap_or(through.max(request.applied));
            // Skipped entries are reported after one second instead of five.
            if seen < through {
                confirmed = confirmed.min(pulled.saturating_sub(50 * MILLISECOND));
            }
            world.check("watch", self.receive(&node, (seen, through), &chunk, (pulled, confirmed)));
            match chunk {
                Chunk::End(why) => return Err(why),
                _ if through >= until => return Ok(()),
                _ => sleep(self.pace).await,
            }
            confirmed = world.now() + 4 * SECOND - 50 * MILLISECOND;
        }
    }

    /// A node that reports progress must have applied everything that was committed at `confirmed`.
    fn receive(
        &mut self,
        node: &Node,
        (seen, through): (u64, u64),
        chunk: &Chunk,
        (pulled, confirmed): (Micros, Micros),
    ) -> Result<(), String> {
        let request = &self.request.clone();
        let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
        let is_committed = (seen..=log.end().max(seen)).contains(&through);
        ensure!(is_committed, "a watch went from {seen} to {through}, of {}", log.end());
        // Watchers read the disk, which may hold entries of another term after the durable one.
        let offered = node.history().map_or(Index(0), |it| it.readable());
        let is_stored = node.published().replica.iter().all(|it| offered <= it.durable.index);
        ensure!(is_stored, "watchers may read entry {offered}, which is not durable");
        // Progress shows the rights of now, which may have grown since these entries were filtered.
        let events = if let Chunk::Changes(events) = chunk { &events[..] } else { &[] };
        self.check((seen, through), events, pulled)?;
        match chunk {
            Chunk::Progress(is_partial) => {
                self.is_partial &= is_partial;
                if *is_partial {
                    let keys = Right::Prefix(Level::Read, self.prefix.into());
                    let all = if self.only == Some("keys") { keys } else { Right::Operate };
                    check_denial(request, all, "its watch is partial");
                }
                let (applied, due) =
                    (world.machines[request.machine].applied(), log.end_at(confirmed));
                ensure!(!(1..due).contains(&applied), "progress at {applied}, long after {due}");
            }
            Chunk::End(why) if matches!(why.kind, Kind::Forbidden | Kind::Unauthenticated) => {
                let who = |index| request.claim(Right::AnyUser).identity(world, log, index);
                if log.access_states(request.applied).all(|it| who(it) == who(request.applied)) {
                    check_denial(request, Right::AnyUser, &why.message);
                }
            }
            _ => {}
        }
        // A watch ends when its caller loses the right to any of its names, even if that does not change.
        for (kind, names) in [("keys", access::KEYS), ("topics", topics::NAMES)] {
            let rights = names.iter().filter_map(|name| self.right(kind, name.as_bytes()));
            let held = rights.filter(|it| seen < through && self.was_granted(it));
            held.for_each(|right| check_delivery(request, right, through, pulled));
        }
        Ok(())
    }

    /// The right to see a name, if the watch asks for it.
    fn right(&self, kind: &'static str, name: &[u8]) -> Option<Right> {
        let is_asked =
            name.starts_with(self.prefix.as_bytes()) && self.only.unwrap_or(kind) == kind;
        (is_asked && !name.starts_with(b"_holdfast/"))
            .then(|| Right::Name(Level::Read, kind, text(name)))
    }

    fn was_granted(&self, right: &Right) -> bool {
        let (world, claim) = (&self.request.world, self.request.claim(right.clone()));
        self.granted.iter().all(|it| claim.holds_at(world, &world.ledger.borrow().metadata, *it))
    }

    /// `events` must be the committed changes after `seen`, in order. Only those that the caller could not read when
    /// the watch began may be missing, and only if the node has said so and has not reported that name.
    fn check(
        &mut self,
        (seen, through): (u64, u64),
        events: &[Event],
        pulled: Micros,
    ) -> Result<(), String> {
        let world = Rc::clone(&self.request.world);
        let (log, mut events) = (&world.ledger.borrow().metadata, events.iter().peekable());
        let changes = |index| log.changes(index).iter().map(move |it| (index, it));
        for (index, change) in (seen + 1..=through).flat_map(changes) {
            let (kind, what, digest) = match change {
                Change::Put { value, .. } => ("keys", "put", of_bytes(value)),
                Change::Delete { .. } => ("keys", "delete", 0),
                Change::CreateTopic { .. } => ("topics", "create", 0),
                Change::AlterTopic { .. } => ("topics", "alter", 0),
                Change::AddSchema { .. } => ("topics", "alter", 1),
                Change::DeleteTopic { .. } => ("topics", "drop", 0),
            };
            let Some(right) = self.right(kind, change.name()) else { continue };
            let expected = (index, what, change.name().to_vec(), digest);
            if events.next_if_eq(&&expected).is_some() {
                // A new topic's settings and schema are reported as alterations in the same entry.
                while events
                    .next_if(|it| (it.0, it.1, what) == (index, "alter", "create"))
                    .is_some()
                {}
                world.mark("change-watched");
                self.reported.insert(expected.2);
                check_delivery(&self.request, right, index, pulled);
            } else {
                let is_owed = self.was_granted(&right) || self.reported.contains(&expected.2);
                ensure!(self.is_partial && !is_owed, "a watch omits {change:?} at index {index}");
            }
        }
        ensure!(events.peek().is_none(), "a watch reported the uncommitted {:?}", events.peek());
        Ok(())
    }
}
