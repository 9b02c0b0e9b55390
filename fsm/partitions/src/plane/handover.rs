//! Remembers that a move reported fewer records than its source has.
//!
//! The metadata has only the length of the latest move, which includes the records that later owners appended. So
//! the next move would hide the missing records, and the guard would let their only copy go.
//!
//! Invariant: once a copy is found to be longer than its handover, no later move makes it removable.

use super::files::{self, Checksummed};
use super::layout::handover_file;
use super::{PartitionStorage, Place, disk};
use crate::guard::Keep;
use crate::stamp::CopyStamp;
use holdfast_disk::Disk;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

#[derive(Serialize, Deserialize)]
struct Handover {
    /// The incarnation of the copy's placement. If a repair gives the directory another one, the file no longer applies.
    placed: u64,
    /// The number of records that the next owner reported.
    reported: u64,
}

impl Checksummed for Handover {
    const MAGIC: [u8; 8] = *b"HFHANDOV";
    const WHAT: &'static str = "handover";
}

impl<D: Disk> PartitionStorage<D> {
    /// Records that the next owner of a copy's partition started with only `reported` records. After an error, the
    /// record is only in memory, and the next call tries again.
    pub(crate) fn record_short_handover(
        &self,
        copy: &CopyStamp,
        reported: u64,
    ) -> Result<(), Keep> {
        let place = Place::of(copy);
        let is_pending = self.pending_handovers().contains_key(&place);
        if !is_pending && self.stored_handover(copy)?.is_some() {
            return Ok(());
        }
        self.pending_handovers().insert(place.clone(), reported);
        let handover = Handover { placed: copy.placed.incarnation, reported };
        let bytes = handover.encode().map_err(disk)?;
        let dir = place.dir();
        self.locked(&copy.topic.name, || {
            self.same_stamp(&dir, copy)?;
            self.replace(&dir, &handover_file(&dir), &bytes).map_err(disk)
        })?;
        self.pending_handovers().remove(&place);
        Ok(())
    }

    /// Checks a copy that was closed with `length` records against its recorded handover, if it has one.
    #[doc(hidden)]
    pub fn check_handover(&self, copy: &CopyStamp, length: u64) -> Result<(), Keep> {
        let pending = self.pending_handovers().get(&Place::of(copy)).copied();
        match pending.or(self.stored_handover(copy)?) {
            Some(reported) if reported < length => Err(Keep::Shorter { reported, mine: length }),
            _ => Ok(()),
        }
    }

    fn pending_handovers(&self) -> MutexGuard<'_, BTreeMap<Place, u64>> {
        self.pending_handovers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks in the trash too, because the previous release may have put the copy there during a rollback.
    fn stored_handover(&self, copy: &CopyStamp) -> Result<Option<u64>, Keep> {
        let place = Place::of(copy);
        for dir in [place.dir(), place.trash_dir()] {
            let path = handover_file(&dir);
            if let Some(bytes) = files::read(&self.disk, &path).map_err(disk)? {
                let Handover { placed, reported } = Handover::decode(&bytes)
                    .map_err(|why| Keep::BadStamp(format!("{path} is corrupt, because {why}")))?;
                return Ok((placed == copy.placed.incarnation).then_some(reported));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let bytes = Handover { placed: 6, reported: 3 }.encode().expect("it is small");
        let (content, _checksum) = bytes.split_last_chunk::<4>().expect("it has a checksum");
        assert_eq!(content, b"HFHANDOV\x01\0\x10\0\0\0\x06\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0");
    }
}
