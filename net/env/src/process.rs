//! The id, variables, standard streams and global state of a process. A simulation runs many processes in one.

use crate::simulation;
use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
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
    /// The values of [`global`].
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
    fn get<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut values = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(value) = values.iter().find_map(|value| Arc::clone(value).downcast().ok()) {
            return value;
        }
        let value = Arc::<T>::default();
        values.push(value.clone());
        value
    }
}

/// The calling process, if it is simulated.
#[must_use]
pub fn simulated() -> Option<Arc<Process>> {
    simulation().map(|simulation| simulation.process())
}

/// This process's value of a type. It replaces a `static`, which simulated processes would share.
#[must_use]
pub fn global<T: Any + Default + Send + Sync>() -> Arc<T> {
    static REAL: Globals = Globals(Mutex::new(Vec::new()));
    simulated().map_or_else(|| REAL.get(), |process| process.globals.get())
}

/// The process id.
#[must_use]
pub fn id() -> u32 {
    simulated().map_or_else(std::process::id, |process| process.id)
}

/// An environment variable.
#[must_use]
pub fn var_os(name: &str) -> Option<OsString> {
    match simulated() {
        Some(process) => process.variables.get(OsStr::new(name)).cloned(),
        None => std::env::var_os(name),
    }
}

/// An environment variable, if it is valid Unicode.
#[must_use]
pub fn var(name: &str) -> Option<String> {
    var_os(name)?.into_string().ok()
}

/// All environment variables.
#[must_use]
pub fn vars_os() -> Vec<(OsString, OsString)> {
    match simulated() {
        Some(process) => process.variables.clone().into_iter().collect(),
        None => std::env::vars_os().collect(),
    }
}

/// Locks standard input.
#[must_use]
pub fn stdin() -> Box<dyn BufRead> {
    match simulated() {
        Some(process) => Box::new(BufReader::new(process.stdin.clone())),
        None => Box::new(io::stdin().lock()),
    }
}

/// Locks standard output.
#[must_use]
pub fn stdout() -> Box<dyn Write> {
    match simulated() {
        Some(process) => Box::new(process.stdout.clone()),
        None => Box::new(io::stdout().lock()),
    }
}

/// Locks standard error.
#[must_use]
pub fn stderr() -> Box<dyn Write> {
    match simulated() {
        Some(process) => Box::new(process.stderr.clone()),
        None => Box::new(io::stderr().lock()),
    }
}

/// True if this standard stream is a terminal. A simulated process has none.
#[must_use]
pub fn is_terminal(stream: &impl IsTerminal) -> bool {
    simulation().is_none() && stream.is_terminal()
}
