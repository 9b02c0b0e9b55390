//! A pinned image of the state, streamed while new entries are applied.
//!
//! Invariant: the footer follows only records that match the digest, and no reader accepts a stream without it.

use crate::backup::Footprint;
use crate::digest::record_hash;
use crate::header::{HEADER_KEY, Header};
use crate::reader::{Flow, Reader, Tally, decode};
use crate::records::details::read;
use crate::records::streams::group_key;
use crate::records::{self, KvValue, Record, TableId};
use crate::rows::after_prefix;
use crate::snapshot::{RecordFrame, footer_frame, header_frame, split_chunk};
use crate::storage::pace::Pace;
use crate::store::Store;
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SNAPSHOT_CHUNK_MAX, SnapshotSource};
use holdfast_consensus::{ClusterId, LogId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The state at one index, as a snapshot stream. It keeps the pages and the overlay of that
/// moment until it is dropped. Ends with a typed error if the store is closed or replaced meanwhile.
pub struct Image {
    reader: Arc<Reader>,
    /// Keeps the store open; it is sealed, not dropped, when it is replaced.
    pub(crate) store: Arc<Store>,
    /// Bytes of records so far.
    bytes: u64,
    tally: Box<Tally>,
    /// Present while the image is read as fast as the disk allows, so that writes can wait for it.
    pace: Option<Arc<Pace>>,
    /// Measure the density of the pages too, while they are cached.
    pub(crate) measures_density: bool,
    /// The size of the largest chunk.
    pub(crate) chunk_bytes: usize,
    stage: Stage,
    /// The header of the state, with the edits.
    header: Box<Header>,
    /// The rows that differ from the store, by full key. `None` leaves a row out.
    edits: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The unread part of the current frame.
    rest: Bytes,
}

enum Stage {
    Header,
    /// The records after this full key.
    Records(Vec<u8>),
    Footer,
    End,
}

impl Image {
    pub(crate) fn new(store: Arc<Store>) -> Self {
        let reader = store.read();
        Self {
            header: Box::new(reader.header.clone()),
            reader,
            store,
            bytes: 0,
            tally: Box::default(),
            pace: None,
            measures_density: false,
            chunk_bytes: SNAPSHOT_CHUNK_MAX,
            stage: Stage::Header,
            edits: BTreeMap::new(),
            rest: Bytes::new(),
        }
    }

    /// About the bytes that are left to read.
    pub(crate) fn remaining(&self) -> u64 {
        self.reader.state_bytes().saturating_sub(self.bytes)
    }

    pub(crate) fn pace_writes(&mut self) {
        self.pace = Some(self.store.pacer.begin_scan(self.remaining()));
    }

    pub(crate) fn reader(&self) -> &Reader {
        &self.reader
    }

    /// The last entry that the image includes.
    #[must_use]
    pub fn applied(&self) -> LogId {
        self.reader.header.last
    }

    /// Adds every row to `footprint`.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn measure(&self, footprint: &mut Footprint) -> Result<(), StoreFault> {
        self.reader.scan_from(&[], |key, value| {
            footprint.add(key.len() + value.len());
            Ok(Flow::Continue)
        })
    }

    /// The group that stores the streams, if this is the metadata group and a stream was ever created.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn stream_group(&self) -> Result<Option<u64>, StoreFault> {
        Ok(read(self.reader.get(&group_key())?).map(|(group, _)| group))
    }

    /// The cluster whose state this is.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.header.cluster
    }

    /// The stored keys that start with a reserved prefix, with their values.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn keys_under(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>, StoreFault> {
        let start = records::key(TableId::Kv, prefix);
        let mut found = Vec::new();
        self.reader.scan_range((&start, &after_prefix(&start)), |key, row| {
            found.push((Bytes::copy_from_slice(&key[1..]), decode::<KvValue>(row)?.value));
            Ok(Flow::Continue)
        })?;
        Ok(found)
    }

    /// Leaves a key out of the image and returns its value. The store does not change.
    ///
    /// # Errors
    /// The store cannot be read, or the first chunk has already been taken.
    pub fn omit_key(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreFault> {
        self.edit_key(key, |_| Ok(None))
    }

    /// Gives a reserved key another value in the image, or leaves it out, and returns its stored value. Only the first
    /// edit of a key has an effect.
    ///
    /// # Errors
    /// As [`Image::omit_key`], or the error of `edit`.
    pub fn edit_key(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&[u8]) -> Result<Option<Bytes>, StoreFault>,
    ) -> Result<Option<Bytes>, StoreFault> {
        if !matches!(self.stage, Stage::Header) {
            return Err(StoreFault::Snapshot("the header has already been written".to_owned()));
        }
        let full = records::key(TableId::Kv, key);
        let Some(KvValue { modified, value }) = self.reader.get(&full)? else { return Ok(None) };
        if !self.edits.contains_key(&full) {
            let hash = |row: &[u8]| record_hash(TableId::Kv as u8, key, row);
            let new = edit(&value)?.map(|value| KvValue { modified, value }.encode());
            let old = self.reader.with(&full, hash)?.unwrap_or(0);
            let added = new.as_deref().map_or(0, hash);
            self.header.digest = self.header.digest.wrapping_sub(old).wrapping_add(added);
            self.header.counts.0[TableId::Kv.position()] -= u64::from(new.is_none());
            self.edits.insert(full, new);
        }
        Ok(Some(value))
    }

    fn records(&mut self, after: &[u8]) -> Result<(Option<Bytes>, Option<Vec<u8>>), StoreFault> {
        let mut frame = RecordFrame::default();
        let mut last = None;
        self.reader.scan_from(after, |key, value| {
            let value = self.edits.get(key).map_or(Some(value), Option::as_deref);
            let Some(value) = value.filter(|_| key != after) else { return Ok(Flow::Continue) };
            self.tally.add(key, value)?;
            if frame.push(key, value) {
                last = Some(key.to_vec());
                return Ok(Flow::Stop);
            }
            Ok(Flow::Continue)
        })?;
        Ok((frame.finish(), last))
    }
}

impl SnapshotSource for Image {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, StoreFault> {
        if self.rest.is_empty() {
            let frame = self.next_frame();
            if let Err(fault @ (StoreFault::Untrusted(_) | StoreFault::Unreadable { .. })) = &frame
            {
                self.store.gate().fail(fault.clone());
            }
            self.rest = frame?.unwrap_or_default();
            self.pace.iter().for_each(|pace| pace.set_remaining(self.remaining()));
        }
        Ok(split_chunk(&mut self.rest, self.chunk_bytes))
    }
}

impl Image {
    fn next_frame(&mut self) -> Result<Option<Bytes>, StoreFault> {
        loop {
            match &self.stage {
                Stage::Header => {
                    let chunk = header_frame(&self.header).ok_or_else(|| {
                        StoreFault::Snapshot("the configuration is too large".to_owned())
                    })?;
                    self.stage = Stage::Records(HEADER_KEY.to_vec());
                    return Ok(Some(chunk));
                }
                Stage::Records(after) => {
                    let (chunk, last) = self.records(&after.clone())?;
                    self.stage = last.map_or(Stage::Footer, Stage::Records);
                    if let Some(chunk) = chunk {
                        self.bytes += chunk.len() as u64;
                        return Ok(Some(chunk));
                    }
                }
                Stage::Footer => {
                    let header = &self.header;
                    self.tally.check(header)?;
                    if self.measures_density {
                        self.store.measure_density(&self.reader.base)?;
                    }
                    let chunk = footer_frame(header.digest, &header.counts);
                    self.stage = Stage::End;
                    return Ok(Some(chunk));
                }
                Stage::End => return Ok(None),
            }
        }
    }
}
