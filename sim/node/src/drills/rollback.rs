//! Puts older copies of the members' files back, although they have acknowledged entries since.
//!
//! Promises: a member is fenced if its peers remember more than it has. Directories that are known to be copies lose no
//! acknowledged write, as long as one member has kept it.

use super::Drill;
use crate::check::ensure;
use crate::check::finish::{self, eventually, members};
use crate::check::quorum::published;
use crate::clients::operator::voters;
use crate::clients::request::Request;
use crate::second_event;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{MILLISECOND, SECOND, sleep};
use holdfast_consensus::Micros;
use holdfast_host::Phase;
use holdfast_service::Need;
use std::collections::BTreeMap;

/// How long late peers stay down.
const LATE: Micros = 5 * SECOND;

type Files = BTreeMap<String, Vec<u8>>;

pub(super) async fn run(drill: &Drill<'_>) {
    let of_streams = drill.slot.kind == "rollback-of-streams";
    // Afterwards the peers have stored everything about the members but their acknowledgements.
    write(drill, of_streams).await;
    if drill.slot.one_in("bare majority", 2) {
        of_a_bare_majority(drill, of_streams).await;
    } else {
        of_one_member(drill, of_streams).await;
    }
}

async fn try_write(drill: &Drill<'_>, at: &Machine, of_streams: bool) -> Result<(), String> {
    let request = || Request::by_owner(drill.world, at.number, Need::Recent);
    finish::put(&request()).await?;
    if of_streams { finish::append(request()).await } else { Ok(()) }
}

async fn write(drill: &Drill<'_>, of_streams: bool) {
    let attempt = async || try_write(drill, drill.machine, of_streams).await;
    eventually(drill.world, ("progress", 10 * SECOND), attempt).await;
    sleep(SECOND / 2).await;
}

/// A bare majority acknowledges a write. Some of its members return as copies, and the others return late. The ledger
/// notices if the write is replaced meanwhile. Then the cluster must serve again.
async fn of_a_bare_majority(drill: &Drill<'_>, of_streams: bool) {
    let Drill { world, machine, slot, .. } = *drill;
    let mut all = Vec::from_iter(voters(world).into_iter().map(|it| &world.machines[it]));
    all.sort_by_key(|it| it.number != machine.number);
    let (holders, absent) = all.split_at(all.len() / 2 + 1);
    let (copies, late) =
        holders.split_at(holders.len() - slot.pick("late", &[1, 1, 2]).min(holders.len() - 1));
    absent.iter().for_each(|it| world.keep_down(it));
    let older = Vec::from_iter(copies.iter().map(|it| it.disk().files()));
    write(drill, of_streams).await;
    holders.iter().for_each(|it| world.keep_down(it));
    for (copy, files) in copies.iter().zip(older) {
        put_back(drill, copy, files, of_streams, true);
    }
    let write_beside = async |returning: &[&Machine]| {
        returning.iter().for_each(|it| it.down_until.set(0));
        let until = world.now() + 2 * LATE;
        while world.now() < until {
            let result = try_write(drill, absent[0], of_streams).await;
            tracing::info!("a write beside the copies ends with {result:?}");
            sleep(SECOND / 2).await;
        }
    };
    second_event::during(world, copies, write_beside(&[copies, absent].concat())).await;
    second_event::during(world, holders, write_beside(late)).await;
    // A fenced copy names its remedy. The cluster needs none while the others are a majority.
    let serves_or_is_fenced = async || {
        let fenced = copies.iter().filter(|it| is_fenced(it, of_streams) == Some(true)).count();
        if 2 * fenced >= all.len() { Ok(()) } else { try_write(drill, absent[0], of_streams).await }
    };
    drill.retry(serves_or_is_fenced).await;
    world.mark("copies-waited");
}

async fn of_one_member(drill: &Drill<'_>, of_streams: bool) {
    let Drill { world, machine, slot, .. } = *drill;
    let copy = machine.disk().files();
    write(drill, of_streams).await;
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
    let is_known_copy = put_back(drill, machine, copy, of_streams, slot.one_in("known copy", 2));
    if is_known_copy && peers == "are late" {
        second_event::during(world, &[machine], expect_no_part(drill, of_streams, LATE)).await;
    }
    expect_fence(drill, of_streams, peers).await;
}

/// Replaces the files of one group by older ones. Returns true if the directory reveals that it is a copy.
fn put_back(
    drill: &Drill<'_>,
    machine: &Machine,
    older: Files,
    of_streams: bool,
    is_known: bool,
) -> bool {
    let prefix = Machine::directory(of_streams.into());
    // A partition may have moved here since the copy, and the drill must not destroy its records.
    let partitions = format!("{DATA_DIR}/data/");
    let is_restored = |path: &str| path.starts_with(&prefix) && !path.starts_with(&partitions);
    let mut files = machine.disk().files();
    files.retain(|path, _| !is_restored(path));
    files.extend(older.into_iter().filter(|(path, _)| is_restored(path)));
    let is_known_copy = mark_as_copy(&mut files, is_known);
    machine.may_fail.set(true);
    drill.world.replace_files(machine, files);
    is_known_copy
}

/// Makes the `peers` file name another inode than its own, or removes it. Returns true if it now reveals the copy.
fn mark_as_copy(files: &mut Files, is_known: bool) -> bool {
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
