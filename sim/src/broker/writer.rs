//! Writes of a partition move, and slow writes that keep a log open while its directory is removed.

use super::engine::{Broker, BrokerView};
use super::io::BrokerEffect;
use super::layout;
use super::ledger::Place;
use super::records::{self, RECORD, Record};
use holdfast_log::disk::{Disk, DiskFile, Mode};
use holdfast_log::mem_disk::MemFile;
use holdfast_partitions::plane::Entered;
use std::io;

/// A write that has opened the log but written nothing yet.
pub(super) struct Writer {
    place: Place,
    file: MemFile,
    /// The number of records already in the log.
    existing: u64,
    /// Prevents the copy from being moved. Unguarded brokers have no such protection.
    _pin: Option<Entered>,
}

impl Broker {
    /// Starts a write on a partition's owner. Returns `false` if the copy cannot be created.
    ///
    /// # Errors
    /// A disk operation failed, or the copy is closed for writing.
    pub fn begin_write(&mut self, place: &Place, local: &BrokerView<'_>) -> io::Result<bool> {
        let Some(copy) = self.ensure_copy(place, local.view)? else { return Ok(false) };
        let pin = match self.mode {
            super::Mode::On => Some(self.guard.enter(&copy)?),
            _ => None,
        };
        let file = self.disk.open(&layout::log_of(&copy.dir), Mode::Write)?;
        let existing = records::parse(&records::whole(&file)?).len() as u64;
        self.writer = Some(Writer { place: place.clone(), file, existing, _pin: pin });
        Ok(true)
    }

    /// Completes the write. The records are synced and acknowledged even if the file was removed
    /// meanwhile.
    ///
    /// # Errors
    /// A disk operation failed, and no record was acknowledged.
    pub fn end_write(&mut self, all: &[Record]) -> io::Result<()> {
        let Some(Writer { place, file, existing, _pin }) = self.writer.take() else {
            return Ok(());
        };
        let bytes: Vec<u8> = all.iter().flat_map(|record| record.encode()).collect();
        file.write_at(existing * RECORD as u64, &bytes)?;
        file.sync()?;
        for record in all {
            let (place, record, how) = (place.clone(), *record, "appended by its owner");
            self.effects.push(BrokerEffect::Appended { place: place.clone(), record });
            self.effects.push(BrokerEffect::Acknowledged { place, record, how });
        }
        Ok(())
    }

    /// Stores the records of a partition that is moving to this node.
    ///
    /// # Errors
    /// A disk operation failed.
    pub fn receive(
        &mut self,
        place: &Place,
        records: &[Record],
        local: &BrokerView<'_>,
    ) -> io::Result<()> {
        let Some(copy) = self.ensure_copy(place, local.view)? else {
            return Err(io::Error::other("this node does not know the partition"));
        };
        let path = layout::log_of(&copy.dir);
        let existing = records::read(&self.disk, &path)?;
        let fresh: Vec<Record> =
            records.iter().filter(|record| !existing.contains(record)).copied().collect();
        records::append(&self.disk, &path, &fresh).map(|_| ())
    }
}
