//! Durable promises. A member sends a vote, vote request or acknowledgement only after the state
//! that it reports is on disk (Raft figure 2, "updated on stable storage before responding";
//! dissertation 3.8). An early vote request reports only the candidate's log.
//!
//! Every message is checked against the durable log, so a premature message is detected even
//! without a crash.
//!
//! Real implementations have sent votes before they were durable (etcd-io/raft e9e525d, robustmq
//! #2039), and acknowledged their own last entry (RATIS-2605) or entries in memory (yugabyte-db
//! #32875).

use super::ground_truth::GroundTruth;
use super::{Verdict, Violation};
use holdfast_consensus::message::{EARLY, Message};
use holdfast_consensus::{HardState, MemberId, Term};

/// The name of this property.
pub const PROPERTY: &str = "durable-promises";

/// A pattern for the messages that report no durable state. The checkers of promises use it in
/// place of a wildcard, so a new message must be listed here or checked by each of them.
macro_rules! promises_nothing {
    () => {
        Message::TimeoutNow { .. }
            | Message::SnapshotOffer { .. }
            | Message::SnapshotChunk { .. }
            | Message::SnapshotAck { .. }
            | Message::Forward { .. }
            | Message::ForwardReply { .. }
            | Message::ForwardCommitted { .. }
            | Message::ReadIndex { .. }
            | Message::ReadIndexReply { .. }
            | Message::Confirm { .. }
            | Message::ConfirmReply { .. }
            | Message::Repair { .. }
            | Message::RepairReply { .. }
            | Message::Replicated { .. }
    };
}
pub(crate) use promises_nothing;

/// Checks a message from member `me` to `to`.
///
/// # Errors
/// It reports state that is not durable.
pub fn check(
    who: &str,
    me: MemberId,
    to: MemberId,
    message: &Message,
    ground: &GroundTruth,
) -> Verdict {
    let vote = |term, candidate| {
        let promised = HardState { term, voted_for: Some(candidate) };
        if ground.hard() == promised && !ground.is_fenced() {
            return Ok(());
        }
        let what = format!("{who} votes for {candidate} in term {term}");
        premature(&what, &format!("{:?}", ground.hard()))
    };
    match message {
        Message::Vote { term: EARLY, last, .. }
            if ground.last() == *last && !ground.is_fenced() =>
        {
            Ok(())
        }
        Message::Vote { term: EARLY, last, .. } => {
            let what = format!("{who} requests votes for a log that ends at {last}");
            premature(&what, &format!("a log that ends at {}", ground.last()))
        }
        Message::Vote { pre: false, term, .. } => vote(*term, me),
        Message::VoteReply { pre: false, granted: true, asked, .. } => vote(*asked, to),
        Message::AppendReply { term, result: Ok(durable), .. } => {
            let what = format!("{who} acknowledges {durable} in term {term}");
            if !ground.may_acknowledge(*durable) {
                return premature(&what, &format!("a log that ends at {}", ground.last()));
            }
            if ground.hard().term != *term {
                return premature(&what, &format!("{:?}", ground.hard()));
            }
            Ok(())
        }
        Message::Vote { pre: true, .. }
        | Message::VoteReply { .. }
        | Message::Append { .. }
        | Message::AppendReply { result: Err(_), .. }
        | promises_nothing!() => Ok(()),
    }
}

/// Checks the term in a member's handshake. Peers that remember it treat a lower term as a
/// rollback.
///
/// # Errors
/// A crash could revert the member to an older term.
pub fn presents(who: &str, term: Term, ground: &GroundTruth) -> Verdict {
    if term <= ground.hard().term {
        return Ok(());
    }
    premature(&format!("{who} sends a handshake in term {term}"), &format!("{:?}", ground.hard()))
}

fn premature(what: &str, stored: &str) -> Verdict {
    Err(Violation::new(PROPERTY, format!("{what}, but its disk has {stored}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::ground_truth::tests::batch;
    use holdfast_consensus::LogId;

    fn ground() -> GroundTruth {
        let mut ground = GroundTruth::default();
        ground.writes(&[batch(None, &[(1, 1), (1, 2)], 4)]);
        ground.written();
        ground
    }

    fn check_sent(message: &Message) -> Verdict {
        check("n1", MemberId(4), MemberId(4), message, &ground())
    }

    #[test]
    fn vote_before_its_write_is_detected() {
        let reply = |term: u64, pre| Message::VoteReply {
            term: Term(term),
            pre,
            asked: Term(term),
            granted: true,
        };
        assert_eq!(check_sent(&reply(4, false)), Ok(()));
        assert!(check_sent(&reply(5, false)).is_err());
        assert_eq!(check_sent(&reply(5, true)), Ok(()), "a pre-vote promises nothing");
        let other = check("n1", MemberId(1), MemberId(2), &reply(4, false), &ground());
        assert!(other.is_err(), "the disk says another candidate");
        let vote = |term: u64| Message::Vote {
            term: Term(term),
            pre: false,
            last: LogId::default(),
            transfer: false,
        };
        assert_eq!(check_sent(&vote(4)), Ok(()));
        assert!(check_sent(&vote(5)).is_err());
    }

    #[test]
    fn early_request_before_the_log_is_written_is_detected() {
        let request = |last| Message::Vote { term: EARLY, pre: false, last, transfer: false };
        assert_eq!(check_sent(&request(LogId::new(1, 2))), Ok(()));
        assert!(check_sent(&request(LogId::new(1, 3))).is_err());
    }

    #[test]
    fn handshake_term_before_its_write_is_detected() {
        assert_eq!(presents("n1", Term(4), &ground()), Ok(()));
        assert!(presents("n1", Term(5), &ground()).is_err());
    }

    #[test]
    fn vote_of_a_fenced_member_is_detected() {
        let hard = HardState { term: Term(4), voted_for: Some(MemberId(4)) };
        let mut found = holdfast_consensus::Recovered { hard, ..Default::default() };
        let vote =
            Message::Vote { term: Term(4), pre: false, last: LogId::default(), transfer: false };
        let mut ground = GroundTruth::default();
        ground.proved(&found);
        assert_eq!(check("n1", MemberId(4), MemberId(2), &vote, &ground), Ok(()));
        found.fenced = Some("row P8".to_owned());
        ground.proved(&found);
        assert!(check("n1", MemberId(4), MemberId(2), &vote, &ground).is_err());
    }

    #[test]
    fn acknowledgement_before_its_write_is_detected() {
        let ack = |term: u64, durable| Message::AppendReply {
            term: Term(term),
            round: 1,
            result: Ok(durable),
            promise: 0,
            low: false,
        };
        assert_eq!(check_sent(&ack(4, LogId::new(1, 2))), Ok(()));
        assert!(check_sent(&ack(4, LogId::new(1, 3))).is_err(), "the entry");
        assert!(check_sent(&ack(4, LogId::new(2, 2))).is_err(), "another entry");
        assert!(check_sent(&ack(5, LogId::new(1, 2))).is_err(), "the term");
    }
}
