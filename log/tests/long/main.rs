//! Tests of the log with many seeds, every crash point or every corruption.
#![forbid(unsafe_code)]

#[path = "../common/mod.rs"]
mod common;
mod corruption;
mod crash;
mod explore;
mod explore_data_dir;
mod fuzz;
mod large_writes;
mod retention;
