//! Keeps threads that must not wait for a disk away from the store's file.
//!
//! Such a thread tries a read with [`without_file`]. If the rows are not in memory, another thread repeats the read with
//! [`caching_rows`], so that the next attempt finds them.

use holdfast_consensus::fault::StoreFault;
use std::cell::Cell;

#[derive(Copy, Clone, PartialEq, Eq)]
enum Access {
    Allowed,
    Caching,
    Forbidden,
    /// It is forbidden, and a read has needed the file.
    Denied,
}

thread_local! {
    static ACCESS: Cell<Access> = const { Cell::new(Access::Allowed) };
}

/// Restores the access of the enclosing scope, also after a panic.
struct Scope(Access);

impl Drop for Scope {
    fn drop(&mut self) {
        ACCESS.set(self.0);
    }
}

/// Runs reads that may use only memory. Returns `None` if one of them needed the file. That read fails, but the store
/// stays open.
pub fn without_file<T>(reads: impl FnOnce() -> T) -> Option<T> {
    let _enclosing = Scope(ACCESS.replace(Access::Forbidden));
    let result = reads();
    (!was_denied()).then_some(result)
}

/// Runs reads, and caches the rows that they look up in the file.
pub fn caching_rows<T>(reads: impl FnOnce() -> T) -> T {
    let _enclosing = Scope(ACCESS.replace(Access::Caching));
    reads()
}

/// Call it before each use of the file.
pub(super) fn check() -> Result<(), StoreFault> {
    if matches!(ACCESS.get(), Access::Allowed | Access::Caching) {
        return Ok(());
    }
    ACCESS.set(Access::Denied);
    Err(StoreFault::Poisoned { detail: "this thread must not read the file".to_owned() })
}

pub(super) fn is_caching() -> bool {
    ACCESS.get() == Access::Caching
}

/// True if this thread's last fault came from [`check`], and so says nothing about the store.
pub(crate) fn was_denied() -> bool {
    ACCESS.get() == Access::Denied
}
