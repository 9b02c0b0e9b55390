//! Remembers that a move reported fewer records than its source has.
//!
//! The metadata has only the length of the latest move, which includes the records that later owners appended. So
//! the next move would hide the missing records, and the guard would let their only copy go.
//!
//! Invariant: once a copy is found to be longer than its handover, no later move makes it removable. The record
//! ends only if a repair reopens the copy.

use super::files::{self, Checksummed};
use super::layout::handover_file;
use super::{PartitionStorage, Place, disk};
use crate::guard::Keep;
use crate::stamp::CopyStamp;
use holdfast_disk::Disk;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Handover {
    /// The number of records that the next owner reported.
    reported: u64,
}

impl Checksummed for Handover {
    const MAGIC: [u8; 8] = *b"HFHANDOV";
    const WHAT: &'static str = "handover";
}

impl<D: Disk> PartitionStorage<D> {
    /// Durably records that the next owner of a copy's partition started with only `reported` records.
    pub(crate) fn record_short_handover(
        &self,
        copy: &CopyStamp,
        reported: u64,
    ) -> Result<(), Keep> {
        let dir = Place::of(copy).dir();
        let bytes = Handover { reported }.encode().map_err(disk)?;
        self.locked(&copy.topic.name, || {
            self.same_stamp(&dir, copy)?;
            self.replace(&dir, &handover_file(&dir), &bytes).map_err(disk)
        })
    }

    /// Checks a copy that was closed with `length` records against its recorded handover, if it has one.
    #[doc(hidden)]
    pub fn check_handover(&self, copy: &CopyStamp, length: u64) -> Result<(), Keep> {
        let path = handover_file(&Place::of(copy).dir());
        let Some(bytes) = files::read(&self.disk, &path).map_err(disk)? else { return Ok(()) };
        let Handover { reported } = Handover::decode(&bytes)
            .map_err(|why| Keep::BadStamp(format!("{path} is corrupt, because {why}")))?;
        if reported < length {
            return Err(Keep::Shorter { reported, mine: length });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let bytes = Handover { reported: 3 }.encode().expect("it is small");
        let (content, _checksum) = bytes.split_last_chunk::<4>().expect("it has a checksum");
        assert_eq!(content, b"HFHANDOV\x01\0\x08\0\0\0\x03\0\0\0\0\0\0\0");
    }
}
