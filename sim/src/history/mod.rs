//! Histories of register operations, and a checker for linearizability (Herlihy and Wing 1990). A
//! history is linearizable if each operation can take effect at one instant between its invocation
//! and its response, such that every read returns the latest write.
//!
//! | module | purpose |
//! |---|---|
//! | [`search`] | checks each key and finds the shortest failing prefix |
//! | [`lines`] | parses a history from JSON Lines |
//! | [`recorder`] | records a history during a run |
//! | [`oracle`] | finds simple anomalies (phantom, stale and lost values) without a search |
//!
//! A register is initially empty. A failed operation has no effect. An operation with an unknown
//! outcome may take effect once at any time after its invocation. Keys are checked separately,
//! because linearizability is a local property (Herlihy and Wing 3.3).

mod export;
pub mod lines;
pub mod oracle;
pub mod recorder;
pub mod search;

#[cfg(test)]
mod brute_tests;

use std::collections::BTreeMap;

/// An interned value. Equal values have equal ids.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value(pub u32);

/// The value of a register that was never written, or was deleted.
pub const NOTHING: Value = Value(0);

/// An operation's kind, with its arguments or result.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A read that returned this value.
    Read(Value),
    /// A write of this value.
    Write(Value),
    /// Writes `value` if the register contains `expected`. A successful operation implies that it
    /// did.
    Cas {
        /// The expected value.
        expected: Value,
        /// The new value.
        value: Value,
    },
}

impl Action {
    /// Returns the value that the operation must observe, if any.
    #[must_use]
    pub const fn observes(self) -> Option<Value> {
        match self {
            Self::Read(value) | Self::Cas { expected: value, .. } => Some(value),
            Self::Write(_) => None,
        }
    }

    /// Returns the value that the operation writes, if any.
    #[must_use]
    pub const fn produces(self) -> Option<Value> {
        match self {
            Self::Write(value) | Self::Cas { value, .. } => Some(value),
            Self::Read(_) => None,
        }
    }
}

/// How an operation ended.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// It took effect before this position.
    Ok(usize),
    /// It was reported at this position to have had no effect.
    Fail(usize),
    /// The outcome is unknown.
    Open,
}

/// One operation. Positions order the invocations and completions, and are unique within a history.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The process that invoked it.
    pub process: u32,
    /// The register.
    pub key: u32,
    /// The operation's kind and values.
    pub action: Action,
    /// Position of its invocation.
    pub begun: usize,
    /// How it ended.
    pub end: End,
}

impl Operation {
    /// Position of its end, if it ended.
    #[must_use]
    pub const fn ended(&self) -> Option<usize> {
        match self.end {
            End::Ok(at) | End::Fail(at) => Some(at),
            End::Open => None,
        }
    }
}

/// Interned strings, numbered in order of first use.
#[derive(Clone, Debug, Default)]
pub struct Names {
    texts: Vec<String>,
    known: BTreeMap<String, u32>,
}

impl Names {
    /// Returns the id of a string.
    pub fn of(&mut self, text: &str) -> u32 {
        if let Some(name) = self.known.get(text) {
            return *name;
        }
        let name = u32::try_from(self.texts.len()).unwrap_or(u32::MAX);
        self.texts.push(text.to_owned());
        self.known.insert(text.to_owned(), name);
        name
    }

    /// Returns the string of an id, or a question mark for an unknown id.
    #[must_use]
    pub fn text(&self, name: u32) -> &str {
        usize::try_from(name).ok().and_then(|at| self.texts.get(at)).map_or("?", String::as_str)
    }

    /// Returns the number of strings.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.texts.len()
    }

    /// Returns true if there are no strings.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.texts.is_empty()
    }
}

/// A history. Reads that failed or have an unknown outcome are omitted, because they constrain
/// nothing.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The operations, in invocation order.
    pub operations: Vec<Operation>,
    /// Names of processes.
    pub processes: Names,
    /// Names of registers.
    pub keys: Names,
    /// Names of values; [`NOTHING`] is `null`.
    pub values: Names,
}

impl History {
    /// A history without operations.
    #[must_use]
    pub fn new() -> Self {
        let mut history = Self::default();
        history.values.of("null");
        history
    }

    /// Describes an operation.
    #[must_use]
    pub fn describe(&self, operation: &Operation) -> String {
        let value = |v: Value| self.values.text(v.0);
        let what = match operation.action {
            Action::Read(v) => format!("read {}", value(v)),
            Action::Write(v) => format!("write {}", value(v)),
            Action::Cas { expected, value: v } => {
                format!("cas {} to {}", value(expected), value(v))
            }
        };
        let key = match self.keys.text(operation.key) {
            "" => String::new(),
            key => format!(" (key {key})"),
        };
        format!("process {} {what}{key}", self.processes.text(operation.process))
    }
}
