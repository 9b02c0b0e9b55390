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
    /// The last committed one.
    settled: (Index, Membership),
    /// Whoever was ever named by a committed one.
    named: BTreeSet<MemberId>,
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
        let told = format!("{who} writes {} {new:?} after {at} {old:?}", entry.id);
        if at.index > committed {
            return wrong(format!("{told}, which is not committed; {committed} is"));
        }
        if !is_lawful(old, new) {
            return wrong(format!("{told}: this is not a valid single configuration change"));
        }
        match apart(old, new) {
            Some((one, other)) => wrong(format!(
                "{told}: {one:?} and {other:?} are disjoint quorums of the two configurations"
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
        self.named.extend(membership.members());
        self.settled = (at.index, membership.clone());
    }

    /// Checks a response that reports this configuration as committed at entry `at`.
    ///
    /// # Errors
    /// That entry has a different configuration.
    pub fn on_answered(&self, at: LogId, to: &Membership) -> Verdict {
        match self.seen.get(&at) {
            Some(settled) if settled == to => Ok(()),
            other => wrong(format!(
                "{to:?} is reported as committed at {at}, but that entry is {other:?}"
            )),
        }
    }

    /// Returns the last committed configuration.
    #[must_use]
    pub const fn committed(&self) -> &Membership {
        &self.settled.1
    }

    /// Returns the last committed configuration, and every later one that could still commit.
    pub fn possible(&self, committed: LogId) -> impl Iterator<Item = &Membership> {
        // Terms never fall along a log: what is of an older term follows something else.
        let follows = move |at: &LogId| at.index > committed.index && at.term >= committed.term;
        let later = self.seen.iter().filter(move |(at, _)| follows(at));
        std::iter::once(&self.settled.1).chain(later.map(|(_, membership)| membership))
    }

    /// Returns true if a member was permanently removed: a committed configuration included it, and
    /// no configuration that may be in effect does.
    #[must_use]
    pub fn has_left(&self, member: MemberId, committed: LogId) -> bool {
        let mut all = self.possible(committed);
        self.named.contains(&member) && all.all(|m| !m.members().contains(&member))
    }

    /// Checks a notification that a member was removed.
    ///
    /// # Errors
    /// It is still a member.
    pub fn on_removed(&self, who: &str, member: MemberId, committed: LogId) -> Verdict {
        if self.has_left(member, committed) {
            return Ok(());
        }
        wrong(format!(
            "{who} believes that it was removed, but the current configuration is {:?}",
            self.settled.1
        ))
    }
}

/// Checks a message from a member with this configuration.
///
/// # Errors
/// The message replicates to a node outside the configuration.
pub fn on_send(who: &str, to: MemberId, message: &Message, membership: &Membership) -> Verdict {
    let feeds = matches!(
        message,
        Message::Append { .. } | Message::SnapshotOffer { .. } | Message::SnapshotChunk { .. }
    );
    if !feeds || membership.members().contains(&to) {
        return Ok(());
    }
    wrong(format!("{who} replicates to {to}, which is not a member of {membership:?}"))
}

/// True if one change may make the one of the other.
fn is_lawful(old: &Membership, new: &Membership) -> bool {
    match (old.outgoing.is_empty(), new.outgoing.is_empty()) {
        (true, false) => new.outgoing == old.voters,
        (_, true) => new.voters == old.voters,
        (false, false) => false,
    }
}

/// Two sets of members without a common one, of which each has the majorities of one configuration.
fn apart(old: &Membership, new: &Membership) -> Option<(Vec<MemberId>, Vec<MemberId>)> {
    let mut voters = [old, new].map(Membership::members).concat();
    voters.sort_unstable();
    voters.dedup();
    let side = |mask: u32| {
        let all = voters.iter().enumerate();
        all.filter(|(n, _)| mask >> n & 1 == 1).map(|(_, m)| *m).collect::<Vec<_>>()
    };
    let sides = (0..1u32 << voters.len()).map(|mask| (side(mask), side(!mask)));
    sides.into_iter().find(|(one, other)| decides(old, one) && decides(new, other))
}

/// Returns true if these members are a majority of every voter set. This is independent of the
/// quorum code under test.
#[must_use]
pub fn decides(membership: &Membership, members: &[MemberId]) -> bool {
    decides_by(membership, |member| members.contains(&member))
}

/// Like [`decides`], for the members that satisfy a predicate.
pub(super) fn decides_by(membership: &Membership, counts: impl Fn(MemberId) -> bool) -> bool {
    let halves = [&membership.voters, &membership.outgoing];
    let majority =
        |half: &Vec<MemberId>| half.iter().filter(|m| counts(**m)).count() * 2 > half.len();
    majority(halves[0]) && (halves[1].is_empty() || majority(halves[1]))
}

fn wrong(what: String) -> Verdict {
    Err(Violation::new(PROPERTY, what))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::{Entries, Term};

    fn of(voters: &[u64], outgoing: &[u64]) -> Membership {
        let named = voters.iter().map(|n| (MemberId(*n), format!("n{n}")));
        let outgoing = outgoing.iter().map(|n| MemberId(*n)).collect();
        Membership { outgoing, ..Membership::of_voters(named) }
    }

    /// Writes configurations one behind the other; each says how far the log was committed by then.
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
    fn a_change_follows_a_committed_one_by_way_of_a_joint_phase() {
        let (old, joint, new) = (of(&[1], &[]), of(&[1, 2], &[1]), of(&[1, 2], &[]));
        let way = |committed: [u64; 2]| {
            written(&[(old.clone(), 0), (joint.clone(), committed[0]), (new.clone(), committed[1])])
        };
        assert_eq!(way([1, 2]), Ok(()));
        assert!(way([0, 2]).is_err(), "the one before is not committed");
        assert!(way([1, 1]).is_err(), "the joint phase is left too early");
        assert!(written(&[(old.clone(), 0), (new, 1)]).is_err(), "in one step");
        assert!(written(&[(old, 0), (of(&[1, 2], &[2]), 1)]).is_err(), "other voters go");
    }

    #[test]
    fn majorities_that_miss_each_other_are_found() {
        assert_eq!(apart(&of(&[1, 2, 3], &[]), &of(&[1, 2, 3, 4], &[1, 2, 3])), None);
        assert!(apart(&of(&[1, 2, 3], &[]), &of(&[1, 4, 5], &[])).is_some());
        assert!(decides(&of(&[1, 2], &[3]), &[1, 2, 3].map(MemberId)));
        assert!(!decides(&of(&[1, 2], &[3]), &[1, 2].map(MemberId)));
        assert!(!decides(&Membership::default(), &[1].map(MemberId)), "nobody votes");
    }

    #[test]
    fn whoever_is_out_is_neither_fed_nor_back() {
        let mut seen = Configurations::default();
        seen.on_commit(LogId::new(1, 1), &of(&[1, 2], &[]));
        assert!(seen.on_removed("n2", MemberId(2), LogId::new(1, 1)).is_err(), "it is a member");
        seen.on_commit(LogId::new(1, 3), &of(&[1], &[]));
        assert_eq!(seen.on_removed("n2", MemberId(2), LogId::new(1, 3)), Ok(()));
        assert_eq!(seen.on_answered(LogId::new(1, 3), &of(&[1], &[])), Ok(()));
        assert!(seen.on_answered(LogId::new(1, 1), &of(&[1], &[])).is_err(), "not with that entry");
        assert!(!seen.has_left(MemberId(3), LogId::new(1, 3)), "it never was one");
        seen.seen.insert(LogId::new(1, 9), of(&[1, 2], &[]));
        assert!(!seen.has_left(MemberId(2), LogId::new(1, 3)), "it may come back");
        assert!(seen.has_left(MemberId(2), LogId::new(2, 4)), "that lost its place");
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
