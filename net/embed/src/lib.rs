//! Replicate a Rust type with Raft.
//!
//! ```
//! use holdfast::{App, Builder, Context};
//!
//! #[derive(Default, serde::Serialize, serde::Deserialize)]
//! struct Counter(u64);
//!
//! impl App for Counter {
//!     type Command = u64;
//!     type Reply = u64;
//!
//!     fn apply(&mut self, amount: u64, _: &Context) -> u64 {
//!         self.0 = self.0.saturating_add(amount);
//!         self.0
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let directory = tempfile::tempdir()?;
//!     let peers = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
//!     let host = Builder::new("n1", directory.path())
//!         .initial_members([("n1", peers.local_addr()?)])
//!         .bootstrap(true)
//!         .start::<Counter>(peers)
//!         .await?;
//!     host.ready().await?;
//!     assert_eq!(host.execute(&40).await?, 40);
//!     assert_eq!(host.read(|counter| counter.0).await?, 40);
//!     Ok(host.stop().await?)
//! }
//! ```
//!
//! Holdfast provides the log, the transport, snapshots and crash recovery. Your program serves its own clients.
//!
//! | to | use |
//! |---|---|
//! | retry safely | [`Host::execute_once`] |
//! | react to changes | [`Host::wait_for`], [`Host::subscribe`] |
//! | run a timer on the leader | [`Host::leadership`] |
//! | add a command in a rolling upgrade | [`App::VERSION`], [`App::needs`] |
//! | change the type of the state | [`App::VERSION`], [`App::migrate`], [`Context::version`] |
//! | change the members | [`Host::join`], [`Host::remove`], [`Host::replace`], [`Host::transfer`] |
//! | survive a disaster | [`Host::backup`], [`Builder::restore_from`], [`Builder::recover`] |
//! | monitor a member | [`Host::status`], [`Host::metrics`] |
//!
//! # Features
//!
//! All are off by default.
//!
//! - `tls`: mutual TLS between members. It needs a C compiler.
//! - `sim`: tests your application in a deterministic simulator.
//! - `broker`: the metadata store and the deletion guard for a message broker.
//! - `schemas`: a broker's node accepts JSON Schemas for its topics.
#![forbid(unsafe_code)]

/// Wraps lines in a documentation test that has a `host` of a `Counter`, its `address` and its `directory`.
macro_rules! example {
    ($($line:literal),* $(,)?) => {
        concat!(
            "```\n",
            "# use holdfast::doctests::Counter;\n",
            "# #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {\n",
            "# let directory = tempfile::tempdir()?;\n",
            "# let peers = tokio::net::TcpListener::bind(\"127.0.0.1:0\").await?;\n",
            "# let address = peers.local_addr()?;\n",
            "# let host = holdfast::Builder::new(\"n1\", directory.path().join(\"n1\")).bootstrap(true)\n",
            "#   .initial_members([(\"n1\", address)]).start::<Counter>(peers).await?;\n",
            "# host.ready().await?;\n",
            $($line, "\n",)*
            "# Ok(host.stop().await?) }\n",
            "```",
        )
    };
}

mod backup;
#[cfg(feature = "broker")]
pub mod broker;
mod builder;
#[cfg(feature = "doctests")]
pub mod doctests;
mod error;
mod events;
mod host;
mod leadership;
mod members;
#[cfg(feature = "sim")]
pub mod sim;
mod status;

pub use backup::LogPosition;
pub use builder::Builder;
pub use error::{Error, ErrorKind, Remedy};
pub use events::{Applied, Subscription};
#[doc(inline)]
pub use holdfast_durable::application::{Application as App, Context, RequestId};
pub use host::Host;
pub use leadership::Leadership;
pub use status::{Member, Role, Status};
