//! Helpers that several test targets share.
#![allow(dead_code, reason = "each target uses its own part")]

pub(crate) mod comparison_cases;
pub(crate) mod confirm_cases;
pub(crate) mod corruption_cases;
pub(crate) mod replica_cases;

use std::fmt::Write as _;

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a string takes every write");
        text
    })
}
