//! Lets a watch start below the floor if automatic compaction has passed none of its events.
//!
//! A record names its last change, so only deletions vanish without a trace. Each replica summarizes those in a note
//! outside the digest. No entry's outcome depends on it.
//!
//! Invariant: the summary covers every trimmed deletion from `since` on. It starts again at the floor if anything else
//! has moved the head: a client's compaction, a snapshot, or a release that does not maintain it.

use super::layout::{self, Change, ChangeId, Head, Section, Version};
use super::source::{Budget, Source};
use super::{Abort, Gaps, KeyRange, RangeEnd, ReadLimits, Rejection, corrupt};
use crate::notes::Note;
use crate::reader::Flow;
use crate::records::TableId;
use crate::rows::Rows;
use crate::storage::notes::{self, PERMANENT};
use holdfast_consensus::fault::StoreFault;
use serde::{Deserialize, Serialize};

/// Each trim rewrites the summary. It must hold two keys of the largest size.
const SUMMARY_BYTES: usize = 16 << 10;

#[derive(Serialize, Deserialize)]
struct Summary {
    /// The `floor` and `trimmed` of the head that it belongs to.
    head: (u64, u64),
    since: u64,
    deleted: Vec<Deleted>,
}

/// Some keys in `first..=last` were deleted, none of them after `revision`.
#[derive(Serialize, Deserialize)]
struct Deleted {
    first: Vec<u8>,
    last: Vec<u8>,
    revision: u64,
}

impl Summary {
    fn read(source: Source<'_>, head: Head) -> Result<Self, StoreFault> {
        let note = match source.newer.layer().get(&notes::key(PERMANENT)) {
            Some(row) => row.value().map(<[u8]>::to_vec),
            None => source.reader.encoded_effects(PERMANENT, PERMANENT)?.pop().map(|it| it.1),
        };
        let stored = note.as_deref().map(layout::decode::<Self>).transpose()?;
        let new = Self { head: (head.floor, head.trimmed), since: head.floor, deleted: Vec::new() };
        Ok(stored.filter(|it| it.head == new.head).unwrap_or(new))
    }

    /// Merges overlapping ranges, and then the neighbours with the longest common prefix until the rest fits.
    fn shrink(&mut self) {
        let common = |a: &Deleted, b: &Deleted| {
            a.last.iter().zip(&b.first).take_while(|(a, b)| a == b).count()
        };
        let bytes = |it: &Deleted| it.first.len() + it.last.len() + 3 * size_of::<u64>();
        self.deleted.sort_by(|a, b| a.first.cmp(&b.first));
        let mut longest = Some(usize::MAX);
        while let Some(length) = longest {
            self.deleted.dedup_by(|next, kept| {
                let merges = next.first <= kept.last || common(kept, next) >= length;
                if merges {
                    kept.last = (&kept.last).max(&next.last).clone();
                    kept.revision = kept.revision.max(next.revision);
                }
                merges
            });
            let fits = self.deleted.iter().map(bytes).sum::<usize>() <= SUMMARY_BYTES;
            longest =
                self.deleted.windows(2).map(|it| common(&it[0], &it[1])).max().filter(|_| !fits);
        }
    }
}

/// Records a trim that is about to set this head and to remove the deletions of these keys.
pub(super) fn record_trim<'a>(
    rows: &mut Rows<'_>,
    head: Head,
    deletions: impl Iterator<Item = (&'a [u8], u64)>,
) -> Result<(), StoreFault> {
    let mut summary = Summary::read(rows.source(), rows.history.head)?;
    for (key, revision) in deletions.filter(|(_, revision)| *revision >= summary.since) {
        summary.deleted.push(Deleted { first: key.to_vec(), last: key.to_vec(), revision });
    }
    summary.head = (head.floor, head.trimmed);
    summary.shrink();
    rows.annotate(PERMANENT, &Note::Encoded(layout::encode(&summary)));
    Ok(())
}

/// The first revision from `start` on that changed these keys, or else the one after the head. Rejected unless it is
/// certain that none did below the floor.
pub(crate) fn first_change(
    source: Source<'_>,
    head: Head,
    keys: &KeyRange,
    start: u64,
) -> Result<u64, Abort> {
    let summary = Summary::read(source, head)?;
    if start < summary.since.max(Gaps::read(source)?.end()) {
        return Err(Rejection::Compacted.into());
    }
    let mut budget = Budget { used: 0, max: ReadLimits::READ_ONLY.rows };
    let (mut first, mut is_traced) = (head.revision + 1, false);
    let mut follow = |last: ChangeId, row: &[u8]| {
        budget.spend(row)?;
        let mut next = Some(last);
        while let Some(id) = next.filter(|id| id.revision >= start) {
            if id.revision < head.floor {
                return Err(Rejection::Compacted.into());
            }
            first = first.min(id.revision);
            let earlier = |row: &[u8]| {
                budget.spend(row)?;
                let Change { before, deletion, .. } = Change::decode(row)?;
                Ok::<_, Abort>(
                    before.map(Version::decode).transpose()?.map(|it| it.id).or(deletion),
                )
            };
            next = source
                .with(&id.key(), earlier)?
                .ok_or_else(|| corrupt("a change is missing"))??;
        }
        // An unbroken chain of changes rules out a trimmed deletion of this key.
        is_traced = keys.end == RangeEnd::Single && next.is_some();
        Ok::<_, Abort>(Flow::Continue)
    };
    source.visible(&[TableId::Kv as u8], keys, |_, row| follow(Version::decode(row)?.id, row))?;
    source.visible(&Section::Deleted.prefix(), keys, |_, row| follow(layout::decode(row)?, row))?;
    let is_missed = |it: &Deleted| {
        let lowest = it.first.as_slice().max(&keys.start[..]);
        it.revision >= start && *lowest <= *it.last && keys.contains(lowest)
    };
    match is_traced || !summary.deleted.iter().any(is_missed) {
        true => Ok(first),
        false => Err(Rejection::Compacted.into()),
    }
}
