//! Generates the situations that random faults seldom produce. Seeds take turns with them.

mod abandon;
mod disaster;
mod incidents;
mod records;
mod rivals;
mod rollback;
mod survivor;

use crate::check::finish::{self, WITHIN, eventually};
use crate::clients::calls::execute;
use crate::clients::export::{Backup, Export};
use crate::clients::operator::{self, voters};
use crate::clients::request::Request;
use crate::slots::{self, Slot, pick};
use crate::storage;
use crate::world::machine::Machine;
use crate::world::{SECOND, World, sleep};
use holdfast_service::Need;
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;

/// For each turn: the incident during the workload, the one after it, the storage scenario, and the end of the run.
/// The number of turns is coprime to that of the pairs of features.
const TURNS: [[&str; 4]; 14] = [
    ["false-alarm", "replaced-by-a-rule", "", ""],
    ["rebalanced", "", "corruption", ""],
    ["", "", "", "import"],
    ["lost-volume", "day-passed", "", "rollback"],
    ["absent-voter", "", "quota", "clone"],
    ["handover", "streams-election", "full-disks", ""],
    ["cut-off", "", "flips", ""],
    ["two-departures", "", "quota-with-history", ""],
    ["live-member", "", "corruption", ""],
    ["", "", "", "recover"],
    ["unfit-newcomer", "idle-ttl", "", "rollback-of-streams"],
    ["wiped-founder", "", "quota", "rival"],
    ["outage", "limits", "", "abandon"],
    ["", "", "distance", ""],
];

fn plan(turn: u64) -> [&'static str; 4] {
    pick(&TURNS, usize::try_from(turn).expect("turns wrap around"))
}

/// The chance, in thousandths, that this turn has one of these situations.
pub(crate) fn share(turn: u64, kinds: &[&str]) -> u64 {
    1000 * u64::from(plan(turn).iter().any(|it| kinds.contains(it)))
}

/// One situation, with the voter that it concerns.
struct Drill<'a> {
    world: &'a Rc<World>,
    slot: Slot,
    machine: &'a Machine,
    /// The number of voters.
    voters: usize,
}

/// Draws the situation in a column of this turn. A tape may name any other.
fn draw(world: &World, number: u64, column: usize) -> Option<Slot> {
    let planned = plan(world.setup.turn)[column];
    let kinds = [""].iter().chain(TURNS.as_flattened().iter().filter(|it| !it.is_empty()));
    let kinds = Vec::from_iter(kinds.map(|it| (*it, u64::from(*it == planned))));
    slots::draw(world, (Stream::Act, Actor::World), number, &kinds)
}

impl<'a> Drill<'a> {
    /// Most situations take a voter away, so this first adds voters until there are three.
    async fn new(world: &'a Rc<World>, slot: Slot) -> Self {
        while voters(world).len() < 3 && !world.setup.is_doomed {
            operator::join(world, &Slot { variant: 1, ..slot }).await;
        }
        let voters = voters(world);
        let machine = &world.machines[pick(&voters, slot.target)];
        tracing::info!("DRILL {} {}", slot.kind, machine.name);
        Self { world, slot, machine, voters: voters.len() }
    }

    /// Another voter.
    fn other(&self) -> &'a Machine {
        let others =
            Vec::from_iter(voters(self.world).into_iter().filter(|it| *it != self.machine.number));
        &self.world.machines[pick(&others, self.slot.machine)]
    }

    fn request(&self) -> Request {
        Request::by_owner(self.world, self.machine.number, Need::Recent)
    }

    /// Retries a step until it succeeds, which it must once the faults have ended.
    async fn retry(&self, step: impl AsyncFnMut() -> Result<(), String>) {
        let left = self.world.setup.duration.saturating_sub(self.world.now());
        eventually(self.world, ("progress", left + WITHIN), step).await;
    }
}

/// Gives the brokers a topic and takes an export, so that a disaster finds records and a backup in place.
pub(crate) async fn before_disaster(world: &Rc<World>) {
    let new = serde_json::json!({ "name": "data-precious", "partitions": 4 });
    let request = || Request::by_owner(world, 0, Need::Recent);
    while world.now() < world.setup.duration / 2 {
        let is_created = incidents::create_topic(request(), &new).await.is_ok();
        sleep(SECOND / 5).await;
        if is_created && execute(request(), Export::with_pause(world, 0)).await.is_ok() {
            return;
        }
    }
}

/// Ends the cluster at once, whatever it is doing, and continues from a member's disk or from the last export.
pub(crate) async fn disaster(world: &Rc<World>, backup: Option<Backup>) {
    let Some(slot) = draw(world, 0, 3) else { return };
    let slot = if backup.is_some() { slot } else { Slot { kind: "recover", ..slot } };
    let (drill, lost) = (Drill::new(world, slot).await, disaster::lose_cluster(world).await);
    match backup.filter(|_| slot.kind == "import") {
        Some(backup) => disaster::import(&drill, backup, lost).await,
        None => world.check("backup", disaster::recover_from(drill, lost).await),
    }
}

/// Causes an incident while the clients and the faults run.
pub(crate) async fn under_load(world: &Rc<World>) {
    let Some(slot) = draw(world, 1, 0) else { return };
    sleep(world.setup.duration.saturating_sub(world.now()) / 8 * slot.pick("start", &[2, 3, 5]))
        .await;
    let _operator = world.operator.lock().await;
    if !voters(world).is_empty() {
        Drill::new(world, slot).await.cause().await;
    }
}

/// Causes what needs an idle cluster. The first incident is repeated if other faults have spoiled it.
pub(crate) async fn run(world: &Rc<World>) {
    let is_spoiled = !world.marks.borrow().contains_key(plan(world.setup.turn)[0]);
    let again = if is_spoiled { draw(world, 4, 0) } else { None };
    for slot in again.into_iter().chain(draw(world, 2, 1)) {
        let drill = Drill::new(world, slot).await;
        finish::until_calm(world).await;
        drill.cause().await;
        finish::run(world).await;
    }
    storage::run(world, draw(world, 3, 2)).await;
    if let Some(slot) = draw(world, 0, 3).filter(|_| !world.setup.is_doomed) {
        let drill = Drill::new(world, slot).await;
        match slot.kind {
            "abandon" => world.check("no-data-loss", abandon::run(&drill).await),
            "clone" => world.check("identity", rivals::clone(&drill).await),
            "rival" => world.check("identity", rivals::run(&drill).await),
            _ => rollback::run(&drill).await,
        }
    }
}
