//! The rollback check at startup. This is a Holdfast extension: Raft assumes that a member never
//! loses persisted state (Raft dissertation 3.8).
//!
//! A member whose directory was restored from an older copy may have lost votes and acknowledged
//! entries. Before it participates, it therefore compares its state with the other voters' records
//! of it. It normally waits for at most an election timeout, because a voter that is down must not
//! prevent an election. Records that arrive later are checked too
//! ([`StateAtOpen::forgotten_since`]).
//!
//! Invariant: a member that is known to have lost a vote or an acknowledged entry does not vote,
//! campaign or acknowledge. It therefore never votes twice in a term, and no majority lacks an
//! entry that it acknowledged.

use crate::testimony::{PeerRecord, StateAtOpen};
use crate::{HardState, LogId, MemberId, Micros, Recovered};
use std::collections::BTreeSet;

/// How long a directory that was copied or moved waits for the other voters.
const MOVED_DIRECTORY_WAIT: Micros = 3_000_000;
/// How long a member without known peers listens for them. It exceeds the longest pause between two dials.
pub const LISTEN_ALONE: Micros = 1_000_000;

/// One member's rollback check during one startup.
#[derive(Debug)]
pub struct RollbackCheck {
    /// The voters whose handshake is outstanding. `None` if this member knows no other voters, and
    /// listens until the deadline.
    missing: Option<BTreeSet<MemberId>>,
    deadline: Micros,
    at_open: StateAtOpen,
    state: (HardState, LogId),
}

/// The former name of [`RollbackCheck`].
#[doc(hidden)]
#[deprecated(note = "renamed to `RollbackCheck`")]
pub type Probation = RollbackCheck;

impl RollbackCheck {
    /// Starts the check. Returns `None` if the member is already fenced or has an empty log. `moved` is true if the
    /// directory may be a copy, and `election` is the longest election timeout.
    #[must_use]
    pub fn start(
        now: Micros,
        me: MemberId,
        recovered: &Recovered,
        election: Micros,
        moved: bool,
    ) -> Option<Self> {
        if recovered.held.is_some() || recovered.last == LogId::default() {
            return None;
        }
        let latest = recovered.memberships.last().into_iter();
        let voters = latest.flat_map(|(_, members)| members.voters.iter().chain(&members.outgoing));
        let others: BTreeSet<_> = voters.copied().filter(|voter| *voter != me).collect();
        let wait = match (others.is_empty(), moved) {
            // A disk image from before the cluster grew cannot be told from a normal start.
            (true, _) => LISTEN_ALONE,
            (false, false) => election,
            (false, true) => election.max(MOVED_DIRECTORY_WAIT),
        };
        Some(Self {
            missing: (!others.is_empty()).then_some(others),
            deadline: now + wait,
            at_open: StateAtOpen::of(recovered),
            state: (recovered.hard, recovered.last),
        })
    }

    /// Records the handshake of a peer.
    pub fn heard(&mut self, member: MemberId) {
        if let Some(missing) = &mut self.missing {
            missing.remove(&member);
        }
    }

    /// How much longer to wait, or `None` if it is time for the verdict.
    #[must_use]
    pub fn remaining(&self, now: Micros) -> Option<Micros> {
        let all_heard = self.missing.as_ref().is_some_and(BTreeSet::is_empty);
        (!all_heard && now < self.deadline).then(|| self.deadline - now)
    }

    /// Returns why the member must be fenced, given the records that its peers have sent.
    #[must_use]
    pub fn verdict(&self, records: &[PeerRecord]) -> Option<String> {
        self.at_open.forgotten(records, self.state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Index, Membership, Term};

    const ELECTION: Micros = 300_000;

    fn start(voters: u64, moved: bool) -> RollbackCheck {
        let members = Membership::of_voters((1..=voters).map(|n| (MemberId(n), format!("n{n}"))));
        let recovered = Recovered {
            boot: 2,
            hard: HardState { term: Term(1), voted_for: None },
            last: LogId::new(1, 5),
            memberships: vec![(Index(1), members)],
            ..Recovered::default()
        };
        RollbackCheck::start(10, MemberId(1), &recovered, ELECTION, moved).expect("it has a log")
    }

    #[test]
    fn check_waits_for_all_voters_until_deadline() {
        let mut check = start(3, false);
        check.heard(MemberId(2));
        check.heard(MemberId(9));
        assert_eq!(check.remaining(10), Some(ELECTION));
        assert_eq!(check.remaining(10 + ELECTION), None);
        check.heard(MemberId(3));
        assert_eq!(check.remaining(10), None);
        assert_eq!(start(3, true).remaining(10), Some(MOVED_DIRECTORY_WAIT));
    }

    #[test]
    fn sole_voter_waits_until_deadline() {
        assert_eq!(start(1, false).remaining(10), Some(LISTEN_ALONE));
        let mut copy = start(1, true);
        copy.heard(MemberId(2));
        assert_eq!(copy.remaining(10), Some(LISTEN_ALONE));
    }

    #[test]
    fn member_missing_acknowledged_entries_is_fenced() {
        let acked = |index| PeerRecord {
            of: MemberId(1),
            boot: 1,
            term: Term(1),
            acked: LogId::new(1, index),
            ..PeerRecord::default()
        };
        assert_eq!(start(3, false).verdict(&[acked(5)]), None);
        assert!(start(3, false).verdict(&[acked(6)]).is_some());
    }
}
