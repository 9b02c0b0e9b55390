//! Files of records, a line each. A real broker would not keep them in memory too, and would have a lock for each.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The most records that one read returns.
pub(crate) const PAGE: usize = 1000;

/// The open files, by their directories. A clone shares them.
#[derive(Clone, Default)]
pub(crate) struct Files(Arc<Mutex<BTreeMap<PathBuf, RecordFile>>>);

/// Invariant: `lines` are durable, and are all that the file holds unless a write has failed.
struct RecordFile {
    file: File,
    lines: Vec<String>,
    failed: bool,
}

impl RecordFile {
    /// Opens the file in this directory, or creates it.
    fn open(directory: &Path) -> io::Result<Self> {
        let path = directory.join("records");
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let mut bytes = fs::read(&path)?;
        // What follows the last complete line was never acknowledged.
        bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1));
        file.set_len(bytes.len() as u64)?;
        file.sync_all()?;
        File::open(directory)?.sync_all()?;
        let text = String::from_utf8(bytes).map_err(io::Error::other)?;
        Ok(Self { file, lines: text.lines().map(str::to_owned).collect(), failed: false })
    }
}

impl Files {
    fn with<T>(
        &self,
        directory: &Path,
        work: impl FnOnce(&mut RecordFile) -> io::Result<T>,
    ) -> io::Result<T> {
        match self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(directory.to_owned()) {
            Entry::Occupied(open) => work(open.into_mut()),
            Entry::Vacant(closed) => work(closed.insert(RecordFile::open(directory)?)),
        }
    }

    pub(crate) fn release(&self, directory: &Path) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(directory);
    }

    /// It keeps no file open, because the library also counts old copies.
    pub(crate) fn count(&self, directory: &Path) -> io::Result<u64> {
        Ok(match self.0.lock().unwrap_or_else(PoisonError::into_inner).get(directory) {
            Some(open) => open.lines.len(),
            None => RecordFile::open(directory)?.lines.len(),
        } as u64)
    }

    /// The first [`PAGE`] records in a range.
    pub(crate) fn read(&self, directory: &Path, range: Range<u64>) -> io::Result<Vec<String>> {
        let first = usize::try_from(range.start).unwrap_or(usize::MAX);
        self.with(directory, |it| {
            Ok(it.lines.iter().skip(first).zip(range).take(PAGE).map(|it| it.0.clone()).collect())
        })
    }

    /// A job that returns the number of records in a directory, and a page of them.
    pub(crate) fn page(
        &self,
        first: u64,
    ) -> impl FnOnce(&Path) -> io::Result<(u64, Vec<String>)> + use<> {
        let files = self.clone();
        move |directory| {
            let lines = files.read(directory, first..u64::MAX)?;
            Ok((files.count(directory)?, lines))
        }
    }

    /// Stores a text with the current time, and returns its offset.
    pub(crate) fn append(&self, directory: &Path, text: &str) -> io::Result<u64> {
        self.push(directory, vec![format!("{} {text}", now().as_millis())])
    }

    /// Stores the records of another broker.
    pub(crate) fn extend(&self, directory: &Path, lines: Vec<String>) -> io::Result<()> {
        self.push(directory, lines).map(drop)
    }

    /// Returns the offset of the first line once all are durable. After a failure, the end of the file is unknown and it
    /// accepts no more.
    pub(crate) fn push(&self, directory: &Path, lines: Vec<String>) -> io::Result<u64> {
        self.with(directory, |it| {
            if std::mem::replace(&mut it.failed, true) {
                return Err(io::Error::other("an earlier write has failed: restart this broker"));
            }
            let text = lines.iter().fold(String::new(), |text, line| text + line + "\n");
            it.file.write_all(text.as_bytes())?;
            it.file.sync_data()?;
            let first = it.lines.len() as u64;
            it.lines.extend(lines);
            it.failed = false;
            Ok(first)
        })
    }
}

/// Runs file operations on a blocking thread. On a thread of the runtime, a slow sync would delay the node's heartbeats.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The age and the text of a record.
pub(crate) fn split_time(record: &str) -> (Duration, &str) {
    let (stored, text) = record.split_once(' ').unwrap_or(("0", record));
    (now().saturating_sub(Duration::from_millis(stored.parse().unwrap_or(0))), text)
}

/// Reads a small JSON file. Returns `None` if there is none.
pub(crate) fn load<T: serde::de::DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Writes one so that a crash leaves the old content or the new. An old position repeats records, but loses none.
pub(crate) fn store(path: &Path, value: &impl serde::Serialize) -> io::Result<()> {
    let unfinished = path.with_extension("new");
    let mut file = File::create(&unfinished)?;
    file.write_all(&serde_json::to_vec(value)?)?;
    file.sync_all()?;
    fs::rename(unfinished, path)
}
