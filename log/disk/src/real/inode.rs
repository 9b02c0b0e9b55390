//! What is asked of a file that is being written.
//!
//! Never its times. Since Linux 6.13 the next write to a file whose times were looked at gets a stamp of its own, and
//! the sync behind it may have to write the inode too: `fstat` after each sync made it take half as long again.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;

/// Length and number of names of an open file.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct Inode {
    pub(super) bytes: u64,
    pub(super) names: u64,
}

impl Inode {
    /// Where `statx` is unknown or forbidden, `fstat` has to do.
    pub(super) fn of(file: &File) -> io::Result<Self> {
        let with_times =
            || file.metadata().map(|meta| Self { bytes: meta.len(), names: meta.nlink() });
        Self::without_times(file).map_or_else(with_times, Ok)
    }

    #[cfg(target_os = "linux")]
    fn without_times(file: &File) -> Option<Self> {
        use rustix::fs::{AtFlags, StatxFlags, statx};
        let wanted = StatxFlags::SIZE | StatxFlags::NLINK;
        let said = statx(file, c"", AtFlags::EMPTY_PATH, wanted).ok()?;
        let is_whole = StatxFlags::from_bits_retain(said.stx_mask).contains(wanted);
        is_whole.then_some(Self { bytes: said.stx_size, names: said.stx_nlink.into() })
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
    fn length_and_names_are_known_without_asking_for_times() {
        let named = tempfile::NamedTempFile::new().unwrap();
        named.as_file().set_len(5000).unwrap();
        assert_eq!(Inode::without_times(named.as_file()), Some(Inode { bytes: 5000, names: 1 }));
        let nameless = named.into_file();
        assert_eq!(Inode::without_times(&nameless), Some(Inode { bytes: 5000, names: 0 }));
    }
}
