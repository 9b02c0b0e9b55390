//! What a person or a tour does to a world in the playground, beyond the actions of any script.

use crate::check::{Verdict, Violation};
use crate::trace::{self, Source, What};
use crate::world::corruption::{durable_lengths, identities};
use crate::world::script::Script;
use crate::world::trace_events::relief;
use crate::world::{Event, World};
use holdfast_consensus::job::ReplicaInput;
use holdfast_consensus::message::Message;
use holdfast_consensus::{MemberId, Micros};

/// A message that has been sent and has not arrived yet.
pub(crate) struct InFlight<'a> {
    /// Grows with each message that is sent.
    pub(crate) copy: trace::Copy,
    pub(crate) to: usize,
    pub(crate) arrives: Micros,
    pub(crate) message: &'a Message,
}

impl World {
    /// Returns the messages in flight, in the order in which they were sent. The trace must be on.
    pub(crate) fn in_flight(&self) -> Vec<InFlight<'_>> {
        let messages = self.queue.iter().filter_map(|(arrives, event)| match event {
            Event::Deliver { to, copy, message, .. } => {
                Some(InFlight { copy: *copy, to: *to, arrives, message })
            }
            _ => None,
        });
        let mut messages: Vec<_> = messages.collect();
        messages.sort_by_key(|it| it.copy);
        messages
    }

    /// Returns the virtual time at which a node's election timer expires, if it is running.
    pub(crate) fn election_timer(&self, node: usize) -> Option<Micros> {
        let n = &self.nodes[node];
        Some(n.clock.when(n.process()?.replica.core().election_timer()?, self.now))
    }

    /// Returns the violations since [`Script::excuse_violations`].
    pub(crate) fn excused(&self) -> &[Violation] {
        self.excused.as_deref().unwrap_or_default()
    }
}

impl Script {
    /// Takes all free space from a disk, or returns it.
    pub(crate) fn set_disk_full(&mut self, node: usize, is_full: bool) {
        let disk = &self.world.nodes[node].disk;
        disk.set_budget(is_full.then(|| disk.used()));
        self.world.note(Some(node), || match is_full {
            true => {
                What::fault("disk-full", "has no free disk space; only preallocated space is left")
            }
            false => relief("disk-full", "has free disk space again"),
        });
    }

    /// Flips a bit in the newest entry that is known to be durable and is still intact. Returns its
    /// index. The node must be down.
    pub(crate) fn corrupt_entry(&mut self, node: usize) -> Result<Option<u64>, Violation> {
        let disk = &self.world.nodes[node].disk;
        let durable = durable_lengths(disk);
        let Ok(entries) = identities(disk) else { return Ok(None) };
        let is_durable =
            |(file, at): &(String, u64)| durable.iter().any(|(name, len)| name == file && at < len);
        let Some((index, [(file, at), _])) =
            entries.iter().rfind(|(_, places)| places.iter().all(is_durable))
        else {
            return Ok(None);
        };
        self.world.flip(node, file, *at, 3).map(|()| Some(*index))
    }

    /// Starts a node from its backup, if a peer that it can reach will fence it. Returns whether it did.
    pub(crate) fn restore_backup(&mut self, node: usize) -> Result<bool, Violation> {
        // No peer knows a machine that has never started.
        let has_started = self.member(node) != MemberId::default();
        Ok(has_started && self.world.use_backup(node, true)?)
    }

    /// Moves a node's clock until its election timer has at most this much time left. Returns false
    /// if the timer is not running.
    pub(crate) fn shorten_timer(&mut self, node: usize, left: Micros) -> bool {
        let (end, n) = (self.world.now + left, &mut self.world.nodes[node]);
        let Some(deadline) = n.process().and_then(|it| it.replica.core().election_timer()) else {
            return false;
        };
        n.clock.jump(deadline.saturating_sub(n.clock.show(end)));
        self.world.schedule_wake(node);
        true
    }

    /// Asks a node for a snapshot. Returns false if it has applied nothing since its last one.
    pub(crate) fn take_snapshot(&mut self, node: usize) -> Result<bool, Violation> {
        let n = &mut self.world.nodes[node];
        let is_paused = n.paused;
        let Some(process) = n.process_mut().filter(|it| !it.fenced && !is_paused) else {
            return Ok(false);
        };
        let status = process.replica.status(0);
        process.replica.request_snapshot();
        self.world.step(node, ReplicaInput::Wake)?;
        Ok(status.applied.last.index > status.snapshot)
    }

    /// Delays a node's message, or drops it if there is no delay. Returns false unless it is in flight.
    pub(crate) fn reschedule(
        &mut self,
        node: usize,
        id: trace::Copy,
        delay: Option<Micros>,
    ) -> bool {
        let wanted = (self.member(node), id);
        let is_wanted = |it: &Event<_>| matches!(it, Event::Deliver { from, copy, .. } if (*from, *copy) == wanted);
        let Some((at, event)) = self.world.queue.remove(is_wanted) else { return false };
        let arrives = delay.map(|delay| at + delay);
        if let Some(arrives) = arrives {
            if let Event::Deliver { to, message, .. } = &event {
                self.world.network.disturb(node, *to, message);
            }
            self.world.queue.push(arrives, event);
        }
        self.note(None, || What::life("rescheduled", "a message is dropped or delayed by hand"));
        self.world.trace.set_source(|| Source::Rescheduled(id, arrives));
        true
    }

    /// Delivers a message that its sender never sent. Raft does not tolerate this.
    pub(crate) fn forge(&mut self, from: usize, to: usize, message: Message) -> Verdict {
        let (life, from) = (self.world.life(to), self.world.member(from));
        self.world.deliver(to, life, from, 0, Box::new(message))
    }

    /// From now on, the run continues after a violation, to show its consequences.
    pub(crate) fn excuse_violations(&mut self) {
        self.world.excused.get_or_insert_default();
    }
}
