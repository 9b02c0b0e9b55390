//! The payload of an administrative message. Variants may only be appended, and sent only to a member that knows them.
//!
//! Embedded hosts that announce field 20 of the hello exchange these in the `question` field of a
//! *confirm* message. Its ticket is 0, so no reply is expected. The payload is `HFmember` and a
//! bincode enum:
//!
//! - 0, a request: id (u64), operation (join, join as learner, remove, replace, transfer), name,
//!   term, timeout in ms (u32).
//! - 1, a response: the id, and `Ok` (configuration index, whether it changed) or `Err`: incomplete
//!   (text), rejected (text), too old (required entry type).
//! - 2, a question: id (u64), and a [`Question`]. `Decided` needs revision 2 in that field.
//! - 3, an answer: the id, and an [`Answer`].
//!
//! Such a payload has at most 2 MiB.

use crate::question::{Answer, Question};
use holdfast_consensus::{Index, Term};
use serde::{Deserialize, Serialize};

/// What to do with a member. Every operation is idempotent.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Add it as a voter, or promote it.
    Join,
    /// Add it as a learner.
    JoinAsLearner,
    /// Remove it.
    Remove,
    /// Replace it with the empty node of the same name.
    Replace,
    /// Make it the leader.
    Transfer,
}

/// Why an operation is not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminError {
    /// It may have started. Repeating it continues it.
    Incomplete(String),
    /// Repeating it does not help.
    Rejected(String),
    /// The new node announces less than this entry type, which the cluster has used.
    TooOld(u16),
}

/// One attempt at an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) operation: Operation,
    pub(super) name: String,
    /// A request that arrives after this term is not started.
    pub(super) term: Term,
    pub(super) within_ms: u32,
}

/// A completed operation.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Done {
    /// The index of the configuration that fulfils it, or zero for a transfer.
    pub(super) at: Index,
    /// Whether this leader changed the configuration for it.
    pub(super) changed: bool,
}

pub(super) type Response = Result<Done, AdminError>;

/// A response repeats the id of its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Payload {
    Request(u64, Request),
    Response(u64, Response),
    Question(u64, Question),
    Answer(u64, Answer),
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::codec;

    #[test]
    fn payloads_match_golden_bytes() {
        let (operation, name) = (Operation::Transfer, "a".to_owned());
        let request = Request { operation, name, term: Term(2), within_ms: 3 };
        let response = |response| Payload::Response(9, response);
        for (payload, golden) in [
            (
                Payload::Request(9, request),
                "00000000 0900000000000000 04000000 010000000000000061 0200000000000000 03000000",
            ),
            (
                response(Ok(Done { at: Index(5), changed: true })),
                "01000000 0900000000000000 00000000 0500000000000000 01",
            ),
            (
                response(Err(AdminError::TooOld(6))),
                "01000000 0900000000000000 01000000 02000000 0600",
            ),
            (
                Payload::Question(9, Question::Reads("a".into())),
                "02000000 0900000000000000 00000000 010000000000000061",
            ),
            (
                Payload::Answer(9, Answer::Trial(Some(Ok(7)))),
                "03000000 0900000000000000 01000000 01 00000000 0700000000000000",
            ),
            (
                Payload::Question(9, Question::Hash(Index(5))),
                "02000000 0900000000000000 02000000 0500000000000000",
            ),
            (
                Payload::Answer(9, Answer::Hash { hash: Some(Ok(7)), is_witness: true }),
                "03000000 0900000000000000 03000000 01 00000000 0700000000000000 01",
            ),
            (
                Payload::Question(9, Question::Decided(Index(5))),
                "02000000 0900000000000000 03000000 0500000000000000",
            ),
            (Payload::Answer(9, Answer::Decided(true)), "03000000 0900000000000000 04000000 01"),
        ] {
            let bytes = codec::encode("payload", &payload).expect("a small value");
            let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(hex.concat(), golden.replace(' ', ""));
            assert_eq!(codec::decode("payload", &bytes), Ok(payload));
        }
    }
}
