//! Disk wrappers that override some operations and forward the rest.
//!
//! Every [`DiskLayer`] is a [`Disk`], and every [`FileLayer`] is a [`DiskFile`]. An operation that
//! a layer does not define is forwarded to the underlying disk, even if [`Disk`] has a default for
//! it. A layer therefore never falls back to that default by accident.
//!
//! ```
//! use holdfast_disk::layer::DiskLayer;
//! use holdfast_disk::{Disk, MemDisk, MemFile, Mode};
//! use std::io;
//!
//! /// A disk from which nothing is ever removed.
//! #[derive(Clone, Debug)]
//! struct Archive(MemDisk);
//!
//! impl DiskLayer for Archive {
//!     type Below = MemDisk;
//!     type File = MemFile;
//!
//!     fn below(&self) -> &MemDisk {
//!         &self.0
//!     }
//!     fn open(&self, path: &str, mode: Mode) -> io::Result<MemFile> {
//!         self.0.open(path, mode)
//!     }
//!     fn unlink(&self, _path: &str) -> io::Result<()> {
//!         Err(io::ErrorKind::PermissionDenied.into())
//!     }
//! }
//!
//! fn clear(disk: &impl Disk) -> io::Result<()> {
//!     disk.list("")?.iter().try_for_each(|name| disk.unlink(name))
//! }
//! let disk = Archive(MemDisk::from_files([("a".to_owned(), vec![1])].into()));
//! assert!(clear(&disk).is_err());
//! ```
//!
//! Where both traits are in scope, a call on the layer's own type has to name one of them:
//! `Disk::unlink(&disk, "a")`.

use crate::{Disk, DiskFile, Mode};
use bytes::Bytes;
use std::fmt::Debug;
use std::io;

/// A disk wrapper that overrides some operations. The methods are those of [`Disk`].
#[expect(clippy::missing_errors_doc, reason = "the errors are those of the same method of `Disk`")]
pub trait DiskLayer: Clone + Send + Sync + Debug + 'static {
    /// The underlying disk, which receives every operation that is not overridden.
    type Below: Disk;
    /// An open file: that of the disk below, or a [`FileLayer`] over it.
    type File: DiskFile;

    /// The disk below.
    fn below(&self) -> &Self::Below;
    /// As [`Disk::open`].
    fn open(&self, path: &str, mode: Mode) -> io::Result<Self::File>;
    /// As [`Disk::list`].
    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.below().list(dir)
    }
    /// As [`Disk::rename`].
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.below().rename(from, to)
    }
    /// As [`Disk::unlink`].
    fn unlink(&self, path: &str) -> io::Result<()> {
        self.below().unlink(path)
    }
    /// As [`Disk::make_dir`].
    fn make_dir(&self, path: &str) -> io::Result<()> {
        self.below().make_dir(path)
    }
    /// As [`Disk::is_dir`].
    fn is_dir(&self, path: &str) -> io::Result<bool> {
        self.below().is_dir(path)
    }
    /// As [`Disk::regular_len`].
    fn regular_len(&self, path: &str) -> io::Result<Option<u64>> {
        self.below().regular_len(path)
    }
    /// As [`Disk::count`].
    fn count(&self, dir: &str) -> io::Result<usize> {
        self.below().count(dir)
    }
    /// As [`Disk::remove_dir`].
    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.below().remove_dir(path)
    }
    /// As [`Disk::sync_dir`].
    fn sync_dir(&self, path: &str) -> io::Result<()> {
        self.below().sync_dir(path)
    }
    /// As [`Disk::lanes`].
    fn lanes(&self) -> usize {
        self.below().lanes()
    }
    /// As [`Disk::permits`].
    fn permits(&self, path: &str) -> io::Result<()> {
        self.below().permits(path)
    }
    /// As [`Disk::available`].
    fn available(&self) -> Option<u64> {
        self.below().available()
    }
    /// As [`Disk::capacity`].
    fn capacity(&self) -> Option<u64> {
        self.below().capacity()
    }
    /// As [`Disk::lock`].
    fn lock(&self, path: &str) -> io::Result<Box<dyn Send + Sync>> {
        self.below().lock(path)
    }
}

// The lint ensures that new methods of `Disk` are forwarded too.
#[deny(clippy::missing_trait_methods)]
#[doc(hidden)]
impl<L: DiskLayer> Disk for L {
    type File = L::File;

    #[inline]
    fn open(&self, path: &str, mode: Mode) -> io::Result<Self::File> {
        DiskLayer::open(self, path, mode)
    }
    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        DiskLayer::list(self, dir)
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        DiskLayer::rename(self, from, to)
    }
    fn unlink(&self, path: &str) -> io::Result<()> {
        DiskLayer::unlink(self, path)
    }
    fn make_dir(&self, path: &str) -> io::Result<()> {
        DiskLayer::make_dir(self, path)
    }
    fn is_dir(&self, path: &str) -> io::Result<bool> {
        DiskLayer::is_dir(self, path)
    }
    fn regular_len(&self, path: &str) -> io::Result<Option<u64>> {
        DiskLayer::regular_len(self, path)
    }
    fn count(&self, dir: &str) -> io::Result<usize> {
        DiskLayer::count(self, dir)
    }
    fn remove_dir(&self, path: &str) -> io::Result<()> {
        DiskLayer::remove_dir(self, path)
    }
    fn sync_dir(&self, path: &str) -> io::Result<()> {
        DiskLayer::sync_dir(self, path)
    }
    fn lanes(&self) -> usize {
        DiskLayer::lanes(self)
    }
    fn permits(&self, path: &str) -> io::Result<()> {
        DiskLayer::permits(self, path)
    }
    fn available(&self) -> Option<u64> {
        DiskLayer::available(self)
    }
    fn capacity(&self) -> Option<u64> {
        DiskLayer::capacity(self)
    }
    fn lock(&self, path: &str) -> io::Result<Box<dyn Send + Sync>> {
        DiskLayer::lock(self, path)
    }
}

/// A file wrapper that overrides some operations. The methods are those of [`DiskFile`].
#[expect(
    clippy::missing_errors_doc,
    clippy::len_without_is_empty,
    reason = "the methods are those of `DiskFile`, with its errors"
)]
pub trait FileLayer: Send + Sync + Debug + 'static {
    /// The underlying file, which receives every operation that is not overridden.
    type Below: DiskFile;

    /// The file below.
    fn below(&self) -> &Self::Below;
    /// As [`DiskFile::len`]. Whether the file is empty follows from it.
    fn len(&self) -> io::Result<u64> {
        self.below().len()
    }
    /// As [`DiskFile::set_len`].
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.below().set_len(len)
    }
    /// As [`DiskFile::reserve`].
    fn reserve(&self, end: u64) -> io::Result<bool> {
        self.below().reserve(end)
    }
    /// As [`DiskFile::allocated`].
    fn allocated(&self) -> io::Result<u64> {
        self.below().allocated()
    }
    /// As [`DiskFile::punch_hole`].
    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        self.below().punch_hole(offset, len)
    }
    /// As [`DiskFile::read_at`].
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.below().read_at(offset, into)
    }
    /// As [`DiskFile::write_at`].
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.below().write_at(offset, data)
    }
    /// As [`DiskFile::sync`].
    fn sync(&self) -> io::Result<()> {
        self.below().sync()
    }
    /// As [`DiskFile::share`].
    fn share(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.below().share(offset, len)
    }
    /// As [`DiskFile::read_from_device`].
    fn read_from_device(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.below().read_from_device(offset, into)
    }
    /// As [`DiskFile::skip_hole`].
    fn skip_hole(&self, offset: u64) -> u64 {
        self.below().skip_hole(offset)
    }
    /// As [`DiskFile::is_shared`].
    fn is_shared(&self) -> bool {
        self.below().is_shared()
    }
}

// The lint ensures that new methods of `DiskFile` are forwarded too.
#[deny(clippy::missing_trait_methods)]
#[doc(hidden)]
impl<L: FileLayer> DiskFile for L {
    fn len(&self) -> io::Result<u64> {
        FileLayer::len(self)
    }
    fn is_empty(&self) -> io::Result<bool> {
        Ok(FileLayer::len(self)? == 0)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        FileLayer::set_len(self, len)
    }
    fn reserve(&self, end: u64) -> io::Result<bool> {
        FileLayer::reserve(self, end)
    }
    fn allocated(&self) -> io::Result<u64> {
        FileLayer::allocated(self)
    }
    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        FileLayer::punch_hole(self, offset, len)
    }
    #[inline]
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        FileLayer::read_at(self, offset, into)
    }
    #[inline]
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        FileLayer::write_at(self, offset, data)
    }
    #[inline]
    fn sync(&self) -> io::Result<()> {
        FileLayer::sync(self)
    }
    #[inline]
    fn share(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        FileLayer::share(self, offset, len)
    }
    fn read_from_device(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        FileLayer::read_from_device(self, offset, into)
    }
    fn skip_hole(&self, offset: u64) -> u64 {
        FileLayer::skip_hole(self, offset)
    }
    fn is_shared(&self) -> bool {
        FileLayer::is_shared(self)
    }
}
