//! The properties that every run must satisfy, with one module per property.
//!
//! Checkers observe effects, jobs, responses and states. They never influence the run, and each
//! maintains its own model of the expected behaviour.

pub(crate) mod budget;
pub mod calls;
pub mod commit_rule;
pub mod commit_safety;
pub mod configurations;
pub mod conformance;
pub mod disk_images;
pub mod durability;
pub mod durable_promises;
pub mod election_safety;
pub mod ground;
pub mod leader_completeness;
mod leadership;
pub(crate) mod leases;
pub mod linearizable;
pub mod log_matching;
pub mod memory;
pub mod model;
pub mod placement;
pub mod progress;
pub mod promises;
mod read_quorum;
pub mod read_your_writes;
pub mod reads;
pub mod reference;
mod responses;
pub mod results;
pub mod state_machine;
pub(crate) mod step;
pub(crate) mod storage;
pub mod stuck;
mod voting;
pub mod watermarks;

use std::fmt;

/// A property violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of this property.
    pub property: &'static str,
    /// A description of the evidence.
    pub evidence: String,
}

impl Violation {
    /// A violation.
    pub fn new(property: &'static str, evidence: impl Into<String>) -> Self {
        Self { property, evidence: evidence.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property, self.evidence)
    }
}

/// The result of a check.
pub type Verdict = Result<(), Violation>;
