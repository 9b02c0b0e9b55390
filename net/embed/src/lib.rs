//! Replicate a Rust type with Raft.
//!
//! ```no_run
//! # mod checked_without_code_generation {
#![doc = include_str!("example.rs")]
//! # }
//! ```
//!
//! Holdfast provides the log, the transport, snapshots and crash recovery. Your program serves its own clients.
//!
//! | to | use |
//! |---|---|
//! | keep the state in your own database | [`Store`] |
//! | retry safely | [`Host::execute_once`] |
//! | react to changes | [`Host::wait_for`], [`Host::subscribe`] |
//! | act at a deadline, such as the end of a lease | [`App::deadline`], [`App::deadline_command`] |
//! | run a task on the leader | [`Host::leadership`] |
//! | add a command in a rolling upgrade | [`App::VERSION`], [`App::needs`] |
//! | change the type of the state | [`App::VERSION`], [`App::migrate`], [`Context::version`] |
//! | change the members | [`Host::join`], [`Host::remove`], [`Host::replace`], [`Host::transfer`] |
//! | survive a disaster | [`Host::backup`], [`Builder::restore_from`], [`Builder::recover`] |
//! | monitor a member | [`Host::status`], [`Host::wait_for_status`], [`Host::metrics`] |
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

/// Shows a file of `snippets` as an example. The system tests run it.
macro_rules! example {
    ($name:literal) => {
        concat!(
            "```no_run\n",
            "# use holdfast::{Builder, Host, doctests::Counter};\n",
            "# use std::{error::Error, net::SocketAddr, path::Path};\n",
            include_str!(concat!("snippets/", $name, ".rs")),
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
pub mod store;

pub use backup::LogPosition;
pub use builder::Builder;
pub use error::{Error, ErrorKind, Remedy};
pub use events::{Applied, Subscription};
#[doc(inline)]
pub use holdfast_durable::application::{App, Context, RequestId};
#[doc(inline)]
pub use holdfast_durable::store::{OnDisk, Store};
pub use host::Host;
pub use leadership::Leadership;
pub use status::{Member, Role, Status};
