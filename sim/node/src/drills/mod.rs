//! Situations that a seed plays out after the faults have ended.
//!
//! While faults strike at random, almost any rejection or delay has an excuse. A drill causes one known fault in a
//! healthy cluster, so it can require exactly what the manual promises. It also reaches the timers that are longer than
//! the workload.

mod disaster;
mod expiry;
mod members;
mod partitions;
mod records;
mod rivals;
mod rollback;
mod serving;
mod survivor;

use crate::check::finish;
use crate::clients::export::Backup;
use crate::clients::operator::{self, Command, voters};
use crate::slots::{self, Slot, pick};
use crate::storage;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, World, sleep};
use holdfast_consensus::Micros;
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;

/// The cluster is healthy again after each of these. The weights reflect the virtual time that they take.
const DRILLS: &[(&str, u64)] = &[
    ("none", 110),
    ("false-alarm", 12),
    ("lost-volume", 7),
    ("limits", 6),
    ("spread", 10),
    ("next-day", 6),
    ("absent-voter", 4),
    ("live-member", 6),
    ("two-departures", 6),
    ("automatic-replacement", 1),
    ("idle-ttl", 6),
    ("outage", 5),
    ("full-disks", 10),
    ("cut-off", 6),
    ("handover", 5),
    ("unfit-newcomer", 5),
    ("wiped-founder", 3),
    ("streams-election", 6),
];

/// These end the run.
const ROLLBACKS: &[(&str, u64)] =
    &[("none", 12), ("rollback", 3), ("rollback-of-streams", 2), ("clone", 1), ("rival", 2)];

/// One drill, with the voter that it concerns.
struct Drill<'a> {
    world: &'a Rc<World>,
    slot: Slot,
    machine: &'a Machine,
    /// The number of voters.
    voters: usize,
}

impl<'a> Drill<'a> {
    fn draw(world: &'a Rc<World>, number: u64, kinds: &[(&'static str, u64)]) -> Option<Self> {
        let (slot, voters) =
            (slots::draw(world, (Stream::Act, Actor::World), number, kinds)?, voters(world));
        let machine = &world.machines[pick(&voters, slot.target)];
        tracing::info!("DRILL {} {}", slot.kind, machine.name);
        Some(Self { world, slot, machine, voters: voters.len() })
    }

    /// Another voter.
    fn other(&self) -> &'a Machine {
        let others =
            Vec::from_iter(voters(self.world).into_iter().filter(|it| *it != self.machine.number));
        &self.world.machines[pick(&others, self.slot.machine)]
    }
}

/// Repeats a command for a while, without allowing its effect.
async fn insist(world: &Rc<World>, command: &Command, duration: Micros) {
    let until = world.now() + duration;
    for attempt in (1..).take_while(|_| world.now() < until) {
        // Whether it is rejected or stays pending is the cluster's choice.
        command.attempt(world, attempt, 200).await.ok();
        sleep(50 * MILLISECOND).await;
    }
}

/// Gives the brokers a topic, so that a disaster finds records in place.
pub(crate) async fn before_disaster(world: Rc<World>) {
    let new = serde_json::json!({ "name": "data-precious", "partitions": 4 });
    while !world.ledger.borrow().is_closed
        && partitions::create_topic(&world, 0, &new).await.is_err()
    {
        sleep(100 * MILLISECOND).await;
    }
}

/// Ends the cluster at once, whatever it is doing, and continues from a member's disk or from the last export.
pub(crate) async fn disaster(world: &Rc<World>, backup: Option<Backup>) {
    let Some(drill) = Drill::draw(world, 0, &[("none", 0), ("import", 1), ("recover", 1)]) else {
        return;
    };
    let lost = disaster::lose_cluster(world).await;
    match backup.filter(|_| drill.slot.kind == "import") {
        Some(backup) => disaster::import(&drill, backup, lost).await,
        None => world.check("backup", disaster::recover_from(drill, lost).await),
    }
}

pub(crate) async fn run(world: &Rc<World>) {
    // The timers are too short for a quorum that needs the distant machine.
    if world.setup.distance > 0 {
        return;
    }
    if world.setup.has_corruption {
        return storage::run(world).await;
    }
    storage::space::run(world).await;
    storage::flips::run(world).await;
    for number in 1..=2 {
        let Some(mut drill) = Drill::draw(world, number, DRILLS) else { continue };
        // Most drills take a voter away.
        while drill.voters < 3 {
            operator::join(world, &Slot { variant: 1, ..drill.slot }).await;
            drill.voters += 1;
        }
        let (property, verdict) = match drill.slot.kind {
            "spread" => ("placement", partitions::spread(&drill).await),
            "next-day" => ("no-data-loss", partitions::next_day(&drill).await),
            "idle-ttl" => ("expiry", serving::idle_ttl(&drill).await),
            "outage" => ("expiry", expiry::outage(&drill).await),
            "full-disks" => ("expiry", expiry::full_disks(&drill).await),
            "unfit-newcomer" => ("membership", members::unfit_newcomer(&drill).await),
            "wiped-founder" => ("identity", members::wiped_founder(&drill).await),
            "streams-election" => ("no-data-loss", serving::streams_election(&drill).await),
            "false-alarm" => ("no-data-loss", partitions::false_alarm(&drill).await),
            "lost-volume" => ("drain", partitions::lost_volume(&drill).await),
            "limits" => ("placement", partitions::limits(&drill).await),
            "two-departures" => ("membership", members::two_departures(&drill).await),
            "absent-voter" => ("membership", members::absent_voter(&drill).await),
            "live-member" => ("membership", members::live_member(&drill).await),
            "automatic-replacement" => ("membership", members::automatic_replacement(&drill).await),
            "cut-off" => ("health", serving::cut_off(&drill).await),
            "handover" => ("duties", serving::handover(&drill).await),
            other => unreachable!("there is no drill {other}"),
        };
        world.check(property, verdict);
        finish::settle(world).await;
    }
    if let Some(drill) = Drill::draw(world, 0, ROLLBACKS).filter(|it| it.voters >= 3) {
        match drill.slot.kind {
            "clone" => world.check("identity", members::clone(&drill).await),
            "rival" => world.check("identity", rivals::run(&drill).await),
            _ => rollback::run(&drill).await,
        }
    }
}
