//! What a simulation keeps for each of its processes.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// A simulated process.
#[derive(Debug, Default)]
pub struct Process {
    /// Its process id.
    pub id: u32,
    /// Its environment variables.
    pub variables: BTreeMap<OsString, OsString>,
    /// Its standard input, which ends once it is empty.
    pub stdin: Pipe,
    /// Its standard output.
    pub stdout: Pipe,
    /// Its standard error.
    pub stderr: Pipe,
    /// Stands for SIGTERM.
    pub terminate: Notify,
    /// The values of [`global`](crate::process::global).
    pub globals: Globals,
}

/// A standard stream of a simulated process. Its clones share the bytes.
#[derive(Clone, Debug, Default)]
pub struct Pipe(Arc<Mutex<VecDeque<u8>>>);

impl Pipe {
    /// A copy of the unread bytes.
    #[must_use]
    pub fn contents(&self) -> Vec<u8> {
        self.lock().make_contiguous().to_vec()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl From<Vec<u8>> for Pipe {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Arc::new(Mutex::new(bytes.into())))
    }
}

impl Read for Pipe {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.lock().read(into)
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// At most one value of each type.
#[derive(Debug, Default)]
pub struct Globals(Mutex<Vec<Arc<dyn Any + Send + Sync>>>);

impl Globals {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    pub(crate) fn get<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut values = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(value) = values.iter().find_map(|value| Arc::clone(value).downcast().ok()) {
            return value;
        }
        let value = Arc::<T>::default();
        values.push(value.clone());
        value
    }
}
