//! The client protocols of a node: HTTP, the binary protocol and etcd's API, on one port. They decode a request,
//! call `holdfast-service` and encode its result.
//!
//! This crate is internal. Only what `holdfast-net` re-exports from it is stable.
#![forbid(unsafe_code)]

mod binary;
mod connection;
mod error;
#[cfg_attr(not(feature = "etcd"), path = "etcd/disabled.rs")]
mod etcd;
mod event_source;
#[cfg(test)]
mod guard_tests;
pub mod http;
mod limits;
mod listener;
mod remote;
mod sending;

#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub use etcd::fuzz;
pub use listener::Server;
