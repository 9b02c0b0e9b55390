//! What the host needs from the state machine of group 0 to run additional groups and to change members.

use crate::question::{Answer, Question};
use bytes::Bytes;
use holdfast_consensus::{MemberId, Membership};
use holdfast_durable::internal::Finding;
use std::pin::Pin;

/// The future of a [`Registry`] method.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Why a learner is not promoted, with the message for the operator.
#[derive(Clone, Debug)]
pub enum Unfit {
    /// Its disk budget is not known yet.
    Unknown(String),
    /// Its disk budget cannot hold the data.
    TooSmall(String),
}

/// Stores one record per additional group in group 0. Reads are local and may block; the host runs a read barrier
/// first where it needs one.
pub trait Registry: Send + Sync + 'static {
    /// The record of a group.
    fn record(&self, group: u64) -> Result<Option<Bytes>, String>;

    /// The configuration of group 0 that the state machine has applied.
    fn members(&self) -> Result<Membership, String>;

    /// A number that changes whenever a record may have. This must not block.
    fn changes(&self) -> Option<u64>;

    /// Replaces a record if it still has the expected value. Returns true if it certainly did.
    fn replace(&self, group: u64, expected: Option<Bytes>, value: Vec<u8>) -> Pending<'_, bool>;

    /// The group that every member runs, if there is one. A membership change waits for it even if it is not open on
    /// the leader.
    fn required_group(&self) -> Result<Option<u64>, String> {
        Ok(None)
    }

    /// Explains why the required group is unavailable. `why` is `None` if it is not open on this host.
    fn explain_required(&self, _group: u64, why: Option<String>) -> String {
        why.unwrap_or_default()
    }

    /// The newest entry type that the state machine has applied.
    fn used_type(&self) -> Result<u16, String> {
        Ok(0)
    }

    /// False if a node with this build and entry type must not join. This must not block.
    fn admits(&self, _runs: &(String, u16)) -> bool {
        true
    }

    /// Why this learner must not become a voter. This must not block.
    fn unfit_to_vote(&self, _learner: MemberId, _name: &str) -> Option<Unfit> {
        None
    }

    /// True until a learner is known to have applied the cluster's data. This must not block.
    fn lacks_data(&self, _learner: MemberId) -> bool {
        false
    }

    /// What the comparisons of an application's states have found. This must not block.
    fn finding(&self) -> Option<Finding> {
        None
    }

    /// True while no snapshot may replace an application's disputed state. This must not block.
    fn holds_evidence(&self) -> bool {
        false
    }

    /// Called when the replica has ended, before its jobs are awaited. This must not block.
    fn cancel_exports(&self) {}

    /// Why this build cannot apply the entry at which it stopped.
    fn unsupported(&self) -> Option<String> {
        None
    }

    /// Answers a member's question about the application, if there is one.
    fn answer(&self, _question: Question) -> Option<Answer> {
        None
    }

    /// Called before a member is removed.
    fn removing<'a>(&'a self, _member: MemberId, _name: &'a str) -> Pending<'a, ()> {
        Box::pin(async {})
    }
}
