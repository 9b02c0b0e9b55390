//! Decides a comparison of the members' states, given their hashes at one entry. The replicas' digests and the hashes
//! of an application's state are both judged here.
//!
//! A *witness* has computed its state itself, or has had it confirmed since it installed a snapshot.
//!
//! Invariant: a hash is agreed only if witnesses that are a majority of the voters have it, or if all voters have it and
//! no witness has reported another. So a damaged state does not gain a majority by being copied.
//!
//! Invariant: the second case ends a dispute only after a membership change. Without one, the member that had the other
//! state has merely lost it.

use crate::quorum::reached;
use crate::types::{Index, MemberId, Membership};
use std::collections::BTreeMap;

/// What the comparisons have established about one member's state. It must outlast a restart.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The state has come from a snapshot, and no comparison has confirmed it since.
    pub is_copy: bool,
    /// The states differed at this entry, and no comparison has found the right one since.
    pub disputed_at: Option<Index>,
}

impl Standing {
    /// True if the state is evidence in a dispute, so that nothing but a replay of the log may replace it.
    #[must_use]
    pub const fn is_evidence(&self) -> bool {
        self.disputed_at.is_some() && !self.is_copy
    }
}

/// What suffices for an agreement.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Basis {
    /// Only witnesses that are a majority of the voters.
    Witnesses,
    /// Those, or all voters, even if they have copies.
    Unanimity,
}

impl Basis {
    /// The basis while this dispute is open, for a configuration that the entry `configured_at` has established.
    #[must_use]
    pub fn of(disputed_at: Option<Index>, members: &Membership, configured_at: Index) -> Self {
        // A dispute takes two members, so it is older than a configuration of one.
        let is_unchanged = disputed_at >= Some(configured_at) && members.names.len() > 1;
        if is_unchanged { Self::Witnesses } else { Self::Unanimity }
    }
}

/// What one member has computed.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Report<H = u64> {
    /// The hash of its state.
    pub hash: H,
    /// False if its state is an unconfirmed copy.
    pub is_witness: bool,
}

/// The result of a comparison.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Verdict<H = u64> {
    /// The right state has this hash.
    Agreed(H),
    /// The states differ, and nothing shows which is right.
    Disputed,
}

/// The hash that witnesses who are a majority of the voters have reported. No further report can overturn it.
#[must_use]
pub fn witnessed<H: Copy + Eq>(
    members: &Membership,
    reports: &BTreeMap<MemberId, Report<H>>,
) -> Option<H> {
    let is_witnessed = |hash: &H| {
        let witness = Report { hash: *hash, is_witness: true };
        reached(members, |member| u64::from(reports.get(&member) == Some(&witness))) == 1
    };
    reports.values().map(|report| report.hash).find(is_witnessed)
}

/// A member without a report abstains. Returns `None` if the reports neither differ nor suffice.
#[must_use]
pub fn decide<H: Copy + Eq>(
    members: &Membership,
    reports: &BTreeMap<MemberId, Report<H>>,
    basis: Basis,
) -> Option<Verdict<H>> {
    if let Some(hash) = witnessed(members, reports) {
        return Some(Verdict::Agreed(hash));
    }
    // A learner does not vote, but it may have the only correct state.
    let counts = |(member, report): &(&MemberId, &Report<H>)| {
        members.is_voter(**member) || report.is_witness
    };
    let mut hashes = reports.iter().filter(counts).map(|(_, report)| report.hash);
    let first = hashes.next()?;
    if hashes.any(|hash| hash != first) {
        return Some(Verdict::Disputed);
    }
    // If every voter has reported, none has another state that could be the right one.
    let abstains = |member: &MemberId| members.is_voter(*member) && !reports.contains_key(member);
    let is_unanimous = basis == Basis::Unanimity && !members.members().iter().any(abstains);
    is_unanimous.then_some(Verdict::Agreed(first))
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Agreed, Disputed};
    use super::*;

    const fn witness(hash: u64) -> Option<Report> {
        Some(Report { hash, is_witness: true })
    }

    const fn copy(hash: u64) -> Option<Report> {
        Some(Report { hash, is_witness: false })
    }

    /// Any report after the third is that of a member which does not vote.
    fn of_three(reports: &[Option<Report>]) -> Option<Verdict> {
        let voters = Membership::of_voters((1..=3).map(|id| (MemberId(id), format!("n{id}"))));
        let reports = (1..).zip(reports).filter_map(|(id, it)| Some((MemberId(id), (*it)?)));
        decide(&voters, &reports.collect(), Basis::Unanimity)
    }

    #[test]
    fn a_member_without_a_hash_abstains() {
        assert_eq!(of_three(&[witness(7), witness(8), witness(8)]), Some(Agreed(8)));
        assert_eq!(of_three(&[witness(7), None, witness(7)]), Some(Agreed(7)));
        assert_eq!(of_three(&[witness(7), witness(8), None]), Some(Disputed));
        assert_eq!(of_three(&[witness(7), None, None, witness(7)]), None);
        assert_eq!(of_three(&[]), None);
    }

    #[test]
    fn a_copy_outvotes_nobody() {
        assert_eq!(of_three(&[witness(7), copy(8), witness(8)]), Some(Disputed));
        assert_eq!(of_three(&[None, copy(8), witness(8)]), None);
        assert_eq!(of_three(&[witness(7), copy(8), witness(7)]), Some(Agreed(7)));
        assert_eq!(of_three(&[copy(8), copy(8), copy(8)]), Some(Agreed(8)));
        assert_eq!(of_three(&[witness(8), copy(8), copy(8), witness(7)]), Some(Disputed));
    }
}
