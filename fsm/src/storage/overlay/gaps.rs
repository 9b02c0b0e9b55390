//! Key ranges that are known to be empty.
//!
//! Queues are consumed from the front, and their removed rows stay in the overlay until the next checkpoint. Without
//! these hints, each search for the front of a queue would step over all of them again.
//!
//! Invariant: the state has no record in any gap.

/// The store has only a few queues.
const GAPS_MAX: usize = 8;

/// Empty ranges `from..end`, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Gaps(Vec<(Vec<u8>, Vec<u8>)>);

impl Gaps {
    /// The key at which a scan from `from` can start instead.
    pub(crate) fn skip(&self, from: &[u8]) -> Option<&[u8]> {
        self.0.iter().find(|gap| gap.0 == from).map(|gap| gap.1.as_slice())
    }

    /// Records that `from..end` is empty.
    pub(crate) fn insert(&mut self, from: &[u8], end: &[u8]) {
        self.0.retain(|gap| gap.0 != from);
        if self.0.len() == GAPS_MAX {
            self.0.remove(0);
        }
        self.0.push((from.to_vec(), end.to_vec()));
    }

    /// Shortens the gaps that contain a key that is being written.
    pub(crate) fn on_write(&mut self, key: &[u8]) {
        for (from, end) in &mut self.0 {
            if (from.as_slice()..end.as_slice()).contains(&key) {
                key.clone_into(end);
            }
        }
    }
}
