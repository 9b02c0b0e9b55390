//! Puts an older copy of a member's files back. The member has acknowledged entries since, so it must be fenced.

use super::Drill;
use crate::check::ensure;
use crate::check::finish::{self, eventually, members};
use crate::check::quorum::published;
use crate::clients::request::Request;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{MILLISECOND, SECOND, sleep};
use holdfast_consensus::Micros;
use holdfast_host::Phase;
use holdfast_service::Need;
use std::collections::BTreeMap;

/// How long late peers stay down.
const LATE: Micros = 5 * SECOND;

pub(super) async fn run(drill: &Drill<'_>) {
    let Drill { world, machine, slot, .. } = *drill;
    let of_streams = slot.kind == "rollback-of-streams";
    let prefix = Machine::directory(of_streams.into());
    let request = || Request::by_owner(world, machine.number, Need::Recent);
    let write = async || {
        finish::put(&request()).await?;
        if of_streams { finish::append(request()).await } else { Ok(()) }
    };
    // Afterwards the peers have stored everything about the member but its acknowledgements.
    eventually(world, ("progress", 10 * SECOND), &write).await;
    sleep(SECOND / 2).await;
    let copy = machine.disk().files();
    eventually(world, ("progress", 10 * SECOND), &write).await;
    sleep(SECOND / 2).await;
    // What the peers remember outlasts their restart. They store it every ten seconds, and when they stop.
    let peers = slot.pick("peers", &["run", "restart", "are slow", "crash", "restart", "are late"]);
    let others = || members(world).filter(|it| it.number != machine.number);
    if peers == "crash" {
        sleep(11 * SECOND).await;
    }
    machine.down_until.set(world.now() + SECOND);
    world.kill(machine);
    match peers {
        "crash" => others().for_each(|it| world.cut_power(it)),
        "restart" | "are late" => others().for_each(|it| {
            it.down_until.set(world.now() + if peers == "restart" { SECOND } else { LATE });
            world.stop(it);
        }),
        "are slow" => {
            let leader = others().find(|it| it.leads()).unwrap_or(drill.other());
            world.network.borrow_mut().set_extra_latency(leader.number, 15 * MILLISECOND);
        }
        _ => {}
    }
    // A partition may have moved here since the copy, and the drill must not destroy its records.
    let partitions = format!("{DATA_DIR}/data/");
    let is_restored = |path: &str| path.starts_with(&prefix) && !path.starts_with(&partitions);
    let mut files = machine.disk().files();
    files.retain(|path, _| !is_restored(path));
    files.extend(copy.into_iter().filter(|(path, _)| is_restored(path)));
    let is_known_copy = mark_as_copy(&mut files, slot.one_in("known copy", 2));
    machine.may_fail.set(true);
    world.replace_files(machine, files);
    if is_known_copy && peers == "are late" {
        expect_no_part(drill, of_streams, LATE).await;
    }
    expect_fence(drill, of_streams, peers).await;
}

/// Makes the `peers` file name another inode than its own, or removes it. Returns true if it now reveals the copy.
fn mark_as_copy(files: &mut BTreeMap<String, Vec<u8>>, is_known: bool) -> bool {
    let path = format!("{DATA_DIR}/peers");
    let Some(file) = files.remove(&path).filter(|_| is_known) else { return false };
    let text = String::from_utf8_lossy(&file).replacen("inode=", "inode=1000", 1);
    files.insert(path, text.into_bytes());
    true
}

/// Whether the member is fenced, once its replica runs.
fn is_fenced(machine: &Machine, of_streams: bool) -> Option<bool> {
    let running = published(machine, of_streams.into()).filter(|it| it.phase == Phase::Running);
    Some(running?.replica.as_ref()?.fenced.is_some())
}

/// For this long, the member's replica may run only if it is fenced.
async fn expect_no_part(drill: &Drill<'_>, of_streams: bool, duration: Micros) {
    let Drill { world, machine, .. } = *drill;
    let until = world.now() + duration;
    while is_fenced(machine, of_streams) != Some(true) && world.now() < until {
        if is_fenced(machine, of_streams) == Some(false) {
            world.fail(
                "identity",
                format!("{} took part before it had heard its peers", machine.name),
            );
        }
        sleep(3 * MILLISECOND).await;
    }
}

async fn expect_fence(drill: &Drill<'_>, of_streams: bool, peers: &str) {
    let Drill { world, machine, .. } = *drill;
    let hears_all = !of_streams
        && matches!(peers, "run" | "are slow")
        && world.setup.network_latency <= 5 * MILLISECOND;
    if hears_all {
        expect_no_part(drill, of_streams, 2 * SECOND).await;
    }
    let stays_out = async || {
        ensure!(
            is_fenced(machine, of_streams) == Some(true),
            "{} runs on an older copy of its files",
            machine.name
        );
        Ok(())
    };
    eventually(world, ("identity", 12 * SECOND), &stays_out).await;
    world.mark("rollback-fenced");
    if of_streams && peers == "run" {
        finish::keeps_healthy_streams(world, machine).await;
    } else if !of_streams {
        // The fence outlasts a restart, even if no peer is left to tell.
        members(world).for_each(|it| it.is_enabled.set(it.number == machine.number));
        world.machines.iter().for_each(|it| world.cut_power(it));
        eventually(world, ("identity", 6 * SECOND), &stays_out).await;
    }
}
