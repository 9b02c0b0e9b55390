//! The operator. It repeats each command until the cluster reports that it is done, and then relies on that.

mod membership;
mod partitions;

pub(crate) use membership::{change, start_empty};

use super::request::Request;
use crate::slots::{Slot, Slots, pick};
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_node::error::Error;
use holdfast_service::keys::{Condition, Put};
use holdfast_service::leader::{Progress, Relay, Routed};
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use serde_json::json;
use std::rc::Rc;

const KINDS: &[(&str, u64)] = &[
    ("join", 3),
    ("leave", 3),
    ("replace", 3),
    ("transfer", 2),
    ("drain", 2),
    ("rebalance", 1),
    ("move", 3),
    ("rules", 2),
];

/// Once the faults have ended, a command must be done within this time.
const DONE_WITHIN: Micros = 40 * SECOND;

pub(crate) async fn run(world: Rc<World>, client: usize) {
    let mut slots =
        Slots::new(&world, (Stream::Op, Actor::Client(client)), 700 * MILLISECOND, KINDS);
    while let Some(slot) = slots.next().await {
        let voters = voters(&world);
        // The ledger knows the members once the cluster has bootstrapped.
        if voters.is_empty() {
            continue;
        }
        let voter = pick(&voters, slot.target);
        tracing::info!("OPERATOR {} {}", slot.kind, world.machines[voter].name);
        match slot.kind {
            "join" => membership::join(&world, &slot).await,
            "leave" if voters.len() > 1 => membership::leave(&world, voter).await,
            "replace" if voters.len() > 2 => membership::replace(&world, voter, &slot).await,
            "transfer" => transfer(&world, voter).await,
            "drain" if voters.len() > 1 => {
                // An owner that is silent for longer than `LOST_AFTER` still keeps its records.
                if slot.variant.is_multiple_of(3) {
                    world.machines[voter].down_until.set(world.now() + 8 * SECOND);
                    world.kill(&world.machines[voter]);
                }
                partitions::drain(&world, voter, false).await;
                partitions::resume(&world, voter).await;
            }
            "rebalance" => partitions::rebalance(&world).await,
            "move" => partitions::move_one(&world, voter, &slot).await,
            "rules" => set_rules(&world, voter, &slot).await,
            _ => {}
        }
    }
}

/// The machines of the committed voters.
pub(crate) fn voters(world: &World) -> Vec<usize> {
    let members = world.ledger.borrow().metadata.members();
    let votes = |name: &String| members.voters.iter().any(|voter| members.name_of(*voter) == *name);
    world.machines.iter().filter(|it| votes(&it.name)).map(|it| it.number).collect()
}

/// A request to a node that believes that it leads, which may be a deposed leader.
fn to_leader(world: &Rc<World>, need: Need, attempt: usize) -> Option<Request> {
    let leaders: Vec<_> =
        world.machines.iter().filter(|it| it.leads()).map(|it| it.number).collect();
    (!leaders.is_empty()).then(|| Request {
        timeout_ms: 1_000,
        ..Request::by_owner(world, pick(&leaders, attempt), need)
    })
}

/// Turns the response to a command into an error unless the command is done.
fn done<T, W: serde::Serialize>(response: Routed<Progress<T, W>>) -> Result<(), Error> {
    match response {
        Routed::Local(Progress::Done(_)) => Ok(()),
        Routed::Local(Progress::Pending(why)) => {
            Err(Error::unavailable(super::request::json(&why).to_string()))
        }
        Routed::Relayed(_) => Err(Error::internal("a request without a relay was relayed")),
    }
}

/// Repeats a command until it succeeds, and returns the request that did.
async fn repeat(
    world: &Rc<World>,
    (what, need): (&str, Need),
    command: impl AsyncFnOnce(&Service, Context) -> Result<(), Error> + Clone + 'static,
) -> Request {
    let (deadline, mut why) =
        (world.now().max(world.setup.duration) + DONE_WITHIN, "no node leads".to_owned());
    let mut attempt = 0;
    loop {
        if let Some(request) = to_leader(world, need, attempt) {
            match request.send(command.clone()).await {
                Ok(()) => return request,
                Err(error) => why = error.message,
            }
        }
        if world.now() > deadline {
            world.fail("progress", format!("`{what}` is never done: {why}"));
        }
        attempt += 1;
        sleep(100 * MILLISECOND).await;
    }
}

async fn transfer(world: &Rc<World>, to: usize) {
    let (Some(request), name) =
        (to_leader(world, Need::Recent, 0), world.machines[to].name.clone())
    else {
        return;
    };
    let command = async move |service: &Service, cx: Context| {
        done(service.change_member(&cx, &Relay(None), &name, None).await?)
    };
    if request.send(command).await.is_ok() {
        world.mark("leadership-transferred");
    }
}

async fn set_rules(world: &Rc<World>, preferred: usize, slot: &Slot) {
    let rules = json!({
        "lease_reads_ms": pick(&[None, Some(100), Some(1_000)], slot.variant),
        "prefer_leaders": Vec::from_iter(slot.variant.is_multiple_of(2).then(|| &world.machines[preferred].name)),
        "keep_tombstones_ms": pick(&[1, 1, 1, 1, 604_800_000], slot.variant),
        "join": pick(&["ask", "learner", "voter"], slot.caller),
        "replace_after_s": 60,
        "check_owners": slot.machine.is_multiple_of(2),
        "rebalance_on_join": slot.machine.is_multiple_of(3),
        "ready_after_sweep": slot.machine.is_multiple_of(5),
    });
    let command = async move |service: &Service, cx: Context| {
        let put = Put {
            key: "_holdfast/members".to_owned(),
            value: rules.to_string().into(),
            condition: Condition::None,
            ttl_ms: None,
        };
        service.put(&cx, put).await.map(drop)
    };
    repeat(world, ("rules", Need::Recent), command).await;
}

/// The committed cluster rules.
pub(crate) fn rules(world: &World) -> serde_json::Value {
    let log = &world.ledger.borrow().metadata;
    log.value(b"_holdfast/members", log.end())
        .and_then(|(_, rules)| serde_json::from_slice(rules).ok())
        .unwrap_or_default()
}
