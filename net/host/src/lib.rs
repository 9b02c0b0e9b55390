//! A production host for any Holdfast state machine.
//!
//! The host runs a Raft replica on real sockets, threads and files. It provides the transport with optional TLS,
//! bootstrap, membership changes, leadership transfer, snapshots, linearizable reads and additional Raft groups. It
//! has no client protocol: your program serves its own.
//!
//! Most services should use the `holdfast` crate, which wraps this one.
//!
//! Implement [`App`] for a plain in-memory type, or [`StateMachine`] to manage storage yourself. Then start a [`Host`]
//! with a [`Builder`].
//!
//! # Example
//!
//! A replicated counter in a cluster of one:
//!
//! ```no_run
//! # mod checked_without_code_generation {
#![doc = include_str!("example.rs")]
//! # }
//! ```
//!
//! Items that are hidden from this documentation connect the host to `holdfast-net`. They may change in any release.
#![forbid(unsafe_code)]

mod admin;
mod app;
mod builder;
mod comparison;
pub mod config;
mod copies;
mod critical;
mod deadlines;
mod error;
pub mod exposition;
mod gauges;
mod grace;
pub mod group;
mod groups;
mod handle;
mod host;
mod host_core;
mod log_limiter;
mod maintenance;
mod membership;
pub mod metrics;
pub mod peer;
mod plain;
mod plaintext;
mod proposer;
mod question;
mod registry;
#[doc(hidden)]
pub mod restore;
#[doc(hidden)]
pub mod rivals;
mod runner;
mod silence;
mod startup;
#[cfg_attr(not(feature = "tls"), path = "tls/disabled.rs")]
pub mod tls;
mod transfer;
mod upgrade;
mod wording;

pub use app::AppMachine;
pub use builder::Builder;
pub use error::{CallError, HostError};
pub use group::{Group, GroupError, GroupStatus};
pub use handle::state::{Phase, Published};
pub use holdfast_consensus::duty::membership::{
    MembershipBlocker, MembershipOutcome, MembershipRequest, Unfulfilled,
};
pub use holdfast_consensus::fault::Refusal;
pub use holdfast_consensus::message::Outcome;
pub use holdfast_consensus::traits::StateMachine;
pub use holdfast_durable::App;
pub use holdfast_env::clock;
pub use holdfast_log::RealDisk;
pub use host::Host;
pub use host_core::AsHost;

/// What `holdfast-net` needs to run the metadata store on a host.
#[doc(hidden)]
pub mod internal {
    pub use crate::admin::{Admin, AdminError, Operation};
    pub use crate::builder::address_of;
    pub use crate::critical::spawn_critical;
    pub use crate::groups::Groups;
    pub use crate::handle::membership::describe;
    pub use crate::handle::milestones::StageTimes;
    pub use crate::handle::reply::Outbox;
    pub use crate::handle::state::State;
    pub use crate::handle::{Handle, NumberedCall};
    pub use crate::host_core::{HostCore, Settings};
    pub use crate::log_limiter::LogLimiter;
    pub use crate::membership::{Approval, MemberBuild};
    pub use crate::peer::Listener;
    pub use crate::plaintext::LoopbackOnly;
    pub use crate::proposer::Proposer;
    pub use crate::question::{Answer, Question};
    pub use crate::registry::{Pending, Registry, Unfit};
    pub use crate::runner::{RealLog, Stopped, is_in_primary_loop};
    pub use crate::startup::{Running, Startup, wait_of_copy};
    pub use crate::transfer::TransferPlan;
    pub use crate::wording::FrontEnd;
}
