//! Bits flip in the store of a running member, or a sector becomes unreadable. No client, export or snapshot gets a wrong
//! value, and the member heals itself.

use super::damage::{Failure, Victim};
use crate::check::ensure;
use crate::check::finish::{WITHIN, write};
use crate::clients::bulk;
use crate::clients::calls::execute;
use crate::clients::export::{Export, rows_of};
use crate::clients::request::{Request, is_verdict};
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{World, sleep};
use holdfast_fsm::store::STORE_FILE;
use holdfast_log::mem_disk::Op;
use holdfast_service::{Consistency, Context, Need, Service};
use holdfast_sim::damage::Change;
use std::rc::Rc;

/// The bulk data exceeds the caches, so the member must read its file.
pub(crate) async fn run(world: &Rc<World>, machine: &Machine, slot: Slot) -> Result<(), Failure> {
    let victim = Victim { machine, group: 0, slot };
    let keys = bulk::keys(world);
    let request = || Request::by_owner(world, machine.number, Need::Recent);
    machine.may_fail.set(true);
    machine.excused_until.set(world.now() + WITHIN);
    let process = machine.process();
    if slot.one_in("unreadable", 3) {
        victim.directory()?.fail_next(Op::Read, STORE_FILE);
    } else {
        keys.iter().step_by(16).try_for_each(|(key, _)| flip(world, &victim, key))?;
    }
    // Any request may fail until the store is rebuilt.
    for (number, (key, length)) in keys.iter().enumerate() {
        match slot.pick("first use", &["read", "export", "write"]) {
            "read" => read(&request(), key.clone()).await?,
            "export" if number == 0 => drop(execute(request(), Export::with_pause(world, 0)).await),
            "write" if number % 4 == 1 => {
                sleep(bulk::PAUSE).await;
                drop(write(&request(), key, *length, None).await);
            }
            _ => {}
        }
    }
    check_snapshots(world, &victim)?;
    victim.until(world, || victim.is_healthy(world)).await?;
    if machine.process() != process {
        return Err(format!("it has stopped: {:?}", machine.last_error.borrow()).into());
    }
    if victim.directory()?.paths().iter().any(|it| it.starts_with("store/stale-")) {
        world.mark("rebuilt-while-running");
    }
    // The repair is durable, and a start finds the bits that a cache has hidden.
    for _ in 0..2 {
        world.kill(machine);
        machine.excused_until.set(world.now());
        victim.until(world, || victim.is_healthy(world)).await?;
    }
    machine.may_fail.set(false);
    check_snapshots(world, &victim)
}

/// Flips one bit in each copy of a key's value, so that the record still decodes.
pub(super) fn flip(world: &World, victim: &Victim<'_>, key: &str) -> Result<(), Failure> {
    let log = &world.ledger.borrow().metadata;
    let (_, value) = log.value(key.as_bytes(), log.end()).ok_or("a written key is absent")?;
    let file = victim.directory()?.files().remove(STORE_FILE).ok_or("it has no store")?;
    let offset = victim.machine.random() % value.len() as u64;
    let mut copies =
        (0..).zip(file.windows(value.len())).filter(|(_, it)| it[0] == value[0] && it == value);
    copies.try_for_each(|(at, _)| victim.apply(STORE_FILE, Change::Flip(at + offset, 0)))
}

async fn read(request: &Request, key: String) -> Result<(), String> {
    let wanted = key.clone();
    let get = async move |service: &Service, cx: Context| {
        service.get(&cx, wanted.as_bytes(), Consistency::Linearizable).await
    };
    let found = match request.send(get).await {
        Err(error) if !is_verdict(&error) => return Ok(()),
        result => result.ok().map(|it| it.value.value.value),
    };
    let log = &request.world.ledger.borrow().metadata;
    let expected = log.value(key.as_bytes(), log.end()).map(|it| it.1);
    ensure!(found.as_ref() == expected, "it serves a wrong value of {key}");
    Ok(())
}

fn check_snapshots(world: &World, victim: &Victim<'_>) -> Result<(), Failure> {
    let files = victim.machine.synced(0, &["snap/"])?.files();
    for (path, file) in files.iter().filter(|it| it.0.ends_with(".snap")) {
        let (header, rows) =
            rows_of(file).map_err(|why| format!("it has published {path}: {why}"))?;
        let log = &world.ledger.borrow().metadata;
        let compared = log.model(header.last.index.0).compare_image(header, rows);
        compared.map_err(|why| format!("it has published {path}: {:.300}", why.to_string()))?;
    }
    Ok(())
}
