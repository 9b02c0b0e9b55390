//! Remembers how many records the later owners of a partition started with.
//!
//! The metadata has only the length of the latest move, which includes the records that later owners appended. So
//! if a broker completes a move too early, the next move would hide the missing records, and the guard would let their
//! only copy go.
//!
//! Invariant: a copy is not removable if it is longer than the first later placement that the reconciler has seen.
//! After a forced move, the guard keeps the copy without this record.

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
    /// The lowest number of records that a later owner reported.
    reported: u64,
}

impl Checksummed for Handover {
    const MAGIC: [u8; 8] = *b"HFHANDOV";
    const WHAT: &'static str = "handover";
}

impl<D: Disk> PartitionStorage<D> {
    /// Records that a later owner of a copy's partition started with `reported` records. The copy was `closed_at` this
    /// length, unless its broker may still write to it. After an error, the record is only in memory, and the next
    /// call tries again.
    pub(crate) fn record_handover(
        &self,
        copy: &CopyStamp,
        reported: u64,
        closed_at: Option<u64>,
    ) -> Result<(), Keep> {
        let place = Place::of(copy);
        let pending = self.pending_handovers().get(&place).copied();
        let reported = pending.map_or(reported, |pending| pending.min(reported));
        if closed_at.is_none_or(|length| reported < length) {
            self.pending_handovers().insert(place.clone(), reported);
            let stored = self.stored_handover(copy)?;
            let lowest = stored.map_or(reported, |stored| stored.min(reported));
            // After a failed sync, the file can be read although it is not durable.
            if pending.is_some() || stored != Some(lowest) {
                self.store_handover(copy, lowest)?;
            }
        }
        self.pending_handovers().remove(&place);
        Ok(())
    }

    fn store_handover(&self, copy: &CopyStamp, reported: u64) -> Result<(), Keep> {
        let handover = Handover { placed: copy.placed.incarnation, reported };
        let bytes = handover.encode().map_err(disk)?;
        let dir = Place::of(copy).dir();
        self.locked(&copy.topic.name, || {
            self.same_stamp(&dir, copy)?;
            self.replace(&dir, &handover_file(&dir), &bytes).map_err(disk)
        })
    }

    /// Checks a copy that was closed with `length` records against its recorded handover, if it has one.
    #[doc(hidden)]
    pub fn check_handover(&self, copy: &CopyStamp, length: u64) -> Result<(), Keep> {
        let pending = self.pending_handovers().get(&Place::of(copy)).copied();
        match pending.into_iter().chain(self.stored_handover(copy)?).min() {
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
