//! Readiness: whether this replica may serve local reads and calls, and if not, why.
//!
//! This is a Holdfast extension that limits how stale a local read can be. After a restart, the
//! store may be older than results that clients have already seen. Only a leader knows how much was
//! committed in the meantime.

use super::{Replica, repair};
use crate::event::RoleKind;
use crate::traits::{LogStore, StateMachine};
use crate::types::{Index, MemberId, Micros};

/// The default lag limit. It is about half a second of writes in a fast cluster, and more than is
/// ever in flight to a replica that keeps up.
const LAG_ENTRIES: u64 = 10_000;

/// How far a replica may fall behind its leader and stay ready.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Lag {
    /// Entries that are committed and not applied here.
    pub entries: u64,
    /// The time from learning that an entry is committed until it is applied locally.
    pub time: Micros,
}

impl Default for Lag {
    fn default() -> Self {
        Self { entries: LAG_ENTRIES, time: 3_000_000 }
    }
}

/// The commit index that a leader has reported directly since this replica started.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
struct LeaderReport {
    /// True if the sender leads the current term and has committed an entry in it. Only then is its
    /// commit index known to be up to date (Raft paper 8).
    is_current: bool,
    /// The leader's commit index.
    commit: Index,
}

/// Tracks whether this replica has caught up. After a start, and whenever it exceeds the lag limit,
/// it must apply up to a commit index that a leader has reported.
#[derive(Debug)]
pub(super) struct Ready {
    /// The index to apply. It starts as the recovered commit index, and rises to the leader's.
    goal: Index,
    /// The end of the log at startup, less any entries truncated since. The leader's commit index
    /// must reach it.
    last_at_boot: Index,
    /// True once `goal` includes a leader's commit index.
    has_leader_goal: bool,
    /// True once `goal` is applied, until the replica exceeds the lag limit.
    caught_up: bool,
    /// The oldest reported commit index that is not applied yet, and when it was reported.
    oldest_unapplied: Option<(Index, Micros)>,
    /// The lag limit.
    allowed_lag: Lag,
    /// The voters that did not respond in the last election.
    missing: Vec<MemberId>,
}

impl Ready {
    /// `max_lag` is how long a committed write may remain unapplied here.
    pub(super) fn new(floor: Index, last_at_boot: Index, max_lag: Micros) -> Self {
        Self {
            goal: floor,
            last_at_boot,
            has_leader_goal: false,
            caught_up: false,
            oldest_unapplied: None,
            allowed_lag: Lag { time: max_lag, ..Lag::default() },
            missing: Vec::new(),
        }
    }

    /// True while the replica is within the lag limit.
    pub(super) const fn is_caught_up(&self) -> bool {
        self.caught_up
    }

    /// Stops waiting for the entries from `from` on, which a leader has truncated.
    pub(super) fn truncated(&mut self, from: Index) {
        self.last_at_boot = self.last_at_boot.min(from.prev());
    }

    pub(super) fn waiting_for(&mut self, missing: Vec<MemberId>) {
        self.missing = missing;
    }

    /// Updates the readiness from the leader's report and the applied index.
    fn check(&mut self, now: Micros, report: Option<LeaderReport>, applied: Index) {
        let Some(LeaderReport { commit, .. }) = report.filter(|report| report.is_current) else {
            // Lag cannot be measured without a leader. An earlier goal remains valid, because
            // committed entries stay committed.
            self.caught_up |= self.has_leader_goal && applied >= self.goal;
            return;
        };
        if !self.has_leader_goal && commit >= self.last_at_boot {
            (self.has_leader_goal, self.goal) = (true, self.goal.max(commit));
        }
        if self.oldest_unapplied.is_none_or(|(index, _)| index <= applied) {
            self.oldest_unapplied = (commit > applied).then_some((commit, now));
        }
        if !self.caught_up {
            self.caught_up = self.has_leader_goal && applied >= self.goal;
            return;
        }
        let late = self
            .oldest_unapplied
            .is_some_and(|(_, at)| now.saturating_sub(at) > self.allowed_lag.time);
        if late || commit.0.saturating_sub(applied.0) > self.allowed_lag.entries {
            (self.caught_up, self.goal) = (false, commit);
        }
    }
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Sets how far the replica may lag and still report that it is ready.
    pub const fn allow_lag(&mut self, lag: Lag) {
        self.ready.allowed_lag = lag;
    }

    /// Updates whether this replica has caught up.
    pub(super) fn check_ready(&mut self) {
        let report = self.core.contact().map(|contact| LeaderReport {
            is_current: contact.term == self.core.hard().term && contact.own_term,
            commit: contact.commit,
        });
        // While a reopened store replays the log, it is older than results already returned.
        let applied = match self.apply.can_serve(Index(0)) {
            true => self.apply.applied.last.index,
            false => Index(0),
        };
        self.ready.check(self.now, report, applied);
    }

    /// `None` if local reads may be served and calls are likely to succeed; else why not.
    pub(super) fn not_ready(&self) -> Option<String> {
        if self.stopped {
            return Some("the replica has stopped".into());
        }
        if let Some(why) = &self.fenced {
            return Some(format!("this member is fenced: {why}"));
        }
        if let Some(damage) = self.corruption_status() {
            return Some(match damage {
                repair::DamageStatus { first, count: 1, .. } => {
                    format!("repairing corrupt log entry {first} from other members")
                }
                repair::DamageStatus { first, last, count } => format!(
                    "repairing {count} corrupt log entries, {first} to {last}, from other members"
                ),
            });
        }
        if self.missing_state().is_some() {
            let why = if self.holds_evidence() {
                repair::UNUSABLE_EVIDENCE
            } else {
                repair::MISSING_STATE
            };
            return Some(why.into());
        }
        if let Some(fault) = self.apply.fault() {
            return Some(match self.apply.is_full() {
                true => format!(
                    "the store waits for space: {fault}; free some space, and this member \
                     resumes automatically"
                ),
                false => format!("the store failed and is being reopened: {fault}"),
            });
        }
        if let Some(why) = self.no_leader_reason() {
            return Some(why);
        }
        let applied = self.apply.applied.last.index;
        if !self.apply.can_serve(Index(0)) {
            let floor = self.apply.floor;
            return Some(format!("replaying the log: applied {applied} of {floor}"));
        }
        if applied.next() < self.core.first() {
            return Some(format!("a snapshot is being installed; applied is {applied}"));
        }
        if !self.ready.caught_up {
            let leader = self.core.leader().map_or_else(String::new, |l| self.name(l));
            let Ready { goal, last_at_boot, has_leader_goal, .. } = self.ready;
            return Some(match has_leader_goal {
                true => {
                    format!("behind leader {leader}: applied is {applied}, and must reach {goal}")
                }
                false => format!(
                    "waiting for leader {leader} to report its commit index and confirm \
                     entries up to {last_at_boot}"
                ),
            });
        }
        None
    }

    fn no_leader_reason(&self) -> Option<String> {
        let (_, membership) = self.core.membership();
        if membership.members().is_empty() {
            return Some("this member belongs to no cluster yet".into());
        }
        if !membership.members().contains(&self.core.member()) {
            return Some(
                "the configuration does not name this member: it was removed, or has not caught up yet"
                    .into(),
            );
        }
        if self.core.role() == RoleKind::Leader {
            // Committing an entry of this term required a quorum. CheckQuorum makes the leader step
            // down if it loses that quorum (dissertation 6.2).
            let fresh = self
                .contact()
                .is_some_and(|contact| contact.at + self.core.election_timeout() >= self.now);
            if self.core.committed_own_term() && fresh {
                return None;
            }
            return Some("this leader waits for a quorum to respond".into());
        }
        if self.core.leader().is_some() {
            return None;
        }
        if let Some(floor) = self.core.unmet_vote_floor() {
            return Some(format!(
                "no leader is known; this data directory is a copy, so it votes only for a member \
                 whose log reaches {floor}. Start or repair the member that has this log"
            ));
        }
        let missing: Vec<String> = self.ready.missing.iter().map(|m| self.name(*m)).collect();
        Some(if missing.is_empty() {
            "no leader is known".into()
        } else {
            format!("no leader is known; waiting for {}", missing.join(", "))
        })
    }

    fn name(&self, member: MemberId) -> String {
        self.core.membership().1.name_of(member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_LAG: Micros = 3_000_000;

    fn report(commit: u64) -> Option<LeaderReport> {
        Some(LeaderReport { is_current: true, commit: Index(commit) })
    }

    /// A replica that restarted with 10 committed entries, and two more in its log.
    fn started() -> Ready {
        Ready::new(Index(10), Index(12), MAX_LAG)
    }

    fn caught_up() -> Ready {
        let mut ready = started();
        ready.check(0, report(12), Index(12));
        assert!(ready.caught_up);
        ready
    }

    #[test]
    fn restarted_replica_waits_for_leader_commit() {
        let mut ready = started();
        ready.check(0, None, Index(12));
        assert!(!ready.caught_up, "no leader has reported its commit index");
        let new_leader = Some(LeaderReport { is_current: false, commit: Index(12) });
        ready.check(1, new_leader, Index(12));
        assert!(!ready.caught_up, "a new leader's commit index may be stale");
        ready.check(2, report(50_000), Index(12));
        assert!(!ready.caught_up, "it is far behind");
        // Entries committed after the first report do not raise the goal.
        ready.check(3, report(60_000), Index(49_999));
        assert!(!ready.caught_up);
        ready.check(4, report(60_000), Index(50_000));
        assert!(ready.caught_up);
    }

    #[test]
    fn truncated_entries_do_not_delay_readiness() {
        let mut ready = started();
        ready.check(0, report(11), Index(11));
        assert!(!ready.caught_up, "i12 may have been acknowledged here");
        ready.truncated(Index(12));
        ready.check(1, report(11), Index(11));
        assert!(ready.caught_up);
    }

    #[test]
    fn lag_limits_are_configurable() {
        for (later, commit, stays) in [(100, 17, true), (101, 17, false), (0, 18, false)] {
            let mut ready = Ready { allowed_lag: Lag { entries: 5, time: 100 }, ..caught_up() };
            ready.check(1, report(13), Index(12));
            ready.check(1 + later, report(commit), Index(12));
            assert_eq!(ready.caught_up, stays, "i{commit}, {later} us later");
        }
    }

    #[test]
    fn lagging_replica_is_unready_until_caught_up() {
        let mut ready = caught_up();
        ready.check(1, report(12 + LAG_ENTRIES), Index(12));
        assert!(ready.caught_up, "the lag is within the limit");
        ready.check(2, report(13 + LAG_ENTRIES), Index(12));
        assert!(!ready.caught_up);
        ready.check(3, report(20 + LAG_ENTRIES), Index(12 + LAG_ENTRIES));
        assert!(!ready.caught_up, "one entry short of the new goal");
        ready.check(4, report(20 + LAG_ENTRIES), Index(13 + LAG_ENTRIES));
        assert!(ready.caught_up);
    }

    #[test]
    fn slow_replica_stays_ready_until_it_stalls() {
        let mut ready = caught_up();
        for second in 0..60 {
            // Always a second behind.
            ready.check(second * 1_000_000, report(13 + second), Index(12 + second));
            assert!(ready.caught_up);
        }
        ready.check(60_000_000, report(90), Index(80));
        ready.check(60_000_000 + MAX_LAG, report(91), Index(80));
        assert!(ready.caught_up);
        ready.check(60_000_001 + MAX_LAG, report(91), Index(80));
        assert!(!ready.caught_up);
    }

    #[test]
    fn without_a_leader_only_an_earlier_goal_makes_a_replica_ready() {
        for (has_goal, applied, expected) in
            [(true, 20, true), (true, 19, false), (false, 20, false)]
        {
            let mut ready = started();
            ready.check(0, report(20).filter(|_| has_goal), Index(12));
            ready.check(1, None, Index(applied));
            assert_eq!(ready.caught_up, expected, "{has_goal} {applied}");
        }
        let mut ready = caught_up();
        ready.check(1, None, Index(0));
        assert!(ready.caught_up, "lag cannot be measured");
    }
}
