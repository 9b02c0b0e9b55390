//! gRPC statuses. Clients recognize etcd's errors by their exact text, so those texts are part of the protocol.
//!
//! Invariant: a write that may still commit is reported as [`TIMED_OUT`]. It is never `DeadlineExceeded`, `Canceled`
//! or an authentication error, because the Go client sends a write again after those. Renewals are safe to repeat.
//!
//! Invariant: a condition of one member is `Unavailable`. The Go client then repeats a read or resumes a watch at the
//! next member, but gives up after any other code except `Internal`.

use axum::http::StatusCode;
use holdfast_node::auth::NO_ADMINISTRATOR;
use holdfast_node::error::{Error, Kind};
use holdfast_service::mvcc::{Failure, Rejection};
use std::borrow::Cow;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Code {
    Unknown = 2,
    InvalidArgument = 3,
    NotFound = 5,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    Unauthenticated = 16,
}

impl Code {
    pub(super) fn with(self, message: impl Into<Cow<'static, str>>) -> Status {
        Status { code: self, message: message.into(), detail: None, may_commit: None }
    }

    /// The status of the JSON gateway.
    pub(super) const fn http(self) -> StatusCode {
        match self {
            Self::InvalidArgument | Self::FailedPrecondition | Self::OutOfRange => {
                StatusCode::BAD_REQUEST
            }
            Self::Unknown | Self::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::PermissionDenied => StatusCode::FORBIDDEN,
            Self::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            Self::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) code: Code,
    pub(super) message: Cow<'static, str>,
    /// The explanation that a fixed text has no room for.
    pub(super) detail: Option<String>,
    /// Whether a write may still take effect, if that is known. Only the JSON gateway reports it.
    pub(super) may_commit: Option<bool>,
}

pub(super) type Result<T> = std::result::Result<T, Status>;

macro_rules! texts {
    ($($name:ident $code:ident $text:literal)*) => {$(
        pub(super) const $name: Status =
            Status { code: Code::$code, message: Cow::Borrowed($text), detail: None, may_commit: None };
    )*};
}

texts! {
    EMPTY_KEY         InvalidArgument    "etcdserver: key is not provided"
    KEY_NOT_FOUND     InvalidArgument    "etcdserver: key not found"
    VALUE_PROVIDED    InvalidArgument    "etcdserver: value is provided"
    LEASE_PROVIDED    InvalidArgument    "etcdserver: lease is provided"
    TOO_MANY_OPS      InvalidArgument    "etcdserver: too many operations in txn request"
    DUPLICATE_KEY     InvalidArgument    "etcdserver: duplicate key given in txn request"
    INVALID_SORT      InvalidArgument    "etcdserver: invalid sort option"
    TOO_LARGE         InvalidArgument    "etcdserver: request is too large"
    COMPACTED         OutOfRange         "etcdserver: mvcc: required revision has been compacted"
    FUTURE_REVISION   OutOfRange         "etcdserver: mvcc: required revision is a future revision"
    NO_SPACE          ResourceExhausted  "etcdserver: mvcc: database space exceeded"
    LEASE_NOT_FOUND   NotFound           "etcdserver: requested lease not found"
    LEASE_EXISTS      FailedPrecondition "etcdserver: lease already exists"
    TTL_TOO_LARGE     OutOfRange         "etcdserver: too large lease TTL"
    NO_USER           InvalidArgument    "etcdserver: user name is empty"
    WRONG_PASSWORD    InvalidArgument    "etcdserver: authentication failed, invalid user ID or password"
    AUTH_DISABLED     FailedPrecondition "etcdserver: authentication is not enabled"
    INVALID_TOKEN     Unauthenticated    "etcdserver: invalid auth token"
    PERMISSION_DENIED PermissionDenied   "etcdserver: permission denied"
    NO_LEADER         Unavailable        "etcdserver: no leader"
    STOPPED           Unavailable        "etcdserver: server stopped"
    TIMED_OUT         Unavailable        "etcdserver: request timed out"
    // The only text after which the Go client sends a write to the next member. The write must have had no effect.
    NOT_SENT          Unavailable        "there is no connection available"
    EMPTY_WATCH       Unknown            "mvcc: watcher range is empty"
    DUPLICATE_WATCH   Unknown            "mvcc: duplicate watch ID provided on the WatchStream"
    NOT_ELECTED       Unknown            "election: not leader"
    NO_ELECTED        Unknown            "election: no leader"
    NO_LEADER_KEY     Unknown            "\"leader\" field must be provided"
    SESSION_EXPIRED   Unknown            "mutex: session is expired"
}

impl Status {
    pub(super) fn because(self, detail: impl Into<String>) -> Self {
        Self { detail: Some(detail.into()), ..self }
    }

    /// Makes the Go client send a call to the next member, if it failed without any effect and may succeed there.
    pub(super) fn redirecting(self) -> Self {
        if (self.code, self.may_commit) != (Code::Unavailable, Some(false)) {
            return self;
        }
        let cause = self.detail.unwrap_or_else(|| self.message.into_owned());
        Self { may_commit: Some(false), ..NOT_SENT.because(cause) }
    }

    /// The status for a write that took effect, but whose response cannot be built.
    pub(super) fn after_effect(self) -> Self {
        Self { may_commit: Some(true), ..TIMED_OUT.because(self.message) }
    }

    /// The status with which a stream ends. The Go client does not resume after [`NO_LEADER`], so a client that
    /// requires a leader gets that only if the member `has_lost_leader` for longer than an election takes.
    pub(super) fn ending_stream(self, has_lost_leader: bool) -> Self {
        if self.code != Code::Unavailable {
            return self;
        }
        let cause = self.detail.map_or(self.message, Cow::Owned);
        let status = match has_lost_leader {
            true => NO_LEADER.because(cause),
            // The Go client's `KeepAliveOnce` gives up after any of etcd's fixed texts.
            false => Code::Unavailable.with(cause),
        };
        Self { may_commit: self.may_commit, ..status }
    }

    /// Uses this text for rejected credentials, unless the cluster has no users that a client could log in as.
    pub(super) fn for_credentials(self, why: Error) -> Self {
        match why.kind == Kind::Unauthenticated && !why.details.contains_key(NO_ADMINISTRATOR) {
            true => self.because(why.message),
            false => why.into(),
        }
    }
}

impl From<Error> for Status {
    fn from(why: Error) -> Self {
        let (is_in_doubt, Error { kind, message, may_commit, .. }) = (why.is_in_doubt(), why);
        let status = match kind {
            _ if is_in_doubt => TIMED_OUT.because(message),
            Kind::Forbidden => PERMISSION_DENIED.because(message),
            Kind::TooLarge => TOO_LARGE.because(message),
            Kind::DiskFull => NO_SPACE.because(message),
            Kind::Invalid | Kind::Unprocessable => Code::InvalidArgument.with(message),
            Kind::Unauthenticated => Code::Unauthenticated.with(message),
            Kind::NotFound => Code::NotFound.with(message),
            Kind::Conflict | Kind::PreconditionFailed => Code::FailedPrecondition.with(message),
            Kind::Gone => Code::OutOfRange.with(message),
            Kind::Internal => Code::Internal.with(message),
            Kind::Busy | Kind::Unavailable => Code::Unavailable.with(message),
        };
        Self { may_commit, ..status }
    }
}

impl From<Rejection> for Status {
    fn from(why: Rejection) -> Self {
        let text = why.to_string();
        match why {
            Rejection::EmptyKey => EMPTY_KEY,
            Rejection::RequestTooLarge => TOO_LARGE.because(text),
            Rejection::TooManyOps => TOO_MANY_OPS.because(text),
            Rejection::DuplicateKey => DUPLICATE_KEY,
            Rejection::KeyNotFound => KEY_NOT_FOUND,
            Rejection::Compacted => COMPACTED,
            Rejection::FutureRevision => FUTURE_REVISION,
            Rejection::LeaseNotFound => LEASE_NOT_FOUND,
            Rejection::LeaseExists => LEASE_EXISTS,
            Rejection::TtlTooLarge => TTL_TOO_LARGE.because(text),
            Rejection::KeyTooLong | Rejection::ReservedKey => Code::InvalidArgument.with(text),
            Rejection::Disabled | Rejection::PrefixInUse | Rejection::LeaseNotDue => {
                Code::FailedPrecondition.with(text)
            }
            Rejection::ResponseTooLarge { .. }
            | Rejection::TooManyReads { .. }
            | Rejection::TooManyChanges
            | Rejection::LeaseFull
            | Rejection::TooManyLeases => Code::ResourceExhausted.with(text),
            Rejection::LeaseChanged => Code::Unavailable.with(text),
            Rejection::Undecodable => Code::Internal.with(text),
        }
    }
}

impl From<Failure> for Status {
    fn from(why: Failure) -> Self {
        match why {
            Failure::Rejected(why) => why.into(),
            Failure::Service(why) => why.into(),
            Failure::NotElected => NOT_ELECTED,
            Failure::NoElected => NO_ELECTED,
            Failure::SessionExpired => SESSION_EXPIRED,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_without_any_effect_is_redirected() {
        for may_commit in [None, Some(true), Some(false)] {
            let status = || Status::from(Error { may_commit, ..Error::not_ready("stopping") });
            assert_eq!(
                status().redirecting().message == NOT_SENT.message,
                may_commit == Some(false)
            );
            assert_eq!(status().after_effect().redirecting().message, TIMED_OUT.message);
        }
    }

    #[test]
    fn only_a_write_in_doubt_is_reported_as_a_timeout() {
        for error in [Error::unavailable("no quorum"), Error::busy()] {
            let in_doubt = Status::from(Error { may_commit: Some(true), ..error.clone() });
            assert_eq!(
                in_doubt,
                Status { may_commit: Some(true), ..TIMED_OUT.because(&error.message) }
            );
            let rejected = Status::from(error);
            assert_ne!(rejected.message, TIMED_OUT.message);
            assert_eq!(rejected.code, Code::Unavailable, "the client tries another member");
        }
    }
}
