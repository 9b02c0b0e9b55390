//! Runs a plan on a scripted world.
//!
//! Invariant: the run depends only on the plan, not on the spans in which it was advanced.

use super::clients::{Clients, Level, Request};
use super::members::Members;
use super::plan::{Action, LONGEST, Move, NODES, Plan, SPARES};
use super::{events, sentences};
use crate::broker::volume_of;
use crate::check::{Verdict, Violation};
use crate::profile::{Profile, Setup};
use crate::run::{Run, catch_violation};
use crate::scenario::data_loss;
use crate::tape::Tape;
use crate::trace::{Trace, What};
use crate::world::World;
use crate::world::script::Script;
use holdfast_consensus::job::Call;
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Micros, Ticket};
use holdfast_fsm::command::{AssignPartition, PartitionRef};
use holdfast_fsm::records::Owner;
use holdfast_fsm::{Answer, Command, CreateTopic, DeleteTopic};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The interval at which a membership change is advanced and the records are counted.
pub(super) const TICK: Micros = 100_000;
/// The extra time of a delayed message.
const DELAY: Micros = 100_000;
/// The records of one `produce`.
const RECORDS: usize = 10;

pub(super) struct Session {
    world: Script,
    /// The part of a plan that has run.
    done: Plan,
    cuts: BTreeSet<(usize, usize)>,
    full_disks: BTreeSet<usize>,
    members: Members,
    next_tick: Micros,
    /// Topics that are being created, with the node that is to own their partition.
    creating: Vec<(Ticket, usize, String)>,
    clients: Clients,
    /// The number of lost records in the last verdict.
    lost: Option<usize>,
    violation: Option<Violation>,
}

impl Session {
    pub(super) fn new(plan: &Plan) -> Self {
        // A slow network and disk, so that a person can watch them.
        let setup = Setup {
            delay: 8_000,
            jitter: 4_000,
            disk_latency: 800,
            checkpoint_bytes: 1 << 20,
            // A checkpoint on a timer would make the result of a power loss depend on its moment.
            checkpoint_after: 2 * LONGEST,
            segment_bytes: 32 << 10,
            ..Setup::quiet(NODES.len())
        };
        // A replay needs the trace too, because it numbers the messages.
        let mut world = World::scripted(plan.seed.into(), &NODES, setup, Trace::on());
        world.record_frames();
        world.add_brokers(plan.mode());
        world.keep_spare(SPARES);
        world.start_all();
        Self {
            world,
            done: Plan { moves: Vec::new(), until: 0, ..plan.clone() },
            cuts: BTreeSet::new(),
            full_disks: BTreeSet::new(),
            members: Members::new(),
            next_tick: TICK,
            creating: Vec::new(),
            clients: Clients::default(),
            lost: None,
            violation: None,
        }
    }

    /// True if this session is the beginning of the plan.
    pub(super) fn leads_to(&self, plan: &Plan) -> bool {
        let done = &self.done;
        let next = plan.moves.get(done.moves.len()).map_or(plan.until, |step| step.at);
        (done.seed, &done.guard) == (plan.seed, &plan.guard)
            && plan.moves.starts_with(&done.moves)
            && done.until <= next
    }

    /// Runs the rest of the plan, or up to a violation.
    pub(super) fn advance(&mut self, plan: &Plan) {
        if self.violation.is_none() {
            self.violation = catch_violation(|| {
                for step in &plan.moves[self.done.moves.len()..] {
                    self.run_until(step.at)?;
                    self.perform(step)?;
                }
                self.run_until(plan.until)
            });
        }
        self.done = plan.clone();
    }

    pub(super) fn events_since(&mut self, from: Micros) -> Value {
        let (until, violation) =
            (self.world.now(), self.violation.as_ref().map(Violation::to_string));
        let events = self.world.frames().map(|(frames, trace)| events::since(frames, trace, from));
        json!({ "nodes": NODES, "events": events, "until": until, "violation": violation })
    }

    pub(super) fn into_run(mut self) -> Run {
        let lost = self.world.lost_records();
        let loss = lost.map_or_else(Some, |lost| data_loss(&lost, self.world.records_due()));
        let mut run = Run::unstarted(self.violation.or(loss), Tape::calm(Profile::Default));
        run.summary = self.world.summary();
        run.trace = self.world.take_trace();
        for (at, result) in sentences::results(&run.trace) {
            self.world.insert_into_story(at, result);
        }
        run.story = self.world.take_story();
        run.trace.conclude(run.violation.as_ref());
        run
    }

    fn run_until(&mut self, time: Micros) -> Verdict {
        loop {
            let creating = &self.creating;
            let created =
                |world: &World| creating.iter().position(|it| world.outcome(it.0).is_some());
            let is_due =
                |world: &World| created(world).is_some() || self.clients.has_response(world);
            self.world.run_until_true(is_due, time.min(self.next_tick))?;
            if let Some(position) = created(&self.world) {
                let (ticket, node, topic) = self.creating.remove(position);
                self.assign(ticket, node, topic)?;
            } else if self.clients.has_response(&self.world) {
                self.clients.take_responses(&mut self.world);
            } else if self.next_tick <= time {
                self.next_tick += TICK;
                self.members.advance(&mut self.world)?;
                self.count_lost_records()?;
            } else {
                return Ok(());
            }
        }
    }

    fn count_lost_records(&mut self) -> Verdict {
        if self.world.records_due() == 0 {
            return Ok(());
        }
        let lost = self.world.lost_records()?.len();
        if self.lost.replace(lost) != Some(lost) {
            self.world.note(None, || match lost {
                0 => What::life(events::KEPT, "No acknowledged record is lost."),
                1 => What::life(events::LOST, "1 acknowledged record is lost."),
                _ => What::life(events::LOST, format!("{lost} acknowledged records are lost.")),
            });
        }
        Ok(())
    }

    fn perform(&mut self, step: &Move) -> Verdict {
        let Move { node, name, value, .. } = step;
        let (node, others) = (*node, (0..NODES.len()).filter(move |other| other != node));
        if let Some(text) = step.action.narration() {
            self.say(node, text);
        }
        match step.action {
            Action::Put | Action::Read | Action::CreateTopic if name.is_empty() => {
                self.say(node, "needs a name that is not empty")
            }
            Action::Put => self.clients.write(&mut self.world, node, (name, value))?,
            Action::Read => match Level::named(value) {
                Some(level) => self.clients.read(&mut self.world, node, name, level)?,
                None => self.say(node, "needs a level: local, bounded or linearizable"),
            },
            Action::Timeout => self.time_out(node),
            Action::Snapshot => self.snapshot(node)?,
            Action::Drop => self.reschedule(node, name, None),
            Action::Delay => self.reschedule(node, name, Some(DELAY)),
            Action::CreateTopic => self.create_topic(node, name)?,
            Action::DeleteTopic => {
                self.propose(
                    node,
                    &Command::DeleteTopic(DeleteTopic { name: name.clone(), incarnation: None }),
                )?;
            }
            Action::Produce => self.produce(node, name)?,
            Action::Lead => match self.world.leader() {
                Some(leader) => {
                    let transfer = Call::Transfer { to: self.world.member(node) };
                    let request = "hand over its leadership".to_owned();
                    self.clients.call(
                        &mut self.world,
                        leader,
                        transfer,
                        Request::Other(request),
                    )?;
                }
                None => self.say(node, "cannot take over: there is no leader to hand over"),
            },
            Action::PowerLoss => self.world.crash_losing_all(node),
            Action::Kill => self.world.crash(node, false),
            Action::Start => self.world.start(node)?,
            Action::Pause if self.world.is_running(node) => self.world.pause(node),
            Action::Pause => self.say(node, "is not running"),
            Action::Resume => self.world.resume(node),
            Action::Isolate => self.cut(others.flat_map(|other| [(node, other), (other, node)])),
            Action::Cut => self.cut_link(node, name),
            Action::Mute => self.cut(others.map(|other| (node, other))),
            Action::Heal => {
                for (from, to) in
                    self.cuts.extract_if(.., |(from, to)| *from == node || *to == node)
                {
                    self.world.mend(from, to);
                }
            }
            Action::FillDisk => self.set_disk_full(node, true),
            Action::FreeDisk => self.set_disk_full(node, false),
            Action::Corrupt => self.corrupt(node)?,
            Action::BackUp => self.world.back_up(node),
            Action::Restore => self.restore(node)?,
            Action::Wipe => self.wipe(node),
            Action::Add => self.add(node),
            Action::Remove => self.members.remove(&mut self.world, node),
        }
        Ok(())
    }

    fn say(&mut self, node: usize, text: &str) {
        self.world.tell(Some(node), text);
    }

    fn propose(&mut self, node: usize, command: &Command) -> Result<Option<Ticket>, Violation> {
        self.clients.propose(&mut self.world, node, command, Request::Other)
    }

    fn time_out(&mut self, node: usize) {
        if !self.world.shorten_timer(node, 0) {
            self.say(node, "has no election timer: it leads, is down or may not campaign");
        }
    }

    fn snapshot(&mut self, node: usize) -> Verdict {
        let text = match self.world.take_snapshot(node)? {
            true => {
                "is asked for a snapshot. Its log then discards only full segments, of about eight writes each. A follower that can still get its entries needs no snapshot"
            }
            false => "takes no snapshot: it must be running and have applied new entries",
        };
        self.say(node, text);
        Ok(())
    }

    fn reschedule(&mut self, node: usize, id: &str, delay: Option<Micros>) {
        let is_in_flight = id.parse().is_ok_and(|id| self.world.reschedule(node, id, delay));
        self.say(
            node,
            match delay {
                _ if !is_in_flight => "has no such message in flight",
                Some(_) => "has one of its messages delayed by 100 ms",
                None => "loses one of its messages",
            },
        );
    }

    fn create_topic(&mut self, node: usize, name: &str) -> Verdict {
        let topic = CreateTopic {
            name: name.to_owned(),
            partitions: 1,
            retention_ms: None,
            created_at_ms: 0,
        };
        let ticket = self.propose(node, &Command::CreateTopic(topic))?;
        self.creating.extend(ticket.map(|ticket| (ticket, node, name.to_owned())));
        Ok(())
    }

    fn assign(&mut self, created: Ticket, node: usize, topic: String) -> Verdict {
        let Some(Outcome::Committed { result, .. }) = self.world.outcome(created) else {
            return Ok(());
        };
        let Ok(Answer::TopicCreated { incarnation }) = Answer::decode(result) else {
            return Ok(());
        };
        let owner = Owner { node: NODES[node].to_owned(), volume: volume_of(NODES[node]) };
        let to = PartitionRef { topic, incarnation, partition: 0 };
        self.propose(node, &Command::AssignPartition(AssignPartition { to, owner })).map(drop)
    }

    fn produce(&mut self, node: usize, topic: &str) -> Verdict {
        let mut acknowledged = 0;
        while acknowledged < RECORDS
            && !self.world.is_paused(node)
            && self.world.produce_through(node, topic, 0)?.is_some()
        {
            acknowledged += 1;
        }
        self.say(node, &match acknowledged {
            0 => format!("accepts no records for {topic}: it must be running, have disk space, and know the topic and the owner of its partition"),
            _ => format!("acknowledges {acknowledged} records for {topic}"),
        });
        Ok(())
    }

    fn cut(&mut self, links: impl Iterator<Item = (usize, usize)>) {
        for (from, to) in links {
            if self.cuts.insert((from, to)) {
                self.world.cut(from, to);
            }
        }
    }

    fn cut_link(&mut self, node: usize, peer_name: &str) {
        match NODES.iter().position(|name| *name == peer_name).filter(|peer| *peer != node) {
            Some(peer) => {
                self.say(node, &format!("loses its link to {peer_name}"));
                self.cut([(node, peer), (peer, node)].into_iter());
            }
            None => self.say(node, "loses no link: that needs the name of another node"),
        }
    }

    fn set_disk_full(&mut self, node: usize, is_full: bool) {
        self.world.set_disk_full(node, is_full);
        match is_full {
            true => self.full_disks.insert(node),
            false => self.full_disks.remove(&node),
        };
    }

    fn wipe(&mut self, node: usize) {
        self.members.before_wipe(&self.world, node);
        self.world.wipe(node);
        if self.full_disks.contains(&node) {
            self.set_disk_full(node, false);
        }
    }

    /// A removed member never returns, so its machine joins as a new one. The page warns of that.
    fn add(&mut self, node: usize) {
        if self.world.was_removed(node) {
            self.wipe(node);
        }
        self.members.add(&mut self.world, node);
    }

    fn corrupt(&mut self, node: usize) -> Verdict {
        self.world.crash(node, false);
        let text = match self.world.corrupt_entry(node)? {
            Some(index) => {
                format!("has a flipped bit in entry {index}; start it to see the repair")
            }
            None => {
                "has no intact entry that is known to be durable; nothing was corrupted".to_owned()
            }
        };
        self.say(node, &text);
        Ok(())
    }

    fn restore(&mut self, node: usize) -> Verdict {
        if !self.world.restore_backup(node)? {
            self.say(node, "is not restored. That needs a backup, a later write or election, and a reachable peer that saw it");
        }
        Ok(())
    }
}
