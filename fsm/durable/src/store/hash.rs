//! The hash of a database, for the comparison of the members.
//!
//! The hash of the state has the length of the export in its upper 32 bits, and its CRC-32C in the
//! lower ones.

use super::Store;
use super::stream::{self, Check};
use crate::format::BUFFER_BYTES;
use std::io::{self, BufWriter, Write};

/// It hashes what is written to it.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Hashed {
    pub(super) len: u64,
    checksum: u32,
}

impl Hashed {
    /// Members compare this value, so it must never change.
    pub(super) fn hash(self) -> u64 {
        self.len << 32 | u64::from(self.checksum)
    }
}

impl Write for Hashed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.len += bytes.len() as u64;
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn of_export<S: Store>(reader: S::Reader, check: Check<'_>) -> io::Result<Hashed> {
    let mut output = BufWriter::with_capacity(BUFFER_BYTES, Hashed::default());
    stream::export::<S>(reader, &mut output, check)?;
    output.flush()?;
    Ok(*output.get_ref())
}
