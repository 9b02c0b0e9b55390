//! The values that transitions describe. The playground words them differently than a trace does.

use super::{Recording, Trace};
use holdfast_consensus::event::Event;
use holdfast_consensus::message::{Message, Outcome};
use holdfast_consensus::{MemberId, Micros};

/// The value behind a transition.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// A message that was sent, and when it will arrive unless it is lost.
    Message(Message, Option<Micros>),
    /// A message in flight that now arrives at another time, or never.
    Rescheduled(super::Copy, Option<Micros>),
    Event(Event),
    Outcome(Outcome),
}

impl Trace {
    /// Keeps the sources of all later transitions, if tracing is on.
    pub(crate) fn keep_sources(&mut self) {
        self.0.iter_mut().for_each(|recording| recording.sources = Some(Default::default()));
    }

    /// Sets the source of the newest transition, if sources are kept.
    pub(crate) fn set_source(&mut self, source: impl FnOnce() -> Source) {
        if let Some(Recording { sources: Some(sources), items, .. }) = self.0.as_deref_mut() {
            sources.insert(items.len().saturating_sub(1), source());
        }
    }

    /// Returns the recording so far, or `None` if tracing is off.
    pub(crate) fn recording(&self) -> Option<&Recording> {
        self.0.as_deref()
    }
}

impl Recording {
    pub(crate) fn source(&self, position: usize) -> Option<&Source> {
        self.sources.as_ref()?.get(&position)
    }

    /// Describes a command.
    pub(crate) fn command(&self, bytes: &[u8]) -> String {
        self.labels.command(bytes)
    }

    /// Every member id so far, with the name of its node.
    pub(crate) fn member_names(&self) -> impl Iterator<Item = (MemberId, &str)> {
        self.members.iter().map(|(member, node)| (*member, self.name(*node)))
    }
}
