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
use bytes::Bytes;
use holdfast_consensus::{ClusterId, Micros, codec};
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::owners::digest;
use holdfast_partitions::stamp::{CopyStamp, ResourceKind, Stamp, VolumeId};
use holdfast_service::comparison::Occasion;
use holdfast_service::leader::{Relay, Routed};
use holdfast_service::repair::Choices;
use holdfast_service::{Context, Need, Service};
use hyper::{StatusCode, Uri};
use serde::Serialize;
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
    NextStep "next_step" 2,
    Copies "copies" 1,
    RepairPlan "repair_plan" 1,
    Compare "compare" 2,
    Uncovered "uncovered" 2,
    Endpoints "endpoints" 2,
    ReplicaSummary "replica_summary" 1,
    IsHistoryOff "is_history_off" 1,
    Leader "leader" 1,
}

#[derive(Clone, Debug)]
pub(crate) struct Query {
    method: Method,
    /// The method's boolean argument: `only_local`, `linearizable` or `lost`.
    flag: bool,
    /// The node to drain.
    name: String,
    may_relay: bool,
}

impl Query {
    /// The request with which a follower relays it, if only the leader serves it.
    fn relay_path(&self) -> Option<String> {
        Some(match self.method {
            Method::Members => "/v1/members?passed=true".to_owned(),
            Method::Nodes => "/v1/nodes?passed=true".to_owned(),
            Method::RebalancePlan => "/v1/rebalance?passed=true".to_owned(),
            Method::DrainPlan => {
                format!("/v1/nodes/{}/drain?passed=true&lost={}", self.name, self.flag)
            }
            _ => return None,
        })
    }

    /// The inverse of [`Query::relay_path`].
    pub(super) fn relayed_as(uri: &Uri) -> Option<Self> {
        let path = uri.to_string();
        let name = path.split('/').nth(3).unwrap_or_default();
        let flag = path.ends_with("lost=true");
        [Method::Members, Method::Nodes, Method::RebalancePlan, Method::DrainPlan]
            .into_iter()
            .map(|method| Self { method, flag, name: name.to_owned(), may_relay: false })
            .find(|query| query.relay_path().as_ref() == Some(&path))
    }

    /// Runs the call that serves the query, and collects the states of the node that it can have seen.
    pub(super) async fn observe<T>(&self, call: impl Future<Output = T>) -> (T, Vec<Value>) {
        let mut call = std::pin::pin!(call);
        let mut states = Vec::new();
        // The call sees the node only while it is polled.
        let result = std::future::poll_fn(|cx| {
            let world = world();
            let machine = world.current_machine().expect("a node serves the call");
            states.extend(local::expected(&world, machine, self));
            call.as_mut().poll(cx)
        });
        (result.await, states)
    }

    /// The node that serves the query, which may be the leader, also judges it. The result lists what is untrue.
    pub(super) fn judge(
        &self,
        begun: Micros,
        states: &[Value],
        result: Result<Routed<Value>, Error>,
    ) -> Result<Value, Error> {
        let world = world();
        let machine = world.current_machine().expect("a node serves the call");
        let asked = peers::Asked { world: &world, machine: machine.number, query: self, begun };
        let verdict = match result {
            // The leader has judged it.
            Ok(Routed::Relayed(answer)) if answer.status.is_success() => Ok(()),
            Ok(Routed::Relayed(answer))
                if matches!(answer.status, StatusCode::NOT_FOUND | StatusCode::CONFLICT) =>
            {
                return Ok(json!({ "rejected": answer.json()["code"] }));
            }
            Ok(Routed::Relayed(answer)) => {
                return Err(Error::unavailable(format!("relayed: {:?}", answer.body)));
            }
            Ok(Routed::Local(found)) => local::compare(&found, &Vec::from_iter(states))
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

    async fn ask(&self, service: &Service, cx: &Context) -> Result<Routed<Value>, Error> {
        fn encode(response: Routed<impl Serialize>) -> Routed<Value> {
            match response {
                Routed::Local(local) => Routed::Local(json(&local)),
                Routed::Relayed(answer) => Routed::Relayed(answer),
            }
        }
        let relay = &Relay(self.relay_path().filter(|_| self.may_relay));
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
            Method::NextStep => service.next_step(cx).await?.action().into(),
            Method::Copies => json(&service.copies(cx, None).await?),
            Method::Compare => {
                let question = question()?;
                json(&service.compare(cx, &digest(&question), question).await?.len())
            }
            Method::Uncovered => json(&service.uncovered(cx, Occasion::Drain).await?),
            Method::RepairPlan => json(&service.repair_plan(cx, &Choices::default()).await?),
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

/// Asks for the files of a copy that no node has. The nodes themselves ask about real ones.
fn question() -> Result<Bytes, Error> {
    const NONCE: [u64; 2] = [1, 1];
    const FILES: u32 = 0;
    let stamp = |kind| Stamp {
        cluster: ClusterId(1),
        epoch: 0,
        group: 0,
        kind,
        name: "absent".to_owned(),
        incarnation: 1,
    };
    let copy = CopyStamp {
        volume: VolumeId(1),
        topic: stamp(ResourceKind::Topic),
        partition: 0,
        placed: stamp(ResourceKind::Move),
    };
    let encoded = codec::encode("question", &(NONCE, copy, FILES));
    encoded.map(Bytes::from).map_err(|why| Error::internal(why.to_string()))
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
            | Method::Copies
            | Method::RepairPlan
            | Method::Endpoints
            | Method::ReplicaSummary => Need::Read,
            Method::Compare | Method::Uncovered => Need::LocalRead,
            _ => Need::LastKnown,
        }
    }

    fn right(&self, _: &Request) -> Right {
        match self.method {
            Method::Status
            | Method::Members
            | Method::Nodes
            | Method::DrainPlan
            | Method::Copies
            | Method::RepairPlan
            | Method::RebalancePlan => Right::Cluster.or(Right::Member),
            Method::NextStep => Right::Cluster,
            Method::Compare | Method::Uncovered => Right::Member,
            Method::Endpoints | Method::ReplicaSummary => Right::All(Vec::new()),
            _ => Right::All(Vec::new()).or(Right::Member),
        }
    }

    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        let begun = world().now();
        let (result, states) = self.observe(Box::pin(self.ask(service, &cx))).await;
        self.judge(begun, &states, result)
    }

    fn check(&self, _: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        result.as_ref().ok().and_then(Value::as_str).map_or(Ok(()), |why| Err(why.to_owned()))
    }
}
