//! Drills for TTLs and leases while the cluster has no quorum or no disk space.

use super::Drill;
use crate::check::ensure;
use crate::check::finish::{WITHIN, eventually, members};
use crate::check::rights::{Level, Right};
use crate::clients::request::{Request, json, number};
use crate::nemesis::network_fault;
use crate::slots::Slot;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use futures_util::future::join_all;
use holdfast_consensus::Micros;
use holdfast_node::error::Error;
use holdfast_service::keys::{Condition, Put};
use holdfast_service::mvcc::LeaseId;
use holdfast_service::{Consistency, Context, Need, Service};

const TTL: Micros = 6 * SECOND;
const TTL_MS: u64 = TTL / MILLISECOND;
const OUTAGE: Micros = TTL + SECOND;

fn request(drill: &Drill<'_>) -> Request {
    Request::by_owner(drill.world, drill.machine.number, Need::Recent)
}

/// Writes a key with a TTL, and returns the index.
async fn put(drill: &Drill<'_>, key: &'static str, padding: usize) -> Result<u64, Error> {
    let (request, ttl_ms) = (request(drill), Some(TTL_MS));
    let claim = request.claim(Right::key(Level::Write, key));
    let value = drill.world.writes.borrow_mut().begin(claim, padding + 6);
    let put = Put { key: key.to_owned(), value, condition: Condition::None, ttl_ms };
    let written =
        request.send(async |service: &Service, cx: Context| service.put(&cx, put).await).await?;
    Ok(number(&json(&written), "index"))
}

fn exists(world: &World, key: &str) -> bool {
    let log = &world.ledger.borrow().metadata;
    log.value(key.as_bytes(), log.end()).is_some()
}

async fn until_expired(world: &World, key: &str, within: Micros) {
    let has_expired = async || {
        ensure!(!exists(world, key), "the key {key} outlives its TTL");
        Ok(())
    };
    eventually(world, ("expiry", within), has_expired).await;
}

/// The time without a quorum does not count against a TTL, and the rest of it runs afterwards.
pub(super) async fn outage(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, slot, .. } = *drill;
    let begun = world.now();
    if put(drill, "outage", 0).await.is_err() {
        return Ok(());
    }
    let kind = slot.pick("outage", &["one survives", "none survives", "partition", "stall"]);
    match kind {
        "stall" => {
            for follower in members(world).filter(|it| !it.leads()) {
                follower.stalls.borrow_mut().insert("persist", world.now() + OUTAGE);
            }
            // The leader notices only by an entry that does not commit.
            let (written, ()) = tokio::join!(put(drill, "stalled", 0), sleep(OUTAGE));
            ensure!(written.is_err(), "a write commits without the disks of a majority");
        }
        "partition" => {
            let fault = Slot { kind: "isolate", ..slot };
            join_all(members(world).map(|it| network_fault(world, &fault, it.number, OUTAGE)))
                .await;
        }
        _ => {
            let dies = |number| kind == "none survives" || number != machine.number;
            for victim in members(world).filter(|it| dies(it.number)) {
                victim.down_until.set(world.now() + OUTAGE);
                world.kill(victim);
            }
            sleep(OUTAGE).await;
        }
    }
    until_expired(world, "outage", TTL + 3 * SECOND).await;
    // It takes the members a moment to notice an outage.
    let counted = (begun + TTL + OUTAGE).saturating_sub(world.now());
    let limit = if kind == "stall" { 2 * SECOND } else { SECOND };
    ensure!(counted < limit, "{counted} microseconds without a quorum counted against a TTL");
    world.mark("outage");
    Ok(())
}

/// Returns `None` while history is off.
async fn grant(drill: &Drill<'_>) -> Option<LeaseId> {
    let grant = async |service: &Service, cx: Context| {
        service.grant_lease(&cx, 0, TTL / SECOND).await.map_err(Error::from)
    };
    request(drill).send(grant).await.ok().map(|granted| granted.id)
}

/// Reads and renews the key `held`, and renews a lease.
async fn hold(drill: &Drill<'_>, index: u64, lease: Option<LeaseId>) -> Result<(), String> {
    let operation = async move |service: &Service, mut cx: Context| {
        service.renew_key(&cx, "held".to_owned(), index, TTL_MS).await?;
        if let Some(lease) = lease {
            service.renew_leases(&mut cx, vec![lease]).await?;
        }
        service.get(&cx, b"held", Consistency::Linearizable).await.map(drop)
    };
    let held = request(drill).send(operation).await;
    held.map_err(|error| format!("a renewal or a read fails on full disks: {}", error.message))
}

/// While all disks are full, reads and renewals work, and whatever is not renewed expires.
pub(super) async fn full_disks(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    // A small segment has space for only a few renewals, and slow disks take longer than a TTL to fill.
    if world.setup.segment_bytes < 1 << 20 || world.setup.disk_latency > 2 * MILLISECOND {
        return Ok(());
    }
    let (held, first, second) =
        tokio::join!(put(drill, "held", 0), put(drill, "first", 0), put(drill, "second", 0));
    let (Ok(held), Ok(_), Ok(_)) = (held, first, second) else { return Ok(()) };
    let (alive, dead) = tokio::join!(grant(drill), grant(drill));
    let fill = || {
        for machine in members(world) {
            machine.excused_until.set(world.now() + WITHIN);
            machine.disk().set_budget(Some(machine.disk().used()));
        }
    };
    let mut is_full = false;
    for _ in 0..40 {
        fill();
        is_full = put(drill, "filler", 60_000).await.is_err_and(|it| it.code == "disk_full");
        if is_full {
            break;
        }
    }
    for _ in 0..TTL / SECOND + 2 {
        fill();
        // Leadership may be moving to a member that had space a moment ago.
        eventually(world, ("expiry", 2 * SECOND), async || hold(drill, held, alive).await).await;
        sleep(SECOND).await;
    }
    let leases = world.ledger.borrow().metadata.latest().leases();
    ensure!(alive.is_none_or(|it| leases.contains(&it)), "a renewed lease ended on full disks");
    ensure!(dead.is_none_or(|it| !leases.contains(&it)), "a lease outlives its TTL on full disks");
    for key in ["first", "second"] {
        ensure!(!exists(world, key), "the key {key} outlives its TTL on full disks");
    }
    members(world).for_each(|machine| machine.disk().set_budget(None));
    until_expired(world, "held", WITHIN).await;
    if is_full {
        world.mark("full-disks");
    }
    Ok(())
}
