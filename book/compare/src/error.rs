//! Why a measurement could not be made.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use thiserror::Error;

/// Why a measurement could not be made.
#[derive(Debug, Error)]
pub(crate) enum CompareError {
    /// A peer failed.
    #[error("{peer}: {operation}: {detail}")]
    Peer {
        /// Which one.
        peer: &'static str,
        /// What it was asked for.
        operation: &'static str,
        /// What it said.
        detail: String,
    },
    /// A file operation of our own failed.
    #[error("{operation} {path}: {source}")]
    Disk {
        /// What was tried.
        operation: &'static str,
        /// Where.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// A member or a load generator failed.
    #[error("a child process {problem}; the end of {log}:\n{tail}")]
    Process {
        /// What happened to it.
        problem: String,
        /// The file with its standard error.
        log: PathBuf,
        /// The last lines of that file.
        tail: String,
    },
    /// The report of a load could not be encoded.
    #[error("encode the report: {0}")]
    Encode(String),
}

impl CompareError {
    /// A failure of a peer, in its own words.
    pub(crate) fn peer(peer: &'static str, operation: &'static str, detail: impl Display) -> Self {
        Self::Peer { peer, operation, detail: detail.to_string() }
    }

    /// A failure of the disk under our own hands.
    pub(crate) fn disk(operation: &'static str, path: &Path, source: &io::Error) -> Self {
        let source = io::Error::new(source.kind(), source.to_string());
        Self::Disk { operation, path: path.to_owned(), source }
    }
}
