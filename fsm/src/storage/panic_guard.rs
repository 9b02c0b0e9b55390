//! Catches panics inside redb.
//!
//! redb reports some corrupt pages with an error and others with a panic. Neither may crash the
//! node, which must report the corruption, set the store aside and rebuild it.
//!
//! A panic inside redb fails that call and seals the store's gate, so no partial work reaches the
//! disk. A panic in Holdfast's own code is a violated invariant and must still stop the node. Wrap
//! only individual redb calls, never a Holdfast function that contains them. This requires
//! unwinding panics.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::panic::{self, AssertUnwindSafe};

thread_local! {
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// True if the current thread is panicking inside redb on a corrupt page. Such a panic is caught
/// and returned as a fault. A panic hook that aborts the process must check this first.
#[must_use]
pub fn panic_is_contained() -> bool {
    DEPTH.get() > 0
}

/// Runs a redb call, and returns the message if it panics. After a panic, the caller may only drop
/// the values that the call used.
pub(crate) fn contained<T>(f: impl FnOnce() -> T) -> Result<T, String> {
    DEPTH.set(DEPTH.get() + 1);
    let result = panic::catch_unwind(AssertUnwindSafe(f));
    DEPTH.set(DEPTH.get() - 1);
    result.map_err(|payload| {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
        text.unwrap_or("a page is corrupt").to_owned()
    })
}

/// A redb value that also catches panics when it is dropped. After a panic redb's locks are
/// poisoned, so the drop may panic again.
#[derive(Debug)]
pub(crate) struct Contained<T>(Option<T>);

const PRESENT: &str = "the value is taken only when the wrapper is consumed";

impl<T> Contained<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Some(value))
    }

    pub(crate) fn into_inner(mut self) -> T {
        self.0.take().expect(PRESENT)
    }
}

impl<T> Drop for Contained<T> {
    fn drop(&mut self) {
        if let Some(value) = self.0.take() {
            // The original fault was already reported, so ignore this one.
            contained(|| drop(value)).ok();
        }
    }
}

impl<T> Deref for Contained<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect(PRESENT)
    }
}

impl<T> DerefMut for Contained<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_mut().expect(PRESENT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    /// Imitates a redb value after a panic.
    struct PanicsOnDrop<'a>(&'a Mutex<Vec<bool>>);

    impl Drop for PanicsOnDrop<'_> {
        fn drop(&mut self) {
            self.0.lock().unwrap().push(panic_is_contained());
            panic!("a poisoned lock");
        }
    }

    #[test]
    fn panic_is_caught_and_returned_as_text() {
        assert_eq!(contained(|| 7), Ok(7));
        let text = contained::<u8>(|| panic!("page {} is invalid", 9));
        assert_eq!(text, Err("page 9 is invalid".to_owned()));
        assert!(contained(panic_is_contained).unwrap());
        assert!(!panic_is_contained(), "the flag is cleared after the call");
    }

    #[test]
    fn panic_during_drop_is_caught() {
        let seen = Mutex::new(Vec::new());
        drop(Contained::new(PanicsOnDrop(&seen)));
        let both = contained(|| {
            let _value = Contained::new(PanicsOnDrop(&seen));
            panic!("the first");
        });
        assert_eq!(both, Err::<(), _>("the first".to_owned()));
        assert_eq!(seen.into_inner().unwrap(), [true, true]);
    }
}
