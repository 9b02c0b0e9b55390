//! The error of a request, independent of the protocol that carried it.

pub(crate) mod condition;

use condition::{Condition, Effect};
use holdfast_consensus::capabilities::OlderMember;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::rules::Rule;
use holdfast_fsm::{Answer, ReadError};
use holdfast_host::Published;
use serde_json::{Map, Value};

/// The class of an error. A protocol maps it to one of its own statuses.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Invalid,
    Unauthenticated,
    Forbidden,
    NotFound,
    Conflict,
    /// The history that the request refers to is no longer available.
    Gone,
    PreconditionFailed,
    TooLarge,
    Unprocessable,
    Busy,
    Internal,
    Unavailable,
    DiskFull,
}

/// Why a request failed.
#[derive(Clone, Debug)]
pub struct Error {
    pub kind: Kind,
    /// A stable name that clients may depend on.
    pub code: &'static str,
    pub message: String,
    /// Whether a write may still take effect. `None` if the code alone makes that clear.
    pub may_commit: Option<bool>,
    /// Additional fields, which depend on the code.
    pub details: Map<String, Value>,
}

impl Error {
    pub fn new(kind: Kind, code: &'static str, message: impl Into<String>) -> Self {
        Self { kind, code, message: message.into(), may_commit: None, details: Map::new() }
    }

    /// Adds a field to the details.
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.details.insert(key.to_owned(), value.into());
        self
    }

    /// States that the request had no effect and never will.
    pub fn not_committed(self) -> Self {
        Self { may_commit: Some(false), ..self }
    }

    /// States that the write may still take effect.
    pub(crate) fn in_doubt(self) -> Self {
        Self { may_commit: Some(true), ..self }
    }

    /// True if the write may still take effect.
    pub fn is_in_doubt(&self) -> bool {
        self.may_commit == Some(true)
    }

    /// Prefixes the message with the position of the failed item in the list `list`.
    pub fn of_part(mut self, list: &str, position: usize) -> Self {
        self.message = format!("{list}[{position}]: {}", self.message);
        self
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(Kind::Invalid, "invalid_argument", message)
    }

    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(Kind::Forbidden, "forbidden", message)
    }

    /// The request conflicts with the current state, and changed nothing.
    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(Kind::Conflict, "refused", message).not_committed()
    }

    pub fn too_large(message: impl Into<String>) -> Self {
        Self::new(Kind::TooLarge, "too_large", message)
    }

    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(Kind::Internal, "internal", message)
    }

    /// The request violates this rule of the store.
    pub fn broken(rule: Rule) -> Self {
        match rule {
            Rule::KvValue => Self::too_large(rule.to_string()),
            _ => Self::invalid(rule.to_string()),
        }
    }

    /// This node cannot serve requests yet.
    pub fn not_ready(message: impl Into<String>) -> Self {
        Self::new(Kind::Unavailable, "not_ready", message).not_committed()
    }

    /// The request had no effect, and may succeed when it is retried.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(Kind::Unavailable, "unavailable", message).not_committed()
    }

    /// A member that runs an older build could not apply the command.
    pub fn older_member(older: OlderMember) -> Self {
        Self::unavailable(format!("nothing was written: {older}"))
            .with("older_member", older.member)
    }

    /// A limit on requests in flight is reached.
    pub fn busy() -> Self {
        let text = "too many requests are in flight; try again in a moment";
        Self::new(Kind::Busy, "busy", text).not_committed()
    }

    /// The state machine returned a response that does not belong to the command.
    pub fn unexpected(answer: &Answer) -> Self {
        match answer {
            Answer::Invalid(rule) => Self::broken(*rule),
            other => Self::internal(format!("unexpected response {other:?}")),
        }
    }

    /// The error for a failed call, explained by the status of the node that made it.
    pub fn from_outcome(outcome: Outcome, write: bool, published: &Published) -> Self {
        match outcome {
            Outcome::NotCommitted(refusal) => Self::rejected(&refusal, write, published),
            Outcome::Unknown(refusal) if write => {
                Condition::of(published).error(Effect::Unknown(&refusal))
            }
            Outcome::Unknown(refusal) => Self::rejected(&refusal, write, published),
            Outcome::Committed { at, .. } => {
                Self::internal(format!("unexpected write result (entry {at}) for a read-only call"))
            }
            Outcome::Ready { applied, .. } => {
                Self::internal(format!("unexpected read result (at {applied}) for a write"))
            }
            Outcome::Confirmed(confirmation) => Self::internal(format!(
                "unexpected query result (at {}) for another call",
                confirmation.index
            )),
        }
    }

    fn rejected(refusal: &Refusal, write: bool, published: &Published) -> Self {
        let (kind, code, message) = match refusal {
            Refusal::Busy => return Self::busy(),
            Refusal::DiskFull => (
                Kind::DiskFull,
                "disk_full",
                "the live data has reached its quota, or the disk of the leader or of a majority \
                 is full, and nothing was written. `holdfast status` shows which. Delete data that \
                 you no longer need, or add disk space, then try again"
                    .to_owned(),
            ),
            Refusal::TooLarge => (
                Kind::TooLarge,
                "too_large",
                "the command exceeds the maximum entry size".to_owned(),
            ),
            Refusal::NotVoter => (
                Kind::Conflict,
                "not_a_voter",
                "leadership can only be transferred to a voter".to_owned(),
            ),
            Refusal::NoAnswer => {
                (Kind::Unavailable, "unavailable", format!("{refusal}; ask again"))
            }
            Refusal::Disputed => {
                let why = published.dispute.clone().unwrap_or_else(|| refusal.to_string());
                return Condition::Disputed(&why).error(Effect::NotStarted);
            }
            Refusal::Stopping => return Condition::Stopping.error(Effect::NotStarted),
            Refusal::NotLeader { .. } | Refusal::LostLeadership | Refusal::Deadline => {
                return Condition::of(published).error(Effect::None { refusal, write });
            }
        };
        Self::new(kind, code, message).not_committed()
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        Self::not_ready(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::event::RoleKind;
    use holdfast_consensus::replica::ReplicaStatus;
    use holdfast_consensus::traits::Applied;
    use holdfast_consensus::{HardState, Index, LogId, MemberId, Membership};
    use holdfast_host::Phase;

    /// Returns the status of a follower of n1, modified by `change`.
    fn follower(change: impl FnOnce(&mut ReplicaStatus)) -> Published {
        let mut replica = ReplicaStatus {
            member: MemberId(2),
            role: RoleKind::Follower,
            hard: HardState::default(),
            leader: Some(MemberId(1)),
            commit: Index(0),
            last: LogId::default(),
            durable: LogId::default(),
            proved: LogId::default(),
            first: Index(1),
            applied: Applied::default(),
            snapshot: Index(0),
            membership: Membership::of_voters([(MemberId(1), "n1".to_owned())]),
            peers: Vec::new(),
            contact: None,
            not_ready: None,
            no_space: None,
            damaged: None,
            fenced: None,
        };
        change(&mut replica);
        Published::of(Phase::Running, Some(replica), true)
    }

    type Change = fn(&mut ReplicaStatus);

    fn message_for(write: bool, published: &Published) -> String {
        let error = Error::from_outcome(Outcome::NotCommitted(Refusal::Deadline), write, published);
        assert_eq!((error.code, error.may_commit), ("unavailable", Some(false)));
        error.message
    }

    #[test]
    fn error_names_the_cause_of_the_failure() {
        let none = follower(|r| r.leader = None);
        assert!(
            message_for(true, &none).contains("no leader with a quorum"),
            "{}",
            message_for(true, &none)
        );
        let cases: [(Change, &str); 6] = [
            (|r| r.not_ready = Some("behind leader n1".into()), "not ready (behind leader n1)"),
            (|_| {}, "n1 is the leader, but the request did not complete in time; try again"),
            (|r| r.commit = Index(7), "this node has yet to apply: 7"),
            (|r| r.no_space = Some("0 bytes".into()), "the disk is full: 0 bytes; free some space"),
            (|r| r.fenced = Some("row P8".into()), "this member is fenced"),
            (|r| r.role = RoleKind::Leader, "this node is the leader, but the request did not"),
        ];
        for (change, expected) in cases {
            let text = message_for(false, &follower(change));
            assert!(text.contains(expected), "{text}");
            assert!(!text.contains("quorum"), "{text}");
        }
    }

    #[test]
    fn unknown_outcome_mentions_a_full_disk() {
        let text = |node: &Published| {
            let error = Error::from_outcome(Outcome::Unknown(Refusal::Deadline), true, node);
            assert!(error.is_in_doubt() && !error.message.contains("another node"), "{error:?}");
            error.message
        };
        text(&Published::of(Phase::Stopping, None, true));
        let full = text(&follower(|r| r.no_space = Some("0 bytes".into())));
        assert!(full.contains("may still commit") && full.contains("is full: 0 bytes"), "{full}");
        assert!(!text(&follower(|_| {})).contains("full"));
    }

    #[test]
    fn only_write_errors_state_that_nothing_was_written() {
        let node = follower(|_| {});
        assert!(message_for(true, &node).contains("nothing was written"));
        assert!(!message_for(false, &node).contains("written"));
    }
}
