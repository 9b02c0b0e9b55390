//! Log time, the timestamp in each entry. This Holdfast extension lets all replicas expire TTLs at
//! the same entry. Log time advances only while clients can renew a TTL: the cluster commits, and
//! this member does not reject them.
//!
//! Every member keeps this clock, so that a new leader continues it instead of restarting it at the last entry.
//!
//! Invariant: between two entries of a log, log time grows by no more than real time did, as far as the members'
//! monotonic clocks run at the same rate. So nothing expires early. It holds because a member counts from the moment
//! at which it learned of the last entry, which is never before that entry was stamped.

use super::Core;
use super::log_view::LogView;
use super::role::Role;
use crate::types::{Index, LogId, Micros};

/// The clock stops this long after the last contact with the leader, or the leader's with a quorum. The limit is two
/// heartbeats if that is longer. It does not follow the election timeout, which may exceed a TTL.
const SILENCE_MAX: Micros = 250_000;
/// The clock also stops when entries have waited this long without any commit. Contact is not
/// enough, because members with stalled disks still reply to heartbeats. It stops as well when a
/// committed entry has waited this long to be applied, because a client renews only after its last response.
const COMMIT_WAIT_MAX: Micros = 1_000_000;

/// One member's log time.
#[derive(Copy, Clone, Debug)]
pub(crate) struct LogClock {
    /// The last entry and its log time.
    end: (LogId, Micros),
    /// The log time when the member's own clock read `updated_at`.
    time: Micros,
    updated_at: Micros,
    /// Log time stops here on the member's own clock, unless a later step extends it.
    runs_until: Micros,
    /// While entries are uncommitted: the commit index, and since when they have waited for it to rise.
    waiting: Option<(Index, Micros)>,
    /// The last applied entry, once the host has reported one.
    pub(super) applied: Option<Index>,
    /// A committed entry that is not applied, and since when it has waited.
    unapplied: Option<(Index, Micros)>,
    /// The driver or the host rejects renewals.
    rejects_renewals: bool,
}

impl LogClock {
    /// Creates a clock that is stopped at the time of the last entry.
    pub(crate) const fn new(log: &LogView, now: Micros) -> Self {
        let time = log.last_time();
        Self {
            end: (log.last(), time),
            time,
            updated_at: now,
            runs_until: now,
            waiting: None,
            applied: None,
            unapplied: None,
            rejects_renewals: false,
        }
    }

    /// The log time of an entry that is appended now. It is never before that of the last entry.
    #[inline]
    pub(crate) fn read(&self, log: &LogView, now: Micros) -> Micros {
        if self.end != (log.last(), log.last_time()) {
            return log.last_time();
        }
        self.time.saturating_add(now.min(self.runs_until).saturating_sub(self.updated_at))
    }

    /// Counts the time up to `now`.
    #[inline]
    pub(crate) fn advance(&mut self, log: &LogView, now: Micros) {
        (self.time, self.updated_at) = (self.read(log, now), now);
        self.end = (log.last(), log.last_time());
    }
}

impl Core {
    /// Moves the log clock forward to `time`. This breaks the invariant above, unless no time passes for anyone else.
    pub(crate) fn skip_log_time(&mut self, now: Micros, time: Micros) {
        let clock = &mut self.shared.log_clock;
        clock.advance(&self.shared.log, now);
        clock.time = clock.time.max(time);
    }

    /// Stops the log clock for as long as this member rejects renewals, whatever the reason.
    pub(crate) fn set_rejects_renewals(&mut self, now: Micros, rejects: bool) {
        let clock = &mut self.shared.log_clock;
        if std::mem::replace(&mut clock.rejects_renewals, rejects) != rejects {
            clock.advance(&self.shared.log, now);
            self.extend_log_clock();
        }
    }

    /// Decides how long the log clock runs if no further input arrives.
    pub(crate) fn extend_log_clock(&mut self) {
        let contact_at = match self.role {
            Role::Leader(_) if self.shared.is_sole_voter() => Some(Micros::MAX),
            _ => self.contact().map(|contact| contact.at),
        };
        let shared = &mut self.shared;
        let (now, commit) = (shared.now, shared.commit());
        let silence = SILENCE_MAX.max(shared.config.heartbeat.saturating_mul(2));
        let clock = &mut shared.log_clock;
        clock.waiting = (commit < shared.log.last().index)
            .then(|| clock.waiting.filter(|(index, _)| *index == commit).unwrap_or((commit, now)));
        clock.unapplied = clock.applied.filter(|applied| *applied < commit).map(|applied| {
            clock.unapplied.filter(|(index, _)| *index > applied).unwrap_or((commit, now))
        });
        let since = clock.waiting.iter().chain(&clock.unapplied).map(|(_, since)| *since).min();
        let commits_until =
            since.map_or(Micros::MAX, |since| since.saturating_add(COMMIT_WAIT_MAX));
        // A log without any space rejects renewals too.
        let rejects_renewals = clock.rejects_renewals || shared.disk_full;
        clock.runs_until = match contact_at.filter(|_| !rejects_renewals) {
            Some(at) => at.saturating_add(silence).min(commits_until),
            None => now,
        };
    }
}
