//! Removes stream events that have passed their retention. It runs in the streams group.

use crate::{Action, Context, Duty, Event, Proposal, Reply, Step};
use holdfast_consensus::duty::log_clock::{EntryTime, LogClock};
use holdfast_consensus::{Index, Micros};
use holdfast_fsm::OnceAnswer;
use holdfast_fsm::streams::{REMOVED_MAX, StreamAnswer};
use std::convert::Infallible;

/// While events wait to expire, an idle leader writes an entry this often. A node that restarts
/// counts log time from its last entry, so this bounds the time that a restart can lose.
const RECORD_EVERY: Micros = 60_000_000;

/// The retention duty. The store decides which events a trim removes, so an early trim is harmless.
#[derive(Debug, Default)]
pub struct Retention {
    clock: LogClock,
    /// The last entry that was read.
    last: EntryTime,
    /// The log time from which a trim would remove something.
    due: Option<Micros>,
    /// Whether the previous step read the store.
    has_read: bool,
}

impl Duty for Retention {
    type Request = Infallible;
    type Response = Infallible;
    const POLL: Micros = 100_000;

    fn step(&mut self, event: Event<Infallible>, cx: &mut Context<'_>) -> Step<Infallible> {
        let observed = cx.observed;
        if let Event::Proposed(replies) = event {
            self.last.index = Index(0);
            return Ok(Action::Wait(if replies.iter().any(has_more) { 0 } else { Self::POLL }));
        }
        if std::mem::take(&mut self.has_read) {
            self.clock.observe(self.last, observed.now);
        } else if observed.applied.index != self.last.index {
            let read = cx.view.trim_due()?;
            let (time, due) = read.value;
            (self.last, self.due) = (EntryTime { index: read.applied, time }, due);
            // The clock needs a time from after the read, which the next step has.
            self.has_read = true;
            return Ok(Action::Wait(0));
        }
        let next = self.due.map(|due| due.min(self.last.time.saturating_add(RECORD_EVERY)));
        if observed.is_leader && next.is_some_and(|next| next <= self.clock.at(observed.now)) {
            return Ok(Action::Propose(vec![Proposal::Trim]));
        }
        let has_deadline = observed.is_leader && next.is_some();
        let is_current = observed.applied.index == self.last.index;
        Ok(if is_current && !has_deadline { Action::Idle } else { Action::Wait(Self::POLL) })
    }
}

/// True if a trim removed as many rows as one entry may.
fn has_more(reply: &Reply) -> bool {
    let Ok(Ok(OnceAnswer::Done(answer))) = reply.as_deref().map(OnceAnswer::decode) else {
        return false;
    };
    matches!(StreamAnswer::decode(&answer), Ok(StreamAnswer::Trimmed(n)) if n as usize >= REMOVED_MAX)
}
