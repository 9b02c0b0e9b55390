//! What entries with several parts changed. Their commands alone do not tell it: a branch was not taken, a key that
//! was to be deleted was not there. With these notes the log tells every change, long after it was applied.
//!
//! They stand in a map of their own beside the records, like those of [idle entries](crate::idle): neither the digest
//! nor a snapshot covers it.

use crate::backend::Gate;
use crate::command::kind;
use crate::idle::KEPT;
use crate::panic_guard::Contained;
use holdfast_command::command::Envelope;
use holdfast_command::transaction::PARTS_MAX;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::{Body, Entry, Index};
use redb::{ReadTransaction, ReadableTable, TableDefinition, TableError, WriteTransaction};

pub(crate) const EFFECTS: TableDefinition<'static, u64, &'static [u8]> =
    TableDefinition::new("effects");
/// Fewest bytes that a part of a transaction takes.
const PART_BYTES: usize = 12;

/// Which parts of an entry changed a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// The branch of a transaction: true for the first one.
    held: bool,
    parts: Vec<bool>,
}

impl Effects {
    pub(crate) const fn new(held: bool) -> Self {
        Self { held, parts: Vec::new() }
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
        self.held
    }

    /// Whether the part at this position changed its key.
    #[must_use]
    pub fn changed(&self, position: usize) -> bool {
        self.parts.get(position) == Some(&true)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![u8::from(self.held)];
        bytes.extend(self.parts.chunks(8).map(|parts| {
            let bits = parts.iter().enumerate().map(|(place, changed)| u8::from(*changed) << place);
            bits.sum::<u8>()
        }));
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let (held, parts) = bytes.split_first().unwrap_or((&0, &[]));
        let bits = |byte: &u8| {
            let byte = *byte;
            (0..8).map(move |place| byte >> place & 1 == 1)
        };
        Self { held: *held == 1, parts: parts.iter().flat_map(bits).collect() }
    }
}

/// How many rows an entry writes at most, guessed from its length. Errs towards more.
pub(crate) fn rows_written(entry: &Entry) -> usize {
    let Body::Command(bytes) = &entry.body else { return 1 };
    match Envelope::open(bytes) {
        Ok(envelope) if matches!(envelope.kind, kind::TRANSACTION | kind::EXPIRE | kind::REAP) => {
            (bytes.len() / PART_BYTES).clamp(1, PARTS_MAX)
        }
        // Events lie side by side, and their weight counts anyway; the rest is stream, queue and ticket.
        Ok(envelope) if envelope.kind == kind::STREAM => 4,
        _ => 1,
    }
}

/// Writes the effects of entries, and forgets old ones.
pub(crate) fn note(
    txn: &WriteTransaction,
    gate: &Gate,
    noted: &[(Index, Effects)],
) -> Result<(), StoreFault> {
    let table = gate.run("open the map of effects", || txn.open_table(EFFECTS))?;
    let mut table = Contained::new(table);
    gate.run("note effects", || {
        for (index, effects) in noted {
            table.insert(index.0, effects.encode().as_slice())?;
        }
        let Some((newest, _)) = noted.last() else { return Ok(()) };
        // As many again, so that the map shrinks to what is kept.
        for _ in 0..2 * noted.len() {
            let oldest = table.range::<u64>(..)?.next().transpose()?.map(|row| row.0.value());
            let Some(oldest) = oldest.filter(|oldest| oldest + KEPT < newest.0) else { break };
            table.remove(oldest)?;
        }
        Ok::<_, redb::StorageError>(())
    })
}

/// What is noted of the entries `from..=to`.
pub(crate) fn among(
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
        let noted = table.range(from.0..=to.0)?.map(|row| {
            row.map(|(index, effects)| (Index(index.value()), Effects::decode(effects.value())))
        });
        noted.collect::<Result<_, redb::StorageError>>()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effects_read_back_as_they_were_noted() {
        for parts in [0, 1, 8, 9, 128] {
            let mut effects = Effects::new(parts % 2 == 0);
            (0..parts).for_each(|part| effects.push(part % 3 == 0));
            let read = Effects::decode(&effects.encode());
            assert_eq!(read.held(), effects.held());
            assert!((0..parts + 8).all(|part| read.changed(part) == effects.changed(part)));
        }
    }
}
