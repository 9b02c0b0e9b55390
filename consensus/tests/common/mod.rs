//! Helpers that several test targets share.
#![allow(dead_code, reason = "each target uses its own part")]

pub(crate) mod comparison_cases;
pub(crate) mod confirm_cases;
pub(crate) mod corruption_cases;
pub(crate) mod replica_cases;
