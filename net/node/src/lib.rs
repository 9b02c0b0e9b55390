//! The metadata store on a host: configuration, startup, access control and the tasks that run the leader's duties.
//!
//! This crate is internal. Only what `holdfast-net` re-exports from it is stable.
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod auth;
pub mod broker;
pub mod client;
#[doc(hidden)]
pub mod condition;
pub mod config;
#[doc(hidden)]
pub mod error;
pub mod group;
#[doc(hidden)]
pub mod hex;
pub mod node;
#[doc(hidden)]
pub mod operator;
#[doc(hidden)]
pub mod reading;
#[doc(hidden)]
pub mod remotes;
#[doc(hidden)]
pub mod restore;
#[doc(hidden)]
pub mod seal;
pub mod startup;
pub mod stderr;
#[doc(hidden)]
pub mod store;
mod tasks;
#[doc(hidden)]
pub mod text;
#[cfg_attr(not(feature = "traces"), path = "traces/disabled.rs")]
#[doc(hidden)]
pub mod traces;
