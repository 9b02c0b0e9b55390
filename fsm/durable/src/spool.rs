//! A serialized state on its way to a checkpoint or a snapshot. A large one is kept in a file instead of in memory.

use crate::application::App;
use crate::checkpoint::create;
use crate::state::State;
use holdfast_consensus::traits::SNAPSHOT_CHUNK_MAX;
use holdfast_disk::tree::remove_file;
use holdfast_disk::{Disk, DiskFile};
use std::io::{self, BufReader, Read, Write};
use std::sync::{Arc, LazyLock};

/// A state up to this size stays in memory.
const MEMORY_BYTES: usize = 2 << 20;
/// A checkpoint that is written in the background syncs after this many bytes. The log shares the disk, and would
/// otherwise wait for one long sync.
const SYNC_BYTES: u64 = 2 << 20;
/// The CRC-32C of any content that ends with its own CRC-32C.
pub(crate) const CRC_RESIDUE: u32 = 0x4867_4bc7;

pub(crate) struct Spool<D: Disk> {
    disk: D,
    path: &'static str,
    /// Whether the file loses its name at once, so that it disappears with the spool or the process.
    is_anonymous: bool,
    /// Whether the file is synced while it grows. That is never done while commands wait.
    is_paced: bool,
    /// Holds the content until there is a file.
    memory: Vec<u8>,
    file: Option<D::File>,
    pub(crate) len: u64,
}

/// The work that remains after a capture.
pub(crate) type Finish<D> = Box<dyn FnOnce() -> io::Result<Spool<D>> + Send>;

/// A captured state that several threads read. The first of them finishes it.
pub(crate) struct SharedSpool<D: Disk>(LazyLock<io::Result<Spool<D>>, Finish<D>>);

impl<D: Disk> SharedSpool<D> {
    pub(crate) fn new(finish: Finish<D>) -> Arc<Self> {
        Arc::new(Self(LazyLock::new(finish)))
    }

    pub(crate) fn get(&self) -> io::Result<&Spool<D>> {
        self.0.as_ref().map_err(|error| io::Error::new(error.kind(), error.to_string()))
    }
}

impl<D: Disk> Spool<D> {
    pub(crate) const fn new(disk: D, path: &'static str, is_anonymous: bool) -> Self {
        Self { disk, path, is_anonymous, is_paced: false, memory: Vec::new(), file: None, len: 0 }
    }

    /// Captures the state, and returns the remaining work of serializing and verifying it, which needs no lock.
    pub(crate) fn capture<A: App>(
        mut self,
        state: &State<A>,
    ) -> impl FnOnce() -> io::Result<Self> + Send + use<A, D> {
        let copy = state.cheap_clone().ok_or_else(|| state.write(&mut self));
        move || {
            self.is_paced = !self.is_anonymous;
            let written = copy.map_or_else(|written| written, |copy| copy.write(&mut self))?;
            let end = written.finish(|offset| self.reader(offset), self.len)?;
            self.write_all(&end).map(|()| self)
        }
    }

    /// Reads the content from `offset` on.
    pub(crate) const fn reader(&self, offset: u64) -> Reader<'_, D> {
        Reader { spool: self, offset }
    }

    /// Appends the content of another spool. Its file is never synced, so a failed write shows only in the checksum.
    pub(crate) fn copy(mut self, from: &Self) -> io::Result<Self> {
        self.is_paced = true;
        let content = crc32c::Crc32cReader::new(from.reader(0));
        let mut content = BufReader::with_capacity(SNAPSHOT_CHUNK_MAX, content);
        io::copy(&mut content, &mut self)?;
        match content.get_ref().crc32c() {
            CRC_RESIDUE => Ok(self),
            _ => Err(io::Error::other(format!("{} is corrupt", from.path))),
        }
    }

    /// Returns the file, after moving the content there if it is still in memory.
    pub(crate) fn file(&mut self) -> io::Result<&D::File> {
        match &mut self.file {
            Some(file) => Ok(file),
            none => {
                let file = create(&self.disk, self.path)?;
                if self.is_anonymous {
                    remove_file(&self.disk, self.path)?;
                }
                file.write_at(0, &self.memory)?;
                self.memory = Vec::new();
                Ok(none.insert(file))
            }
        }
    }
}

impl<D: Disk> Write for Spool<D> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let offset = self.len;
        match self.file.is_none() && self.memory.len() + bytes.len() <= MEMORY_BYTES {
            true => self.memory.extend_from_slice(bytes),
            false => self.file()?.write_at(offset, bytes)?,
        }
        self.len += bytes.len() as u64;
        if let Some(file) = &self.file
            && self.is_paced
            && offset / SYNC_BYTES < self.len / SYNC_BYTES
        {
            file.sync()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) struct Reader<'a, D: Disk> {
    spool: &'a Spool<D>,
    offset: u64,
}

impl<D: Disk> Read for Reader<'_, D> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Spool { memory, file, len, .. } = self.spool;
        let remaining = usize::try_from(len - self.offset).unwrap_or(usize::MAX);
        let len = into.len().min(remaining);
        let into = &mut into[..len];
        match file {
            Some(file) => file.read_at(self.offset, into)?,
            None => into.copy_from_slice(&memory[memory.len() - remaining..][..len]),
        }
        self.offset += len as u64;
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_disk::MemDisk;

    #[test]
    fn a_copy_verifies_the_checksum() {
        let spool = || Spool::new(MemDisk::new(), "store/spool", false);
        let mut source = spool();
        source.write_all(b"state").unwrap();
        source.write_all(&crc32c::crc32c(b"state").to_le_bytes()).unwrap();
        assert_eq!(spool().copy(&source).unwrap().memory, source.memory);
        source.memory[0] ^= 1;
        assert!(spool().copy(&source).is_err());
    }
}
