//! Writes keys, alone and in batches, and repeats the requests that have an idempotency key.

use super::arguments::{
    self, PREFIXES, RESERVED, generate, is_denied, is_long, part, renewed, text, user,
};
use super::calls::Family;
use super::request::{Request, is_verdict, json, number};
use super::waiting::check_failure;
use crate::check::ensure;
use crate::check::entries::{Proposal, after};
use crate::check::ledger::Log;
use crate::check::rights::{Caller, Level, Right};
use crate::check::writes::key_end;
use crate::slots::Slot;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use bytes::Bytes;
use holdfast_fsm::transaction::{Compare, Operation, Transaction, TransactionAnswer};
use holdfast_fsm::{Answer, Command, CreateTopic};
use holdfast_node::error::{Error, Kind};
use holdfast_service::keys::{Condition, Put};
use holdfast_service::preconditions::{Preconditions, Tags, tag};
use holdfast_service::{Context, Need, Service, batch};
use holdfast_sim::generator::Draw;
use holdfast_sim::hash::of_bytes;
use holdfast_sim::model::Change;
use serde_json::{Value, json};
use std::rc::Rc;

methods! {
    Put "put" 10,
    RenewKey "renew_key" 3,
    Delete "delete" 3,
    DeletePrefix "delete_prefix" 2,
    Transact "transact" 8,
    Batch "batch" 2,
}

pub(super) const FAMILY: Family = Family {
    methods: Method::ALL,
    period: 40 * MILLISECOND,
    call: |world, slot| {
        Box::pin(async move { world.check("honest-results", call(&world, slot).await) })
    },
};

type Response = Result<Value, Error>;

#[derive(Clone, Debug, PartialEq)]
enum Write {
    Put(Store),
    /// The key, the index that wrote it, and the TTL.
    Renew(Bytes, u64, u64),
    Delete(Bytes),
    DeletePrefix(&'static str),
    Transact(Transaction),
    Topic(Command),
}

/// A put. It has at most one kind of condition.
#[derive(Clone, Debug, Default, PartialEq)]
struct Store {
    key: Bytes,
    value: Bytes,
    expected: Option<Option<Bytes>>,
    tags: Option<Preconditions>,
    ttl_ms: Option<u64>,
}

async fn call(world: &Rc<World>, slot: Slot) -> Result<(), String> {
    let request = arguments::request(world, &slot, Need::Recent);
    // A certificate outlives its user, and a new user with that name has other idempotency keys.
    let is_certified = matches!(request.caller, Caller::Certificate(..));
    let request = if is_certified { request } else { request.with_key(&slot) };
    let writes = draw(&request, &slot);
    if let [Write::Renew(key, ..)] = &writes[..]
        && slot.one_in("races with the expiry", 2)
    {
        let end = key_end(world, &world.ledger.borrow().metadata, key, request.floor);
        let late = end.unwrap_or(0) + slot.target as u64 * 2 * MILLISECOND;
        sleep(late.saturating_sub(world.now()).min(2 * SECOND)).await;
    }
    let request = renewed(&request);
    let responses = repeat(request.clone(), &slot, &writes).await?;
    if request.key.is_none()
        || !matches!(responses[..], [Some(Ok(_)), ..])
        || !slot.one_in("reuses its key", 3)
    {
        return Ok(());
    }
    let slot = Slot { is_large: false, ..part(&slot, 1000) };
    let other = Request { key: request.key.clone(), ..Request::draw(world, &slot, Need::Recent) };
    let Some((first, second)) = user(&request).zip(user(&other)) else { return Ok(()) };
    let (mut others, other) =
        (draw(&other, &slot), Request { reuses_key: first == second, ..other });
    if let ([Write::Put(old), ..], [Write::Put(new), ..]) = (&writes[..], &mut others[..])
        && first == second
    {
        // The requests differ in one argument.
        *new = match slot.draw("difference") % 3 {
            0 => Store { ttl_ms: new.ttl_ms, ..old.clone() },
            1 => Store { expected: new.expected.take(), tags: new.tags.take(), ..old.clone() },
            _ => Store { value: new.value.clone(), ..old.clone() },
        };
    }
    let responses = attempt(&other, &slot, &others, request.floor).await?;
    world.mark("key-reused");
    let is_served = matches!(responses[..], [Ok(_), ..]) && writes[0] != others[0];
    ensure!(!is_served || first != second, "{writes:?} and {others:?} succeeded with one key");
    Ok(())
}

fn draw(request: &Request, slot: &Slot) -> Vec<Write> {
    let (key, ttl_ms) = generate(request, slot, |draw| (draw.key(), draw.ttl()));
    vec![match Method::of(slot) {
        Method::Batch => return draw_batch(request, slot),
        Method::Delete => Write::Delete(key),
        Method::DeletePrefix => Write::DeletePrefix(slot.pick("prefix", PREFIXES)),
        Method::Transact => Write::Transact(arguments::transaction(request, slot)),
        Method::RenewKey => {
            let log = &request.world.ledger.borrow().metadata;
            let modified = log.value(&key, request.floor).map_or(0, |it| it.0);
            let modified = generate(request, &part(slot, 0), |it| it.near("index", modified));
            Write::Renew(key, modified, ttl_ms)
        }
        Method::Put => {
            let mut put = generate(request, slot, Store::draw);
            // Many TTLs end at the same half second, so that one entry expires several keys.
            let to_grid = 500 - request.world.now() / MILLISECOND % 500;
            put.ttl_ms = put.ttl_ms.map(|it| if slot.one_in("aligned", 2) { to_grid } else { it });
            arguments::identify(request, slot, &put.key, &mut put.value);
            Write::Put(put)
        }
    }]
}

fn draw_batch(request: &Request, slot: &Slot) -> Vec<Write> {
    let put = |key, value, expected| Write::Put(Store { key, value, expected, ..Store::default() });
    if slot.is_large && slot.one_in("on its limit", 12) {
        let empty = request.world.writes.borrow_mut().begin(request.claim(Right::NOBODY), 0);
        let one = |at| put(format!("b/{}", at % 140).into(), empty.clone(), None);
        return (0..256 + slot.draw("above") % 2).map(one).collect();
    }
    let one = |at| match arguments::command(request, &part(slot, at)) {
        Command::KvPut { key, value } => put(key, value, None),
        Command::KvCas { key, expected, value } => put(key, value, Some(expected)),
        Command::KvDelete { key } => Write::Delete(key),
        other => Write::Topic(other),
    };
    (0..slot.draw("length") % 8).map(one).collect()
}

/// Sends a request to one node after the other. Returns the final response to each write, if it got one.
async fn repeat(
    mut request: Request,
    slot: &Slot,
    writes: &[Write],
) -> Result<Vec<Option<Response>>, String> {
    let (world, floor) = (Rc::clone(&request.world), request.floor);
    let (mut finals, mut may_commit) = (vec![None; writes.len()], vec![false; writes.len()]);
    let gist = |it: &Response| it.as_ref().map(|it| number(it, "index")).map_err(|it| it.code);
    for _ in 0..if request.key.is_some() { 4 } else { 1 } {
        let responses = attempt(&request, slot, writes, floor).await?;
        for (at, (write, response)) in writes.iter().zip(&responses).enumerate() {
            let error = response.as_ref().err();
            may_commit[at] |= error.is_none_or(Error::is_in_doubt);
            let is_final = error.is_none_or(|it| is_verdict(it) && it.code != "refused");
            if is_final && (finals[at].is_some() || write.stores(response)) {
                let first = finals[at].get_or_insert(response.clone());
                let is_same = gist(first) == gist(response)
                    || write.meets_long_key(&world.ledger.borrow().metadata, floor);
                ensure!(is_same, "{write:?} got {first:?}, but its duplicate got {response:?}");
            }
        }
        if !responses.iter().any(|it| it.as_ref().is_err_and(|it| it.kind == Kind::Unavailable)) {
            let Some(delay) = request.duplicate_after.take() else { break };
            sleep(delay).await;
        }
        request = renewed(&request.at_next_node());
    }
    let (values, mut last) = (&mut *world.writes.borrow_mut(), std::collections::BTreeMap::new());
    for (at, write) in writes.iter().enumerate() {
        let proposal = write.proposal();
        if !may_commit[at] {
            proposal.values().iter().try_for_each(|it| values.rejected(it))?;
        }
        let acknowledged = finals[at].as_ref().and_then(|it| gist(it).ok());
        if let Some(index) =
            acknowledged.or_else(|| values.0.get(*proposal.values().first()?)?.index)
        {
            let earlier = last.insert(write.target(), index);
            ensure!(earlier < Some(index), "{write:?} at {index} overtook {earlier:?}");
        }
    }
    Ok(finals)
}

/// Sends a request once, and checks the response to each write. The first attempt began at the index `floor`.
async fn attempt(
    request: &Request,
    slot: &Slot,
    writes: &[Write],
    floor: u64,
) -> Result<Vec<Response>, String> {
    let (is_batch, mut sent) = (Method::of(slot) == Method::Batch, writes.to_vec());
    let send = async move |service: &Service, cx: Context| {
        if !is_batch {
            return Ok(vec![Ok(sent.remove(0).send(service, &cx).await?)]);
        }
        let responses = service.batch(&cx, sent.into_iter().map(Write::into_item)).await?;
        Ok(responses.map(|it| it.map(|done| json(&done))).collect())
    };
    let (result, log) = (request.send(send).await, &request.world.ledger.borrow().metadata);
    result.iter().flatten().flatten().take(1).for_each(|_| request.succeeded());
    let violation = || {
        let first = || writes.iter().find_map(|it| it.proposal().violation(log.model(0)));
        (writes.len() > 256).then_some(Kind::TooLarge).or_else(first)
    };
    let responses = result.clone().unwrap_or_else(|error| vec![Err(error); writes.len()]);
    ensure!(responses.len() == writes.len(), "{writes:?} got {responses:?}");
    if is_batch && result.as_ref().err().is_none_or(is_verdict) {
        let found = result.err().map(|it| it.kind);
        ensure!(found == violation(), "the batch {writes:?} got {responses:?}");
        if found.is_some() {
            return Ok(responses);
        }
        are_queued(request, writes, &responses)?;
    }
    for (write, response) in writes.iter().zip(&responses) {
        let is_justified = match response {
            Err(error) if error.code == "refused" => is_batch && is_blocked(error),
            Err(error) if error.kind == Kind::Unprocessable => request.reuses_key,
            Err(error) if matches!(error.kind, Kind::Invalid | Kind::TooLarge) => {
                let violates = |at| write.proposal().violation(log.model(at)) == Some(error.kind);
                !matches!(write, Write::Delete(key) if is_long(request, key))
                    && (floor..=log.end()).any(violates)
            }
            _ => {
                let right = match write {
                    Write::DeletePrefix(it) if it.as_bytes().starts_with(RESERVED) => Right::NOBODY,
                    Write::DeletePrefix(it) => Right::Prefix(Level::Write, (*it).to_owned()),
                    _ => write.proposal().right(floor..=log.end(), is_denied(response)),
                };
                // A stored response to the deletion of a topic needs no right.
                let is_replay = matches!(write, Write::Topic(_)) && floor < request.floor;
                request.check_right(right, if is_replay { 0 } else { request.oldest() }, response);
                response.as_ref().is_err_and(|it| !is_verdict(it))
                    || write.explains(request, floor, response)
            }
        };
        response.iter().for_each(|_| request.world.mark("key-written"));
        ensure!(is_justified, "nothing since index {floor} explains {response:?} for {write:?}");
        if let (Write::Renew(..) | Write::Transact(_), Ok(done), None) =
            (write, response, &request.key)
        {
            request.world.writes.borrow_mut().date(number(done, "index"), request.begun);
        }
    }
    Ok(responses)
}

fn is_blocked(error: &Error) -> bool {
    error.message.contains("has the same target")
}

/// A write of a batch is held back if, and only if, an earlier one to its target may still take effect: because its
/// outcome is unknown, or because a retry would execute it.
fn are_queued(request: &Request, writes: &[Write], responses: &[Response]) -> Result<(), String> {
    let mut last = std::collections::BTreeMap::new();
    for (write, error) in writes.iter().zip(responses.iter().map(|it| it.as_ref().err())) {
        let (is_topic, is_held) = (matches!(write, Write::Topic(_)), error.is_some_and(is_blocked));
        let before = last.insert((is_topic, write.target()), error);
        let must_be_held = match before.flatten() {
            Some(it) if it.is_in_doubt() || is_blocked(it) => true,
            // The node itself may have rejected the deletion of a topic, and has then stored no response.
            Some(it) if is_verdict(it) => is_topic && is_held && request.key.is_some(),
            Some(it) => request.key.is_some() && it.kind != Kind::Unprocessable,
            None => false,
        };
        ensure!(is_held == must_be_held, "{write:?} got {error:?} after {before:?} in its batch");
        // A later write gets only the rest of the timeout.
        error.filter(|_| before.is_none()).inspect(|it| check_failure(request, it));
    }
    Ok(())
}

impl Write {
    async fn send(self, service: &Service, cx: &Context) -> Response {
        Ok(match self {
            Self::Put(Store { key, value, expected, tags, ttl_ms }) => {
                let condition = expected.map(Condition::Value).or(tags.map(Condition::Tags));
                let condition = condition.unwrap_or(Condition::None);
                json(&service.put(cx, Put { key: text(&key), value, condition, ttl_ms }).await?)
            }
            Self::Renew(key, at, ttl_ms) => {
                json(&service.renew_key(cx, text(&key), at, ttl_ms).await?)
            }
            Self::Delete(key) => json(&service.delete(cx, key).await?),
            Self::DeletePrefix(prefix) => json(&service.delete_prefix(cx, prefix.into()).await?),
            Self::Transact(transaction) => {
                let done = service.transact(cx, &transaction).await?;
                let answer =
                    TransactionAnswer::Done { held: done.succeeded, outcomes: done.outcomes };
                json!({ "index": done.at.index.0, "digest": of_bytes(&answer.encode()) })
            }
            Self::Topic(_) => unreachable!("only batches have topics"),
        })
    }

    fn into_item(self) -> Result<batch::Write, Error> {
        Ok(match self {
            Self::Put(Store { key, value, expected, .. }) => {
                batch::Write::Put { key: text(&key), value, expected }
            }
            Self::Delete(key) => batch::Write::Delete { key: text(&key) },
            Self::Topic(Command::CreateTopic(it)) => {
                let CreateTopic { name, partitions, retention_ms, .. } = it;
                batch::Write::CreateTopic { name, partitions, retention_ms }
            }
            Self::Topic(Command::DeleteTopic(it)) => batch::Write::DeleteTopic(it),
            other => unreachable!("no batch has {other:?}"),
        })
    }

    /// The key or the topic of a write in a batch.
    fn target(&self) -> &[u8] {
        match self {
            Self::Put(Store { key, .. }) | Self::Delete(key) => key,
            Self::Topic(Command::CreateTopic(it)) => it.name.as_bytes(),
            Self::Topic(Command::DeleteTopic(it)) => it.name.as_bytes(),
            _ => &[],
        }
    }

    /// A command with the same limits and values.
    fn proposal(&self) -> Proposal {
        let (compare, then) = match self.clone() {
            Self::Put(Store { key, value, expected, ttl_ms: None, .. }) => {
                let expected = expected.flatten();
                return Proposal::Plain(Command::KvCas { key, expected, value });
            }
            Self::Put(Store { key, value, expected, ttl_ms, .. }) => {
                let put = Operation::Put { key: key.clone(), value, ttl_ms };
                (Compare::Value { key, value: expected.flatten().unwrap_or_default() }, put)
            }
            Self::Renew(key, index, ttl_ms) => {
                (Compare::Modified { key: key.clone(), index }, Operation::Renew { key, ttl_ms })
            }
            Self::Delete(key) => return Proposal::Plain(Command::KvDelete { key }),
            Self::DeletePrefix(it) => return Proposal::Plain(Command::KvDelete { key: it.into() }),
            Self::Transact(it) => return Proposal::Transaction(it),
            Self::Topic(it) => return Proposal::Plain(it),
        };
        let (compare, then) = (vec![compare], vec![then]);
        Proposal::Transaction(Transaction { compare, then, otherwise: Vec::new() })
    }

    /// True if an idempotency key makes this verdict final. Failed preconditions are evaluated again.
    fn stores(&self, response: &Response) -> bool {
        response.is_ok() || !matches!(self, Self::Put(Store { tags: Some(_), .. }))
    }

    /// The deletion of a long key stores no response.
    fn meets_long_key(&self, log: &Log, floor: u64) -> bool {
        match self {
            Self::DeletePrefix(prefix) => {
                keys_since(log, prefix, floor).iter().any(|it| it.len() > 256)
            }
            _ => self.target().len() > 256,
        }
    }

    /// True if the log after the index `floor` makes this success or rejection true.
    fn explains(&self, request: &Request, floor: u64, response: &Response) -> bool {
        let log = &request.world.ledger.borrow().metadata;
        let found =
            response.clone().unwrap_or_else(|it| it.clone().with("code", it.code).details.into());
        let (index, key) = (number(&found, "index"), self.target());
        let made =
            |change| index > floor && log.changes(index) == [change] && found["key"] == text(key);
        let value = |at| log.value(key, at).map(|(_, value)| value);
        match (self, found["code"].as_str()) {
            (Self::Put(put), None) => {
                let model = log.model(index);
                let change = Change::Put { key: put.key.clone(), value: put.value.clone() };
                let expires = put.ttl_ms.map(|ms| model.time() + ms * MILLISECOND);
                made(change) && put.holds(value(index - 1)) && model.expires(key) == expires
            }
            (Self::Put(put), Some("cas_mismatch")) => {
                let longest = if request.key.is_some() { 256 } else { 4096 };
                let is_shown = value(index).map_or(found["current"].is_null(), |it| {
                    it.len() <= 4096 && found["current"]["text"] == text(it)
                        || it.len() > longest && found["current"]["bytes"] == it.len()
                });
                (floor..=log.end()).contains(&index) && !put.holds(value(index)) && is_shown
            }
            (Self::Delete(key), None) => made(Change::Delete { key: key.clone() }),
            (Self::Delete(_), Some("key_not_found")) => {
                (floor..=log.end()).any(|at| value(at).is_none())
            }
            (Self::Delete(_), Some("cas_mismatch")) => {
                key.len() > 256 && log.value(key, index).is_some_and(|(written, _)| written > floor)
            }
            (Self::DeletePrefix(prefix), None) => {
                let is_repeated = request.key.is_some() && self.meets_long_key(log, floor);
                is_deleted(request, (prefix, floor), &found, is_repeated)
            }
            _ => {
                let mut responses = self.proposal().responses(log, floor).into_iter();
                responses
                    .any(|(index, answer)| self.render(index, &answer).as_ref() == Some(&found))
            }
        }
    }

    /// What the client must get for this response of the model.
    fn render(&self, index: u64, answer: &[u8]) -> Option<Value> {
        let name = text(self.target());
        Some(match (self, Answer::decode(answer)) {
            (Self::Transact(_), _) => json!({ "index": index, "digest": of_bytes(answer) }),
            (Self::Renew(key, ..), _) => match TransactionAnswer::decode(answer).ok()? {
                TransactionAnswer::Done { held: true, .. } => {
                    json!({ "index": index, "key": text(key) })
                }
                _ => json!({ "index": index, "code": "cas_mismatch" }),
            },
            (Self::Topic(Command::CreateTopic(it)), Ok(Answer::TopicCreated { incarnation })) => {
                json!({
                    "index": index, "incarnation": incarnation, "name": name,
                    "partitions": it.partitions, "retention_ms": it.retention_ms,
                })
            }
            (_, Ok(Answer::TopicDeleted { incarnation })) => {
                json!({ "index": index, "incarnation": incarnation, "name": name })
            }
            (_, Ok(Answer::TopicExists { incarnation })) => {
                json!({ "code": "topic_exists", "incarnation": incarnation })
            }
            (_, Ok(Answer::WrongIncarnation { current })) => {
                json!({ "code": "wrong_incarnation", "incarnation": current })
            }
            (Self::Topic(_), Ok(Answer::NotFound)) => json!({ "code": "topic_not_found" }),
            _ => return None,
        })
    }
}

impl Store {
    fn draw(draw: &mut Draw) -> Self {
        let (key, condition) = (draw.key(), draw.choices.pick("condition", 4));
        let one = |draw: &mut Draw| {
            (draw.choices.chance("strong", 800), tag(&draw.expected(&key).unwrap_or_default()))
        };
        let tags = |draw: &mut Draw| {
            draw.maybe("lists", 700, |it| it.several("tags", one)).map_or(Tags::Any, Tags::These)
        };
        let (matches, none_match) = (draw.maybe("match", 600, tags), draw.maybe("none", 400, tags));
        // A condition without tags is no condition.
        let [matches, none_match] =
            [matches, none_match].map(|it| it.filter(|it| *it != Tags::These(Vec::new())));
        Self {
            expected: (condition == 0).then(|| draw.expected(&key)),
            tags: Some(Preconditions { matches, none_match })
                .filter(|it| condition == 1 && !it.are_none()),
            ttl_ms: draw.maybe("expires", 400, Draw::ttl),
            value: draw.value(),
            key,
        }
    }

    fn holds(&self, old: Option<&Bytes>) -> bool {
        let lists = |tags: &Tags, accepts_weak: bool| match (tags, old) {
            (Tags::These(all), Some(old)) => {
                all.iter().any(|it| (it.0 || accepts_weak) && it.1 == tag(old))
            }
            _ => old.is_some(),
        };
        self.expected.iter().all(|it| it.as_ref() == old)
            && self.tags.iter().flat_map(|it| &it.matches).all(|it| lists(it, false))
            && !self.tags.iter().flat_map(|it| &it.none_match).any(|it| lists(it, true))
    }
}

/// The keys that a prefix has had since an index, with repetitions.
fn keys_since(log: &Log, prefix: &str, floor: u64) -> Vec<Bytes> {
    let changed = after(log, floor).flat_map(|(_, step)| &step.changes).map(Change::name);
    let changed =
        changed.filter(|it| it.starts_with(prefix.as_bytes())).map(Bytes::copy_from_slice);
    log.scan(prefix, floor).into_iter().map(|(key, _)| key).chain(changed).collect()
}

/// Checks the deletion of a prefix. If another attempt may have done the work, keys may remain at its index.
fn is_deleted(
    request: &Request,
    (prefix, floor): (&str, u64),
    found: &Value,
    is_repeated: bool,
) -> bool {
    let (world, index, count) = (&request.world, number(found, "index"), number(found, "deleted"));
    let log = &world.ledger.borrow().metadata;
    let is_own =
        |it: &Change| it.name().starts_with(prefix.as_bytes()) && !it.name().starts_with(RESERVED);
    let is_new = |(key, _): &(Bytes, _)| (floor..index).any(|at| log.value(key, at).is_none());
    let is_complete = log.scan(prefix, index).iter().all(is_new);
    let is_true = (floor..=log.end()).any(|at| found["more"] != log.scan(prefix, at).is_empty());
    !prefix.is_empty()
        && found["prefix"] == prefix
        && index >= floor
        && (count == 0
            || log.changes(index).len() as u64 == count && log.changes(index).iter().all(is_own))
        && (is_complete || is_repeated || keys_since(log, prefix, floor).len() > 127)
        && (is_true || world.machines[request.machine].is_excused(request.begun))
}
