//! Reads the broker's files in a copy, without knowing their format.

use super::layout::{DECLARATION_FILE, is_reserved};
use super::{PartitionStorage, Place};
use holdfast_disk::tree::{exists, if_present};
use holdfast_disk::{Disk, DiskFile, Mode, atomic_file};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use thiserror::Error;

/// The most files and directories that a copy may have, if it is to be compared.
const ENTRIES_MAX: usize = 100_000;
/// The size limit of a declaration, in bytes.
const DECLARATION_MAX: u64 = 1 << 20;
/// The size of one read, in bytes.
const BUFFER: u64 = 256 << 10;

/// The SHA-256 hash of some bytes.
pub(crate) type Hash = [u8; 32];

/// Where a copy is stored.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Area {
    /// In `data/topics`.
    Topics,
    /// In `data/trash`.
    Trash,
}

impl Area {
    pub(crate) fn dir(self, place: &Place) -> String {
        match self {
            Self::Topics => place.dir(),
            Self::Trash => place.trash_dir(),
        }
    }
}

/// A broker's file that has at least one byte.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct BrokerFile {
    /// Relative to the copy's directory.
    pub(crate) path: String,
    pub(crate) len: u64,
}

/// Why the files of a copy are unknown.
#[derive(Debug, Error)]
pub(crate) enum ListError {
    #[error("it has more than {ENTRIES_MAX} files")]
    TooMany,
    #[error("one of its file names is not UTF-8")]
    NotUtf8,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Where the bytes of a read come from.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ReadFrom {
    /// They may not be durable.
    Cache,
    /// The file is synced first.
    Device,
}

impl<D: Disk> PartitionStorage<D> {
    /// The broker's files below `dir`, sorted by path. Empty files, links and sockets have no bytes to lose, so they are
    /// left out.
    pub(crate) fn broker_files(&self, dir: &str) -> Result<Vec<BrokerFile>, ListError> {
        let mut files = Vec::new();
        let mut entries = 0;
        let mut prefixes = vec![String::new()];
        while let Some(prefix) = prefixes.pop() {
            let listed = format!("{dir}/{prefix}");
            let listed = listed.trim_end_matches('/');
            let count = self.disk.count(listed)?;
            entries += count;
            if entries > ENTRIES_MAX {
                return Err(ListError::TooMany);
            }
            let names = self.disk.list(listed)?;
            // A file may be removed between the two calls, so the directory is counted on both sides of the listing.
            if names.len() < count && names.len() < self.disk.count(listed)? {
                return Err(ListError::NotUtf8);
            }
            for path in names.into_iter().map(|name| format!("{prefix}{name}")) {
                let full_path = format!("{dir}/{path}");
                match self.disk.regular_len(&full_path)? {
                    Some(len) if len > 0 && !is_reserved(&path) => {
                        files.push(BrokerFile { path, len });
                    }
                    None if self.disk.is_dir(&full_path)? => prefixes.push(format!("{path}/")),
                    Some(_) | None => {}
                }
            }
        }
        files.sort();
        Ok(files)
    }

    /// True if the broker's files in a copy, which may be in the trash, are certainly all empty.
    #[doc(hidden)]
    pub fn is_unused(&self, place: &Place) -> bool {
        let is_unused = |area: Area| {
            let dir = area.dir(place);
            Ok::<_, ListError>(!exists(&self.disk, &dir)? || self.broker_files(&dir)?.is_empty())
        };
        [Area::Topics, Area::Trash].into_iter().all(|area| matches!(is_unused(area), Ok(true)))
    }

    /// The length of a regular file below `dir`, or `None` if there is none. Links are not followed, because they may
    /// lead to the very copy that is to be removed.
    pub(crate) fn file_len(&self, dir: &str, path: &str) -> io::Result<Option<u64>> {
        for parent in parents(path) {
            if if_present(self.disk.is_dir(&format!("{dir}/{parent}")))? != Some(true) {
                return Ok(None);
            }
        }
        Ok(if_present(self.disk.regular_len(&format!("{dir}/{path}")))?.flatten())
    }

    /// Hashes some bytes of a file below `dir`.
    pub(crate) fn hash(
        &self,
        dir: &str,
        path: &str,
        bytes: Range<u64>,
        from: ReadFrom,
    ) -> io::Result<Hash> {
        let file = self.disk.open(&format!("{dir}/{path}"), Mode::Read)?;
        if from == ReadFrom::Device {
            file.sync()?;
        }
        let mut hasher = Sha256::new();
        let mut buffer = Vec::new();
        let mut offset = bytes.start;
        while offset < bytes.end {
            let len = BUFFER.min(bytes.end - offset);
            buffer.resize(usize::try_from(len).map_err(io::Error::other)?, 0);
            match from {
                // After a failed sync, the cache can have bytes that the device lacks, and later syncs still succeed.
                ReadFrom::Device => file.read_from_device(offset, &mut buffer)?,
                ReadFrom::Cache => file.read_at(offset, &mut buffer)?,
            }
            hasher.update(&buffer);
            offset += len;
        }
        Ok(hasher.finalize().into())
    }

    /// Makes the names of these files below `dir` durable.
    pub(crate) fn sync_names<'a>(
        &self,
        dir: &str,
        paths: impl Iterator<Item = &'a str>,
    ) -> io::Result<()> {
        for parent in BTreeSet::from_iter(paths.flat_map(parents)) {
            self.disk.sync_dir(&format!("{dir}/{parent}"))?;
        }
        self.disk.sync_dir(dir)
    }

    /// The bytes of the broker's declaration in `dir`. They are empty if it has made none.
    pub(crate) fn declaration(&self, dir: &str) -> io::Result<Vec<u8>> {
        let path = format!("{dir}/{DECLARATION_FILE}");
        Ok(atomic_file::read(&self.disk, &path, DECLARATION_MAX)?.unwrap_or_default())
    }
}

/// The directories that lead to a file, outermost first.
fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end])
}
