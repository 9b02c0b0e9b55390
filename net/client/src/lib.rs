//! A client of the metadata store of Holdfast.
//!
//! One [`Client`] serves a whole program: its clones share the connections, on which many calls are under
//! way at once. It keeps a connection to every endpoint, sends writes straight to the leader, and turns to
//! others when a node is lost.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use holdfast_client::{Client, Level};
//! let client = Client::new(["http://127.0.0.1:7600", "http://127.0.0.1:7601"])?;
//! client.put("greeting", "hello").await?;
//! let value = client.get("greeting", Level::Linearizable).await?;
//! assert_eq!(value.expect("it was just written").bytes, "hello");
//! # Ok(())
//! # }
//! ```
//!
//! What is certain to have had no effect is tried again until the time of the call is up. A write of which
//! nobody knows what became of it ends with [`Error::Unknown`]; in a [`Session`] it is sent again and takes
//! effect exactly once.
#![forbid(unsafe_code)]

pub mod address;
mod client;
mod endpoint;
mod link;
pub mod protocol;
mod routes;
mod session;
pub mod stream;
pub mod tls;

pub use client::{Client, Credentials, Options, Reading};
pub use holdfast_command::{Answer, Command, CreateTopic, Current, DeleteTopic, Rule};
pub use protocol::{Found, Level, Member, Partition, Query, Topic, Value};
pub use session::Session;

/// Why a call has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The call cannot be sent: it breaks a rule.
    #[error("{0}")]
    Invalid(String),
    /// No node answered in time; the call had no effect.
    #[error("no endpoint answers: {0}")]
    Unreachable(String),
    /// A node refused it; the call had no effect.
    #[error("{message}")]
    Refused {
        /// Stable, as in the HTTP API.
        code: String,
        /// For people.
        message: String,
    },
    /// Nobody knows whether the write takes effect: read before trying again, or use a [`Session`].
    #[error("the write may take effect or not: {0}")]
    Unknown(String),
}
