//! Why a node fails to start or stops.

use crate::config::Config;
use holdfast_consensus::fault::{HasRemedy, LogFault, Problem, Remedy, StopReason};
use holdfast_fsm::StartError;
use holdfast_fsm::startup::Refusal;
use holdfast_host::HostError;
use holdfast_log::HomeError;
use holdfast_partitions::plane::PlaneError;
use std::io;
use thiserror::Error;

/// The reason a node failed to start or stopped.
#[derive(Debug, Error)]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error("data_dir {dir}: {error}")]
    Home {
        /// The directory.
        dir: String,
        /// The cause.
        error: HomeError,
    },
    /// The data directory cannot be used during bootstrap.
    #[error(transparent)]
    Forming(#[from] HomeError),
    /// The directory cannot be created or read.
    #[error("data_dir {dir}: {error}")]
    Disk {
        /// The directory.
        dir: String,
        /// The cause.
        error: io::Error,
    },
    /// The log, snapshots and store are inconsistent or unreadable.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The directories of the node's partitions cannot be used.
    #[error(transparent)]
    Plane(#[from] PlaneError),
    /// The replica stopped, or never started.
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
    /// A thread of the node panicked.
    #[error("a thread of the node panicked; the log has the message")]
    Panicked,
}

impl NodeError {
    pub(crate) fn disk(config: &Config, error: io::Error) -> Self {
        Self::Disk { dir: config.data_dir.display().to_string(), error }
    }
}

impl HasRemedy for NodeError {
    fn remedy(&self) -> Option<Remedy> {
        match self {
            Self::Home { error, .. } | Self::Forming(error) => error.remedy(),
            Self::Start(error) => error.remedy(),
            Self::Plane(error) => error.remedy(),
            Self::Stopped(reason) => reason.remedy(),
            Self::Log(fault) => fault.remedy(),
            Self::Disk { .. } | Self::Random(_) | Self::Thread(_) | Self::Panicked => None,
        }
    }
}

impl From<Refusal> for NodeError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Directory { why, .. } => Self::Forming(why),
            Refusal::Store(why) => Self::Start(why),
            Refusal::Replica(why) => Self::Stopped(why),
            // A startup error that a later version adds.
            other => Self::Stopped(StopReason::NeedsOperator(Problem::of(&other))),
        }
    }
}

impl From<HostError> for NodeError {
    fn from(error: HostError) -> Self {
        match error {
            HostError::Disk { dir, error } => Self::Disk { dir, error },
            HostError::Directory(why) => Self::Forming(why),
            HostError::Stopped(why) => Self::Stopped(why),
            HostError::Log(why) => Self::Log(why),
            HostError::Random(why) => Self::Random(why),
            HostError::Thread(why) => Self::Thread(why),
            HostError::Panicked => Self::Panicked,
            other => Self::Stopped(StopReason::NeedsOperator(Problem::of(&other))),
        }
    }
}
