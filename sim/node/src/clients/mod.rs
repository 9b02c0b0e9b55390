//! The workload. Each client checks the responses that it receives against the ledger.

mod access;
pub(crate) mod arguments;
pub(crate) mod broker;
mod bursts;
pub(crate) mod calls;
mod catalog;
mod cluster;
mod conditions;
mod confirm;
mod events;
pub(crate) mod export;
mod keys;
pub(crate) mod leases;
pub(crate) mod members;
pub(crate) mod mvcc;
pub(crate) mod operator;
mod oracle;
pub(crate) mod permits;
pub(crate) mod pipeline;
mod reads;
mod remotes;
pub(crate) mod request;
pub(crate) mod streams;
pub(crate) mod topics;
mod waiting;
pub(crate) mod watcher;

use crate::world::{World, sleep};
use calls::Family;
use futures_util::future::join_all;
use holdfast_consensus::Micros;
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;

/// The generated calls. Families that need each other's data are active in the same runs.
const GROUPS: &[(&str, &[Family])] = &[
    ("no-keys", &[mvcc::FAMILY, keys::FAMILY, reads::FAMILY, pipeline::FAMILY, watcher::FAMILY]),
    (
        "no-topics",
        &[
            topics::FAMILY,
            Family::of::<catalog::Query>(55_000),
            Family::of::<confirm::Question>(180_000),
        ],
    ),
    ("no-streams", &[Family::of::<streams::Write>(60_000), events::FAMILY]),
    ("no-exports", &[Family::of::<export::Export>(400_000)]),
    ("no-access", &[access::FAMILY]),
    ("no-brokers", &[leases::FAMILY]),
    ("no-remotes", &[remotes::FAMILY]),
    ("no-status", &[Family::of::<cluster::Query>(80_000), cluster::CONTACT]),
    ("no-operations", &[Family::of::<operator::Operation>(200_000)]),
];
/// Each family has one client. They are numbered in order, and tapes call the first one `c31`.
const FIRST_CLIENT: usize = 30;

fn families() -> impl Iterator<Item = &'static Family> {
    GROUPS.iter().flat_map(|(_, families)| *families)
}

/// For each family, the chance in thousandths that it is active, and when it starts. A feature that is first used late
/// meets faults and membership changes while it is being set up.
fn shares(world: &World) -> Vec<(u64, Micros)> {
    let (mut choices, setup, mut shares) = (world.choices.borrow_mut(), &world.setup, Vec::new());
    choices.enter_at(Stream::Op, Actor::World, 0);
    for (name, families) in GROUPS {
        let is_active = match *name {
            "no-access" if setup.has_users => true,
            "no-brokers" => setup.has_leases,
            "no-exports" if setup.is_doomed => true,
            _ => !choices.chance(*name, 1000 - setup.actors.max(250)),
        };
        let share = if families.len() > 2 { setup.actors.max(750) } else { 1000 };
        let start =
            setup.duration / 8 * choices.choose("start", (0, 8), &[0, 0, 0, 0, 0, 0, 2, 3, 4]);
        shares.extend(families.iter().map(|_| (u64::from(is_active) * share, start)));
    }
    choices.leave();
    shares
}

/// Runs until the workload has ended and every client has its last response.
pub(crate) async fn run(world: Rc<World>) {
    let world = &world;
    let clients = (FIRST_CLIENT..).zip(families()).zip(shares(world));
    let clients = clients.map(|((client, family), (share, start))| async move {
        sleep(start).await;
        family.run(world, client, share).await;
    });
    tokio::join!(bursts::run(world, 19), permits::FAMILY.run(world, 21, 700), join_all(clients));
    leases::finish(world).await;
}

/// The methods of the service for which the simulator generates calls.
pub fn generated_methods() -> impl Iterator<Item = &'static str> {
    families().flat_map(|family| family.methods).map(|(method, _)| *method)
}
