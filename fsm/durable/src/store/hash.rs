//! The hash of a database, for the comparison of the members.

use super::{Store, stream};
use crate::batch::panic_message;
use crate::format::BUFFER_BYTES;
use std::io::{self, BufWriter, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

#[derive(Copy, Clone, Default)]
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

struct Hasher<'a> {
    hashed: Hashed,
    is_cancelled: &'a AtomicBool,
}

impl Write for Hasher<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_cancelled.load(Relaxed) {
            return Err(io::Error::other("the store was closed"));
        }
        self.hashed.len += bytes.len() as u64;
        self.hashed.checksum = crc32c::crc32c_append(self.hashed.checksum, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn of_export<S: Store>(
    reader: S::Reader,
    is_cancelled: &AtomicBool,
) -> Result<Hashed, String> {
    let export = || -> io::Result<Hashed> {
        let hasher = Hasher { hashed: Hashed::default(), is_cancelled };
        let mut output = BufWriter::with_capacity(BUFFER_BYTES, hasher);
        stream::export::<S>(reader, &mut output)?;
        output.flush()?;
        Ok(output.get_ref().hashed)
    };
    match catch_unwind(AssertUnwindSafe(export)) {
        Ok(hashed) => hashed.map_err(|error| format!("`Store::export` has failed: {error}")),
        Err(payload) => Err(format!("`Store::export` has panicked: {}", panic_message(&*payload))),
    }
}
