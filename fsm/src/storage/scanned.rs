//! Counts the work of scans, so that tests can check the cost of an operation without a clock.

use std::cell::Cell;

thread_local! {
    static ROWS: Cell<u64> = const { Cell::new(0) };
}

/// The number of rows that scans have stepped over on this thread, including removed ones.
#[must_use]
pub fn rows_scanned() -> u64 {
    ROWS.get()
}

pub(super) fn count_row() {
    ROWS.set(ROWS.get() + 1);
}
