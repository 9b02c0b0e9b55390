//! The disk traits. All file access goes through them, so that a simulator can inject a failure,
//! delay or crash between any two operations.

use bytes::Bytes;
use std::fmt::Debug;
use std::io;

/// A disk, or a directory of one. Paths are relative, separated by `/`, without `.` or `..`.
/// A clone is another handle to the same disk.
pub trait Disk: Clone + Send + Sync + Debug + 'static {
    /// An open file.
    type File: DiskFile;

    /// Opens a file.
    ///
    /// # Errors
    /// `NotFound`, `AlreadyExists` (for [`Mode::CreateNew`]), `StorageFull`, or another I/O error.
    /// `QuotaExceeded` and `FileTooLarge` also mean that the space has run out.
    fn open(&self, path: &str, mode: Mode) -> io::Result<Self::File>;
    /// Names of the entries of a directory, sorted. The root is `""`.
    ///
    /// # Errors
    /// `NotFound`, or another I/O error.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Renames a file, replacing any file at `to`, or renames a directory to an unused name. The
    /// rename is atomic, and durable after [`Disk::sync_dir`] of both parents.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// Any I/O error.
    fn unlink(&self, path: &str) -> io::Result<()>;
    /// Creates a directory if it does not exist. Durable after syncing its parent.
    ///
    /// # Errors
    /// Any I/O error.
    fn make_dir(&self, path: &str) -> io::Result<()>;
    /// True if the path is a directory, false if it is a file.
    ///
    /// # Errors
    /// `NotFound` if the path does not exist, or another I/O error.
    fn is_dir(&self, path: &str) -> io::Result<bool>;
    /// The length of a regular file. Returns `None` for anything else, such as a directory, a link or a pipe.
    ///
    /// # Errors
    /// `NotFound` if the path does not exist, or another I/O error.
    fn regular_len(&self, path: &str) -> io::Result<Option<u64>> {
        if self.is_dir(path)? {
            return Ok(None);
        }
        self.open(path, Mode::Read)?.len().map(Some)
    }
    /// The number of entries in a directory. Unlike [`Disk::list`], this includes names that are not UTF-8.
    ///
    /// # Errors
    /// As [`Disk::list`].
    fn count(&self, dir: &str) -> io::Result<usize> {
        Ok(self.list(dir)?.len())
    }
    /// Removes an empty directory. Durable after syncing its parent.
    ///
    /// # Errors
    /// `DirectoryNotEmpty`, or another I/O error.
    fn remove_dir(&self, path: &str) -> io::Result<()>;
    /// Makes creations, renames and removals in a directory durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_dir(&self, path: &str) -> io::Result<()>;
    /// Returns the number of threads that startup may use to read files. Return more than one only
    /// if the order of reads does not matter. A simulated disk counts every operation and keeps the
    /// default of one.
    fn lanes(&self) -> usize {
        1
    }
    /// Checks that this process may read and write the path, and search it if it is a directory. A
    /// disk without permissions always succeeds.
    ///
    /// # Errors
    /// `NotFound`, `PermissionDenied`, `ReadOnlyFilesystem`, or another I/O error.
    fn permits(&self, _path: &str) -> io::Result<()> {
        Ok(())
    }
    /// Returns the number of bytes that files can still grow by, or `None` if that is unknown or
    /// unlimited. It is only a hint, because quotas and other processes also decide what fits.
    fn available(&self) -> Option<u64> {
        None
    }
    /// Returns the number of bytes that the volume can hold, or `None` if that is unknown or unlimited.
    fn capacity(&self) -> Option<u64> {
        None
    }
    /// Locks a file against other processes until the returned value is dropped. Creates the file
    /// if needed.
    ///
    /// # Errors
    /// `WouldBlock` if it is already locked.
    fn lock(&self, path: &str) -> io::Result<Box<dyn Send + Sync>>;
}

/// How to open a file.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// An existing file, for reading only.
    Read,
    /// An existing file, for reading and writing.
    Write,
    /// A file that must not exist yet, for reading and writing.
    CreateNew,
}

/// An open file. All methods take `&self`: the store's backend needs that.
pub trait DiskFile: Send + Sync + Debug + 'static {
    /// Length in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn len(&self) -> io::Result<u64>;
    /// True if the file has no bytes.
    ///
    /// # Errors
    /// As [`DiskFile::len`].
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates the file or extends it with zeros.
    ///
    /// # Errors
    /// `StorageFull`, or another I/O error.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Preallocates blocks up to offset `end`, so that the file can grow that far without running
    /// out of space. The length and content do not change. [`DiskFile::set_len`] releases the
    /// blocks beyond the new length, even if the length is unchanged. Returns false, and does
    /// nothing, if the disk cannot preallocate.
    ///
    /// # Errors
    /// `StorageFull`, or another I/O error.
    fn reserve(&self, _end: u64) -> io::Result<bool> {
        Ok(false)
    }
    /// The disk space that the file uses. Preallocated blocks count, and holes do not.
    ///
    /// # Errors
    /// Any I/O error.
    fn allocated(&self) -> io::Result<u64> {
        self.len()
    }
    /// Releases the blocks of a range that contains only zeros, if the disk supports holes. The
    /// length and content do not change.
    ///
    /// # Errors
    /// Any I/O error.
    fn punch_hole(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }
    /// Reads exactly `into.len()` bytes at `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` after the end, or another I/O error.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;
    /// Writes all of `data` at `offset`, extending the file if needed.
    ///
    /// # Errors
    /// `StorageFull`, or another I/O error; some of the bytes may have been written.
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()>;
    /// Makes the content and length durable (`fdatasync`). Never retry a failed sync: Linux marks
    /// the pages clean anyway, so the retry succeeds without writing them.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync(&self) -> io::Result<()>;
    /// Returns the bytes `offset..offset + len`, as a view into a memory map on a real disk or as a
    /// copy on an in-memory disk. Use it only for ranges that were verified with
    /// [`DiskFile::read_at`] since the file was opened and that will never be written again.
    ///
    /// # Errors
    /// As [`DiskFile::read_at`].
    fn share(&self, offset: u64, len: usize) -> io::Result<Bytes>;
    /// Like [`DiskFile::read_at`], but bypasses the system's cache where the system allows that.
    ///
    /// # Errors
    /// As [`DiskFile::read_at`].
    fn read_from_device(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read_at(offset, into)
    }
    /// The end of the hole at `offset`. It is `offset` itself if that is in no hole, or if the system cannot tell.
    fn skip_hole(&self, offset: u64) -> u64 {
        offset
    }
    /// True if bytes returned by [`DiskFile::share`] may still be in use. The file must not be
    /// overwritten while they are. A file that cannot tell returns true and is never reused.
    fn is_shared(&self) -> bool {
        true
    }
}

/// The directory that contains `path`. The root is the empty string.
pub(crate) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}
