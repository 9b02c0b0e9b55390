//! The Rust client of the Holdfast metadata store: keys, topics, transactions, TTLs and locks.
//!
//! Use one [`Client`] for a whole program. Its clones share pipelined connections to every
//! endpoint. It sends writes directly to the leader, and fails over when a node is lost.
//!
//! ```no_run
#![doc = include_str!("example.rs")]
//! ```
//!
//! A call that certainly had no effect is retried until its timeout. A plain write whose outcome is
//! unknown fails with [`Error::Unknown`]. Transactions and writes in a [`Session`] are retried even
//! then, and take effect exactly once.
#![forbid(unsafe_code)]

mod client;
mod endpoint;
mod lease;
mod link;
pub mod listing;
mod lock;
#[doc(hidden)]
pub mod locking;
mod probe;
pub mod protocol;
mod routes;
mod session;
mod transaction;
pub mod watch;

pub use client::{Client, Credentials, Options, Reading};
pub use holdfast_command::transaction::{Compare, Operation, Outcome, Transaction};
pub use holdfast_command::{Answer, Command, CreateTopic, Current, DeleteTopic, Rule};
pub use holdfast_socket::{address, stream, tls};
pub use lock::{Lock, LockLost};
pub use protocol::{Found, Level, Member, Partition, Query, Topic, Value};
pub use session::Session;
pub use transaction::Transacted;

/// Why a call has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The call is invalid and was not sent.
    #[error("{0}")]
    Invalid(String),
    /// No node responded in time; the call had no effect.
    #[error("no endpoint responded: {0}")]
    Unreachable(String),
    /// A node rejected the call; it had no effect.
    #[error("{message}")]
    Refused {
        /// The stable error code, as in the HTTP API.
        code: String,
        /// A human-readable description.
        message: String,
    },
    /// The outcome of the write is unknown. Read before you retry, or use a [`Session`].
    #[error("the write may or may not take effect: {0}")]
    Unknown(String),
}
