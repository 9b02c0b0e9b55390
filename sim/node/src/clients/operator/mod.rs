//! The operator. It repeats each command until the cluster reports that it is done, and then relies on that.

mod backup;
mod call;
mod command;
mod membership;
mod partitions;

pub(crate) use call::Operation;
pub(crate) use command::Command;
pub(crate) use membership::{change, join, leave, lose, replace, start_empty};
pub(crate) use partitions::{
    archive, create_topic, drain, is_archived, misplace, move_one, resume,
};

use crate::focus::Feature;
use crate::slots::{Slot, Slots, pick};
use crate::world::{MILLISECOND, World};
use holdfast_host::MembershipRequest;
use holdfast_sim::choices::{Actor, Stream};
use serde_json::json;
use std::rc::Rc;

methods! {
    Join "join" 6,
    Leave "leave" 3,
    Replace "replace" 3,
    Transfer "transfer" 4,
    Drain "drain" 2,
    Rebalance "rebalance" 1,
    Move "move" 12,
    Rules "rules" 4,
}

pub(crate) async fn run(world: Rc<World>, client: usize) {
    let is_needed = world.setup.distance > 0 || world.setup.has(Feature::Operations);
    let (place, share) = ((Stream::Op, Actor::Client(client)), if is_needed { 1000 } else { 600 });
    let period = if world.setup.has(Feature::Operations) { 100 } else { 500 };
    let mut slots = Slots::new(&world, place, (period * MILLISECOND, share), Method::ALL)
        .with_idle((!is_needed).into());
    begin(&world).await;
    loop {
        let slot = tokio::select! {
            biased;
            slot = slots.next() => slot,
            slot = crate::waits::membership_change(&world) => Some(slot),
        };
        let Some(slot) = slot else { return };
        let Ok(_operator) = world.operator.try_lock() else { continue };
        let voters = voters(&world);
        // The ledger knows the members once the cluster has bootstrapped.
        if voters.is_empty() {
            continue;
        }
        // The operator attends to a corrupt replica, and destroys no other one meanwhile.
        if world.setup.plan.is("corruption")
            && world.setup.distance == 0
            && slot.one_in("corrupts", 2)
        {
            crate::storage::corrupt(&world, 100 + slot.number).await;
            continue;
        }
        let voter = pick(&voters, slot.target);
        tracing::info!("OPERATOR {} {}", slot.kind, world.machines[voter].name);
        match Method::of(&slot) {
            Method::Join => membership::join(&world, &slot).await,
            // The timers are too short for a quorum that needs the distant machine.
            _ if world.setup.distance > 0 => membership::join(&world, &slot).await,
            Method::Leave if voters.len() > 2 && slot.one_in("lost", 3) => {
                membership::lose(&world, voter, &slot).await;
            }
            Method::Leave if voters.len() > 1 => membership::leave(&world, voter).await,
            Method::Leave => {
                let name = world.machines[voter].name.clone();
                let request =
                    MembershipRequest::Leave { name: name.clone(), lost: slot.one_in("lost", 3) };
                if Command::Change(name, request).attempt(&world, 1, 300).await.is_ok() {
                    world.fail("membership", "the only voter has left");
                }
            }
            Method::Replace if voters.len() > 2 => membership::replace(&world, voter, &slot).await,
            Method::Transfer => {
                let transfer = Command::Lead(world.machines[voter].name.clone());
                transfer.attempt(&world, slot.machine, 1_000).await.ok();
            }
            Method::Drain if voters.len() > 1 => {
                partitions::drain(&world, voter, false).await;
                partitions::resume(&world, voter).await;
            }
            Method::Rebalance => drop(Command::Rebalance.repeat(&world).await),
            Method::Move => partitions::move_one(&world, voter, &slot).await,
            Method::Rules => set_rules(&world, voter, &slot).await,
            Method::Replace | Method::Drain => {}
        }
    }
}

/// Membership changes can take the whole run, so the first backup and the moves of the settings come before them.
async fn begin(world: &Rc<World>) {
    let _operator = world.operator.lock().await;
    let slot = Slot { is_plain: false, ..Slot::plain(world, Method::Move.name()) };
    let voters = voters(world);
    if world.setup.loses_an_owner && voters.len() > 2 {
        let machines = [1, 0].map(|at| &world.machines[voters[at]]);
        return backup::outlive_owner(world, &slot, machines).await;
    }
    let moves = async {
        if world.setup.has_moves && world.setup.distance == 0 && voters.len() > 1 {
            partitions::move_one(world, pick(&voters, slot.target), &slot).await;
        }
    };
    tokio::join!(backup::take(world, &slot), moves);
    if world.setup.plan.is("import") && !voters.is_empty() {
        backup::outdate(world, pick(&voters, slot.machine)).await;
    }
}

/// The machines of the committed voters.
pub(crate) fn voters(world: &World) -> Vec<usize> {
    let members = world.ledger.borrow().metadata.members();
    let votes = |name: &String| members.voters.iter().any(|voter| members.name_of(*voter) == *name);
    world.machines.iter().filter(|it| votes(&it.name)).map(|it| it.number).collect()
}

pub(super) async fn set_rules(world: &Rc<World>, preferred: usize, slot: &Slot) {
    let mut rules = json!({
        "lease_reads_ms": pick(&[None, Some(100), Some(1_000)], slot.variant),
        "prefer_leaders": Vec::from_iter(slot.variant.is_multiple_of(2).then(|| &world.machines[preferred].name)),
        "keep_tombstones_ms": pick(&[1, 1, 1, 1, 604_800_000], slot.variant),
        "join": pick(&["ask", "learner", "voter", "voter"], slot.caller),
        "replace_after_s": 60,
        "check_owners": slot.machine.is_multiple_of(2),
        "rebalance_on_join": slot.machine.is_multiple_of(3),
        "separate_children": slot.one_in("separate", 2),
        "ready_after_sweep": slot.machine.is_multiple_of(5),
    });
    if world.setup.uses(Feature::History) {
        rules["keep_history_ms"] = json!(slot.pick("history", &[Some(1_000), Some(1_000), None]));
        rules["keep_history_bytes"] = json!(slot.pick("history size", &[None, None, Some(4_000)]));
    }
    Command::Rules(rules).repeat(world).await;
}

pub(crate) async fn set_rule(world: &Rc<World>, name: &str, value: serde_json::Value) {
    let mut rules = rules(world);
    rules[name] = value;
    Command::Rules(rules).repeat(world).await;
}

/// The committed cluster rules.
pub(crate) fn rules(world: &World) -> serde_json::Value {
    let log = &world.ledger.borrow().metadata;
    log.record("members", log.end()).clone()
}
