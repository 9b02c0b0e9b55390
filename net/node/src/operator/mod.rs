//! What a node does for an operator: it stores goals, finishes membership changes, and lists partition copies.

pub mod census;
pub mod departure;
pub mod former;
pub mod goals;
mod member_changes;
