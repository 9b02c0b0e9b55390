//! The tour of a read on a deposed leader.

use super::Tour;
use super::stage::{DELAY, NAMES, NODE_1, NODE_2, NODE_3, Stage, applied, has_role};
use crate::check::Violation;
use crate::playground::clients::Level;
use crate::scenario::driver::{MILLI, off_plot};
use crate::trace::Item;
use crate::world::clocks::TRUE_RATE;
use holdfast_consensus::event::RoleKind::Leader;

pub(super) fn read(has_rule: bool) -> Result<Tour, Violation> {
    let mut stage = Stage::of(3)?;
    stage.write(NODE_1, "x", "1")?;
    stage.until("all apply", |world| (NODE_1..=NODE_3).all(|node| applied(world, node) == 3))?;
    stage.say("All three nodes have x=1. A read changes nothing, so it seems that the leader n1 could simply answer it from its own state.");
    stage.split_off(&[NODE_1]);
    stage.world.clock_at(NODE_1, TRUE_RATE / 10);
    let winner = stage.until_role(&[NODE_2, NODE_3], Leader)?;
    stage.write(winner, "x", "2")?;
    stage.until_answered()?;
    stage.expect("n1 believes that it leads", |world| has_role(world, NODE_1, Leader))?;
    let name = NAMES[winner];
    stage.say(&format!("n1 is cut off, and its clock runs slow, so it has not noticed yet. The others have elected {name}, which has acknowledged the write x=2. Two nodes now believe that they are the leader."));
    if !has_rule {
        stage.read(NODE_1, "x", Level::Local)?;
        return stage.end("A client reads x from n1, which answers from its own state. This is Holdfast's local read: it is fast and needs no other node, but it may be out of date, even on a leader.", true, "The read returns x=1 after x=2 was acknowledged.");
    }
    let before = stage.world.trace.items().len();
    stage.world.clock_at(NODE_1, TRUE_RATE);
    stage.read(NODE_1, "x", Level::Linearizable)?;
    // A lost message is never in flight.
    let is_heartbeat = |it: &Item| it.node == Some(NODE_1) && it.what.kind() == "Heartbeat";
    stage.until("n1 sends heartbeats", |it| it.trace.items()[before..].iter().any(is_heartbeat))?;
    stage.wait(DELAY / 2)?;
    stage.say("A client asks n1 for a linearizable read, which must see every write that was acknowledged before it. n1 first sends heartbeats. If a quorum, a majority of the nodes, still accepts it, there cannot be a newer leader.");
    stage.wait(70 * MILLI)?;
    if !stage.clients.is_waiting() {
        return Err(off_plot("the read was answered without a quorum"));
    }
    stage.say("The heartbeats are lost. n1 cannot tell whether x=1 is still current, so it does not answer.");
    stage.heal();
    stage.until_answered()?;
    let caption = format!(
        "The network heals, and n1 learns of term 3. It asks {name} for the commit index, waits until it has applied that much, and only then answers."
    );
    stage.end(&caption, false, "The read returns x=2.")
}
