//! The real world of Holdfast: sockets, threads, files and the clock around the replica that
//! `holdfast-consensus` defines, the HTTP API, and the `holdfast` binary.
//!
//! Nothing here decides anything about safety: the node carries out the effects of the replica
//! driver, which the simulator runs as well.
#![forbid(unsafe_code)]

pub(crate) mod auth;
pub mod cli;
pub mod client;
pub mod clock;
pub mod config;
pub mod exposition;
pub mod group;
mod health;
pub mod http;
pub mod metrics;
pub mod node;
pub mod peer;
mod plane;
mod remotes;
mod said;
mod schema;
pub mod stderr;
mod streams;
mod supervisor;

pub mod tls;
mod traces;
mod vital;

pub(crate) use holdfast_client::address;
pub use schema::schema_worker;

/// Threads for sockets, those of clients and of peers; the core loop and the lanes have their own.
const IO_THREADS: usize = 4;
