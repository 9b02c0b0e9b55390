//! The broker API, and three example brokers as real processes.
#![forbid(unsafe_code)]

mod api;
mod cluster;
mod disasters;
mod documentation;
mod losses;
mod moves;
mod releases;
#[path = "../../src/wire.rs"]
#[expect(dead_code, reason = "the tests are clients")]
mod wire;
