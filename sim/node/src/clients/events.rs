//! Reads streams and their events.

use super::calls::{Call, Family, execute};
use super::oracle::{self, INVALID, Outcome, Row, rejection, require};
use super::request::{Request, json, number};
use super::streams::{self, NAMES, right};
use crate::check::ensure;
use crate::check::quorum::{service_time, truth};
use crate::check::rights::{Level, Right};
use crate::slots::Slot;
use crate::world::{MILLISECOND, World, world};
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_env::clock;
use holdfast_fsm::records::Event;
use holdfast_node::auth::grants::Access;
use holdfast_node::error::Error;
use holdfast_node::hex::hex;
use holdfast_service::streams::events::ReadEvents;
use holdfast_service::{Consistency, Context, Need, Service};
use holdfast_sim::model::{Stream, is_name};
use serde_json::{Value, json};
use std::rc::Rc;
use std::time::Duration;

methods! {
    ReadEvents "read_events" 8,
    Stream "stream" 3,
    Streams "streams" 3,
    MayUseStream "may_use_stream" 1,
}

/// A read that waits confirms this often that its node has a quorum. The rest allows for drift.
const CONFIRMS_EVERY: Micros = 5_100 * MILLISECOND;

pub(super) const FAMILY: Family = Family {
    call: |world, slot| Box::pin(call(world, slot)),
    ..Family::of::<Query>(70 * MILLISECOND)
};

/// Some reads are those of a consumer, which catches up on the longest stream or waits until the workload ends.
async fn call(world: Rc<World>, slot: Slot) {
    let mut request = Request::draw(&world, &slot, Need::Read);
    let mut query = Query::draw(&request, &slot);
    let longest = world
        .ledger
        .borrow()
        .streams
        .latest()
        .streams()
        .iter()
        .map(|(name, it)| (it.version, name.clone()))
        .max();
    if let Some((version, name)) =
        longest.filter(|_| query.method == Method::ReadEvents && slot.one_in("follows", 2))
    {
        let positions = [0, version.saturating_sub(1_001), version, version + 9, u64::MAX];
        let (after, limit) = (Some(slot.pick("from", &positions)), query.limit.map(|_| 1_001));
        let left_ms = world.setup.duration.saturating_sub(world.now()) / MILLISECOND;
        let wait_ms = left_ms.min(slot.pick("long wait", &[6_500, 9_000]));
        request.timeout_ms += wait_ms;
        query = Query { name, after, limit, wait_ms: Some(wait_ms), ..query };
        (query.consumer, query.incarnation) = (None, None);
    }
    // The result is checked, and nothing else depends on it.
    drop(execute(request, query).await);
}

/// The arguments of all methods. Each uses some of them.
#[derive(Clone, Debug)]
pub(super) struct Query {
    method: Method,
    /// The stream. A listing with `after` continues after it.
    name: String,
    level: Consistency,
    access: (Level, Access),
    after: Option<u64>,
    consumer: Option<String>,
    incarnation: Option<u64>,
    history: Option<String>,
    limit: Option<usize>,
    wait_ms: Option<u64>,
    /// The true history, if a node knew it before the request.
    known: Option<String>,
    /// The oldest index of the streams that the level allows.
    floor: u64,
}

/// A linearizable read of all events.
pub(crate) const fn from_start() -> ReadEvents {
    let (after, limit, level) = (Some(0), Some(1_000), Consistency::Linearizable);
    ReadEvents {
        after,
        consumer: None,
        incarnation: None,
        history: None,
        limit,
        wait_ms: None,
        level,
    }
}

/// The versions and values of a page of events.
pub(crate) fn events(page: &Value) -> Vec<(u64, Bytes)> {
    let event =
        |it: &Value| Some((it["version"].as_u64()?, it["value"].as_str()?.to_owned().into()));
    page["events"].as_array().into_iter().flatten().filter_map(event).collect()
}

impl Call for Query {
    const METHODS: &[(&str, u64)] = Method::ALL;

    fn draw(request: &Request, slot: &Slot) -> Self {
        let (world, ledger) = (&request.world, request.world.ledger.borrow());
        let node = world.machines.iter().find(|it| it.leads()).and_then(|it| it.node());
        let known = node
            .zip(ledger.metadata.latest().stream_group())
            .map(|(node, group)| format!("{:016x}", node.history_id() ^ group));
        let spelled = known.as_ref().map(|it| format!(" {}", it.to_uppercase()));
        let history = slot.pick("history", &[known.clone(), spelled, Some("other".to_owned())]);
        let accesses = [
            (Level::Read, Access::Read),
            (Level::Write, Access::Write),
            (Level::Admin, Access::Admin),
        ];
        slot.generate(&ledger.streams, &NAMES, |draw| {
            let name = draw.name();
            let stream = draw.model.streams().get(&name);
            let [incarnation, trimmed, version] =
                stream.map_or([0; 3], |it| [it.incarnation, it.trimmed(), it.version]);
            let position = draw.one_of("position", &[0, trimmed, version, version]);
            let after = draw.maybe("after", 550, |draw| draw.near("position", position));
            let consumers = [draw.name(), "reader".to_owned()];
            let per_mille = if after.is_some() { 40 } else { 600 };
            Self {
                method: Method::of(slot),
                name,
                level: request.level,
                access: if Method::of(slot) == Method::MayUseStream {
                    slot.pick("access", &accesses)
                } else {
                    accesses[0]
                },
                after,
                consumer: draw.maybe("consumes", per_mille, |_| slot.pick("consumer", &consumers)),
                incarnation: draw
                    .maybe("pinned", 300, |draw| draw.near("incarnation", incarnation)),
                history: history.filter(|_| slot.one_in("names history", 4)),
                limit: oracle::limit(slot),
                wait_ms: slot.pick("wait", &[None, None, Some(0), Some(50), Some(600), Some(900)]),
                known,
                floor: if request.level == Consistency::Local { 0 } else { ledger.streams.end() },
            }
        })
    }

    fn success(&self, _: &Value) -> Option<&'static str> {
        Some(self.method.name())
    }

    fn need(&self) -> Need {
        if self.access.0 == Level::Read { Need::Read } else { Need::Recent }
    }

    fn right(&self, _: &Request) -> Right {
        match self.method {
            Method::Streams => Right::All(Vec::new()),
            Method::MayUseStream => right(self.access.0, &self.name, self.consumer.as_deref()),
            _ => right(Level::Read, &self.name, None),
        }
    }

    /// The groups have no common order, so this samples the indexes that the node has applied while the call runs.
    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        let (world, begun, mut samples) = (world(), clock::instant(), Vec::new());
        let machine = world.current_machine().expect("a call runs in a node");
        let mut call = std::pin::pin!(self.read(service, &cx));
        let (applied, value) = loop {
            samples.push((machine.applied_in_streams(), machine.applied(), world.now()));
            if let Ok(result) = holdfast_env::timeout(Duration::from_millis(40), &mut call).await {
                break result?;
            }
        };
        let group = machine.node().and_then(|node| node.streams().running());
        let is_sound = !machine.lags()
            && !machine.stalls.borrow().contains_key("blocking")
            && group.is_some_and(|it| it.status().not_ready().is_none());
        let before = samples.iter().rfind(|it| (1..applied).contains(&it.0)).unwrap_or(&samples[0]);
        let (truth, idle) = (truth(&world), samples.iter().find(|it| it.0 >= applied));
        let contact =
            truth.groups[1].replicas[machine.number].contact_at + truth.lease + truth.slack;
        let since = idle.map_or(world.now(), |it| it.2).max(truth.hosts[machine.number].sound_from);
        let is_overdue = world.now() > since.max(contact) + CONFIRMS_EVERY + service_time(&world);
        if is_overdue && self.level != Consistency::Local && value["events"] == json!([]) {
            world.fail("availability", format!("{} has waited without a quorum", machine.name));
        }
        Ok(json!({
            "value": value, "applied": applied, "first": samples[0].0, "metadata": before.1,
            "is_early": is_sound && clock::since(begun) < Duration::from_millis(self.wait_ms.unwrap_or(0)),
            "is_late": is_sound && samples.iter().filter(|it| it.0 > applied).count() > 10,
        }))
    }

    fn check(&self, request: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        let (world, ledger, read) =
            (&request.world, request.world.ledger.borrow(), oracle::fields(result));
        let (log, found) = (&ledger.metadata, result.as_ref().map(|it| &it["value"]));
        if self.method == Method::MayUseStream {
            let is_valid = is_name(&self.name) && self.consumer.as_deref().is_none_or(is_name);
            return oracle::explain(
                found,
                &mut [require(is_valid, INVALID).map(|()| Value::Null)].into_iter(),
            );
        }
        if read["value"]["events"] == json!([]) && read["value"]["missed"] == 0 {
            ensure!(
                read["is_early"] == false && read["is_late"] == false,
                "a wait has ended with {read}"
            );
        }
        let outcome = |at, granted| {
            let may = |right: &Right| {
                let claim = request.claim(right.clone());
                claim.holds_at(world, log, granted)
                    && claim.since(world, log, number(&read, "metadata")).is_ok()
            };
            self.outcome(request, at, &read, &may)
        };
        let states = (self.floor..=ledger.streams.end())
            .rev()
            .filter(|at| result.is_err() || read["applied"] == *at);
        let grants = |at| log.access_states(request.applied).map(move |it| outcome(at, it));
        oracle::explain(found, &mut states.flat_map(grants))
            .map_err(|why| format!("at index {}, {why}", read["applied"]))
    }
}

fn listed((name, it): (&String, &Stream)) -> Row {
    let row = json!({
        "name": name, "incarnation": it.incarnation, "version": it.version, "events": it.events.len(), "bytes": it.bytes(),
        "retention_ms": it.settings.retention_ms, "retention_bytes": it.settings.retention_bytes,
        "min_ack": it.settings.min_ack, "delete_acknowledged": it.delete_acknowledged,
    });
    (Right::stream(Level::Read, name), name.clone(), row)
}

impl Query {
    async fn read(&self, service: &Service, cx: &Context) -> Result<(u64, Value), Error> {
        let Self { name, level, after, consumer, incarnation, history, limit, wait_ms, .. } =
            self.clone();
        match self.method {
            Method::MayUseStream => service
                .may_use_stream(cx, self.access.1, &name, consumer.as_deref())
                .map(|()| (0, Value::Null)),
            Method::Stream => service.stream(cx, name, level).await.map(|it| (it.0, json(&it.1))),
            Method::Streams => {
                let page = service.streams(cx, after.map(|_| name), limit, level).await?;
                Ok((page.applied, json(&page)))
            }
            Method::ReadEvents => {
                let query =
                    ReadEvents { after, consumer, incarnation, history, limit, wait_ms, level };
                service.read_events(cx, name, query).await.map(|it| (it.0, json(&it.1)))
            }
        }
    }

    fn outcome(
        &self,
        request: &Request,
        at: u64,
        read: &Value,
        may: &dyn Fn(&Right) -> bool,
    ) -> Outcome {
        let log = &request.world.ledger.borrow().streams;
        require(self.method == Method::Stream || self.limit != Some(0), INVALID)?;
        if self.method == Method::Streams {
            let follows = |it: &Row| self.after.is_none() || it.1 > self.name;
            let rows = |at| log.model(at).streams().iter().map(listed).filter(follows).collect();
            let states = (number(read, "first").clamp(self.floor, at)..=at).map(rows).collect();
            let rows = oracle::scanned(states, &read["value"]["streams"]);
            let mut page = oracle::page("streams", rows, self.limit, may);
            page["applied"] = json!(at);
            return Ok(page);
        }
        require(is_name(&self.name), INVALID)?;
        require(may(&self.right(request)), "forbidden")?;
        let stream =
            |at| log.model(at).streams().get(&self.name).ok_or(rejection("stream_not_found"));
        if self.method == Method::Stream {
            let stream = stream(at)?;
            let mut row = listed((&self.name, stream)).2;
            row["consumers"] = Value::from_iter(stream.cursors.iter().map(|(name, through)| {
                let behind = stream.events.iter().filter(|it| it.version > *through).count();
                let missed = stream.trimmed().saturating_sub(*through);
                json!({ "name": name, "through": through, "behind": behind, "missed": missed })
            }));
            return Ok(row);
        }
        require(
            self.consumer.as_ref().is_none_or(|it| is_name(it) && self.after.is_none()),
            INVALID,
        )?;
        let shown = read.get("value").unwrap_or(read)["history"].as_str();
        let history = self.known.as_deref().or(shown.and_then(|it| it.split('-').next()));
        // The history is compared once the group exists.
        if self.history.as_deref() == Some("other") && (at > 0 || read["history"].is_string()) {
            return Err(("history_changed".to_owned(), json!({ "history": history })));
        }
        // A read that waits stays with the incarnation that it has found first.
        let first = (self.floor..at).find_map(|at| Some(stream(at).ok()?.incarnation));
        let first = first.filter(|_| self.wait_ms > Some(0) && read["incarnation"].is_u64());
        // A position that names no incarnation means the first stream with the name.
        let current = stream(at)?.incarnation;
        let original = streams::first(log, &self.name, at);
        let implied = original.filter(|_| self.after > Some(0) || self.history.is_some());
        // The requests have the `history` of the first stream, whatever `incarnation` they name.
        oracle::require_incarnation(original.filter(|_| self.history.is_some()), current)?;
        oracle::require_incarnation(self.incarnation.or(implied).or(first), current)?;
        let suffix = if original == Some(current) { String::new() } else { format!("-{current}") };
        self.page(stream(at)?, history.map(|it| format!("{it}{suffix}")).as_deref())
    }

    fn page(&self, stream: &Stream, history: Option<&str>) -> Outcome {
        let cursor = self.consumer.as_ref().and_then(|it| stream.cursors.get(it).copied());
        let after = self.after.or(cursor).unwrap_or(stream.trimmed());
        if after > stream.version && self.level == Consistency::Linearizable {
            return Err(("wrong_version".to_owned(), json!({ "version": stream.version })));
        }
        let (limit, mut bytes) = (self.limit.unwrap_or(100).min(1_000), 0);
        let shown = |it: &Event| {
            // Large events repeat one byte, and the others need no escapes.
            let (field, text, width) = match (str::from_utf8(&it.value), it.value[0]) {
                (Ok(text), 0..0x20) => ("value", text.to_owned(), 6),
                (Ok(text), byte) => {
                    ("value", text.to_owned(), 1 + usize::from(b"\"\\".contains(&byte)))
                }
                (Err(_), _) => ("value_hex", hex(&it.value), 1),
            };
            bytes += width * text.len();
            (bytes <= 4 << 20)
                .then(|| json!({ "version": it.version, "at_ms": it.at_ms, field: text }))
        };
        let events = Vec::from_iter(
            stream.events.iter().filter(|it| it.version > after).take(limit).map_while(shown),
        );
        if bytes > 4 << 20 || events.len() == 1_000 {
            world().mark("page-limited");
        }
        Ok(json!({
            "name": self.name, "incarnation": stream.incarnation, "history": history, "version": stream.version,
            "missed": stream.trimmed().saturating_sub(after), "through": after.max(stream.trimmed()) + events.len() as u64,
            "events": events,
        }))
    }
}
