//! Drills for what clients see while a node is away or leadership changes.

use super::Drill;
use crate::check::ensure;
use crate::check::finish::{self, WITHIN, eventually, members};
use crate::check::rights::{Level, Right};
use crate::clients::operator::{Command, voters};
use crate::clients::request::{Request, inside, json};
use crate::clients::watcher::Watch;
use crate::nemesis::network_fault;
use crate::slots::{Slot, pick};
use crate::world::machine::Machine;
use crate::world::{MILLISECOND, SECOND, World, sleep};
use holdfast_service::keys::{Condition, Put};
use holdfast_service::{Context, Need, Service};
use serde_json::Value;
use std::rc::Rc;
use std::time::Duration;

/// On an idle cluster a key expires on time, however often leadership moves or the leader restarts.
pub(super) async fn idle_ttl(drill: &Drill<'_>) -> Result<(), String> {
    let (world, restarts) = (drill.world, drill.slot.one_in("restarts", 6));
    let (request, ttl_ms) = (
        Request::by_owner(world, drill.machine.number, Need::Recent),
        if restarts { 12_000 } else { 3_000 },
    );
    let value = world.writes.borrow_mut().begin(request.claim(Right::key(Level::Write, "idle")), 6);
    let put =
        Put { key: "idle".to_owned(), value, condition: Condition::None, ttl_ms: Some(ttl_ms) };
    if request
        .send(async |service: &Service, cx: Context| service.put(&cx, put).await)
        .await
        .is_err()
    {
        return Ok(());
    }
    let mut deadline = world.now() + ttl_ms * MILLISECOND + SECOND;
    if restarts {
        // A restart loses the time since the last entry, which is at most five seconds.
        sleep(11 * SECOND).await;
        members(world).for_each(|machine| world.kill(machine));
        deadline += 7 * SECOND;
    } else {
        for turn in 0..3 {
            sleep(700 * MILLISECOND).await;
            let to = &world.machines[pick(&voters(world), drill.slot.machine + turn)];
            Command::Lead(to.name.clone()).attempt(world, 1, 500).await.ok();
        }
    }
    let has_expired = async || {
        let log = &world.ledger.borrow().metadata;
        ensure!(log.value(b"idle", log.end()).is_none(), "a key outlives its TTL of {ttl_ms} ms");
        Ok(())
    };
    eventually(world, ("expiry", deadline.saturating_sub(world.now()).max(SECOND)), has_expired)
        .await;
    world.mark("idle-ttl");
    Ok(())
}

/// The health of each group, as this node reports it.
async fn health(world: &Rc<World>, machine: &Machine, expected: &str) -> Result<(), String> {
    let request = Request::by_owner(world, machine.number, Need::LastKnown);
    let status =
        request.send(async |service: &Service, cx: Context| service.status(&cx, false).await);
    let status = json(&status.await.map_err(|error| error.message)?);
    let groups = status["raft_groups"].as_array().map_or(&[][..], Vec::as_slice);
    let count = 1 + usize::from(world.ledger.borrow().streams.end() > 0);
    let is_expected =
        groups.len() >= count && groups.iter().all(|it: &Value| it["health"] == expected);
    ensure!(is_expected, "{} reports {groups:?} instead of {expected}", machine.name);
    Ok(())
}

/// A node that is cut off says so, and stops authorizing writes. Its watchers are told, and the others keep serving.
pub(super) async fn cut_off(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, slot, .. } = *drill;
    let other = drill.other();
    eventually(world, ("health", WITHIN), async || health(world, other, "healthy").await).await;
    let watch = Watch::of_all(Request::by_owner(world, machine.number, Need::Read), None);
    let watch = holdfast_env::timeout(Duration::from_secs(12), watch.follow(u64::MAX));
    let fault = Slot { kind: "isolate", ..slot };
    let checks = async {
        // A read lease lets a leader pass barriers for up to a second after the cut.
        sleep(4_200 * MILLISECOND).await;
        let readiness =
            inside(world, machine, async |node| Service::new(node).readiness().await).await;
        ensure!(
            readiness.is_none_or(|it| it.is_err()),
            "{} is ready without a quorum",
            machine.name
        );
        let request =
            Request { timeout_ms: 100, ..Request::by_owner(world, machine.number, Need::Recent) };
        let admitted = request.send(async |_: &Service, _| Ok(())).await;
        ensure!(admitted.is_err(), "{} authorizes writes by a stale state", machine.name);
        finish::put(&Request::by_owner(world, other.number, Need::Recent)).await?;
        health(world, other, "degraded").await?;
        health(world, machine, "unavailable").await?;
        finish::keeps_healthy_streams(world, other).await;
        Ok(())
    };
    let outage = async {
        sleep(100 * MILLISECOND).await;
        network_fault(world, &fault, machine.number, 12 * SECOND).await;
    };
    let (watched, verdict, ()) = tokio::join!(watch, checks, outage);
    // The rule for availability objects if the watch stays open for too long.
    // On a slow network, the cut may come before the watch has opened.
    if matches!(watched, Ok(Err(error)) if error.code == "ended") {
        world.mark("cut-off");
    }
    verdict
}

/// A leader that is asked to stop hands over first, and a transfer that is reported has happened.
pub(super) async fn handover(drill: &Drill<'_>) -> Result<(), String> {
    let Drill { world, machine, .. } = *drill;
    Command::Rules(serde_json::json!({})).repeat(world).await;
    let term =
        |machine: &Machine| machine.node()?.published().replica.as_ref().map(|it| it.hard.term);
    Command::Lead(machine.name.clone()).repeat(world).await;
    sleep(100 * MILLISECOND).await;
    // On a slow network or disk, the leader may lose an election at any time.
    if world.setup.network_latency > MILLISECOND || world.setup.disk_latency > 2 * MILLISECOND {
        return Ok(());
    }
    ensure!(machine.leads(), "leadership was transferred to {}, which does not lead", machine.name);
    let (led, since) = (term(machine), world.now());
    world.stop(machine);
    while machine.node().is_some() {
        ensure!(world.now() < since + 3 * SECOND, "{} does not stop", machine.name);
        sleep(5 * MILLISECOND).await;
    }
    sleep(10 * MILLISECOND).await;
    ensure!(
        members(world).any(|it| term(it) > led),
        "{} has stopped without handing over",
        machine.name
    );
    world.mark("handover");
    Ok(())
}

/// A streams group that is electing a leader has not lost its quorum.
pub(super) async fn streams_election(drill: &Drill<'_>) -> Result<(), String> {
    let world = drill.world;
    let leads = |machine: &&Machine| {
        machine.node().is_some_and(|node| node.groups().statuses().iter().any(|it| it.leads()))
    };
    let (Some(leader), Some(asked)) =
        (members(world).find(leads), members(world).find(|it| !leads(it)))
    else {
        return Ok(());
    };
    // The election must fit into the time for which the nodes are polled.
    if world.setup.network_latency > 5 * MILLISECOND || world.setup.disk_latency > 2 * MILLISECOND {
        return Ok(());
    }
    Command::Lead(asked.name.clone()).attempt(world, 1, 500).await.ok();
    leader.down_until.set(world.now() + SECOND);
    world.kill(leader);
    // Slow disks prolong the election, so that for a moment no node knows a leader.
    let until = world.now() + drill.slot.pick("stall", &[0, 120 * MILLISECOND, 120 * MILLISECOND]);
    for machine in members(world) {
        machine.stalls.borrow_mut().insert("persist", until);
    }
    let abandon = async |turn: u64| {
        sleep(turn * 15 * MILLISECOND).await;
        finish::keeps_healthy_streams(world, asked).await;
    };
    futures_util::future::join_all((0..20).map(abandon)).await;
    world.mark("streams-election");
    Ok(())
}
