//! Adapts the shared grammar of keys to a cluster with users, and specifies the rights to keys.

use super::request::Request;
use super::{access, topics};
use crate::check::entries::{after, latest_estimate};
use crate::check::rights::{Caller, Level, Right, has_administrator, token_record};
use crate::focus::Feature;
use crate::slots::Slot;
use crate::world::World;
use bytes::Bytes;
use holdfast_fsm::Command;
use holdfast_fsm::transaction::{Compare, Operation, Transaction};
use holdfast_node::error::{Error, Kind};
use holdfast_service::Need;
use holdfast_sim::generator::Draw;
use holdfast_sim::model::Change;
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
/// The later lists lie within one narrow grant, or have one main key. Repetition makes the odd keys rare.
static KEYS: LazyLock<Vec<Vec<&str>>> = LazyLock::new(|| {
    let ordinary = ["a/1", "b/1", "a/2", "a", "b/10", "c/1"];
    let all = [&ordinary.repeat(10)[..], &RESERVED_KEYS, &[LONG.as_str(); 2]].concat();
    let lists = [all, ["a/1", "a/2"].repeat(20), ["a/1", LONG.as_str()].repeat(20)];
    let main = |key| [vec!["a/1", "a/2"], vec![key; 30]].concat();
    lists.into_iter().chain(ordinary.into_iter().chain([LONG.as_str()]).map(main)).collect()
});

/// Neighbours in the order of keys. Each list repeats the one that a grant covers, and has the other one once.
static EDGES: LazyLock<Vec<[&str; 6]>> = LazyLock::new(|| {
    let keys = ["a", "a/1", "a/10", "a/2", "a0", "b/1", "b/10", "c/1", "d"];
    let pairs = keys.windows(2).flat_map(|it| [(it[0], it[1]), (it[1], it[0])]);
    pairs.map(|(covered, other)| [covered, covered, covered, covered, covered, other]).collect()
});

/// The keys on both sides of an edge of the caller's grants, if those have one.
fn edge(request: &Request, slot: &Slot) -> Option<&'static [&'static str]> {
    let (world, log) = (&request.world, &request.world.ledger.borrow().metadata);
    let level = slot.pick("edge of", &[Level::Read, Level::Write, Level::Write]);
    let has = |key| request.claim(Right::key(level, key)).holds_at(world, log, request.floor);
    let mut edges = EDGES.iter().cycle().skip(slot.draw("edge") % EDGES.len()).take(EDGES.len());
    edges.find(|it| has(it[0]) && !has(it[5])).map(|it| &it[..])
}

/// Half of a user's calls take their keys from an [`edge`]. Half of the others prefer a key whose last change their node
/// has not applied, or else one that is about to expire, or one that only etcd's API can have written.
pub(super) fn generate<T>(request: &Request, slot: &Slot, draw: impl FnOnce(&mut Draw) -> T) -> T {
    let (setup, log) = (&request.world.setup, &request.world.ledger.borrow().metadata);
    if let Some(names) = slot.one_in("on an edge", 2).then(|| edge(request, slot)).flatten() {
        return slot.generate(log, names, draw);
    }
    let has_long_keys = setup.uses(Feature::History) && setup.seed % 3 == 1;
    let names = &KEYS[slot.pick("keys", if has_long_keys { &[0, 1, 2, 2] } else { &[0, 0, 1] })];
    let missed = after(log, request.applied).flat_map(|it| &it.1.changes).map(Change::name);
    let is_large = |key: &&[u8]| {
        log.value(key, log.end()).is_some_and(|it| key.len() > 256 || it.1.len() > 64 << 10)
    };
    let now = latest_estimate(log, request.world.now());
    let main = KEYS[3..].iter().map(|it| it[2].as_bytes());
    let due = main.clone().filter(|key| log.latest().expires(key).is_some_and(|at| at <= now));
    let mut hot = missed.chain(due).chain(main.filter(is_large));
    let hot = hot.find_map(|key| KEYS[3..].iter().find(|it| it[2].as_bytes() == key));
    slot.generate(log, hot.filter(|_| slot.one_in("hot", 2)).unwrap_or(names), draw)
}

/// Like [`Request::draw`], but it favours the users that may access some keys and not others, and those whose rights
/// have changed in an entry that the node has not applied.
pub(super) fn request(world: &Rc<World>, slot: &Slot, need: Need) -> Request {
    let (request, log) = (Request::draw(world, slot, need), &world.ledger.borrow().metadata);
    let level = slot.pick("favours", &[Level::Read, Level::Write, Level::Write]);
    let is_limited = |it: &Request| {
        let has = |right| it.claim(right).holds_at(world, log, it.floor);
        has(Right::SomeName(level, "keys", String::new()))
            && !has(Right::Prefix(level, String::new()))
    };
    let has_changed = |it: &Request| {
        let who = |index| it.claim(Right::AnyUser).identity(world, log, index);
        log.access_states(it.applied).count() > 1 && who(it.applied) != who(it.floor)
    };
    let (tokens, user) = (world.tokens.borrow(), slot.pick("certified", access::USERS));
    let callers = tokens.iter().rev().take(8).cloned().map(Caller::Token);
    let callers = callers.chain([Caller::Certificate(user, true)]);
    let mut all = callers.map(|caller| Request { caller, ..request.clone() });
    let favoured = match slot.draw("favour") % 20 {
        _ if slot.is_plain || !has_administrator(log, request.floor) => None,
        0 => Some(Request {
            caller: Caller::Certificate(user, !slot.one_in("expired", 4)),
            ..request.clone()
        }),
        1..7 => all.clone().find(has_changed).or_else(|| all.find(is_limited)),
        _ => None,
    };
    favoured.unwrap_or(request)
}

/// Independent decisions for one part of a call.
pub(crate) fn part(slot: &Slot, number: usize) -> Slot {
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
    *value = request.world.writes.borrow_mut().begin(claim, length);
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
        let branch = |_| draw.maybe("branch", 600, Draw::operations).unwrap_or_default();
        let [then, otherwise] = [0, 1].map(branch);
        Transaction { compare, then, otherwise }
    });
    if slot.one_in("one operation", 3) {
        let then = it.then.into_iter().chain(it.otherwise).take(1).collect();
        it = Transaction { then, ..Transaction::default() };
    }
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
    let user = record?["user_id"].clone();
    has_administrator(log, request.applied).then_some(user)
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
