//! Runs of the node simulator that take seconds each.
#![forbid(unsafe_code)]

#[path = "../common/mod.rs"]
mod common;
mod crash_points;
mod runs;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
