//! Runs each duty against a real store on an in-memory disk, with a simulated clock.
#![forbid(unsafe_code)]

mod auto_membership;
mod catalog;
mod expiry;
mod history;
mod host;
mod member_changes;
mod member_goals;
mod move_gate;
mod moves;
mod next_step;
mod notices;
mod observation;
mod placement;
mod readiness;
mod reaping;
mod records;
mod repair;
mod retention;
mod separation;
mod takeover;
