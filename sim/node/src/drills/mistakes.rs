//! What an operator gets wrong while restoring a node other than the first.

use super::Drill;
use super::disaster::{export_folder, rejoin, restore_on};
use super::survivor::Survivor;
use crate::check::ensure;
use crate::clients::operator::Command;
use crate::clients::request::Request;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{SECOND, sleep};
use holdfast_service::next_step::NextStep;
use holdfast_service::repair::Choices;
use holdfast_service::{Context, Need, Service};
use std::path::Path;

const MISTAKES: [&str; 5] = ["none", "late", "skipped", "repeated", "wrong image"];

/// The operator is late, starts the node on its old state, repeats the command, or first gives the node another image.
pub(super) async fn make(drill: &Drill<'_>, machine: &Machine, image: &[u8]) {
    let world = drill.world;
    let was_member = Survivor::read(machine, 0).is_ok_and(|it| it.last.index.0 > 0);
    let mistake = match drill.slot.pick("mistake", &MISTAKES) {
        // A node without an old state would simply join.
        "skipped" if !was_member => "late",
        mistake => mistake,
    };
    tracing::info!("OPERATOR makes a mistake on {}: {mistake}", machine.name);
    match mistake {
        "late" | "skipped" => {
            world.kill(machine);
            machine.may_fail.set(true);
            machine.is_enabled.set(mistake == "skipped");
            sleep(10 * SECOND).await;
            world.check("health", waits_for(drill, machine).await);
        }
        "repeated" => restore_on(drill, machine, image).await,
        "wrong image" => world.check("backup", restore_another_image(drill, machine, image).await),
        _ => {}
    }
}

/// The restored cluster is not done without this node, even if the operator runs a repair too early.
async fn waits_for(drill: &Drill<'_>, absent: &Machine) -> Result<(), String> {
    let repair = Command::Repair(Choices::default());
    if let Err(why) = repair.attempt(drill.world, 1, repair.shortest_timeout_ms()).await {
        tracing::info!("OPERATOR repairs too early: {}", why.message);
    }
    let steps = next_steps(drill).await?;
    ensure!(!steps.is_empty(), "no step is left, although {} was not restored", absent.name);
    Ok(())
}

/// Restores the node from its own last state.
async fn restore_another_image(
    drill: &Drill<'_>,
    machine: &Machine,
    image: &[u8],
) -> Result<(), String> {
    let world = drill.world;
    machine.is_enabled.set(false);
    world.kill(machine);
    let export = || export_folder(Path::new(DATA_DIR));
    // A node that was never a member has no state.
    let Some(Ok((_, other))) = world.run_command(machine, export).await else { return Ok(()) };
    if other == image {
        return Ok(());
    }
    restore_on(drill, machine, &other).await;
    rejoin(machine);
    sleep(5 * SECOND).await;
    ensure!(machine.applied() == 0, "{} joins a cluster from another image", machine.name);
    let steps = next_steps(drill).await?;
    let step = NextStep::RestoreAgain(vec![machine.name.clone()]);
    ensure!(
        steps.contains(&step),
        "{} has another image, but the steps are {steps:?}",
        machine.name
    );
    Ok(())
}

async fn next_steps(drill: &Drill<'_>) -> Result<Vec<NextStep>, String> {
    let request = Request::by_owner(drill.world, drill.machine.number, Need::LastKnown);
    let steps = request.send(async |service: &Service, cx: Context| service.next_steps(&cx).await);
    steps.await.map_err(|why| why.message)
}
