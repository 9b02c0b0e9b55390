//! Records that were accepted for a partition whose owner may be away. Until they are forwarded, this file is their only
//! copy. Each partition has its own queue, whose records are forwarded in order, at least once.

use crate::Failed;
use crate::records::{self, Files, PAGE, blocking};
use holdfast::broker::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A record with the identity of its topic. Another topic with the same name never gets it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Accepted {
    pub(crate) topic: TopicId,
    pub(crate) partition: u32,
    pub(crate) text: String,
}

impl Accepted {
    /// The name of its queue, and of the file that holds the number of the queue's next record.
    fn queue(&self) -> String {
        format!("next-{}-{}", self.topic.incarnation(), self.partition)
    }
}

/// The numbers of the waiting records, by queue.
type Queues = BTreeMap<String, VecDeque<u64>>;

/// A clone is another handle.
#[derive(Clone)]
pub(crate) struct Outbox {
    files: Files,
    directory: PathBuf,
    queues: Arc<Mutex<Queues>>,
    /// Held while a record is stored and queued, so that each queue is in the order of the file.
    accepting: Arc<Mutex<()>>,
}

impl Outbox {
    pub(crate) async fn open(data_dir: PathBuf) -> io::Result<Self> {
        blocking(move || {
            let directory = data_dir.join("outbox");
            // Other accounts may be able to enter the data directory.
            DirBuilder::new().recursive(true).mode(0o750).create(&directory)?;
            File::open(data_dir)?.sync_all()?;
            let files = Files::default();
            let queues = Arc::new(Mutex::new(waiting(&files, &directory)?));
            Ok(Self { files, directory, queues, accepting: Arc::default() })
        })
        .await
    }

    fn lock_queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a record durably, and returns its number.
    pub(crate) async fn accept(&self, record: Accepted) -> io::Result<u64> {
        let outbox = self.clone();
        blocking(move || {
            let _accepting = outbox.accepting.lock().unwrap_or_else(PoisonError::into_inner);
            let number =
                outbox.files.push(&outbox.directory, vec![serde_json::to_string(&record)?])?;
            outbox.lock_queues().entry(record.queue()).or_default().push_back(number);
            Ok(number)
        })
        .await
    }

    /// Keeps a record that can never be forwarded for the operator, so that it does not block the others.
    pub(crate) async fn quarantine(&self, record: Accepted) -> Result<(), Failed> {
        let Self { files, directory, .. } = self.clone();
        let keep = move || {
            let quarantine = directory.join("quarantine");
            fs::create_dir_all(&quarantine)?;
            File::open(directory)?.sync_all()?;
            files.push(&quarantine, vec![serde_json::to_string(&record)?])?;
            tracing::warn!("kept a record of an unknown topic in {}", quarantine.display());
            Ok(())
        };
        Ok(blocking(keep).await?)
    }

    /// The queues in which records wait.
    pub(crate) fn queues(&self) -> Vec<String> {
        let mut queues = self.lock_queues();
        queues.retain(|_, numbers| !numbers.is_empty());
        queues.keys().cloned().collect()
    }

    /// Hands the records of a queue to `dispatch`, up to the first one that fails. Only one call may drain a queue.
    pub(crate) async fn drain(
        &self,
        queue: String,
        dispatch: impl AsyncFn(Accepted) -> Result<(), Failed>,
    ) -> Result<(), Failed> {
        let first = || self.lock_queues().get(&queue)?.front().copied();
        while let Some(number) = first() {
            let Self { files, directory, .. } = self.clone();
            let position = directory.join(&queue);
            let line = blocking(move || files.read(&directory, number..number + 1)).await?;
            dispatch(serde_json::from_str(&line.concat())?).await?;
            blocking(move || records::store(&position, &(number + 1))).await?;
            self.lock_queues().entry(queue.clone()).or_default().pop_front();
        }
        Ok(())
    }
}

/// Finds the records that were not forwarded yet.
fn waiting(files: &Files, directory: &Path) -> io::Result<Queues> {
    // Earlier releases had one position for all partitions.
    let first: u64 = records::load(&directory.join("checkpoint"))?.unwrap_or(0);
    let mut queues = Queues::new();
    for page in (first..files.count(directory)?).step_by(PAGE) {
        for (line, number) in files.read(directory, page..u64::MAX)?.iter().zip(page..) {
            let record: Accepted = serde_json::from_str(line)?;
            queues.entry(record.queue()).or_default().push_back(number);
        }
    }
    for (queue, numbers) in &mut queues {
        let next: u64 = records::load(&directory.join(queue))?.unwrap_or(0);
        numbers.retain(|number| *number >= next);
    }
    Ok(queues)
}
