//! Lets revisions continue above those of another store, whose keys are imported.
//!
//! A running log cannot skip indexes. So the store keeps using them as revisions, and etcd's API translates them for
//! its clients. Invariant: the translation keeps the order, and never changes for an entry that is already applied.

use super::{Rejection, WHAT};
use crate::command::{encode_envelope, kind};
use bytes::Bytes;
use holdfast_consensus::codec::{self, CodecError};
use serde::{Deserialize, Serialize};

/// Leaves room for later revisions in the API's signed numbers.
const REVISION_MAX: u64 = 1 << 62;
const SKIPS_MAX: usize = 256;

/// Payload of an entry of type [`kind::SKIP_REVISIONS`]. The entry changes no key, and gets a revision above this one.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkipRevisions(pub u64);

impl SkipRevisions {
    /// The bytes of an entry's command, with a unique request id.
    pub fn encode(self, request: u128) -> Result<Bytes, CodecError> {
        Ok(encode_envelope(kind::SKIP_REVISIONS, None, Some(request), &codec::encode(WHAT, &self)?))
    }
}

/// The index and the revision of each entry that skipped revisions, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skips(Vec<(u64, u64)>);

impl Skips {
    /// Records the entry at `index`.
    pub fn add(&mut self, index: u64, SkipRevisions(last): SkipRevisions) -> Result<(), Rejection> {
        if last > REVISION_MAX || self.0.len() >= SKIPS_MAX {
            return Err(Rejection::RequestTooLarge);
        }
        self.0.push((index, self.revision(index).max(last + 1)));
        Ok(())
    }

    /// The revision that clients see for an index.
    #[must_use]
    pub fn revision(&self, index: u64) -> u64 {
        let skip = self.0.iter().rfind(|(at, _)| *at <= index);
        skip.map_or(index, |(at, revision)| revision.saturating_add(index - at))
    }

    /// The index for a client's revision. A skipped revision gives the entry that skipped it, which compares with every
    /// key as that revision does.
    #[must_use]
    pub fn index(&self, revision: u64) -> u64 {
        let skip = self.0.iter().rfind(|(_, first)| *first <= revision);
        let index = skip.map_or(revision, |(at, first)| at.saturating_add(revision - first));
        self.0.iter().find(|(_, first)| *first > revision).map_or(index, |(at, _)| index.min(*at))
    }

    /// Like [`Self::index`], for a read or a watch. A skipped revision gives an index that is always compacted.
    #[must_use]
    pub fn position(&self, revision: u64) -> u64 {
        Some(self.index(revision)).filter(|it| self.revision(*it) == revision).unwrap_or(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn translation_is_reversible_across_several_skips() {
        let mut skips = Skips::default();
        for (index, last) in [(10, 99), (20, 50), (30, 999)] {
            skips.add(index, SkipRevisions(last)).expect("within the limits");
        }
        assert_eq!([9, 10, 20, 29, 31].map(|it| skips.revision(it)), [9, 100, 110, 119, 1001]);
        assert!((0..40).all(|it| skips.position(skips.revision(it)) == it));
        let skipped = [10, 99, 120].map(|it| (skips.index(it), skips.position(it)));
        assert_eq!(skipped, [(10, 1), (10, 1), (30, 1)]);
    }
}
