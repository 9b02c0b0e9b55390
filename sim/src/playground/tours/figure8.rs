//! Figure 8 of the Raft paper on real replicas.

use super::Tour;
use super::stage::Stage;
use crate::check::{Verdict, Violation};
use crate::profile::Limits;
use crate::scenario::driver::{MILLI, SECOND};
use crate::world::World;
use holdfast_consensus::{Index, LogId};

const NODES: [&str; 5] = ["S1", "S2", "S3", "S4", "S5"];
const S1: usize = 0;
const S2: usize = 1;
const S3: usize = 2;
const S4: usize = 3;
const S5: usize = 4;
/// The entry that the figure is about.
const DISPUTED: LogId = LogId::new(2, 3);

/// Runs the figure through its case (d), or else through (e).
pub(super) fn run(is_overwritten: bool) -> Result<Tour, Violation> {
    // One entry at a time, so that the old entry can reach a follower without the new leader's own.
    let limits = Limits { append_bytes: 1, window_messages: 1, ..Limits::USUAL };
    let mut stage = Stage::open(&NODES, 0, limits)?;
    stage.write_to_two()?;
    stage.elect_a_rival()?;
    stage.reach_a_majority()?;
    if is_overwritten { stage.overwrite() } else { stage.commit() }
}

fn ends_at(world: &World, node: usize, id: LogId) -> bool {
    world.status(node).is_some_and(|status| status.durable == id)
}

impl Stage {
    /// Leaves only the links between `hub` and `peers`, so that no other node can win an election.
    fn connect_only(&mut self, hub: usize, peers: &[usize]) {
        self.heal();
        for (from, to) in (0..NODES.len()).flat_map(|a| (0..NODES.len()).map(move |b| (a, b))) {
            let stays =
                (from == hub && peers.contains(&to)) || (to == hub && peers.contains(&from));
            if from != to && !stays {
                self.cut(from, to);
            }
        }
    }

    fn expect_commit(&self, index: u64) -> Verdict {
        self.expect(&format!("{index} is the commit index"), |it| {
            it.committed_index() == Index(index)
        })
    }

    fn write_to_two(&mut self) -> Verdict {
        self.say("This run follows a figure of the Raft paper, with its names and its steps (a) to (e). It shows why only an entry of the leader's own term commits. S1 leads term 2. Entry 1 lists the voters and entry 2 is the leader's no-op, so index 2 of the paper is index 3 here.");
        self.connect_only(S1, &[S2]);
        self.write(S1, "x", "1")?;
        self.until("S2 has the entry", |world| ends_at(world, S2, DISPUTED))?;
        self.say("(a) A client writes x=1. S1 appends it at index 3, but reaches only S2.");
        Ok(())
    }

    fn elect_a_rival(&mut self) -> Verdict {
        self.world.crash(S1, false);
        self.connect_only(S5, &[S3, S4]);
        let has_voted = |world: &World, node| {
            world.status(node).is_some_and(|it| it.hard.term.0 == 3 && it.hard.voted_for.is_some())
        };
        self.until("S5 gets two votes", |world| has_voted(world, S3) && has_voted(world, S4))?;
        self.cut(S5, S3);
        self.cut(S5, S4);
        self.until("S5 leads", |world| ends_at(world, S5, LogId::new(3, 3)))?;
        self.say("(b) S1 crashes, and S5 wins term 3 with the votes of S3 and S4. Then its links are cut. It appends a different entry at index 3, which reaches nobody.");
        Ok(())
    }

    fn reach_a_majority(&mut self) -> Verdict {
        self.world.crash(S5, false);
        self.connect_only(S1, &[S2, S3]);
        self.world.start(S1)?;
        self.until("S1 leads again", |world| ends_at(world, S1, LogId::new(4, 4)))?;
        self.say("S5 crashes. S1 restarts, and can reach only S2 and S3. It wins term 4 with their votes, and appends its no-op at index 4.");
        self.until("S3 receives the entry", |world| {
            world.status(S3).is_some_and(|it| it.last == DISPUTED)
        })?;
        self.cut(S1, S3);
        self.wait(40 * MILLI)?;
        self.expect_commit(2)?;
        self.say("(c) S1 copies x=1 to S3. Then its link to S3 is cut, so the no-op does not follow. x=1 is now on three of five servers and S1 knows it, but it does not commit it.");
        self.say("The entry is from term 2, and S1 leads term 4. A leader counts replicas only for entries of its own term.");
        Ok(())
    }

    fn overwrite(mut self) -> Result<Tour, Violation> {
        self.world.crash(S1, false);
        self.connect_only(S5, &[S3, S4]);
        self.world.start(S5)?;
        self.until("S5 leads again", |world| ends_at(world, S5, LogId::new(5, 4)))?;
        self.say("(d) S1 crashes, and S5 restarts. It can reach only S3 and S4. They vote for it, because its last entry (term 3) is newer than theirs (term 2).");
        self.heal();
        self.world.start(S1)?;
        self.until("all follow S5", |world| {
            (0..NODES.len()).all(|node| ends_at(world, node, LogId::new(5, 4)))
        })?;
        self.wait(100 * MILLI)?;
        self.expect_commit(4)?;
        self.end("S5 overwrites x=1 everywhere, although a majority had stored it. No client was told that it succeeded; had S1 committed it in (c), an acknowledged write would now be lost.", false, "x=1 is overwritten, and was never committed.")
    }

    fn commit(mut self) -> Result<Tour, Violation> {
        self.connect_only(S1, &[S2, S3]);
        self.until("S1 commits", |world| world.committed_index() == Index(4))?;
        self.say("(e) This time S1 stays up and reaches S3 again, so its entry of term 4 is on S2 and S3. That commits index 4, and with it x=1 at index 3.");
        self.world.crash(S1, false);
        self.connect_only(S5, &[S2, S3, S4]);
        self.world.start(S5)?;
        self.wait(SECOND)?;
        self.expect("nobody leads", |world| world.leader().is_none())?;
        self.say("S1 crashes, and S5 asks for votes. The others can reach only S5. S2 and S3 reject it, because their logs end in term 4, so S5 cannot win.");
        self.heal();
        self.until("S5 has the entry", |world| {
            world.status(S5).is_some_and(|it| it.applied.last.index > Index(4))
        })?;
        self.end("Only a server that has x=1 can become the leader. It replaces the entry of S5, and x=1 survives.", false, "x=1 is committed, and survives.")
    }
}
