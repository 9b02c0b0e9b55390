//! Records that were accepted for a partition whose owner may be away. They are forwarded in order, at least once. Until
//! then, this file is their only copy.

use crate::Failed;
use crate::records::{self, Files};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

/// A record with the identity of its topic. Another topic with the same name never gets it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Accepted<T> {
    pub(crate) topic: T,
    pub(crate) partition: u32,
    pub(crate) text: String,
}

pub(crate) struct Outbox<T> {
    files: Files,
    directory: PathBuf,
    record: PhantomData<T>,
}

impl<T: Serialize + DeserializeOwned> Outbox<T> {
    pub(crate) fn open(data_dir: &Path) -> io::Result<Self> {
        let directory = data_dir.join("outbox");
        fs::create_dir_all(&directory)?;
        File::open(data_dir)?.sync_all()?;
        Ok(Self { files: Files::default(), directory, record: PhantomData })
    }

    /// Stores a record durably, and returns its number.
    pub(crate) fn accept(&self, record: &Accepted<T>) -> io::Result<u64> {
        self.files.push(&self.directory, vec![serde_json::to_string(record)?])
    }

    /// Keeps a record that can never be forwarded for the operator, so that it does not block the others.
    pub(crate) fn quarantine(&self, record: &Accepted<T>) -> Result<(), Failed> {
        let directory = self.directory.join("quarantine");
        fs::create_dir_all(&directory)?;
        File::open(&self.directory)?.sync_all()?;
        self.files.push(&directory, vec![serde_json::to_string(record)?])?;
        tracing::warn!("kept a record of an unknown topic in {}", directory.display());
        Ok(())
    }

    /// Hands waiting records to `dispatch`, up to the first one that fails.
    pub(crate) async fn drain(
        &self,
        dispatch: impl AsyncFn(Accepted<T>) -> Result<(), Failed>,
    ) -> Result<(), Failed> {
        let checkpoint = self.directory.join("checkpoint");
        let done: u64 = records::load(&checkpoint)?.unwrap_or(0);
        for (line, number) in self.files.read(&self.directory, done..u64::MAX)?.iter().zip(done..) {
            dispatch(serde_json::from_str(line)?).await?;
            records::store(&checkpoint, &(number + 1))?;
        }
        Ok(())
    }
}
