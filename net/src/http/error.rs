//! Errors of the API: JSON with a stable `code` and a sentence for people.

use crate::node::Published;
use axum::Json;
use axum::http::header::{ACCEPT_ENCODING, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use holdfast_consensus::capabilities::OlderMember;
use holdfast_consensus::event::RoleKind;
use holdfast_consensus::fault::Refusal;
use holdfast_consensus::message::Outcome;
use holdfast_fsm::ReadError;
use holdfast_fsm::rules::Rule;
use serde_json::{Map, Value, json};

/// An error response.
#[derive(Clone, Debug)]
pub struct ApiError {
    status: StatusCode,
    code: &'static str,
    message: String,
    extra: Map<String, Value>,
}

impl ApiError {
    /// Creates an error with a status, a stable code and a message.
    #[must_use]
    pub fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into(), extra: Map::new() }
    }

    /// Adds a field.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.extra.insert(key.to_owned(), value.into());
        self
    }

    /// True if it has this field.
    pub(super) fn has(&self, key: &str) -> bool {
        self.extra.contains_key(key)
    }

    /// Code, sentence, and whether a write may take effect all the same: what another protocol passes on.
    pub(crate) fn said(&self) -> (&'static str, &str, bool) {
        (self.code, &self.message, self.extra.get("may_commit") == Some(&Value::Bool(true)))
    }

    /// The request is invalid.
    #[must_use]
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid_argument", message)
    }

    /// The request violates this rule of the store.
    #[must_use]
    pub fn broken(rule: Rule) -> Self {
        if rule == Rule::KvValue {
            return Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", rule.to_string());
        }
        Self::invalid(rule.to_string())
    }

    /// The node may not serve yet.
    #[must_use]
    pub fn not_ready(why: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "not_ready", why).with("may_commit", false)
    }

    /// A member that runs an older build could not apply the command.
    pub(super) fn older_member(older: OlderMember) -> Self {
        let why = format!("nothing was written: {older}");
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", why)
            .with("may_commit", false)
            .with("older_member", older.member)
    }

    /// The body has more bytes than `most`.
    pub(super) fn too_large(most: usize) -> Self {
        let text = format!("the body is larger than {} KiB", most >> 10);
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", text)
    }

    /// A limit of what is under way at once is reached.
    pub(crate) fn busy() -> Self {
        let text = "too many requests are in flight; try again in a moment";
        Self::new(StatusCode::TOO_MANY_REQUESTS, "busy", text).with("may_commit", false)
    }

    /// The same error of one part among several that stand under `what`.
    pub(super) fn of_part(mut self, what: &str, position: usize) -> Self {
        self.message = format!("{what}[{position}]: {}", self.message);
        self
    }

    /// True if the write that it answers may still take effect.
    pub(crate) fn may_commit(&self) -> bool {
        self.extra.get("may_commit") == Some(&Value::Bool(true))
    }

    /// The status and the body of the answer.
    pub(super) fn into_parts(self) -> (StatusCode, Value) {
        let mut body = self.extra;
        body.insert("code".to_owned(), json!(self.code));
        body.insert("message".to_owned(), json!(self.message));
        (self.status, Value::Object(body))
    }

    /// An internal error.
    #[must_use]
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
    }

    pub(super) fn no_route() -> Self {
        Self::new(StatusCode::NOT_FOUND, "no_such_route", "there is no such route; see /v1/status")
    }

    pub(super) fn no_method() -> Self {
        Self::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "method_not_allowed",
            "the route does not take this method",
        )
    }

    /// What an outcome that is no success means to a client of a node that says `published` of
    /// itself.
    pub(super) fn from_outcome(outcome: Outcome, write: bool, published: &Published) -> Self {
        match outcome {
            Outcome::NotCommitted(refusal) => Self::refused(&refusal, write, published),
            Outcome::Unknown(refusal) if write => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "unavailable",
                in_doubt(&refusal, published),
            )
            .with("may_commit", true),
            Outcome::Unknown(refusal) => Self::refused(&refusal, write, published),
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

    fn refused(refusal: &Refusal, write: bool, published: &Published) -> Self {
        let (status, code, message) = match refusal {
            Refusal::Busy => return Self::busy(),
            Refusal::DiskFull => (
                StatusCode::INSUFFICIENT_STORAGE,
                "disk_full",
                "the disk of the leader, or of a majority of the members, is full, and \
                 nothing was written: free some space (`holdfast status` names the members), \
                 then try again; deletes are still accepted while there is room for them"
                    .to_owned(),
            ),
            Refusal::TooLarge => (
                StatusCode::PAYLOAD_TOO_LARGE,
                "too_large",
                "the command exceeds the maximum entry size".to_owned(),
            ),
            Refusal::NotVoter => (
                StatusCode::CONFLICT,
                "not_a_voter",
                "leadership can only be transferred to a voter".to_owned(),
            ),
            Refusal::NoAnswer => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable", format!("{refusal}; ask again"))
            }
            Refusal::Stopping => (
                StatusCode::SERVICE_UNAVAILABLE,
                "not_ready",
                "the node is stopping; ask another node".to_owned(),
            ),
            Refusal::NotLeader { .. } | Refusal::LostLeadership | Refusal::Deadline => (
                StatusCode::SERVICE_UNAVAILABLE,
                "unavailable",
                unavailable(refusal, write, published),
            ),
        };
        Self::new(status, code, message).with("may_commit", false)
    }
}

/// What to do about a write of which nobody can say yet whether it will be carried out.
fn in_doubt(refusal: &Refusal, published: &Published) -> String {
    let full = published.disk_full().map(|full| format!("; meanwhile {full}")).unwrap_or_default();
    format!(
        "{refusal}; the write may still commit later: read before trying again, and expect a \
         retried create to return topic_exists{full}"
    )
}

/// Why a call that was certainly not carried out was not: the fault of this node where it is one,
/// else that of the cluster as this node sees it.
fn unavailable(refusal: &Refusal, write: bool, published: &Published) -> String {
    let replica = published.replica.as_ref();
    let leader = replica.and_then(|r| r.leader.map(|id| r.membership.name_of(id)));
    let leads = replica.is_some_and(|r| r.role == RoleKind::Leader);
    let why = match (published.disk_full(), leader) {
        _ if replica.is_some_and(|r| r.held.is_some()) => {
            "this member is fenced (`holdfast status` shows why): ask another node".to_owned()
        }
        (Some(full), Some(leader)) => format!(
            "{leader} is the leader, but this node cannot follow: {full}; ask another node meanwhile"
        ),
        (None, Some(_)) if leads => {
            "this node is the leader, but no quorum responded in time; try again".to_owned()
        }
        (None, Some(leader)) => {
            format!("{leader} is the leader, but did not respond to this node in time; try again")
        }
        (_, None) => "this node knows no leader with a quorum; try again".to_owned(),
    };
    let nothing = if write { "nothing was written; " } else { "" };
    format!("{refusal}; {nothing}{why}")
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        Self::not_ready(error.to_string())
    }
}

impl From<axum::extract::rejection::BytesRejection> for ApiError {
    fn from(rejection: axum::extract::rejection::BytesRejection) -> Self {
        rejected(rejection.status(), rejection.body_text())
    }
}

impl From<axum::extract::rejection::QueryRejection> for ApiError {
    fn from(rejection: axum::extract::rejection::QueryRejection) -> Self {
        rejected(rejection.status(), rejection.body_text())
    }
}

impl From<axum::extract::rejection::PathRejection> for ApiError {
    fn from(rejection: axum::extract::rejection::PathRejection) -> Self {
        rejected(rejection.status(), rejection.body_text())
    }
}

fn rejected(status: StatusCode, text: String) -> ApiError {
    if status == StatusCode::PAYLOAD_TOO_LARGE {
        ApiError::too_large(super::BODY_MAX)
    } else {
        ApiError::invalid(text)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let (status, body) = self.into_parts();
        let mut answer = (status, Json(body)).into_response();
        if status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            answer.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        }
        // A browser asks for a name and a password then.
        if status == StatusCode::UNAUTHORIZED {
            let how = HeaderValue::from_static("Basic realm=\"holdfast\", charset=\"UTF-8\"");
            answer.headers_mut().insert(WWW_AUTHENTICATE, how);
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Phase;
    use holdfast_consensus::replica::ReplicaStatus;
    use holdfast_consensus::traits::Applied;
    use holdfast_consensus::{HardState, Index, LogId, MemberId, Membership};

    /// A follower of n1, with whatever `change` makes of it.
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
            held: None,
        };
        change(&mut replica);
        Published::of(Phase::Running, Some(replica), true)
    }

    type Change = fn(&mut ReplicaStatus);

    fn words(write: bool, published: &Published) -> String {
        let error =
            ApiError::from_outcome(Outcome::NotCommitted(Refusal::Deadline), write, published);
        assert_eq!((error.code, &error.extra["may_commit"]), ("unavailable", &json!(false)));
        error.message
    }

    #[test]
    fn a_call_that_failed_is_blamed_on_what_failed() {
        let none = follower(|r| r.leader = None);
        assert!(words(true, &none).contains("no leader with a quorum"), "{}", words(true, &none));
        let cases: [(Change, &str); 4] = [
            (|_| {}, "n1 is the leader, but did not respond"),
            (|r| r.no_space = Some("0 bytes".into()), "the disk is full: 0 bytes; free some space"),
            (|r| r.held = Some("row P8".into()), "this member is fenced"),
            (|r| r.role = RoleKind::Leader, "this node is the leader, but no quorum"),
        ];
        for (change, expected) in cases {
            let text = words(false, &follower(change));
            assert!(text.contains(expected), "{text}");
            assert!(!text.contains("no leader with"), "{text}");
        }
    }

    #[test]
    fn a_write_in_doubt_names_the_full_disk_that_holds_it_up() {
        let text = |node: &Published| in_doubt(&Refusal::Deadline, node);
        let full = text(&follower(|r| r.no_space = Some("0 bytes".into())));
        assert!(full.contains("may still commit") && full.contains("is full: 0 bytes"), "{full}");
        assert!(!text(&follower(|_| {})).contains("full"));
    }

    #[test]
    fn only_a_write_is_told_that_nothing_was_written() {
        let node = follower(|_| {});
        assert!(words(true, &node).contains("nothing was written"));
        assert!(!words(false, &node).contains("written"));
    }
}
