//! The leader duties of the Holdfast metadata store, as deterministic state machines.
//!
//! This crate exists for the Holdfast node. Applications should not depend on it directly.
//!
//! A [`Duty`] receives an [`Observation`] of the node and a view of the store, and returns an
//! [`Action`] for the host to perform. It reads no clock and uses no socket or thread, so a test can
//! run hours of it in milliseconds.
//!
//! | module | purpose |
//! |---|---|
//! | [`expiry`] | deleting keys whose TTL has ended |
//! | [`history`] | expiring leases and trimming the revision history |
//! | [`retention`] | removing old stream events |
//! | [`reaping`] | removing tombstones that no node needs |
//! | [`placement`] | assigning owners to new partitions |
//! | [`ownership`] | the summary of ownership from which moves are planned |
//! | [`moves`] | draining nodes and rebalancing partitions |
//! | [`move_gate`] | holding moves back after a restore, until no partition needs a repair |
//! | [`passes`] | whether an earlier plan can still give a drained node a partition |
//! | [`takeover`] | completing the moves of empty partitions |
//! | [`auto_membership`] | adding empty nodes and replacing lost members |
//! | [`member_changes`] | finishing the membership changes that an operator has started |
//! | [`repair`] | the copy from which each partition continues after a disaster |
//! | [`alarms`] | the conditions that need an operator |
//! | [`next_step`] | what the operator should do next |
//! | [`command_line`] | the names in advised commands |
//! | [`budgets`] | the members' disk budgets, from which the quota follows |
//! | [`readiness`] | whether a node waits for its first sweep before it is ready |
//! | [`records`] | the records stored under reserved keys |
#![forbid(unsafe_code)]

pub mod alarms;
pub mod auto_membership;
pub mod budgets;
mod catalog;
pub mod command_line;
mod duty;
pub mod expiry;
pub mod history;
pub mod member_changes;
pub mod move_gate;
pub mod moves;
pub mod next_step;
mod observation;
pub mod ownership;
pub mod passes;
pub mod placement;
pub mod readiness;
pub mod reaping;
pub mod records;
pub mod repair;
pub mod retention;
pub mod revocation;
mod separation;
pub mod takeover;
pub mod turns;

pub use duty::{Action, Context, Duty, Event, Notice, Proposal, Reply, Step};
pub use observation::{Observation, Peer};
