//! Brokers in processes of their own, which compete for the lease of a node.

use super::request::{Request, body, json};
use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, members};
use crate::check::ledger::Log;
use crate::check::rights::Caller;
use crate::slots::{Slot, Slots};
use crate::world::{MILLISECOND, World};
use holdfast_consensus::Micros;
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::rc::Rc;

const NODES: &[&str] = &["n1", "n2"];
const KINDS: &[(&str, u64)] =
    &[("register", 4), ("heartbeat", 4), ("release", 1), ("usurp", 1), ("forget", 1)];

/// A lease on which a broker relies.
pub(crate) struct Grant {
    node: &'static str,
    instance: String,
    fence: u64,
    until: Micros,
}

/// What a broker remembers about the lease of one node.
#[derive(Default)]
struct Memory {
    fence: Option<u64>,
    /// The highest fence of a release whose outcome is unknown.
    released: u64,
}

fn written(log: &Log, key: &str, node: &str, index: u64) -> Option<u64> {
    log.value(format!("_holdfast/brokers/{key}/{node}").as_bytes(), index).map(|(at, _)| at)
}

/// While a broker may serve, its registration and its lease stay. No other broker can then get one.
pub(crate) fn are_honoured(world: &World, log: &Log) -> Result<(), String> {
    for Grant { node, instance, fence, until } in &*world.leases.borrow() {
        let is_kept = ["lease", "record"]
            .iter()
            .all(|key| written(log, key, node, log.end()) == Some(*fence))
            && log.record(&format!("brokers/record/{node}"), log.end())["instance"] == *instance;
        ensure!(
            is_kept || *until <= world.now(),
            "{instance} may serve for {node} with the fence {fence}, but does not hold that lease"
        );
    }
    Ok(())
}

/// True if the registration of this node's broker is that of a member.
fn is_of_member(log: &Log, node: &str, index: u64) -> bool {
    let member = &log.record(&format!("brokers/record/{node}"), index)["member"];
    log.configurations(index..=index).any(|members| {
        let named = members.names.iter().filter(|(_, name)| *name == node);
        named
            .max_by_key(|(id, _)| members.voters.contains(id))
            .is_some_and(|(id, _)| *member == id.0)
    })
}

/// The rows of a listing of the brokers.
pub(super) fn listing(log: &Log, index: u64) -> Vec<Value> {
    let row = |node: &&str| {
        let mut row = json!({ "node": node, "fence": written(log, "record", node, index) });
        if written(log, "lease", node, index).is_none() {
            row["state"] = json!("dead");
        }
        row
    };
    NODES.iter().filter(|node| is_of_member(log, node, index)).map(row).collect()
}

pub(super) async fn run(world: &Rc<World>, client: usize) {
    if !world.setup.has_leases {
        return;
    }
    let mut slots =
        Slots::new(world, (Stream::Op, Actor::Client(client)), 200 * MILLISECOND, KINDS);
    let mut memories = BTreeMap::new();
    while let Some(slot) = slots.next().await {
        let request =
            Request { caller: Caller::Owner, ..Request::draw(world, &slot, Need::Recent) };
        world
            .check("broker-leases", act(request, &slot, format!("c{client}"), &mut memories).await);
    }
    // A node whose broker is dead gets no partitions until an operator removes the registration.
    let forget_all = async || {
        let machine = members(world).find(|it| it.leads()).ok_or("no node leads")?;
        for node in NODES {
            let forgotten =
                forget(&Request::by_owner(world, machine.number, Need::Current), node).await;
            ensure!(forgotten, "the broker of {node} cannot be removed");
        }
        Ok(())
    };
    eventually(world, ("broker-leases", WITHIN), forget_all).await;
}

async fn forget(request: &Request, node: &'static str) -> bool {
    let forget = async move |service: &Service, cx: Context| {
        service.forget_broker(&cx, node.to_owned()).await
    };
    request.send(forget).await.err().is_none_or(|error| error.code == "broker_not_found")
}

async fn act(
    request: Request,
    slot: &Slot,
    instance: String,
    memories: &mut BTreeMap<&'static str, Memory>,
) -> Result<(), String> {
    let (world, node) = (&request.world, slot.pick("node", NODES));
    let current = written(&world.ledger.borrow().metadata, "record", node, request.floor);
    let memory = memories.entry(node).or_default();
    // A usurper sends the current fence, which may be that of its rival.
    let (kind, fence) = match slot.kind {
        "usurp" => (slot.pick("usurps by", &["heartbeat", "release"]), current),
        kind => (kind, memory.fence),
    };
    match kind {
        "forget" => {
            forget(&Request { need: Need::Current, ..request }, node).await;
            return Ok(());
        }
        "release" => {
            world.leases.borrow_mut().retain(|it| (it.node, &it.instance) != (node, &instance))
        }
        _ => {}
    }
    let (name, fenced) =
        (node.to_owned(), json!({ "instance": instance, "fence": fence.unwrap_or(1) }));
    let registration = json!({ "instance": instance, "address": "here", "lease_ms": 2_000 });
    let operation = async move |service: &Service, cx: Context| match kind {
        "register" => Ok(json(&service.register_broker(&cx, name, body(registration)).await?.1)),
        "heartbeat" => Ok(json(&service.broker_heartbeat(&cx, name, body(fenced)).await?)),
        _ => Ok(json(&service.release_broker(&cx, name, body(fenced)).await?)),
    };
    let result = request.send(operation).await;
    let log = &world.ledger.borrow().metadata;
    match result {
        Ok(lease) if kind != "release" => {
            world.mark("lease-granted");
            let number = |field| lease[field].as_u64().ok_or(format!("{lease} has no {field}"));
            let (fence, until) =
                (number("fence")?, request.begun + number("serve_for_ms")? * MILLISECOND);
            memory.fence = Some(fence);
            ensure!(
                kind == "register"
                    || (request.floor..=log.end()).any(|at| is_of_member(log, node, at)),
                "the lease of a former member {node} was renewed"
            );
            // A release whose outcome is unknown may still end this lease.
            if fence > memory.released {
                world.leases.borrow_mut().push(Grant { node, instance, fence, until });
            }
        }
        Err(error) if kind == "release" && error.is_in_doubt() => {
            memory.released = memory.released.max(fence.unwrap_or(0));
        }
        Err(error) if error.code == "lease_lost" => world.mark("lease-lost"),
        _ => {}
    }
    are_honoured(world, log)
}
