//! A gRPC client of etcd's v3 API for tests and benchmarks. It shares no declarations with the server.
#![forbid(unsafe_code)]

mod connection;
mod fields;
mod message;

pub use connection::{Connection, DEFAULT_WINDOWS, Responses};
pub use fields::*;
pub use message::{Field, Pb};

/// An error that callers only display.
pub type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// Why a call has no response, or no further one.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The call ended with this code, which is 0 for OK, and this percent-encoded message.
    #[error("{0} {1}")]
    Status(u8, String),
    /// A response cannot be decoded.
    #[error("the response is malformed")]
    Malformed,
    /// The call ended without a status.
    #[error(transparent)]
    Transport(#[from] AnyError),
}
