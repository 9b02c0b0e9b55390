//! The id, variables, standard streams and global state of a process. A simulation runs many processes in one.

pub use crate::process_state::{Globals, Pipe, Process};

use crate::simulation;
use std::any::Any;
use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::sync::Arc;

/// The calling process, if it is simulated.
#[must_use]
pub fn simulated() -> Option<Arc<Process>> {
    simulation().map(|simulation| simulation.process())
}

/// This process's value of a type. It replaces a `static`, which simulated processes would share.
#[must_use]
pub fn global<T: Any + Default + Send + Sync>() -> Arc<T> {
    static REAL: Globals = Globals::new();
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
