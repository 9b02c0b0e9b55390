//! Reads a file from its device, with `O_DIRECT`.
//!
//! Advice to drop a range from the cache is not enough. The kernel keeps pages that are mapped, and every large folio
//! that the range covers only in part.

use rustix::fs::{Advice, Mode, OFlags};
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;

/// The alignment of the offset, the length and the memory of a direct read. It is a multiple of the usual sector sizes.
const ALIGN: usize = 4096;
/// The size of the largest folio in the cache.
const FOLIO_MAX: u64 = 2 << 20;

pub(super) fn read(file: &File, offset: u64, into: &mut [u8]) -> io::Result<()> {
    // The flag applies to every user of a descriptor, so this needs its own. The file may have been renamed.
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    let flags = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    match rustix::fs::open(path, flags, Mode::empty())
        .map(|it| read_aligned(&it.into(), offset, into))
    {
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidInput => {}
        Ok(result) => return result,
        Err(_) => {}
    }
    // Some file systems have no direct I/O, and the process may lack a descriptor. Neither says anything about the file.
    let start = offset - offset % FOLIO_MAX;
    let end = (offset + into.len() as u64).next_multiple_of(FOLIO_MAX);
    rustix::fs::fadvise(file, start, NonZeroU64::new(end - start), Advice::DontNeed).ok();
    file.read_exact_at(into, offset)
}

fn read_aligned(file: &File, offset: u64, into: &mut [u8]) -> io::Result<()> {
    let skipped = usize::try_from(offset % ALIGN as u64).map_err(io::Error::other)?;
    let needed = skipped + into.len();
    let mut memory = vec![0; needed.next_multiple_of(ALIGN) + ALIGN];
    let padding = memory.as_ptr().addr().wrapping_neg() % ALIGN;
    let blocks = &mut memory[padding..][..needed.next_multiple_of(ALIGN)];
    let mut filled = 0;
    // The last block of the file may be partial, so this cannot demand all of `blocks`.
    while filled < needed {
        match file.read_at(&mut blocks[filled..], offset - skipped as u64 + filled as u64) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(bytes) => filled += bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    into.copy_from_slice(&blocks[skipped..needed]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{Disk, DiskFile, Mode, RealDisk};

    #[test]
    fn any_range_of_a_renamed_file_is_read_including_unsynced_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let file = disk.open("a", Mode::CreateNew).unwrap();
        let content = Vec::from_iter((0..=250).cycle().take(10_000));
        file.write_at(0, &content).unwrap();
        disk.rename("a", "b").unwrap();
        for range in [0..10_000, 1..2, 4095..8193, 4096..8192, 9_999..10_000, 7..7] {
            let mut read = vec![0; range.len()];
            file.read_from_device(range.start as u64, &mut read).unwrap();
            assert_eq!(read, content[range]);
        }
        let error = file.read_from_device(9_999, &mut [0; 2]).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn skipping_a_hole_passes_no_data() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::open(dir.path()).unwrap().open("a", Mode::CreateNew).unwrap();
        file.set_len(8 << 20).unwrap();
        file.write_at(4 << 20, &[1]).unwrap();
        assert!(file.skip_hole(0) <= 4 << 20);
        assert_eq!(file.skip_hole(4 << 20), 4 << 20);
        assert_eq!(file.skip_hole(9 << 20), 9 << 20);
    }
}
