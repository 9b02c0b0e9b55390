//! Builds a second store from a snapshot stream, while the live store stays in use.

use crate::header::Header;
use crate::records;
use crate::snapshot::{Parser, Part};
use crate::storage::summary::Summary;
use crate::store::Store;
use holdfast_consensus::SnapshotMeta;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::SnapshotSink;

/// The bytes of the stream between two syncs. The log shares the disk, and redb tracks every page
/// that is not durable. The file's header marks it as empty until the footer arrives, so a crash
/// cannot leave a partial state that looks valid.
const UNSYNCED_MAX: u64 = 8 << 20;
/// Rows are written to the file once they take this fraction of the overlay's limit.
const OVERLAY_SHARE: usize = 8;

/// A state being restored from a snapshot. When the footer arrives, the state is verified against
/// the footer and the snapshot metadata, synced and fully scanned. Only then can it be adopted.
pub struct Restore(Box<Restoring>);

/// Boxed, because every input and effect of a replica is as large as the jobs that carry it.
struct Restoring {
    store: Store,
    path: String,
    label: SnapshotMeta,
    offset: u64,
    /// The offset at the last sync.
    synced: u64,
    parser: Parser,
    /// The header from the stream.
    expected: Option<Header>,
    /// The file's header, with the digest and counts of the records written so far.
    written: Header,
    complete: bool,
    /// Set by the first error, after which the restore can never complete.
    failed: bool,
}

impl Restore {
    pub(crate) fn new(store: Store, path: String, label: SnapshotMeta) -> Self {
        // No client waits for this member's log, and a slow disk would prolong the install by each further sync.
        store.sync_only_at_commits();
        Self(Box::new(Restoring {
            store,
            path,
            label,
            offset: 0,
            synced: 0,
            parser: Parser::default(),
            expected: None,
            written: Header::default(),
            complete: false,
            failed: false,
        }))
    }

    /// The path of the new store's file.
    pub(crate) fn path(&self) -> &str {
        &self.0.path
    }

    pub(crate) fn label(&self) -> &SnapshotMeta {
        &self.0.label
    }

    pub(crate) fn into_summary(self) -> Summary {
        self.0.store.into_summary()
    }

    /// True once everything has been verified and is durable.
    pub(crate) fn is_complete(&self) -> bool {
        self.0.complete && !self.0.failed
    }
}

impl Restoring {
    fn feed(&mut self, chunk: &[u8]) -> Result<(), StoreFault> {
        self.parser.feed(chunk);
        while let Some(part) = self.parser.next_part().map_err(StoreFault::Snapshot)? {
            match part {
                Part::Header(header) => self.accept_header(*header)?,
                Part::Records(rows) => {
                    ((), self.written) = self.store.change(|map, _| {
                        // The parser rejects a key that is not larger than the previous one.
                        for (table, key, value) in &rows {
                            map.add(*table, &records::key(*table, key), value)?;
                        }
                        Ok(())
                    })?;
                    if self.offset - self.synced >= UNSYNCED_MAX {
                        self.synced = self.offset;
                        self.store.save_with(|_| Ok(()))?;
                    } else if self.store.backlog().bytes()
                        >= self.store.limits().max / OVERLAY_SHARE
                    {
                        self.store.drain()?;
                    }
                }
                Part::Footer { digest, counts } => {
                    if (digest, counts) != (self.written.digest, self.written.counts) {
                        return Err(mismatch("the records do not match the footer"));
                    }
                    self.finish()?;
                }
            }
        }
        Ok(())
    }

    fn accept_header(&mut self, header: Header) -> Result<(), StoreFault> {
        if let Some(field) = header.differs_from(&self.label) {
            return Err(StoreFault::Snapshot(format!(
                "its header and its label differ in the {field}: nothing was installed"
            )));
        }
        self.expected = Some(header);
        Ok(())
    }

    /// Writes the header, syncs the file, and verifies it with a full scan.
    fn finish(&mut self) -> Result<(), StoreFault> {
        let expected = self.expected.take().ok_or_else(|| mismatch("it has no header"))?;
        if (expected.digest, expected.counts) != (self.written.digest, self.written.counts) {
            return Err(mismatch("the records do not match the header"));
        }
        ((), self.written) = self.store.change(|_, header| {
            *header = expected;
            Ok(())
        })?;
        self.store.save_with(|txn| txn.create_idle_table(self.written.last.index.next()))?;
        self.store.read().verify()?;
        self.store.measure_density(&self.store.read().base)?;
        self.complete = true;
        Ok(())
    }
}

fn mismatch(what: &str) -> StoreFault {
    StoreFault::Snapshot(format!("{what}: nothing was installed"))
}

impl SnapshotSink for Restore {
    fn offset(&self) -> u64 {
        self.0.offset
    }

    fn put_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreFault> {
        if self.0.failed {
            return Err(mismatch("an earlier chunk did not verify"));
        }
        if offset != self.0.offset {
            return Err(StoreFault::Snapshot(format!(
                "a chunk at offset {offset} where {} was expected",
                self.0.offset
            )));
        }
        let result = self.0.feed(chunk);
        match &result {
            Ok(()) => self.0.offset += chunk.len() as u64,
            Err(_) => self.0.failed = true,
        }
        result
    }
}
