//! Recognises and reports a TLS mismatch, also in a build without TLS.

use std::io;
use thiserror::Error;

/// The first byte of a TLS connection, which is the type of a handshake record. No HTTP method or
/// frame starts with it.
#[doc(hidden)]
pub const HANDSHAKE: u8 = 22;

/// A TLS failure, described in one sentence with its remedy.
#[derive(Debug, Error)]
#[error("{0}")]
#[doc(hidden)]
pub struct TlsFailure(String);

impl TlsFailure {
    #[doc(hidden)]
    pub fn error(why: impl Into<String>) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, Self(why.into()))
    }

    /// True if `error` wraps a `TlsFailure`.
    #[doc(hidden)]
    pub fn is_in(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}
