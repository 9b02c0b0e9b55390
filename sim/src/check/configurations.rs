//! Membership changes (dissertation 4.1 to 4.3). A change starts only after the previous one is
//! committed. A joint configuration connects two voter sets, and is left only after it is
//! committed. Quorums of consecutive configurations always intersect. A leader never replicates to
//! a node outside its configuration.
//!
//! Each entry is checked when it is first written, so a premature change is detected even without a
//! crash.
//!
//! Real implementations have let a leader change the configuration before it committed an entry of
//! its own term (the bug in single-server changes, raft-dev 2015).

use super::log_matching::History;
use super::quorum::Quorum;
use super::{Verdict, Violation};
use holdfast_consensus::message::Message;
use holdfast_consensus::{Body, Entry, Index, LogId, MemberId, Membership};
use std::collections::{BTreeMap, BTreeSet};

/// The name of this property.
pub const PROPERTY: &str = "configurations";

/// Every configuration that any log has contained.
#[derive(Debug, Default)]
pub struct Configurations {
    seen: BTreeMap<LogId, Membership>,
    /// The last committed configuration and its index.
    last_committed: (Index, Membership),
    /// Every member of any committed configuration.
    ever_members: BTreeSet<MemberId>,
}

impl Configurations {
    /// Records an entry written after `prev`, while the cluster has committed up to `committed`.
    ///
    /// # Errors
    /// The entry is a configuration that may not follow the previous one.
    pub fn on_entry(
        &mut self,
        who: &str,
        prev: LogId,
        entry: &Entry,
        committed: Index,
        history: &History,
    ) -> Verdict {
        let Body::Membership(new) = &entry.body else { return Ok(()) };
        if self.seen.contains_key(&entry.id) {
            return Ok(());
        }
        self.seen.insert(entry.id, (**new).clone());
        let Some((at, old)) = self.before(prev, history) else { return Ok(()) };
        let context = format!("{who} writes {} {new:?} after {at} {old:?}", entry.id);
        if at.index > committed {
            return violation(format!("{context}, which is not committed; {committed} is"));
        }
        if !is_valid_change(old, new) {
            return violation(format!(
                "{context}: this is not a valid single configuration change"
            ));
        }
        match disjoint_quorums(old, new) {
            Some((one, other)) => violation(format!(
                "{context}: {one:?} and {other:?} are disjoint quorums of the two configurations"
            )),
            None => Ok(()),
        }
    }

    /// The configuration in force at an entry.
    fn before(&self, mut at: LogId, history: &History) -> Option<(LogId, &Membership)> {
        loop {
            if let Some(found) = self.seen.get(&at) {
                return Some((at, found));
            }
            at = history.get(at)?.0;
        }
    }

    /// A configuration is committed.
    pub fn on_commit(&mut self, at: LogId, membership: &Membership) {
        self.seen.entry(at).or_insert_with(|| membership.clone());
        self.ever_members.extend(membership.members());
        self.last_committed = (at.index, membership.clone());
    }

    /// Checks a response that reports this configuration as committed at entry `at`.
    ///
    /// # Errors
    /// That entry has a different configuration.
    pub fn on_answered(&self, at: LogId, to: &Membership) -> Verdict {
        match self.seen.get(&at) {
            Some(found) if found == to => Ok(()),
            other => violation(format!(
                "{to:?} is reported as committed at {at}, but that entry is {other:?}"
            )),
        }
    }

    /// Returns the last committed configuration.
    #[must_use]
    pub const fn committed(&self) -> &Membership {
        &self.last_committed.1
    }

    /// Returns the last committed configuration, and every later one that could still commit.
    pub fn possible(&self, committed: LogId) -> impl Iterator<Item = &Membership> {
        // Terms never decrease along a log, so an entry of an older term is on a dead branch.
        let follows = move |at: &LogId| at.index > committed.index && at.term >= committed.term;
        let later = self.seen.iter().filter(move |(at, _)| follows(at));
        std::iter::once(&self.last_committed.1).chain(later.map(|(_, membership)| membership))
    }

    /// Returns true if a member was permanently removed: a committed configuration included it, and
    /// no configuration that may be in effect does.
    #[must_use]
    pub fn has_left(&self, member: MemberId, committed: LogId) -> bool {
        let mut all = self.possible(committed);
        self.ever_members.contains(&member) && all.all(|m| !m.members().contains(&member))
    }

    /// Checks a notification that a member was removed.
    ///
    /// # Errors
    /// It is still a member.
    pub fn on_removed(&self, who: &str, member: MemberId, committed: LogId) -> Verdict {
        if self.has_left(member, committed) {
            return Ok(());
        }
        violation(format!(
            "{who} believes that it was removed, but the current configuration is {:?}",
            self.last_committed.1
        ))
    }
}

/// Checks a message from a member with this configuration.
///
/// # Errors
/// The message replicates to a node outside the configuration.
pub fn on_send(who: &str, to: MemberId, message: &Message, membership: &Membership) -> Verdict {
    let replicates = matches!(
        message,
        Message::Append { .. } | Message::SnapshotOffer { .. } | Message::SnapshotChunk { .. }
    );
    if !replicates || membership.members().contains(&to) {
        return Ok(());
    }
    violation(format!("{who} replicates to {to}, which is not a member of {membership:?}"))
}

/// True if a single change can turn `old` into `new`.
fn is_valid_change(old: &Membership, new: &Membership) -> bool {
    match (old.outgoing.is_empty(), new.outgoing.is_empty()) {
        (true, false) => new.outgoing == old.voters,
        (_, true) => new.voters == old.voters,
        (false, false) => false,
    }
}

/// Finds a quorum of `old` and a quorum of `new` that do not intersect.
fn disjoint_quorums(old: &Membership, new: &Membership) -> Option<(Vec<MemberId>, Vec<MemberId>)> {
    let mut voters = [old, new].map(Membership::members).concat();
    voters.sort_unstable();
    voters.dedup();
    let side = |mask: u32| {
        let all = voters.iter().enumerate();
        all.filter(|(n, _)| mask >> n & 1 == 1).map(|(_, m)| *m).collect::<Vec<_>>()
    };
    let sides = (0..1u32 << voters.len()).map(|mask| (side(mask), side(!mask)));
    sides.into_iter().find(|(one, other)| {
        Quorum::INTERSECTING.iter().any(|(a, b)| {
            a.is_met(old, |m| one.contains(&m)) && b.is_met(new, |m| other.contains(&m))
        })
    })
}

/// Returns true if these members can elect a leader and commit. This is independent of the
/// quorum code under test.
#[must_use]
pub fn decides(membership: &Membership, members: &[MemberId]) -> bool {
    Quorum::Both.is_met(membership, |member| members.contains(&member))
}

fn violation(what: String) -> Verdict {
    Err(Violation::new(PROPERTY, what))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::{Entries, Term};

    fn of(voters: &[u64], outgoing: &[u64]) -> Membership {
        let ever_members = voters.iter().map(|n| (MemberId(*n), format!("n{n}")));
        let outgoing = outgoing.iter().map(|n| MemberId(*n)).collect();
        Membership { outgoing, ..Membership::of_voters(ever_members) }
    }

    /// Writes consecutive configurations, each with the commit index at the time of its write.
    fn written(all: &[(Membership, u64)]) -> Verdict {
        let (mut history, mut seen) = (History::default(), Configurations::default());
        let mut prev = LogId::default();
        for (membership, committed) in all {
            let id = LogId::new(1, prev.index.0 + 1);
            let body = Body::Membership(membership.clone().into());
            let entry = Entry { id, time: 0, body };
            history.on_entry("n1", prev, &entry)?;
            seen.on_entry("n1", prev, &entry, Index(*committed), &history)?;
            prev = id;
        }
        Ok(())
    }

    #[test]
    fn change_needs_a_committed_predecessor_and_a_joint_phase() {
        let (old, joint, new) = (of(&[1], &[]), of(&[1, 2], &[1]), of(&[1, 2], &[]));
        let change = |committed: [u64; 2]| {
            written(&[(old.clone(), 0), (joint.clone(), committed[0]), (new.clone(), committed[1])])
        };
        assert_eq!(change([1, 2]), Ok(()));
        assert!(change([0, 2]).is_err(), "the one before is not committed");
        assert!(change([1, 1]).is_err(), "the joint phase is left too early");
        assert!(written(&[(old.clone(), 0), (new, 1)]).is_err(), "in one step");
        assert!(written(&[(old, 0), (of(&[1, 2], &[2]), 1)]).is_err(), "wrong outgoing voters");
    }

    #[test]
    fn disjoint_quorums_are_detected() {
        assert_eq!(disjoint_quorums(&of(&[1, 2, 3], &[]), &of(&[1, 2, 3, 4], &[1, 2, 3])), None);
        assert!(disjoint_quorums(&of(&[1, 2, 3], &[]), &of(&[1, 4, 5], &[])).is_some());
        assert!(decides(&of(&[1, 2], &[3]), &[1, 2, 3].map(MemberId)));
        assert!(!decides(&of(&[1, 2], &[3]), &[1, 2].map(MemberId)));
        assert!(!decides(&Membership::default(), &[1].map(MemberId)), "no voters");
    }

    #[test]
    fn removal_is_tracked_and_ends_replication() {
        let mut seen = Configurations::default();
        seen.on_commit(LogId::new(1, 1), &of(&[1, 2], &[]));
        assert!(seen.on_removed("n2", MemberId(2), LogId::new(1, 1)).is_err(), "it is a member");
        seen.on_commit(LogId::new(1, 3), &of(&[1], &[]));
        assert_eq!(seen.on_removed("n2", MemberId(2), LogId::new(1, 3)), Ok(()));
        assert_eq!(seen.on_answered(LogId::new(1, 3), &of(&[1], &[])), Ok(()));
        assert!(seen.on_answered(LogId::new(1, 1), &of(&[1], &[])).is_err(), "not with that entry");
        assert!(!seen.has_left(MemberId(3), LogId::new(1, 3)), "never a member");
        seen.seen.insert(LogId::new(1, 9), of(&[1, 2], &[]));
        assert!(!seen.has_left(MemberId(2), LogId::new(1, 3)), "it may come back");
        assert!(seen.has_left(MemberId(2), LogId::new(2, 4)), "that entry was replaced");
        let append = Message::Append {
            term: Term(1),
            prev: LogId::default(),
            entries: Entries::default(),
            commit: Index(0),
            round: 1,
            commit_own_term: true,
        };
        assert_eq!(on_send("n1", MemberId(2), &append, &of(&[1, 2], &[])), Ok(()));
        assert!(on_send("n1", MemberId(2), &append, &of(&[1], &[])).is_err());
    }
}
