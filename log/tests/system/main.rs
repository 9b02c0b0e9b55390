//! Tests of the log in which real threads race.
#![forbid(unsafe_code)]

#[path = "../common/mod.rs"]
mod common;
mod readers;
