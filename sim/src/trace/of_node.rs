//! The public methods that add to a trace. They take a [`Node`], and so have no type parameter.

use super::{Copy, Fate, Trace, What};
use crate::node::Node;
use holdfast_consensus::event::Event;
use holdfast_consensus::job::Lane;
use holdfast_consensus::message::Message;
use holdfast_consensus::{MemberId, Micros};

impl Trace {
    /// Adds a transition, if it is on.
    pub fn add<W: Into<What>>(
        &mut self,
        now: Micros,
        node: Option<(usize, &Node)>,
        what: impl FnOnce() -> W,
    ) {
        self.add_at(now, node, what);
    }

    /// Adds an event of a replica, if it is on.
    pub fn inside(&mut self, now: Micros, node: (usize, &Node), event: &Event) {
        self.record_inside(now, node, event);
    }

    /// Records the start or completion of a job, if tracing is on.
    pub fn job(
        &mut self,
        now: Micros,
        node: (usize, &Node),
        lane: Lane,
        kind: &'static str,
        begins: bool,
    ) {
        self.record_job(now, node, lane, kind, begins);
    }

    /// Records a sent message, if tracing is on. The returned id links it to its arrival.
    pub fn sent(
        &mut self,
        now: Micros,
        node: (usize, &Node),
        to: usize,
        message: &Message,
        fate: Fate,
    ) -> Copy {
        self.record_sent(now, node, to, message, fate)
    }

    /// Adds a message that arrives, if it is on.
    pub fn arrived(
        &mut self,
        now: Micros,
        node: (usize, &Node),
        from: MemberId,
        copy: Copy,
        message: &Message,
    ) {
        self.record_arrived(now, node, from, copy, message);
    }

    /// Records a message that cannot be delivered, if tracing is on.
    pub fn missed(
        &mut self,
        now: Micros,
        node: (usize, &Node),
        from: MemberId,
        copy: Copy,
        message: &Message,
    ) {
        self.record_missed(now, node, from, copy, message);
    }

    /// Ends a replica's step, and attaches the resulting state to the input that caused it.
    pub fn settle(&mut self, node: (usize, &Node)) {
        self.record_settle(node);
    }
}
