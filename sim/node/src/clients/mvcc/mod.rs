//! Calls the operations that etcd's API is built on: revisions, leases and elections.

/// Sends a call with [`send`]. The arguments in brackets are cloned for it.
macro_rules! send {
    ($request:expr, [$($shared:ident),*], |$service:ident, $cx:ident| $call:expr) => {{
        $(let $shared = $shared.clone();)*
        let call = async move |$service: &holdfast_service::Service, $cx: holdfast_service::Context| $call;
        $crate::clients::mvcc::send($request, call).await
    }};
}

mod elections;
mod leases;
mod txns;
mod watcher;

use super::arguments::{self, generate, is_denied};
use super::calls::Family;
use super::operator::rules;
use super::reads;
use super::request::{Request, credentials, inside, is_verdict};
use super::waiting::check_failure;
use crate::check::availability::silence;
use crate::check::ensure;
use crate::check::entries::{after, dry_run_mvcc, mvcc_puts};
use crate::check::finish::{WITHIN, eventually, members};
use crate::check::ledger::{Log, Step};
use crate::check::quorum::{service_time, truth};
use crate::check::rights::{Level, Right};
use crate::check::writes::lease_term;
use crate::focus::Feature;
use crate::slots::Slot;
use crate::world::{MILLISECOND, SECOND, World};
use holdfast_node::error::Error;
use holdfast_service::mvcc::{
    Failure, KeyRange, KeyValue, MvccAnswer, MvccCommand, Op, OpResult, Range, Rejection, Txn,
};
use holdfast_service::{Consistency, Context, Need, Service};
use holdfast_sim::model::Model;
use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;

methods! {
    EnableHistory "enable_history" 1,
    SkipRevisions "skip_revisions" 1,
    History "history" 1,
    Compact "compact" 3,
    Defragment "defragment" 1,
    Txn "txn" 28,
    Query "query" 8,
    ResponseBytes "response_bytes" 3,
    GrantLease "grant_lease" 6,
    RenewLeases "renew_leases" 6,
    RevokeLease "revoke_lease" 3,
    Lease "lease" 4,
    Leases "leases" 2,
    LeaseKeyBytes "lease_key_bytes" 1,
    Campaign "campaign" 8,
    Proclaim "proclaim" 3,
    Resign "resign" 4,
    Elected "elected" 2,
    Observe "observe" 2,
    WatchRevisions "watch_revisions" 5,
}

pub(super) const FAMILY: Family = Family {
    methods: Method::ALL,
    period: 35 * MILLISECOND,
    call: |world, slot| {
        Box::pin(async move { world.check("honest-results", call(&world, slot).await) })
    },
};

/// The inner result is the store's.
type Response<T> = Result<Result<T, Rejection>, Error>;

/// The committed revision, or `None` while history is off.
fn revision(world: &World) -> Option<u64> {
    world.ledger.borrow().metadata.latest().revision()
}

async fn call(world: &Rc<World>, slot: Slot) -> Result<(), String> {
    let (slot, is_early) = (&slot, revision(world).is_none() && !slot.one_in("while off", 6));
    let slot =
        &Slot { kind: if is_early { Method::EnableHistory.name() } else { slot.kind }, ..*slot };
    let draw = |need| arguments::request(world, slot, need);
    let latest = |model: &Model| model.revision().ok_or(Rejection::Disabled);
    match Method::of(slot) {
        Method::EnableHistory if !world.setup.uses(Feature::History) => Ok(()),
        Method::EnableHistory => {
            // A line of a tape without further decisions must succeed.
            let is_plain = slot.caller + slot.variant == 0;
            let plain = is_plain.then(|| Request::by_owner(world, 0, Need::Current));
            let request = &plain.unwrap_or_else(|| draw(Need::Current));
            let response = send!(request, [], |service, cx| service.enable_history(&cx).await);
            response.iter().flatten().for_each(|_| world.mark("history-enabled"));
            was_read(request, (Right::Operate, request.floor), &response, |model, found| {
                let rejection = rejection(model, &MvccCommand::Enable);
                found != &Err(Rejection::Disabled) && *found == rejection.map_or(latest(model), Err)
            })
        }
        // Only the path without an entry. The simulator of the store generates the entry.
        Method::SkipRevisions => {
            let request = &draw(Need::Current);
            let response = send!(request, [], |service, cx| service.skip_revisions(&cx, 1).await);
            was_read(request, (Right::Operate, request.floor), &response, |it, found| {
                *found == latest(it)
            })
        }
        Method::History => {
            let request = &draw(Need::LocalRead);
            let response = send!(request, [], |service, cx| service.history(&cx));
            let right = (Right::All(Vec::new()), request.applied);
            was_read(request, right, &response, |it, found| {
                *found == it.head().ok_or(Rejection::Disabled)
            })
        }
        Method::Defragment => {
            let request = &draw(Need::Current);
            let response =
                stay(request, 2_000, async |service, cx| service.defragment(cx).await).await;
            was_read(request, (Right::Operate, request.floor), &response, |it, found| {
                *found == latest(it)
            })
        }
        Method::Compact => {
            let request = &draw(Need::Recent);
            let floor = generate(request, slot, |draw| draw.revision());
            let response = send!(request, [], |service, cx| service.compact(&cx, floor).await);
            was_committed(request, &MvccCommand::Compact(floor), &response, revision_of).map(drop)
        }
        Method::Txn if !slot.one_in("read-only", 4) => txns::write(&draw(Need::Recent), slot).await,
        Method::Txn | Method::Query => txns::read(&reads::draw(world, slot), slot).await,
        Method::ResponseBytes => txns::measure(&draw(Need::Recent), slot).await,
        Method::GrantLease | Method::RenewLeases | Method::RevokeLease => {
            leases::write(&draw(Need::Recent), slot).await
        }
        Method::Lease | Method::Leases | Method::LeaseKeyBytes => {
            leases::read(&draw(Need::Read), slot).await
        }
        Method::Campaign => elections::campaign(&draw(Need::Recent), slot).await,
        Method::Proclaim | Method::Resign => elections::act(&draw(Need::Recent), slot).await,
        Method::Elected | Method::Observe => elections::read(&draw(Need::Read), slot).await,
        Method::WatchRevisions => watcher::watch(&draw(Need::Read), slot).await,
    }
}

fn split<T>(result: Result<T, Failure>) -> Response<T> {
    match result {
        Err(Failure::Rejected(why)) => Ok(Err(why)),
        other => Ok(Ok(other?)),
    }
}

async fn send<T: 'static>(
    request: &Request,
    operation: impl AsyncFnOnce(&Service, Context) -> Result<T, Failure> + 'static,
) -> Response<T> {
    let response = request
        .send(async |service: &Service, cx: Context| split(operation(service, cx).await))
        .await;
    response.iter().flatten().for_each(|_| request.succeeded());
    response
}

/// Makes a call that may wait indefinitely, and disconnects after this many milliseconds.
async fn stay<T: 'static>(
    request: &Request,
    ms: u64,
    operation: impl AsyncFnOnce(Service, Context) -> Result<T, Failure> + 'static,
) -> Response<T> {
    let Request { world, machine, caller, need, timeout_ms, begun, .. } = request.clone();
    let call = inside(&world, &world.machines[machine], async move |node| {
        let (credentials, service) = (credentials(&node, &caller).await, Service::new(node));
        let cx = service.authenticate(credentials, need, Duration::from_millis(timeout_ms)).await?;
        split(operation(service, cx.with_timeout(Some(timeout_ms))).await)
    });
    let left = world.setup.duration.saturating_sub(begun).max(SECOND) / MILLISECOND;
    let response = holdfast_env::timeout(Duration::from_millis(ms.min(left)), call).await;
    match &response {
        Ok(Some(Ok(Ok(_)))) => request.succeeded(),
        Ok(Some(Err(error))) => check_failure(request, error),
        _ => {}
    }
    // A node gives up after four seconds without contact, unless it is the only member.
    let open = world.now().saturating_sub(begun.max(truth(&world).hosts[machine].sound_from));
    let has_peers =
        || world.ledger.borrow().metadata.configurations(0..=u64::MAX).all(|it| it.names.len() > 1);
    if silence(&world, machine).min(open) > 5 * SECOND + service_time(&world) && has_peers() {
        world.fail("availability", "a stream stays open at a node that has long had no quorum");
    }
    let gone = Error { may_commit: Some(true), ..Error::unavailable("the client disconnected") };
    response.ok().flatten().unwrap_or(Err(gone))
}

/// The distinct states of keys and leases since an index.
fn states(log: &Log, first: u64) -> impl Iterator<Item = &Model> {
    let later = (first + 1..=log.end()).filter_map(|index| log.step(index));
    let later = later.filter(|it| !it.changes.is_empty() || it.mvcc_command().is_some());
    [log.model(first)].into_iter().chain(later.map(|it| &it.model))
}

/// The records in a range. There are none while history is off.
fn records(model: &Model, range: Range) -> Vec<KeyValue> {
    match model.query(&Txn::of(Op::Range(range))).map(|mut it| it.results.pop()) {
        Ok(Some(OpResult::Range(found))) => found.records,
        _ => Vec::new(),
    }
}

/// True if the key has a TTL or a lease.
pub(crate) fn may_expire(model: &Model, key: &[u8]) -> bool {
    let found = records(model, Range::of(KeyRange::single(key.to_vec())));
    model.expires(key).is_some() || found.iter().any(|it| it.lease != 0)
}

fn rejection(model: &Model, command: &MvccCommand) -> Option<Rejection> {
    match dry_run_mvcc(model, command) {
        // The codec enforces the depth of transactions.
        None | Some(MvccAnswer::Rejected(Rejection::Undecodable)) => Some(Rejection::TooManyOps),
        Some(MvccAnswer::Rejected(why)) => Some(why),
        Some(_) => None,
    }
}

fn revision_of(answer: MvccAnswer) -> Option<u64> {
    if let MvccAnswer::Done { revision } = answer { Some(revision) } else { None }
}

/// The oldest state that a read at the request's level may see.
fn oldest_read(request: &Request) -> u64 {
    let log = &request.world.ledger.borrow().metadata;
    request.applied.max(match request.level {
        Consistency::Linearizable => request.floor,
        Consistency::MaxAgeMs(ms) => log.end_at(request.begun.saturating_sub(ms * 1_005 + 1)),
        Consistency::Local => 0,
    })
}

/// Requires the right, and a state that explains the response, since the index `oldest`.
fn was_read<T: Debug>(
    request: &Request,
    (right, oldest): (Right, u64),
    response: &Response<T>,
    explains: impl Fn(&Model, &Result<T, Rejection>) -> bool,
) -> Result<(), String> {
    let log = &request.world.ledger.borrow().metadata;
    let is_true = response.as_ref().map_or_else(
        |it| !is_verdict(it),
        |found| states(log, oldest).any(|it| explains(it, found)),
    );
    ensure!(is_true, "no state since index {oldest} explains {response:?}");
    request.check_right(right, oldest, response);
    Ok(())
}

/// The right that a command needs.
fn right(request: &Request, command: &MvccCommand, is_denied: bool) -> Right {
    let (own, leases) = match command {
        MvccCommand::Txn(txn) => (txns::right(txn), txns::leases(txn)),
        MvccCommand::Grant { .. } => (leases::right(Level::Write), Vec::new()),
        MvccCommand::Renew(leases) => (leases::right(Level::Write), leases.clone()),
        MvccCommand::Revoke { lease, .. } => (leases::right(Level::Write), vec![*lease]),
        _ => return Right::Prefix(Level::Write, String::new()),
    };
    Right::All(vec![own, leases::keys_right(request, Level::Write, &leases, is_denied)])
}

/// Requires that a success is what `shown` makes of the model's response to a new entry with this command, and returns
/// its index. A rejection needs a state in which the model rejects the command.
fn was_committed<T: Debug + PartialEq>(
    request: &Request,
    command: &MvccCommand,
    response: &Response<T>,
    shown: impl Fn(MvccAnswer) -> Option<T>,
) -> Result<Option<u64>, String> {
    let (world, floor) = (&request.world, request.floor);
    let log = &world.ledger.borrow().metadata;
    let answer = |step: &Step| {
        let mut found = step.mvcc_command()?;
        if let MvccCommand::Revoke { unchanged_since, .. } = &mut found {
            *unchanged_since = None;
        }
        match MvccAnswer::decode(step.response.as_ref().filter(|_| found == *command)?).ok()? {
            MvccAnswer::Rejected(why) => Some(Err(why)),
            answer => shown(answer).map(Ok),
        }
    };
    let find = |found| after(log, floor).find(|it| answer(it.1).as_ref() == Some(found));
    let entry = response.as_ref().ok().and_then(find);
    let is_true = entry.is_some()
        || match response {
            Ok(Ok(_)) => false,
            Ok(Err(Rejection::Disabled)) => log.model(floor).revision().is_none(),
            Ok(Err(why)) => states(log, floor).any(|it| rejection(it, command) == Some(*why)),
            Err(error) => !is_verdict(error),
        };
    ensure!(is_true, "nothing since index {floor} explains {response:?} for {command:?}");
    if !matches!(response, Ok(Err(_))) {
        let right = right(request, command, is_denied(response));
        request.check_right(right, request.oldest(), response);
    }
    let writes = &mut *world.writes.borrow_mut();
    if response.as_ref().map_or_else(|it| !it.is_in_doubt(), Result::is_err) {
        mvcc_puts(command).iter().filter_map(|it| it.1).try_for_each(|it| writes.rejected(it))?;
    }
    // This is the newest such entry, so it does not precede the request's own.
    Ok(entry.map(|it| it.0).inspect(|index| writes.date(*index, request.begun)))
}

/// After the faults, all short leases end, old changes are trimmed, and every member serves watchers.
pub(crate) async fn finish(world: &Rc<World>) {
    if revision(world).is_none() {
        return;
    }
    let have_ended = async || {
        let log = &world.ledger.borrow().metadata;
        let mut leases = log.latest().leases();
        leases.retain(|id| lease_term(log, *id, log.end()).is_none_or(|(_, ttl)| ttl <= 3));
        ensure!(leases.is_empty(), "the leases {leases:?} have not expired");
        Ok(())
    };
    eventually(world, ("expiry", 6 * SECOND), have_ended).await;
    eventually(world, ("duties", WITHIN), async || is_retention_met(world)).await;
    for machine in members(world) {
        let request = || Request::by_owner(world, machine.number, Need::Read);
        eventually(world, ("watch", WITHIN), async || watcher::catches_up(&request()).await).await;
    }
}

/// Under a rule that keeps history only briefly, the leader raises the floor to the last revision.
fn is_retention_met(world: &World) -> Result<(), String> {
    if rules(world)["keep_history_ms"].is_null() {
        return Ok(());
    }
    let head = world.ledger.borrow().metadata.latest().head().ok_or("history is off")?;
    ensure!(head.floor == head.revision, "old revisions outlive their retention: {head:?}");
    world.mark("history-expired");
    Ok(())
}
