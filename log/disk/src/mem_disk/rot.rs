//! Silent corruption of synced data. These faults are injected only on request.
//!
//! - **Bit rot** ([`MemDisk::flip_bit`]). One bit changes in the cache and on the device.
//! - **Lost write** ([`MemDisk::lose_next`]). The write and its sync succeed, and the bytes are
//!   readable from the page cache. A power loss may still lose them.
//! - **Misdirected write** ([`MemDisk::misdirect_next`]). The bytes overwrite a different range of
//!   the same file, and the intended range is unchanged.
//!
//! Use [`MemDisk::with_files`] to restore, wipe or swap a disk.
//!
//! These faults violate Raft's assumption of stable storage. Holdfast repairs bit rot in entries
//! from peers. The other faults are for testing that the log rejects invalid data.

use super::MemDisk;
use super::image::{Image, Ino, Node, SectorState};
use std::io;
use std::sync::Arc;

/// A silent fault for the next write to a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WriteFault {
    /// It never reaches the medium.
    Lost,
    /// It lands at this offset.
    At(u64),
}

impl MemDisk {
    /// Flips one bit (0 to 7) of one byte of a file, durably and unseen by any process.
    ///
    /// # Errors
    /// `NotFound`, `IsADirectory`, or `UnexpectedEof` after the end of the file.
    pub fn flip_bit(&self, path: &str, offset: u64, bit: u8) -> io::Result<()> {
        let mut image = self.image();
        let ino = image.file_at(path)?;
        let at = usize::try_from(offset).unwrap_or(usize::MAX);
        let file = image.get_mut(ino)?;
        let mask = 1 << (bit & 7);
        let byte = Arc::make_mut(&mut file.now).get_mut(at).ok_or(io::ErrorKind::UnexpectedEof)?;
        *byte ^= mask;
        if let Some(byte) = Arc::make_mut(&mut file.durable).get_mut(at) {
            *byte ^= mask;
        }
        Ok(())
    }

    /// Overwrites these bytes with zeros, in the cache and on the medium.
    ///
    /// # Errors
    /// As [`MemDisk::flip_bit`].
    pub fn zero(&self, path: &str, bytes: std::ops::Range<u64>) -> io::Result<()> {
        let mut image = self.image();
        let ino = image.file_at(path)?;
        let file = image.get_mut(ino)?;
        for offset in bytes {
            let at = usize::try_from(offset).unwrap_or(usize::MAX);
            *Arc::make_mut(&mut file.now).get_mut(at).ok_or(io::ErrorKind::UnexpectedEof)? = 0;
            if let Some(byte) = Arc::make_mut(&mut file.durable).get_mut(at) {
                *byte = 0;
            }
        }
        Ok(())
    }

    /// Silently loses the next write to a path that contains `path_part`, along with any other
    /// unsynced data in its sectors.
    pub fn lose_next(&self, path_part: &str) {
        self.image().write_faults.push((WriteFault::Lost, path_part.to_owned()));
    }

    /// Redirects the next write to a path that contains `path_part` to `offset` in the same file.
    /// Bytes beyond the end of the file are dropped.
    pub fn misdirect_next(&self, path_part: &str, offset: u64) {
        self.image().write_faults.push((WriteFault::At(offset), path_part.to_owned()));
    }
}

impl Image {
    /// Takes the fault that is planned for this file's next write, if any.
    pub(super) fn take_write_fault(&mut self, ino: Ino) -> Option<WriteFault> {
        if self.write_faults.is_empty() {
            return None;
        }
        let named = self.names.iter().find(|(_, node)| **node == Node::File(ino));
        let path = named.map(|(path, _)| path.clone())?;
        let hit = self.write_faults.iter().position(|(_, part)| path.contains(part.as_str()))?;
        Some(self.write_faults.remove(hit).0)
    }

    /// Marks sectors as a failed sync does: readable, but not durable.
    pub(super) fn forget_sectors(&mut self, ino: Ino, first: usize, last: usize) -> io::Result<()> {
        let file = self.get_mut(ino)?;
        file.state[first..=last].fill(SectorState::Lost);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{LoseAll, Op, SECTOR};
    use super::*;
    use crate::{Disk, DiskFile, Mode};

    fn disk() -> MemDisk {
        MemDisk::from_files([("log/a".to_owned(), vec![7; SECTOR * 3])].into())
    }

    fn bytes(disk: &MemDisk) -> Vec<u8> {
        disk.files().remove("log/a").expect("there")
    }

    #[test]
    fn a_flipped_bit_stays_flipped_through_a_power_loss() {
        let disk = disk();
        disk.flip_bit("log/a", 600, 3).expect("there");
        assert!(disk.flip_bit("log/a", 6000, 3).is_err(), "past the end");
        assert!(disk.flip_bit("log/b", 0, 0).is_err(), "no such file");
        let after = bytes(&disk.crash(&mut LoseAll));
        assert_eq!((after[599], after[600], after[601]), (7, 7 ^ 8, 7));
    }

    #[test]
    fn a_lost_write_reads_back_until_the_power_fails() {
        let disk = disk();
        let file = disk.open("log/a", Mode::Write).expect("open");
        disk.lose_next("log/");
        file.write_at(0, &[1; 10]).expect("reports success");
        file.write_at(SECTOR as u64, &[2; 10]).expect("an honest one");
        file.sync().expect("reports success");
        assert_eq!(file.share(0, 10).expect("reads back"), [1; 10].as_slice());
        let after = bytes(&disk.crash(&mut LoseAll));
        assert_eq!(after[..10], [7; 10], "it never reached the medium");
        assert_eq!(after[SECTOR..SECTOR + 10], [2; 10], "the next one did");
    }

    #[test]
    fn misdirected_write_overwrites_the_wrong_range() {
        let disk = disk();
        let file = disk.open("log/a", Mode::Write).expect("open");
        disk.misdirect_next("log/a", SECTOR as u64);
        file.write_at(0, &[1; 10]).expect("reports success");
        file.sync().expect("sync");
        let after = bytes(&disk.crash(&mut LoseAll));
        assert_eq!(after[..10], [7; 10]);
        assert_eq!(after[SECTOR..SECTOR + 10], [1; 10]);
    }

    #[test]
    fn read_fault_fires_once_and_full_disk_rejects_new_names() {
        let disk = disk();
        let file = disk.open("log/a", Mode::Read).expect("open");
        disk.fail_next(Op::Read, "log/");
        assert!(file.read_at(0, &mut [0; 4]).is_err());
        assert!(file.read_at(0, &mut [0; 4]).is_ok(), "once");
        disk.fail_after(Op::Read, "log/", 2);
        assert_eq!([0; 4].map(|at| file.read_at(at, &mut [0]).is_ok()), [true, true, false, true]);
        disk.set_budget(Some(disk.used()));
        for full in [disk.rename("log/a", "log/b"), disk.make_dir("d")] {
            assert_eq!(full.expect_err("full").kind(), io::ErrorKind::StorageFull);
        }
        assert!(disk.open("log/c", Mode::CreateNew).is_err());
        disk.set_budget(None);
        disk.rename("log/a", "log/b").expect("there is room again");
    }
}
