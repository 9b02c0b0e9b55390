//! Adapts the shared grammar of keys to a cluster with users, and specifies the rights to keys.

use super::request::Request;
use super::topics;
use crate::check::rights::{Caller, Level, Right, has_administrator, token_record};
use crate::slots::Slot;
use crate::world::World;
use bytes::Bytes;
use holdfast_fsm::Command;
use holdfast_fsm::transaction::{Compare, Operation, Transaction};
use holdfast_node::error::{Error, Kind};
use holdfast_service::Need;
use holdfast_sim::generator::Draw;
use serde_json::Value;
use std::rc::Rc;
use std::sync::LazyLock;

pub(super) const RESERVED: &[u8] = b"_holdfast/";
pub(super) const PREFIXES: &[&str] =
    &["", "", "a/", "a/", "a", "b/", "b/1", "_", "_holdfast", "_holdfast/", "_holdfast/access/"];
/// An operator may read this key, but the model specifies no entry that does.
const STREAMS_KEY: &str = "_holdfast/streams/x";
const RESERVED_KEYS: [&str; 5] =
    ["_holdfast/x", "_holdfast/mvcc/x", STREAMS_KEY, "_holdfast/topics/x", "_holdfast/ttl/x"];
/// Only a transaction with revisions can write this key.
static LONG: LazyLock<String> = LazyLock::new(|| format!("{:.<257}", "a/"));
/// The later lists lie within one narrow grant. Repetition makes the odd keys rare.
static KEYS: LazyLock<[Vec<&str>; 3]> = LazyLock::new(|| {
    let ordinary = ["a/1", "b/1", "a/2", "a", "b/10", "c/1"].repeat(10);
    let all = [&ordinary[..], &RESERVED_KEYS, &[LONG.as_str(); 2]].concat();
    [all, ["a/1", "a/2"].repeat(20), ["a/1", LONG.as_str()].repeat(20)]
});

pub(super) fn generate<T>(request: &Request, slot: &Slot, draw: impl FnOnce(&mut Draw) -> T) -> T {
    let setup = &request.world.setup;
    let has_long_keys = setup.has_history && setup.seed % 3 == 1;
    let names = &KEYS[slot.pick("keys", if has_long_keys { &[0, 1, 2, 2] } else { &[0, 0, 1] })];
    slot.generate(&request.world.ledger.borrow().metadata, names, draw)
}

/// Like [`Request::draw`], but it favours the users that may access some keys and not others.
pub(super) fn request(world: &Rc<World>, slot: &Slot, need: Need) -> Request {
    let (request, log) = (Request::draw(world, slot, need), &world.ledger.borrow().metadata);
    let Some(level) = slot.pick(
        "favours",
        &[None, None, None, Some(Level::Read), Some(Level::Write), Some(Level::Write)],
    ) else {
        return request;
    };
    let is_limited = |it: &Request| {
        let has = |right| it.claim(right).holds_at(world, log, it.floor);
        has(Right::SomeName(level, "keys", String::new()))
            && !has(Right::Prefix(level, String::new()))
    };
    let by = |token: &String| Request { caller: Caller::Token(token.clone()), ..request.clone() };
    world.tokens.borrow().iter().rev().take(8).map(by).find(is_limited).unwrap_or(request)
}

/// Independent decisions for one part of a call.
pub(super) fn part(slot: &Slot, number: usize) -> Slot {
    Slot { variant: slot.draw("part") + number, ..*slot }
}

/// The same request, if it began now.
pub(super) fn renewed(request: &Request) -> Request {
    let Request { begun, floor, applied, seen, .. } =
        Request::by_owner(&request.world, request.machine, request.need);
    Request { begun, floor, applied, seen, ..request.clone() }
}

pub(super) fn text(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

/// Replaces a value with one that identifies its request. Lengths on a limit are kept.
pub(super) fn identify(request: &Request, slot: &Slot, key: &[u8], value: &mut Bytes) {
    let grows = slot.is_large && value.len() < 8 && slot.one_in("grows", 4);
    let length = if grows { (64 << 10) + slot.draw("above") % 2 } else { value.len() };
    let claim = request.claim(key_right(Level::Write, key));
    *value = request.world.writes.borrow_mut().begin_sized(claim, None, length);
}

/// A write of one key, or of a topic.
pub(super) fn command(request: &Request, slot: &Slot) -> Command {
    let topic = Some(slot.pick("topic", topics::NAMES).to_owned());
    let topic = topic.filter(|_| !slot.one_in("odd topic", 20)).or(Some("..".to_owned()));
    let mut command = generate(request, slot, |draw| match slot.draw("command") % 12 {
        0 => Command::CreateTopic(draw.new_topic(topic)),
        1 => draw.delete_topic(topic),
        _ => draw.key_command(),
    });
    match &mut command {
        Command::KvPut { key, value } | Command::KvCas { key, value, .. } => {
            identify(request, slot, key, value)
        }
        // Every partition gets a directory.
        Command::CreateTopic(topic) => topic.partitions %= 100_000,
        _ => {}
    }
    command
}

pub(super) fn transaction(request: &Request, slot: &Slot) -> Transaction {
    let mut it = generate(request, slot, |draw| {
        if draw.rarely_large("extreme") {
            return draw.extreme_transaction();
        }
        let compare = draw.several("comparisons", |draw| match draw.compare() {
            Compare::Topic { .. } => {
                let name = draw.one_of("topic", topics::NAMES).to_owned();
                Compare::Topic { incarnation: draw.incarnation(&name), name }
            }
            Compare::Value { key, .. }
            | Compare::Modified { key, .. }
            | Compare::Absent { key }
            | Compare::Exists { key }
                if key == STREAMS_KEY =>
            {
                Compare::Absent { key: Bytes::new() }
            }
            other => other,
        });
        // Only in a short transaction does the right to each part decide.
        let [then, otherwise] = [0, 1].map(|_| draw.maybe("branch", 600, Draw::operations));
        Transaction {
            compare,
            then: then.unwrap_or_default(),
            otherwise: otherwise.unwrap_or_default(),
        }
    });
    for operation in it.then.iter_mut().chain(&mut it.otherwise) {
        match operation {
            Operation::Put { key, value, .. } => identify(request, slot, key, value),
            Operation::Get { key } if key == STREAMS_KEY => key.clear(),
            _ => {}
        }
    }
    it
}

/// True if this key is too long for native writes, but the node must accept it in reads and deletions.
pub(super) fn is_long(request: &Request, key: &[u8]) -> bool {
    let log = &request.world.ledger.borrow().metadata;
    (257..=4096).contains(&key.len()) && log.model(request.applied).revision().is_some()
}

/// The id of the user whose idempotency keys the request uses. `None` if that is uncertain.
pub(super) fn user(request: &Request) -> Option<Value> {
    let Caller::Token(token) = &request.caller else {
        return matches!(request.caller, Caller::Owner | Caller::Anonymous).then_some(Value::Null);
    };
    let log = &request.world.ledger.borrow().metadata;
    let record =
        log.records(&format!("access/{}", token_record(token)), 0).find(|it| !it.is_null());
    Some(record?["user_id"].clone()).filter(|_| has_administrator(log, request.applied))
}

pub(crate) fn key_right(level: Level, key: &[u8]) -> Right {
    let Some(name) = key.strip_prefix(RESERVED).map(text) else {
        return Right::key(level, &text(key));
    };
    match (name.split_once('/').map(|(directory, _)| directory), level) {
        (Some("topics"), _) | (Some("access" | "streams" | "ttl"), Level::Write) => Right::NOBODY,
        (Some("access"), _) => Right::Users,
        _ => Right::Operate,
    }
}

pub(super) fn is_denied<T>(result: &Result<T, Error>) -> bool {
    result.as_ref().is_err_and(|it| matches!(it.kind, Kind::Forbidden | Kind::Unauthenticated))
}

/// Combines the rights that a call needs in each state that it may have met. Any state justifies either outcome.
pub(crate) fn in_some_state(is_denied: bool, rights: impl Iterator<Item = Right>) -> Right {
    if is_denied { Right::All(rights.collect()) } else { Right::Any(rights.collect()) }
}

pub(super) fn check_denial(request: &Request, right: Right, what: &str) {
    request.check_right(right, request.applied, &Err::<(), _>(Error::forbidden(what)));
}
