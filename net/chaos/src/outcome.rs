//! How an operation of a client ended, whatever its protocol.

use holdfast_sim::history::Value;

/// How an operation ended without a result.
pub(crate) enum Trouble {
    /// It is certain that it had no effect; the code says why.
    Refused(String),
    Unknown,
}

impl Trouble {
    /// There was no connection, so nothing was sent.
    pub(crate) fn unreachable() -> Self {
        Self::Refused("unreachable".to_owned())
    }
}

/// What a client got: the value that it read, or found in the place of the one that it expected.
pub(crate) type Got = Result<Option<Value>, Trouble>;
