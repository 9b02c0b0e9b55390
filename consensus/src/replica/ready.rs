//! Whether this replica may serve local reads and calls, and if not, why not: after a start the
//! store may be behind what was once answered from it, and only a leader knows how much was
//! committed meanwhile.

use super::{Replica, repair};
use crate::event::RoleKind;
use crate::traits::{LogStore, StateMachine};
use crate::types::{Index, MemberId, Micros};

/// A replica that is further behind its leader is not ready: about half a second of the writes that a
/// fast cluster takes, and more than is ever on its way to a replica that keeps up.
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

/// What a leader itself has said since the start.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
struct Heard {
    /// It is the leader of the current term, and has committed an entry of its own.
    proven: bool,
    /// Its commit index.
    commit: Index,
}

/// Whether this replica is as far as its cluster. After a start that takes a leader: it alone knows what was
/// committed meanwhile. Later it is so until the replica falls behind; then as after a start.
#[derive(Debug)]
pub(super) struct Ready {
    /// Applied must reach this: the commit index that recovery found, then that of the first leader heard.
    goal: Index,
    /// A current leader's commit must cover the own durable end at boot; entries that it replaced
    /// do not count any more.
    boot_end: Index,
    /// A leader has said how far it is, and `goal` covers it.
    told: bool,
    /// Applied has reached the goal.
    caught_up: bool,
    /// The oldest commit index that was heard and is not applied, and when it was heard.
    oldest: Option<(Index, Micros)>,
    /// How far behind it may be.
    allowed: Lag,
    /// Voters that did not answer the last election.
    missing: Vec<MemberId>,
}

impl Ready {
    /// `patience`: how long a write that was committed may stay invisible here.
    pub(super) fn new(floor: Index, boot_end: Index, patience: Micros) -> Self {
        Self {
            goal: floor,
            boot_end,
            told: false,
            caught_up: false,
            oldest: None,
            allowed: Lag { time: patience, ..Lag::default() },
            missing: Vec::new(),
        }
    }

    /// True while it is as far as its cluster.
    pub(super) const fn is_caught_up(&self) -> bool {
        self.caught_up
    }

    /// Entries from here on were cut: a leader replaces them.
    pub(super) fn truncated(&mut self, from: Index) {
        self.boot_end = self.boot_end.min(from.prev());
    }

    pub(super) fn waiting_for(&mut self, missing: Vec<MemberId>) {
        self.missing = missing;
    }

    /// Looks again: what the leader said, and how far this replica has applied.
    fn check(&mut self, now: Micros, heard: Option<Heard>, applied: Index) {
        let Some(Heard { commit, .. }) = heard.filter(|heard| heard.proven) else {
            // Who says nothing is no measure. What was said stays true: committed is committed.
            self.caught_up |= self.told && applied >= self.goal;
            return;
        };
        if !self.told && commit >= self.boot_end {
            (self.told, self.goal) = (true, self.goal.max(commit));
        }
        if self.oldest.is_none_or(|(index, _)| index <= applied) {
            self.oldest = (commit > applied).then_some((commit, now));
        }
        if !self.caught_up {
            self.caught_up = self.told && applied >= self.goal;
            return;
        }
        let late = self.oldest.is_some_and(|(_, at)| now.saturating_sub(at) > self.allowed.time);
        if late || commit.0.saturating_sub(applied.0) > self.allowed.entries {
            (self.caught_up, self.goal) = (false, commit);
        }
    }
}

impl<L: LogStore, M: StateMachine> Replica<L, M> {
    /// Sets how far the replica may lag and still report that it is ready.
    pub const fn allow_lag(&mut self, lag: Lag) {
        self.ready.allowed = lag;
    }

    /// Notes whether this replica is as far as its cluster by now.
    pub(super) fn check_ready(&mut self) {
        let heard = self.core.contact().map(|contact| Heard {
            proven: contact.term == self.core.hard().term && contact.own_term,
            commit: contact.commit,
        });
        // While a store is fed again, what it holds is older than what was answered from it.
        let applied = match self.apply.covers(Index(0)) {
            true => self.apply.applied.last.index,
            false => Index(0),
        };
        self.ready.check(self.now, heard, applied);
    }

    /// `None` if local reads may be served and calls are likely to succeed; else why not.
    pub(super) fn not_ready(&self) -> Option<String> {
        if self.stopped {
            return Some("the replica has stopped".into());
        }
        if let Some(why) = &self.held {
            return Some(format!("this member is fenced: {why}"));
        }
        if let Some(damage) = self.damage_status() {
            return Some(match damage {
                repair::DamageStatus { first, count: 1, .. } => {
                    format!("repairing corrupt log entry {first} from other members")
                }
                repair::DamageStatus { first, last, count } => format!(
                    "repairing {count} corrupt log entries, {first} to {last}, from other members"
                ),
            });
        }
        if let Some(fault) = self.apply.troubled() {
            return Some(match self.apply.is_full() {
                true => format!(
                    "the store waits for space: {fault}; free some space, and this member \
                     resumes automatically"
                ),
                false => format!("the store failed and is being reopened: {fault}"),
            });
        }
        if let Some(why) = self.no_leader() {
            return Some(why);
        }
        let applied = self.apply.applied.last.index;
        if !self.apply.covers(Index(0)) {
            let floor = self.apply.floor;
            return Some(format!("replaying the log: applied {applied} of {floor}"));
        }
        if applied.next() < self.core.first() {
            return Some(format!("a snapshot is being installed; applied is {applied}"));
        }
        if !self.ready.caught_up {
            let leader = self.core.leader().map_or_else(String::new, |l| self.name(l));
            let Ready { goal, boot_end, told, .. } = self.ready;
            return Some(match told {
                true => {
                    format!("behind leader {leader}: applied is {applied}, and must reach {goal}")
                }
                false => format!(
                    "waiting for leader {leader} to report its commit index and confirm \
                     entries up to {boot_end}"
                ),
            });
        }
        None
    }

    fn no_leader(&self) -> Option<String> {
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
            // An own-term entry is committed only with a quorum; check-quorum ends the role of a
            // leader that has lost it.
            let fresh = self
                .contact()
                .is_some_and(|contact| contact.at + self.config.core.election_max >= self.now);
            if self.core.committed_own_term() && fresh {
                return None;
            }
            return Some("this leader waits for a quorum to respond".into());
        }
        if self.core.leader().is_some() {
            return None;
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

    const PATIENCE: Micros = 3_000_000;

    fn heard(commit: u64) -> Option<Heard> {
        Some(Heard { proven: true, commit: Index(commit) })
    }

    /// Started with everything applied that recovery knew: 10 entries, and two more in the log.
    fn started() -> Ready {
        Ready::new(Index(10), Index(12), PATIENCE)
    }

    fn caught_up() -> Ready {
        let mut ready = started();
        ready.check(0, heard(12), Index(12));
        assert!(ready.caught_up);
        ready
    }

    #[test]
    fn a_replica_that_was_away_is_ready_when_it_has_what_the_leader_had_committed() {
        let mut ready = started();
        ready.check(0, None, Index(12));
        assert!(!ready.caught_up, "nobody has said what was committed meanwhile");
        let silent = Some(Heard { proven: false, commit: Index(12) });
        ready.check(1, silent, Index(12));
        assert!(
            !ready.caught_up,
            "a leader that has committed nothing itself does not know either"
        );
        ready.check(2, heard(50_000), Index(12));
        assert!(!ready.caught_up, "it is far behind");
        // It need not catch what is written meanwhile.
        ready.check(3, heard(60_000), Index(49_999));
        assert!(!ready.caught_up);
        ready.check(4, heard(60_000), Index(50_000));
        assert!(ready.caught_up);
    }

    #[test]
    fn entries_that_a_leader_replaced_are_not_waited_for() {
        let mut ready = started();
        ready.check(0, heard(11), Index(11));
        assert!(!ready.caught_up, "i12 may have been acknowledged here");
        ready.truncated(Index(12));
        ready.check(1, heard(11), Index(11));
        assert!(ready.caught_up);
    }

    #[test]
    fn each_bound_on_the_lag_can_be_another_one() {
        for (later, commit, stays) in [(100, 17, true), (101, 17, false), (0, 18, false)] {
            let mut ready = Ready { allowed: Lag { entries: 5, time: 100 }, ..caught_up() };
            ready.check(1, heard(13), Index(12));
            ready.check(1 + later, heard(commit), Index(12));
            assert_eq!(ready.caught_up, stays, "i{commit}, {later} us later");
        }
    }

    #[test]
    fn a_replica_that_falls_behind_is_not_ready_until_it_has_caught_up() {
        let mut ready = caught_up();
        ready.check(1, heard(12 + LAG_ENTRIES), Index(12));
        assert!(ready.caught_up, "as much may be on its way");
        ready.check(2, heard(13 + LAG_ENTRIES), Index(12));
        assert!(!ready.caught_up);
        ready.check(3, heard(20 + LAG_ENTRIES), Index(12 + LAG_ENTRIES));
        assert!(!ready.caught_up, "one short of where it was found to be behind");
        ready.check(4, heard(20 + LAG_ENTRIES), Index(13 + LAG_ENTRIES));
        assert!(ready.caught_up);
    }

    #[test]
    fn a_replica_that_applies_nothing_is_not_ready_for_long_and_a_slow_one_stays_so() {
        let mut ready = caught_up();
        for second in 0..60 {
            // Always a second behind.
            ready.check(second * 1_000_000, heard(13 + second), Index(12 + second));
            assert!(ready.caught_up);
        }
        ready.check(60_000_000, heard(90), Index(80));
        ready.check(60_000_000 + PATIENCE, heard(91), Index(80));
        assert!(ready.caught_up);
        ready.check(60_000_001 + PATIENCE, heard(91), Index(80));
        assert!(!ready.caught_up);
    }
}
