//! An application's deadlines: when the leader proposes an entry for one, and whether that entry applies the command.
//!
//! The leader only estimates log time, and commands that are in flight may still change the deadline. Its proposal is
//! therefore just a suggestion, which every member checks against the state at that entry.
//!
//! Invariant: the command is applied only if the deadline of the state before its entry is at most the log time of that
//! entry. An entry that is early, repeated or out of date changes nothing, whichever leader has proposed it.

use crate::protocol::Protocol;
use crate::state::{Executor, State};
use crate::view::Summary;
use holdfast_consensus::duty::log_clock::{EntryTime, LogClock};
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Entry, Micros};
use std::time::Duration;

/// While a deadline is pending, an idle leader commits an entry this often. A restarted cluster resumes log time at its
/// last entry, and may lose at most five seconds. The fifth second is left for the write of that entry.
const RECORD_EVERY: Duration = Duration::from_secs(4);
/// The least time between two proposals. Deadlines that are closer together share an entry.
const SPACING: Micros = 10_000;

pub(crate) const NO_COMMAND: &str =
    "`deadline` names a time, but `deadline_command` returns no command for it";

/// Decides when a leader proposes an entry for a deadline.
#[derive(Debug, Default)]
pub struct Timer {
    clock: LogClock,
    /// The earliest local time of the next proposal.
    not_before: Micros,
}

impl Timer {
    /// How long to wait before the next proposal, or `None` if no deadline is pending. `now` is the local time, and must
    /// be taken after the summary.
    pub fn wait(&mut self, summary: &Summary, now: Micros) -> Option<Duration> {
        self.clock.observe(EntryTime { index: summary.applied, time: summary.time }, now);
        let record_at = Duration::from_micros(summary.time) + RECORD_EVERY;
        let due_at = summary.deadline?.min(record_at);
        let wait = due_at.saturating_sub(Duration::from_micros(self.clock.at(now)));
        Some(wait.max(Duration::from_micros(self.not_before.saturating_sub(now))))
    }

    /// Records a proposal.
    pub const fn on_proposal(&mut self, now: Micros) {
        self.not_before = now.saturating_add(SPACING);
    }
}

impl<A: Protocol> State<A> {
    /// True once the cluster has moved to a build with deadlines. All its members have them from then on.
    pub(crate) fn has_deadlines(&self) -> bool {
        self.types.recorded.as_ref().is_some_and(|it| it.has_deadlines())
    }

    /// Asks the application for its deadline, while this entry is being applied.
    pub(crate) fn deadline_at(
        &self,
        entry: &Entry,
        executor: &impl Executor<A>,
    ) -> Result<Option<Duration>, StoreFault> {
        // Before that, a store may lack the tables that its `deadline` reads.
        let has_own_types = self.types.recorded.is_some() && !self.is_upgrading();
        if !has_own_types && !self.has_deadlines() {
            return Ok(None);
        }
        let deadline = executor.deadline(&self.app, &self.context(entry))?;
        assert!(deadline.is_none() || self.own.has_deadlines(), "{NO_COMMAND}");
        Ok(deadline)
    }

    pub(crate) fn is_deadline_due(
        &self,
        entry: &Entry,
        executor: &impl Executor<A>,
    ) -> Result<bool, StoreFault> {
        let deadline = self.deadline_at(entry, executor)?;
        Ok(deadline.is_some_and(|deadline| deadline <= Duration::from_micros(entry.time)))
    }
}
