//! Snapshots. Their content is the same as that of a checkpoint file.

use crate::App;
use crate::entry::NEWEST_TYPE;
use crate::state::State;
use bytes::Bytes;
use holdfast_consensus::codec::CodecError;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SNAPSHOT_CHUNK_MAX, SnapshotSink, SnapshotSource};
use holdfast_consensus::types::SnapshotMeta;

type Verify = fn(&[u8]) -> Result<(), CodecError>;

/// A serialized state that is being written to a snapshot.
pub struct Image {
    remaining: Bytes,
    /// Runs before the first chunk, on the snapshot's thread, so that commands do not wait for it.
    verify: Option<Verify>,
}

impl Image {
    pub(crate) fn of<A: App>(state: &State<A>) -> Result<Self, StoreFault> {
        let remaining = state.serialize().map_err(|e| StoreFault::Snapshot(e.to_string()))?;
        Ok(Self { remaining, verify: Some(State::<A>::verify) })
    }
}

impl SnapshotSource for Image {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, StoreFault> {
        if let Some(verify) = self.verify {
            verify(&self.remaining).map_err(|error| StoreFault::Snapshot(error.to_string()))?;
            self.verify = None;
        }
        let len = self.remaining.len().min(SNAPSHOT_CHUNK_MAX);
        Ok((len > 0).then(|| self.remaining.split_to(len)))
    }
}

/// A snapshot that is being read into memory.
pub struct Restore {
    pub(crate) meta: SnapshotMeta,
    pub(crate) content: Vec<u8>,
}

impl Restore {
    pub(crate) fn new(meta: &SnapshotMeta) -> Result<Self, StoreFault> {
        if meta.newest_type > NEWEST_TYPE {
            return Err(StoreFault::UnknownType { at: meta.last.index, kind: meta.newest_type });
        }
        Ok(Self { meta: meta.clone(), content: Vec::new() })
    }

    /// Decodes the content and checks it against the metadata.
    pub(crate) fn load<A: App>(&self) -> Result<State<A>, StoreFault> {
        let last = self.meta.last;
        let state = State::<A>::load(&self.content)
            .map_err(|error| StoreFault::Snapshot(format!("the state at {last} {error}")))?;
        let (applied, digest) = (state.metadata.applied, state.metadata.digest);
        if (applied, digest) != (last, self.meta.digest) {
            return Err(StoreFault::Snapshot(format!(
                "the content ends at {applied} with digest {digest:x}, but the metadata names \
                 {last} with digest {:x}",
                self.meta.digest
            )));
        }
        Ok(state)
    }
}

impl SnapshotSink for Restore {
    fn offset(&self) -> u64 {
        self.content.len() as u64
    }

    fn put_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreFault> {
        let (expected, total) = (self.offset(), self.meta.bytes);
        if offset != expected {
            let why = format!("received a chunk at offset {offset}, expected {expected}");
            return Err(StoreFault::Snapshot(why));
        }
        if total != 0 && offset + chunk.len() as u64 > total {
            let why = format!("the content exceeds the announced {total} bytes");
            return Err(StoreFault::Snapshot(why));
        }
        self.content.extend_from_slice(chunk);
        Ok(())
    }
}
