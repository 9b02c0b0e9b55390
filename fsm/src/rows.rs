//! The one map of records inside a write transaction, with digest and counts kept as it changes.

use crate::backend::Gate;
use crate::digest::record_hash;
use crate::effects::Effects;
use crate::header::{HEADER_KEY, Header};
use crate::notice::Notice;
use crate::panic_guard::Contained;
use crate::records::{Counts, Record, TableId};
use crate::rules::{KV_LIFETIMES, KV_RESERVED};
use crate::versions::{Family, Touched};
use holdfast_consensus::fault::StoreFault;
use redb::{AccessGuard, ReadableTable, StorageError, TableDefinition, WriteTransaction};

/// The one map: every record of every table, and the header.
pub(crate) const ROWS: TableDefinition<'static, &'static [u8], &'static [u8]> =
    TableDefinition::new("rows");

/// The map, open for writing.
pub(crate) struct Rows<'txn> {
    table: Contained<redb::Table<'txn, &'static [u8], &'static [u8]>>,
    gate: &'txn Gate,
    /// Sum of the hashes of all records. Invariant: equals a full recomputation.
    digest: u128,
    /// Invariant: equals a full recount.
    counts: Counts,
    /// Keys and topics that were written or removed.
    changes: u64,
    /// A reserved key was written or removed.
    reserved: bool,
    /// What the parts of the entry changed that is applied now.
    effects: Option<Effects>,
    /// Whose counters are to rise once this transaction is committed.
    pub(crate) touched: Touched,
    /// Bytes of records that were added, less those that were removed.
    pub(crate) growth: i64,
    /// The full keys of all records that were written or removed, if the caller wants them.
    pub(crate) journal: Option<Vec<Vec<u8>>>,
    /// Why the current entry has no effect, if that is worth reporting.
    pub(crate) notice: Option<Notice>,
}

impl<'txn> Rows<'txn> {
    pub(crate) fn open(
        txn: &'txn WriteTransaction,
        gate: &'txn Gate,
        header: &Header,
    ) -> Result<Self, StoreFault> {
        let table = gate.run("open the store's map", || txn.open_table(ROWS))?;
        Ok(Self {
            table: Contained::new(table),
            gate,
            digest: header.digest,
            counts: header.counts,
            changes: 0,
            reserved: false,
            effects: None,
            touched: Touched::default(),
            growth: 0,
            journal: None,
            notice: None,
        })
    }

    /// Notes that the current entry cannot be decoded, and passes its response through.
    pub(crate) fn undecodable<T>(&mut self, response: T) -> T {
        self.notice = Some(Notice::Undecodable);
        response
    }

    /// How often a key or topic was written or removed.
    pub(crate) const fn changes(&self) -> u64 {
        self.changes
    }

    fn note_change(&mut self, table: TableId, key: &[u8]) {
        let counts = matches!(table, TableId::Kv | TableId::Topics) && !is_lifetime(key);
        self.changes += u64::from(counts);
        if let Some((family, name)) = Family::of(table, key) {
            self.touched.name(family, name);
        }
    }

    /// Notes a change of a record by its full key.
    fn note(&mut self, key: &[u8]) {
        if let Some(journal) = &mut self.journal {
            journal.push(key.to_vec());
        }
        let value = key.strip_prefix(&[TableId::Kv as u8]);
        self.reserved |= value.is_some_and(|key| key.starts_with(KV_RESERVED)) && !is_lifetime(key);
    }

    /// Says what the parts of the entry changed that is applied now.
    pub(crate) fn tell(&mut self, effects: Effects) {
        self.effects = Some(effects);
    }

    /// What was [told](Self::tell) since the last call.
    pub(crate) fn take_effects(&mut self) -> Option<Effects> {
        self.effects.take()
    }

    /// True if a reserved key was written or removed.
    pub(crate) fn changed_reserved(&self) -> bool {
        self.reserved
    }

    /// Reads a record.
    pub(crate) fn get<R: Record>(&self, key: &[u8]) -> Result<Option<R>, StoreFault> {
        debug_assert_eq!(key.first(), Some(&(R::TABLE as u8)));
        let found = self.gate.run("read a record", || self.table.get(key))?;
        found.map(|guard| seen(self.gate, &Contained::new(guard), decode)).transpose()
    }

    /// Which entry wrote the value of a key, and the length of that value, without copying it.
    pub(crate) fn peek(&self, key: &[u8]) -> Result<Option<(u64, usize)>, StoreFault> {
        debug_assert_eq!(key.first(), Some(&(TableId::Kv as u8)));
        let found = self.gate.run("read a record", || self.table.get(key))?;
        // The index, the length of the value, and the value.
        let head = |row: &[u8]| {
            let modified = row.first_chunk().map(|index| u64::from_le_bytes(*index));
            let length = row.len().checked_sub(16);
            let broken = || StoreFault::Untrusted("a kv record is too short".to_owned());
            modified.zip(length).ok_or_else(broken)
        };
        found.map(|guard| seen(self.gate, &Contained::new(guard), head)).transpose()
    }

    /// Writes a record.
    pub(crate) fn put<R: Record>(&mut self, key: &[u8], record: &R) -> Result<(), StoreFault> {
        debug_assert_eq!(key.first(), Some(&(R::TABLE as u8)));
        self.put_raw(R::TABLE, key, &record.encode())
    }

    /// Writes an encoded record under its full key.
    pub(crate) fn put_raw(
        &mut self,
        table: TableId,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), StoreFault> {
        self.note(key);
        let gate = self.gate;
        let old = gate.run("write a record", || {
            let old = self.table.insert(key, value)?;
            Ok::<_, StorageError>(old.map(|old| measure(table, key, old.value())))
        })?;
        self.note_change(table, key);
        match old {
            Some(old) => self.subtract(old),
            None => self.counts.0[table.position()] += 1,
        }
        let (hash, bytes) = measure(table, key, value);
        self.digest = self.digest.wrapping_add(hash);
        self.growth += bytes;
        Ok(())
    }

    /// Removes a record; true if there was one.
    pub(crate) fn remove<R: Record>(&mut self, key: &[u8]) -> Result<bool, StoreFault> {
        debug_assert_eq!(key.first(), Some(&(R::TABLE as u8)));
        self.remove_raw(R::TABLE, key)
    }

    /// Removes a record by its full key; true if there was one.
    pub(crate) fn remove_raw(&mut self, table: TableId, key: &[u8]) -> Result<bool, StoreFault> {
        self.note(key);
        let gate = self.gate;
        let old = gate.run("remove a record", || {
            let old = self.table.remove(key)?;
            Ok::<_, StorageError>(old.map(|old| measure(table, key, old.value())))
        })?;
        let Some(old) = old else { return Ok(false) };
        self.note_change(table, key);
        self.subtract(old);
        self.counts.0[table.position()] -= 1;
        Ok(true)
    }

    fn subtract(&mut self, (hash, bytes): (u128, i64)) {
        self.digest = self.digest.wrapping_sub(hash);
        self.growth -= bytes;
    }

    /// Calls `visit` with the key and value of every record of one table, in key order.
    pub(crate) fn each<R: Record>(&self, visit: impl FnMut(&[u8], R)) -> Result<(), StoreFault> {
        self.each_below(&[R::TABLE as u8 + 1], visit)
    }

    /// Calls `visit` with the key and value of every record of one table below the full key `end`, in key
    /// order.
    pub(crate) fn each_below<R: Record>(
        &self,
        end: &[u8],
        mut visit: impl FnMut(&[u8], R),
    ) -> Result<(), StoreFault> {
        let begin = [R::TABLE as u8];
        let range = self.gate.run("scan a table", || self.table.range::<&[u8]>(&begin[..]..end))?;
        scan(self.gate, range, |key, value| {
            visit(key, decode(value)?);
            Ok(Walk::On)
        })
    }

    /// The first and the last record of one table from the full key `begin` on.
    pub(crate) fn ends<R: Record>(&self, begin: &[u8]) -> Result<Option<Ends<R>>, StoreFault> {
        let end = [R::TABLE as u8 + 1];
        let gate = self.gate;
        let range = gate.run("scan a table", || self.table.range::<&[u8]>(begin..&end[..]))?;
        let mut range = Contained::new(range);
        let Some(first) = gate.run("scan the map", || range.next().transpose())? else {
            return Ok(None);
        };
        let first = record_of(gate, first)?;
        let last = gate.run("scan the map", || range.next_back().transpose())?;
        let last = last.map(|row| record_of(gate, row)).transpose()?;
        Ok(Some(Ends { first, last }))
    }

    /// Every record whose full key begins with `prefix`, in key order.
    pub(crate) fn under<R: Record>(&self, prefix: &[u8]) -> Result<Vec<(Vec<u8>, R)>, StoreFault> {
        debug_assert_eq!(prefix.first(), Some(&(R::TABLE as u8)));
        let range = self.gate.run("scan a table", || self.table.range::<&[u8]>(prefix..))?;
        let mut found = Vec::new();
        scan(self.gate, range, |key, value| {
            if !key.starts_with(prefix) {
                return Ok(Walk::Stop);
            }
            found.push((key.to_vec(), decode(value)?));
            Ok(Walk::On)
        })?;
        Ok(found)
    }

    /// The first `most` full keys that begin with `prefix`.
    pub(crate) fn first_keys(
        &self,
        prefix: &[u8],
        most: usize,
    ) -> Result<Vec<Vec<u8>>, StoreFault> {
        let range = self.gate.run("scan a table", || self.table.range::<&[u8]>(prefix..))?;
        let mut found = Vec::new();
        scan(self.gate, range, |key, _| {
            if found.len() >= most || !key.starts_with(prefix) {
                return Ok(Walk::Stop);
            }
            found.push(key.to_vec());
            Ok(Walk::On)
        })?;
        Ok(found)
    }

    /// Rows of a table.
    pub(crate) fn count(&self, table: TableId) -> u64 {
        self.counts.of(table)
    }

    /// Brings the header up to date with what was written, and writes it.
    pub(crate) fn finish(mut self, header: &mut Header) -> Result<(), StoreFault> {
        header.digest = self.digest;
        header.counts = self.counts;
        let bytes = header.encode();
        self.gate.run("write the header", || {
            self.table.insert(HEADER_KEY.as_slice(), bytes.as_slice()).map(drop)
        })
    }
}

/// The hash of a record, and its size in bytes.
fn measure(table: TableId, key: &[u8], value: &[u8]) -> (u128, i64) {
    (record_hash(table as u8, &key[1..], value), (key.len() + value.len()) as i64)
}

/// True for the full key of a row that says how long a key lives: it comes and goes with that one.
fn is_lifetime(full: &[u8]) -> bool {
    full.strip_prefix(&[TableId::Kv as u8]).is_some_and(|key| key.starts_with(KV_LIFETIMES))
}

/// The two ends of a run of records, each with its full key.
pub(crate) struct Ends<R> {
    pub(crate) first: (Vec<u8>, R),
    /// `None` if the first is the only one.
    pub(crate) last: Option<(Vec<u8>, R)>,
}

fn record_of<R: Record>(
    gate: &Gate,
    row: (Slot<'_>, Slot<'_>),
) -> Result<(Vec<u8>, R), StoreFault> {
    let row = Contained::new(row);
    let bytes = || Ok::<_, StorageError>((row.0.value(), row.1.value()));
    let (key, value) = gate.run("scan the map", bytes)?;
    Ok((key.to_vec(), decode(value)?))
}

/// What a scan does next.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum Walk {
    On,
    Stop,
}

/// Bytes inside a page of the map.
pub(crate) type Slot<'a> = AccessGuard<'a, &'static [u8]>;

/// Visits the rows of a range until `visit` says stop.
pub(crate) fn scan(
    gate: &Gate,
    range: redb::Range<'_, &'static [u8], &'static [u8]>,
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<Walk, StoreFault>,
) -> Result<(), StoreFault> {
    let mut range = Contained::new(range);
    while let Some(row) = gate.run("scan the map", || range.next().transpose())? {
        let row = Contained::new(row);
        let bytes = || Ok::<_, StorageError>((row.0.value(), row.1.value()));
        let (key, value) = gate.run("scan the map", bytes)?;
        if visit(key, value)? == Walk::Stop {
            break;
        }
    }
    Ok(())
}

/// What `take` makes of the bytes of a slot: only reaching them is redb's part.
pub(crate) fn seen<T>(
    gate: &Gate,
    slot: &Slot<'_>,
    take: impl FnOnce(&[u8]) -> Result<T, StoreFault>,
) -> Result<T, StoreFault> {
    take(gate.run("read a record", || Ok::<_, StorageError>(slot.value()))?)
}

/// Decodes a stored record. One that does not decode was not written by us: the store is wrong.
pub(crate) fn decode<R: Record>(bytes: &[u8]) -> Result<R, StoreFault> {
    R::decode(bytes).map_err(|e| StoreFault::Untrusted(e.to_string()))
}
