//! Applies several entries in one transaction of the overlay.

use crate::apply;
use crate::header::Header;
use crate::mvcc::{Head, recorder};
use crate::notes::Note;
use crate::notice::Notice;
use crate::rows::Rows;
use crate::versions::Touched;
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Entry, Index};

/// With history on, a transaction takes no further entry after it has written or trimmed this many bytes.
const WRITTEN_MAX: u64 = 8 << 20;

/// The results of one transaction.
pub(super) struct Batch {
    /// The bytes that it writes, if history is on. A short entry can then change many keys, and copies their old values.
    pub(super) bytes: Option<usize>,
    pub(super) replies: Vec<(Index, Bytes)>,
    pub(super) notices: Vec<(Index, Notice)>,
    pub(super) changed_reserved: bool,
    pub(super) touched: Touched,
    pub(super) growth: i64,
    /// The revision history afterwards.
    pub(super) history: Head,
    pub(super) journal: Vec<Vec<u8>>,
}

pub(super) fn apply_batch(
    rows: &mut Rows<'_>,
    header: &mut Header,
    entries: &[Entry],
    cost_max: u64,
) -> Result<Batch, StoreFault> {
    let (mut replies, mut response_bytes) = (Vec::with_capacity(entries.len()), 0);
    let (mut notices, mut changes) = (Vec::new(), 0);
    recorder::begin_batch(rows, header)?;
    for entry in entries {
        let draft = rows.source().newer;
        let is_large =
            rows.history.is_on() && draft.bytes() as u64 + draft.trimmed() >= WRITTEN_MAX;
        if response_bytes >= RESPONSE_BYTES_MAX || is_large || draft.cost() >= cost_max {
            break;
        }
        let applied = apply::entry(rows, header, entry)?;
        let may_change = applied.as_ref().is_some_and(|command| command.may_change);
        if let Some(command) = applied {
            response_bytes += command.response.len();
            replies.push((entry.id.index, command.response));
        }
        notices.extend(rows.notice.take().map(|notice| (entry.id.index, notice)));
        let effects = rows.take_effects();
        if changes == rows.changes() && may_change {
            rows.annotate(entry.id.index, &Note::Idle);
        } else if let Some(effects) = effects {
            rows.annotate(entry.id.index, &Note::Effects(effects));
        }
        changes = rows.changes();
    }
    recorder::end_batch(rows)?;
    Ok(Batch {
        bytes: rows.history.is_on().then(|| rows.source().newer.bytes()),
        replies,
        notices,
        changed_reserved: rows.changed_reserved(),
        touched: std::mem::take(&mut rows.touched),
        growth: rows.growth,
        history: rows.history.head,
        journal: rows.journal.take().unwrap_or_default(),
    })
}

/// A transaction takes no more entries once its responses total this many bytes. A short entry can
/// have a large response, and a batch can have thousands of entries.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
