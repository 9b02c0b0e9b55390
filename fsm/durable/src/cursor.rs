//! Files as streams.

use holdfast_disk::DiskFile;
use std::borrow::Borrow;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::marker::PhantomData;

/// A file that may be read more than once.
pub trait Input: Read + Seek + Send {}

impl<T: Read + Seek + Send> Input for T {}

/// A position in a file of type `F`, which `B` owns or borrows.
pub struct Cursor<F, B = F> {
    file: B,
    offset: u64,
    file_type: PhantomData<F>,
}

impl<'a, F: DiskFile> Cursor<F, &'a F> {
    pub(crate) const fn new(file: &'a F, offset: u64) -> Self {
        Self { file, offset, file_type: PhantomData }
    }
}

impl<F: DiskFile> From<F> for Cursor<F> {
    fn from(file: F) -> Self {
        Self { file, offset: 0, file_type: PhantomData }
    }
}

impl<F: DiskFile, B: Borrow<F>> Write for Cursor<F, B> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.borrow().write_at(self.offset, bytes)?;
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<F: DiskFile, B: Borrow<F>> Read for Cursor<F, B> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let file = self.file.borrow();
        let left = file.len()?.saturating_sub(self.offset);
        let len = into.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        file.read_at(self.offset, &mut into[..len])?;
        self.offset += len as u64;
        Ok(len)
    }
}

impl<F: DiskFile, B: Borrow<F>> Seek for Cursor<F, B> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let offset = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(distance) => self.offset.checked_add_signed(distance),
            SeekFrom::End(distance) => self.file.borrow().len()?.checked_add_signed(distance),
        };
        self.offset = offset.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.offset)
    }
}
