//! The newest snapshot and the current configuration, in a file that is replaced atomically.
//!
//! CRC-32C of the rest u32, length of the configuration u32, configuration, snapshot (both protobuf).

use holdfast_log::{Disk, disk::atomic_file};
use protobuf::Message;
use raft::prelude::{ConfState, Snapshot};
use std::fmt::Display;
use std::io;

const PATH: &str = "raft-rs";
/// The maximum file size. A snapshot is stored in one piece and sent in one message.
const BYTES_MAX: u64 = 1 << 30;
const WORD: usize = 4;

/// The state that raft-rs stores in addition to the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Kept {
    pub(crate) conf: ConfState,
    pub(crate) snapshot: Snapshot,
}

fn broken(why: impl Display) -> io::Error {
    let what = format!("the file `{PATH}` with snapshot and configuration: {why}");
    io::Error::new(io::ErrorKind::InvalidData, what)
}

impl Kept {
    /// Reads the file. Returns `None` if it does not exist.
    pub(crate) fn read<D: Disk>(disk: &D) -> io::Result<Option<Self>> {
        let Some(bytes) = atomic_file::read(disk, PATH, BYTES_MAX)? else { return Ok(None) };
        let (crc, rest) = bytes.split_first_chunk::<WORD>().ok_or_else(|| broken("too short"))?;
        if u32::from_le_bytes(*crc) != crc32c::crc32c(rest) {
            return Err(broken("its checksum does not match"));
        }
        let (len, rest) = rest.split_first_chunk::<WORD>().ok_or_else(|| broken("too short"))?;
        let conf = usize::try_from(u32::from_le_bytes(*len)).map_err(broken)?;
        let (conf, snapshot) = rest.split_at_checked(conf).ok_or_else(|| broken("too short"))?;
        let conf = ConfState::parse_from_bytes(conf).map_err(broken)?;
        let snapshot = Snapshot::parse_from_bytes(snapshot).map_err(broken)?;
        Ok(Some(Self { conf, snapshot }))
    }

    /// Replaces the file durably.
    pub(crate) fn write<D: Disk>(&self, disk: &D) -> io::Result<()> {
        let conf = self.conf.write_to_bytes().map_err(broken)?;
        let mut rest = u32::try_from(conf.len()).map_err(broken)?.to_le_bytes().to_vec();
        rest.extend_from_slice(&conf);
        rest.extend_from_slice(&self.snapshot.write_to_bytes().map_err(broken)?);
        let mut bytes = crc32c::crc32c(&rest).to_le_bytes().to_vec();
        bytes.extend_from_slice(&rest);
        atomic_file::replace(disk, PATH, &bytes)
    }
}
