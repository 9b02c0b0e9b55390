//! Injects faults, at random times and on protocol events.

use crate::clients::broker::machine_of;
use crate::slots::{Slot, Slots, pick};
use crate::storage::errors::disk_fault;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_consensus::event::{Event, RoleKind};
use holdfast_fsm::records::Owner;
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::oneshot;

const FAULTS: &[(&str, u64)] = &[
    ("kill", 4),
    ("power-loss", 3),
    ("power-loss-inside-a-job", 3),
    ("restart", 2),
    ("blackout", 1),
    ("pause", 3),
    ("isolate", 5),
    ("isolate-with-a-peer", 2),
    ("cut-one-link", 2),
    ("cut-outgoing", 1),
    ("cut-incoming", 2),
    ("slow-link", 2),
    ("reset-connections", 1),
    ("stall-log", 3),
    ("stall-apply", 4),
    ("stall-streams", 2),
    ("stall-pool", 1),
    ("disk-full", 2),
    ("disk-error", 2),
];

/// What may strike the same node or another one while a fault lasts.
const SEQUELS: &[&str] = &["restart", "restart", "kill", "power-loss", "isolate", "stall-log"];

/// When a fault strikes, and whom. An event strikes the node on which it occurs.
const AIMS: &[&str] = &[
    "any",
    "any",
    "any",
    "leader",
    "leader",
    "leader",
    "elected",
    "elected-in-a-group",
    "configuration",
    "truncation",
    "snapshot",
    "adopt",
    "command",
    "command",
    "command",
];

/// Milliseconds for which a fault lasts: from less than an election to beyond the bounds on staleness.
const DURATIONS: (u64, u64) = (40, 20_000);

/// The faults that wait for an event.
#[derive(Default)]
pub(crate) struct Triggers(Vec<(&'static str, oneshot::Sender<usize>)>);

pub(crate) async fn run(world: Rc<World>) {
    let actor = if world.setup.is_embedded { crate::embedded::ACTOR } else { Actor::World };
    let mut slots = Slots::new(&world, (Stream::Nemesis, actor), (600 * MILLISECOND, 1000), FAULTS);
    while let Some(slot) = slots.next().await {
        world.spawn(fault(Rc::clone(&world), slot));
    }
}

pub(crate) fn on_event(world: &World, group: u64, event: &Event) {
    let aim = match event {
        Event::Role { role: RoleKind::Leader, .. } if group == 0 => "elected",
        Event::Role { role: RoleKind::Leader, .. } => "elected-in-a-group",
        Event::Membership { .. } => "configuration",
        Event::Truncated { .. } => "truncation",
        Event::TransferBegan { .. } => "snapshot",
        Event::Installed { .. } => return world.mark("snapshot-installed"),
        _ => return,
    };
    trigger(world, aim);
}

pub(crate) fn on_job(world: &World, job: &'static str) {
    if job == "adopt" {
        world.current_machine().inspect(|machine| machine.installed_at.set(world.now()));
        trigger(world, job);
    }
}

/// In a seed whose faults stop processes, the old owner of a partition restarts and replays its log slowly.
pub(crate) fn after_move(world: &World, old: &Owner) {
    let Some(machine) = machine_of(world, old).filter(|_| world.setup.wait_fault == "stop") else {
        return;
    };
    let number = machine.number;
    world.spawn(async move {
        let world = crate::world::world();
        if world.is_turbulent() {
            world.kill(&world.machines[number]);
            world.machines[number].stall("apply", world.setup.duration.min(world.now() + SECOND));
        }
    });
}

fn trigger(world: &World, aim: &'static str) {
    world.current_machine().inspect(|machine| trigger_at(world, aim, machine));
}

/// The operator is about to change the role of this machine. A fault may strike it first.
pub(crate) async fn before_command(world: &World, machine: &Machine) {
    let waiting = world.triggers.borrow().0.len();
    aim_at_command(world, machine);
    if world.triggers.borrow().0.len() < waiting {
        sleep(machine.random() % world.setup.election()).await;
    }
}

/// A command or a login begins on this machine. A fault may strike it meanwhile.
pub(crate) fn aim_at_command(world: &World, machine: &Machine) {
    trigger_at(world, "command", machine);
}

fn trigger_at(world: &World, aim: &'static str, machine: &Machine) {
    let waiting = &mut world.triggers.borrow_mut().0;
    waiting.retain(|(_, fault)| !fault.is_closed());
    if let Some(position) = waiting.iter().position(|(wanted, _)| *wanted == aim)
        && waiting.remove(position).1.send(machine.number).is_ok()
    {
        world.mark("fault-on-an-event");
    }
}

async fn victim<'a>(world: &'a World, slot: &Slot) -> Option<&'a Machine> {
    let enabled: Vec<_> = world.machines.iter().filter(|it| it.is_enabled.get()).collect();
    match pick(AIMS, slot.caller) {
        "any" => Some(pick(&enabled, slot.machine)),
        "leader" if world.setup.is_embedded => world.machines.get(world.embedded.leader.get()?),
        "leader" => Some(
            enabled.iter().find(|it| it.leads()).copied().unwrap_or(pick(&enabled, slot.machine)),
        ),
        event => {
            let (sender, fired) = oneshot::channel();
            world.triggers.borrow_mut().0.push((event, sender));
            let number = holdfast_env::timeout(Duration::from_secs(4), fired).await.ok()?.ok()?;
            Some(&world.machines[number])
        }
    }
}

/// A quarter of the faults have a sequel.
async fn fault(world: Rc<World>, slot: Slot) {
    let Some(victim) = victim(&world, &slot).await else { return };
    let sequel = async {
        if slot.one_in("has a sequel", 4) {
            sleep(slot.duration("pause", (10, 800))).await;
            let (kind, variant) = (slot.pick("sequel", SEQUELS), slot.draw("duration"));
            let next = &world.machines[(victim.number + 1) % world.setup.nodes];
            strike(
                &world,
                slot.pick("victim", &[victim, victim, next]),
                Slot { kind, variant, ..slot },
            )
            .await;
        }
    };
    tokio::join!(strike(&world, victim, slot), sequel);
}

/// Every fault ends by the end of the workload.
async fn strike(world: &World, victim: &Machine, slot: Slot) {
    if !world.is_turbulent() {
        return;
    }
    let lasts = slot.duration("lasts", DURATIONS) * world.setup.stretch.pow(2);
    let lasts = lasts.min(world.setup.duration - world.now());
    let until = world.now() + lasts;
    tracing::info!("FAULT {} {} for {} ms", slot.kind, victim.name, lasts / MILLISECOND);
    let keep_down = |machine: &Machine| machine.down_until.set(machine.down_until.get().max(until));
    let stall = |job| victim.stall(job, until);
    match slot.kind {
        "kill" => {
            keep_down(victim);
            world.kill(victim);
        }
        "power-loss" => {
            keep_down(victim);
            world.cut_power(victim);
        }
        "power-loss-inside-a-job" => {
            let disk = victim.disk();
            disk.set_fuse(Some(1 + slot.target as u64 / 2));
            sleep(lasts.min(2 * SECOND)).await;
            disk.set_fuse(None);
        }
        "restart" => {
            keep_down(victim);
            world.stop(victim);
        }
        "blackout" => world.machines.iter().for_each(|machine| world.cut_power(machine)),
        "pause" => {
            let Some(process) = victim.process() else { return };
            world.executor.set_paused(process, true);
            sleep(lasts).await;
            world.executor.set_paused(process, false);
        }
        "stall-log" => stall("persist"),
        "stall-apply" => stall("apply"),
        "stall-streams" => stall("apply-streams"),
        "disk-full" | "disk-error" => disk_fault(world, victim, &slot, lasts).await,
        "stall-pool" => stall("blocking"),
        _ => network_fault(world, &slot, victim.number, lasts).await,
    }
}

pub(crate) async fn network_fault(world: &World, slot: &Slot, victim: usize, lasts: Micros) {
    let others: Vec<_> = (0..world.machines.len()).filter(|it| *it != victim).collect();
    let peer = pick(&others, slot.target);
    let both = |a, b| [(a, b), (b, a)];
    let links: Vec<_> = match slot.kind {
        "isolate" => others.iter().flat_map(|it| both(victim, *it)).collect(),
        "isolate-with-a-peer" => {
            let rest = others.iter().filter(|it| **it != peer);
            rest.flat_map(|it| [both(victim, *it), both(peer, *it)]).flatten().collect()
        }
        "cut-one-link" => both(victim, peer).into(),
        "cut-outgoing" => others.iter().map(|it| (victim, *it)).collect(),
        "cut-incoming" => others.iter().map(|it| (*it, victim)).collect(),
        "slow-link" => {
            world
                .network
                .borrow_mut()
                .set_extra_latency(victim, (5 + 2 * slot.target as u64) * MILLISECOND);
            sleep(lasts).await;
            let mut network = world.network.borrow_mut();
            network.set_extra_latency(victim, 0);
            return network.set_extra_latency(world.machines.len() - 1, world.setup.distance);
        }
        _ => return world.network.borrow_mut().reset(victim),
    };
    links.iter().for_each(|link| world.network.borrow_mut().set_cut(*link, true));
    sleep(lasts).await;
    links.iter().for_each(|link| world.network.borrow_mut().set_cut(*link, false));
}
