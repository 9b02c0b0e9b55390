//! The operator's commands. Any node takes them, and relays them to the leader.

use super::Operation;
use super::partitions::archive_obstacle;
use crate::check::acknowledged::are_elsewhere;
use crate::clients::calls::execute;
use crate::clients::request::{Request, json};
use crate::drills::{keep_copy_in_use, next_step};
use crate::second_event;
use crate::slots::pick;
use crate::storage::errors::restart_if_rebuilt;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_host::MembershipRequest;
use holdfast_node::client::escape;
use holdfast_node::error::{Error, Kind};
use holdfast_service::keys::{Condition, Put};
use holdfast_service::leader::{Progress, Relay, Routed};
use holdfast_service::member_goals::GoalEdit;
use holdfast_service::repair::Choices;
use holdfast_service::{Context, Need, Service};
use hyper::StatusCode;
use serde::Serialize;
use serde_json::{Value, json};
use std::rc::Rc;

/// Once the faults have ended, a command must be done within this time.
const DONE_WITHIN: Micros = 40 * SECOND;
/// How long the leader waits for a relayed command.
const RELAYED_TIMEOUT_MS: u64 = 200;

#[derive(Clone, Debug)]
pub(crate) enum Command {
    /// Changes the member with this name.
    Change(String, MembershipRequest),
    Lead(String),
    /// Cancels the change of the member with this name.
    Cancel(String),
    Repair(Choices),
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
    /// Completes the move with this number, perhaps by force.
    Complete {
        partition: (String, u32),
        of: u64,
        length: u64,
        forced: bool,
    },
    /// Abandons the streams in the group with this number.
    Abandon(u64),
    Rules(Value),
}

/// A relayed response says only whether the command is done.
fn routed<T>(response: Routed<T>, encode: impl FnOnce(T) -> Value) -> Result<Value, Error> {
    match response {
        Routed::Local(local) => Ok(encode(local)),
        Routed::Relayed(answer) => {
            crate::world::world().mark("relayed");
            let why = String::from_utf8_lossy(&answer.body);
            Ok(if answer.status == StatusCode::OK {
                Value::Null
            } else {
                json!({ "done": false, "waits_for": why })
            })
        }
    }
}

fn progress<T: Serialize, W: Serialize>(response: Routed<Progress<T, W>>) -> Result<Value, Error> {
    routed(response, |progress| match progress {
        Progress::Done(done) => json(&done),
        Progress::Pending(why) => json(&why),
    })
}

/// Fails unless the command is done.
fn done(response: &Value) -> Result<(), Error> {
    (response["done"] != false).ok_or_else(|| Error::unavailable(response.to_string()))
}

impl Command {
    pub(crate) const fn need(&self) -> Need {
        match self {
            Self::Change(..)
            | Self::Lead(_)
            | Self::Cancel(_)
            | Self::Abort(..)
            | Self::Complete { .. }
            | Self::Rules(_) => Need::Recent,
            _ => Need::Current,
        }
    }

    /// A timeout that ends the command after its first step.
    pub(crate) const fn shortest_timeout_ms(&self) -> u64 {
        if matches!(self, Self::Change(..)) { 60 } else { 200 }
    }

    /// The request with which a follower relays it, if only the leader serves it.
    pub(super) fn relay_path(&self) -> Option<String> {
        let member = |name, verb| format!("members/{}/{verb}?", escape(name));
        let start = match self {
            Self::Change(name, request) => match request {
                MembershipRequest::Join { votes, .. } => {
                    format!("{}learner={}&", member(name, "join"), !votes)
                }
                MembershipRequest::Promote { .. } => member(name, "promote"),
                MembershipRequest::Leave { lost: false, .. } => member(name, "leave"),
                MembershipRequest::Leave { lost: true, .. } => member(name, "forget"),
                MembershipRequest::Replace { by, .. } => {
                    format!("{}with={}&", member(name, "replace"), escape(by))
                }
            },
            Self::Lead(name) => member(name, "lead"),
            Self::Drain { node, lost } => format!("nodes/{}/drain?lost={lost}&", escape(node)),
            Self::Resume(node) => format!("nodes/{}/resume?", escape(node)),
            Self::Rebalance => "rebalance?".to_owned(),
            Self::Move { partition: (topic, number), to, lost } => {
                format!("partitions/{}/{number}/move?to={}&lost={lost}&", escape(topic), escape(to))
            }
            Self::Repair(choices) if *choices == Choices::default() => "repair?".to_owned(),
            _ => return None,
        };
        Some(format!("/v1/{start}timeout_ms={RELAYED_TIMEOUT_MS}&passed=true"))
    }

    pub(super) async fn respond(
        self,
        service: &Service,
        cx: &Context,
        relay: &Relay,
    ) -> Result<Value, Error> {
        match self {
            Self::Change(name, request) => {
                progress(service.change_member(cx, relay, &name, Some(request)).await?)
            }
            Self::Lead(name) => {
                let transfer = service.change_member(cx, relay, &name, None);
                progress(crate::check::elections::requested(&name, transfer).await?)
            }
            Self::Cancel(name) => Ok(json(&service.edit_goal(cx, &name, GoalEdit::Cancel).await?)),
            Self::Repair(choices) => progress(service.repair(cx, relay, &choices).await?),
            Self::Drain { node, lost } => {
                progress(service.drain(cx, relay, &node, lost, false).await?)
            }
            Self::Resume(node) => routed(service.resume(cx, relay, &node).await?, |it| json(&it)),
            Self::Rebalance => progress(service.rebalance(cx, relay).await?),
            Self::Move { partition: (topic, number), to, lost } => progress(
                service.move_partition(cx, relay, (&topic, number), &to, lost, false).await?,
            ),
            Self::Abort((topic, number), of) => {
                Ok(json(&service.abort_move(cx, (&topic, number), of).await?))
            }
            Self::Complete { partition: (topic, number), of, length, forced } => {
                Ok(json(&service.complete_move(cx, (&topic, number), of, length, forced).await?))
            }
            Self::Abandon(group) => Ok(json(&service.abandon_streams(cx, group).await?)),
            Self::Rules(rules) => {
                let (key, value) = ("_holdfast/members".to_owned(), rules.to_string().into());
                let put = Put { key, value, condition: Condition::None, ttl_ms: None };
                Ok(json(&service.put(cx, put).await?))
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
        let result = execute(request.clone(), Operation::new(world, self.clone(), may_relay)).await;
        match (self, result.as_ref().map_err(|error| error.kind)) {
            // No volume with partitions is silent.
            (Self::Drain { node, lost: true }, Err(Kind::Conflict)) => {
                let drain = Self::Drain { node: node.clone(), lost: false };
                return Box::pin(drain.attempt(world, attempt, timeout_ms)).await;
            }
            // A node that has left and owns nothing is unknown.
            (Self::Drain { lost: true, .. }, Err(Kind::NotFound))
            | (Self::Abort(..), Err(Kind::NotFound | Kind::Conflict)) => {}
            _ => done(&result?)?,
        }
        Ok(request)
    }

    /// The machine that this command empties, and whether the operator declares its records lost.
    fn emptied<'a>(&self, world: &'a World) -> Option<(&'a Machine, bool)> {
        let (Self::Drain { node, lost }
        | Self::Change(node, MembershipRequest::Leave { lost, .. })) = self
        else {
            return None;
        };
        let machine = world.machines.iter().find(|it| it.name == *node)?;
        (!world.ledger.borrow().is_closed).then_some((machine, *lost))
    }

    fn leaves_no_record(&self, done: &Request) -> Result<(), String> {
        let Some((machine, false)) = self.emptied(&done.world) else { return Ok(()) };
        are_elsewhere(&done.world, machine, done.begun)
            .map_err(|why| format!("{self:?} is done, but {why}"))
    }

    /// Repeats the command for a while. The checkers decide whether it may take effect.
    pub(crate) async fn insist(&self, world: &Rc<World>, duration: Micros) {
        self.intend(world);
        let until = world.now() + duration;
        for attempt in (1..).take_while(|_| world.now() < until) {
            self.attempt(world, attempt, 200).await.ok();
            sleep(50 * MILLISECOND).await;
        }
    }

    /// Repeats the command until it is done, and returns the request that reported that.
    pub(crate) async fn repeat(&self, world: &Rc<World>) -> Request {
        self.intend(world);
        let begun = world.now().max(world.setup.duration);
        loop {
            let attempt = world.commands.get() + usize::try_from(world.now() / SECOND).unwrap_or(0);
            match self
                .attempt(world, attempt, pick(&[1_000, 150, 2_500, 1_000, 600], attempt))
                .await
            {
                Ok(request) => {
                    world.check("drain", self.leaves_no_record(&request));
                    return request;
                }
                Err(why) if world.now() > second_event::deadline(world, begun, DONE_WITHIN) => {
                    let leader = world.machines.iter().find(|it| it.leads());
                    let step = next_step(world, leader.unwrap_or(&world.machines[0])).await;
                    let evidence = format!("{self:?} is never done: {}; {step:?}", why.message);
                    world.fail("progress", evidence);
                }
                Err(why) => {
                    if let Some((machine, _)) = self.emptied(world) {
                        archive_obstacle(world, machine, &why.message);
                        if why.message.contains("restart the node") {
                            restart_if_rebuilt(world, machine);
                        }
                        if why.message.contains("a partition needs a repair")
                            && let Err(why) = Box::pin(keep_copy_in_use(world)).await
                        {
                            tracing::info!("OPERATOR cannot ask for the next step: {why}");
                        }
                    }
                }
            }
            sleep(100 * MILLISECOND).await;
        }
    }
}
