//! Records that were accepted for a partition whose owner may be away. They are passed on in their order, at least
//! once. Until then this file is the only place that has them.

use super::Broker;
use crate::Failed;
use crate::records::{self, Records};
use holdfast::broker::store::records::Stamp;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

#[derive(Serialize, Deserialize)]
pub(crate) struct Accepted {
    /// Another topic of the same name gets nothing of it.
    pub(crate) topic: Stamp,
    partition: u32,
    pub(crate) text: String,
}

pub(crate) struct Outbox {
    records: Mutex<Records>,
    /// Holds how many of them are done with.
    checkpoint: PathBuf,
}

impl Outbox {
    pub(crate) fn open(data_dir: &Path) -> io::Result<Self> {
        let directory = data_dir.join("outbox");
        fs::create_dir_all(&directory)?;
        File::open(data_dir)?.sync_all()?;
        let records = Mutex::new(Records::open(&directory)?);
        Ok(Self { records, checkpoint: directory.join("checkpoint") })
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a record for good, and returns its number.
    pub(crate) fn accept(&self, topic: Stamp, partition: u32, text: &str) -> io::Result<u64> {
        let line = serde_json::to_string(&Accepted { topic, partition, text: text.to_owned() })?;
        let mut records = self.records();
        records.append(vec![line])?;
        Ok(records.count() - 1)
    }

    /// Passes records on, up to the first one that has to wait.
    pub(crate) fn dispatch(&self, broker: &Broker) -> Result<(), Failed> {
        let done: u64 = records::load(&self.checkpoint)?.unwrap_or(0);
        let waiting = self.records().since(done);
        for (done, line) in (done + 1..).zip(waiting) {
            let record: Accepted = serde_json::from_str(&line)?;
            match broker.view.topic(&record.topic.name)?.value {
                Some(topic) if topic.stamp == record.topic => {
                    broker.deliver(&record.topic, record.partition, &record.text)?;
                }
                _ => broker.caution.discard(broker, &record)?,
            }
            records::store(&self.checkpoint, &done)?;
        }
        Ok(())
    }
}
