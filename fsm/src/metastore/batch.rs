//! Applies several entries in one transaction of the overlay.

use crate::header::Header;
use crate::mvcc::recorder;
use crate::notes::Note;
use crate::notice::Notice;
use crate::rows::Rows;
use crate::versions::Touched;
use crate::{apply, effects, idle};
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Entries, Entry, Index};

/// With history on, a transaction takes no further entry after it has written this many bytes.
const WRITTEN_MAX: usize = 8 << 20;

/// The space that a transaction needs.
#[derive(Copy, Clone, Debug)]
pub(super) struct Cost {
    /// Rows that may each be on a page of their own.
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

impl Cost {
    /// Estimates it from the size of the entries.
    pub(super) fn of(entries: &Entries) -> Self {
        Self { rows: entries.iter().map(effects::rows_written).sum(), bytes: entries.weight() }
    }

    fn measured(rows: &Rows<'_>) -> Self {
        Self { rows: rows.scattered, bytes: rows.source().newer.bytes() }
    }
}

/// The results of one transaction.
pub(super) struct Batch {
    /// Set if history is on. A short entry can then change many keys, and copies their old values.
    pub(super) cost: Option<Cost>,
    pub(super) replies: Vec<(Index, Bytes)>,
    pub(super) notices: Vec<(Index, Notice)>,
    pub(super) changed_reserved: bool,
    pub(super) touched: Touched,
    pub(super) growth: i64,
    /// The number of rows of the revision history afterwards.
    pub(super) history_rows: u64,
    pub(super) journal: Vec<Vec<u8>>,
}

pub(super) fn apply_batch(
    rows: &mut Rows<'_>,
    header: &mut Header,
    entries: &[Entry],
) -> Result<Batch, StoreFault> {
    let (mut replies, mut response_bytes) = (Vec::with_capacity(entries.len()), 0);
    let (mut notices, mut changes) = (Vec::new(), 0);
    recorder::begin_batch(rows, header)?;
    for entry in entries {
        let is_large = rows.history.is_on() && rows.source().newer.bytes() >= WRITTEN_MAX;
        if response_bytes >= RESPONSE_BYTES_MAX || is_large {
            break;
        }
        if let Some(answer) = apply::entry(rows, header, entry)? {
            response_bytes += answer.len();
            replies.push((entry.id.index, answer));
        }
        notices.extend(rows.notice.take().map(|notice| (entry.id.index, notice)));
        let effects = rows.take_effects();
        if changes == rows.changes() && idle::may_change(entry) {
            rows.annotate(entry.id.index, &Note::Idle);
        } else if let Some(effects) = effects {
            rows.annotate(entry.id.index, &Note::Effects(effects));
        }
        changes = rows.changes();
    }
    recorder::end_batch(rows)?;
    Ok(Batch {
        cost: rows.history.is_on().then(|| Cost::measured(rows)),
        replies,
        notices,
        changed_reserved: rows.changed_reserved(),
        touched: std::mem::take(&mut rows.touched),
        growth: rows.growth,
        history_rows: rows.history.head.rows,
        journal: rows.journal.take().unwrap_or_default(),
    })
}

/// A transaction takes no more entries once its responses total this many bytes. A short entry can
/// have a large response, and a batch can have thousands of entries.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
