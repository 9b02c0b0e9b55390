//! Takes the backup that a restore will use, and then makes it outdated.

use super::{Command, create_topic, drain, resume, set_rule, voters};
use crate::clients::calls::execute;
use crate::clients::export::Export;
use crate::clients::request::Request;
use crate::slots::Slot;
use crate::world::machine::Machine;
use crate::world::{World, sleep};
use holdfast_service::Need;
use serde_json::json;
use std::rc::Rc;

/// The topic whose owner is declared lost after the backup.
const TOPIC: &str = "data-early";
const PARTITIONS: u32 = 3;

/// Exports until an attempt succeeds.
pub(super) async fn take(world: &Rc<World>, slot: &Slot) {
    while world.setup.plan.is("import") && world.backup.borrow().is_none() && world.is_turbulent() {
        // The backup may be older or newer than a move.
        sleep(slot.duration("backup", (50, 800))).await;
        let request = Request::draw(world, &Slot::plain(world, "export"), Need::Read);
        drop(execute(request, Export::with_pause(world, 0)).await);
    }
}

/// Creates a topic and drains a node, so that the records are no longer where the backup has them.
pub(super) async fn outdate(world: &Rc<World>, voter: usize) {
    let request = Request::by_owner(world, voter, Need::Recent);
    create_topic(request, json!({ "name": "data-later", "partitions": 2 })).await.ok();
    if voters(world).len() > 1 {
        drain(world, voter, false).await;
        resume(world, voter).await;
    }
}

/// Takes a backup in which one node owns a whole topic, and then continues that topic on another node without its
/// records. The backup has the rule that rebalances whenever a node joins, so a restore of it wants to move the old copies.
pub(super) async fn outlive_owner(world: &Rc<World>, slot: &Slot, [owner, heir]: [&Machine; 2]) {
    let request = || Request::by_owner(world, heir.number, Need::Recent);
    set_rule(world, "rebalance_on_join", json!(true)).await;
    let topic = json!({ "name": TOPIC, "partitions": PARTITIONS });
    while create_topic(request(), topic.clone()).await.is_err() {
        sleep(slot.duration("retry", (50, 800))).await;
    }
    Command::Rebalance.repeat(world).await;
    move_topic(world, owner, false).await;
    world.backup.take();
    take(world, slot).await;
    world.intents.borrow_mut().lost.insert(owner.name.clone());
    owner.is_enabled.set(false);
    world.cut_power(owner);
    move_topic(world, heir, true).await;
    world.mark("owner-outlived");
}

async fn move_topic(world: &Rc<World>, to: &Machine, lost: bool) {
    for number in 0..PARTITIONS {
        let partition = (TOPIC.to_owned(), number);
        Command::Move { partition, to: to.name.clone(), lost }.repeat(world).await;
    }
}
