//! Lets a simulator put a [`MemDisk`] behind a [`RealDisk`], so that it can run code that names the real type.

use super::dir_id::DirId;
use super::{RealDisk, SystemFile, with_context};
use crate::{Disk, DiskFile, MemDisk, MemFile, Mode};
use bytes::Bytes;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

impl RealDisk {
    /// A disk that keeps its files in `memory`. `root` appears only in messages.
    #[doc(hidden)]
    pub fn simulated(root: impl Into<PathBuf>, memory: MemDisk) -> Self {
        let (root, dir_id) = (Arc::new(root.into()), DirId::default());
        Self { root, dir_id, watch: None, memory: Some(memory), is_exclusive: false }
    }

    /// True if the files are in memory.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_simulated(&self) -> bool {
        self.memory.is_some()
    }

    /// A disk rooted at an existing directory of this one.
    ///
    /// # Errors
    /// As [`RealDisk::open`].
    #[doc(hidden)]
    pub fn subdirectory(&self, dir: &str) -> io::Result<Self> {
        let Some(memory) = &self.memory else { return Self::open(self.path(dir)?) };
        memory.is_dir(dir)?;
        Ok(Self::simulated(self.root.join(dir), memory.within(dir)?))
    }

    /// The inode number of a regular file. It is reused after the file is removed.
    ///
    /// # Errors
    /// `InvalidData` if the path is not a regular file, or another I/O error.
    #[doc(hidden)]
    pub fn inode(&self, path: &str) -> io::Result<u64> {
        if let Some(memory) = &self.memory {
            return Ok(memory.open(path, Mode::Read)?.inode());
        }
        let path = self.path(path)?;
        let about = fs::metadata(&path).map_err(|e| with_context("stat", &path, &e))?;
        about.is_file().then(|| about.ino()).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// When a file was created, since the Unix epoch. `None` if the file system does not record that.
    ///
    /// # Errors
    /// Any I/O error.
    #[doc(hidden)]
    pub fn birth_time(&self, path: &str) -> io::Result<Option<Duration>> {
        if self.memory.is_some() {
            return Ok(None);
        }
        let path = self.path(path)?;
        match fs::metadata(&path).and_then(|about| about.created()) {
            Ok(time) => Ok(time.duration_since(UNIX_EPOCH).ok()),
            Err(e) if e.kind() == io::ErrorKind::Unsupported => Ok(None),
            Err(e) => Err(with_context("stat", &path, &e)),
        }
    }
}

/// An open file of a [`RealDisk`].
#[derive(Debug)]
pub struct RealFile(Backing);

#[derive(Debug)]
enum Backing {
    System(SystemFile),
    Memory(MemFile),
}

impl RealFile {
    pub(super) const fn system(file: SystemFile) -> Self {
        Self(Backing::System(file))
    }

    pub(super) const fn memory(file: MemFile) -> Self {
        Self(Backing::Memory(file))
    }
}

macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name(&self, $($argument: $type),*) -> $result {
            match &self.0 {
                Backing::System(file) => file.$name($($argument),*),
                Backing::Memory(file) => file.$name($($argument),*),
            }
        }
    )*};
}

#[deny(clippy::missing_trait_methods)]
impl DiskFile for RealFile {
    forward! {
        fn len() -> io::Result<u64>;
        fn is_empty() -> io::Result<bool>;
        fn set_len(len: u64) -> io::Result<()>;
        fn reserve(end: u64) -> io::Result<bool>;
        fn allocated() -> io::Result<u64>;
        fn punch_hole(offset: u64, len: u64) -> io::Result<()>;
        fn read_at(offset: u64, into: &mut [u8]) -> io::Result<()>;
        fn write_at(offset: u64, data: &[u8]) -> io::Result<()>;
        fn sync() -> io::Result<()>;
        fn share(offset: u64, len: usize) -> io::Result<Bytes>;
        fn read_from_device(offset: u64, into: &mut [u8]) -> io::Result<()>;
        fn skip_hole(offset: u64) -> u64;
        fn is_shared() -> bool;
    }
}
