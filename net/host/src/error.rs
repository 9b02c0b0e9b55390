//! Why a host fails to start or stops, and why a call fails.

use crate::config::ConfigError;
use holdfast_consensus::fault::{HasRemedy, LogFault, Problem, Refusal, Remedy, StopReason};
use holdfast_durable::CodecError;
use holdfast_log::HomeError;
use std::io;
use thiserror::Error;

/// The reason a host failed to start or stopped.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum HostError {
    /// A setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data directory cannot be created or read.
    #[error("data directory {dir}: {error}")]
    Disk {
        /// The directory.
        dir: String,
        /// The cause.
        error: io::Error,
    },
    /// The data directory cannot be used.
    #[error(transparent)]
    Directory(#[from] HomeError),
    /// The state machine cannot be opened.
    #[error("the state machine cannot be opened: {0}")]
    Machine(Problem),
    /// The backup to start from cannot be used.
    #[error("restore_from: {0}")]
    Backup(Problem),
    /// The replica stopped itself, or never started.
    #[error("{0}")]
    Stopped(StopReason),
    /// The log failed during shutdown.
    #[error("{0}")]
    Log(#[from] LogFault),
    /// The system's random number generator failed.
    #[error("the system's random number generator failed: {0}")]
    Random(io::Error),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// A thread of the host panicked.
    #[error("a thread of the host panicked; standard error has the message")]
    Panicked,
}

impl HasRemedy for HostError {
    fn remedy(&self) -> Option<Remedy> {
        match self {
            Self::Directory(error) => error.remedy(),
            Self::Machine(problem) | Self::Backup(problem) => problem.remedy(),
            Self::Stopped(reason) => reason.remedy(),
            Self::Log(fault) => fault.remedy(),
            Self::Config(_)
            | Self::Disk { .. }
            | Self::Random(_)
            | Self::Thread(_)
            | Self::Panicked => None,
        }
    }
}

/// Why a command or a read has no result.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum CallError {
    /// The call had no effect, so it is safe to retry. A command that is too large always fails again.
    #[error("the call had no effect: {0}")]
    Rejected(Refusal),
    /// The command may or may not take effect. It can still do so after a later read, so repeat only an idempotent one.
    #[error("the command may or may not take effect: {0}")]
    Unknown(Refusal),
    /// The command cannot be encoded. It was not proposed.
    #[error("the command cannot be encoded: {0}")]
    Command(CodecError),
    /// The command was applied, but its reply cannot be decoded.
    #[error("the command was applied, but its reply cannot be decoded: {0}")]
    Reply(CodecError),
    /// A member could not apply the command. It was not proposed.
    #[error("the command was not proposed: {member} {problem}")]
    OlderMember {
        /// Its name.
        member: String,
        /// The cause and the remedy.
        problem: String,
    },
    /// The request id belongs to another command. This one was not executed.
    #[error(
        "a different command with this request id has already taken effect, and this one was not executed; if this is a \
         retry, do not send it under a new id, which would execute the request twice"
    )]
    RequestIdReused,
    /// A rival cluster runs under this member's name. The call had no effect.
    #[error("{0}")]
    Rival(String),
    /// No more request ids can be remembered. The command was not executed.
    #[error("remembered requests fill their 256 MiB; retry later with the same id")]
    TooManyRequests,
}
