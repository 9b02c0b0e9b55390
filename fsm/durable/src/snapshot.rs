//! Snapshots. Their content is the same as that of a checkpoint file.

use crate::application::Application;
use crate::checkpoint;
use crate::format::LoadError;
use crate::spool::{SharedSpool, Spool};
use crate::state::State;
use bytes::Bytes;
use holdfast_consensus::fault::StoreFault;
use holdfast_consensus::traits::{SNAPSHOT_CHUNK_MAX, SnapshotSink, SnapshotSource};
use holdfast_consensus::types::SnapshotMeta;
use holdfast_disk::{Disk, is_full};
use std::io::{self, Read};
use std::sync::{Arc, Mutex, PoisonError, Weak};

const SPOOL: &str = "store/image.tmp";

type NextChunk = Box<dyn FnMut() -> io::Result<Vec<u8>> + Send>;

/// A state that is being written to a snapshot.
pub struct Image {
    /// The mutex only makes the image `Sync`.
    next_chunk: Mutex<NextChunk>,
}

impl Image {
    /// Captures the state. A checkpoint of the same state can reuse the second value while the image exists.
    pub(crate) fn of<A: Application, D: Disk>(
        state: &State<A>,
        disk: D,
    ) -> (Self, Weak<SharedSpool<D>>) {
        let spool = SharedSpool::capture(Spool::new(disk, SPOOL, true), state);
        let (shared, mut offset) = (Arc::downgrade(&spool), 0);
        let next_chunk = move || {
            // This runs on the snapshot's thread, so that commands do not wait for it.
            let mut chunk = Vec::new();
            let mut rest = spool.get()?.reader(offset).take(SNAPSHOT_CHUNK_MAX as u64);
            offset += rest.read_to_end(&mut chunk)? as u64;
            Ok(chunk)
        };
        (Self { next_chunk: Mutex::new(Box::new(next_chunk)) }, shared)
    }
}

impl SnapshotSource for Image {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, StoreFault> {
        match self.next_chunk.get_mut().unwrap_or_else(PoisonError::into_inner)() {
            Ok(chunk) => Ok((!chunk.is_empty()).then(|| chunk.into())),
            Err(error) if is_full(&error) => Err(checkpoint::fault("write", SPOOL, &error)),
            Err(error) => Err(StoreFault::Snapshot(error.to_string())),
        }
    }
}

/// A snapshot that is being read into memory.
pub struct Restore {
    pub(crate) meta: SnapshotMeta,
    pub(crate) content: Vec<u8>,
}

impl Restore {
    pub(crate) fn new(meta: &SnapshotMeta, supported: u16) -> Result<Self, StoreFault> {
        if meta.newest_type > supported {
            return Err(StoreFault::UnknownType { at: meta.last.index, kind: meta.newest_type });
        }
        Ok(Self { meta: meta.clone(), content: Vec::new() })
    }

    /// Decodes the content and checks it against the metadata. `unsupported` gives the fault for another build's state.
    pub(crate) fn load<A: Application>(
        &self,
        unsupported: impl Fn(String) -> StoreFault,
    ) -> Result<State<A>, StoreFault> {
        let last = self.meta.last;
        let state = State::<A>::load(&self.content).map_err(|error| match error {
            LoadError::Corrupt(_) => StoreFault::Snapshot(format!("the state at {last} {error}")),
            _ => unsupported(format!("the snapshot {error}")),
        })?;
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
