//! redb's storage backend: a file guarded by a [`Gate`].
//!
//! redb writes when a database is dropped. That write could persist effects that are not yet
//! durable in the log, or touch a file whose sync has failed. Every database is therefore *sealed*
//! before it is dropped, which blocks all further I/O. The file then reopens at its last
//! checkpoint, exactly as after `kill -9`. Checkpoints use redb's quick repair, so reopening is
//! cheap.

mod checksums;
mod commit;
mod store_file;

pub(crate) use checksums::{BLOCK, Checksums};
pub(super) use store_file::{Backend, StoreFile};

use super::disk_fault;
use super::panic_guard::contained;
use commit::Commit;
use holdfast_consensus::fault::StoreFault;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

/// Tracks the health of one open store file, and blocks its I/O once it is sealed.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    sealed: AtomicBool,
    /// Set once a sync has failed: the file must never be used again, since its pages may read
    /// back as written and yet be lost.
    sync_failed: AtomicBool,
    /// Length of the file, in bytes.
    len: AtomicU64,
    /// The space that the file used when the disk was found full.
    full_at: AtomicU64,
    /// The first I/O error.
    first_error: Mutex<Option<io::Error>>,
    /// The fault that ended a checkpoint. The next call on the store reports it, on any thread.
    failure: OnceLock<StoreFault>,
    pub(crate) commit: Commit,
}

impl Gate {
    /// Blocks all further I/O.
    pub(crate) fn seal(&self) {
        self.sealed.store(true, Ordering::Release);
    }

    /// Seals the gate because of a fault that no caller has seen yet.
    pub(crate) fn fail(&self, fault: StoreFault) {
        self.failure.get_or_init(|| fault);
        self.seal();
    }

    /// The length of the file, in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.len.load(Ordering::Acquire)
    }

    /// The space that the file used when the disk was found full, or 0.
    pub(crate) fn full_at(&self) -> u64 {
        self.full_at.load(Ordering::Acquire)
    }

    pub(crate) fn sync_failed(&self) -> bool {
        self.sync_failed.load(Ordering::Acquire)
    }

    /// Runs one redb call, which `what` describes in errors. A panic seals the gate.
    pub(crate) fn run<T, E: Into<redb::Error>>(
        &self,
        what: &str,
        f: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, StoreFault> {
        match contained(f) {
            Ok(result) => result.map_err(|e| self.fault(what, e)),
            Err(text) => {
                self.seal();
                let corruption =
                    || StoreFault::Untrusted(format!("{what}: the file is corrupt: {text}"));
                Err(self.first_fault(what).unwrap_or_else(corruption))
            }
        }
    }

    /// Converts a redb error into a fault. redb latches and wraps errors, so the first I/O error is
    /// preferred as the real cause.
    fn fault(&self, what: &str, error: impl Into<redb::Error>) -> StoreFault {
        let error = error.into();
        self.first_fault(what).unwrap_or_else(|| match error {
            error if is_corruption(&error) => {
                StoreFault::Untrusted(format!("{what}: the file is corrupt: {error}"))
            }
            other => StoreFault::Poisoned { detail: format!("{what}: {other}") },
        })
    }

    /// The fault that ended a checkpoint, or else the first I/O error.
    fn first_fault(&self, what: &str) -> Option<StoreFault> {
        if let Some(fault) = self.failure.get() {
            return Some(fault.clone());
        }
        let first_error = self.first_error.lock().unwrap_or_else(PoisonError::into_inner);
        first_error.as_ref().map(|error| file_fault(what, error))
    }

    /// Returns the fault that sealed the gate, if any. redb itself may not notice it for a long
    /// time.
    pub(crate) fn check(&self) -> Result<(), StoreFault> {
        let closed = self.sealed.load(Ordering::Acquire);
        closed.then(|| self.first_fault("write the store back")).flatten().map_or(Ok(()), Err)
    }

    /// Fails if the gate is sealed.
    pub(crate) fn check_open(&self) -> io::Result<()> {
        if self.sealed.load(Ordering::Acquire) {
            return Err(io::Error::other("the store is closed"));
        }
        Ok(())
    }

    fn record_error<T>(&self, operation: &str, result: io::Result<T>) -> io::Result<T> {
        if let Err(e) = &result {
            let mut first_error = self.first_error.lock().unwrap_or_else(PoisonError::into_inner);
            let text = format!("{operation}: {e}");
            first_error.get_or_insert(if FailedRead::is_in(e) {
                io::Error::other(FailedRead(text))
            } else {
                io::Error::new(e.kind(), text)
            });
        }
        result
    }
}

/// Converts an error of the store's file into a fault.
pub(crate) fn file_fault(what: &str, error: &io::Error) -> StoreFault {
    if FailedRead::is_in(error) {
        StoreFault::Unreadable { detail: format!("{what}: {error}") }
    } else if is_corruption_kind(error.kind()) {
        StoreFault::Untrusted(format!("{what}: the file is corrupt: {error}"))
    } else {
        disk_fault(what, error)
    }
}

/// Marks the error of a read of the store's file, on its way through redb.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct FailedRead(String);

impl FailedRead {
    fn is_in(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}

/// Marks the error of a read, unless it is about memory or about the length of the file.
fn unreadable(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::OutOfMemory | io::ErrorKind::UnexpectedEof => error,
        _ => io::Error::other(FailedRead(format!("a block is unreadable: {error}"))),
    }
}

/// True for I/O errors that indicate corrupt content: the file is not a database, or a page is
/// beyond its end.
fn is_corruption_kind(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

/// True for redb errors that an intact store cannot cause, such as a format version or a table type
/// that Holdfast never writes.
fn is_corruption(error: &redb::Error) -> bool {
    use redb::Error as E;
    match error {
        E::Io(e) => is_corruption_kind(e.kind()),
        E::Corrupted(_)
        | E::UpgradeRequired(_)
        | E::TableDoesNotExist(_)
        | E::TableIsMultimap(_)
        | E::TableTypeMismatch { .. }
        | E::TypeDefinitionChanged { .. } => true,
        _ => false,
    }
}
