//! Fills the disks, and checks that the nodes stay within their budget and need no operator.

use super::filler::Filler;
use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, members, write};
use crate::clients::operator::set_rule;
use crate::clients::request::Request;
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_fsm::store::STORE_FILE;
use holdfast_log::{Disk, DiskFile, Mode};
use holdfast_node::error::{Error, Kind};
use holdfast_service::{Consistency, Context, Need, Service};

/// The size of the clients' keys and events, each with its overhead.
fn live_bytes(world: &World, index: u64) -> u64 {
    let ledger = world.ledger.borrow();
    let keys = ledger.metadata.scan("", index).into_iter().map(|it| it.0.len() + it.1.len());
    let events = ledger.streams.latest().streams().values().flat_map(|it| &it.events);
    keys.chain(events.map(|it| it.value.len())).map(|it| it as u64 + 60).sum()
}

/// True if they take so much of the budget that the quota, about a fifth of it, may reject a request.
pub(crate) fn may_be_at_quota(Request { world, floor, .. }: &Request) -> bool {
    world.setup.disk_budget.is_some_and(|budget| live_bytes(world, *floor) >= budget / 8)
}

/// The budget is only a setting, or the volumes also have no more space than that.
pub(super) async fn quota(filler: &Filler<'_>) -> Result<(), String> {
    let world = filler.world;
    let Some(budget) = world.setup.disk_budget else { return Ok(()) };
    for machine in members(world).filter(|_| filler.slot.one_in("volume", 2)) {
        machine.disk().set_budget(Some(budget));
    }
    let verdict = tokio::select! {
        biased;
        verdict = audit(world, budget) => verdict,
        verdict = fill_and_delete(filler, budget) => verdict,
    };
    members(world).for_each(|machine| machine.disk().set_budget(None));
    verdict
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
    if filler.slot.kind == "quota-with-history" {
        let enable = async |service: &Service, cx: Context| {
            service.enable_history(&cx).await.map_err(Error::from)
        };
        // Long keys can prevent it.
        Request { need: Need::Current, ..filler.request() }.send(enable).await.ok();
    }
    let has_history = world.ledger.borrow().metadata.latest().revision().is_some();
    let live = live_bytes(world, filler.request().floor);
    let mut count = filler.keys_in((budget / 10).saturating_sub(live));
    // The history of these writes would not fit.
    filler.write((0..keys / 4).map(|it| it % 4)).await?;
    filler.write(0..count).await?;
    let (exported, written) = tokio::join!(filler.export(200), filler.write(0..count));
    exported.and(written)?;

    while !filler.put(count).await.is_err_and(|it| it.kind == Kind::DiskFull) {
        count += 1;
        ensure!(count < keys / 3, "no quota stops the keys at a third of the budget");
    }
    tracing::info!("DRILL the quota is reached at {count} keys");
    world.mark(if has_history { "quota-with-history" } else { "quota-without-history" });
    filler.write((0..count).map(|it| it * 7 % count)).await?;
    set_rule(world, "replace_after_s", 61.into()).await;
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

/// While all disks are full, reads and renewals work, and whatever is not renewed expires.
pub(super) async fn full_disks(filler: &Filler<'_>) -> Result<(), String> {
    let (world, ttl) = (filler.world, 3);
    let put = async |key, length| write(&filler.request(), key, length, Some(1_000 * ttl)).await;
    let grant = async move |it: &Service, cx: Context| Ok(it.grant_lease(&cx, 0, ttl).await?.id);
    // There are no leases while history is off.
    let grant = async || filler.request().send(grant).await.ok();
    let (held, dropped, alive, dead) =
        tokio::join!(put("held", 6), put("dropped", 6), grant(), grant());
    let held = dropped.and(held).map_err(|it| it.message)?;
    let fill = || {
        for machine in members(world) {
            machine.excused_until.set(world.now() + WITHIN);
            machine.disk().set_budget(Some(machine.disk().used()));
        }
    };
    let renew = async move |service: &Service, mut cx: Context| {
        service.renew_key(&cx, "held".to_owned(), held, 1_000 * ttl).await?;
        if let Some(lease) = alive {
            service.renew_leases(&mut cx, vec![lease]).await?;
        }
        service.get(&cx, b"held", Consistency::Linearizable).await.map(drop)
    };
    for _ in 0..40 {
        fill();
        if put("filler", 60_000).await.is_err_and(|it| it.kind == Kind::DiskFull) {
            world.mark("full-disks");
            break;
        }
        // Filling may take longer than the TTL. The renewals that follow must succeed.
        filler.request().send(renew).await.ok();
    }
    for _ in 0..ttl + 2 {
        fill();
        // Leadership may be moving to a member that had space a moment ago.
        let renew = async || filler.request().send(renew).await.map_err(|it| it.message);
        eventually(world, ("expiry", 2 * SECOND), renew).await;
        sleep(SECOND).await;
    }
    members(world).for_each(|machine| machine.disk().set_budget(None));
    let log = &world.ledger.borrow().metadata;
    let exists = |lease| log.latest().leases().contains(&lease);
    ensure!(alive.is_none_or(exists), "a renewed lease ended on full disks");
    let is_left = dead.is_some_and(exists) || log.value(b"dropped", log.end()).is_some();
    ensure!(!is_left, "a key or a lease outlives its TTL on full disks");
    Ok(())
}
