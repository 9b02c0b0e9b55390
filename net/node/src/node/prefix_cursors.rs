//! The progress of prefix deletions.
//!
//! Each request deletes one batch of keys. The store keeps deleted rows until its next checkpoint, so a scan from the
//! start of the prefix would step over those of all earlier batches. A cursor is only a hint: keys before it may exist.

use super::Node;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::{MutexGuard, PoisonError};

/// The number of prefixes whose cursors are kept.
const KEPT: usize = 64;

/// Each prefix with the last key of its latest batch, oldest first.
pub(super) type Cursors = VecDeque<(String, Bytes)>;

#[doc(hidden)]
impl Node {
    fn prefix_cursors(&self) -> MutexGuard<'_, Cursors> {
        self.prefix_cursors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes and returns the cursor of a prefix.
    pub fn take_prefix_cursor(&self, prefix: &str) -> Option<Bytes> {
        let mut cursors = self.prefix_cursors();
        let position = cursors.iter().position(|(known, _)| known == prefix)?;
        cursors.remove(position).map(|(_, last)| last)
    }

    /// Remembers that the next batch of a prefix should start after the key `last`.
    pub fn store_prefix_cursor(&self, prefix: String, last: Bytes) {
        let mut cursors = self.prefix_cursors();
        if cursors.len() == KEPT {
            cursors.pop_front();
        }
        cursors.push_back((prefix, last));
    }
}
