//! The tours of an election, a split vote and pre-vote.

use super::Tour;
use super::stage::{
    DELAY, NAMES, NODE_1, NODE_2, NODE_3, NODE_4, NODE_5, Stage, applied, has_role, term,
};
use crate::check::{Verdict, Violation};
use crate::scenario::driver::MILLI;
use crate::world::World;
use holdfast_consensus::Term;
use holdfast_consensus::event::RoleKind::{Candidate, Follower, Leader, PreCandidate};
use holdfast_consensus::message::Message;

const FOLLOWERS: [usize; 4] = [NODE_2, NODE_3, NODE_4, NODE_5];

fn is_heartbeat(message: &Message) -> bool {
    matches!(message, Message::Append { entries, .. } if entries.is_empty())
}

pub(super) fn election(has_rule: bool) -> Result<Tour, Violation> {
    let mut stage = Stage::of(5)?;
    if !has_rule {
        return two_leaders(stage);
    }
    stage.say("Five servers, called nodes, each keep a copy of one log: a numbered list of entries. Raft keeps the copies equal, even if some nodes fail. Only one node, the leader, adds entries. Here that is n1, and the others are its followers.");
    stage.say("Each row shows the log of one node, and each box is an entry. Its number is called its index. So far there are only two, which Raft wrote for itself. Ignore the marks and bars until the third tour. Time is divided into numbered terms, and n1 leads term 2.");
    stage.wait(60 * MILLI)?;
    stage.until_sent(is_heartbeat)?;
    stage.say("The ring around each follower is its election timer. Every 50 ms the leader sends heartbeats, the grey dots. Each one resets the timer to a random time between 150 and 300 ms.");
    stage.world.crash_losing_all(NODE_1);
    stage.wait(130 * MILLI)?;
    stage.say("n1 loses power. Nobody tells the followers. They only stop receiving heartbeats, so their timers run down.");
    let first = stage.until_role(&FOLLOWERS, PreCandidate)?;
    let name = NAMES[first];
    stage.wait(DELAY / 2)?;
    stage.say(&format!("The timer of {name} runs out first. It becomes a pre-candidate, and asks the others whether they would vote for it. This trial is called a pre-vote, and a later tour explains it."));
    stage.until_sent(|it| matches!(it, Message::Vote { pre: false, .. }))?;
    stage.expect("it is the candidate", |world| has_role(world, first, Candidate))?;
    stage.say(&format!("They would, so {name} becomes a candidate. Each election starts a new term, here term 3. {name} votes for itself and asks for the other votes; the dots inside it count them. Click on a message to read it."));
    stage.until_sent(|it| matches!(it, Message::VoteReply { pre: false, granted: true, .. }))?;
    stage.say("A node has one vote in each term. It writes that vote to its disk before it replies, so that it cannot forget it in a crash. A plus on a reply means that the vote is granted.");
    stage.until("it wins", |world| has_role(world, first, Leader))?;
    stage.wait(DELAY / 2)?;
    stage.say(&format!("{name} wins with its third vote. Three of five are a majority: more than half of all nodes, running or not. As the new leader, {name} adds an empty entry, a no-op, and sends it to the others."));
    stage
        .until("all have the no-op", |world| FOLLOWERS.iter().all(|it| applied(world, *it) == 3))?;
    stage.split_off(&[NODE_2, NODE_3]);
    stage.until("it steps down", |world| world.leader().is_none())?;
    stage.wait(420 * MILLI)?;
    stage.expect("nobody leads", |world| world.leader().is_none())?;
    stage.say(&format!("Why a majority? Suppose that the network splits the running nodes into two pairs. {name} steps down, because it no longer hears from a majority. Neither pair can tell whether the other is dead or still working, and neither has three votes. So the cluster waits."));
    // A head start for n4 avoids a split vote, which is the subject of the next tour.
    stage.world.cut(NODE_5, NODE_1);
    stage.world.start(NODE_1)?;
    stage.until_role(&[NODE_4], Candidate)?;
    stage.world.mend(NODE_5, NODE_1);
    let winner = stage.until_role(&[NODE_1, NODE_4, NODE_5], Leader)?;
    stage.until("it commits", |world| applied(world, winner) == 4)?;
    let caption = format!(
        "n1 restarts and reaches n4 and n5, so that side has three votes and elects {}. The other side cannot do the same. Any two majorities share at least one node, and that node votes only once in a term.",
        NAMES[winner]
    );
    stage.end(&caption, false, "A term never has two leaders.")
}

fn two_leaders(mut stage: Stage) -> Result<Tour, Violation> {
    stage.say("Suppose that two of five nodes were enough to win an election or to accept a write. A real node has no such setting, so the simulator cheats: it forges a third reply, in the name of n1.");
    stage.world.crash_losing_all(NODE_1);
    stage.split_off(&[NODE_2, NODE_3]);
    stage.forge_replies(NODE_1, &FOLLOWERS);
    stage.wait(100 * MILLI)?;
    stage.say("n1 loses power, and the network splits the other nodes into two pairs.");
    let leaders = [
        stage.until_role(&[NODE_2, NODE_3], Leader)?,
        stage.until_role(&[NODE_4, NODE_5], Leader)?,
    ];
    stage.until("both commit", |world| leaders.iter().all(|it| applied(world, *it) == 3))?;
    stage.expect("both lead term 3", |world| leaders.iter().all(|it| term(world, *it) == 3))?;
    let [one, other] = leaders.map(|node| NAMES[node]);
    stage.say(&format!("Each pair elects a leader. {one} and {other} both lead term 3, and neither knows of the other."));
    stage.write(leaders[0], "x", "1")?;
    stage.write(leaders[1], "x", "2")?;
    stage.until("all apply", |world| FOLLOWERS.iter().all(|it| applied(world, *it) == 4))?;
    let caption = format!(
        "One client writes x=1 through {one}, and another writes x=2 through {other}. Both are told that their write is entry 4. When the network heals, one of the writes must be lost."
    );
    stage.end_unsafe(&caption, "Two leaders in one term: the logs disagree.")
}

fn both_campaign(world: &World, in_term: u64) -> bool {
    [NODE_2, NODE_3].iter().all(|it| has_role(world, *it, Candidate) && term(world, *it) == in_term)
}

/// Runs until n2 and n3, whose timers are equal, both request votes.
fn start_tie(stage: &mut Stage, in_term: u64) -> Verdict {
    stage.until_sent(|it| matches!(it, Message::Vote { pre: false, .. }))?;
    stage.expect("both campaign", |world| both_campaign(world, in_term))
}

/// Runs until the rejections have arrived.
fn end_tie(stage: &mut Stage, in_term: u64) -> Verdict {
    stage.wait(3 * DELAY)?;
    stage.expect("neither wins", |world| both_campaign(world, in_term))
}

fn endless_tie(mut stage: Stage) -> Result<Tour, Violation> {
    stage.say("Suppose that all election timers had the same length. The simulator imitates that: it shortens the longer of the two timers to match the other. The leader n1 has just lost power.");
    for in_term in 3..=4 {
        start_tie(&mut stage, in_term)?;
        end_tie(&mut stage, in_term)?;
        match in_term {
            3 => stage.say("n2 and n3 time out together. Each votes for itself in term 3, and rejects the other."),
            4 => stage.say("Their timers restarted together, so they also run out together. Term 4 ends in the same tie."),
            _ => {}
        }
    }
    stage.end("In the Raft of the paper, this could go on forever. Nothing is lost, but the cluster cannot accept a write, although a majority is running. Holdfast would break the next tie by member id.", true, "No leader is elected.")
}

pub(super) fn split_vote(has_rule: bool) -> Result<Tour, Violation> {
    let mut stage = Stage::of(3)?;
    stage.world.crash_losing_all(NODE_1);
    stage.tied = Some([NODE_2, NODE_3]);
    stage.wait(60 * MILLI)?;
    if !has_rule {
        return endless_tie(stage);
    }
    stage.tied = None;
    stage.say("This cluster has three nodes, so a majority is two. The leader n1 has just lost power. Suppose that, by bad luck, the timers of n2 and n3 run out at the same moment.");
    start_tie(&mut stage, 3)?;
    stage.say("Both become candidates in term 3. Each votes for itself, and asks for the vote of the other.");
    stage.until_sent(|it| matches!(it, Message::VoteReply { pre: false, granted: false, .. }))?;
    stage.say("Each has already used its only vote of this term, so it rejects the other. A minus on a reply means a rejection.");
    end_tie(&mut stage, 3)?;
    stage.say("This is a split vote: each candidate has one vote and needs two. Term 3 will never have a leader. But each node has drawn a new random timeout, so the two rings differ.");
    let first = stage.until_role(&[NODE_2, NODE_3], PreCandidate)?;
    let name = NAMES[first];
    stage.until_sent(|it| matches!(it, Message::Vote { pre: false, .. }))?;
    stage.say(&format!(
        "{name} times out first and starts term 4. The other node has not voted in that term yet."
    ));
    stage.until("it commits", |world| {
        has_role(world, first, Leader) && applied(world, first) == 3
    })?;
    let caption = format!(
        "It grants its vote, and {name} wins. Raft does not prevent a tie. Random timeouts only make it unlikely to happen again."
    );
    stage.end(&caption, false, "The second election succeeds.")
}

pub(super) fn pre_vote(has_rule: bool) -> Result<Tour, Violation> {
    let mut stage = Stage::of(3)?;
    stage.split_off(&[NODE_3]);
    stage.wait(100 * MILLI)?;
    if !has_rule {
        return without_pre_vote(stage);
    }
    stage.say("n3 is cut off from the network. n1 and n2 are still a majority, so they need no new leader. But n3 cannot know that: to n3, the leader seems to be dead.");
    stage.until_role(&[NODE_3], PreCandidate)?;
    stage.wait(DELAY / 2)?;
    stage.say("n3 times out. Before it starts a new term, it asks whether it could win one. This is the pre-vote, and it changes nothing on any node.");
    stage.wait(700 * MILLI)?;
    stage.expect("n3 keeps its term", |world| term(world, NODE_3) == 2)?;
    stage.say("Nobody replies, so n3 keeps asking. However long that takes, it stays in term 2.");
    stage.heal();
    stage.until("n3 follows", |world| has_role(world, NODE_3, Follower))?;
    stage.wait(60 * MILLI)?;
    stage.expect("n1 still leads", |world| {
        world.leader() == Some(NODE_1) && term(world, NODE_1) == 2
    })?;
    stage.end("The network heals, and n3 follows n1 again at the next heartbeat. A pre-vote would now be rejected, because the other nodes have a working leader.", false, "n1 leads term 2 without interruption.")
}

fn without_pre_vote(mut stage: Stage) -> Result<Tour, Violation> {
    stage.say("Suppose that a node started a new term at every timeout. A real node has no such setting, so the simulator cheats: it forges a yes to each pre-vote of n3, which is cut off from the network.");
    for next in 3..=5 {
        stage.until_role(&[NODE_3], PreCandidate)?;
        let asked = Term(next);
        stage.world.forge(
            NODE_2,
            NODE_3,
            Message::VoteReply { term: asked, pre: true, asked, granted: true },
        )?;
        stage.wait(DELAY)?;
        if next == 3 {
            stage.say("n3 times out and starts term 3. Its requests for votes are lost, so it cannot win.");
        }
    }
    stage.expect("n3 has raised its term", |world| term(world, NODE_3) == 5)?;
    stage.say("Each timeout starts another term. n3 has reached term 5, while n1 and n2 work undisturbed in term 2.");
    stage.heal();
    stage.until_sent(|it| matches!(it, Message::AppendReply { result: Err(_), .. }))?;
    stage.say(
        "The network heals. n3 rejects the next heartbeat, because term 2 is older than its own.",
    );
    stage.until("n1 steps down", |world| world.leader().is_none())?;
    stage.end("A node that sees a newer term must adopt it and become a follower, so n1 steps down. The cluster accepts no writes until the next election. An unreliable link would cause this again and again.", true, "A working leader is deposed.")
}
