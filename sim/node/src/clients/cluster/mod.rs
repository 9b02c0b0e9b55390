//! Generates the calls that report on a node or on the cluster.

mod contact;
mod local;
mod peers;

pub(crate) use contact::CONTACT;

use super::calls::Call;
use super::request::{Request, json};
use crate::check::rights::Right;
use crate::slots::Slot;
use crate::world::world;
use holdfast_node::error::{Error, Kind};
use holdfast_service::leader::{Relay, Routed};
use holdfast_service::{Context, Need, Service};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The path of a relayed query starts with this.
pub(super) const RELAYED: &str = "/query/";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Query {
    method: String,
    /// The method's boolean argument: `only_local`, `linearizable` or `lost`.
    flag: bool,
    /// The node to drain.
    name: String,
    may_relay: bool,
}

impl Query {
    async fn ask(&self, service: &Service, cx: &Context) -> Result<Routed<Value>, Error> {
        fn encode(response: Routed<impl Serialize>) -> Routed<Value> {
            match response {
                Routed::Local(local) => Routed::Local(json(&local)),
                Routed::Relayed(answer) => Routed::Relayed(answer),
            }
        }
        let relay = &Relay(
            self.may_relay
                .then(|| format!("{RELAYED}{}", json(&Self { may_relay: false, ..self.clone() }))),
        );
        Ok(Routed::Local(match self.method.as_str() {
            "members" => return service.members(cx, relay).await.map(encode),
            "nodes" => return service.nodes(cx, relay).await.map(encode),
            "rebalance_plan" => return service.rebalance_plan(cx, relay).await.map(encode),
            "drain_plan" => {
                return service
                    .drain_plan(cx, relay, self.name.clone(), self.flag)
                    .await
                    .map(encode);
            }
            "status" => json(&service.status(cx, self.flag).await?),
            "readiness" => json(&service.readiness().await.ok().map(|alarm| alarm.is_some())),
            "check_store" => service.check_store().is_ok().into(),
            "check_local_reads" => service.check_local_reads().is_ok().into(),
            "check_integrity" => service.check_integrity().is_ok().into(),
            "is_history_off" => service.is_history_off().into(),
            "leader" => json(&service.leader()),
            "exposition" => {
                let text = service.exposition().await;
                let samples = text.lines().filter_map(|line| line.rsplit_once(' '));
                samples
                    .filter_map(|(name, value)| Some((name, value.parse::<u64>().ok()?)))
                    .collect()
            }
            "endpoints" => {
                let all = service.endpoints(cx, self.flag).await?.into_iter();
                all.map(|it| json!({ "name": it.name, "member": it.member.to_string(), "http": it.url, "is_learner": it.is_learner })).collect()
            }
            _ => {
                let it = service.replica_summary(cx)?;
                let fits = it.store_bytes_in_use <= it.store_bytes;
                json!([
                    it.commit,
                    it.applied,
                    it.is_learner,
                    it.problem.is_none(),
                    it.store_bytes,
                    fits
                ])
            }
        }))
    }
}

impl Call for Query {
    const METHODS: &[(&str, u64)] = &[
        ("status", 6),
        ("readiness", 3),
        ("check_store", 1),
        ("check_local_reads", 1),
        ("check_integrity", 1),
        ("exposition", 1),
        ("members", 3),
        ("nodes", 3),
        ("drain_plan", 2),
        ("rebalance_plan", 1),
        ("endpoints", 2),
        ("replica_summary", 1),
        ("is_history_off", 1),
        ("leader", 1),
    ];

    fn draw(_: &Request, slot: &Slot) -> Self {
        Self {
            method: slot.kind.to_owned(),
            flag: slot.one_in("flag", 2),
            name: slot
                .pick("name", &["n1", "n2", "n3", "n1", "n2", "n3", "n4", "n5", ""])
                .to_owned(),
            may_relay: !slot.one_in("relayed", 4),
        }
    }

    fn need(&self) -> Need {
        match self.method.as_str() {
            "nodes" | "drain_plan" | "rebalance_plan" | "endpoints" | "replica_summary" => {
                Need::Read
            }
            _ => Need::LastKnown,
        }
    }

    fn right(&self, _: &Request) -> Right {
        match self.method.as_str() {
            "status" | "members" | "nodes" | "drain_plan" | "rebalance_plan" => {
                Right::Cluster.or(Right::Member)
            }
            "endpoints" | "replica_summary" => Right::All(Vec::new()),
            _ => Right::All(Vec::new()).or(Right::Member),
        }
    }

    /// The node that serves the query, which may be the leader, also judges it. The result lists what is untrue.
    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        let world = world();
        let machine = world.current_machine().expect("a node serves the call");
        let (begun, mut states, mut call) =
            (world.now(), Vec::new(), Box::pin(self.ask(service, &cx)));
        // The call sees the node only while it is polled.
        let result = std::future::poll_fn(|cx| {
            states.extend(local::expected(&world, machine, &self));
            call.as_mut().poll(cx)
        });
        let result = result.await;
        let asked = peers::Asked { world: &world, machine: machine.number, query: &self, begun };
        let verdict = match result {
            Ok(Routed::Relayed(answer)) if answer.status.is_success() => return Ok(answer.json()),
            Ok(Routed::Relayed(answer)) => {
                return Err(Error::unavailable(format!("relayed: {:?}", answer.body)));
            }
            Ok(Routed::Local(found)) => local::compare(&found, &Vec::from_iter(&states))
                .and_then(|()| asked.check(&found))
                .map_err(|why| format!("{why} in {:.3000}", found.to_string())),
            Err(error) => match asked.check_rejection(&error) {
                Ok(()) if !matches!(error.kind, Kind::NotFound | Kind::Conflict) => {
                    return Err(error);
                }
                verdict => verdict,
            },
        };
        Ok(json(&verdict.err().map(|why| format!("{} reports {why}", machine.name))))
    }

    fn check(&self, _: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        result.as_ref().ok().and_then(Value::as_str).map_or(Ok(()), |why| Err(why.to_owned()))
    }
}
