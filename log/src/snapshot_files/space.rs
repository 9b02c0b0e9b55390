//! Keeps snapshots within the space of two files.
//!
//! The next snapshot overwrites the older one, or a preallocated *spare* while there is none. It
//! therefore needs no free space, and the log can be compacted on a disk that stays full.
//!
//! Invariant: neither an open file nor the newest snapshot that reaches the log is overwritten or
//! removed here. A spare is never resumed, because the chunks of its earlier content would verify.

use super::list_or_create;
use super::{DIR, KEPT, SnapshotFiles, index_in, published_path};
use crate::disk::{Disk, DiskFile, Mode, grow_within, is_full, shrink_to};
use holdfast_consensus::Index;
use holdfast_consensus::fault::LogFault;
use holdfast_consensus::traits::{LogReader, SnapshotStore};
use holdfast_disk::tree;
use std::io;
use std::sync::{Arc, MutexGuard, PoisonError, Weak};

pub(super) const SPARE: &str = ".spare";

/// The path of an open file, which is protected until this is dropped.
pub(super) type InUse = Arc<str>;

#[derive(Debug, Default)]
pub(super) struct Space {
    open: Vec<Weak<str>>,
    /// The size of a snapshot and the room, as of the last reservation. Without one, the older
    /// snapshot stays for as long as the disk has space.
    reserved: Option<(u64, u64)>,
    /// The size of the state, which stands in for that of the newest snapshot while there is none.
    state_bytes: u64,
    /// The paths of the snapshots that are [not used](SnapshotFiles::disregard).
    pub(super) disregarded: Vec<String>,
}

impl Space {
    pub(super) fn use_file(&mut self, path: &str) -> InUse {
        let path = InUse::from(path);
        self.open.retain(|it| it.strong_count() > 0);
        self.open.push(Arc::downgrade(&path));
        path
    }

    fn is_open(&self, path: &str) -> bool {
        self.open.iter().filter_map(Weak::upgrade).any(|it| *it == *path)
    }
}

impl<D: Disk> SnapshotFiles<D> {
    pub(super) fn space(&self) -> MutexGuard<'_, Space> {
        self.space.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The files that may be overwritten, with spares last, and those that are needed. A snapshot
    /// that did not verify is in neither list, because it is evidence.
    fn files(&self, space: &Space) -> io::Result<(Vec<String>, Vec<String>)> {
        let known = Vec::from_iter(self.published().iter().map(published_path));
        let paths = list_or_create(&self.disk)?.into_iter().map(|name| format!("{DIR}/{name}"));
        Ok(paths
            .filter(|it| it.ends_with(SPARE) || it.ends_with(".partial") || known.contains(it))
            .partition(|it| known.last() != Some(it) && !space.is_open(it)))
    }

    fn unused_spare(&self) -> io::Result<String> {
        let names = list_or_create(&self.disk)?;
        let name = (1u32..).map(|n| format!("next-{n}{SPARE}")).find(|it| !names.contains(it));
        Ok(format!("{DIR}/{}", name.expect("a directory holds fewer than 2^32 names")))
    }

    /// Turns a file into a spare. The new name is durable before the content changes.
    fn recycle(&self, path: &str) -> io::Result<String> {
        let spare = if path.ends_with(SPARE) { path.to_owned() } else { self.unused_spare()? };
        if spare != path {
            match self.disk.rename(path, &spare) {
                // A new name can need space. A removal needs none.
                Err(e) if is_full(&e) => {
                    self.remove(path)?;
                    self.disk.open(&spare, Mode::CreateNew)?;
                }
                renamed => renamed?,
            }
            self.published().retain(|meta| published_path(meta) != path);
        }
        self.disk.sync_dir(DIR).map(|()| spare)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.disk.unlink(path)?;
        self.published().retain(|meta| published_path(meta) != path);
        Ok(())
    }

    /// Returns the spare for a local snapshot, if there is one. A transfer, which has `announced`
    /// its size, must be resumable. It gets only the space of such files.
    pub(super) fn make_way(&self, space: &Space, announced: u64) -> io::Result<Option<String>> {
        let expected = self.newest().map_or(0, |meta| meta.bytes).max(announced);
        let free = self.disk.available().unwrap_or(u64::MAX);
        if space.reserved.is_none() && free / 2 >= expected {
            return Ok(None);
        }
        if announced > 0 {
            self.release_idle(space)?;
            // Their replacement is on its way, and needs space for itself and for the store that it fills.
            if self.disk.available().is_some_and(|free| free / 2 < announced) {
                space.disregarded.iter().try_for_each(|it| tree::remove_file(&self.disk, it))?;
            }
            return Ok(None);
        }
        let mut others = self.files(space)?.0;
        let idle = self.take_largest(&mut others)?;
        // The spare may be in use, or its space lent. A hopeless attempt must not fill the disk.
        if let Some((bytes, room)) = space.reserved {
            let least = match self.newest() {
                Some(_) => expected.min(bytes / 16 * 15),
                None => space.state_bytes / 16 * 15,
            };
            let usable = self.total(idle.as_slice())?.saturating_add(room.min(free));
            if usable.saturating_add(self.total(&others)?) < least {
                return Err(io::ErrorKind::StorageFull.into());
            }
            // The state has outgrown one spare, so the snapshot needs the space of the other too.
            if usable < space.state_bytes {
                others.iter().try_for_each(|path| self.remove(path))?;
            }
        }
        idle.map(|path| self.recycle(&path)).transpose()
    }

    /// Takes the last of the files with the most space. A member without a snapshot has two spares, and one may have
    /// lent its space.
    fn take_largest(&self, paths: &mut Vec<String>) -> io::Result<Option<String>> {
        let sizes: Vec<u64> =
            paths.chunks(1).map(|it| self.total(it)).collect::<io::Result<_>>()?;
        let largest = (0..paths.len()).max_by_key(|at| sizes[*at]);
        Ok(largest.map(|at| paths.remove(at)))
    }

    /// Records how large a snapshot would be now.
    #[doc(hidden)]
    pub fn set_state_bytes(&self, bytes: u64) {
        self.space().state_bytes = bytes;
    }

    fn total(&self, paths: &[String]) -> io::Result<u64> {
        paths.iter().map(|path| self.disk.open(path, Mode::Read)?.allocated()).sum()
    }

    fn release_idle(&self, space: &Space) -> io::Result<()> {
        self.release(&self.files(space)?.0)
    }

    /// Removes these files, and the space that is reserved past the end of the newest snapshot.
    fn release(&self, idle: &[String]) -> io::Result<()> {
        idle.iter().try_for_each(|path| self.remove(path))?;
        let Some(newest) = self.newest() else { return Ok(()) };
        match self.disk.open(&published_path(&newest), Mode::Write) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            file => file.and_then(|file| file.set_len(file.len()?)),
        }
    }

    /// Releases all space but that of the newest snapshot and of open files.
    #[doc(hidden)]
    pub fn release_space(&self) -> io::Result<()> {
        self.release_idle(&self.space())
    }

    /// Releases a spare if it has at least this much space. Returns the space, or zero.
    ///
    /// Invariant: one snapshot keeps its space. A peer may need it at any time, and the loan may last long.
    #[doc(hidden)]
    pub fn lend_space(&self, bytes: u64) -> io::Result<u64> {
        let space = self.space();
        let (mut idle, needed) = self.files(&space)?;
        if needed.is_empty() {
            self.take_largest(&mut idle)?;
        }
        let lent = self.total(&idle)?;
        if lent < bytes {
            return Ok(0);
        }
        self.release(&idle).map(|()| lent)
    }

    /// Turns the snapshots that `log` has passed into spares, even corrupt ones. They can no longer rebuild a
    /// state, so the caller must have it in a durable store.
    #[doc(hidden)]
    pub fn retire_passed(&self, log: &impl LogReader) -> io::Result<()> {
        let is_passed = |last: u64| {
            let next = Index(last).next();
            matches!(log.read(next, next, 0), Err(LogFault::Compacted { .. }))
        };
        let space = self.space();
        for name in list_or_create(&self.disk)? {
            let path = format!("{DIR}/{name}");
            let is_idle =
                [".snap", ".partial"].iter().any(|it| name.ends_with(it)) && !space.is_open(&path);
            if is_idle && index_in(&name).is_some_and(is_passed) {
                self.recycle(&path)?;
            }
        }
        Ok(())
    }

    /// Holds the space for two snapshots of this size, and deducts what that takes from `room`.
    /// It leaves `withheld` bytes of the room free. A snapshot may still use them.
    #[doc(hidden)]
    pub fn reserve_space(&self, bytes: u64, room: &mut u64, withheld: u64) -> io::Result<()> {
        let mut space = self.space();
        space.reserved = Some((bytes, *room));
        let withheld = withheld.min(*room);
        let (mut idle, needed) = self.files(&space)?;
        let wanted = KEPT.saturating_sub(needed.len());
        // An interrupted transfer may resume, so its file is left as it is.
        let is_partial = |path: &str| path.ends_with(".partial");
        idle.sort_by_key(|path| !is_partial(path));
        idle.drain(wanted.min(idle.len())..).try_for_each(|path| self.remove(&path))?;
        while idle.len() < wanted {
            let spare = self.unused_spare()?;
            self.disk.open(&spare, Mode::CreateNew)?;
            idle.push(spare);
        }
        for path in idle.iter().chain(&needed) {
            let file = self.disk.open(path, Mode::Write)?;
            if file.allocated()? > bytes + bytes / 8 && idle.contains(path) && !is_partial(path) {
                self.recycle(path)?;
                shrink_to(&file, bytes)?;
            }
            let mut usable = *room - withheld;
            grow_within(&file, bytes, &mut usable)?;
            *room = usable + withheld;
        }
        Ok(())
    }

    /// The disk space of the files that may be overwritten, and of those that are needed.
    #[doc(hidden)]
    pub fn allocated(&self) -> io::Result<(u64, u64)> {
        let space = self.space();
        let (idle, needed) = self.files(&space)?;
        Ok((self.total(&idle)?, self.total(&needed)?))
    }
}
