//! Compares a whole response with the outcomes that the model allows for a call about topics or streams.

use super::request::{Request, is_verdict, json};
use crate::check::finish::members;
use crate::check::ledger::Log;
use crate::check::quorum::truth;
use crate::check::rights::Right;
use crate::slots::Slot;
use crate::world::MILLISECOND;
use crate::world::machine::{SKEW_MAX, WALL_ORIGIN};
use bytes::Bytes;
use holdfast_consensus::{Body, Entry, LogId};
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::streams::StreamAnswer;
use holdfast_fsm::topics::TopicAnswer;
use holdfast_fsm::{Answer, OnceAnswer};
use holdfast_node::error::{Error, Kind};
use holdfast_sim::generator::Drawn;
use serde_json::{Value, json};

/// The code and the details of an error.
pub(super) type Rejection = (String, Value);
pub(super) type Outcome = Result<Value, Rejection>;
/// An item of a listing: the right to see it, the position after it, and its fields.
pub(super) type Row = (Right, String, Value);

pub(super) const INVALID: &str = "invalid_argument";

/// The store's rejections, each with its code and the name of its detail. A star stands for the kind of resource.
const REJECTIONS: &[(&str, &str, &str)] = &[
    ("AlreadyAttached", "already_attached", "attachment"),
    ("Bytes", "too_large", ""),
    ("Exists", "*_exists", "incarnation"),
    ("FewerPartitions", "fewer_partitions", "partitions"),
    ("Labels", "limit_reached", ""),
    ("NoConsumer", "consumer_not_found", ""),
    ("NotFound", "*_not_found", ""),
    ("WouldFeedItself", "would_feed_itself", ""),
    ("WrongIncarnation", "wrong_incarnation", "incarnation"),
    ("WrongTails", INVALID, ""),
    ("WrongVersion", "wrong_version", "version"),
    ("Invalid", INVALID, ""),
];

pub(super) fn rejection(code: &str) -> Rejection {
    (code.to_owned(), json!({}))
}

pub(super) fn require(holds: bool, code: &str) -> Result<(), Rejection> {
    if holds { Ok(()) } else { Err(rejection(code)) }
}

pub(super) fn require_incarnation(pinned: Option<u64>, current: u64) -> Result<(), Rejection> {
    require(pinned.is_none_or(|it| it == current), "wrong_incarnation")
        .map_err(|(code, _)| (code, json!({ "incarnation": current })))
}

/// The right for a call that is rejected for its form, before the caller is authorized.
pub(super) fn everybody() -> Right {
    Right::All(Vec::new()).or(Right::Member)
}

/// True if no node can have lacked a quorum or a scanned store during the request.
pub(super) fn is_steady(Request { world, begun, machine, .. }: &Request) -> bool {
    let (truth, since) = (truth(world), begun.saturating_sub(1_000 * MILLISECOND));
    let mut machines = members(world).chain([&world.machines[*machine]]);
    // With a short log, a snapshot may replace a store at any time.
    world.setup.kept_entries > 1_000
        && !world.setup.is_large
        && machines.all(|it| it.excused_until.get() == 0 && truth.works(0, it.number, since))
}

/// The closest time to `stored` that a node's clock may have shown during the request.
pub(super) fn wall_ms(request: &Request, stored: Option<u64>) -> u64 {
    let [earliest, latest] = [request.begun, request.world.now() + 2 * SKEW_MAX]
        .map(|time| (WALL_ORIGIN - SKEW_MAX + time) / MILLISECOND);
    stored.unwrap_or(0).clamp(earliest, latest)
}

/// Applies a command to the state at an index, and returns the fields of the model's response. The field `index` is that
/// of the next entry, which must have had the same effect. Otherwise the code is `uncommitted`.
pub(super) fn apply(log: &Log, at: u64, resource: &str, command: Drawn) -> Outcome {
    let (command, next) = (command.expect("the codec allows its size"), log.model(at + 1));
    let (kind, mut model) =
        (Envelope::open(&command).map_or(0, |it| it.kind), log.model(at).clone());
    let time = next.time().max(model.time());
    let entry = Entry { id: LogId::new(1, at + 1), time, body: Body::Command(command) };
    let response = model.apply(&entry).ok().and_then(|it| decode(kind, &it.response?));
    let response = response.expect("the model specifies the command");
    let first = |it: &Value| it.as_object().and_then(|it| it.values().next().cloned());
    let mut fields = first(&response).unwrap_or_default();
    let is = |name: &str| response == name || fields == name || response.get(name).is_some();
    if let Some((_, code, detail)) = REJECTIONS.iter().find(|(name, ..)| is(name)) {
        let detail = first(&fields).filter(|_| !detail.is_empty()).map(|it| (*detail, it));
        return Err((code.replace('*', resource), Value::from_iter(detail)));
    }
    let [expected, found] = [&model, next].map(|it| {
        let policies = Vec::from_iter(it.topics().iter().map(|of| it.policy(&of.topic.stamp.name)));
        (it.topics(), policies, it.links(), it.streams())
    });
    require(at < log.end() && expected == found, "uncommitted")?;
    fields["index"] = json!(at + 1);
    Ok(fields)
}

fn decode(kind: u16, response: &Bytes) -> Option<Value> {
    Some(match (kind, OnceAnswer::decode(response)) {
        (kind::STREAM | kind::STREAM_SETTING, Ok(OnceAnswer::Done(it))) => {
            json(&StreamAnswer::decode(&it).ok()?)
        }
        (kind::ALTER_TOPIC.., Ok(OnceAnswer::Done(it))) => json(&TopicAnswer::decode(&it).ok()?),
        _ => json(&Answer::decode(response).ok()?),
    })
}

/// The indexes of the states on which a write may have been evaluated.
pub(super) fn states(log: &Log, floor: u64, result: &Result<Value, Error>) -> Vec<u64> {
    let index = result.as_ref().ok().and_then(|it| it["index"].as_u64());
    (floor..=log.end()).filter(|at| index.is_none_or(|index| index == at + 1)).collect()
}

/// The response of a read, or the details of its error. Both have the index of the state in `applied`.
pub(super) fn fields(result: &Result<Value, Error>) -> Value {
    result.clone().unwrap_or_else(|error| error.details.into())
}

pub(super) fn limit(slot: &Slot) -> Option<usize> {
    slot.one_in("limited", 2)
        .then(|| slot.pick("limit", &[0, 1, 1, 1, 2, 2, 3, 1_000, 1_001, usize::MAX]))
}

/// The first page of the rows that a caller `may` see.
pub(super) fn page(
    field: &str,
    rows: Vec<Row>,
    limit: Option<usize>,
    may: &dyn Fn(&Right) -> bool,
) -> Value {
    let limit = limit.unwrap_or(1_000).min(1_000);
    let (positions, items): (Vec<_>, Vec<_>) =
        rows.into_iter().filter(|it| may(&it.0)).take(limit).map(|it| (it.1, it.2)).unzip();
    json!({ field: items, "next": positions.get(limit - 1) })
}

/// For a listing that takes several reads: if its rows differ between these states, the true rows that it has `found`.
/// Otherwise all rows.
pub(super) fn scanned(mut states: Vec<Vec<Row>>, found: &Value) -> Vec<Row> {
    states.dedup_by(|a, b| a.iter().map(|it| &it.2).eq(b.iter().map(|it| &it.2)));
    let (is_stable, rows) = (states.len() == 1, states.concat());
    let row = |item| rows.iter().find(|it| &it.2 == item).cloned();
    if is_stable { rows } else { found.as_array().into_iter().flatten().filter_map(row).collect() }
}

/// Requires that a result is one of the `allowed` ones, unless the node's health or the caller's rights have decided it.
pub(super) fn explain(
    result: Result<&Value, &Error>,
    allowed: &mut dyn Iterator<Item = Outcome>,
) -> Result<(), String> {
    let found = match result {
        Err(error) if !is_verdict(error) => return Ok(()),
        Err(error) if error.kind != kind_of(error) => {
            return Err(format!("{error:?} has the wrong kind"));
        }
        Err(error) => {
            let mut details = error.details.clone();
            details.retain(|name, _| name != "applied" && name != "age_ms");
            Err((error.code.to_owned(), details.into()))
        }
        Ok(response) => Ok(response.clone()),
    };
    let mut others = Vec::new();
    for outcome in allowed {
        if outcome == found {
            return Ok(());
        }
        others.push(outcome);
    }
    others.dedup();
    let [found, others] = [json(&found), json(&others)].map(|it| it.to_string());
    Err(format!("the response is {found:.1000}, but the model allows {others:.2000}"))
}

fn kind_of(Error { code, details, .. }: &Error) -> Kind {
    match *code {
        "wrong_version" if details.contains_key("schema") => Kind::PreconditionFailed,
        INVALID => Kind::Invalid,
        "too_large" => Kind::TooLarge,
        "history_changed" => Kind::Gone,
        "wrong_incarnation" | "precondition_failed" => Kind::PreconditionFailed,
        _ if code.ends_with("not_found") => Kind::NotFound,
        _ => Kind::Conflict,
    }
}
