//! The tests of the host's public API, in one binary.
#![forbid(unsafe_code)]

mod cluster;
mod failures;
mod membership;
mod tls;
