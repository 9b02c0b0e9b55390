//! Step 3: read every record of every segment with positioned reads. What verifies and what does not
//! is written down in order; nothing is decided yet.

use crate::disk::DiskFile;
use crate::format::position::{BLOCK, Position};
use crate::format::record::Content;
use crate::format::segment::{Cursor, FIRST_BATCH, Found, Step, Walk};
use crate::recovery::chain::Link;
use crate::recovery::inventory::Inventory;
use crate::recovery::rules::Bytes;
use std::io;
use std::sync::{Mutex, PoisonError};

/// What was read of one segment before anything is decided.
#[derive(Debug, Default)]
pub(crate) struct Raw {
    /// Every record that verifies, in order.
    pub(crate) records: Vec<Found>,
    /// Every place that does not, with the number of records before it.
    pub(crate) bad: Vec<(usize, Unread)>,
    /// Where the walk ended.
    pub(crate) end: u64,
    /// The highest position that a batch or a watermark among the records names as durable.
    pub(crate) durable: Position,
}

/// A stretch of a segment in which nothing verifies.
#[derive(Clone, Debug)]
pub(crate) struct Unread {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) bytes: Bytes,
    pub(crate) why: String,
}

/// Reads every segment, on as many threads as the disk is worth. What is found in a segment depends
/// on its file and its successor's header alone, and is put back in order: the threads change nothing
/// but the time. Of several failures the one of the oldest segment is reported.
pub(crate) fn read_all<F: DiskFile>(
    found: &Inventory<F>,
    links: &[Link],
    limit: Option<u64>,
) -> io::Result<Vec<Raw>> {
    let lanes = found.lanes.min(links.len());
    let one = |n: usize| {
        let next = links.get(n + 1).map(|next| next.header.join.end);
        read(found, &links[n], next.or(limit))
    };
    if lanes <= 1 {
        return (0..links.len()).map(one).collect();
    }
    let queue = Mutex::new(0..links.len());
    let lane = || {
        let mut done = Vec::new();
        loop {
            let next = queue.lock().unwrap_or_else(PoisonError::into_inner).next();
            let Some(n) = next else { return done };
            done.push((n, one(n)));
        }
    };
    let mut done = std::thread::scope(|scope| {
        // A thread that cannot be had is one lane less: this one reads whatever is left.
        let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, lane).ok();
        let others: Vec<_> = (1..lanes).filter_map(spawn).collect();
        let mut done = lane();
        for other in others {
            match other.join() {
                Ok(theirs) => done.extend(theirs),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        done
    });
    done.sort_by_key(|(n, _)| *n);
    done.into_iter().map(|(_, raw)| raw).collect()
}

/// Reads one segment up to `end`, where its successor says that it ends.
fn read<F: DiskFile>(found: &Inventory<F>, link: &Link, end: Option<u64>) -> io::Result<Raw> {
    let mut raw = Raw::default();
    let Some(loaded) = found.segments.get(&link.header.unique) else {
        raw.end = end.unwrap_or(FIRST_BATCH);
        raw.unread(FIRST_BATCH, raw.end, Bytes::Blank, "the file is missing".into());
        return Ok(raw);
    };
    let whole = loaded.bytes - loaded.bytes % BLOCK;
    let limit = end.unwrap_or(whole).min(whole);
    let mut walk = Walk::new(&loaded.file, link.header.unique, Cursor::start(&link.header), limit);
    loop {
        let (offset, bytes, why) = match walk.step()? {
            Step::Record(found) => {
                raw.named(&found);
                raw.records.push(found);
                continue;
            }
            Step::End(offset) => {
                raw.end = end.unwrap_or(offset);
                let why = "the file is shorter than the next segment records";
                raw.unread(offset.max(FIRST_BATCH), raw.end, Bytes::Blank, why.into());
                return Ok(raw);
            }
            Step::Blank(offset) => (offset, Bytes::Blank, "nothing is there".to_owned()),
            Step::Unchained(offset) => {
                let why = "the record does not follow its predecessor";
                (offset, Bytes::Unchained, why.to_owned())
            }
            Step::Bad(offset, why) => (offset, Bytes::Bad, why),
        };
        let more = walk.resync_in_batch()? || walk.resync()?;
        let (bytes, why) = match bytes {
            // What the file held before. A torn batch looks the same, and is cut like it.
            Bytes::Bad if !more && link.header.reused && offset % BLOCK == 0 => {
                (Bytes::Blank, "nothing was written here since the file was reused".to_owned())
            }
            _ => (bytes, why),
        };
        let to = if more { walk.cursor.offset } else { end.unwrap_or(limit) };
        raw.unread(offset, to, bytes, why);
        if !more {
            raw.end = to;
            return Ok(raw);
        }
    }
}

impl Raw {
    /// Takes note of what a record names as durable.
    fn named(&mut self, record: &Found) {
        let named = match &record.content {
            Content::Batch(batch) => batch.head.durable,
            Content::Watermark { at, .. } => *at,
            _ => return,
        };
        if self.durable.before(named) {
            self.durable = named;
        }
    }

    fn unread(&mut self, from: u64, to: u64, bytes: Bytes, why: String) {
        if from < to {
            self.bad.push((self.records.len(), Unread { from, to, bytes, why }));
        }
    }
}

#[cfg(test)]
#[path = "scan_tests.rs"]
mod tests;
