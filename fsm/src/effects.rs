//! Records which parts of a multi-part entry changed a key.
//!
//! The command alone does not show which branch ran, or whether a deleted key existed. With these
//! notes, a watch can reconstruct every change from the log long after it was applied.
//!
//! Like the notes of [idle entries](crate::idle), they are stored in a separate table that is not
//! part of the digest or of snapshots.

use crate::backend::Gate;
use crate::command::kind;
use crate::idle::RETAINED_ENTRIES;
use crate::panic_guard::Contained;
use holdfast_command::command::Envelope;
use holdfast_command::transaction::PARTS_MAX;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Body, Entry, Index};
use redb::{ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction};

pub(crate) const EFFECTS: TableDefinition<'static, u64, &'static [u8]> =
    TableDefinition::new("effects");
/// The minimum encoded size of one part of a transaction.
const PART_BYTES_MIN: usize = 12;

/// Which parts of an entry changed a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// True if the transaction ran its `then` branch.
    succeeded: bool,
    parts: Vec<bool>,
}

impl Effects {
    pub(crate) const fn new(succeeded: bool) -> Self {
        Self { succeeded, parts: Vec::new() }
    }

    pub(crate) fn push(&mut self, changed: bool) {
        self.parts.push(changed);
    }

    /// How many parts changed something.
    pub(crate) fn count(&self) -> u32 {
        self.parts.iter().map(|changed| u32::from(*changed)).sum()
    }

    /// True if all of a transaction's comparisons succeeded, which determines the branch that ran.
    #[must_use]
    pub const fn held(&self) -> bool {
        self.succeeded
    }

    /// Whether the part at this position changed its key.
    #[must_use]
    pub fn changed(&self, position: usize) -> bool {
        self.parts.get(position) == Some(&true)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![u8::from(self.succeeded)];
        bytes.extend(self.parts.chunks(8).map(|parts| {
            let bits = parts.iter().enumerate().map(|(bit, changed)| u8::from(*changed) << bit);
            bits.sum::<u8>()
        }));
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let (succeeded, parts) = bytes.split_first().unwrap_or((&0, &[]));
        let bits = |byte: &u8| {
            let byte = *byte;
            (0..8).map(move |bit| byte >> bit & 1 == 1)
        };
        Self { succeeded: *succeeded == 1, parts: parts.iter().flat_map(bits).collect() }
    }
}

/// Estimates from an entry's length how many rows it writes. It errs on the high side.
pub(crate) fn rows_written(entry: &Entry) -> usize {
    let Body::Command(bytes) = &entry.body else { return 1 };
    match Envelope::open(bytes) {
        Ok(envelope) if matches!(envelope.kind, kind::TRANSACTION | kind::EXPIRE | kind::REAP) => {
            (bytes.len() / PART_BYTES_MIN).clamp(1, PARTS_MAX)
        }
        // Events are adjacent, and their bytes are counted separately. The other rows are the
        // stream, its queue entry and the ticket.
        Ok(envelope) if matches!(envelope.kind, kind::STREAM | kind::STREAM_SETTING) => 4,
        _ => 1,
    }
}

/// Writes the effects of entries, and prunes old ones.
pub(crate) fn write(
    txn: &WriteTransaction,
    gate: &Gate,
    notes: &[(Index, Effects)],
) -> Result<(), StoreFault> {
    let table = gate.run("open the map of effects", || txn.open_table(EFFECTS))?;
    let mut table = Contained::new(table);
    gate.run("note effects", || {
        for (index, effects) in notes {
            table.insert(index.0, effects.encode().as_slice())?;
        }
        let Some((newest, _)) = notes.last() else { return Ok(()) };
        // Prune up to twice as many as were added, so that the table shrinks to its limit.
        for _ in 0..2 * notes.len() {
            let oldest = table.range::<u64>(..)?.next().transpose()?.map(|row| row.0.value());
            let Some(oldest) = oldest.filter(|oldest| oldest + RETAINED_ENTRIES < newest.0) else {
                break;
            };
            table.remove(oldest)?;
        }
        Ok::<_, redb::StorageError>(())
    })
}

/// Reads the effects of the entries `from..=to`.
pub(crate) fn read_range(
    txn: &ReadTransaction,
    gate: &Gate,
    from: Index,
    to: Index,
) -> Result<Vec<(Index, Effects)>, StoreFault> {
    let table = gate.run("open the map of effects", || match txn.open_table(EFFECTS) {
        Ok(table) => Ok(Some(table)),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(e) => Err(e),
    })?;
    let Some(table) = table.map(Contained::new) else { return Ok(Vec::new()) };
    gate.run("read effects", || {
        let notes = table.range(from.0..=to.0)?.map(|row| {
            row.map(|(index, effects)| (Index(index.value()), Effects::decode(effects.value())))
        });
        notes.collect::<Result<_, redb::StorageError>>()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effects_round_trip() {
        for parts in [0, 1, 8, 9, 128] {
            let mut effects = Effects::new(parts % 2 == 0);
            (0..parts).for_each(|part| effects.push(part % 3 == 0));
            let read = Effects::decode(&effects.encode());
            assert_eq!(read.held(), effects.held());
            assert!((0..parts + 8).all(|part| read.changed(part) == effects.changed(part)));
        }
    }
}
