//! What the tours of Raft are written with.
//!
//! The replicas always follow the rules. A tour shows a rule's absence from the outside, mostly by
//! forging the replies that the rule waits for. The checkers must then object, unless only
//! availability suffers.

use super::Tour;
use crate::check::{Verdict, Violation};
use crate::playground::clients::{Clients, Level};
use crate::playground::events;
use crate::playground::sentences::FORGED;
use crate::profile::{Limits, Setup};
use crate::scenario::driver::{MILLI, SECOND, off_plot};
use crate::trace::{self, Trace, What};
use crate::world::World;
use crate::world::script::Script;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::message::Message;
use holdfast_consensus::{Index, LogId, Micros};
use std::collections::VecDeque;

pub(super) const NAMES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
pub(super) const NODE_1: usize = 0;
pub(super) const NODE_2: usize = 1;
pub(super) const NODE_3: usize = 2;
pub(super) const NODE_4: usize = 3;
pub(super) const NODE_5: usize = 4;
/// The time that every message takes.
pub(super) const DELAY: Micros = 10 * MILLI;

/// Clocks run at different rates, so equal timers may end this far apart.
const CLOCK_ROUNDING: Micros = 10;

/// Repeats each reply in the name of a node that has not seen the request, so that it counts twice.
struct Echo {
    from: usize,
    /// The nodes whose replies are repeated.
    to: Vec<usize>,
    /// The last message that was looked at.
    seen: trace::Copy,
    /// The receivers and results of the acknowledgements that were mentioned.
    mentioned: Vec<(usize, Option<LogId>)>,
    due: VecDeque<(Micros, usize, Message)>,
}

pub(super) struct Stage {
    pub(super) world: Script,
    pub(super) clients: Clients,
    cuts: Vec<(usize, usize)>,
    echo: Option<Echo>,
    /// Two nodes whose election timers are kept equal.
    pub(super) tied: Option<[usize; 2]>,
}

pub(super) fn has_role(world: &World, node: usize, role: RoleKind) -> bool {
    world.status(node).is_some_and(|status| status.role == role)
}

pub(super) fn term(world: &World, node: usize) -> u64 {
    world.status(node).map_or(0, |status| status.hard.term.0)
}

/// The last index that is on a node's disk.
pub(super) fn durable(world: &World, node: usize) -> u64 {
    world.status(node).map_or(0, |status| status.durable.index.0)
}

pub(super) fn committed(world: &World, node: usize) -> u64 {
    world.status(node).map_or(0, |status| status.commit.0)
}

/// The last index that a node has both applied and written to its disk.
pub(super) fn applied(world: &World, node: usize) -> u64 {
    world.status(node).map_or(Index(0), |it| it.applied.last.index.min(it.durable.index)).0
}

/// True if a message that matches is in flight.
pub(super) fn is_sent(world: &World, matches: impl Fn(&Message) -> bool) -> bool {
    world.in_flight().iter().any(|it| matches(it.message))
}

/// True for a granted vote and for a follower's acknowledgement. Round 0 is a leader's report of its own disk.
const fn is_support(message: &Message) -> bool {
    matches!(
        message,
        Message::VoteReply { granted: true, .. }
            | Message::AppendReply { round: 1.., result: Ok(_), .. }
    )
}

impl Stage {
    /// Starts a cluster that the first node leads in term 2. The last `spares` nodes are not members.
    pub(super) fn open(names: &[&str], spares: usize, limits: Limits) -> Result<Self, Violation> {
        let setup = Setup {
            delay: DELAY,
            jitter: 0,
            disk_latency: 300,
            limits,
            ..Setup::quiet(names.len())
        };
        let mut world = World::scripted(0, names, setup, Trace::on());
        world.record_frames();
        world.keep_spare(spares);
        world.start_all();
        let mut stage =
            Self { world, clients: Clients::default(), cuts: Vec::new(), echo: None, tied: None };
        let members = 0..names.len() - spares;
        stage
            .until("all apply entry 2", |it| members.clone().all(|node| applied(it, node) == 2))?;
        stage.wait(100 * MILLI)?;
        stage.expect("the first node leads term 2", |it| {
            it.leader() == Some(NODE_1) && term(it, NODE_1) == 2
        })?;
        Ok(stage)
    }

    /// Starts a cluster of this many nodes.
    pub(super) fn of(nodes: usize) -> Result<Self, Violation> {
        Self::open(&NAMES[..nodes], 0, Limits::USUAL)
    }

    /// Ends a step.
    pub(super) fn say(&mut self, caption: &str) {
        self.world.note(None, || What::life(events::CAPTION, caption));
    }

    /// Ends the tour with its last step, and with a verdict that is bad or good.
    pub(super) fn end(
        mut self,
        caption: &str,
        is_bad: bool,
        verdict: &str,
    ) -> Result<Tour, Violation> {
        self.world
            .note(None, || What::life(if is_bad { events::LOST } else { events::KEPT }, verdict));
        self.say(caption);
        let (frames, recording) =
            self.world.frames().ok_or_else(|| off_plot("there is no trace"))?;
        Ok(Tour { nodes: recording.nodes.clone(), events: events::since(frames, recording, 0) })
    }

    /// Ends a tour that has broken a rule of safety.
    pub(super) fn end_unsafe(self, caption: &str, verdict: &str) -> Result<Tour, Violation> {
        self.expect("a checker objects", |world| !world.excused().is_empty())?;
        self.end(caption, true, verdict)
    }

    pub(super) fn expect(&self, what: &str, holds: impl FnOnce(&World) -> bool) -> Verdict {
        let state = || off_plot(format!("it is not true that {what}: {}", self.world.who_stands()));
        holds(&self.world).ok_or_else(state)
    }

    /// Runs until a condition is true or this time has passed. Returns the condition.
    fn run(
        &mut self,
        span: Micros,
        mut done: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Violation> {
        let limit = self.world.now() + span;
        loop {
            self.repeat_replies()?;
            self.equalise_timers();
            self.clients.take_responses(&mut self.world);
            if done(self) || self.world.now() >= limit {
                return Ok(done(self));
            }
            let mut has_advanced = false;
            self.world.run_until_true(|_| std::mem::replace(&mut has_advanced, true), limit)?;
        }
    }

    pub(super) fn wait(&mut self, span: Micros) -> Verdict {
        self.run(span, |_| false).map(drop)
    }

    pub(super) fn until(&mut self, what: &str, mut done: impl FnMut(&World) -> bool) -> Verdict {
        let is_done = self.run(5 * SECOND, |stage| done(&stage.world))?;
        self.expect(what, |_| is_done)
    }

    /// Runs until a message that matches has come half of its way.
    pub(super) fn until_sent(&mut self, matches: impl Fn(&Message) -> bool) -> Verdict {
        self.until("the message is sent", |world| is_sent(world, &matches))?;
        self.wait(DELAY / 2)
    }

    /// Runs until one of these nodes has a role, and returns that node.
    pub(super) fn until_role(
        &mut self,
        nodes: &[usize],
        role: RoleKind,
    ) -> Result<usize, Violation> {
        let find = |world: &World| nodes.iter().copied().find(|node| has_role(world, *node, role));
        self.until(&format!("a node is {}", role.as_str()), |world| find(world).is_some())?;
        find(&self.world).ok_or_else(|| off_plot("the role was lost"))
    }

    /// Runs until no client waits for a response.
    pub(super) fn until_answered(&mut self) -> Verdict {
        let is_done = self.run(5 * SECOND, |stage| !stage.clients.is_waiting())?;
        self.expect("all requests are answered", |_| is_done)
    }

    pub(super) fn write(&mut self, node: usize, key: &str, value: &str) -> Verdict {
        self.clients.write(&mut self.world, node, (key, value))
    }

    pub(super) fn read(&mut self, node: usize, key: &str, level: Level) -> Verdict {
        self.clients.read(&mut self.world, node, key, level)
    }

    pub(super) fn cut(&mut self, from: usize, to: usize) {
        self.world.cut(from, to);
        self.cuts.push((from, to));
    }

    /// Cuts every link between these nodes and the others.
    pub(super) fn split_off(&mut self, side: &[usize]) {
        for other in (0..self.world.names().len()).filter(|node| !side.contains(node)) {
            for &node in side {
                self.cut(node, other);
                self.cut(other, node);
            }
        }
    }

    pub(super) fn heal(&mut self) {
        for (from, to) in std::mem::take(&mut self.cuts) {
            self.world.mend(from, to);
        }
    }

    /// From now on, each reply to one of these nodes is repeated in the name of `from`.
    pub(super) fn forge_replies(&mut self, from: usize, to: &[usize]) {
        let seen = self.world.in_flight().last().map_or(0, |it| it.copy);
        self.world.excuse_violations();
        self.echo =
            Some(Echo { from, to: to.to_vec(), seen, mentioned: Vec::new(), due: VecDeque::new() });
    }

    fn equalise_timers(&mut self) {
        let Some(nodes) = self.tied else { return };
        if let [Some(one), Some(other)] = nodes.map(|node| self.world.election_timer(node))
            && one.abs_diff(other) > CLOCK_ROUNDING
            // A timer that is due belongs to the previous round.
            && one.min(other) > self.world.now() + CLOCK_ROUNDING
        {
            // Both timers change, so that the frames round them alike.
            let left = one.min(other).saturating_sub(self.world.now() + CLOCK_ROUNDING);
            for node in nodes {
                self.world.shorten_timer(node, left);
            }
        }
    }

    fn repeat_replies(&mut self) -> Verdict {
        let Some(echo) = &mut self.echo else { return Ok(()) };
        let in_flight = self.world.in_flight();
        for sent in in_flight.iter().filter(|it| it.copy > echo.seen && echo.to.contains(&it.to)) {
            if is_support(sent.message) {
                echo.due.push_back((sent.arrives, sent.to, sent.message.clone()));
            }
        }
        echo.seen = in_flight.last().map_or(0, |it| it.copy).max(echo.seen);
        while let Some((_, to, message)) = echo.due.pop_front_if(|due| due.0 <= self.world.now()) {
            let what = match &message {
                Message::VoteReply { pre: true, .. } => Some("pre-vote"),
                Message::AppendReply { result, .. } => {
                    let is_new = !echo.mentioned.contains(&(to, result.ok()));
                    echo.mentioned.extend(is_new.then_some((to, result.ok())));
                    is_new.then_some("acknowledgement")
                }
                _ => Some("vote"),
            };
            if let Some(what) = what {
                let text = format!("receives a forged {what} from {}", NAMES[echo.from]);
                self.world.note(Some(to), || What::fault(FORGED, text));
            }
            self.world.forge(echo.from, to, message)?;
        }
        Ok(())
    }
}
