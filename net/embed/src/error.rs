//! The error of every call.

use holdfast_consensus::fault::{self, HasRemedy, Refusal};
use holdfast_host::internal::FrontEnd;
use holdfast_host::{CallError, HostError};
use std::error::Error as StdError;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::{fmt, io};

/// Why a call failed. Its message gives the cause and the remedy. Comparisons ignore its source.
#[derive(Clone, PartialEq, Eq)]
pub struct Error {
    kind: ErrorKind,
    is_safe_to_retry: bool,
    message: String,
    remedy: Option<Remedy>,
    source: Source,
}

/// A source is never modified, so a panic cannot leave it inconsistent.
#[derive(Clone)]
struct Source(Option<Arc<AssertUnwindSafe<Box<dyn StdError + Send + Sync>>>>);

impl PartialEq for Source {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Source {}

/// What resolves an [`Error`]. Afterwards, repeat a command only if [`Error::is_safe_to_retry`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remedy {
    /// Repeat the call later, with the same request id if it has one.
    Retry,
    /// Run the current build on a member that is older, or is down and has not announced its version.
    Upgrade {
        /// Its name.
        member: String,
    },
    /// Restart this member with a build that can read the cluster's data.
    RunCompatibleBuild,
    /// Replace this member, if its files cannot be restored and a majority of the others is running. Keep its
    /// directory, which may be the only correct copy.
    Replace,
    /// Free disk space. For a rejected command, the full disk may be the leader's.
    FreeSpace,
}

impl Remedy {
    fn of_cause(cause: &(dyn StdError + 'static)) -> Option<Self> {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        let is_full =
            matches!(cause.downcast_ref().map(io::Error::kind), Some(StorageFull | QuotaExceeded))
                || matches!(cause.downcast_ref(), Some(Refusal::DiskFull));
        is_full.then_some(Self::FreeSpace)
    }

    fn of_fault(fault: &impl HasRemedy) -> Option<Self> {
        use fault::Remedy as Fault;
        match fault.remedy()? {
            Fault::FreeSpace => Some(Self::FreeSpace),
            Fault::RunCompatibleBuild => Some(Self::RunCompatibleBuild),
            Fault::Replace | Fault::VerifyLog | Fault::CompareLogs => Some(Self::Replace),
            Fault::SetAside
            | Fault::AcceptReturningAccess
            | Fault::AddMember(_)
            | Fault::RemoveMember(_)
            | Fault::ReplaceMember(_)
            | Fault::SeparateNamesakes(_) => None,
        }
    }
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
        Self {
            kind,
            is_safe_to_retry,
            message: message.to_string(),
            remedy: None,
            source: Source(None),
        }
    }

    pub(crate) fn with_remedy(self, remedy: Option<Remedy>) -> Self {
        Self { remedy, ..self }
    }

    /// Replaces the message, and keeps the cause and the remedy.
    pub(crate) fn with_message(self, message: String) -> Self {
        Self { message, ..self }
    }

    /// Sets the source. An error without a remedy gets the one that follows from it.
    pub(crate) fn caused_by(self, cause: impl StdError + Send + Sync + 'static) -> Self {
        let remedy = self.remedy.or_else(|| Remedy::of_cause(&cause));
        Self { remedy, source: Source(Some(Arc::new(AssertUnwindSafe(Box::new(cause))))), ..self }
    }

    /// Marks the error of a call that may be repeated even if it took effect.
    pub(crate) fn idempotent(mut self) -> Self {
        self.is_safe_to_retry |= self.kind == ErrorKind::Unknown;
        self
    }

    /// An error with the message and the remedy of a fault.
    pub(crate) fn of_fault(kind: ErrorKind, front_end: FrontEnd, fault: &impl HasRemedy) -> Self {
        Self::new(kind, front_end.explain(fault)).with_remedy(Remedy::of_fault(fault))
    }

    pub(crate) fn of_host(error: &HostError) -> Self {
        let kind = match error {
            HostError::Config(_) | HostError::Backup(_) => ErrorKind::Invalid,
            HostError::Disk { .. } | HostError::Directory(_) | HostError::Machine(_) => {
                ErrorKind::Storage
            }
            _ => ErrorKind::Stopped,
        };
        let new = Self::of_fault(kind, FrontEnd::Crate, error);
        match error {
            HostError::Disk { error, .. } | HostError::Random(error) | HostError::Thread(error) => {
                new.caused_by(io::Error::new(error.kind(), error.to_string()))
            }
            HostError::Config(cause) => new.caused_by(cause.clone()),
            HostError::Directory(cause) => new.caused_by(cause.clone()),
            HostError::Stopped(cause) => new.caused_by(cause.clone()),
            HostError::Log(cause) => new.caused_by(cause.clone()),
            _ => new,
        }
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
        let new = Self::new(kind, error);
        match error {
            CallError::Rejected(cause) | CallError::Unknown(cause) => new.caused_by(cause.clone()),
            CallError::Command(cause) | CallError::Reply(cause) => new.caused_by(cause.clone()),
            CallError::OlderMember { member, .. } => {
                new.with_remedy(Some(Remedy::Upgrade { member: member.clone() }))
            }
            _ => new,
        }
    }

    /// What a program can do about the error. `None` if only the message says how to continue.
    #[must_use]
    pub fn remedy(&self) -> Option<Remedy> {
        self.remedy.clone().or_else(|| self.is_safe_to_retry.then_some(Remedy::Retry))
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

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&*self.source.0.as_ref()?.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_consensus::Index;
    use holdfast_consensus::fault::StopReason;
    use std::panic::{RefUnwindSafe, UnwindSafe};

    #[test]
    fn only_a_call_that_cannot_run_twice_is_to_be_retried() {
        let unknown = Error::of_call(&CallError::Unknown(Refusal::Deadline));
        assert_eq!(unknown.remedy(), None);
        assert_eq!(unknown.idempotent().remedy(), Some(Remedy::Retry));
        let remedy = |error| Error::of_call(&error).remedy();
        assert_eq!(remedy(CallError::RequestIdReused), None);
        assert_eq!(remedy(CallError::Rejected(Refusal::DiskFull)), Some(Remedy::FreeSpace));
        let older = CallError::OlderMember { member: "n2".into(), problem: String::new() };
        assert_eq!(remedy(older), Some(Remedy::Upgrade { member: "n2".into() }));
    }

    #[test]
    fn a_stopped_member_has_a_remedy() {
        let stopped = |reason| Error::of_host(&HostError::Stopped(reason));
        let older = stopped(StopReason::UnknownEntryType { at: Index(1), kind: 9 });
        assert_eq!(older.remedy(), Some(Remedy::RunCompatibleBuild));
        let error = stopped(StopReason::Diverged { at: Index(1), detail: String::new() });
        assert_eq!(error.remedy(), Some(Remedy::Replace));
        assert!(error.message.contains("`Host::replace`"), "{error}");
        assert!(!error.message.contains("`holdfast "), "{error}");
    }

    #[test]
    fn a_clone_keeps_its_source() {
        fn clone<T: Clone + Eq + Send + Sync + UnwindSafe + RefUnwindSafe>(value: &T) -> T {
            value.clone()
        }
        let full = io::ErrorKind::StorageFull;
        let error =
            clone(&Error::of_host(&HostError::Disk { dir: "d".into(), error: full.into() }));
        assert_eq!(
            error.source().and_then(|it| it.downcast_ref()).map(io::Error::kind),
            Some(full)
        );
        assert_eq!(error.remedy(), Some(Remedy::FreeSpace));
    }
}
