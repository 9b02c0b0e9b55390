//! The workload. Each client checks the responses that it receives against the ledger.

#[macro_use]
mod methods;

pub(crate) mod access;
pub(crate) mod arguments;
pub(crate) mod broker;
pub(crate) mod bulk;
mod bursts;
pub(crate) mod calls;
mod catalog;
pub(crate) mod cluster;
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
pub(crate) mod prepare;
mod reads;
mod remotes;
pub(crate) mod request;
pub(crate) mod streams;
pub(crate) mod topics;
mod waiting;
pub(crate) mod watcher;

use crate::focus::Feature;
use crate::slots::Slot;
use crate::world::World;
use calls::Family;
use futures_util::future::join_all;
use std::rc::Rc;

/// The generated calls.
pub(crate) const GROUPS: &[(Feature, &[Family])] = &[
    (Feature::History, &[mvcc::FAMILY]),
    (Feature::Keys, &[keys::FAMILY, reads::FAMILY, pipeline::FAMILY, watcher::FAMILY]),
    (
        Feature::Topics,
        &[
            topics::FAMILY,
            Family::of::<catalog::Query>(55_000),
            Family::of::<confirm::Question>(180_000),
        ],
    ),
    (Feature::Streams, &[Family::of::<streams::Write>(60_000), events::FAMILY]),
    (Feature::Exports, &[Family::of::<export::Export>(400_000)]),
    (Feature::Access, &[access::FAMILY]),
    (Feature::Brokers, &[leases::FAMILY]),
    (Feature::Remotes, &[remotes::FAMILY]),
    (Feature::Status, &[Family::of::<cluster::Query>(80_000), cluster::CONTACT]),
    (Feature::Operations, &[Family::of::<operator::Operation>(200_000)]),
];
/// Each family has one client. They are numbered in order, and tapes call the first one `c31`.
const FIRST_CLIENT: usize = 30;

fn families() -> impl Iterator<Item = &'static Family> {
    GROUPS.iter().flat_map(|(_, families)| *families)
}

/// Sequences of writes that change, delete or recreate what the calls of a feature rely on.
pub(crate) fn conflicts(feature: Feature) -> Vec<Vec<&'static str>> {
    macro_rules! of {
        ($family:ident: $($($method:ident)+),+) => {
            vec![$(vec![$($family::Method::$method.name()),+]),+]
        };
    }
    let topics = of!(topics: AlterTopic, DeleteTopic, DeleteTopicIf, DeleteTopic CreateTopic, AddSchema, Attach, Detach Attach);
    match feature {
        Feature::Keys | Feature::Exports => {
            of!(keys: Put, Put, Delete, Delete Put, RenewKey, Transact)
        }
        Feature::History => {
            of!(mvcc: Txn, Txn Txn, Txn Compact, RevokeLease GrantLease, RenewLeases, Resign)
        }
        Feature::Topics | Feature::Operations | Feature::Status => topics,
        Feature::Streams => {
            of!(streams: Append, Acknowledge, AlterStream, DeleteStream CreateStream)
        }
        Feature::Access => {
            of!(access: SetRoles, SetPassword, RemoveUser, RemoveUser AddUser, RemoveRole, SetRole)
        }
        Feature::Brokers => {
            of!(leases: BrokerHeartbeat, RegisterBroker, ReleaseBroker, ReleaseBroker RegisterBroker)
        }
        Feature::Remotes => {
            of!(remotes: ChangeRemote, RemoveRemote CreateRemote, ChangeFeed, DetachFeed AttachFeed, AttachFeed)
        }
    }
}

/// Calls the method `slot.kind`.
pub(crate) fn call(world: &Rc<World>, slot: Slot) -> impl Future<Output = ()> + use<> {
    families().find(|it| it.has(slot.kind)).expect("it is a generated method").one(world, slot)
}

/// Runs until the workload has ended and every client has its last response.
pub(crate) async fn run(world: Rc<World>) {
    let world = &world;
    let all = GROUPS.iter().flat_map(|(feature, all)| all.iter().map(|it| (*feature, it)));
    let clients =
        (FIRST_CLIENT..).zip(all).map(|(client, (feature, it))| it.run(world, client, feature));
    let guarded =
        if world.setup.has(Feature::Operations) { Feature::Operations } else { Feature::Topics };
    let permits = permits::FAMILY.run(world, 21, guarded);
    // Delays at its waits would keep the bulk client from filling the disks.
    let bulk = calls::serve(world, Slot::plain(world, "bulk"), Box::pin(bulk::run(world, 24)));
    tokio::join!(
        bursts::run(world, 19),
        bulk,
        permits,
        join_all(clients),
        prepare::maintain(world)
    );
    crate::waits::finish(world).await;
    leases::finish(world).await;
}

/// The methods of the service for which the simulator generates calls.
pub fn generated_methods() -> impl Iterator<Item = &'static str> {
    families().flat_map(|family| family.methods).map(|(method, _)| *method)
}
