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

methods! {
    Status "status" 6,
    Readiness "readiness" 3,
    CheckStore "check_store" 1,
    CheckLocalReads "check_local_reads" 1,
    CheckIntegrity "check_integrity" 1,
    Exposition "exposition" 1,
    Members "members" 3,
    Nodes "nodes" 3,
    DrainPlan "drain_plan" 2,
    RebalancePlan "rebalance_plan" 1,
    Endpoints "endpoints" 2,
    ReplicaSummary "replica_summary" 1,
    IsHistoryOff "is_history_off" 1,
    Leader "leader" 1,
}

/// The path of a relayed query starts with this.
pub(super) const RELAYED: &str = "/query/";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Query {
    method: Method,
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
        Ok(Routed::Local(match self.method {
            Method::Members => return service.members(cx, relay).await.map(encode),
            Method::Nodes => return service.nodes(cx, relay).await.map(encode),
            Method::RebalancePlan => return service.rebalance_plan(cx, relay).await.map(encode),
            Method::DrainPlan => {
                return service
                    .drain_plan(cx, relay, self.name.clone(), self.flag)
                    .await
                    .map(encode);
            }
            Method::Status => json(&service.status(cx, self.flag).await?),
            Method::Readiness => json(&service.readiness().await.ok().map(|alarm| alarm.is_some())),
            Method::CheckStore => service.check_store().is_ok().into(),
            Method::CheckLocalReads => service.check_local_reads().is_ok().into(),
            Method::CheckIntegrity => service.check_integrity().is_ok().into(),
            Method::IsHistoryOff => service.is_history_off().into(),
            Method::Leader => json(&service.leader()),
            Method::Exposition => {
                let text = service.exposition().await;
                let samples = text.lines().filter_map(|line| line.rsplit_once(' '));
                samples
                    .filter_map(|(name, value)| Some((name, value.parse::<u64>().ok()?)))
                    .collect()
            }
            Method::Endpoints => {
                let all = service.endpoints(cx, self.flag).await?.into_iter();
                all.map(|it| json!({ "name": it.name, "member": it.member.to_string(), "http": it.url, "is_learner": it.is_learner })).collect()
            }
            Method::ReplicaSummary => {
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
    const METHODS: &[(&str, u64)] = Method::ALL;

    fn draw(_: &Request, slot: &Slot) -> Self {
        Self {
            method: Method::of(slot),
            flag: slot.one_in("flag", 2),
            name: slot
                .pick("name", &["n1", "n2", "n3", "n1", "n2", "n3", "n4", "n5", ""])
                .to_owned(),
            may_relay: !slot.one_in("relayed", 4),
        }
    }

    fn success(&self, response: &Value) -> Option<&'static str> {
        response.is_null().then_some(self.method.name())
    }

    fn need(&self) -> Need {
        match self.method {
            Method::Nodes
            | Method::DrainPlan
            | Method::RebalancePlan
            | Method::Endpoints
            | Method::ReplicaSummary => Need::Read,
            _ => Need::LastKnown,
        }
    }

    fn right(&self, _: &Request) -> Right {
        match self.method {
            Method::Status
            | Method::Members
            | Method::Nodes
            | Method::DrainPlan
            | Method::RebalancePlan => Right::Cluster.or(Right::Member),
            Method::Endpoints | Method::ReplicaSummary => Right::All(Vec::new()),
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
                Ok(()) => return Ok(json!({ "rejected": error.code })),
                verdict => verdict,
            },
        };
        Ok(json(&verdict.err().map(|why| format!("{} reports {why}", machine.name))))
    }

    fn check(&self, _: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        result.as_ref().ok().and_then(Value::as_str).map_or(Ok(()), |why| Err(why.to_owned()))
    }
}
