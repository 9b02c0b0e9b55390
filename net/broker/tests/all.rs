//! Three brokers as real processes.
#![forbid(unsafe_code)]

mod cluster;
mod losses;
mod moves;
#[path = "../src/wire.rs"]
#[expect(dead_code, reason = "the tests are clients")]
mod wire;
