//! Classifies the errors of a database.

use super::Error;
use super::space::is_disk_full;
use holdfast_consensus::fault::StoreFault;
use holdfast_disk::{RealDisk, is_full};
use std::error::Error as StdError;
use std::io;

fn io_causes(error: &Error) -> impl Iterator<Item = &io::Error> {
    let first: &(dyn StdError + 'static) = &**error;
    std::iter::successors(Some(first), |cause| (*cause).source())
        .filter_map(<dyn StdError>::downcast_ref)
}

/// Converts an error of the database, and keeps whether it says that the disk is full.
pub(super) fn io_error(error: Error) -> io::Error {
    let says_full = io_causes(&error).any(is_full);
    io::Error::new(if says_full { io::ErrorKind::StorageFull } else { io::ErrorKind::Other }, error)
}

/// What is known about the cause of an error.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The error says that the disk is full.
    Full,
    /// It does not say so, but the disk is full.
    ProbablyFull,
    /// It may be anything, including the command.
    Unknown,
}

/// An error of a method of the store.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) cause: Cause,
    pub(super) detail: String,
}

impl Failure {
    /// Call it before anything frees space.
    pub(super) fn new(disk: &RealDisk, method: &str, error: &Error) -> Self {
        let cause = if io_causes(error).any(is_full) {
            Cause::Full
        } else if is_disk_full(disk) {
            Cause::ProbablyFull
        } else {
            Cause::Unknown
        };
        Self { cause, detail: format!("`Store::{method}` has failed: {error}") }
    }

    pub(super) const fn is_full(&self) -> bool {
        matches!(self.cause, Cause::Full | Cause::ProbablyFull)
    }
}

impl From<Failure> for StoreFault {
    fn from(failure: Failure) -> Self {
        match failure.is_full() {
            true => Self::Full { detail: failure.detail },
            false => Self::Poisoned { detail: failure.detail },
        }
    }
}

/// The fault for an error of this method of the store.
pub(super) fn failed<'a>(
    disk: &'a RealDisk,
    method: &'a str,
) -> impl FnOnce(Error) -> StoreFault + 'a {
    move |error| Failure::new(disk, method, &error).into()
}
