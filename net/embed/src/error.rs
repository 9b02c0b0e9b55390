//! The error of every call.

use holdfast_consensus::fault::Refusal;
use holdfast_host::internal::for_embedder;
use holdfast_host::{CallError, HostError};
use std::fmt;

/// Why a call failed. Its message gives the cause and the remedy.
#[derive(Clone, PartialEq, Eq)]
pub struct Error {
    kind: ErrorKind,
    is_safe_to_retry: bool,
    message: String,
}

/// The class of an [`Error`]. A command had no effect unless the kind is [`Unknown`](Self::Unknown) or
/// [`Reply`](Self::Reply).
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A setting or an argument is invalid. The same call fails again.
    Invalid,
    /// The cluster cannot serve the call now, for example because it has no quorum.
    Unavailable,
    /// The call may or may not take effect.
    Unknown,
    /// The command was applied, but its reply cannot be encoded or decoded.
    Reply,
    /// A member must be upgraded first. The message names it.
    OlderMember,
    /// The term of a [`Leadership`](crate::Leadership) has ended.
    LeadershipLost,
    /// A [`Subscription`](crate::Subscription) has missed commands.
    Lagged,
    /// The members' states differ, and none has a majority, or a rival cluster runs. The message says how to continue.
    Diverged,
    /// A file or the data directory cannot be used.
    Storage,
    /// The topic, partition or link does not exist.
    NotFound,
    /// The command conflicts with the current state, for example because its topic exists, or because
    /// another command with its request id has taken effect.
    Conflict,
    /// The deletion guard keeps the data, because it has no proof yet. Ask again later.
    Kept,
    /// This member has stopped.
    Stopped,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl fmt::Display) -> Self {
        let is_safe_to_retry =
            matches!(kind, ErrorKind::Unavailable | ErrorKind::OlderMember | ErrorKind::Kept);
        Self { kind, is_safe_to_retry, message: message.to_string() }
    }

    /// Marks the error of a call that may be repeated even if it took effect.
    pub(crate) fn idempotent(mut self) -> Self {
        self.is_safe_to_retry |= self.kind == ErrorKind::Unknown;
        self
    }

    pub(crate) fn of_host(error: &HostError) -> Self {
        let kind = match error {
            HostError::Config(_) => ErrorKind::Invalid,
            HostError::Disk { .. } | HostError::Directory(_) | HostError::Machine(_) => {
                ErrorKind::Storage
            }
            _ => ErrorKind::Stopped,
        };
        Self::new(kind, for_embedder(&error.to_string()))
    }

    pub(crate) fn of_call(error: &CallError) -> Self {
        let kind = match error {
            CallError::Rejected(Refusal::TooLarge) => {
                return Self::new(ErrorKind::Invalid, "the command exceeds 1 MiB; split it");
            }
            CallError::Command(_) => ErrorKind::Invalid,
            CallError::RequestIdReused => ErrorKind::Conflict,
            CallError::Rejected(_) | CallError::TooManyRequests => ErrorKind::Unavailable,
            CallError::OlderMember { .. } => ErrorKind::OlderMember,
            CallError::Reply(_) => ErrorKind::Reply,
            _ => ErrorKind::Unknown,
        };
        Self::new(kind, error)
    }

    /// The class of the error.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// True if the same call may succeed later, and repeating it cannot make it take effect twice.
    #[must_use]
    pub const fn is_safe_to_retry(&self) -> bool {
        self.is_safe_to_retry
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// An error that `main` returns is printed in this form, so it is a sentence too.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.message)
    }
}

impl std::error::Error for Error {}
