//! Generates and specifies the calls of brokers in processes of their own, which compete for the lease of a node.

use super::calls::{Call, Family, execute};
use super::conditions::{
    At, Conditions, draw_near, draw_text, is_text, judge, patched, select, text, timed,
};
use super::request::{Request, body, json, number};
use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, members};
use crate::check::ledger::Log;
use crate::check::rights::{Level, Right};
use crate::focus::Feature;
use crate::slots::Slot;
use crate::world::{MILLISECOND, World, world};
use holdfast_consensus::{MemberId, Micros};
use holdfast_node::error::Error;
use holdfast_service::{Consistency, Context, Need, Service};
use serde_json::{Value, json};
use std::rc::Rc;

methods! {
    MayActAsBroker "may_act_as_broker" 1,
    Brokers "brokers" 3,
    RegisterBroker "register_broker" 6,
    BrokerHeartbeat "broker_heartbeat" 9,
    ReleaseBroker "release_broker" 2,
    ForgetBroker "forget_broker" 2,
}

pub(super) const FAMILY: Family = Family::of::<Lease>(60 * MILLISECOND);
const NODES: &[&str] = &["n1", "n2", "n4"];
const RECORD: &str = "brokers/record/";
const LEASE: &str = "brokers/lease/";
const RENEWABLE: &str = "brokers/renewable/";
const HOLD: &str = "brokers/hold/";

/// A lease on which a broker relies: its node, its instance, its fence and its end.
pub(crate) struct Grant(&'static str, String, u64, Micros);

/// While a broker may serve, its registration and its lease stay. No other broker can then get one.
pub(crate) fn are_honoured(world: &World, log: &Log) -> Result<(), String> {
    let revocations = &world.intents.borrow().revocations;
    for Grant(node, instance, fence, until) in &*world.leases.borrow() {
        let written = |key| log.value(format!("_holdfast/{key}{node}").as_bytes(), log.end());
        ensure!(
            *until <= world.now()
                || written(LEASE).is_some() && written(RECORD).is_some_and(|it| it.0 == *fence)
                || revocations.contains(&format!("leases/{fence}/{instance}")),
            "{instance} may serve for {node} with the fence {fence}, but does not hold that lease"
        );
    }
    Ok(())
}

/// The longest time for which a broker's lease can still hold back a repair.
pub(crate) fn longest(log: &Log) -> Micros {
    let is_leased =
        |node: &str| log.value(format!("_holdfast/{LEASE}{node}").as_bytes(), log.end()).is_some();
    let records = log.records_in(RECORD, log.end());
    let leased = records.into_iter().filter(|(node, _)| is_leased(node));
    leased.map(|(_, record)| number(record, "lease_ms") * MILLISECOND).max().unwrap_or(0)
}

/// Removes all registrations, because a node whose broker is dead gets no partitions.
pub(crate) async fn finish(world: &Rc<World>) {
    let forget_all = async || {
        let machine = members(world).find(|it| it.leads()).ok_or("no node leads")?;
        for (node, method) in
            NODES.iter().flat_map(|it| [(it, Method::ReleaseBroker), (it, Method::ForgetBroker)])
        {
            let request = Request::by_owner(world, machine.number, Need::Current);
            if let Err(error) =
                execute(request.clone(), Lease::of_holder(&request, method, node)).await
            {
                let is_gone = matches!(error.code, "lease_lost" | "broker_not_found");
                ensure!(is_gone, "the broker of {node} cannot be removed: {}", error.message);
            }
        }
        Ok(())
    };
    if world.setup.uses(Feature::Brokers) {
        eventually(world, ("broker-leases", WITHIN), forget_all).await;
    }
}

/// The members with this name. The last one counts, which is the voter during a replacement.
fn named(at: At<'_>, node: &str) -> Vec<MemberId> {
    let Some(members) = at.log.configurations(at.index..=at.index).next() else { return vec![] };
    let mut ids = Vec::from_iter(members.names.iter().filter(|it| it.1 == node).map(|it| *it.0));
    ids.sort_by_key(|id| members.voters.contains(id));
    ids
}

fn is_of_member(at: At<'_>, node: &str, record: &Value) -> bool {
    named(at, node).last().is_some_and(|id| record["member"] == id.0)
}

fn drains(at: At<'_>, node: &str) -> bool {
    let (drain, ids) = (&at.record("", "partitions")["draining"][node], named(at, node));
    !drain.is_null() && (ids.is_empty() || ids.iter().any(|id| drain["member"] == id.to_string()))
}

fn listing(at: At<'_>) -> Value {
    let row = |(node, record)| {
        let alive = if drains(at, node) { "draining" } else { "alive" };
        let state = at.version(LEASE, node).map_or("dead", |_| alive);
        let row = json!({ "node": node, "state": state, "fence": at.version(RECORD, node) });
        is_of_member(at, node, record)
            .then(|| patched(&row, &select(record, "address build lease_ms")))
    };
    let rows = at.log.records_in(RECORD, at.index).into_iter().filter_map(row);
    json!({ "brokers": Value::from_iter(rows), "applied": at.index })
}

#[derive(Clone, Debug)]
struct Lease {
    method: Method,
    node: &'static str,
    fence: u64,
    level: Consistency,
    registration: Value,
}

impl Call for Lease {
    const METHODS: &[(&str, u64)] = Method::ALL;

    fn draw(request: &Request, slot: &Slot) -> Self {
        let node = NODES[slot.pick("node", &[0, 0, 0, 1, 1, 1, 2])];
        // Most calls prefer a broker whose lease or member has changed in an entry that the node has not applied.
        let log = &request.world.ledger.borrow().metadata;
        // The second broker lets its short leases expire.
        let now = At::start(request, log);
        let is_silent =
            now.version(LEASE, node).is_some() && now.record(RECORD, node)["lease_ms"] == 2_000;
        let node = if node == NODES[1] && is_silent { NODES[0] } else { node };
        let state = |index, node: &str| {
            let at = At::start(request, log).at(index);
            at.version(RECORD, node).map(|_| (at.version(LEASE, node), named(at, node)))
        };
        let changed =
            NODES.iter().find(|it| state(request.applied, it) != state(request.floor, it));
        let node = changed.filter(|_| !slot.one_in("any broker", 4)).map_or(node, |it| *it);
        let node = if request.world.setup.uses(Feature::Brokers) { node } else { "none" };
        let holder = Self::of_holder(request, Method::of(slot), node);
        let odd = [None, Some(1_999), Some(2_509), Some(3_600_000), Some(3_600_001)];
        let rival = json!({
            "instance": draw_text(slot, "instance", &["one", "two"], 256),
            "address": draw_text(slot, "address", &["here", "here", "there"], 256),
            "build": draw_text(slot, "build", &["1.0"], 256),
            "lease_ms": if slot.one_in("odd lease", 2) { slot.pick("lease", &odd) } else { Some(2_000) },
        });
        let is_rival = holder.fence == 0 || slot.one_in("rival", 2);
        let registration = if is_rival { rival } else { holder.registration };
        Self { fence: draw_near(slot, "fence", holder.fence), registration, ..holder }
    }

    fn success(&self, _: &Value) -> Option<&'static str> {
        Some(self.method.name())
    }

    fn need(&self) -> Need {
        match self.method {
            Method::Brokers => Need::Read,
            Method::ForgetBroker => Need::Current,
            _ => Need::Recent,
        }
    }

    fn right(&self, _: &Request) -> Right {
        match self.method {
            Method::Brokers => Right::Cluster,
            Method::ForgetBroker => Right::Operate,
            _ => Right::topic(Level::Write, ""),
        }
    }

    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        let (cx, node, fence, instance) = (&cx, self.node.to_owned(), self.fence, self.instance());
        let fenced = body(json!({ "instance": instance, "fence": fence }));
        Ok(match self.method {
            Method::MayActAsBroker => json(&service.may_act_as_broker(cx)?),
            Method::Brokers => timed(service.brokers(cx, self.level)).await?,
            Method::RegisterBroker => {
                json(&service.register_broker(cx, node, body(self.registration)).await?)
            }
            Method::BrokerHeartbeat => {
                json!([false, service.broker_heartbeat(cx, node, fenced).await?])
            }
            Method::ReleaseBroker => {
                let lease = format!("leases/{fence}/{instance}");
                world().intents.borrow_mut().revocations.insert(lease);
                json(&service.release_broker(cx, node, fenced).await?)
            }
            Method::ForgetBroker => json(&service.forget_broker(cx, node).await?),
        })
    }

    fn check(&self, request: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        judge(request, request.floor, result, &|at| self.reasons(at), &|at, it| {
            self.facts(at, it)
        })?;
        let world = &request.world;
        match result.as_ref().map(|response| response.get(1)) {
            Ok(Some(lease)) => {
                let log = &world.ledger.borrow().metadata;
                let written = At::start(request, log).at(log.end()).version(LEASE, self.node);
                let is_resumed = self.method == Method::BrokerHeartbeat
                    && written > Some(request.floor)
                    && written > Some(self.fence);
                world.mark(if is_resumed { "lease-resumed" } else { "lease-granted" });
                let until = request.begun + number(lease, "serve_for_ms") * MILLISECOND;
                let grant = Grant(self.node, self.instance().into(), number(lease, "fence"), until);
                world.leases.borrow_mut().push(grant);
            }
            Err(error) if error.code == "lease_lost" && self.fence > 1 => world.mark("lease-lost"),
            _ => {}
        }
        are_honoured(world, &world.ledger.borrow().metadata)
    }
}

impl Lease {
    /// The call that the registered broker would make.
    fn of_holder(request: &Request, method: Method, node: &'static str) -> Self {
        let log = &request.world.ledger.borrow().metadata;
        let (at, level) = (At::start(request, log), request.sent_level());
        let registration = select(at.record(RECORD, node), "instance address build lease_ms");
        Self { method, node, fence: at.version(RECORD, node).unwrap_or(0), level, registration }
    }

    fn instance(&self) -> &str {
        text(&self.registration["instance"])
    }

    /// True if the caller holds the lease. For a heartbeat or a release it may have expired.
    fn holds(&self, at: At<'_>) -> bool {
        let (record, fence) = (at.record(RECORD, self.node), at.version(RECORD, self.node));
        let exists = |key| at.version(key, self.node).is_some();
        let defaults = json!({ "member": record["member"], "lease_ms": 30_000 });
        match self.method {
            Method::RegisterBroker => {
                exists(LEASE) && *record == patched(&defaults, &self.registration)
            }
            _ => {
                fence == Some(self.fence)
                    && record["instance"] == self.instance()
                    && (exists(LEASE) || exists(RENEWABLE))
            }
        }
    }

    fn reasons(&self, at: At<'_>) -> Conditions {
        let (node, new, record) = (self.node, &self.registration, at.record(RECORD, self.node));
        let is_valid = ["instance", "address", "build"]
            .iter()
            .all(|it| is_text(text(&new[it]), 256) && (new[it] != "" || *it == "build"))
            && new["lease_ms"].as_u64().is_none_or(|it| (2_000..=3_600_000).contains(&it));
        let (is_leased, holds) = (at.version(LEASE, node).is_some(), self.holds(at));
        let has_ended = !holds && at.index > at.request.floor && self.holds(at.at(at.index - 1));
        let was_foreign = |since| {
            at.error.is_some()
                && (since..=at.index).any(|it| !is_of_member(at.at(it), node, record))
        };
        conditions! { self.method;
            RegisterBroker => "invalid_argument" if !is_valid,
            RegisterBroker => "not_found" if named(at, node).is_empty(),
            RegisterBroker => "lease_held" if is_leased && (!holds || was_foreign(at.request.floor)),
            RegisterBroker => "lease_held" if at.version(HOLD, node).is_some(),
            RegisterBroker => "lease_lost" if has_ended,
            BrokerHeartbeat | ReleaseBroker => "lease_lost" if !holds,
            BrokerHeartbeat => "lease_lost" if was_foreign(at.request.applied.max(self.fence)),
            BrokerHeartbeat => "lease_lost" if !is_of_member(at, node, record),
            ForgetBroker => "lease_held" if is_leased,
            ForgetBroker => "broker_not_found" if record.is_null(),
        }
    }

    fn facts(&self, at: At<'_>, response: &Value) -> Conditions {
        let (node, before, lease) = (self.node, at.at(at.index.saturating_sub(1)), &response[1]);
        let (record, fence) = (at.record(RECORD, node), at.version(RECORD, node));
        let (ms, model) = (number(record, "lease_ms"), at.log.model(at.index));
        let terms =
            json!({ "fence": fence, "serve_for_ms": ms / 5 * 4, "heartbeat_every_ms": ms / 6 });
        let was_free = before.version(LEASE, node).is_none();
        let is_new = at.writes(RECORD, node);
        // A heartbeat checks the member after its entry.
        let checked =
            if self.method == Method::RegisterBroker { at.request.floor } else { at.index };
        let is_granted = self.holds(at)
            && at.index > at.request.floor
            && model.expires(format!("_holdfast/{LEASE}{node}").as_bytes())
                == Some(model.time() + ms * MILLISECOND)
            && *response == json!([is_new, patched(lease, &terms)])
            && (was_free || !is_new)
            && (checked..=at.log.end()).any(|it| is_of_member(at.at(it), node, record));
        let ends = [LEASE, RENEWABLE].iter().all(|key| at.version(key, node).is_none())
            && *response == json!({ "node": node, "index": at.index });
        conditions! { self.method;
            Brokers => "listing" if *response == listing(at) && at.allows(Right::Cluster),
            RegisterBroker | BrokerHeartbeat => "granted" if is_granted,
            RegisterBroker | BrokerHeartbeat => "draining" if lease["draining"] == drains(at, node),
            ReleaseBroker => "released" if ends && self.holds(before) && !record.is_null(),
            ForgetBroker => "forgotten" if ends && was_free && record.is_null(),
        }
    }
}
