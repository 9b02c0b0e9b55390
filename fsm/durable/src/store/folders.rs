//! The folders of a member's databases.
//!
//! A new database is built in `staged`, closed, and renamed to `database-N`. The highest number is the live one.
//! Invariant: a folder has a number only while it holds a complete database with its notes.
//!
//! A database whose sync has failed is renamed to `unsynced-N-at-INDEX`, and is never opened again. It is kept until a new
//! one is durable up to that index, because it is the last copy if the snapshot and the log turn out to be corrupt.
//!
//! The file `rewrite` exists while the live database may have writes that the device lacks. A temporary database is in
//! `scratch-NAME`.
//!
//! A recovery works on a copy in `preview`.

use super::Directory;
use super::settings::StoreSettings;
use crate::checkpoint::{DIRECTORY, make_directory};
use holdfast_consensus::types::Index;
use holdfast_disk::tree::{remove_file, remove_tree};
use holdfast_disk::{Disk, DiskFile, Mode, RealDisk, RealFile};
use std::io;

const DATABASE_PREFIX: &str = "database-";
const UNSYNCED_PREFIX: &str = "unsynced-";
const INDEX_SEPARATOR: &str = "-at-";
/// Holds the copy on which a recovery works.
const PREVIEW: &str = "store/preview";
const SCRATCH_PREFIX: &str = "scratch-";
const REWRITE: &str = "rewrite";
const COPY_BYTES: usize = 1 << 20;

/// A folder that is removed when this value is dropped.
pub(super) struct Temporary {
    disk: RealDisk,
    pub(super) path: String,
}

impl Temporary {
    pub(super) fn create(disk: &RealDisk, path: String) -> io::Result<Self> {
        remove_tree(disk, &path)?;
        disk.make_private_dir(&path)?;
        Ok(Self { disk: disk.clone(), path })
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        // If this fails, the next start or recovery removes the folder.
        drop(remove_tree(&self.disk, &self.path));
    }
}

#[derive(Clone)]
pub(super) struct Folders {
    pub(super) disk: RealDisk,
    /// The directory that contains them.
    root: &'static str,
    settings: StoreSettings,
}

impl Folders {
    /// The member's own folders. It removes what an interrupted recovery or trial has left.
    pub(super) fn open(disk: &RealDisk, settings: &StoreSettings) -> io::Result<Self> {
        make_directory(disk)?;
        remove_tree(disk, PREVIEW)?;
        for name in disk.list(DIRECTORY)?.iter().filter(|it| it.starts_with(SCRATCH_PREFIX)) {
            // A cancelled trial of this process may still write there. It then removes the folder itself.
            drop(remove_tree(disk, &format!("{DIRECTORY}/{name}")));
        }
        Ok(Self { disk: disk.clone(), root: DIRECTORY, settings: settings.clone() })
    }

    /// Folders with a copy of the live database. They exist for as long as the second value.
    pub(super) fn copy(&self) -> io::Result<(Self, Temporary)> {
        let copy = Self { root: PREVIEW, ..self.clone() };
        let folder = Temporary::create(&self.disk, PREVIEW.to_owned())?;
        if let Some(number) = self.numbers()?.pop() {
            copy_tree(&self.disk, &self.path(number), &copy.path(number))?;
        }
        Ok((copy, folder))
    }

    /// An empty folder for a temporary database.
    pub(super) fn scratch(&self, name: &str) -> io::Result<Temporary> {
        Temporary::create(&self.disk, format!("{}/{SCRATCH_PREFIX}{name}", self.root))
    }

    pub(super) fn directory(&self, path: &str) -> io::Result<Directory> {
        Ok(Directory { disk: self.disk.subdirectory(path)?, settings: self.settings.clone() })
    }

    fn rewrite_marker(&self) -> String {
        format!("{}/{REWRITE}", self.root)
    }

    /// Asks for a [rewrite](Self::rewrite), even after a restart.
    ///
    /// The file need not be durable. After a power loss, the database again reads as the device has it.
    pub(super) fn request_rewrite(&self) -> io::Result<()> {
        match self.is_rewrite_requested()? {
            true => Ok(()),
            false => self.disk.create_private(&self.rewrite_marker()).map(drop),
        }
    }

    pub(super) fn is_rewrite_requested(&self) -> io::Result<bool> {
        Ok(self.disk.list(self.root)?.iter().any(|name| name == REWRITE))
    }

    /// Writes the files of the live database over themselves, and syncs them. It must be closed.
    ///
    /// After a failed sync, the kernel serves pages that it will never write. Afterwards, the device has what was read.
    /// That is the database either as it was, or as a power loss would have left it.
    pub(super) fn rewrite(&self) -> io::Result<()> {
        if let Some(number) = self.numbers()?.pop() {
            rewrite_tree(&self.disk, &self.path(number))?;
        }
        remove_file(&self.disk, &self.rewrite_marker())
    }

    fn path(&self, number: u64) -> String {
        format!("{}/{DATABASE_PREFIX}{number}", self.root)
    }

    fn staged(&self) -> String {
        format!("{}/staged", self.root)
    }

    /// In ascending order.
    fn numbers(&self) -> io::Result<Vec<u64>> {
        let number = |name: &String| name.strip_prefix(DATABASE_PREFIX)?.parse().ok();
        let mut numbers = Vec::from_iter(self.disk.list(self.root)?.iter().filter_map(number));
        numbers.sort_unstable();
        Ok(numbers)
    }

    fn unsynced_path(&self, number: u64, last: Index) -> String {
        format!("{}/{UNSYNCED_PREFIX}{number}{INDEX_SEPARATOR}{}", self.root, last.0)
    }

    /// The number and the last entry of each database that is set aside.
    fn unsynced(&self) -> io::Result<Vec<(u64, Index)>> {
        let parse = |name: &String| {
            let (number, last) = name.strip_prefix(UNSYNCED_PREFIX)?.split_once(INDEX_SEPARATOR)?;
            Some((number.parse().ok()?, Index(last.parse().ok()?)))
        };
        Ok(self.disk.list(self.root)?.iter().filter_map(parse).collect())
    }

    /// Sets aside the live database, which has the entries up to `last`. It must be closed.
    ///
    /// The rename need not be durable. After a power loss, the files again read as the device has them.
    pub(super) fn set_aside(&self, last: Index) -> io::Result<()> {
        let number = self.numbers()?.pop().ok_or(io::ErrorKind::NotFound)?;
        self.remove_unsynced(last)?;
        self.disk.rename(&self.path(number), &self.unsynced_path(number, last))
    }

    /// Removes the databases that are set aside and have no entry after `covered`.
    pub(super) fn remove_unsynced(&self, covered: Index) -> io::Result<()> {
        for (number, last) in self.unsynced()?.into_iter().filter(|(_, last)| *last <= covered) {
            // Otherwise a crash could undo its rename, and leave a part of it as the live database.
            self.disk.sync_dir(self.root)?;
            remove_tree(&self.disk, &self.unsynced_path(number, last))?;
        }
        Ok(())
    }

    /// The live database, with the name of the member's own folder for messages.
    pub(super) fn live(&self) -> io::Result<Option<(Directory, String)>> {
        // A process that was killed may have renamed the folder without syncing the directory.
        self.disk.sync_dir(self.root)?;
        let Some(number) = self.numbers()?.pop() else { return Ok(None) };
        let directory = self.directory(&self.path(number))?;
        Ok(Some((directory, format!("{DIRECTORY}/{DATABASE_PREFIX}{number}"))))
    }

    /// Creates an empty folder for a new database.
    pub(super) fn stage(&self) -> io::Result<Directory> {
        self.remove_staged()?;
        self.disk.make_private_dir(&self.staged())?;
        self.directory(&self.staged())
    }

    pub(super) fn remove_staged(&self) -> io::Result<()> {
        remove_tree(&self.disk, &self.staged())
    }

    /// Makes the staged database the live one. It must be synced and closed.
    pub(super) fn promote(&self) -> io::Result<()> {
        // Not every database syncs the names of its files.
        sync_names(&self.disk, &self.staged())?;
        // A reader of a database that is set aside may still use its old path.
        let set_aside = self.unsynced()?.into_iter().map(|(number, _)| number);
        let number = set_aside.chain(self.numbers()?).max().unwrap_or(0) + 1;
        self.disk.rename(&self.staged(), &self.path(number))?;
        self.disk.sync_dir(self.root)
    }

    /// Removes every database except the live one, which must have opened.
    pub(super) fn remove_replaced(&self) -> io::Result<()> {
        self.remove_staged()?;
        for number in self.numbers()?.into_iter().rev().skip(1) {
            self.disk.rename(&self.path(number), &self.staged())?;
            self.disk.sync_dir(self.root)?;
            self.remove_staged()?;
        }
        Ok(())
    }
}

fn sync_names(disk: &RealDisk, path: &str) -> io::Result<()> {
    if !disk.is_dir(path)? {
        return Ok(());
    }
    for name in disk.list(path)? {
        sync_names(disk, &format!("{path}/{name}"))?;
    }
    disk.sync_dir(path)
}

/// Copies a file or a directory. Long runs of zeros become holes, because some databases have large sparse files.
fn copy_tree(disk: &RealDisk, from: &str, to: &str) -> io::Result<()> {
    if disk.is_dir(from)? {
        disk.make_private_dir(to)?;
        for name in disk.list(from)? {
            copy_tree(disk, &format!("{from}/{name}"), &format!("{to}/{name}"))?;
        }
        return Ok(());
    }
    let source = disk.open(from, Mode::Read)?;
    let target = disk.create_private(to)?;
    for_each_block(&source, |offset, block| match is_zero(block) {
        true => Ok(()),
        false => target.write_at(offset, block),
    })?;
    target.set_len(source.len()?)
}

fn rewrite_tree(disk: &RealDisk, path: &str) -> io::Result<()> {
    if disk.is_dir(path)? {
        for name in disk.list(path)? {
            rewrite_tree(disk, &format!("{path}/{name}"))?;
        }
        return disk.sync_dir(path);
    }
    let file = disk.open(path, Mode::Write)?;
    // Filling the holes would need space.
    let has_holes = file.allocated()? < file.len()?;
    for_each_block(&file, |offset, block| match has_holes && is_zero(block) {
        true => file.punch_hole(offset, block.len() as u64),
        false => file.write_at(offset, block),
    })?;
    file.sync()
}

fn is_zero(block: &[u8]) -> bool {
    block.iter().all(|byte| *byte == 0)
}

fn for_each_block(
    file: &RealFile,
    mut visit: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let len = file.len()?;
    let mut block = Vec::new();
    for offset in (0..len).step_by(COPY_BYTES) {
        let left = usize::try_from(len - offset).unwrap_or(usize::MAX);
        block.resize(left.min(COPY_BYTES), 0);
        file.read_at(offset, &mut block)?;
        visit(offset, &block)?;
    }
    Ok(())
}
