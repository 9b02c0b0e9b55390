//! Client sessions: each sequence number executes once.

use super::Model;
use bytes::Bytes;
use holdfast_consensus::Micros;
use holdfast_fsm::{Answer, Rule, SessionRef};
use std::cmp::Ordering;

/// An expired session is removed when it is next used, or when log time passes a multiple of this
/// interval. Until then it can still be closed.
pub(crate) const SWEEP_INTERVAL: Micros = 60 * 60 * 1_000_000;
/// A session expires when it has been idle for longer than this.
pub(crate) const SESSION_TTL: Micros = 24 * SWEEP_INTERVAL;
const SESSIONS_MAX: usize = 16_384;

#[derive(Clone, Debug)]
pub(crate) struct Session {
    /// The last executed sequence number, with its entry and its response.
    pub(crate) sequence: u64,
    pub(super) index: u64,
    pub(super) response: Bytes,
    pub(crate) last_used: Micros,
}

impl Session {
    const fn is_live(&self, now: Micros) -> bool {
        now <= self.last_used.saturating_add(SESSION_TTL)
    }
}

impl Model {
    /// Returns the ids of the sessions, in ascending order.
    pub fn session_ids(&self) -> impl ExactSizeIterator<Item = u64> {
        self.sessions.keys().copied()
    }

    /// Calls `run` if the sequence number is new. Returns the response, and `by` if `run` was called.
    pub(super) fn in_session(
        &mut self,
        by: SessionRef,
        run: impl FnOnce(&mut Self) -> Bytes,
    ) -> (Bytes, Option<SessionRef>) {
        if by.sequence == 0 {
            return (Answer::Invalid(Rule::Sequence).encode(), None);
        }
        let live = self.sessions.get_mut(&by.client).filter(|it| it.is_live(self.time));
        let Some(session) = live else {
            self.sessions.remove(&by.client);
            return (Answer::SessionExpired.encode(), None);
        };
        let last = session.sequence;
        let repeated = match by.sequence.cmp(&last) {
            Ordering::Less => Answer::StaleSequence { last }.encode(),
            Ordering::Equal => session.response.clone(),
            Ordering::Greater => {
                let response = run(self);
                // The command may have closed or evicted its own session.
                if let Some(session) = self.sessions.get_mut(&by.client) {
                    (session.sequence, session.index) = (by.sequence, self.index);
                    (session.response, session.last_used) = (response.clone(), self.time);
                }
                return (response, Some(by));
            }
        };
        session.last_used = self.time;
        (repeated, None)
    }

    /// Registers a session. In a full table, the least recently used sixteenth is evicted first.
    pub(super) fn register_session(&mut self) -> Answer {
        if self.sessions.len() == SESSIONS_MAX {
            let mut by_use: Vec<_> =
                self.sessions.iter().map(|(id, it)| (it.last_used, *id)).collect();
            by_use.sort_unstable();
            for (_, id) in &by_use[..SESSIONS_MAX / 16] {
                self.sessions.remove(id);
            }
        }
        let (index, last_used) = (self.index, self.time);
        self.sessions
            .insert(index, Session { sequence: 0, index, response: Bytes::new(), last_used });
        Answer::SessionRegistered { client: index }
    }

    /// The hourly sweep.
    pub(super) fn sweep(&mut self) {
        self.sessions.retain(|_, session| session.is_live(self.time));
        self.responses.swept = self.time;
    }
}
