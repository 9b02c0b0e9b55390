//! Raises the floor and removes old changes, in steps of bounded size.
//!
//! Invariant: only changes below the floor are removed. A change at the floor keeps its event and its previous record.
//!
//! Compaction only raises the floor. The leader then proposes *trim* entries, each of which removes
//! up to 1,024 of the oldest rows. After a client's compaction, rows stay for 10 more seconds, so
//! that open watchers can finish reading them.

use super::layout::{ChangeId, Head, Section};
use super::source::Source;
use super::{Rejection, Retention, TRIM_BYTES_MAX, TRIM_CHANGES_MAX, resume};
use crate::reader::Flow;
use crate::records::TableId;
use crate::rows::{Rows, measure};
use holdfast_consensus::Micros;
use holdfast_consensus::fault::StoreFault;

struct Candidate {
    id: ChangeId,
    time: Micros,
    bytes: u64,
    hash: u128,
    /// If it is a deletion: the full key of its marker.
    marker: Option<Vec<u8>>,
}

pub(crate) const fn compact(head: &mut Head, revision: u64) -> Result<(), Rejection> {
    if revision <= head.floor {
        return Err(Rejection::Compacted);
    }
    if revision > head.revision {
        return Err(Rejection::FutureRevision);
    }
    head.floor = revision;
    Ok(())
}

pub(crate) fn trim(rows: &mut Rows<'_>, keep: Retention, now: Micros) -> Result<(), StoreFault> {
    let (head, removed) = plan(rows.source(), rows.history.head, (keep, now), TRIM_CHANGES_MAX)?;
    let prefix = Section::Deleted.prefix().len();
    let deletions =
        removed.iter().filter_map(|it| Some((&it.marker.as_ref()?[prefix..], it.id.revision)));
    resume::record_trim(rows, head, deletions)?;
    rows.history.head = head;
    for Candidate { id, marker, bytes, hash, .. } in removed {
        rows.remove_change(id, (hash, bytes.cast_signed()))?;
        if let Some(marker) = marker
            && rows.source().get(&marker)? == Some(id)
        {
            rows.remove_internal(&marker)?;
        }
    }
    Ok(())
}

/// True if a trim at log time `now` would have an effect.
pub(crate) fn is_due(
    source: Source<'_>,
    head: Head,
    keep: Retention,
    now: Micros,
) -> Result<bool, StoreFault> {
    Ok(plan(source, head, (keep, now), 1)?.0 != head)
}

fn candidates(source: Source<'_>, from: u64, limit: usize) -> Result<Vec<Candidate>, StoreFault> {
    let (mut found, mut total) = (Vec::new(), 0);
    source.changes(from, |id, change, (key, row)| {
        let (hash, bytes) = measure(TableId::Kv, key, row);
        let bytes = bytes.cast_unsigned();
        let marker = change.after.is_none().then(|| Section::Deleted.key(change.key, &[]));
        found.push(Candidate { id, time: change.time, bytes, hash, marker });
        total += bytes;
        Ok(if found.len() < limit && total < TRIM_BYTES_MAX { Flow::Continue } else { Flow::Stop })
    })?;
    Ok(found)
}

/// Returns the new head and the changes to remove.
fn plan(
    source: Source<'_>,
    mut head: Head,
    (keep, now): (Retention, Micros),
    limit: usize,
) -> Result<(Head, Vec<Candidate>), StoreFault> {
    let mut oldest = candidates(source, head.trimmed, limit)?;
    let Some((first, last)) = oldest.first().zip(oldest.last()) else { return Ok((head, oldest)) };
    let beyond = candidates(source, last.id.revision + 1, 1)?;
    let age = |change: &Candidate| now.saturating_sub(change.time);
    if age(first) >= keep.age {
        head.floor = head.floor.max(first.id.revision);
    }
    let (mut removed, mut later) = (0, oldest.iter().chain(&beyond).peekable());
    for change in &oldest {
        let revision = change.id.revision;
        while later.next_if(|it| it.id.revision == revision).is_some() {}
        // A revision is current until the next one, so the age of the next revision decides.
        let Some(next) = later.peek() else { break };
        let is_too_large = head.bytes > keep.bytes;
        if is_too_large || age(next) >= keep.age {
            head.floor = head.floor.max(next.id.revision);
        }
        let is_needed = revision > head.trimmed && age(change) < keep.grace && !is_too_large;
        if revision >= head.floor || is_needed {
            break;
        }
        (head.trimmed, head.bytes) = (revision, head.bytes.saturating_sub(change.bytes));
        removed += 1;
    }
    oldest.truncate(removed);
    Ok((head, oldest))
}
