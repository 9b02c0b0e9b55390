//! A file of records, a line each. A real broker would not hold them in memory as well.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

/// Its name in a directory.
pub(crate) const RECORDS: &str = "records";

/// Invariant: `lines` are durable, and are all that the file holds unless a write has failed.
pub(crate) struct Records {
    file: File,
    lines: Vec<String>,
    failed: bool,
}

impl Records {
    /// Opens the file in this directory, or makes it.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let path = directory.join(RECORDS);
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let mut bytes = fs::read(&path)?;
        // What follows the last whole line was never acknowledged.
        bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1));
        file.set_len(bytes.len() as u64)?;
        file.sync_all()?;
        File::open(directory)?.sync_all()?;
        let text = String::from_utf8(bytes).map_err(io::Error::other)?;
        Ok(Self { file, lines: text.lines().map(str::to_owned).collect(), failed: false })
    }

    pub(crate) fn count(&self) -> u64 {
        self.lines.len() as u64
    }

    pub(crate) fn since(&self, first: u64) -> Vec<String> {
        self.lines.iter().skip(usize::try_from(first).unwrap_or(usize::MAX)).cloned().collect()
    }

    /// Returns when they are durable. After a failure nobody knows how the file ends, and it takes no more.
    pub(crate) fn append(&mut self, lines: Vec<String>) -> io::Result<()> {
        if std::mem::replace(&mut self.failed, true) {
            return Err(io::Error::other("an earlier write has failed: restart this broker"));
        }
        let text = lines.iter().fold(String::new(), |text, line| text + line + "\n");
        self.file.write_all(text.as_bytes())?;
        self.file.sync_data()?;
        self.lines.extend(lines);
        self.failed = false;
        Ok(())
    }
}

/// What a small file holds in JSON; `None` if there is none.
pub(crate) fn load<T: serde::de::DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Writes it so that a crash leaves the old content or the new. The old one costs records twice, and none is lost.
pub(crate) fn store(path: &Path, value: &impl serde::Serialize) -> io::Result<()> {
    let unfinished = path.with_extension("new");
    let mut file = File::create(&unfinished)?;
    file.write_all(&serde_json::to_vec(value)?)?;
    file.sync_all()?;
    fs::rename(unfinished, path)
}
