//! A directory of the file system: the only user of `std::fs` in the crate.
#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the one module that touches std::fs"
)]

mod dir_id;
#[cfg(target_os = "linux")]
mod direct;
mod inode;
mod map;
mod private;
mod simulated;
mod space;

#[doc(hidden)]
pub use private::PRIVATE;
pub use simulated::RealFile;

use crate::{Disk, DiskFile, MemDisk, Mode};
use bytes::Bytes;
use dir_id::DirId;
use inode::Inode;
use map::Map;
use std::fmt::Debug;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// The maximum number of reader threads at startup. Beyond this, memory is the bottleneck.
const READ_THREADS_MAX: usize = 4;

/// A directory of the real file system. Errors carry the operation and the path.
#[derive(Clone, Debug)]
pub struct RealDisk {
    root: Arc<PathBuf>,
    /// The identity of the root directory when the disk was opened.
    dir_id: DirId,
    watch: Option<Arc<dyn Watch>>,
    /// Replaces the file system in a simulation.
    memory: Option<MemDisk>,
    /// The caller holds the directory's lock. See [`RealDisk::exclusive`].
    is_exclusive: bool,
}

/// An observer of sync durations. It supplies the clock, because this crate has none.
pub trait Watch: Send + Sync + Debug {
    /// The time now in microseconds.
    fn now(&self) -> u64;
    /// Reports the duration of a sync of the file at this relative path, whether or not it succeeded.
    fn synced(&self, path: &Path, micros: u64);
}

impl RealDisk {
    /// A disk rooted at an existing directory.
    ///
    /// # Errors
    /// `NotFound` or `NotADirectory` if there is none.
    pub fn open(root: impl Into<PathBuf>) -> io::Result<Self> {
        let root = root.into();
        let meta = fs::metadata(&root).map_err(|e| with_context("open", &root, &e))?;
        if !meta.is_dir() {
            let why = io::Error::from(io::ErrorKind::NotADirectory);
            return Err(with_context("open", &root, &why));
        }
        let dir_id = DirId::of(&root)?;
        Ok(Self { root: Arc::new(root), dir_id, watch: None, memory: None, is_exclusive: false })
    }

    /// Returns the same disk with an observer for the syncs of all files that are opened afterwards.
    #[doc(hidden)]
    #[must_use]
    pub fn watched(self, watch: Arc<dyn Watch>) -> Self {
        Self { watch: Some(watch), ..self }
    }

    /// A disk rooted at a directory that is created, with its parents, if it does not exist. A new root has mode 0750, so
    /// that only its owner and its group can enter it.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn create(root: impl Into<PathBuf>) -> io::Result<Self> {
        let root = root.into();
        let mut missing = Vec::new();
        let mut at = root.as_path();
        while !at.is_empty() && !at.exists() {
            missing.push(at.to_path_buf());
            let Some(parent) = at.parent() else { break };
            at = parent;
        }
        // An earlier call may have ended between creating this directory and syncing its parent.
        if fs::read_dir(at).is_ok_and(|mut names| names.next().is_none()) {
            use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
            match sync_directory(&at.join("..")) {
                // The parent is not ours, as with a mount point.
                Err(e)
                    if matches!(e.kind(), InvalidInput | PermissionDenied | ReadOnlyFilesystem) => {
                }
                synced => synced?,
            }
        }
        for dir in missing.iter().rev() {
            let created =
                if *dir == root { private::create_root(dir) } else { fs::create_dir(dir) };
            if let Err(e) = created
                && e.kind() != io::ErrorKind::AlreadyExists
            {
                return Err(with_context("create directory", dir, &e));
            }
            let parent = match dir.parent() {
                Some(parent) if !parent.is_empty() => parent,
                _ => Path::new("."),
            };
            sync_directory(parent)?;
        }
        Self::open(root)
    }

    /// The root directory.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// True if some process holds this lock file (see [`Disk::lock`]), even if the file is gone.
    /// Writes and creates nothing. It briefly takes a shared lock, during which no other process
    /// can acquire the lock.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn is_locked(&self, path: &str) -> io::Result<bool> {
        let path = self.path(path)?;
        let dir = File::open(parent_dir(&path))
            .map_err(|e| with_context("open", parent_dir(&path), &e))?;
        if matches!(dir.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            return Ok(true);
        }
        let file = match File::open(&path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
            file => file.map_err(|e| with_context("open", &path, &e))?,
        };
        match file.try_lock_shared() {
            Ok(()) => Ok(false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(e)) => Err(with_context("check the lock", &path, &e)),
        }
    }

    /// Like [`Disk::lock`], but creates nothing and works on a read-only disk. Returns the guard, and a disk on which
    /// locking does nothing, so that several steps can run under one lock. Keep the guard while that disk is in use.
    ///
    /// # Errors
    /// `WouldBlock` if the lock is taken, or another I/O error.
    #[doc(hidden)]
    pub fn exclusive(&self, path: &str) -> io::Result<(Box<dyn Send + Sync>, Self)> {
        let disk = Self { is_exclusive: true, ..self.clone() };
        if self.is_exclusive || self.memory.is_some() {
            return Ok((self.lock(path)?, disk));
        }
        let path = self.path(path)?;
        let dir = lock_parent_dir(&path)?.map(Locked);
        let file = match File::open(&path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok((Box::new(dir), disk)),
            file => file.map_err(|e| with_context("open", &path, &e))?,
        };
        let locked = match file.try_lock() {
            // NFS grants a reader only a shared lock, which still excludes a node.
            Err(TryLockError::Error(_)) => file.try_lock_shared(),
            locked => locked,
        };
        locked.map_err(|e| with_context("lock", &path, &e.into()))?;
        Ok((Box::new((Locked(file), dir)), disk))
    }

    /// True on a copy-on-write file system (btrfs, ZFS, bcachefs). There, overwriting allocated blocks
    /// needs free space, so any write can fail when the disk is full.
    #[must_use]
    pub fn copies_on_write(&self) -> bool {
        self.memory.is_none() && space::copies_on_write(&self.root)
    }

    fn opened(&self, file: File, path: PathBuf) -> io::Result<SystemFile> {
        let (dir, has_untracked_views) = (DirId::of(parent_dir(&path))?, AtomicBool::new(false));
        Ok(SystemFile {
            file,
            path,
            dir,
            root: self.clone(),
            map: Mutex::new(None),
            has_untracked_views,
        })
    }

    fn path(&self, relative: &str) -> io::Result<PathBuf> {
        let path = Path::new(relative);
        if path.components().all(|c| matches!(c, Component::Normal(_))) {
            Ok(self.root.join(path))
        } else {
            Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{relative:?} is not a relative path without `.` and `..`"),
            ))
        }
    }
}

/// Adds the operation and path to an error, keeping its kind.
fn with_context(operation: &str, path: &Path, error: &io::Error) -> io::Error {
    let hint = if crate::is_full(error) { space::hint(path, error) } else { "" };
    io::Error::new(error.kind(), format!("{operation} {}: {error}{hint}", path.display()))
}

fn parent_dir(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Releases a lock when it is dropped. Closing is not enough, because a child process that another thread is starting
/// holds a copy of the descriptor.
struct Locked(File);

impl Drop for Locked {
    fn drop(&mut self) {
        // If this fails, closing the last descriptor releases the lock.
        self.0.unlock().ok();
    }
}

/// Locks the directory that contains a lock file. Returns `None` if the file system cannot lock
/// directories, for example because it requires write access. Only the file is locked then.
fn lock_parent_dir(path: &Path) -> io::Result<Option<File>> {
    let dir =
        File::open(parent_dir(path)).map_err(|e| with_context("open", parent_dir(path), &e))?;
    match dir.try_lock() {
        Ok(()) => Ok(Some(dir)),
        Err(TryLockError::WouldBlock) => {
            Err(with_context("lock", path, &io::Error::from(io::ErrorKind::WouldBlock)))
        }
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)
        .and_then(|dir| dir.sync_all())
        .map_err(|e| with_context("sync directory", path, &e))
}

impl Disk for RealDisk {
    type File = RealFile;

    fn open(&self, path: &str, mode: Mode) -> io::Result<RealFile> {
        if let Some(memory) = &self.memory {
            return memory.open(path, mode).map(RealFile::memory);
        }
        let path = self.path(path)?;
        let mut options = OpenOptions::new();
        match mode {
            Mode::Read => options.read(true),
            Mode::Write => options.read(true).write(true),
            Mode::CreateNew => options.read(true).write(true).create_new(true),
        };
        let file = options.open(&path).map_err(|e| with_context("open", &path, &e))?;
        // The system opens a directory for reading as well, and fails only at the first read.
        if mode == Mode::Read && file.metadata().is_ok_and(|meta| meta.is_dir()) {
            return Err(with_context("open", &path, &io::Error::from(io::ErrorKind::IsADirectory)));
        }
        self.opened(file, path).map(RealFile::system)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        if let Some(memory) = &self.memory {
            return memory.list(dir);
        }
        let path = self.path(dir)?;
        let list = || -> io::Result<Vec<String>> {
            let mut names = Vec::new();
            for entry in fs::read_dir(&path)? {
                // Holdfast creates only UTF-8 names.
                if let Ok(name) = entry?.file_name().into_string() {
                    names.push(name);
                }
            }
            names.sort_unstable();
            Ok(names)
        };
        list().map_err(|e| with_context("list", &path, &e))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if let Some(memory) = &self.memory {
            return memory.rename(from, to);
        }
        let (from, to) = (self.path(from)?, self.path(to)?);
        // POSIX lets a directory replace an empty one, but `Disk::rename` requires an unused name.
        if from.is_dir() && to.exists() {
            let why = io::Error::from(io::ErrorKind::AlreadyExists);
            return Err(with_context("rename a directory to", &to, &why));
        }
        fs::rename(&from, &to).map_err(|e| with_context("rename", &from, &e))
    }

    fn unlink(&self, path: &str) -> io::Result<()> {
        if let Some(memory) = &self.memory {
            return memory.unlink(path);
        }
        let path = self.path(path)?;
        fs::remove_file(&path).map_err(|e| with_context("remove", &path, &e))
    }

    fn make_dir(&self, relative: &str) -> io::Result<()> {
        if let Some(memory) = &self.memory {
            return memory.make_dir(relative);
        }
        let path = self.path(relative)?;
        match private::create_dir(relative, &path) {
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
            result => result.map_err(|e| with_context("create directory", &path, &e)),
        }
    }

    fn is_dir(&self, path: &str) -> io::Result<bool> {
        if let Some(memory) = &self.memory {
            return memory.is_dir(path);
        }
        let path = self.path(path)?;
        let meta = fs::symlink_metadata(&path).map_err(|e| with_context("stat", &path, &e))?;
        Ok(meta.is_dir())
    }

    fn regular_len(&self, path: &str) -> io::Result<Option<u64>> {
        if let Some(memory) = &self.memory {
            return memory.regular_len(path);
        }
        let path = self.path(path)?;
        let meta = fs::symlink_metadata(&path).map_err(|e| with_context("stat", &path, &e))?;
        Ok(meta.is_file().then_some(meta.len()))
    }

    fn count(&self, dir: &str) -> io::Result<usize> {
        if let Some(memory) = &self.memory {
            return memory.count(dir);
        }
        let path = self.path(dir)?;
        let count = || fs::read_dir(&path)?.try_fold(0, |count, entry| entry.map(|_| count + 1));
        count().map_err(|e| with_context("list", &path, &e))
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        if let Some(memory) = &self.memory {
            return memory.remove_dir(path);
        }
        let path = self.path(path)?;
        fs::remove_dir(&path).map_err(|e| with_context("remove directory", &path, &e))
    }

    fn sync_dir(&self, path: &str) -> io::Result<()> {
        if let Some(memory) = &self.memory {
            return memory.sync_dir(path);
        }
        sync_directory(&self.path(path)?)
    }

    fn lanes(&self) -> usize {
        if let Some(memory) = &self.memory {
            return memory.lanes();
        }
        std::thread::available_parallelism().map_or(1, |cores| cores.get().min(READ_THREADS_MAX))
    }

    fn permits(&self, path: &str) -> io::Result<()> {
        if let Some(memory) = &self.memory {
            return memory.permits(path);
        }
        use rustix::fs::Access;
        let path = self.path(path)?;
        let search = if path.is_dir() { Access::EXEC_OK } else { Access::empty() };
        rustix::fs::access(&path, Access::READ_OK | Access::WRITE_OK | search)
            .map_err(|e| with_context("use", &path, &e.into()))
    }

    fn available(&self) -> Option<u64> {
        match &self.memory {
            Some(memory) => memory.available(),
            None => space::available(&self.root),
        }
    }

    fn capacity(&self) -> Option<u64> {
        self.memory.as_ref().map_or_else(|| space::capacity(&self.root), Disk::capacity)
    }

    fn lock(&self, path: &str) -> io::Result<Box<dyn Send + Sync>> {
        if self.is_exclusive {
            return Ok(Box::new(()));
        }
        if let Some(memory) = &self.memory {
            return memory.lock(path);
        }
        let path = self.path(path)?;
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(|e| with_context("open", &path, &e))?;
        match file.try_lock() {
            // Lock the directory too. If the lock file were removed, a second process could
            // otherwise create and lock a new one. Both locks are released when the descriptors
            // close, even if the process is killed.
            Ok(()) => Ok(Box::new((Locked(file), lock_parent_dir(&path)?.map(Locked)))),
            Err(TryLockError::WouldBlock) => {
                Err(with_context("lock", &path, &io::Error::from(io::ErrorKind::WouldBlock)))
            }
            Err(TryLockError::Error(e)) => Err(with_context("lock", &path, &e)),
        }
    }
}

/// An open file of the file system.
#[derive(Debug)]
struct SystemFile {
    file: File,
    path: PathBuf,
    /// The directory that it was opened in.
    dir: DirId,
    root: RealDisk,
    /// Made at the first [`DiskFile::share`]. Invariant: never longer than the file.
    map: Mutex<Option<Map>>,
    /// True if a replaced, shorter map still had views. Those views are no longer tracked.
    has_untracked_views: AtomicBool,
}

impl SystemFile {
    fn with_context<T>(&self, operation: &str, result: io::Result<T>) -> io::Result<T> {
        result.map_err(|e| with_context(operation, &self.path, &e))
    }

    /// Fails if the file was removed, or if its directories were replaced or unmounted. Writes and
    /// syncs would still succeed, but a restart would not find the data.
    fn check_reachable(&self) -> io::Result<()> {
        let why = if Inode::of(&self.file)?.links == 0 {
            "it was removed"
        } else if !self.root.dir_id.is_at(&self.root.root) {
            "the data directory was moved, replaced or unmounted"
        } else if self.dir.is_replaced(parent_dir(&self.path)) {
            "its directory was replaced or unmounted"
        } else {
            return Ok(());
        };
        Err(io::Error::new(
            io::ErrorKind::NotFound,
            format!("{why} while it was in use: further writes to it would be lost"),
        ))
    }

    fn past_end_error(&self, offset: u64, len: usize) -> io::Error {
        io::Error::new(
            io::ErrorKind::UnexpectedEof,
            format!("read {}: {len} bytes at {offset} extend past the end", self.path.display()),
        )
    }
}

impl DiskFile for SystemFile {
    fn len(&self) -> io::Result<u64> {
        self.with_context("stat", Inode::of(&self.file)).map(|inode| inode.bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let map = self.map.lock().unwrap_or_else(PoisonError::into_inner);
        if map.as_ref().is_some_and(|map| len < map.len() as u64) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("cut {}: the file is mapped", self.path.display()),
            ));
        }
        self.with_context("resize", self.file.set_len(len))
    }

    fn reserve(&self, end: u64) -> io::Result<bool> {
        self.with_context("reserve space for", space::reserve(&self.file, end))
    }

    fn allocated(&self) -> io::Result<u64> {
        self.with_context("stat", Inode::of(&self.file)).map(Inode::allocated)
    }

    #[cfg(target_os = "linux")]
    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        self.with_context("release space of", space::punch_hole(&self.file, offset, len))
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.with_context("read", self.file.read_exact_at(into, offset))
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.with_context("write", self.file.write_all_at(data, offset))
    }

    fn sync(&self) -> io::Result<()> {
        let watch = self.root.watch.as_deref().map(|watch| (watch, watch.now()));
        let synced = self.file.sync_data();
        if let Some((watch, start)) = watch {
            let path = self.path.strip_prefix(self.root.root()).unwrap_or(&self.path);
            watch.synced(path, watch.now().saturating_sub(start));
        }
        self.with_context("sync", synced.and_then(|()| self.check_reachable()))
    }

    fn share(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        if len == 0 {
            return Ok(Bytes::new());
        }
        let Ok(start) = usize::try_from(offset) else {
            return Err(self.past_end_error(offset, len));
        };
        let mut map = self.map.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(view) = map.as_ref().and_then(|map| map.view(start, len)) {
            return Ok(view);
        }
        // Not mapped yet, or the file has grown since: older views keep their own map.
        let size = self.len()?;
        let fits = offset.checked_add(len as u64).is_some_and(|end| end <= size);
        let (true, Ok(size)) = (fits, usize::try_from(size)) else {
            return Err(self.past_end_error(offset, len));
        };
        let fresh = self.with_context("map", Map::new(&self.file, size))?;
        let view = fresh.view(start, len);
        if map.replace(fresh).is_some_and(|mut older| !older.has_no_views()) {
            self.has_untracked_views.store(true, Ordering::Release);
        }
        view.ok_or_else(|| self.past_end_error(offset, len))
    }

    #[cfg(target_os = "linux")]
    fn read_from_device(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.with_context("read", direct::read(&self.file, offset, into))
    }

    #[cfg(target_os = "linux")]
    fn skip_hole(&self, offset: u64) -> u64 {
        match rustix::fs::seek(&self.file, rustix::fs::SeekFrom::Data(offset)) {
            Ok(data) => data,
            // No data follows.
            Err(rustix::io::Errno::NXIO) => self.len().unwrap_or(0).max(offset),
            Err(_) => offset,
        }
    }

    fn is_shared(&self) -> bool {
        let mut map = self.map.lock().unwrap_or_else(PoisonError::into_inner);
        let viewed = map.as_mut().is_some_and(|map| !map.has_no_views());
        viewed || self.has_untracked_views.load(Ordering::Acquire)
    }
}

#[cfg(test)]
#[path = "real_tests.rs"]
mod tests;
