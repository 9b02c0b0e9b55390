//! Helpers that several test targets share.
#![allow(dead_code, reason = "each target uses its own part")]

pub(crate) mod entries;
pub(crate) mod retention;
