//! A serialized state on its way to a checkpoint or a snapshot. A large one is kept in a file instead of in memory.

use crate::application::Application;
use crate::checkpoint::{create, remove};
use crate::state::State;
use holdfast_consensus::traits::SNAPSHOT_CHUNK_MAX;
use holdfast_disk::{Disk, DiskFile};
use std::io::{self, BufReader, Read, Write};

/// A state up to this size stays in memory, and is verified by decoding it in full.
const MEMORY_BYTES: usize = 2 << 20;

pub(crate) struct Spool<D: Disk> {
    disk: D,
    path: &'static str,
    /// Whether the file loses its name at once, so that it disappears with the spool or the process.
    is_anonymous: bool,
    /// Holds the content until there is a file.
    memory: Vec<u8>,
    file: Option<D::File>,
    pub(crate) len: u64,
    read_offset: u64,
}

impl<D: Disk> Spool<D> {
    pub(crate) const fn new(disk: D, path: &'static str, is_anonymous: bool) -> Self {
        Self { disk, path, is_anonymous, memory: Vec::new(), file: None, len: 0, read_offset: 0 }
    }

    /// Captures the state, and returns the remaining work of serializing and verifying it, which needs no lock.
    pub(crate) fn capture<A: Application>(
        mut self,
        state: &State<A>,
    ) -> impl FnOnce() -> io::Result<Self> + Send + use<A, D> {
        let copy = state.cheap_clone();
        let written = if copy.is_none() { state.write(&mut self) } else { Ok(()) };
        move || {
            copy.map_or(written, |copy| copy.write(&mut self))?;
            self.verify::<A>()?;
            self.read_offset = 0;
            Ok(self)
        }
    }

    fn verify<A: Application>(&mut self) -> io::Result<()> {
        if self.file.is_none() {
            return State::<A>::verify(&self.memory);
        }
        let len = self.len;
        if State::<A>::skim(&mut BufReader::with_capacity(SNAPSHOT_CHUNK_MAX, &mut *self), len)? {
            return Ok(());
        }
        let mut bytes = Vec::new();
        self.read_offset = 0;
        self.read_to_end(&mut bytes)?;
        State::<A>::verify(&bytes)
    }

    /// Returns the file, after moving the content there if it is still in memory.
    pub(crate) fn file(&mut self) -> io::Result<&D::File> {
        match &mut self.file {
            Some(file) => Ok(file),
            none => {
                let file = create(&self.disk, self.path)?;
                if self.is_anonymous {
                    remove(&self.disk, self.path)?;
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
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<D: Disk> Read for Spool<D> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let remaining = usize::try_from(self.len - self.read_offset).unwrap_or(usize::MAX);
        let len = into.len().min(remaining);
        let into = &mut into[..len];
        match &self.file {
            Some(file) => file.read_at(self.read_offset, into)?,
            None => into.copy_from_slice(&self.memory[self.memory.len() - remaining..][..len]),
        }
        self.read_offset += len as u64;
        Ok(len)
    }
}
