//! Helpers that several test targets share.
#![allow(dead_code, reason = "each target uses its own part")]

pub(crate) mod command;
pub(crate) mod damage;
pub(crate) mod experiments;
pub(crate) mod losses;
pub(crate) mod playground;
pub(crate) mod scenarios;
pub(crate) mod script;
pub(crate) mod tape;
