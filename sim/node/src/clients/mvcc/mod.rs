//! Clients of revision history, which use the operations that etcd's API is built on.

mod leases;
mod txns;
mod watcher;

pub(crate) use txns::put_large;

use super::request::Request;
use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, members};
use crate::check::rights::Right;
use crate::slots::{Slot, Slots};
use crate::world::{MILLISECOND, SECOND, World};
use futures_util::{StreamExt, stream};
use holdfast_node::error::Error;
use holdfast_service::mvcc::{Failure, Rejection};
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;

const KINDS: &[(&str, u64)] = &[
    ("swap", 5),
    ("delete-range", 1),
    ("range", 5),
    ("compact", 1),
    ("lease", 2),
    ("campaign", 2),
    ("enable", 1),
];

/// Uses the client numbers `client` and `client + 1`.
pub(super) async fn run(world: &Rc<World>, client: usize) {
    if !world.setup.has_history {
        return;
    }
    let slots = Slots::new(world, (Stream::Op, Actor::Client(client)), 70 * MILLISECOND, KINDS);
    let slots = stream::unfold(slots, async |mut slots| Some((slots.next().await?, slots)));
    let operations = slots.for_each_concurrent(None, |slot| act(world, slot));
    tokio::join!(operations, watcher::run(world, client + 1));
}

/// The committed revision, or `None` while history is off.
fn revision(world: &World) -> Option<u64> {
    world.ledger.borrow().metadata.latest().revision()
}

async fn act(world: &Rc<World>, slot: Slot) {
    if slot.kind == "enable" || revision(world).is_none() && slot.one_in("enables", 2) {
        return enable(Request::draw(world, &slot, Need::Current)).await;
    }
    let request = Request::draw(world, &slot, Need::Recent);
    let (property, verdict) = match slot.kind {
        "swap" => ("honest-results", txns::swap(&request, &slot).await),
        "delete-range" => ("honest-results", txns::delete_range(&request, &slot).await),
        "compact" => ("honest-results", txns::compact(&request, &slot).await),
        "range" => ("reads", txns::range(request, &slot).await),
        _ => ("expiry", leases::session(world, slot).await),
    };
    world.check(property, verdict);
}

async fn enable(request: Request) {
    let enable = async |service: &Service, cx: Context| service.enable_history(&cx).await;
    let result = send(&request, enable).await;
    request.check_right(Right::Operate, request.oldest(), &result);
    match (result, revision(&request.world)) {
        (Ok(Ok(reported)), Some(committed)) if reported <= committed => {
            request.world.mark("history-enabled")
        }
        (Ok(other), _) => request.world.fail("honest-results", format!("enabling gave {other:?}")),
        (Err(_), _) => {}
    }
}

/// Sends a request once. The inner result is the store's.
async fn send<T: 'static>(
    request: &Request,
    operation: impl AsyncFnOnce(&Service, Context) -> Result<T, Failure> + 'static,
) -> Result<Result<T, Rejection>, Error> {
    let split = async |service: &Service, cx: Context| match operation(service, cx).await {
        Ok(value) => Ok(Ok(value)),
        Err(Failure::Rejected(why)) => Ok(Err(why)),
        Err(other) => Err(other.into()),
    };
    request.send(split).await
}

/// After the faults, all leases end, old changes are trimmed, and every member serves watchers.
pub(crate) async fn finish(world: &Rc<World>) {
    if revision(world).is_none() {
        return;
    }
    let have_ended = async || {
        let leases = world.ledger.borrow().metadata.latest().leases();
        ensure!(leases.is_empty(), "the leases {leases:?} have not expired");
        Ok(())
    };
    eventually(world, ("expiry", 6 * SECOND), have_ended).await;
    eventually(world, ("duties", WITHIN), async || txns::is_retention_met(world)).await;
    for machine in members(world) {
        eventually(world, ("watch", WITHIN), async || watcher::catches_up(world, machine).await)
            .await;
    }
}
