//! Writes the backup of an application.

use holdfast_consensus::LogId;
use holdfast_durable::View;
use holdfast_durable::application::Application;
use holdfast_durable::internal::HAS_GROUPS;
use holdfast_log::{Disk, DiskFile, RealDisk, RealFile};
use std::io::{self, Read, Write};

/// Replaces the file `name` with a verified backup, and returns its last entry. A crash leaves the old or the new
/// file. A random `nonce` keeps concurrent calls apart.
///
/// # Errors
/// `Unsupported` if the cluster has additional groups, or an I/O error.
pub fn export<A: Application>(
    view: &View<A>,
    disk: &RealDisk,
    name: &str,
    nonce: u64,
) -> io::Result<LogId> {
    let temporary = format!("{name}.{nonce:016x}.tmp");
    let file = disk.create_private(&temporary)?;
    let from = |offset| Cursor { file: &file, offset };
    let write = || {
        let written = view.export(&mut from(0))?;
        // Groups are never removed, so this also covers one that was added during the export.
        if view.group_changes() > 0 {
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                format!("the state {HAS_GROUPS}"),
            ));
        }
        let (last, len) = (written.last, file.len()?);
        file.write_at(len, &written.finish(from, len)?)?;
        file.sync()?;
        disk.rename(&temporary, name).map(|()| last)
    };
    // A large state that fails its verification is then written in memory, where it has other encodings.
    let written = match write() {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            file.set_len(0).and_then(|()| write())
        }
        written => written,
    };
    let last = written.inspect_err(|_| {
        if let Err(error) = disk.unlink(&temporary) {
            tracing::warn!("cannot remove an incomplete backup: {error}");
        }
    })?;
    disk.sync_dir("").map(|()| last)
}

struct Cursor<'a> {
    file: &'a RealFile,
    offset: u64,
}

impl Write for Cursor<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(self.offset, bytes)?;
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Cursor<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let left = self.file.len()?.saturating_sub(self.offset);
        let len = into.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        self.file.read_at(self.offset, &mut into[..len])?;
        self.offset += len as u64;
        Ok(len)
    }
}
