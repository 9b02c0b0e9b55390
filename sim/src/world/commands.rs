//! Issues commands of every type alongside the clients. In each time slot, a command is built from
//! some node's possibly stale state and sent to that node. The [reference
//! replica](crate::check::reference) checks the results.

mod builds;
mod draw;
mod streams;

use super::{Event, Phase, World};
use crate::check::reference::Reference;
use crate::check::{Verdict, Violation};
use crate::choices::{Actor, Stream};
use holdfast_consensus::job::{Call, ReplicaInput};
use holdfast_consensus::message::Outcome;
use holdfast_consensus::{Micros, Ticket};
use holdfast_fsm::command::kind;
use holdfast_fsm::records::{STREAMS_PREFIX, TOPICS_PREFIX};
use holdfast_fsm::{Answer, StoreOptions};
use std::collections::BTreeSet;

/// Length of a slot, and how long a call waits.
const SLOT: Micros = 100_000;
const PATIENCE: Micros = 1_000_000;
/// Most commands of a slot: they come at one instant, so that some are applied together.
const AT_ONCE: u64 = 4;
/// The names of its keys and topics begin so, and none of those of the clients does.
const OWN: &str = "x";

/// Each entry type, with the coverage point that is reached when it takes effect.
pub const EFFECTS: [(u16, &str); 22] = [
    (kind::CREATE_TOPIC, "did-create-topic"),
    (kind::DELETE_TOPIC, "did-delete-topic"),
    (kind::ASSIGN_PARTITION, "did-assign"),
    (kind::PUT_MEMBER, "did-put-member"),
    (kind::ATTACH_CHILD, "did-attach"),
    (kind::DETACH_CHILD, "did-detach"),
    (kind::SET_TARGET, "did-begin-move"),
    (kind::COMPLETE_MOVE, "did-complete-move"),
    (kind::ABORT_MOVE, "did-abort-move"),
    (kind::REGISTER_SESSION, "did-register-session"),
    (kind::CLOSE_SESSION, "did-close-session"),
    (kind::KV_PUT, "did-put"),
    (kind::KV_CAS, "did-cas"),
    (kind::KV_DELETE, "did-delete"),
    (kind::ONCE, "did-once"),
    (kind::TRANSACTION, "did-transaction"),
    (kind::EXPIRE, "did-expire"),
    (kind::ALTER_TOPIC, "did-alter-topic"),
    (kind::ADD_SCHEMA, "did-add-schema"),
    (kind::CREATE_WHOLE_TOPIC, "did-create-whole-topic"),
    (kind::REAP, "did-reap"),
    (kind::STREAM, "did-stream"),
];
/// The coverage point for a command that was withheld because of an older version.
pub const HELD_BACK: &str = "held-back-for-an-older-build";
/// The coverage point for the upgrade of the last older version.
pub const UPGRADED: &str = "upgraded-all";

/// What it remembers.
#[derive(Default)]
pub(super) struct Commands {
    /// Its calls that wait. The number of each is its request id.
    open: BTreeSet<Ticket>,
    /// A session of its own, to be closed.
    session: Option<u64>,
    /// Most commands of a slot in this run.
    at_once: u64,
    pub(super) builds: builds::Builds,
}

/// True of a key or topic that these commands write, and that the model does not follow.
pub(super) fn is_unmodelled(name: &[u8]) -> bool {
    [OWN, TOPICS_PREFIX, STREAMS_PREFIX].iter().any(|prefix| name.starts_with(prefix.as_bytes()))
}

impl World {
    /// Decides whether the run has such commands.
    pub(super) fn begin_commands(&mut self) {
        let often = if self.choices.plays_commands() { 1000 } else { 0 };
        self.choices.enter_at(Stream::Op, Actor::World, 0);
        if self.choices.chance("plays", often) {
            self.suite.reference = Some(Reference::default());
            self.commands.at_once = self.choices.choose("at-once", (1, AT_ONCE), &[1, 1, 2, 2, 4]);
            let founders = self.nodes.len() - self.setup.spares;
            self.commands.builds = builds::Builds::draw(&mut self.choices, founders);
            self.writebacks = self.choices.chance("writes-behind", 850).then(Default::default);
            self.queue.push(SLOT, Event::Commands { slot: 1 });
        }
        self.choices.leave();
    }

    pub(super) fn give_commands(&mut self, slot: u64) -> Verdict {
        if self.phase != Phase::Active {
            return Ok(());
        }
        self.queue.push((slot + 1) * SLOT, Event::Commands { slot: slot + 1 });
        self.choices.enter_at(Stream::Op, Actor::World, slot);
        self.upgrade();
        let picked = self.choices.pick("at", self.nodes.len());
        let node = self.served_by(picked);
        let count = self.choices.between("commands", 0, self.commands.at_once + 1);
        let verdict = (0..count).try_for_each(|_| self.give_command(node));
        self.choices.leave();
        verdict
    }

    fn give_command(&mut self, node: usize) -> Verdict {
        let at = &self.nodes[node];
        let Some(process) = at.process().filter(|_| !at.paused) else { return Ok(()) };
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        let draw = draw::Draw {
            choices: &mut self.choices,
            view: &process.view,
            request: ticket.0.into(),
            longest: self.setup.value_bytes,
            session: self.commands.session,
        };
        let command = match draw.command() {
            Ok(Some(command)) => command,
            // A store that is closed says so, and nothing is asked by it.
            Ok(None) | Err(draw::Undrawn::Read) => return Ok(()),
            Err(draw::Undrawn::Codec(e)) => return Err(Violation::new("codec", e.to_string())),
        };
        let deadline = at.clock.show(self.now) + PATIENCE;
        if !self.may_give(node, &command) {
            return Ok(());
        }
        let call = Call::ProposeUnique { command };
        self.commands.open.insert(ticket);
        self.note_call(node, None, ticket, &call);
        self.step(node, ReplicaInput::Call { ticket, call, deadline })
    }

    /// Takes the answer to one of its calls; false if it is somebody else's.
    pub(super) fn command_answered(
        &mut self,
        node: usize,
        ticket: Ticket,
        outcome: &Outcome,
    ) -> bool {
        let (true, Some(reference)) =
            (self.commands.open.remove(&ticket), &mut self.suite.reference)
        else {
            return false;
        };
        match outcome {
            Outcome::Committed { at, result } => {
                self.hash.bytes(result);
                reference.on_answered(ticket.0.into(), &self.nodes[node].name, *at, result.clone());
                if *result == (Answer::SessionRegistered { client: at.index.0 }).encode() {
                    self.commands.session = Some(at.index.0);
                }
            }
            Outcome::NotCommitted(_) => reference.on_refused(ticket.0.into()),
            _ => {}
        }
        true
    }

    /// At the end of a run.
    pub(super) fn compare_with_reference(&mut self) -> Verdict {
        let member =
            (0..self.nodes.len()).filter(|node| self.belongs(*node)).map(|node| &self.nodes[node]);
        let options = member.into_iter().find_map(|node| {
            let (cluster, epoch) = node.process()?.cluster;
            Some(StoreOptions { group: node.group, ..StoreOptions::small(cluster, epoch) })
        });
        let (Some(reference), Some(options)) = (self.suite.reference.take(), options) else {
            return Ok(());
        };
        let effective = reference.check(options, &mut self.suite.digests)?;
        let marks = EFFECTS.iter().filter(|(kind, _)| effective.contains(kind));
        self.summary.marks.extend(marks.map(|(_, mark)| *mark));
        Ok(())
    }
}
