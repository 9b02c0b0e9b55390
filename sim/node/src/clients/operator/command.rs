//! The operator's commands. Any node takes them, and relays them to the leader.

use crate::clients::request::{Request, json};
use crate::slots::pick;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_host::MembershipRequest;
use holdfast_node::error::{Error, Kind};
use holdfast_service::keys::{Condition, Put};
use holdfast_service::leader::{Progress, Relay, Routed};
use holdfast_service::{Context, Need, Service};
use serde_json::Value;
use std::rc::Rc;

/// Once the faults have ended, a command must be done within this time.
const DONE_WITHIN: Micros = 40 * SECOND;

#[derive(Clone, Debug)]
pub(crate) enum Command {
    /// Changes the member with this name.
    Change(String, MembershipRequest),
    Lead(String),
    /// With `lost`, the partitions of the node's silent volumes move without their records.
    Drain {
        node: String,
        lost: bool,
    },
    Resume(String),
    Rebalance,
    Move {
        partition: (String, u32),
        to: String,
        lost: bool,
    },
    /// Aborts this move of a partition, or any.
    Abort((String, u32), Option<u64>),
    Rules(Value),
}

/// Fails unless the command is done.
fn done<T, W: serde::Serialize>(response: Routed<Progress<T, W>>) -> Result<(), Error> {
    match response {
        Routed::Local(Progress::Done(_)) => Ok(()),
        Routed::Local(Progress::Pending(why)) => Err(Error::unavailable(json(&why).to_string())),
        Routed::Relayed(answer) => {
            crate::world::world().mark("relayed");
            let why = || Error::unavailable(String::from_utf8_lossy(&answer.body));
            answer.status.is_success().then_some(()).ok_or_else(why)
        }
    }
}

impl Command {
    pub(crate) const fn need(&self) -> Need {
        match self {
            Self::Change(..) | Self::Lead(_) | Self::Abort(..) | Self::Rules(_) => Need::Recent,
            _ => Need::Current,
        }
    }

    pub(crate) async fn execute(
        self,
        service: &Service,
        cx: &Context,
        relay: &Relay,
    ) -> Result<(), Error> {
        match self {
            Self::Change(name, request) => {
                done(service.change_member(cx, relay, &name, Some(request)).await?)
            }
            Self::Lead(name) => done(service.change_member(cx, relay, &name, None).await?),
            Self::Drain { node, lost } => match service.drain(cx, relay, &node, lost).await {
                // No volume with partitions is silent.
                Err(error) if lost && error.kind == Kind::Conflict => {
                    done(service.drain(cx, &Relay(None), &node, false).await?)
                }
                // A node that has left and owns nothing is unknown.
                Err(error) if lost && error.kind == Kind::NotFound => Ok(()),
                response => done(response?),
            },
            Self::Resume(node) => match service.resume(cx, relay, &node).await? {
                Routed::Local(_) => Ok(()),
                Routed::Relayed(answer) => done::<(), ()>(Routed::Relayed(answer)),
            },
            Self::Rebalance => done(service.rebalance(cx, relay).await?),
            Self::Move { partition: (topic, number), to, lost } => {
                done(service.move_partition(cx, relay, (&topic, number), &to, lost).await?)
            }
            Self::Abort((topic, number), of) => match service
                .abort_move(cx, (&topic, number), of)
                .await
            {
                Err(error) if !matches!(error.kind, Kind::NotFound | Kind::Conflict) => Err(error),
                _ => Ok(()),
            },
            Self::Rules(rules) => {
                let (key, value) = ("_holdfast/members".to_owned(), rules.to_string().into());
                service
                    .put(cx, Put { key, value, condition: Condition::None, ttl_ms: None })
                    .await
                    .map(drop)
            }
        }
    }

    /// Records what the command allows the cluster to do.
    pub(crate) fn intend(&self, world: &World) {
        let intents = &mut *world.intents.borrow_mut();
        match self {
            Self::Change(name, request) => {
                let votes = !matches!(request, MembershipRequest::Join { votes: false, .. });
                intents.joins.extend(request.newcomer().map(str::to_owned));
                intents.votes.extend(request.newcomer().filter(|_| votes).map(str::to_owned));
                if matches!(
                    request,
                    MembershipRequest::Leave { .. } | MembershipRequest::Replace { .. }
                ) {
                    let members = world.ledger.borrow().metadata.members();
                    let named =
                        members.names.iter().filter(|(_, it)| *it == name).map(|(id, _)| *id);
                    intents.removals.extend(named.max_by_key(|id| members.voters.contains(id)));
                }
            }
            Self::Drain { node, lost: true } => drop(intents.lost.insert(node.clone())),
            Self::Rebalance => intents.rebalance = true,
            Self::Move { partition, .. } => drop(intents.moves.insert(partition.clone())),
            Self::Abort(partition, of) => drop(intents.aborts.insert((partition.clone(), *of))),
            _ => {}
        }
    }

    /// Sends the command once, without recording an intent. The attempt selects among the nodes that believe that they
    /// lead, and every third one goes to any node.
    pub(crate) async fn attempt(
        &self,
        world: &Rc<World>,
        attempt: usize,
        timeout_ms: u64,
    ) -> Result<Request, Error> {
        // The operator must know whether a node has reported its own removal.
        let may_relay = !matches!(self, Self::Change(_, MembershipRequest::Leave { .. }));
        let to_any = may_relay && attempt.is_multiple_of(3);
        let nodes = world.machines.iter().filter(|it| it.leads() || to_any && it.node().is_some());
        let nodes: Vec<_> = nodes.map(|it| it.number).collect();
        if nodes.is_empty() {
            return Err(Error::unavailable("no node leads"));
        }
        let request = Request {
            timeout_ms,
            ..Request::by_owner(world, pick(&nodes, attempt / 3), self.need())
        };
        let relay = Relay(may_relay.then(|| format!("/relayed/{}", world.commands.borrow().len())));
        world.commands.borrow_mut().push(self.clone());
        let command = self.clone();
        request
            .send(async move |service: &Service, cx: Context| {
                command.execute(service, &cx, &relay).await
            })
            .await?;
        Ok(request)
    }

    /// Repeats the command until it is done, and returns the request that reported that.
    pub(crate) async fn repeat(&self, world: &Rc<World>) -> Request {
        self.intend(world);
        let deadline = world.now().max(world.setup.duration) + DONE_WITHIN;
        loop {
            let attempt =
                world.commands.borrow().len() + usize::try_from(world.now() / SECOND).unwrap_or(0);
            match self.attempt(world, attempt, 1_000).await {
                Ok(request) => return request,
                Err(why) if world.now() > deadline => {
                    world.fail("progress", format!("{self:?} is never done: {}", why.message));
                }
                Err(_) => {}
            }
            sleep(100 * MILLISECOND).await;
        }
    }
}
