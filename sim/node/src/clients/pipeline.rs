//! Sends any mix of writes and queries at once, as the binary protocol does.

use super::arguments::{
    self, generate, in_some_state, is_denied, is_long, key_right, part, renewed, user,
};
use super::calls::Family;
use super::reads::{self, Listing, is_visible};
use super::request::{Request, credentials, inside, is_verdict};
use super::topics;
use super::waiting::check_failure;
use crate::check::ensure;
use crate::check::entries::{Proposal, after, envelope};
use crate::check::finish::WITHIN;
use crate::check::quorum::truth;
use crate::check::rights::{Level, Right};
use crate::slots::Slot;
use crate::world::{MILLISECOND, World, sleep};
use bytes::Bytes;
use holdfast_client::protocol::{self, Found, Partition, Query, RequestBody, ResponseBody, Topic};
use holdfast_consensus::Micros;
use holdfast_fsm::command::{Envelope, kind};
use holdfast_fsm::transaction::IdempotencyTicket;
use holdfast_fsm::view::WholeTopic;
use holdfast_fsm::{Answer, Command, Payload, SessionRef, Ticket};
use holdfast_host::clock;
use holdfast_node::error::{Error, Kind};
use holdfast_service::pipeline::{Completions, Pipeline};
use holdfast_service::{Age, Consistency, Need, Service};
use holdfast_sim::model::Change;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

pub(super) const FAMILY: Family = Family {
    methods: &[("pipeline", 1)],
    period: 250 * MILLISECOND,
    call: |world, slot| {
        Box::pin(async move { world.check("honest-results", call(&world, slot).await) })
    },
};

#[derive(Clone, Debug)]
enum Ask {
    Write(Proposal, Option<SessionRef>, Option<IdempotencyTicket>),
    List(Listing),
    Read(Query),
    /// No client may send this.
    Invalid(RequestBody),
}

/// Opens two connections, whose callers choose the same tickets.
async fn call(world: &Rc<World>, slot: Slot) -> Result<(), String> {
    let connect = |slot: Slot| {
        let request = arguments::request(world, &slot, Need::Recent);
        let is_flood = slot.is_large && slot.one_in("flood", 30);
        let ask = |at| {
            let slot = part(&slot, at);
            let Request { level, timeout_ms, .. } = Request::draw(world, &slot, Need::Recent);
            let request = Request { level, timeout_ms, ..request.clone() };
            let drawn = (at < 40).then(|| Ask::draw(&request, &slot));
            (drawn.unwrap_or(Ask::Read(Query::Key("a/1".into()))), request)
        };
        let count = if is_flood { 1100 } else { slot.pick("length", &[1, 1, 2, 3, 4, 6, 10]) };
        let pause = slot.pick("pause", &[0, 1, 30, 700]) * MILLISECOND;
        let size = slot.pick("group", &[2, 3, 3, 10]).max(count - count.min(10));
        exchange((0..count).map(ask).collect(), size, pause)
    };
    let (first, second) = tokio::join!(connect(slot), connect(part(&slot, 2000)));
    let (log, mut tickets) = (&world.ledger.borrow().metadata, Vec::new());
    for ((ask, request), response) in first?.into_iter().chain(second?) {
        ask.check(&request, &response).map_err(|why| format!("{why}: {response:?} for {ask:?}"))?;
        if let Ask::Write(it @ Proposal::Transaction(_), _, given) = ask
            && let ResponseBody::Written { index, .. } = response
        {
            let bound = log.step(index).and_then(|step| match envelope(step)?.decode() {
                Ok(Payload::Transaction(ticket, _)) => ticket,
                _ => None,
            });
            let [asked, found] = [given, bound].map(|it| it.map(|it| it.keeps_misses));
            ensure!(asked == found, "the ticket {given:?} became {bound:?}");
            let key = user(&request).zip(given.map(|it| it.ticket.key));
            tickets.extend(key.zip(bound).map(|(key, bound)| (key, it, bound.ticket)));
        }
    }
    for (a, b) in tickets.iter().flat_map(|a| tickets.iter().map(move |b| (a, b))) {
        let is_bound = (a.0 == b.0, a.1 == b.1) == (a.2.key == b.2.key, a.2.request == b.2.request);
        ensure!(is_bound, "a ticket must follow from its user, key and request: {a:?}, {b:?}");
    }
    Ok(())
}

impl Ask {
    fn draw(request: &Request, slot: &Slot) -> Self {
        let log = &request.world.ledger.borrow().metadata;
        let registers = |step| envelope(step).is_some_and(|it| it.kind == kind::REGISTER_SESSION);
        let client = || after(log, 0).find(|it| registers(it.1)).map_or(0, |it| it.0);
        let sequence = slot.pick("sequence", &[0, 1, 2, 3, slot.number]);
        let session = slot.one_in("session", 5).then(|| SessionRef { client: client(), sequence });
        let plain = |command| Self::Write(Proposal::Plain(command), session, None);
        let topic = slot.pick("topic", &[topics::NAMES, &["none"]].concat()).to_owned();
        match slot.draw("ask") % 20 {
            0..5 => plain(arguments::command(request, slot)),
            5 if slot.one_in("closes", 3) => plain(Command::CloseSession { client: client() }),
            5 => plain(Command::RegisterSession),
            6..9 => {
                let key = slot.number + slot.pick("ticket", &[0, 0, 1]);
                let ticket = Ticket { key, request: sequence };
                let ticket = IdempotencyTicket { ticket, keeps_misses: slot.one_in("keeps", 2) };
                let transaction = Proposal::Transaction(arguments::transaction(request, slot));
                Self::Write(transaction, None, (!slot.one_in("no ticket", 3)).then_some(ticket))
            }
            9..12 => Self::Read(Query::Key(generate(request, slot, reads::key))),
            12..14 => {
                Self::List(Listing { values: false, ..generate(request, slot, Listing::draw) })
            }
            14..16 => Self::Read(Query::Topic(topic)),
            16 => {
                let after = slot.one_in("continues", 3).then_some(topic);
                Self::Read(Query::Topics { after, limit: slot.pick("limit", &[0, 1, 2, 100]) })
            }
            17 => Self::Read(Query::Members),
            18 if slot.one_in("malformed", 2) => {
                let read = RequestBody::Read(request.level, Query::Topic("..".to_owned()));
                Self::Invalid(slot.pick("body", &[RequestBody::Write(Bytes::new()), read]))
            }
            _ => {
                let keys = [kind::KV_PUT, kind::KV_CAS, kind::KV_DELETE, kind::TRANSACTION];
                let sessions = [kind::REGISTER_SESSION, kind::CLOSE_SESSION];
                let allowed =
                    [&keys[..], &sessions, &[kind::CREATE_TOPIC, kind::DELETE_TOPIC]].concat();
                let is_mvcc = slot.one_in("history", 8);
                let any = slot.generate(log, topics::NAMES, |it| {
                    if is_mvcc { it.mvcc_command() } else { it.command() }
                });
                let own = any
                    .ok()
                    .filter(|it| Envelope::open(it).is_ok_and(|it| !allowed.contains(&it.kind)));
                Self::Invalid(own.map_or(RequestBody::Unknown, RequestBody::Write))
            }
        }
    }

    fn body(&self, level: Consistency) -> RequestBody {
        let encoded = match self.clone() {
            Self::Write(Proposal::Plain(it), session, _) => it.encode(session),
            Self::Write(Proposal::Transaction(it), _, ticket) => it.encode(ticket, 0),
            Self::List(Listing { prefix, after, limit, .. }) => {
                let limit = limit.and_then(|it| it.try_into().ok()).unwrap_or(u32::MAX);
                let prefix = prefix.into();
                return RequestBody::Read(level, Query::Keys { prefix, after, limit });
            }
            Self::Read(query) => return RequestBody::Read(level, query),
            Self::Invalid(body) => return body,
        };
        RequestBody::Write(encoded.expect("it is at most just above a limit"))
    }

    fn right(&self, request: &Request, result: &Result<u64, Error>) -> Right {
        let end = request.world.ledger.borrow().metadata.end();
        match self {
            Self::Write(proposal, session, _) => {
                let sessions = session.map(|_| Right::Prefix(Level::Write, String::new()));
                let own = proposal.right(request.floor..=end, is_denied(result));
                Right::All(sessions.into_iter().chain([own]).collect())
            }
            Self::List(listing) => listing.right(),
            Self::Read(Query::Key(key)) => key_right(Level::Read, key),
            Self::Read(Query::Topic(name)) => {
                let states = result.as_ref().map_or(request.applied..=end, |at| *at..=*at);
                let rights = states.map(|at| Right::whole_topic(Level::Read, name, at..=at));
                in_some_state(is_denied(result), rights)
            }
            _ => Right::All(Vec::new()),
        }
    }

    fn may_be_invalid(&self, request: &Request) -> bool {
        let log = &request.world.ledger.borrow().metadata;
        match self {
            Self::Write(Proposal::Plain(Command::KvDelete { key }), None, _)
                if is_long(request, key) =>
            {
                false
            }
            Self::Write(proposal, ..) => proposal.violation(log.model(0)).is_some(),
            Self::Read(Query::Key(key)) => reads::may_be_invalid(request, key),
            _ => matches!(self, Self::Invalid(_)),
        }
    }

    fn check(&self, request: &Request, response: &ResponseBody) -> Result<(), String> {
        let (world, result) = (&request.world, outcome(response));
        let log = &world.ledger.borrow().metadata;
        if let Self::Write(proposal, ..) = self
            && result.as_ref().is_err_and(|it| !it.is_in_doubt())
        {
            proposal.values().iter().try_for_each(|it| world.writes.borrow_mut().rejected(it))?;
        }
        if result.as_ref().is_err_and(is_verdict) {
            ensure!(self.may_be_invalid(request), "a valid request is rejected");
            return Ok(());
        }
        result.iter().for_each(|_| request.succeeded());
        let is_recent =
            matches!(self, Self::Write(..)) || request.level == Consistency::Linearizable;
        let oldest = if is_recent { request.oldest() } else { request.applied };
        request.check_right(self.right(request, &result), oldest, &result);
        match (self, response) {
            (_, ResponseBody::Refused(_)) => {}
            (Self::Write(proposal, session, _), ResponseBody::Written { index, answer }) => {
                let step = log.step(*index).filter(|_| *index > request.floor);
                let step = step.ok_or("the entry is not new")?;
                let is_true = match proposal {
                    Proposal::Plain(Command::KvDelete { key }) if key.len() > 256 => {
                        let change =
                            log.value(key, index - 1).map(|_| Change::Delete { key: key.clone() });
                        let expected =
                            if change.is_some() { Answer::KvDeleted } else { Answer::NotFound };
                        session.is_none()
                            && step.changes == change.as_slice()
                            && *answer == expected.encode()
                    }
                    _ => {
                        envelope(step)
                            .is_some_and(|it| proposal.is_in(&it) && it.session == *session)
                            && step.response.as_ref() == Some(answer)
                    }
                };
                ensure!(is_true, "the entry has another command or response");
            }
            (
                Self::Read(Query::Members),
                ResponseBody::Found { found: Found::Members(all), .. },
            ) => {
                let exists = |it: &protocol::Member| {
                    let mut machines = world.machines.iter();
                    machines.any(|at| at.name == it.name && at.endpoint() == it.endpoint)
                };
                let has_itself =
                    all.iter().any(|it| it.name == world.machines[request.machine].name);
                ensure!(has_itself && all.iter().all(exists), "the members are wrong");
            }
            (_, ResponseBody::Found { applied, age_ms, found }) => {
                let state = (*applied, Age(age_ms.map(u64::from)));
                reads::is_fresh(request, request.level, request.begun, state)?;
                self.finds(request, *applied, found)?;
            }
            _ => return Err("the response is of another kind".to_owned()),
        }
        Ok(())
    }

    fn finds(&self, request: &Request, index: u64, found: &Found) -> Result<(), String> {
        let log = &request.world.ledger.borrow().metadata;
        let shown = |WholeTopic { topic, .. }| Topic {
            name: topic.stamp.name,
            incarnation: topic.stamp.incarnation,
            partitions: topic.partitions,
            retention_ms: topic.retention_ms,
            created_at_ms: topic.created_at_ms,
        };
        let expected = match (self, found) {
            (Self::List(listing), Found::Keys(rows)) => {
                let rows = rows.iter().cloned().map(|(key, it)| (key, it.bytes, it.modified));
                return listing.check(request, index, &Vec::from_iter(rows)).map(drop);
            }
            (Self::Read(Query::Key(key)), _) => {
                let value = log.value(key, index);
                Found::Key(
                    value.map(|(modified, it)| protocol::Value { bytes: it.clone(), modified }),
                )
            }
            (Self::Read(Query::Topic(name)), _) => {
                let rows = log.model(index).assignments().into_iter();
                let owners = rows.filter(|it| it.topic.name == *name).map(|it| Partition {
                    partition: it.partition,
                    node: it.owner.node,
                    placed: it.stamp.incarnation,
                    moving_to: it.target.map(|target| target.owner.node),
                });
                Found::Topic(log.model(index).topic(name).map(|it| (shown(it), owners.collect())))
            }
            (Self::Read(Query::Topics { after, limit }), Found::Topics(page)) => {
                let visible = log.model(index).topics().into_iter().map(shown).filter(|it| {
                    let right = Right::whole_topic(Level::Read, &it.name, index..=index);
                    Some(&it.name) > after.as_ref() && is_visible(request, right, page.contains(it))
                });
                Found::Topics(visible.take(*limit.max(&1) as usize).collect())
            }
            _ => return Err("the result is of another kind".to_owned()),
        };
        ensure!(*found == expected, "the state has {expected:?}");
        Ok(())
    }
}

/// The index of a write or a read, or its error as the other protocols have it.
fn outcome(response: &ResponseBody) -> Result<u64, Error> {
    let why = match response {
        ResponseBody::Written { index, .. } | ResponseBody::Found { applied: index, .. } => {
            return Ok(*index);
        }
        ResponseBody::Refused(why) => why,
        _ => return Err(Error::unavailable("it is a notice")),
    };
    let kind = match &why.code[..] {
        "internal" => Kind::Internal,
        "busy" => Kind::Busy,
        "forbidden" => Kind::Forbidden,
        "unauthorized" => Kind::Unauthenticated,
        "invalid_argument" | "too_large" => Kind::Invalid,
        _ => Kind::Unavailable,
    };
    Err(Error { may_commit: Some(why.may_commit), ..Error::new(kind, "refused", &why.message) })
}

/// Requires that a healthy node serves reads at every level.
pub(crate) async fn responds(request: &Request) -> Result<(), String> {
    let ask = |level| (Ask::Read(Query::Key("z".into())), Request { level, ..request.clone() });
    let asks = [Consistency::Local, Consistency::Linearizable, Consistency::Local].map(ask);
    let responses = Vec::from_iter(exchange(asks.into(), 3, 0).await?.into_iter().map(|it| it.1));
    let served = responses.iter().filter(|it| outcome(it).is_ok());
    ensure!(served.count() == 3, "a pipeline responds {responses:?}");
    Ok(())
}

/// Submits groups of this size on one connection. Each request must get one response, unless the process ends.
async fn exchange(
    mut asks: Vec<(Ask, Request)>,
    size: usize,
    pause: Micros,
) -> Result<Vec<((Ask, Request), ResponseBody)>, String> {
    let (Request { world, machine, caller, .. }, count) = (asks[0].1.clone(), asks.len());
    let exchange = inside(&world, &world.machines[machine], async move |node| {
        let credentials = credentials(&node, &caller).await;
        let (pipeline, mut ids) = (Service::new(node).pipeline(credentials), 0..);
        let submit = async {
            for group in asks.chunks_mut(size) {
                sleep(if ids.start == 0 { 0 } else { pause }).await;
                let requests = group.iter_mut().zip(&mut ids).map(|((ask, request), id)| {
                    *request = renewed(request);
                    let within_ms = u32::try_from(request.timeout_ms).unwrap_or(0);
                    protocol::Request { id, within_ms, request: ask.body(request.sent_level()) }
                });
                pipeline.submit(clock::now(), requests.collect()).await;
            }
        };
        let ((), mut responses) = tokio::join!(submit, collect(&pipeline, count));
        responses.sort_by_key(|(id, _)| *id);
        ensure!(
            responses.iter().map(|it| it.0).eq(0..ids.start),
            "{count} requests got {responses:?}"
        );
        let results = Vec::from_iter(responses.iter().map(|it| outcome(&it.1)));
        let (mut written, Request { world, begun, .. }) = (Vec::new(), &asks[0].1);
        for ((ask, request), result) in asks.iter().zip(results) {
            let index = result.inspect_err(|it| check_failure(request, it)).ok();
            written.extend(index.filter(|_| matches!(ask, Ask::Write(..))));
        }
        // A write that is sent again after a fault may fall behind later ones.
        let works = truth(world).works(0, machine, *begun);
        ensure!(written.is_sorted() || !works, "a pipeline's writes have the order {written:?}");
        Ok(asks.into_iter().zip(responses.into_iter().map(|it| it.1)).collect())
    });
    let within = Duration::from_micros(world.setup.duration.saturating_sub(world.now()) + WITHIN);
    let done =
        holdfast_env::timeout(within, exchange).await.map_err(|_| "a pipeline omits a response")?;
    done.inspect(|_| world.mark("pipelined")).unwrap_or(Ok(Vec::new()))
}

async fn collect(pipeline: &Pipeline, count: usize) -> Vec<(u32, ResponseBody)> {
    let (mut responses, mut completions) = (Vec::new(), Completions::default());
    loop {
        let respond = |id, said: &ResponseBody| {
            responses.push((id, said.clone()));
            Ok::<_, Infallible>(())
        };
        let Ok(()) = pipeline.finish_writes(&mut completions, respond);
        let (rejected, found) = pipeline.finish_reads().await;
        let has_more = !found.is_empty();
        responses.extend(rejected.into_iter().chain(found));
        if responses.len() >= count {
            return responses;
        }
        if !has_more {
            completions = pipeline.wait(completions).await;
        }
    }
}
