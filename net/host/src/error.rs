//! Why a host fails to start or stops.

use crate::config::ConfigError;
use holdfast_consensus::fault::{LogFault, StopReason};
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
    Machine(String),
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
