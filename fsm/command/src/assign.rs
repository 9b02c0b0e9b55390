//! An assignment that takes effect only while its owner is a member, and a change of owner without a move.
//!
//! A leader plans assignments from the configuration that it sees, and a member may be removed
//! before they commit. [`Command::AssignPartition`](crate::Command::AssignPartition) cannot check
//! that, because existing logs must replay to the same state.

use crate::command::{AssignPartition, SetTarget, encode_envelope, kind};
use crate::rules::Rule;
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use holdfast_consensus::{MemberId, Membership};
use serde::{Deserialize, Serialize};

const WHAT: &str = "assignment to a member";

/// Payload of an entry of type [`kind::ASSIGN_TO_MEMBER`].
///
/// The response is the [`Answer`](crate::Answer) to `assign`. If the owner is not a member, it is
/// `Answer::Invalid(Rule::Owner)` and nothing changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignToMember {
    /// The partition and its owner.
    pub assign: AssignPartition,
    /// The owner's member id. Its name is not enough, because a replacement has the same name.
    pub member: MemberId,
}

impl AssignToMember {
    /// Checks that `members` has this member under the owner's name, in any role.
    ///
    /// # Errors
    /// [`Rule::Owner`].
    pub fn check_member(&self, members: &Membership) -> Result<(), Rule> {
        let is_member = members.names.get(&self.member) == Some(&self.assign.owner.node);
        is_member.ok_or(Rule::Owner)
    }

    /// Encodes the entry with a request id that is unique in the cluster.
    ///
    /// # Errors
    /// If the entry exceeds the codec's limits.
    pub fn encode(&self, request: u128) -> Result<Bytes, CodecError> {
        Ok(encode_envelope(
            kind::ASSIGN_TO_MEMBER,
            None,
            Some(request),
            &codec::encode(WHAT, self)?,
        ))
    }
}

/// Payload of an entry of type [`kind::REASSIGN`]. The response is `Answer::MoveCompleted` with the resulting placement,
/// or a rejection of `to`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassign {
    /// The partition, its current placement and its new owner.
    pub to: SetTarget,
    /// If true, the partition gets a new placement without the records of the old one, possibly on the same volume,
    /// and any move is aborted. Otherwise the volume must be the same, and only the name of its node changes.
    pub forced: bool,
}

impl Reassign {
    /// As [`AssignToMember::encode`].
    pub fn encode(&self, request: u128) -> Result<Bytes, CodecError> {
        let payload = codec::encode("reassignment", self)?;
        Ok(encode_envelope(kind::REASSIGN, None, Some(request), &payload))
    }
}
