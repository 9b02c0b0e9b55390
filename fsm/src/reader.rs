//! Reads the rows of one state as records, and checks them against its header.

use crate::Effects;
use crate::digest::record_hash;
use crate::header::{HEADER_KEY, Header};
use crate::records::{Counts, Record, TableId};
use crate::storage::notes::PERMANENT;
pub(crate) use crate::storage::reader::Flow;
use crate::storage::reader::State;
use crate::store::Model;
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;

/// The digest of a store with at most this many rows is recomputed when it is opened.
const SCAN_AT_OPEN_ROWS: u64 = 4096;

pub(crate) type Reader = State<Model>;

/// Decodes a stored record. A record that does not decode means that the store is corrupt.
pub(crate) fn decode<R: Record>(bytes: &[u8]) -> Result<R, StoreFault> {
    R::decode(bytes).map_err(|e| StoreFault::Untrusted(e.to_string()))
}

/// The digest and counts of the records that a scan has visited.
#[derive(Default)]
pub(crate) struct Tally {
    digest: u128,
    counts: Counts,
}

impl Tally {
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreFault> {
        if key != HEADER_KEY {
            let table = key.first().copied().and_then(TableId::from_number).ok_or_else(|| {
                StoreFault::Untrusted(format!("it has a record with the unknown key {key:?}"))
            })?;
            self.digest = self.digest.wrapping_add(record_hash(table as u8, &key[1..], value));
            self.counts.0[table.position()] += 1;
        }
        Ok(())
    }

    /// Fails unless the scan has visited exactly the records of this header.
    pub(crate) fn check(&self, header: &Header) -> Result<(), StoreFault> {
        if (self.digest, self.counts) == (header.digest, header.counts) {
            return Ok(());
        }
        Err(StoreFault::Untrusted(format!(
            "at entry {} its header has digest {:032x} and rows {:?}, but its records have {:032x} and {:?}",
            header.last, header.digest, header.counts.0, self.digest, self.counts.0,
        )))
    }
}

impl Reader {
    pub(crate) fn get<R: Record>(&self, key: &[u8]) -> Result<Option<R>, StoreFault> {
        debug_assert_eq!(key.first(), Some(&(R::TABLE as u8)));
        self.with(key, decode)?.transpose()
    }

    /// What the multi-part entries among `from..=to` changed.
    pub(crate) fn effects(
        &self,
        from: Index,
        to: Index,
    ) -> Result<Vec<(Index, Effects)>, StoreFault> {
        let notes = self.encoded_effects(from, to.min(Index(PERMANENT.0 - 1)))?;
        Ok(notes.iter().map(|(index, note)| (*index, Effects::decode(note))).collect())
    }

    /// Checks the header against all records.
    pub(crate) fn verify(&self) -> Result<(), StoreFault> {
        self.base.check_file()?;
        let mut tally = Tally::default();
        self.scan_from(&[], |key, value| tally.add(key, value).map(|()| Flow::Continue))?;
        tally.check(&self.header)
    }

    /// The part of [`Reader::verify`] that is affordable at every open. The overlay must be empty.
    pub(crate) fn quick_check(&self) -> Result<(), StoreFault> {
        let rows = self.base.rows()?.saturating_add(self.queue.rows);
        let expected = self.header.counts.total() + 1;
        if rows != expected {
            return Err(StoreFault::Untrusted(format!(
                "at entry {} its header counts {expected} rows, and it holds {rows}",
                self.header.last,
            )));
        }
        if rows <= SCAN_AT_OPEN_ROWS { self.verify() } else { Ok(()) }
    }
}
