//! The workload fills a small disk. The nodes stay within their budget, and the cluster needs no operator.

use super::filler::Filler;
use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, members};
use crate::clients::operator::{Command, rules};
use crate::clients::request::Request;
use crate::slots;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_fsm::store::STORE_FILE;
use holdfast_log::{Disk, DiskFile, Mode};
use holdfast_node::error::{Error, Kind};
use holdfast_service::{Context, Need, Service};
use holdfast_sim::choices::{Actor, Stream};
use std::rc::Rc;

/// A `budget` is only a setting. A `volume` also has no more space than that.
const KINDS: &[(&str, u64)] = &[("none", 0), ("budget", 1), ("volume", 1)];

/// True if the keys took so much of the budget that the quota, about a fifth of it, may reject a request.
pub(crate) fn may_be_at_quota(request: &Request) -> bool {
    let keys = request.world.ledger.borrow().metadata.scan("", request.floor);
    let bytes: u64 = keys.iter().map(|(_, value)| value.len() as u64).sum();
    request.world.setup.disk_budget.is_some_and(|budget| bytes >= budget / 8)
}

pub(crate) async fn run(world: &Rc<World>) {
    let Some(budget) = world.setup.disk_budget else { return };
    let Some(slot) = slots::draw(world, (Stream::Act, Actor::World), 3, KINDS) else { return };
    let filler = Filler::new(world, slot).await;
    for machine in members(world).filter(|_| slot.kind == "volume") {
        machine.disk().set_budget(Some(budget));
    }
    let verdict = tokio::select! {
        biased;
        verdict = audit(world, budget) => verdict,
        verdict = fill_and_delete(&filler, budget) => verdict,
    };
    world.check("disk-space", verdict);
    members(world).for_each(|machine| machine.disk().set_budget(None));
}

async fn audit(world: &World, budget: u64) -> Result<(), String> {
    loop {
        for machine in members(world) {
            let (name, used) = (&machine.name, machine.disk().used());
            let files = || {
                Vec::from_iter(
                    machine.disk().files().into_keys().map(|it| (allocated(machine, &it), it)),
                )
            };
            ensure!(used <= budget, "{name} uses {used} of {budget} bytes: {:?}", files());
            let names = machine.disk().list(&format!("{}/store", Machine::directory(0)));
            if names.iter().flatten().any(|it| it.starts_with("export-")) {
                world.mark("export-spooled");
            }
        }
        sleep(10 * MILLISECOND).await;
    }
}

fn allocated(machine: &Machine, path: &str) -> u64 {
    machine.disk().open(path, Mode::Read).and_then(|it| it.allocated()).unwrap_or(0)
}

async fn fill_and_delete(filler: &Filler<'_>, budget: u64) -> Result<(), String> {
    let (world, keys) = (filler.world, filler.keys_in(budget));
    if filler.slot.one_in("history", 3) {
        let enable = async |service: &Service, cx: Context| {
            service.enable_history(&cx).await.map_err(Error::from)
        };
        // Long keys can prevent it.
        Request { need: Need::Current, ..filler.request() }.send(enable).await.ok();
    }
    let has_history = world.ledger.borrow().metadata.latest().revision().is_some();
    // The history of these writes would not fit.
    filler.write((0..keys / 4).map(|it| it % 4)).await?;
    filler.write(0..keys / 10).await?;
    let (exported, written) = tokio::join!(filler.export(200), filler.write(0..keys / 10));
    exported.and(written)?;

    let mut count = keys / 10;
    while !filler.put(count).await.is_err_and(|it| it.kind == Kind::DiskFull) {
        count += 1;
        ensure!(count < keys / 3, "no quota stops the keys at a third of the budget");
    }
    tracing::info!("DRILL the quota is reached at {count} keys");
    world.mark(if has_history { "quota-with-history" } else { "quota-without-history" });
    filler.write((0..count).map(|it| it * 7 % count)).await?;
    let mut changed = rules(world);
    changed["replace_after_s"] = 61.into();
    Command::Rules(changed).repeat(world).await;
    filler.export(0).await?;

    let store = format!("{}/{STORE_FILE}", Machine::directory(0));
    let peaks = Vec::from_iter(members(world).map(|it| (it, allocated(it, &store))));
    // The last value keeps redb from truncating the file.
    filler.delete(0..count - 1).await?;
    filler.write(count..count + 4).await?;
    for (machine, peak) in peaks.into_iter().filter(|_| !has_history) {
        let has_shrunk = async || {
            sleep(SECOND / 2).await;
            let (name, now) = (&machine.name, allocated(machine, &store));
            ensure!(now <= peak / 2, "the store of {name} still has {now} of {peak} bytes");
            Ok(())
        };
        // A failed compaction is retried after a minute.
        eventually(world, ("disk-space", 3 * WITHIN), has_shrunk).await;
        world.mark("space-returned");
    }
    Ok(())
}
