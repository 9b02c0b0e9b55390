//! The tour of a change from three voters to five.

use super::Tour;
use super::stage::{
    DELAY, NAMES, NODE_1, NODE_2, NODE_3, NODE_4, NODE_5, Stage, applied, committed, durable,
    has_role,
};
use crate::check::Violation;
use crate::profile::Limits;
use crate::scenario::driver::{MILLI, off_plot};
use holdfast_consensus::event::RoleKind::Leader;

const ALL: [usize; 5] = [NODE_1, NODE_2, NODE_3, NODE_4, NODE_5];

pub(super) fn change(has_rule: bool) -> Result<Tour, Violation> {
    let mut stage = Stage::open(&NAMES, 2, Limits::USUAL)?;
    stage.say(match has_rule {
        true => "This cluster has three voters, and n4 and n5 are to join it. The list of voters, the configuration, is itself an entry in the log. Each node uses the newest one that it has, so they cannot all switch at the same moment.",
        false => "Suppose that the cluster switched from three voters to five in one step, and the leader needed only a majority of the new five. The simulator imitates that by forging the reply that the old voters would have to add.",
    });
    stage.world.ask_for_voters(&ALL)?;
    stage.until("all have entry 3", |world| ALL.iter().all(|it| applied(world, *it) == 3))?;
    stage.say("Entry 3 adds n4 and n5 as learners. A learner receives the log but does not vote, so it can catch up without delaying any commit.");
    stage.wait(60 * MILLI)?;
    stage.split_off(&[NODE_2, NODE_3]);
    stage.world.ask_for_voters(&ALL)?;
    stage.until("the new voters have entry 4", |it| {
        durable(it, NODE_4) == 4 && durable(it, NODE_5) == 4
    })?;
    if !has_rule {
        return without_joint_consensus(stage);
    }
    stage.wait(2 * DELAY)?;
    stage.expect("entry 4 is not committed", |world| committed(world, NODE_1) == 3)?;
    stage.say("Entry 4 makes them voters, but a partition keeps it from n2 and n3. It is a joint configuration. Under it, a decision takes joint consensus: a majority of the old three and also a majority of the new five. n1, n4 and n5 are only the latter, so they cannot commit.");
    let winner = stage.until_role(&[NODE_2, NODE_3], Leader)?;
    stage.write(winner, "x", "2")?;
    stage.until_answered()?;
    stage.expect("the other side has committed nothing", |world| committed(world, NODE_1) == 3)?;
    stage.say(&format!("n2 and n3 know only the old configuration, in which they are a majority. They elect {} and commit x=2. That is safe only because the other side cannot commit without one of them.", NAMES[winner]));
    stage.heal();
    stage.until("all follow", |world| ALL.iter().all(|it| applied(world, *it) == 5))?;
    stage.say("The network heals, and the uncommitted joint configuration is replaced. The operator requests the change again.");
    for _ in 0..10 {
        if stage.world.ask_for_voters(&ALL)? {
            stage.until("all apply", |world| ALL.iter().all(|it| applied(world, *it) == 7))?;
            return stage.end("This time both majorities store the joint configuration, entry 6. Once that is committed, the old voters can no longer decide alone, so entry 7 safely switches to the new five.", false, "Five voters, and never two sides that could both commit.");
        }
        stage.wait(50 * MILLI)?;
    }
    Err(off_plot("the change does not finish"))
}

fn without_joint_consensus(mut stage: Stage) -> Result<Tour, Violation> {
    stage.forge_replies(NODE_2, &[NODE_1]);
    stage.write(NODE_1, "x", "1")?;
    stage.until_answered()?;
    stage.say("Entry 4 makes them voters, but a partition keeps it from n2 and n3. It is still labelled joint, but its old majority is forged. n1, n4 and n5 are three of the new five, so they commit the change and a client's write x=1.");
    let winner = stage.until_role(&[NODE_2, NODE_3], Leader)?;
    stage.write(winner, "x", "2")?;
    stage.until_answered()?;
    stage.expect("n1 still leads", |world| has_role(world, NODE_1, Leader))?;
    let caption = format!(
        "n2 and n3 are two of the old three, so they elect {} and commit x=2. Each side has a majority of the configuration that it knows, and the two majorities share no node.",
        NAMES[winner]
    );
    stage.end_unsafe(&caption, "The two sides have committed different logs.")
}
