//! The workspace's only unsafe code: read-only views of a mapped segment.
//!
//! Soundness depends on these rules, which callers of [`Map::view`] must follow:
//!
//! - A view covers only bytes that were verified since the file was opened and are never written
//!   again. The writer writes only after the published length.
//! - No slice covers the part that is still being written.
//! - A mapped file is never shrunk or reused. `RealFile::set_len` rejects shrinking, and a file is
//!   closed and recycled only if `RealFile::is_shared` is false.
//! - Every view keeps its map alive.
#![expect(clippy::disallowed_types, reason = "a part of the real disk, the one user of std::fs")]

use bytes::Bytes;
use memmap2::{MmapOptions, MmapRaw};
use std::fs::File;
use std::io;
use std::sync::Arc;

/// A read-only map of the start of a file. An I/O error on a mapped page kills the process. The
/// next startup then reports the error, because it uses positioned reads.
#[derive(Clone, Debug)]
pub(crate) struct Map(Arc<MmapRaw>);

impl Map {
    /// Maps the first `len` bytes, which must exist.
    pub(crate) fn new(file: &File, len: usize) -> io::Result<Self> {
        MmapOptions::new().len(len).map_raw_read_only(file).map(|map| Self(Arc::new(map)))
    }

    /// Length of the map in bytes.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// True if the map has no views. This synchronises with the drop of the last view.
    pub(crate) fn has_no_views(&mut self) -> bool {
        Arc::get_mut(&mut self.0).is_some()
    }

    /// A view that shares the map, or `None` if the range is not inside it.
    pub(crate) fn view(&self, offset: usize, len: usize) -> Option<Bytes> {
        let end = offset.checked_add(len)?;
        if end > self.0.len() {
            return None;
        }
        Some(Bytes::from_owner(View { map: Arc::clone(&self.0), offset, len }))
    }
}

/// A range of a map. Invariant: `offset + len <= map.len()`.
struct View {
    map: Arc<MmapRaw>,
    offset: usize,
    len: usize,
}

impl AsRef<[u8]> for View {
    #[expect(unsafe_code, reason = "a map is reached through a raw pointer")]
    fn as_ref(&self) -> &[u8] {
        // SAFETY: `offset + len` lies inside the map (checked when the view was made), the map is
        // readable and lives as long as `self`, and u8 has no alignment and no invalid values. The
        // bytes do not change while the slice lives: they lie below the published length of their
        // segment, and the writer never writes there again; files are not shrunk while mapped.
        unsafe { std::slice::from_raw_parts(self.map.as_ptr().add(self.offset), self.len) }
    }
}
