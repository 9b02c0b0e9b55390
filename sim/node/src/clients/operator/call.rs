//! The specification of the operator's commands, and a generator of those that do not disturb the operator's plans.

use super::Command;
use crate::check::ensure;
use crate::check::ledger::Log;
use crate::check::placement::on_rebalanced;
use crate::check::quorum::truth;
use crate::check::rights::{Level, Right};
use crate::clients::calls::Call;
use crate::clients::request::{Request, number};
use crate::slots::Slot;
use crate::world::World;
use holdfast_fsm::records::Assignment;
use holdfast_host::MembershipRequest::{self, Join, Leave, Promote, Replace};
use holdfast_node::error::{Error, Kind};
use holdfast_service::leader::Relay;
use holdfast_service::repair::Choices;
use holdfast_service::{Context, Need, Service};
use serde_json::Value;

methods! {
    ChangeMember "change_member" 6,
    EditGoal "edit_goal" 1,
    Repair "repair" 1,
    Drain "drain" 2,
    Resume "resume" 1,
    Rebalance "rebalance" 1,
    MovePartition "move_partition" 2,
    AbortMove "abort_move" 2,
    CompleteMove "complete_move" 2,
    AbandonStreams "abandon_streams" 1,
}

/// A command, and the path under which a follower may relay it.
#[derive(Clone, Debug)]
pub(crate) struct Operation(Command, Option<String>);

impl Operation {
    pub(crate) fn new(world: &World, command: Command, may_relay: bool) -> Self {
        world.commands.update(|count| count + 1);
        let path = command.relay_path().filter(|_| may_relay);
        Self(command, path)
    }
}

impl Call for Operation {
    const METHODS: &[(&str, u64)] = Method::ALL;

    fn draw(request: &Request, slot: &Slot) -> Self {
        let (world, flag) = (&request.world, slot.one_in("flag", 2));
        let name = slot.pick("name", &["n9", "n9", "n", "N", "", "n 1"]).to_owned();
        let mut rows = vec![(("data-none".to_owned(), 0), 1)];
        let placed = world.ledger.borrow().metadata.latest().assignments().into_iter();
        rows.extend(placed.map(|it| ((it.topic.name, it.partition), it.stamp.incarnation)));
        let (partition, of) = slot.pick("partition", &rows);
        let of = slot.pick("move", &[of, of, 0, u64::MAX]);
        let command = match Method::of(slot) {
            Method::ChangeMember if slot.one_in("leads", 3) => {
                // The timers are too short for a leader on the distant machine.
                let near = &world.machines[slot.target % (world.machines.len() - 1)];
                // Naming the node that believes that it leads moves nothing.
                let own = Some(&world.machines[request.machine]).filter(|it| it.leads());
                let to = own.filter(|_| !slot.one_in("moves", 4)).or((!flag).then_some(near));
                Command::Lead(to.map_or(name, |it| it.name.clone()))
            }
            Method::ChangeMember => Command::Change(
                name.clone(),
                match slot.draw("change") % 4 {
                    0 => Join { name, votes: flag },
                    1 => Promote { name },
                    2 => Leave { name, lost: flag },
                    _ => Replace { by: name.clone(), name },
                },
            ),
            Method::Drain => Command::Drain { node: name, lost: flag },
            Method::EditGoal => Command::Cancel(name),
            Method::Repair => Command::Repair(Choices::default()),
            Method::Resume => Command::Resume(name),
            Method::Rebalance => Command::Rebalance,
            Method::MovePartition => Command::Move { partition, to: name, lost: flag },
            Method::AbortMove => Command::Abort(partition, Some(of)),
            Method::CompleteMove => Command::Complete { partition, of, length: 0, forced: flag },
            Method::AbandonStreams => Command::Abandon(slot.pick("group", &[0, 999, 1001])),
        };
        world.intents.borrow_mut().rebalance |= Method::of(slot) == Method::Rebalance;
        Self::new(world, command, !slot.one_in("is relayed", 4))
    }

    fn success(&self, response: &Value) -> Option<&'static str> {
        let method = match self.0 {
            Command::Change(..) | Command::Lead(_) => Method::ChangeMember,
            Command::Drain { .. } => Method::Drain,
            Command::Cancel(_) => Method::EditGoal,
            Command::Repair(_) => Method::Repair,
            Command::Resume(_) => Method::Resume,
            Command::Rebalance => Method::Rebalance,
            Command::Move { .. } => Method::MovePartition,
            Command::Abort(..) => Method::AbortMove,
            Command::Complete { .. } => Method::CompleteMove,
            Command::Abandon(_) => Method::AbandonStreams,
            Command::Rules(_) => return None,
        };
        (response["done"] != false).then_some(method.name())
    }

    fn need(&self) -> Need {
        self.0.need()
    }

    fn right(&self, _: &Request) -> Right {
        match &self.0 {
            Command::Abort((topic, _), _)
            | Command::Complete { partition: (topic, _), forced: false, .. } => {
                Right::topic(Level::Write, topic)
            }
            Command::Complete { .. } | Command::Abandon(_) | Command::Rules(_) => Right::Operate,
            // Members relay these to the leader.
            _ => Right::Operate.or(Right::Member),
        }
    }

    async fn send(self, service: &Service, cx: Context) -> Result<Value, Error> {
        self.0.respond(service, &cx, &Relay(self.1)).await
    }

    fn check(&self, request: &Request, result: &Result<Value, Error>) -> Result<(), String> {
        let log = &request.world.ledger.borrow().metadata;
        if matches!((&self.0, result), (Command::Rebalance, Ok(it)) if it["done"] != false) {
            request.world.check("placement", on_rebalanced(&request.world, log, request.begun));
        }
        let is_true = (request.floor..=log.end()).any(|at| match result {
            Ok(response) => response["done"] == false || self.is_done(log, (request, at), response),
            Err(error) => error.kind != Kind::NotFound || self.is_missing(log, at),
        });
        ensure!(is_true, "no state since index {} explains {result:?}", request.floor);
        if let (Command::Lead(name), Ok(_)) = (&self.0, result)
            && let Some(heir) = request.world.machines.iter().position(|it| it.name == *name)
            && truth(&request.world).groups[0].replicas[heir].elected_at > Some(request.begun)
        {
            request.world.mark("leadership-transferred");
        }
        Ok(())
    }
}

fn row(log: &Log, at: u64, (topic, partition): &(String, u32)) -> Option<Assignment> {
    log.model(at)
        .assignments()
        .into_iter()
        .find(|it| it.topic.name == *topic && it.partition == *partition)
}

pub(super) fn has_goal(log: &Log, at: u64, name: &str) -> bool {
    log.record("changes", at).as_array().into_iter().flatten().any(|goal| goal["name"] == name)
}

fn owns(log: &Log, at: u64, node: &str) -> bool {
    log.model(at).assignments().iter().any(|row| row.owner.node == node)
}

fn is_member(log: &Log, at: u64, name: &str) -> bool {
    log.configurations(at..=at).any(|it| it.names.values().any(|it| it == name))
}

impl Operation {
    /// True if the state at this index is what the command asks for, and agrees with the response.
    fn is_done(&self, log: &Log, (request, at): (&Request, u64), response: &Value) -> bool {
        let says = |field: &str, value: Value| response.is_null() || response[field] == value;
        // Whether something was there to change is decided on an earlier state.
        let has_changed = |was_due: &dyn Fn(u64) -> bool| {
            (request.floor..=at).any(|it| says("changed", was_due(it).into()))
        };
        match &self.0 {
            Command::Change(name, change) => is_changed(log, at, (name, change), response),
            Command::Lead(name) => {
                let truth = truth(&request.world);
                let mut replicas = request.world.machines.iter().zip(&truth.groups[0].replicas);
                replicas.any(|(it, replica)| {
                    it.name == *name
                        && replica.leads_at + truth.slack >= request.begun
                        && replica.contact_at + truth.lease + truth.slack >= request.begun
                }) && says("leader", name.clone().into())
            }
            Command::Drain { node, .. } => {
                !owns(log, at, node) && (0..=at).any(|it| is_member(log, it, node))
            }
            Command::Resume(node) => {
                let drains = |at| log.record("partitions", at)["draining"][node].is_object();
                !drains(at) && (response["changed"] != true || has_changed(&drains))
            }
            Command::Rebalance => {
                log.record("partitions", at)["rebalance"] != true
                    && log.model(at).assignments().iter().all(|it| it.target.is_none())
            }
            Command::Move { partition, to, .. } => row(log, at, partition)
                .is_some_and(|it| it.owner.node == *to && it.target.is_none()),
            Command::Abort(partition, of) => {
                let runs = |at| {
                    row(log, at, partition)
                        .and_then(|it| it.target)
                        .is_some_and(|it| of.is_none_or(|of| of == it.stamp.incarnation))
                };
                let is_kept = |it: Assignment| {
                    *of != Some(it.stamp.incarnation) && says("node", it.owner.node.into())
                };
                !runs(at) && has_changed(&runs) && row(log, at, partition).is_some_and(is_kept)
            }
            Command::Complete { partition, of, length, .. } => {
                let is_due =
                    |at| row(log, at, partition).is_none_or(|it| it.stamp.incarnation != *of);
                let is_repeat = response["changed"] == false;
                let agrees =
                    !is_repeat || row(log, at, partition).is_some_and(|it| it.length == *length);
                agrees && !is_due(at) && has_changed(&is_due) && says("move", (*of).into())
            }
            Command::Cancel(name) => !has_goal(log, at, name),
            // The checker of placements judges each of its entries.
            Command::Repair(_) => true,
            Command::Abandon(_) => false,
            Command::Rules(rules) => {
                number(response, "index") == at && log.record("members", at) == rules
            }
        }
    }

    fn is_missing(&self, log: &Log, at: u64) -> bool {
        match &self.0 {
            // A node already acts on a configuration that is not committed.
            Command::Lead(_) => true,
            Command::Drain { node, .. } => !owns(log, at, node),
            Command::Move { partition, .. }
            | Command::Abort(partition, _)
            | Command::Complete { partition, .. } => row(log, at, partition).is_none(),
            _ => false,
        }
    }
}

/// The operator checks the configurations of both groups. This adds what the response says about the name.
fn is_changed(
    log: &Log,
    at: u64,
    (name, change): (&str, &MembershipRequest),
    response: &Value,
) -> bool {
    let was_member = (0..=at).any(|it| is_member(log, it, name));
    match change {
        Leave { .. } => {
            was_member
                || response.is_null()
                || response["unknown_member"] == true && response["changed"] == false
        }
        Replace { by, .. } if by != name => is_member(log, at, by) && !is_member(log, at, name),
        _ => is_member(log, at, name) && response["unknown_member"].is_null(),
    }
}
