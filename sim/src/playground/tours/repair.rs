//! The tour of a corrupt entry that only one other node has.

use super::Tour;
use super::stage::{NAMES, NODE_1, NODE_2, NODE_3, Stage, applied};
use crate::check::Violation;
use crate::playground::clients::Level;
use crate::scenario::driver::{MILLI, SECOND, off_plot};
use crate::world::World;
use crate::world::script::Part;
use holdfast_consensus::event::RoleKind::Leader;
use holdfast_consensus::message::Message;

fn is_corrupt(world: &World) -> bool {
    world.status(NODE_2).is_some_and(|status| status.damaged.is_some())
}

pub(super) fn repair(has_rule: bool) -> Result<Tour, Violation> {
    let mut stage = Stage::of(3)?;
    stage.world.crash_losing_all(NODE_3);
    let before = stage.world.image(NODE_2);
    for key in ["x", "y"] {
        stage.write(NODE_1, key, "1")?;
        stage.until_answered()?;
    }
    // A log records within about a second that its last write was complete.
    stage.wait(2 * SECOND)?;
    stage.say("While n3 is down, the writes x=1 and y=1 are committed on n1 and n2. Raft relies on a disk to keep what it has stored. Real disks sometimes do not.");
    stage.world.crash_losing_all(NODE_1);
    stage.world.crash_losing_all(NODE_2);
    if stage.world.corrupt_entry(NODE_2)? != Some(3) {
        return Err(off_plot("entry 3 cannot be corrupted"));
    }
    stage.world.start(NODE_2)?;
    stage.until("n2 notices", is_corrupt)?;
    stage.say("n1 and n2 lose power, and a bit flips on the disk of n2. When n2 restarts, the checksum of entry 3 is wrong. The only intact copy of that entry is on n1, which is still down.");
    if !has_rule {
        stage.world.excuse_violations();
        stage.world.crash(NODE_2, false);
        stage.world.restore(NODE_2, &before, Part::Whole);
        stage.world.start(NODE_2)?;
        stage.say("Suppose that n2 cut off its log at the corrupt entry, as it would after an incomplete write. A real node never does that, so the simulator shortens the log behind its back.");
        stage.world.start(NODE_3)?;
        let winner = stage.until_role(&[NODE_2, NODE_3], Leader)?;
        stage.read(winner, "x", Level::Linearizable)?;
        stage.until_answered()?;
        let caption = format!(
            "n3 returns. The two logs look equally complete, so {} wins an election and puts a new entry at index 3. A client that reads x finds nothing.",
            NAMES[winner]
        );
        return stage.end_unsafe(&caption, "One flipped bit has lost two acknowledged writes.");
    }
    stage.world.start(NODE_3)?;
    stage.until_sent(|it| matches!(it, Message::VoteReply { granted: false, .. }))?;
    stage.say("n3 returns and tries to become the leader. n2 has kept the corrupt entry and all later ones. It knows that its log is newer, and rejects n3.");
    stage.wait(500 * MILLI)?;
    stage.until_sent(|it| matches!(it, Message::Repair { .. }))?;
    stage.expect("nobody leads", |world| world.leader().is_none())?;
    stage.say("n2 cannot lead either, because it could not send entry 3 to anyone. So the cluster waits, although a majority is running, while n2 keeps asking its peers for that entry. The purple message is such a request.");
    stage.world.start(NODE_1)?;
    stage.until_sent(
        |it| matches!(it, Message::RepairReply { entries, .. } if !entries.is_empty()),
    )?;
    stage.say("n1 returns and sends its copy. n2 has stored the term and checksum of each entry in a second place, so it can verify that this is the right one.");
    stage.until("all apply", |world| {
        !is_corrupt(world) && (NODE_1..=NODE_3).all(|it| applied(world, it) == 5)
    })?;
    stage.end(
        "n2 repairs its log. A leader is elected, and n3 catches up.",
        false,
        "Both writes survive on all three nodes.",
    )
}
