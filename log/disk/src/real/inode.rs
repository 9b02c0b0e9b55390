//! Reads the metadata of a file that is being written, without its timestamps.
//!
//! Since Linux 6.13, querying timestamps gives the next write a fine-grained one, so the next sync
//! may have to write the inode too. Calling `fstat` after each sync made syncs about 50% slower.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;

/// The length, link count and blocks of an open file.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct Inode {
    pub(super) bytes: u64,
    pub(super) links: u64,
    blocks: u64,
}

impl Inode {
    /// `st_blocks` always counts units of 512 bytes.
    pub(super) const fn allocated(self) -> u64 {
        self.blocks * 512
    }

    /// Falls back to `fstat` if `statx` is unavailable or forbidden.
    pub(super) fn of(file: &File) -> io::Result<Self> {
        Self::without_times(file).map_or_else(|| Self::with_times(file), Ok)
    }

    fn with_times(file: &File) -> io::Result<Self> {
        let meta = file.metadata()?;
        Ok(Self { bytes: meta.len(), links: meta.nlink(), blocks: meta.blocks() })
    }

    #[cfg(target_os = "linux")]
    fn without_times(file: &File) -> Option<Self> {
        use rustix::fs::{AtFlags, StatxFlags, statx};
        let wanted = StatxFlags::SIZE | StatxFlags::NLINK | StatxFlags::BLOCKS;
        let stat = statx(file, c"", AtFlags::EMPTY_PATH, wanted).ok()?;
        let is_complete = StatxFlags::from_bits_retain(stat.stx_mask).contains(wanted);
        is_complete.then_some(Self {
            bytes: stat.stx_size,
            links: stat.stx_nlink.into(),
            blocks: stat.stx_blocks,
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn without_times(_: &File) -> Option<Self> {
        None
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn statx_and_its_fallback_return_length_and_link_count() {
        let check = |file: &File, links| {
            for inode in [Inode::without_times(file).unwrap(), Inode::with_times(file).unwrap()] {
                assert_eq!((inode.bytes, inode.links), (5000, links));
            }
        };
        let named = tempfile::NamedTempFile::new().unwrap();
        named.as_file().set_len(5000).unwrap();
        check(named.as_file(), 1);
        check(&named.into_file(), 0);
    }
}
