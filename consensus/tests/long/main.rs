//! In-memory clusters of replicas with many seeds or long runs.
#![forbid(unsafe_code)]

#[path = "../common/mod.rs"]
mod common;
mod comparison_cases;
mod confirm_cases;
mod corruption_cases;
mod replica_cases;
#[expect(dead_code, unused_imports, reason = "the ordinary tests use the rest")]
#[path = "../scenario/mod.rs"]
mod scenario;
#[expect(dead_code, unused_imports, reason = "the ordinary tests use the rest")]
#[path = "../world/mod.rs"]
mod world;
