//! Adds, removes and replaces members.

use super::call::has_goal;
use super::{Command, partitions, rules, voters};
use crate::check::acknowledged::are_elsewhere;
use crate::check::finish::{WITHIN, eventually};
use crate::check::{ensure, removals};
use crate::clients::{self, leases};
use crate::focus::Feature;
use crate::second_event;
use crate::slots::Slot;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{SECOND, World, sleep};
use holdfast_consensus::{MemberId, Membership, Micros};
use holdfast_host::MembershipRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// How often the delay of a lagging node is extended.
const LAG_STEP: Micros = SECOND / 20;

/// Starts a node with an empty directory. With `keeps_data`, the partitions of its predecessor stay.
pub(crate) fn start_empty(world: &World, machine: &Machine, keeps_data: bool) {
    let mut files = if keeps_data { machine.disk().files() } else { BTreeMap::new() };
    files.retain(|path, _| path.starts_with(&format!("{DATA_DIR}/data/")));
    world.replace_files(machine, files);
    if !keeps_data {
        machine.owner.take();
    }
    let intents = &mut *world.intents.borrow_mut();
    // The predecessor may have been silent since an earlier fault.
    let silent_since = if world.is_turbulent() { 0 } else { world.now() };
    intents
        .emptied
        .insert(machine.name.clone(), (world.ledger.borrow().metadata.end(), silent_since));
    intents.joins.remove(&machine.name);
    intents.votes.remove(&machine.name);
    intents.suspects.remove(&machine.name);
    machine.bootstraps.set(false);
    machine.outdated_until.set(0);
    machine.peer_token.set(world.setup.has_peer_token.then_some('a'));
    machine.is_enabled.set(true);
}

/// Repeats a request until it is done, and checks that every group has followed.
pub(crate) async fn change(world: &Rc<World>, machine: &Machine, request: MembershipRequest) {
    let command = Command::Change(machine.name.clone(), request.clone());
    crate::nemesis::before_command(world, machine).await;
    if world.setup.seed % 3 == 1 && !world.ledger.borrow().is_closed {
        interrupt(world, machine, &request).await;
    }
    let mut last = command.repeat(world).await;
    // A leader that has removed itself may learn of the commit before the ledger does.
    if last.machine == machine.number && matches!(request, MembershipRequest::Leave { .. }) {
        machine.is_enabled.set(false);
        world.cut_power(machine);
        last = command.repeat(world).await;
    }
    // The ledger gets a committed entry only once a replica applies it.
    let applied = |group| world.ledger.borrow().log(group).end();
    let committed =
        [0, 1].map(|it| world.truth.borrow().groups[it].committed.index.0.max(applied(it)));
    let name = request.newcomer().unwrap_or(&machine.name);
    let verdict = || has_followed(world, name, &request, (last.begun, committed));
    let is_open = || !world.ledger.borrow().is_closed;
    while is_open() && verdict().is_err() && (0..2).any(|it| applied(it) < committed[it]) {
        sleep(SECOND / 100).await;
    }
    if is_open() {
        world.check(
            "membership",
            verdict().map_err(|why| format!("{request:?} is done, but {why}")),
        );
    }
}

/// Sends a request only once. If the leader has recorded it, the cluster must finish it alone.
async fn interrupt(world: &Rc<World>, machine: &Machine, request: &MembershipRequest) {
    let command = Command::Change(machine.name.clone(), request.clone());
    let begun = world.now();
    let is_recorded = || {
        let log = &world.ledger.borrow().metadata;
        has_goal(log, log.end(), &machine.name)
    };
    let was_recorded = is_recorded();
    command.intend(world);
    if command.attempt(world, 1, command.shortest_timeout_ms()).await.is_err()
        && is_recorded()
        && !was_recorded
    {
        let is_finished = async || {
            if matches!(request, MembershipRequest::Leave { lost: false, .. }) {
                archive_last_copy(world, machine);
            }
            ensure!(!is_recorded(), "the leader has not finished {request:?}");
            let ends = [0, 1].map(|group| world.ledger.borrow().log(group).end());
            has_followed(world, request.newcomer().unwrap_or(&machine.name), request, (begun, ends))
        };
        eventually(world, ("progress", world.setup.duration + WITHIN), is_finished).await;
        world.mark("finished-by-the-leader");
    }
}

/// A departure must wait while the machine has the only instance of a record. Once an alarm names the copy, the operator
/// archives it. The leader must then continue without another request.
fn archive_last_copy(world: &World, machine: &Machine) {
    if are_elsewhere(world, machine, world.now()).is_err() {
        for alarm in machine.node().iter().flat_map(|node| node.alarms()) {
            partitions::archive_obstacle(world, machine, &alarm.text);
        }
    }
}

fn voter_names(members: &Membership) -> BTreeSet<String> {
    members.voters.iter().map(|voter| members.name_of(*voter)).collect()
}

/// Both groups had the requested voters at some time between the start of the last attempt and these indexes.
fn has_followed(
    world: &World,
    name: &str,
    request: &MembershipRequest,
    (begun, committed): (u64, [u64; 2]),
) -> Result<(), String> {
    let ledger = world.ledger.borrow();
    let is_fulfilled = |members: &&Membership| {
        members.outgoing.is_empty()
            && match request {
                MembershipRequest::Leave { .. } => !members.names.values().any(|it| it == name),
                MembershipRequest::Join { votes: false, .. } => {
                    members.names.values().any(|it| it == name)
                }
                _ => voter_names(members).contains(name),
            }
    };
    let [metadata, streams] = [0, 1]
        .map(|it| ledger.log(it).configurations(ledger.log(it).end_at(begun)..=committed[it]));
    let fulfilled: Vec<_> = metadata.filter(is_fulfilled).map(voter_names).collect();
    ensure!(!fulfilled.is_empty(), "the members are {:?}", ledger.metadata.members());
    if ledger.streams.end_at(begun) > 0 {
        world.mark("streams-followed");
        let mut settled = streams.filter(|members| members.outgoing.is_empty());
        ensure!(
            settled.any(|it| fulfilled.contains(&voter_names(it))),
            "the streams group has {:?}",
            ledger.streams.members()
        );
    }
    Ok(())
}

/// Waits for the cluster rules to make a change that they allow.
async fn await_rule(world: &World, what: &str, is_done: impl Fn(&Membership) -> bool) {
    let begun = world.now().max(world.setup.duration);
    while !is_done(&world.ledger.borrow().metadata.members()) {
        if world.now() > second_event::deadline(world, begun, 90 * SECOND) {
            world.fail("progress", format!("the rules never {what}"));
        }
        sleep(SECOND / 10).await;
    }
    world.mark("changed-by-a-rule");
}

pub(crate) async fn join(world: &Rc<World>, slot: &Slot) {
    let Some(machine) = world.machines.iter().find(|it| !it.is_enabled.get()) else { return };
    let name = &machine.name;
    start_empty(world, machine, false);
    if rules(world)["join"] == "voter" {
        await_rule(world, &format!("add {name}"), |members| voter_names(members).contains(name))
            .await;
    } else if slot.variant.is_multiple_of(2) {
        // Without a request or a rule, the node must stay what it is.
        sleep(slot.pick("waits", &[0, 0, 3 * SECOND / 2])).await;
        change(world, machine, MembershipRequest::Join { name: name.clone(), votes: false }).await;
        sleep(slot.variant as u64 * 2_000).await;
        if world.setup.distance == 0 && world.is_turbulent() && slot.one_in("leaves again", 4) {
            leave(world, machine.number).await;
            if slot.one_in("stays away", 4) {
                return;
            }
            start_empty(world, machine, false);
        } else {
            change(world, machine, MembershipRequest::Promote { name: name.clone() }).await;
        }
    }
    change(world, machine, MembershipRequest::Join { name: name.clone(), votes: true }).await;
    world.mark("joined");
}

pub(crate) async fn leave(world: &Rc<World>, number: usize) {
    let machine = &world.machines[number];
    partitions::drain(world, number, false).await;
    // A request may name a member by its id.
    let members = world.ledger.borrow().metadata.members().names;
    let id = members.iter().find(|(id, name)| **name == machine.name && id.0.is_multiple_of(3));
    let name = id.map_or_else(|| machine.name.clone(), |(id, _)| id.to_string());
    change(world, machine, MembershipRequest::Leave { name, lost: false }).await;
    let rows = world.ledger.borrow().metadata.latest().assignments();
    if let Some(row) = rows.iter().find(|row| row.owner.node == machine.name) {
        world.fail(
            "drain",
            format!(
                "{} was drained and has left, but owns {}/{}",
                machine.name, row.topic.name, row.partition
            ),
        );
    }
    machine.is_enabled.set(false);
    world.cut_power(machine);
    partitions::abort_stranded_moves(world).await;
    world.mark("left");
}

/// Destroys a voter, and continues without it or with a node of another name.
pub(crate) async fn lose(world: &Rc<World>, number: usize, slot: &Slot) {
    // A voter cannot replace another, so no rule may promote the spare node first.
    let has_rule =
        world.ledger.borrow().metadata.records("members", 0).any(|it| it["join"] == "voter");
    let spare = world.machines.iter().find(|it| !it.is_enabled.get());
    let machine = &world.machines[number];
    let name = machine.name.clone();
    let request = match spare.filter(|_| !has_rule && slot.one_in("has a successor", 2)) {
        Some(spare) => {
            start_empty(world, spare, false);
            MembershipRequest::Replace { name, by: spare.name.clone() }
        }
        None => MembershipRequest::Leave { name, lost: true },
    };
    world.intents.borrow_mut().suspects.insert(machine.name.clone());
    // The operator is early: the member still runs, or is cut off for a moment.
    if slot.kind == "live-member" {
        let (early, cut) = (
            Command::Change(machine.name.clone(), request.clone()),
            Slot { kind: "isolate", ..*slot },
        );
        let outage = crate::nemesis::network_fault(
            world,
            &cut,
            number,
            slot.pick("outage", &[0, SECOND / 2]),
        );
        tokio::join!(outage, early.insist(world, 3 * SECOND / 2));
    }
    machine.is_enabled.set(false);
    world.cut_power(machine);
    removals::by_others(world, machine, || machine.owner.take());
    change(world, machine, request).await;
    partitions::abort_stranded_moves(world).await;
    let rows = world.ledger.borrow().metadata.latest().assignments();
    if rows.iter().any(|row| row.owner.node == machine.name) {
        partitions::drain(world, number, true).await;
    }
}

/// Another follower applies a change of this member late. Meanwhile it gets a heartbeat of the member's broker.
async fn beside_a_lagging_node(
    world: &Rc<World>,
    changed: usize,
    change: impl Future<Output = ()>,
) {
    let is_bystander = |voter: &usize| *voter != changed && !world.machines[*voter].leads();
    let lagging = voters(world).into_iter().find(is_bystander);
    let lagging = lagging.filter(|_| world.is_turbulent() && world.setup.uses(Feature::Brokers));
    let Some(lagging) = lagging else { return change.await };
    let voters = || world.ledger.borrow().metadata.members().voters;
    let before = voters();
    let lag = async {
        while world.is_turbulent() && voters() == before {
            let until = world.setup.duration.min(world.now() + 2 * LAG_STEP);
            world.machines[lagging].stall("apply", until);
            sleep(LAG_STEP).await;
        }
        if world.is_turbulent() {
            let kind = leases::Method::BrokerHeartbeat.name();
            clients::call(world, Slot::plain(world, kind).at(lagging)).await;
        }
    };
    tokio::join!(change, lag);
}

/// Destroys a voter's state, and replaces it with an empty node of the same name.
pub(crate) async fn replace(world: &Rc<World>, number: usize, slot: &Slot) {
    let (machine, keeps_data) = (&world.machines[number], slot.variant.is_multiple_of(2));
    let name = &machine.name;
    let id = |members: Membership| {
        members.names.into_iter().find(|(_, it)| it == name).map(|(id, _)| id)
    };
    let old: [Option<MemberId>; 2] = {
        let ledger = world.ledger.borrow();
        [ledger.metadata.members(), ledger.streams.members()].map(id)
    };
    start_empty(world, machine, keeps_data);
    // An initial member may still be configured to bootstrap. If it lists only itself, it rightly does.
    if slot.kind == "wiped-founder" && world.setup.nodes > number.max(1) {
        machine.bootstraps.set(true);
        sleep(2 * SECOND).await;
        machine.bootstraps.set(false);
        if crate::check::finish::is_ready(machine).is_ok() {
            world.fail("identity", format!("{name} has lost its state, but serves"));
        }
        world.mark("wiped-founder");
    } else if slot.one_in("joins by mistake", 2) {
        sleep(slot.duration("waits", (500, 2_500))).await;
        // This records no intent, so it must have no effect, whatever the response.
        let join = MembershipRequest::Join { name: name.clone(), votes: true };
        Command::Change(name.clone(), join).attempt(world, 1, 300).await.ok();
    }
    let request = MembershipRequest::Replace { name: name.clone(), by: name.clone() };
    beside_a_lagging_node(world, number, change(world, machine, request)).await;
    let now = {
        let ledger = world.ledger.borrow();
        [ledger.metadata.members(), ledger.streams.members()]
    };
    if now.iter().zip(old).any(|(members, old)| old.is_some_and(|old| members.is_voter(old))) {
        world.fail(
            "membership",
            format!("{name} was replaced, but its predecessor still votes in {now:?}"),
        );
    }
    if !keeps_data {
        partitions::abort_stranded_moves(world).await;
        partitions::drain(world, number, true).await;
        partitions::resume(world, number).await;
    }
    world.mark("replaced");
}
