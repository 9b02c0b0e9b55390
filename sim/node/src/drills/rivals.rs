//! Generates a second claimant to a cluster or a member, and checks that only one of them serves.

use super::Drill;
use crate::check::ensure;
use crate::check::finish::{eventually, is_ready, members, put};
use crate::clients::request::Request;
use crate::second_event;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{MILLISECOND, SECOND, sleep};
use holdfast_consensus::Micros;
use holdfast_node::restore::recover::{Consent, recover};
use holdfast_service::Need;
use std::path::Path;

/// The milliseconds for which the recovered member is down. The longer ones outlast every memory of a peer that expires.
const ABSENCES: (u64, u64) = (5_000, 40_000);

async fn write(drill: &Drill<'_>, at: &Machine) -> Result<(), String> {
    put(&Request::by_owner(drill.world, at.number, Need::Recent)).await.map(drop)
}

/// For this long, none of the `others` serves anything. Then `serving` takes a write.
async fn serves_alone(
    drill: &Drill<'_>,
    serving: &Machine,
    others: &[&Machine],
    duration: Micros,
) -> Result<(), String> {
    let until = drill.world.now() + duration;
    while drill.world.now() < until {
        for other in others {
            let serves = is_ready(other).is_ok() || write(drill, other).await.is_ok();
            ensure!(!serves, "{} serves beside the cluster of {}", other.name, serving.name);
        }
        sleep(SECOND / 20).await;
    }
    drill.retry(async || write(drill, serving).await).await;
    Ok(())
}

/// Recovers one member although the others are not lost. It may serve only once they have no quorum. If it has, they do
/// not take the cluster back when they boot.
pub(super) async fn run(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, slot, .. } = *drill;
    let survivor = drill.other();
    let old = Vec::from_iter(members(world).filter(|it| it.number != machine.number));
    let old_cluster_serves =
        async || serves_alone(drill, survivor, &[machine], 3 * SECOND / 2).await;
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
    old_cluster_serves().await?;
    world.cut_power(machine);
    old_cluster_serves().await?;
    for member in old.iter().filter(|_| slot.one_in("rolling restart", 2)) {
        world.stop(member);
        old_cluster_serves().await?;
        drill.retry(async || is_ready(member)).await;
    }
    world.mark("rival-displaced");

    let keeps_running = |it: &Machine| it.number == survivor.number && slot.one_in("one runs", 2);
    let lost = Vec::from_iter(old.iter().copied().filter(|it| !keeps_running(it)));
    lost.iter().for_each(|it| world.keep_down(it));
    drill.retry(async || write(drill, machine).await).await;
    lost.iter().for_each(|it| it.down_until.set(0));
    second_event::during(world, &lost, serves_alone(drill, machine, &old, 8 * SECOND)).await?;
    serves_alone(drill, machine, &old, SECOND).await?;
    // Its absence does not bring its writes to the old members.
    let absence = slot.duration("absence", ABSENCES);
    machine.down_until.set(world.now() + absence);
    world.cut_power(machine);
    let reconnect = async {
        sleep(absence - SECOND).await;
        old.iter().for_each(|it| world.network.borrow_mut().reset(it.number));
    };
    tokio::join!(serves_alone(drill, machine, &old, absence + 3 * SECOND), reconnect).0
}

/// A copy of a running member starts on another machine. It must not take part, and the original keeps its place.
pub(super) async fn clone(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, .. } = *drill;
    let copy = drill.newcomer().await;
    copy.is_enabled.set(false);
    // Every member has connected to the original by then.
    sleep(2 * SECOND).await;
    let original = machine.node().map(|it| it.peers().me().member);
    // The other checkers assume one machine for each member.
    world.ledger.borrow_mut().is_closed = true;
    copy.is_enabled.set(true);
    world.replace_files(copy, machine.disk().files());
    // The original's disk may be larger.
    copy.disk().set_budget(None);
    copy.acts_as.set(machine.number);
    copy.may_fail.set(true);
    let mut has_opened = false;
    let mut stays_out = async || {
        for _ in 0..100 {
            has_opened |= copy.node().is_some_and(|it| Some(it.peers().me().member) == original);
            sleep(25 * MILLISECOND).await;
            ensure!(is_ready(copy).is_err(), "a copy of {} serves beside it", machine.name);
        }
        Ok(())
    };
    drill.disturbed_elsewhere(stays_out()).await?;
    stays_out().await?;
    ensure!(has_opened, "the copy does not start: {:?}", copy.last_error.borrow());
    eventually(world, ("identity", 5 * SECOND), async || is_ready(machine)).await;
    world.mark("cloned");
    Ok(())
}
