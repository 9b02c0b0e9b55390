//! The tours of replication and of a partitioned leader.

use super::Tour;
use super::stage::{
    DELAY, NAMES, NODE_1, NODE_2, NODE_3, NODE_4, NODE_5, Stage, applied, committed, durable,
    has_role,
};
use crate::check::Violation;
use crate::playground::clients::Level;
use crate::scenario::driver::MILLI;
use holdfast_consensus::event::RoleKind::Leader;
use holdfast_consensus::message::Message;

const MAJORITY: [usize; 3] = [NODE_3, NODE_4, NODE_5];

pub(super) fn commit(has_rule: bool) -> Result<Tour, Violation> {
    let mut stage = Stage::of(5)?;
    stage.world.crash_losing_all(NODE_4);
    stage.world.crash_losing_all(NODE_5);
    if !has_rule {
        return commit_on_two(stage);
    }
    stage.split_off(&[NODE_3]);
    stage.write(NODE_1, "x", "1")?;
    stage.say("A client, a program that uses the cluster, asks the leader n1 to set x to 1. n1 adds this write to its log as entry 3, but does not reply yet. n4 and n5 are down, and n3 is briefly cut off.");
    stage.wait(DELAY / 2)?;
    stage.say("n1 writes the entry to its own disk, and sends it to the followers. This message, AppendEntries, also names the index and term of the previous entry. A follower accepts it only if it has that entry too, so logs cannot have gaps.");
    stage.until("n2 has it", |world| durable(world, NODE_2) == 3)?;
    stage.wait(DELAY + MILLI)?;
    stage.expect("it is not committed", |world| committed(world, NODE_1) == 2)?;
    stage.say("n2 has written the entry to its disk and replied. For each follower, the leader tracks how far their logs match, and what to send next: the two triangles. It now knows of two copies among five nodes. That is no majority, so the client still waits.");
    stage.heal();
    stage.until("n1 commits", |world| committed(world, NODE_1) == 3)?;
    stage.say("n3 returns and stores the entry too. An entry of the leader's own term is committed once the leader knows that it is on the disks of a majority. It will never be lost or changed, and neither will any entry before it. That is why a new leader adds a no-op: it commits what earlier leaders left.");
    stage.until("all apply", |world| {
        [NODE_1, NODE_2, NODE_3].iter().all(|it| applied(world, *it) == 3)
    })?;
    stage.say("Only now does n1 apply the write to its state, x=1, and tell the client that the write succeeded. Its next message tells the followers what is committed, and they apply it too.");
    stage.world.crash_losing_all(NODE_1);
    stage.world.start(NODE_4)?;
    stage.world.start(NODE_5)?;
    stage.wait(150 * MILLI)?;
    stage.world.shorten_timer(NODE_4, 0);
    stage.until_sent(|it| matches!(it, Message::VoteReply { granted: false, .. }))?;
    stage.wait(DELAY)?;
    stage.say("Why is a majority enough? n1 fails, and n4 and n5 return without the entry. n4 tries to become the leader, but n2 and n3 reject it. A node never supports a candidate whose log is older than its own: one that ends in an earlier term, or in the same term at a lower index.");
    let winner = stage.until_role(&[NODE_2, NODE_3], Leader)?;
    stage.until("all apply", |world| (NODE_2..=NODE_5).all(|node| applied(world, node) == 4))?;
    let caption = format!(
        "A winner needs three votes, and any three nodes include one that has the entry. So only a node with the entry can win. {} does, and copies the entry to n4 and n5.",
        NAMES[winner]
    );
    stage.end(&caption, false, "The committed write x=1 survives its leader.")
}

fn commit_on_two(mut stage: Stage) -> Result<Tour, Violation> {
    stage.world.crash_losing_all(NODE_3);
    stage.forge_replies(NODE_3, &[NODE_1]);
    stage.say("Suppose that two copies among five nodes were enough to commit an entry. A real node has no such setting, so the simulator cheats: it forges a third reply, in the name of n3. Only n1 and n2 are running.");
    stage.write(NODE_1, "x", "1")?;
    stage
        .until("both apply", |world| applied(world, NODE_1) == 3 && applied(world, NODE_2) == 3)?;
    stage.say("A client writes x=1. The entry reaches n2, and n1 tells the client that the write succeeded.");
    stage.world.crash_losing_all(NODE_1);
    stage.world.crash_losing_all(NODE_2);
    MAJORITY.iter().try_for_each(|node| stage.world.start(*node))?;
    let winner = stage.until_role(&MAJORITY, Leader)?;
    stage.until("it commits", |world| applied(world, winner) == 3)?;
    stage.say(&format!("n1 and n2 fail, and the other three return. They are a majority, but none of them has the entry. They elect {}, which puts a different entry at index 3.", NAMES[winner]));
    stage.read(winner, "x", Level::Linearizable)?;
    stage.until_answered()?;
    stage.end_unsafe("The client reads x from the new leader, and finds nothing. Two copies were too few, because a majority could be formed without either of them.", "An acknowledged write is lost.")
}

pub(super) fn partition(has_rule: bool) -> Result<Tour, Violation> {
    let mut stage = Stage::of(5)?;
    stage.split_off(&[NODE_1, NODE_2]);
    if has_rule {
        stage.say("The network splits. The leader n1 can reach only n2, and does not know that yet. Such a split is called a partition.");
    } else {
        stage.forge_replies(NODE_3, &[NODE_1]);
        stage.say("The network splits, and the leader n1 can reach only n2. Suppose that it committed entries with the nodes that it can reach. The simulator imitates that by forging replies in the name of n3.");
    }
    stage.write(NODE_1, "x", "1")?;
    stage.wait(5 * DELAY)?;
    stage.expect("only forged replies commit", |it| {
        committed(it, NODE_1) == if has_rule { 2 } else { 3 }
    })?;
    stage.say(match has_rule {
        true => "A client writes x=1 through n1. The entry reaches n2, but two of five are no majority. It is not committed, so no node applies it, and the client gets no reply.",
        false => "A client writes x=1. n1 commits it as entry 3, and tells the client that the write succeeded.",
    });
    let winner = stage.until_role(&MAJORITY, Leader)?;
    let name = NAMES[winner];
    stage.wait(DELAY / 2)?;
    stage.say(&format!("The other three nodes get no heartbeats. They are a majority, so they elect {name} for term 3. They have never seen x=1, and {name} puts its no-op at index 3. n1 still believes that it leads, but in the older term 2."));
    stage.write(winner, "x", "2")?;
    stage.until("they apply", |world| MAJORITY.iter().all(|it| applied(world, *it) == 4))?;
    if !has_rule {
        stage.expect("n1 still leads", |world| has_role(world, NODE_1, Leader))?;
        let caption = format!(
            "Another client writes x=2 through {name}, and is also told that it succeeded. Both sides keep working, with different entries at index 3. This is called split brain, and no later step can keep both promises."
        );
        return stage.end_unsafe(&caption, "The two sides have committed different logs.");
    }
    stage.until("n1 steps down", |world| !has_role(world, NODE_1, Leader))?;
    stage.say(&format!("{name} commits x=2 with three of five nodes. Only one side of a partition can have a majority, so only one side can commit. n1 has stepped down, because no majority has replied to it for a while."));
    stage.heal();
    stage.until("all apply", |world| (NODE_1..=NODE_5).all(|node| applied(world, node) == 4))?;
    stage.until_answered()?;
    let caption = format!(
        "The network heals. n1 and n2 see the newer term and follow {name}, which replaces their entry 3 with its own. That is safe: x=1 was never committed, and no client was told that it succeeded."
    );
    stage.end(&caption, false, "All five logs are equal, and every acknowledged write is in them.")
}
