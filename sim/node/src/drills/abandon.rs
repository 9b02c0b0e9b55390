//! Destroys the streams on a majority. Abandoning them must then give every member a new, empty group.

use super::Drill;
use crate::check::ensure;
use crate::check::finish::{self, members};
use crate::check::quorum::GROUPS;
use crate::clients::operator::{Command, voters};
use crate::clients::request::{Request, json};
use crate::world::machine::Machine;
use holdfast_service::{Consistency, Context, Need, Service};

pub(super) async fn run(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    let append = async |at| finish::append(Request::by_owner(world, at, Need::Recent)).await;
    drill.retry(async || append(drill.machine.number).await).await;
    finish::settle(world).await;
    world.ledger.borrow_mut().is_closed = true;
    voters(world)[..=drill.voters / 2]
        .iter()
        .for_each(|it| world.remove_streams(&world.machines[*it]));
    let abandon =
        async || Command::Abandon(GROUPS[1]).attempt(world, drill.slot.machine, 10_000).await;
    // A request that a second event interrupts may have taken effect.
    let is_replaced = |machine: &Machine| {
        machine.node().and_then(|node| node.streams().number()).is_some_and(|it| it != GROUPS[1])
    };
    let replace = async || match abandon().await {
        Err(error) if !members(world).any(is_replaced) => Err(error.message),
        _ => Ok(()),
    };
    drill.disturbed(drill.retry(replace)).await;
    let list = async |service: &Service, cx: Context| {
        service.streams(&cx, None, None, Consistency::Linearizable).await.map(|it| json(&it))
    };
    let left = drill.request().send(list).await;
    ensure!(left.iter().all(|it| it["streams"][0].is_null()), "{left:?} were abandoned");
    let append_everywhere = async || {
        for machine in members(world) {
            drill.retry(async || append(machine.number).await).await;
        }
    };
    drill.disturbed(append_everywhere()).await;
    append_everywhere().await;
    ensure!(abandon().await.is_err(), "a repeated request abandons the new group");
    Ok(())
}
