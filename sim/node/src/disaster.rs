//! What may end a run: a directory that is rolled back, or the loss of the cluster followed by an import or a recovery.

use crate::check::ensure;
use crate::check::finish::{self, eventually, is_ready, members};
use crate::clients::export::Backup;
use crate::clients::operator::{self, start_empty, voters};
use crate::clients::request::Request;
use crate::clients::streams;
use crate::clients::watcher::Watch;
use crate::slots::pick;
use crate::world::machine::{DATA_DIR, Machine};
use crate::world::{SECOND, World, sleep};
use holdfast_client::watch::Position;
use holdfast_consensus::ClusterId;
use holdfast_host::MembershipRequest;
use holdfast_node::restore::recover::{Consent, recover};
use holdfast_node::restore::{History, restore};
use holdfast_service::keys::ListKeys;
use holdfast_service::{Consistency, Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

const KINDS: &[(&str, u64)] =
    &[("none", 4), ("rollback", 1), ("rollback-of-streams", 1), ("import", 1), ("recover", 1)];

/// `backup` was exported during the run.
pub(crate) async fn run(world: &Rc<World>, backup: Option<Backup>) {
    let (kind, target) = {
        let mut choices = world.choices.borrow_mut();
        choices.enter_at(Stream::Act, Actor::World, 0);
        let drawn = (KINDS[choices.among("disaster", KINDS)].0, choices.pick("node", 60));
        choices.leave();
        drawn
    };
    let machine = &world.machines[pick(&voters(world), target)];
    tracing::info!("DISASTER {kind} {}", machine.name);
    match (kind, backup) {
        ("rollback", _) => roll_back(world, machine, "").await,
        ("rollback-of-streams", _) if world.ledger.borrow().streams.end() > 0 => {
            roll_back(world, machine, "groups/").await
        }
        ("import", Some(backup)) => import(world, machine, backup).await,
        ("recover", _) => recover_from(world, machine).await,
        _ => {}
    }
}

/// Puts back an older copy of the files below `within`. The member has acknowledged entries since, so it must be fenced.
async fn roll_back(world: &Rc<World>, machine: &Machine, within: &str) {
    if voters(world).len() < 3 {
        return;
    }
    let (copy, prefix) = (machine.disk().files(), format!("{DATA_DIR}/{within}"));
    let request = || Request::by_owner(world, machine.number, Need::Recent);
    eventually(world, ("progress", 10 * SECOND), async || finish::put(&request()).await.map(drop))
        .await;
    if !within.is_empty() {
        let append = async || {
            streams::append(request(), streams::NAMES[0]).await?.map_or(Ok(()), |e| Err(e.message))
        };
        eventually(world, ("progress", 10 * SECOND), append).await;
    }
    sleep(SECOND).await;
    // Peers store what they remember every ten seconds, so it also outlasts their restart.
    if machine.random().is_multiple_of(3) {
        sleep(11 * SECOND).await;
        world.machines.iter().for_each(|machine| world.cut_power(machine));
    }
    let mut files = machine.disk().files();
    files.retain(|path, _| !path.starts_with(&prefix));
    files.extend(copy.into_iter().filter(|(path, _)| path.starts_with(&prefix)));
    machine.may_fail.set(true);
    world.replace_files(machine, files);
    let is_fenced = async || {
        let node = machine.node().ok_or("the node is down")?;
        let replica = match within {
            "" => node.published().replica.clone(),
            _ => node.groups().statuses().first().map(|group| group.replica.clone()),
        };
        ensure!(
            replica.is_some_and(|it| it.held.is_some()),
            "{} runs on an older copy of {prefix}",
            machine.name
        );
        Ok(())
    };
    eventually(world, ("identity", 10 * SECOND), is_fenced).await;
    world.mark("rollback-fenced");
}

/// Every machine loses power. Returns a position in the history that ends here.
fn lose_cluster(world: &World) -> Option<Position> {
    let history = members(world).find_map(Machine::node).map(|node| node.history_id());
    world.ledger.borrow_mut().is_closed = true;
    for machine in &world.machines {
        machine.is_enabled.set(false);
        world.cut_power(machine);
    }
    Some(Position { index: 1, history })
}

async fn import(world: &Rc<World>, machine: &Machine, backup: Backup) {
    let (position, name) = (lose_cluster(world), machine.name.clone());
    world.replace_files(machine, BTreeMap::new());
    let new =
        History { cluster: Some(ClusterId(machine.random().into())), epoch: machine.random() | 1 };
    let command = move || {
        holdfast_env::create_disk(Path::new(DATA_DIR)).map_err(|e| e.to_string())?;
        restore(&mut &backup.image[..], Path::new(DATA_DIR), &name, new)
            .map(drop)
            .map_err(|e| e.to_string())
    };
    let imported = world.run_command(machine, command).await;
    world.check("backup", imported.unwrap_or_else(|| Err("the import was interrupted".to_owned())));
    world.cut_power(machine);
    continue_from(world, machine, (backup.metadata, backup.streams), position).await;
    world.mark("imported");
}

/// Recovers one member. Its machine loses power again and again, at any disk operation of the command.
async fn recover_from(world: &Rc<World>, machine: &Machine) {
    // Let the last entries become durable here.
    sleep(SECOND / 2).await;
    let ends = |time| {
        let ledger = world.ledger.borrow();
        (ledger.metadata.end_at(time), ledger.streams.end_at(time))
    };
    let (indexes, position) = (ends(world.now() - SECOND / 2), lose_cluster(world));
    let consent = Consent { others_are_lost: true, accept_loss: false };
    for interruptions in (0..machine.random() % 4).rev().chain([0]) {
        machine.disk().set_fuse((interruptions > 0).then(|| 1 + machine.random() % 150));
        let command = move || recover(Path::new(DATA_DIR), consent, &mut |_, _| {}).map(drop);
        if let Some(result) = world.run_command(machine, command).await {
            world.check("backup", result.map_err(|why| format!("the recovery fails: {why}")));
            break;
        }
        world.mark("recovery-interrupted");
    }
    world.cut_power(machine);
    continue_from(world, machine, indexes, position).await;
    world.mark("recovered");
}

/// Starts the restored node and adds a second one. Both must have the state at these indexes of the old history.
async fn continue_from(
    world: &Rc<World>,
    first: &Machine,
    indexes: (u64, u64),
    old: Option<Position>,
) {
    first.bootstraps.set(false);
    first.is_enabled.set(true);
    eventually(world, ("backup", 20 * SECOND), async || has_state(world, first, indexes).await)
        .await;
    let request = Request::by_owner(world, first.number, Need::Read);
    let watch = Watch { request, prefix: "", position: Rc::new(Cell::new(old)), pace: 0 };
    if !watch.follow(0).await.is_err_and(|error| error.code == "history_changed") {
        world.fail("watch", "a watch continues from a position of the old history");
    }
    let second = &world.machines[(first.number + 1) % world.machines.len()];
    start_empty(world, second, false);
    operator::change(
        world,
        second,
        MembershipRequest::Join { name: second.name.clone(), votes: true },
    )
    .await;
    eventually(world, ("backup", 20 * SECOND), async || has_state(world, second, indexes).await)
        .await;
    let request = || Request::by_owner(world, second.number, Need::Recent);
    eventually(world, ("progress", 10 * SECOND), async || finish::put(&request()).await.map(drop))
        .await;
}

/// Keys with a TTL are left out, because they may have expired since.
async fn has_state(
    world: &Rc<World>,
    machine: &Machine,
    (metadata, events): (u64, u64),
) -> Result<(), String> {
    is_ready(machine)?;
    let request = Request::by_owner(world, machine.number, Need::Read);
    let list = ListKeys { prefix: String::new(), after: None, limit: None, values: true };
    let keys = request.send(async |service: &Service, cx: Context| {
        service.list_keys(&cx, list, Consistency::Linearizable).await
    });
    let found: Vec<_> = keys
        .await
        .map_err(|e| e.message)?
        .value
        .keys
        .into_iter()
        .map(|(key, it)| (key, it.value))
        .collect();
    let expected = world.ledger.borrow().metadata.scan("", metadata);
    let [found, expected] = [found, expected].map(|mut keys| {
        keys.retain(|(_, value)| world.writes.borrow().0[value].ttl_ms.is_none());
        keys
    });
    ensure!(found == expected, "{} has the keys {found:?} instead of {expected:?}", machine.name);
    let expected = world.ledger.borrow().streams.model(events).events(streams::NAMES[0]);
    if !expected.is_empty() {
        let (_, found) =
            streams::events(&request, streams::NAMES[0]).await.map_err(|e| e.message)?;
        ensure!(
            found == expected,
            "{} has the events {found:?} instead of {expected:?}",
            machine.name
        );
    }
    Ok(())
}
