//! Permits. Only the guard creates them, and every destructive operation requires one.

use super::cover::Coverage;
use super::inquiry::{Inquiry, LeaderResponse};
use super::local::same_epoch;
use super::{AppliedCaughtUp, Claim, Keep, Verdict};
use crate::metadata::{Evidence, Metadata, StateId};
use holdfast_consensus::{ClusterId, Index, MemberId, Term};

/// The evidence for a permit. It is recorded next to the destroyed data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// Proved by the local state.
    Local {
        /// The verdict.
        verdict: Verdict,
        /// As of this index.
        applied: Index,
    },
    /// Reported by a confirmed leader and verified again locally.
    Confirmed {
        /// The verdict.
        verdict: Verdict,
        /// The leader.
        leader: MemberId,
        /// Its term.
        term: Term,
        /// As of this index.
        index: Index,
    },
    /// Compared with the durable copy of the partition's owner.
    Covered {
        /// The owner.
        owner: String,
        /// Its placement.
        placement: u64,
        /// The number of bytes that were compared.
        bytes: u64,
    },
}

impl std::fmt::Display for Proof {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Local { verdict, applied } => {
                write!(f, "the local state at {applied} says that it {verdict}")
            }
            Self::Confirmed { verdict, leader, term, index } => {
                write!(f, "leader {leader} of {term} at {index} says that it {verdict}")
            }
            Self::Covered { owner, placement, bytes } => {
                write!(f, "{owner} has all its {bytes} bytes in placement {placement}")
            }
        }
    }
}

/// Permission to destroy exactly one thing. It cannot be cloned, and only the guard can create it.
///
/// ```compile_fail
/// fn twice(permit: holdfast_partitions::guard::Permit) { let _again = permit.clone(); }
/// ```
#[derive(Debug, PartialEq, Eq)]
#[must_use = "a permit that is not used destroys nothing"]
pub struct Permit {
    claim: Claim,
    proof: Proof,
    /// Cluster and state epoch of the state that proved it.
    state: (ClusterId, u64),
    /// Generation of the store, if the claim could change back.
    generation: Option<u64>,
    /// What was compared, if this is the permit for a copy of a live topic.
    coverage: Option<Coverage>,
}

impl Permit {
    pub(super) fn proved(claim: Claim, evidence: &Evidence, verdict: Verdict) -> Self {
        let generation = (!claim.is_monotone()).then_some(evidence.generation);
        let proof = Proof::Local { verdict, applied: evidence.applied };
        let state = (evidence.cluster, evidence.state_epoch);
        Self { claim, proof, state, generation, coverage: None }
    }

    pub(super) fn confirmed(
        inquiry: Inquiry,
        response: &LeaderResponse,
        caught_up: &AppliedCaughtUp,
    ) -> Self {
        debug_assert!(caught_up.applied() >= response.index);
        let state = inquiry.state();
        let generation = Some(inquiry.generation());
        let claim = inquiry.into_claim();
        Self { claim, proof: response.proof(), state, generation, coverage: None }
    }

    pub(super) const fn covered(
        claim: Claim,
        proof: Proof,
        state: StateId,
        coverage: Coverage,
    ) -> Self {
        let state = (state.cluster, state.state_epoch);
        Self { claim, proof, state, generation: None, coverage: Some(coverage) }
    }

    pub(crate) const fn coverage(&self) -> Option<&Coverage> {
        self.coverage.as_ref()
    }

    /// The granted claim.
    #[must_use]
    pub const fn claim(&self) -> &Claim {
        &self.claim
    }

    /// Returns the evidence.
    #[must_use]
    pub const fn proof(&self) -> &Proof {
        &self.proof
    }

    /// Checks again, under the name's lock, that the state is still the one that proved the claim.
    /// Only an irreversible claim stays valid after the store is reopened.
    ///
    /// # Errors
    /// [`Keep`].
    pub fn still_stands(&self, view: &dyn Metadata) -> Result<(), Keep> {
        let (cluster, epoch) = self.state;
        let current = view.state_id()?;
        if current.cluster != cluster {
            return Err(Keep::OtherCluster { found: cluster, mine: current.cluster });
        }
        same_epoch(epoch, current.state_epoch)?;
        match self.generation {
            Some(was) => same_generation(was, current.generation),
            None => Ok(()),
        }
    }
}

/// Reads become invalid when the store is reopened or replaced, because a snapshot installation or
/// restart may have left an older state.
pub(super) const fn same_generation(was: u64, is: u64) -> Result<(), Keep> {
    if was == is { Ok(()) } else { Err(Keep::StoreReplaced { was, is }) }
}
