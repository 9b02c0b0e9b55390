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
pub(crate) mod pipeline;
mod reads;
mod remotes;
pub(crate) mod request;
pub(crate) mod streams;
mod topics;
pub(crate) mod watcher;

use crate::world::World;
use calls::Family;
use futures_util::future::join_all;
use std::rc::Rc;

/// The generated calls. Each family has one client, whose number on a tape is its position plus [`FIRST_FAMILY`].
pub(crate) const FAMILIES: &[Family] = &[
    // Keys and revisions.
    mvcc::FAMILY,
    keys::FAMILY,
    reads::FAMILY,
    pipeline::FAMILY,
    watcher::FAMILY,
    // Topics and streams.
    Family::of::<topics::Write>(55_000),
    Family::of::<catalog::Query>(55_000),
    Family::of::<confirm::Question>(180_000),
    Family::of::<streams::Write>(60_000),
    Family::of::<events::Query>(70_000),
    Family::of::<export::Export>(400_000),
    // Users, brokers and remotes.
    access::FAMILY,
    leases::FAMILY,
    remotes::FAMILY,
    // The cluster.
    Family::of::<cluster::Query>(80_000),
    cluster::CONTACT,
    // The operator.
    Family::of::<operator::Operation>(200_000),
];
const FIRST_FAMILY: usize = 30;

/// Runs until the workload has ended and every client has its last response.
pub(crate) async fn run(world: Rc<World>) {
    let world = &world;
    let generated = (FIRST_FAMILY..).zip(FAMILIES).map(|(client, it)| it.run(world, client));
    tokio::join!(bursts::run(world, 19), join_all(generated));
    leases::finish(world).await;
}

/// The methods of the service for which the simulator generates calls.
pub fn generated_methods() -> impl Iterator<Item = &'static str> {
    FAMILIES.iter().flat_map(|family| family.methods).map(|(method, _)| *method)
}
