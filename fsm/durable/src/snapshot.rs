//! Snapshots. Their content is the same as that of a checkpoint file.

use crate::application::App;
use crate::checkpoint;
use crate::format::LoadError;
use crate::protocol::Protocol;
use crate::spool::{SharedSpool, Spool};
use crate::state::State;
use crate::version::supported;
use crate::view::View;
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
    pub(crate) fn of<A: App, D: Disk>(state: &State<A>, disk: D) -> (Self, Weak<SharedSpool<D>>) {
        let spool = SharedSpool::new(Box::new(Self::spool(disk).capture(state)));
        let shared = Arc::downgrade(&spool);
        (Self::reading(spool), shared)
    }

    /// An empty spool for the content of an image.
    pub(crate) const fn spool<D: Disk>(disk: D) -> Spool<D> {
        Spool::new(disk, SPOOL, true)
    }

    pub(crate) fn reading<D: Disk>(spool: Arc<SharedSpool<D>>) -> Self {
        let mut offset = 0;
        let next_chunk = move || {
            // This runs on the snapshot's thread, so that commands do not wait for it.
            let mut chunk = Vec::new();
            let mut rest = spool.get()?.reader(offset).take(SNAPSHOT_CHUNK_MAX as u64);
            offset += rest.read_to_end(&mut chunk)? as u64;
            Ok(chunk)
        };
        Self { next_chunk: Mutex::new(Box::new(next_chunk)) }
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
    pub(crate) fn new(meta: &SnapshotMeta) -> Self {
        Self { meta: meta.clone(), content: Vec::new() }
    }
}

impl SnapshotSink for Restore {
    fn offset(&self) -> u64 {
        self.content.len() as u64
    }

    fn put_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreFault> {
        check_chunk(&self.meta, self.offset(), offset, chunk)?;
        self.content.extend_from_slice(chunk);
        Ok(())
    }
}

/// Rejects a snapshot of a later version before it is copied.
pub(crate) fn check_type<A: Protocol>(meta: &SnapshotMeta) -> Result<(), StoreFault> {
    if meta.newest_type > supported::<A>() {
        return Err(StoreFault::UnknownType { at: meta.last.index, kind: meta.newest_type });
    }
    Ok(())
}

pub(crate) fn check_chunk(
    meta: &SnapshotMeta,
    expected: u64,
    offset: u64,
    chunk: &[u8],
) -> Result<(), StoreFault> {
    if offset != expected {
        let why = format!("received a chunk at offset {offset}, expected {expected}");
        return Err(StoreFault::Snapshot(why));
    }
    if meta.bytes != 0 && offset + chunk.len() as u64 > meta.bytes {
        let why = format!("the content exceeds the announced {} bytes", meta.bytes);
        return Err(StoreFault::Snapshot(why));
    }
    Ok(())
}

/// Checks the decoded content of a snapshot against its metadata. Another build's state stops the replica.
pub(crate) fn check_content<A: Protocol>(
    view: &View<A>,
    meta: &SnapshotMeta,
    loaded: Result<State<A>, LoadError>,
) -> Result<State<A>, StoreFault> {
    let last = meta.last;
    let state = loaded.map_err(|error| match error {
        LoadError::Io(error) => checkpoint::fault("read", "the copy of the snapshot", &error),
        LoadError::Foreign | LoadError::Corrupt(_) => {
            StoreFault::Snapshot(format!("the state at {last} {error}"))
        }
        _ => view.unsupported(last.index, meta.newest_type, format!("the snapshot {error}")),
    })?;
    let (applied, digest) = (state.metadata.applied, state.metadata.digest);
    if (applied, digest) != (last, meta.digest) {
        return Err(StoreFault::Snapshot(format!(
            "the content ends at {applied} with digest {digest:x}, but the metadata names \
             {last} with digest {:x}",
            meta.digest
        )));
    }
    Ok(state)
}
