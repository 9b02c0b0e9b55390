//! The loss of the cluster under load and during faults, followed by an import or a recovery.

use super::advised::Advised;
use super::survivor::{Survivor, replay};
use super::{Drill, mistakes, records};
use crate::check::acknowledged::{Acknowledged, Ids};
use crate::check::ensure;
use crate::check::finish::{self, WITHIN, eventually, is_ready, members};
use crate::check::ledger::Log;
use crate::check::quota::MEASURED_WITHIN;
use crate::clients::broker::Activity;
use crate::clients::bulk;
use crate::clients::export::Backup;
use crate::clients::operator::voters;
use crate::clients::request::{Request, json};
use crate::clients::streams;
use crate::clients::watcher::Watch;
use crate::second_event;
use crate::storage::errors::plan_failure;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{SECOND, World, sleep};
use bytes::Bytes;
use holdfast_client::watch::Position;
use holdfast_consensus::traits::SnapshotSource;
use holdfast_consensus::{LogId, Micros};
use holdfast_fsm::records::Assignment;
use holdfast_log::Disk;
use holdfast_log::home::SET_ASIDE_PREFIX;
use holdfast_log::layout::EXPECTED_MEMBERS;
use holdfast_node::restore::recover::{Consent, recover};
use holdfast_node::restore::{
    History, ReturningAccess, import_named, offline, restore, restore_member, set_aside, undo,
};
use holdfast_service::keys::ListKeys;
use holdfast_service::next_step::AlarmKind;
use holdfast_service::{Consistency, Context, Need, Service};
use std::path::Path;
use std::rc::Rc;

/// The files of a log that is within its share of a small disk.
const USUAL_LOG_FILES: usize = 10;

/// The history that a disaster has ended.
pub(super) struct Lost {
    position: Position,
    state_epoch: Option<u64>,
    /// The highest index that a client may have seen.
    applied: Option<u64>,
    /// The copies with records on each machine.
    copies: Vec<Vec<(String, Ids)>>,
    acknowledged: Acknowledged,
}

fn applied(machine: &Machine) -> Option<u64> {
    Some(machine.node()?.view()?.held().ok()?.last.index.0)
}

fn state_epoch(machine: &Machine) -> Option<u64> {
    Some(machine.node()?.view()?.held().ok()?.state_epoch)
}

/// Every machine loses power.
pub(super) async fn lose_cluster(world: &World) -> Lost {
    let history = members(world)
        .filter(|it| it.applied() > 0)
        .find_map(Machine::node)
        .map(|node| node.history_id());
    let state_epoch = members(world).find_map(state_epoch);
    let applied = members(world).filter_map(applied).max();
    world.ledger.borrow_mut().is_closed = true;
    world.brokers.set(Activity::Copying);
    for machine in &world.machines {
        machine.down_until.set(Micros::MAX);
        world.cut_power(machine);
    }
    // The faults and the clients' retries end meanwhile.
    sleep(40 * SECOND).await;
    for machine in &world.machines {
        machine.is_enabled.set(false);
        machine.down_until.set(0);
        world.network.borrow_mut().set_extra_latency(machine.number, 0);
    }
    let copies = world.machines.iter().map(|it| records::copies(world, it)).collect();
    let acknowledged = world.records.borrow().clone();
    Lost { position: Position { index: 1, history }, state_epoch, applied, copies, acknowledged }
}

/// Runs an offline command until it completes. The power may fail during the first attempts.
async fn despite_power_loss<T: 'static>(
    world: &World,
    machine: &Machine,
    command: impl FnOnce() -> T + Clone + 'static,
) -> T {
    let mut fuses = vec![150, 20];
    fuses.truncate(usize::try_from(machine.random() % 3).expect("it is small"));
    loop {
        machine.disk().set_fuse(fuses.pop().map(|most| 1 + machine.random() % most));
        match world.run_command(machine, command.clone()).await {
            Some(result) => return result,
            None => world.mark("restore-interrupted"),
        }
    }
}

/// Sets the Raft state of a stopped node aside, as the manual says.
pub(super) async fn set_aside_on(world: &World, machine: &Machine) {
    machine.is_enabled.set(false);
    world.kill(machine);
    world.forget(machine);
    let has_files = machine.disk().list(DATA_DIR).is_ok_and(|files| !files.is_empty());
    let result = despite_power_loss(world, machine, || set_aside(Path::new(DATA_DIR))).await;
    if has_files && result.is_err() {
        world.fail("backup", format!("setting the state aside ends with {result:?}"));
    }
}

/// Starts a node whose state has been set aside.
pub(super) fn rejoin(machine: &Machine) {
    machine.bootstraps.set(false);
    machine.outdated_until.set(0);
    machine.is_enabled.set(true);
}

/// Runs the command that is the same on every node. The list of members may name a machine that is lost.
pub(super) async fn restore_on(drill: &Drill<'_>, machine: &Machine, image: &[u8]) {
    let world = drill.world;
    machine.is_enabled.set(false);
    world.kill(machine);
    world.forget(machine);
    move_long_log_away(world, machine).await;
    let listed = world
        .machines
        .iter()
        .cycle()
        .skip(drill.machine.number)
        .take(drill.slot.pick("listed", &[2, 2, 3]));
    let members = Vec::from_iter(listed.map(|machine| machine.name.clone()));
    let image = image.to_vec();
    let name = machine.name.clone();
    let command = move || {
        restore_member(
            [&mut &image[..], &mut &image[..]],
            "it",
            Path::new(DATA_DIR),
            &name,
            &members,
            ReturningAccess::Accept,
        )
    };
    let last_entry = || Survivor::read(machine, 0).map(|survivor| survivor.last);
    let before = last_entry();
    // After an earlier restore, the log to compare with is already set aside.
    let files = machine.disk().list(DATA_DIR).unwrap_or_default();
    let is_repeated = files.iter().any(|file| file == EXPECTED_MEMBERS);
    let mut result = despite_power_loss(world, machine, command.clone()).await;
    if drill.slot.one_in("undoes", 3)
        && !is_repeated
        && result.as_ref().is_ok_and(|restored| restored.kept.is_some())
    {
        // An attempt that was interrupted at its very end leaves nothing to undo.
        let undone = despite_power_loss(world, machine, || undo(Path::new(DATA_DIR))).await;
        if last_entry() != before {
            world.fail(
                "backup",
                format!(
                    "after {undone:?}, the log ends at {:?} instead of {before:?}",
                    last_entry()
                ),
            );
        }
        result = despite_power_loss(world, machine, command).await;
    }
    world.check("backup", result.map(drop).map_err(|why| format!("a restore fails: {why}")));
    world.cut_power(machine);
}

/// Imports a corrupt copy of the image, which must be rejected, and then the image.
async fn import_on(world: &World, machine: &Machine, image: &[u8], keeps_cluster: bool) {
    let mut corrupt = image.to_vec();
    match usize::try_from(machine.random() % image.len() as u64).expect("it is in memory") {
        at if at % 2 == 0 => corrupt[at] ^= 4,
        at => corrupt.truncate(at),
    }
    move_long_log_away(world, machine).await;
    set_aside_on(world, machine).await;
    for (image, is_intact) in [(corrupt, false), (image.to_vec(), true)] {
        let name = machine.name.clone();
        let dir = Path::new(DATA_DIR);
        let result = if keeps_cluster && is_intact {
            let new = History { cluster: None, epoch: machine.random() | 1 };
            let command = move || Ok(restore(&mut &image[..], dir, &name, new).map(drop)?);
            world.run_command(machine, command).await.expect("the power does not fail")
        } else {
            let command = move || {
                import_named(&mut &image[..], "it", dir, &name, ReturningAccess::Accept).map(drop)
            };
            despite_power_loss(world, machine, command).await
        };
        // An attempt that was interrupted at its very end has already created the member.
        let is_repeated =
            result.as_ref().is_err_and(|why| why.to_string().contains("holds a member"));
        if (result.is_ok() || is_repeated) != is_intact {
            world.fail("backup", format!("an import (intact: {is_intact}) ends with {result:?}"));
        }
    }
    world.cut_power(machine);
    machine.bootstraps.set(false);
}

pub(super) async fn import(drill: &Drill<'_>, backup: Backup, old: Lost) {
    let expected = [(0, backup.metadata), (1, backup.streams)].map(|(group, end)| {
        replay(drill.world.ledger.borrow().log(group), &[], end).expect("they are committed")
    });
    restart(drill, &backup.image, &expected, old).await;
}

/// Continues with the state of an image. A second node that restores it too must refuse to start.
async fn restart(drill: &Drill<'_>, image: &[u8], expected: &[Log; 2], old: Lost) {
    let Drill { world, machine, slot, .. } = *drill;
    let on_every_node = (slot.kind == "import" && !slot.one_in("imports", 3)).then_some(image);
    if slot.kind == "import" {
        match on_every_node {
            Some(image) => restore_on(drill, machine, image).await,
            None => import_on(world, machine, image, false).await,
        }
        world.mark("imported");
    }
    continue_from(drill, expected, old, on_every_node).await;
    let Some(rival) = world.machines.iter().find(|it| !it.is_enabled.get()) else { return };
    import_on(world, rival, image, slot.kind != "import").await;
    rival.may_fail.set(true);
    rival.is_enabled.set(true);
    // The second start must not forget what the first one has found.
    for _ in 0..2 {
        let refuses = async || {
            let why = rival.last_error.take().filter(|it| it.contains("was restored"));
            why.map(drop).ok_or(format!("{} runs a second restored cluster", rival.name))
        };
        eventually(world, ("backup", WITHIN), refuses).await;
    }
    world.mark("second-restore-stopped");
}

/// The voter with the longest log, which the manual tells operators to recover. It must have every committed entry.
fn best_voter(world: &World) -> Result<&Machine, String> {
    let log = &world.ledger.borrow().metadata;
    let ends =
        voters(world).into_iter().map(|it| Ok((Survivor::read(&world.machines[it], 0)?.last, it)));
    let (last, best) =
        ends.collect::<Result<Vec<_>, String>>()?.into_iter().max().unwrap_or_default();
    let committed = log.step(log.end()).map(|it| it.entry.id);
    ensure!(
        Some(last) >= committed,
        "{committed:?} was committed, but the longest log ends at {last}"
    );
    Ok(&world.machines[best])
}

/// Recovers one member. Again and again a disk operation of the command fails, or its machine loses power.
pub(super) async fn recover_from(drill: Drill<'_>, old: Lost) -> Result<(), String> {
    let (world, best) = (drill.world, best_voter(drill.world)?);
    let is_usable = Survivor::read(drill.machine, 0)?.last.index.0 > 1;
    let machine = if is_usable && drill.slot.one_in("any voter", 2) { drill.machine } else { best };
    if drill.slot.one_in("lacks streams", 6) {
        world.remove_streams(machine);
    }
    let [metadata, streams] = [Survivor::read(machine, 0)?, Survivor::read(machine, 1)?];
    let mut consent =
        Consent { others_are_lost: false, accept_loss: drill.slot.one_in("accepts", 4) };
    let mut fuses = vec![150, 150, 60, 20];
    let (record, folder) = loop {
        let fuse = fuses.last().filter(|_| consent.others_are_lost);
        machine.disk().set_fuse(fuse.map(|most| 1 + machine.random() % most));
        let failed = machine.disk().counts().failed;
        (0..machine.random() % 3).for_each(|_| plan_failure(machine));
        let command = move || {
            recover(Path::new(DATA_DIR), consent, &mut |_, _| {}).map_err(|why| why.to_string())
        };
        match world.run_command(machine, command).await {
            Some(Ok(done)) => break done,
            Some(Err(_)) if machine.disk().counts().failed > failed => {}
            Some(Err(_)) if !consent.others_are_lost => consent.others_are_lost = true,
            Some(Err(why)) if !consent.accept_loss && why.contains("--accept-loss") => {
                consent.accept_loss = true
            }
            Some(Err(why)) => return Err(format!("the recovery fails: {why}")),
            None => {
                fuses.pop();
                world.mark("recovery-interrupted");
            }
        }
    };
    ensure!(consent.others_are_lost, "a recovery ran without consent");
    world.cut_power(machine);
    let expected = {
        let (ledger, id) = (world.ledger.borrow(), |(term, index)| LogId::new(term, index));
        // An attempt that was interrupted at its very end has already started a new history.
        let is_repeated = record.old_epoch != 0;
        let through = if is_repeated { metadata.last } else { id(record.through) };
        let events = match record.streams.map(|it| it.through) {
            Some(Some(_)) if is_repeated => streams.history(&ledger.streams, streams.last)?,
            Some(Some(through)) => streams.history(&ledger.streams, id(through))?,
            lost => {
                let is_told = consent.accept_loss || lost.is_none();
                ensure!(
                    is_told && streams.last.index.0 <= 1,
                    "a recovery dropped the streams through {}",
                    streams.last
                );
                Log::default()
            }
        };
        [metadata.history(&ledger.metadata, through)?, events]
    };
    let export = move || export_folder(&Path::new(DATA_DIR).join(folder));
    machine.disk().clear_failures();
    let image = world.run_command(machine, export).await.expect("the power does not fail");
    let (last, image) = image.map_err(|why| format!("the old files cannot be exported: {why}"))?;
    ensure!(last == record.through, "the old files end at {last:?}, not at {:?}", record.through);
    restart(&Drill { machine, ..drill }, &image, &expected, old).await;
    world.mark("recovered");
    Ok(())
}

/// Returns the last entry and the metadata image of the state that was set aside in this folder.
pub(super) fn export_folder(folder: &Path) -> Result<((u64, u64), Vec<u8>), String> {
    let mut state = offline::state(folder, 0, true, false).map_err(|why| why.to_string())?;
    let mut image = Vec::new();
    while let Some(chunk) = state.image.next_chunk().map_err(|why| why.to_string())? {
        image.extend_from_slice(&chunk);
    }
    Ok(((state.last.term.0, state.last.index.0), image))
}

/// Returns false if there were none.
pub(super) fn move_old_states_away(machine: &Machine) -> bool {
    let disk = machine.disk();
    let prefix = format!("{DATA_DIR}/{SET_ASIDE_PREFIX}");
    let paths = Vec::from_iter(disk.paths().into_iter().filter(|path| path.starts_with(&prefix)));
    for path in &paths {
        let (folder, _) = path.rsplit_once('/').expect("it has the prefix");
        disk.unlink(path).and_then(|()| disk.sync_dir(folder)).expect("the disk has no fault");
    }
    !paths.is_empty()
}

/// Starts the restored node and adds a second one. Both must have the state of these logs of metadata and streams.
async fn continue_from(drill: &Drill<'_>, expected: &[Log; 2], old: Lost, image: Option<&[u8]>) {
    let Drill { world, machine: first, .. } = *drill;
    first.bootstraps.set(false);
    first.is_enabled.set(true);
    second_event::during(world, &[first], await_state(world, first, expected)).await;
    await_state(world, first, expected).await;
    // Otherwise a tombstone of the old history would permit deletions in the new one.
    if state_epoch(first) <= old.state_epoch {
        world.fail("backup", "the restored state has the epoch of the old history");
    }
    if applied(first) <= old.applied {
        world.fail("backup", "the restored log reuses indexes of the old history");
    }
    let request = Request::by_owner(world, first.number, Need::Read);
    let watch = Watch::of_all(request, Some(old.position));
    if old.position.history.is_some()
        && !watch.follow(0).await.is_err_and(|error| error.code == "history_changed")
    {
        world.fail("watch", "a watch continues from a position of the old history");
    }
    world
        .machines
        .iter()
        .filter(|it| it.number != first.number)
        .for_each(|it| drop(it.owner.take()));
    let second = &world.machines[(first.number + 1) % world.machines.len()];
    let was_member = Survivor::read(second, 0).is_ok_and(|it| it.last.index.0 > 0);
    if drill.slot.one_in("an old member returns", 2) && was_member {
        second.may_fail.set(true);
        second.is_enabled.set(true);
        sleep(SECOND).await;
        await_state(world, first, expected).await;
        if drill.voters > 2 && is_ready(second).is_ok() {
            world.fail("backup", format!("{} serves with its old directory", second.name));
        }
    }
    add_survivors(drill, second, expected, &old, image).await;
}

/// The actions that bring a restored cluster to the point at which its partitions can be repaired.
const STEPS_BEFORE_REPAIR: [&str; 7] =
    ["wait", "inspect", "start", "start_or_upgrade", "recover_group", "promote", "resolve_alarm"];

/// Starts a second node, and follows the advice until the cluster serves every surviving record.
async fn add_survivors(
    drill: &Drill<'_>,
    second: &Machine,
    expected: &[Log; 2],
    old: &Lost,
    image: Option<&[u8]>,
) {
    let Drill { world, machine: first, .. } = *drill;
    // The node starts on its own records, or on those of a machine that does not return.
    let third = &world.machines[(second.number + 1) % world.machines.len()];
    let is_renamed = drill.slot.one_in("renamed", 3);
    if is_renamed {
        world.replace_files(second, third.disk().files());
    }
    let mut survivors = [old.copies[first.number].clone(), records::copies(world, second)].concat();
    match image.filter(|_| !is_renamed) {
        Some(image) => {
            mistakes::make(drill, second, image).await;
            restore_on(drill, second, image).await;
        }
        None => {
            move_long_log_away(world, second).await;
            set_aside_on(world, second).await;
        }
    }
    rejoin(second);
    sleep(SECOND).await;
    let may_return = !is_renamed && drill.slot.one_in("a third survives", 2);
    let operator =
        Advised::new(world, &expected[0], Vec::from_iter(may_return.then_some(third.number)));
    let join = operator.follow_until(|_| is_ready(second).is_ok());
    second_event::during(world, &[first, second], join).await;
    await_state(world, second, expected).await;
    if world.setup.disks.percent > 0 {
        move_old_states_away(first);
        move_old_states_away(second);
        sleep(MEASURED_WITHIN).await;
        bulk::make_room(world).await;
    }
    let request = || Request::by_owner(world, second.number, Need::Recent);
    eventually(world, ("progress", 10 * SECOND), async || finish::put(&request()).await.map(drop))
        .await;
    // A rule may have added the node as a learner.
    operator.follow_until(|step| !STEPS_BEFORE_REPAIR.contains(&step.action())).await;
    // The advice may already have brought the third node back.
    let of_third = old.copies[third.number].iter().filter(|_| third.is_enabled.get());
    let present = Vec::from_iter(survivors.iter().chain(of_third).cloned());
    let are_served = async || {
        placements(first)?.iter().try_for_each(|row| records::are_served(world, &present, row))
    };
    eventually(world, ("no-data-loss", WITHIN), are_served).await;
    world.check("no-data-loss", records::are_kept(world, &survivors, [first, second]));
    second_event::during(world, &[first, second], operator.follow()).await;
    operator.follow().await;
    if third.is_enabled.get() {
        survivors.extend(old.copies[third.number].clone());
    }
    let are_repaired =
        async || records::are_repaired(world, &survivors, &expected[0], &placements(first)?);
    eventually(world, ("no-data-loss", WITHIN), are_repaired).await;
    let announced = operator.announced.take();
    let no_loss_is_silent = async || {
        let rows = placements(first)?;
        records::no_loss_is_silent(
            world,
            &old.acknowledged,
            &announced,
            &survivors,
            &expected[0],
            &rows,
        )
    };
    eventually(world, ("no-data-loss", WITHIN), no_loss_is_silent).await;
}

pub(super) fn placements(machine: &Machine) -> Result<Vec<Assignment>, String> {
    let rows = machine.node().and_then(|node| node.view()?.placements(None, 1000).ok());
    Ok(rows.ok_or("the placements cannot be read")?.value)
}

async fn all_keys(request: &Request) -> Result<Vec<(Bytes, Bytes)>, String> {
    let mut found: Vec<(Bytes, Bytes)> = Vec::new();
    loop {
        let after = found.last().map(|(key, _)| key.clone());
        let list = ListKeys { prefix: String::new(), after, limit: None, values: true };
        let page = request.send(async |service: &Service, cx: Context| {
            service.list_keys(&cx, list, Consistency::Linearizable).await
        });
        let page = page.await.map_err(|e| e.message)?.value;
        found.extend(page.keys.into_iter().map(|(key, it)| (key, it.value)));
        if !page.more {
            return Ok(found);
        }
    }
}

/// Does what the alarm of a full disk says.
pub(super) fn relieve_full_disks(world: &World) {
    for machine in &world.machines {
        let alarms = machine.node().map(|node| node.alarms()).unwrap_or_default();
        if alarms.iter().any(|alarm| alarm.kind == AlarmKind::DiskFull) {
            move_old_states_away(machine);
        }
    }
}

/// A log that was waiting for a snapshot does not fit beside a restored state at the quota.
async fn move_long_log_away(world: &World, machine: &Machine) {
    let files = machine.disk().list(&format!("{DATA_DIR}/log")).unwrap_or_default();
    if world.setup.disks.percent == 100 && files.len() > USUAL_LOG_FILES {
        set_aside_on(world, machine).await;
        move_old_states_away(machine);
    }
}

async fn await_state(world: &Rc<World>, machine: &Machine, expected: &[Log; 2]) {
    let check = async || has_state(world, machine, expected).await;
    eventually(world, ("backup", 20 * SECOND), check).await;
}

/// Keys with a TTL are left out, because they may have expired since.
async fn has_state(
    world: &Rc<World>,
    machine: &Machine,
    [metadata, events]: &[Log; 2],
) -> Result<(), String> {
    is_ready(machine)?;
    let request = Request::by_owner(world, machine.number, Need::Read);
    let found = all_keys(&request).await?;
    let expected = metadata.scan("", metadata.end());
    let [found, expected] = [found, expected].map(|mut keys| {
        keys.retain(|(key, _)| !crate::clients::mvcc::may_expire(metadata.latest(), key));
        keys
    });
    ensure!(found == expected, "{} has the keys {found:?} instead of {expected:?}", machine.name);
    let found = machine.node().and_then(|node| node.view()?.whole_topics(None, 1000).ok());
    let [found, expected] =
        [found.ok_or("the topics cannot be read")?.value, metadata.latest().topics()].map(|all| {
            Vec::from_iter(
                all.into_iter().map(|it| (it.topic.stamp.name, it.topic.partitions, it.details)),
            )
        });
    ensure!(found == expected, "{} has the topics {found:?} instead of {expected:?}", machine.name);
    let expected = events.latest().events(streams::NAMES[0]);
    if !expected.is_empty() {
        let read = async |service: &Service, cx: Context| {
            service.read_events(&cx, streams::NAMES[0].to_owned(), streams::from_start()).await
        };
        let found = streams::events(&json(&request.send(read).await.map_err(|e| e.message)?.1));
        ensure!(
            found == expected,
            "{} has the events {found:?} instead of {expected:?}",
            machine.name
        );
    }
    Ok(())
}
