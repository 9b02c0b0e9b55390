//! Recovers one member although the others are not lost. It may serve only while they have no quorum.

use super::Drill;
use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, is_ready, members, put};
use crate::clients::request::Request;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{SECOND, sleep};
use holdfast_node::restore::recover::{Consent, recover};
use holdfast_service::Need;
use std::path::Path;

pub(super) async fn run(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, .. } = *drill;
    let survivor = drill.other();
    let rest = Vec::from_iter(
        members(world).filter(|it| ![machine.number, survivor.number].contains(&it.number)),
    );
    let write = async |at: &Machine| {
        put(&Request::by_owner(world, at.number, Need::Recent)).await.map(drop)
    };
    let serves_nothing = async || {
        let until = world.now() + 3 * SECOND;
        while world.now() < until {
            let serves = is_ready(machine).is_ok() || write(machine).await.is_ok();
            ensure!(!serves, "{} serves beside the cluster that it came from", machine.name);
            sleep(SECOND / 20).await;
        }
        eventually(world, ("progress", WITHIN), async || write(survivor).await).await;
        Ok::<_, String>(())
    };
    // The other checkers assume one history.
    world.ledger.borrow_mut().is_closed = true;
    machine.is_enabled.set(false);
    world.kill(machine);
    let consent = Consent { others_are_lost: true, accept_loss: true };
    let command = move || recover(Path::new(DATA_DIR), consent, &mut |_, _| {}).map(drop);
    let recovered = world.run_command(machine, command).await;
    ensure!(matches!(recovered, Some(Ok(()))), "the recovery ends with {recovered:?}");
    machine.bootstraps.set(false);
    machine.is_enabled.set(true);
    serves_nothing().await?;
    world.cut_power(machine);
    serves_nothing().await?;
    for it in &rest {
        it.is_enabled.set(false);
        world.kill(it);
    }
    eventually(world, ("progress", WITHIN), async || write(machine).await).await;
    rest.iter().for_each(|it| it.is_enabled.set(true));
    eventually(world, ("progress", WITHIN), async || write(survivor).await).await;
    sleep(2 * SECOND).await;
    serves_nothing().await?;
    world.mark("rival-displaced");
    Ok(())
}
