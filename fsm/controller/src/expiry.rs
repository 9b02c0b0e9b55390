//! Deletes keys whose TTL has ended.
//!
//! The leader lists the keys in an entry, and every replica deletes those that are still due at the
//! log time of that entry. Keys therefore expire on an idle cluster too, in one order with all other
//! changes.

use crate::{Action, Context, Duty, Event, Observation, Proposal, Reply, Step};
use holdfast_consensus::duty::log_clock::EntryTime;
use holdfast_consensus::{LogId, Micros};
use holdfast_fsm::expire::{EXPIRED_MAX, Expire, ExpireAnswer, Expired};

/// The pause after a proposal that failed.
const RETRY: Micros = 1_000_000;
/// While any key has a TTL, an idle leader writes an empty entry this often. A node that restarts
/// counts log time from its last entry, so this bounds the time that a restart can lose.
pub(crate) const RECORD_EVERY: Micros = 5_000_000;

/// The expiry duty. It proposes a key when the estimate of log time reaches the end of its TTL.
///
/// It runs on followers too. Its request asks the host to pass an entry to the
/// [`LogClock`](holdfast_consensus::duty::log_clock::LogClock) that provides [`Observation::log_time`].
#[derive(Debug, Default)]
pub struct Expiry {
    /// The applied entry at which `upcoming` was read.
    read_at: Option<LogId>,
    /// The keys that expire next, earliest first.
    upcoming: Vec<(Micros, Expired)>,
    /// The log time of the last entry.
    recorded: Micros,
    /// Whether the proposal in flight lists any keys.
    is_deleting: bool,
}

impl Duty for Expiry {
    type Request = EntryTime;
    type Response = ();
    const POLL: Micros = 100_000;

    fn step(&mut self, event: Event<()>, cx: &mut Context<'_>) -> Step<EntryTime> {
        Ok(match event {
            Event::Proposed(replies) if self.is_deleting => {
                Action::Wait(match replies.iter().find_map(deleted) {
                    None => RETRY,
                    // The estimate was ahead, and this entry corrects it.
                    Some(0) => Self::POLL,
                    Some(_) => 0,
                })
            }
            Event::Proposed(_) => Action::Wait(Self::POLL),
            _ if cx.observed.is_fenced => Action::Idle,
            Event::Timer if self.read_at != Some(cx.observed.applied) => {
                let read = cx.view.kv_expiring(EXPIRED_MAX)?;
                self.read_at = Some(cx.observed.applied);
                (self.upcoming, self.recorded) = (read.value.keys, read.value.now);
                Action::Request(EntryTime { index: read.applied, time: self.recorded })
            }
            _ => self.decide(cx.observed),
        })
    }
}

impl Expiry {
    fn decide(&mut self, observed: &Observation) -> Action<EntryTime> {
        if !observed.is_leader || self.upcoming.is_empty() {
            let is_current = self.read_at == Some(observed.applied);
            return if is_current { Action::Idle } else { Action::Wait(Self::POLL) };
        }
        let now = observed.log_time;
        let due = self.upcoming.iter().take_while(|(expires, _)| *expires <= now);
        let keys: Vec<Expired> = due.map(|(_, key)| key.clone()).collect();
        self.is_deleting = !keys.is_empty();
        if self.is_deleting {
            self.read_at = None;
        } else if now >= self.recorded.saturating_add(RECORD_EVERY) {
            self.recorded = now;
        } else {
            return Action::Wait(Self::POLL);
        }
        Action::Propose(vec![Proposal::Expire(Expire { keys })])
    }
}

/// The number of keys that an entry deleted, if it was committed.
fn deleted(reply: &Reply) -> Option<u32> {
    match ExpireAnswer::decode(reply.as_ref().ok()?) {
        Ok(ExpireAnswer::Deleted(keys)) => Some(keys),
        _ => None,
    }
}
