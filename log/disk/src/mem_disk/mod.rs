//! An in-memory disk that simulates crashes and I/O faults.
//!
//! # Injected faults
//!
//! - **Power loss** ([`MemDisk::crash`]). Every 512-byte sector written since its file's last
//!   successful sync independently comes back old, new, in an intermediate version, or torn (new
//!   head, old tail). A sector that was all zeros at the last sync may also come back as garbage. A
//!   file has either its synced or its newest length. Each creation, removal and rename since the
//!   directory's last sync is independently kept or undone, except that undoing an operation also
//!   undoes later ones on that name that depend on it. Renames are atomic, including those of
//!   directories. Data synced inside a directory stays with that directory under either name.
//! - **Process kill** ([`MemDisk::kill`]). All written bytes remain, because the page cache
//!   survives. Unsynced data stays unsynced.
//! - **Fuse** ([`MemDisk::set_fuse`]). After n more mutating operations, every operation fails with
//!   an I/O error and the image is frozen. This simulates a crash in the middle of a job, whatever
//!   the code does afterwards.
//! - **Failed operations** ([`MemDisk::fail_next`]). The operation returns an I/O error. After a
//!   failed sync the bytes are still readable and a later sync succeeds without writing them, so a
//!   power loss may lose them. They must be written again.
//! - **Wrong reads** ([`MemDisk::read_zeros`]). Reads succeed and return zeros, although no byte has changed.
//! - **Full disk** ([`MemDisk::set_budget`]). An operation that would take the total file length
//!   over the budget returns `StorageFull`. With less than a sector left, so does creating or
//!   renaming a file or directory. Raising the budget restores space. A quota behaves the same with
//!   a different error ([`MemDisk::set_full_kind`]). The files of the [store](DiskCounts::store) are
//!   sparse: extending one takes no space, and writing into the hole does.
//!
//! # Faults that are not injected
//!
//! The disk does not corrupt successfully synced bytes unless you request it explicitly (see
//! `rot`). It never puts garbage in a sector that contained durable bytes, because drives guarantee
//! that an interrupted write changes nothing outside its range. It never loses an untouched
//! directory entry.
//!
//! A cluster must survive all injected faults without losing an acknowledged write. POSIX
//! guarantees only that content is durable after `fdatasync`, and names after `fsync` of the
//! directory.

mod calls;
mod crash;
#[cfg(test)]
mod dir_tests;
mod image;
mod names;
mod points;
mod rot;
#[cfg(test)]
mod tests;
mod zeros;

use crate::{Disk, DiskFile, Mode};
use bytes::Bytes;
#[doc(hidden)]
pub use calls::{Call, CallFault, CallLog, Method};
pub use crash::{KeepAll, LoseAll, PowerLoss, RandomLoss, SectorFate};
use image::{Image, Ino};
pub use points::{Coverage, CrashPoint, Outcome, Reach, Visit};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Bytes that reach the medium together.
pub const SECTOR: usize = 512;

/// A [`Disk`] in memory. A clone is another handle to the same disk.
#[derive(Clone, Default)]
pub struct MemDisk {
    image: Arc<Mutex<Image>>,
    /// The prefix of every path: empty, or a directory with a trailing slash.
    root: Arc<str>,
}

/// What an operation does, to name it in [`MemDisk::fail_next`].
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Op {
    /// Creation of a file or directory.
    Create,
    /// A positioned write.
    Write,
    /// A change of length.
    SetLen,
    /// A sync of content.
    Sync,
    /// A rename.
    Rename,
    /// A removal.
    Unlink,
    /// A sync of a directory.
    SyncDir,
    /// A removal of a directory.
    RemoveDir,
    /// A positioned read.
    Read,
}

/// Operations on one class of files.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct OpCounts {
    /// Positioned reads.
    pub reads: u64,
    /// Positioned writes.
    pub writes: u64,
    /// Syncs of content.
    pub syncs: u64,
    /// Bytes read.
    pub bytes_read: u64,
    /// Bytes written.
    pub bytes_written: u64,
}

/// Operation counts since the disk was created. They persist across crashes and kills.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskCounts {
    /// Files of the log, snapshots included.
    pub log: OpCounts,
    /// Files of the store: those whose path contains `store` or ends in `.redb`.
    pub store: OpCounts,
    /// Mutating operations of any kind, failed ones not counted.
    pub mutations: u64,
    /// Operations that failed because of [`MemDisk::fail_next`].
    pub failed: u64,
    /// Operations that failed because the disk was full.
    pub full: u64,
}

impl MemDisk {
    /// An empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// A disk that holds these files, all durable. Directories are made as needed.
    #[must_use]
    pub fn from_files(files: BTreeMap<String, Vec<u8>>) -> Self {
        Self::of(Image::from_files(files))
    }

    fn of(image: Image) -> Self {
        Self { image: Arc::new(Mutex::new(image)), root: Arc::default() }
    }

    fn with_image(&self, image: Image) -> Self {
        Self { image: Arc::new(Mutex::new(image)), root: Arc::clone(&self.root) }
    }

    /// Returns a disk rooted at `dir`, which is created with its parents if needed. It shares
    /// crashes, the fuse, the budget, the counts and the hash with this disk.
    ///
    /// # Errors
    /// Any error from [`Disk::make_dir`] or [`Disk::sync_dir`].
    pub fn within(&self, dir: &str) -> io::Result<Self> {
        let mut parent = "";
        for (end, _) in dir.match_indices('/').chain([(dir.len(), "")]).filter(|_| !dir.is_empty())
        {
            if self.is_dir(&dir[..end]).is_err() {
                self.make_dir(&dir[..end])?;
                self.sync_dir(parent)?;
            }
            parent = &dir[..end];
        }
        let root =
            if dir.is_empty() { self.root.to_string() } else { format!("{}{dir}/", self.root) };
        Ok(Self { image: Arc::clone(&self.image), root: root.into() })
    }

    /// Returns the entire disk, undoing [`MemDisk::within`].
    #[must_use]
    pub fn whole(&self) -> Self {
        Self { image: Arc::clone(&self.image), root: Arc::default() }
    }

    /// The path on the whole disk.
    fn full_path<'a>(&self, path: &'a str) -> Cow<'a, str> {
        if self.root.is_empty() {
            return Cow::Borrowed(path);
        }
        Cow::Owned(format!("{}{path}", self.root).trim_end_matches('/').to_owned())
    }

    /// The named files as they read now, by path.
    #[must_use]
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let files = self.image().files();
        if self.root.is_empty() {
            return files;
        }
        let own =
            |(path, bytes): (String, _)| Some((path.strip_prefix(&*self.root)?.to_owned(), bytes));
        files.into_iter().filter_map(own).collect()
    }

    /// The paths of the files. No content is copied.
    #[doc(hidden)]
    #[must_use]
    pub fn paths(&self) -> Vec<String> {
        let image = self.image();
        let files = image.names.iter().filter(|(_, node)| **node != image::Node::Dir);
        files.filter_map(|(path, _)| Some(path.strip_prefix(&*self.root)?.to_owned())).collect()
    }

    /// Returns a new disk with only the synced content and names under these directories, as after
    /// the worst power loss. This disk is not modified.
    #[must_use]
    pub fn synced(&self, under: &[&str]) -> Self {
        let under: Vec<String> = under.iter().map(|dir| format!("{}{dir}", self.root)).collect();
        let under: Vec<&str> = under.iter().map(String::as_str).collect();
        let image = self.image().synced(&under);
        self.with_image(image)
    }

    /// Simulates an offline change: returns a disk with exactly these files, all durable. The
    /// counts, hash and budget carry over. This disk's handles and locks stop working.
    #[must_use]
    pub fn with_files(&self, files: BTreeMap<String, Vec<u8>>) -> Self {
        let mut image = self.image();
        let mut all = image.files();
        all.retain(|path, _| !path.starts_with(&*self.root));
        all.extend(files.into_iter().map(|(path, bytes)| (format!("{}{path}", self.root), bytes)));
        let mut after = Image::from_files(all);
        (after.counts, after.hash) = (image.counts, image.hash);
        (after.budget, after.next_ino) = (image.budget, after.next_ino.max(image.next_ino));
        after.capacity = image.capacity;
        (after.full_kind, after.name_bytes) = (image.full_kind, image.name_bytes);
        image.kill();
        self.with_image(after)
    }

    /// Makes every operation fail after `left` more mutating operations. `None` removes the fuse.
    pub fn set_fuse(&self, left: Option<u64>) {
        self.image().fuse = left;
    }

    /// True if the fuse has blown.
    #[must_use]
    pub fn is_blown(&self) -> bool {
        self.image().fuse == Some(0)
    }

    /// Limits the total size of all files. `None` removes the limit.
    pub fn set_budget(&self, bytes: Option<u64>) {
        self.image().budget = bytes;
    }

    /// Sets the size that the volume reports. Only the budget limits what is written.
    #[doc(hidden)]
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.image().capacity = bytes;
    }

    /// Sets the error kind for a full disk, to simulate a quota or size limit. The default is
    /// `StorageFull`.
    pub fn set_full_kind(&self, kind: io::ErrorKind) {
        self.image().full_kind = Some(kind);
    }

    /// Makes a new name need this much free space without using it. XFS needs about 256 KiB.
    pub fn set_space_for_names(&self, bytes: u64) {
        self.image().name_bytes = bytes;
    }

    /// The total size of all files, including preallocated space.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.image().used
    }

    /// Makes the next operation of this kind fail on a path that contains `path_part`.
    pub fn fail_next(&self, op: Op, path_part: &str) {
        self.fail_after(op, path_part, 0);
    }

    /// Like [`MemDisk::fail_next`], but this many matching operations succeed first. An operation
    /// counts only for the oldest pending failure that it matches.
    pub fn fail_after(&self, op: Op, path_part: &str, successes: u64) {
        self.image().planned.push((op, path_part.to_owned(), successes));
    }

    /// Cancels every pending [`MemDisk::fail_next`], and ends the wrong reads.
    pub fn clear_failures(&self) {
        let mut image = self.image();
        image.planned.clear();
        image.calls = None;
    }

    /// Operations so far.
    #[must_use]
    pub fn counts(&self) -> DiskCounts {
        self.image().counts
    }

    /// A rolling hash of every mutating operation: kind, path, offset, length, data.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.image().hash
    }

    /// Returns the disk after a power failure. This disk's handles and locks stop working.
    #[must_use]
    pub fn crash(&self, loss: &mut dyn PowerLoss) -> Self {
        let mut image = self.image();
        let survivor = crash::survive(&mut image, loss);
        image.kill();
        self.with_image(survivor)
    }

    /// Returns the disk after the process was killed, with all writes still cached. This disk's
    /// handles and locks stop working.
    #[must_use]
    pub fn kill(&self) -> Self {
        let mut image = self.image();
        let survivor = image.take_over();
        image.kill();
        self.with_image(survivor)
    }

    fn image(&self) -> MutexGuard<'_, Image> {
        // A panic elsewhere leaves the image as consistent as a crash would.
        self.image.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for MemDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let image = self.image();
        f.debug_struct("MemDisk").field("files", &image.names.len()).finish_non_exhaustive()
    }
}

#[doc(hidden)]
impl Disk for MemDisk {
    type File = MemFile;

    fn open(&self, path: &str, mode: Mode) -> io::Result<MemFile> {
        let ino = self.image().open(&self.full_path(path), mode)?;
        Ok(MemFile { disk: self.clone(), ino, writable: mode != Mode::Read })
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let dir = self.full_path(dir);
        let mut image = self.image();
        image.on_call(Method::List, |_| dir.to_string())?;
        image.list(&dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.image().rename(&self.full_path(from), &self.full_path(to))
    }

    fn unlink(&self, path: &str) -> io::Result<()> {
        self.image().unlink(&self.full_path(path))
    }

    fn make_dir(&self, path: &str) -> io::Result<()> {
        self.image().make_dir(&self.full_path(path))
    }

    fn is_dir(&self, path: &str) -> io::Result<bool> {
        let path = self.full_path(path);
        let mut image = self.image();
        image.on_call(Method::Stat, |_| path.to_string())?;
        image.is_dir(&path)
    }

    fn remove_dir(&self, path: &str) -> io::Result<()> {
        self.image().remove_dir(&self.full_path(path))
    }

    fn sync_dir(&self, path: &str) -> io::Result<()> {
        self.image().sync_dir(&self.full_path(path))
    }

    fn available(&self) -> Option<u64> {
        let image = self.image();
        image.budget.map(|budget| budget.saturating_sub(image.used))
    }

    fn capacity(&self) -> Option<u64> {
        self.image().capacity
    }

    fn lock(&self, path: &str) -> io::Result<Box<dyn Send + Sync>> {
        let path = self.full_path(path);
        self.image().lock(&path)?;
        Ok(Box::new(Lock { disk: self.clone(), path: path.into_owned() }))
    }
}

/// A held lock.
struct Lock {
    disk: MemDisk,
    path: String,
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.disk.image().locks.remove(&self.path);
    }
}

/// An open file of a [`MemDisk`].
pub struct MemFile {
    disk: MemDisk,
    ino: Ino,
    writable: bool,
}

impl std::fmt::Debug for MemFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemFile").field("ino", &self.ino).finish_non_exhaustive()
    }
}

impl Drop for MemFile {
    fn drop(&mut self) {
        self.disk.image().close(self.ino);
    }
}

impl MemFile {
    #[cfg(unix)]
    pub(crate) const fn inode(&self) -> u64 {
        self.ino.0
    }

    fn check_writable(&self) -> io::Result<()> {
        if self.writable {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::PermissionDenied, "the file was opened for reading"))
    }
}

#[doc(hidden)]
impl DiskFile for MemFile {
    fn len(&self) -> io::Result<u64> {
        let mut image = self.disk.image();
        let seems_empty = image.on_call(Method::Len, |image| image.path_of(self.ino))?;
        if seems_empty { Ok(0) } else { image.len(self.ino) }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.disk.image().set_len(self.ino, len)
    }

    fn reserve(&self, end: u64) -> io::Result<bool> {
        self.check_writable()?;
        self.disk.image().reserve(self.ino, end)?;
        Ok(true)
    }

    fn allocated(&self) -> io::Result<u64> {
        Ok(self.disk.image().get(self.ino)?.allocated())
    }

    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.disk.image().punch_hole(self.ino, offset, len)
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.disk.image().read_into(self.ino, offset, into)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.check_writable()?;
        self.disk.image().write(self.ino, offset, data)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.image().sync(self.ino)
    }

    fn share(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        Ok(Bytes::copy_from_slice(self.disk.image().read(self.ino, offset, len)?))
    }

    /// `share` returns copies.
    fn is_shared(&self) -> bool {
        false
    }
}
