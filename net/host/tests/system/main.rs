//! The tests of the host's public API on real sockets and threads.
#![forbid(unsafe_code)]

mod cluster;
mod divergence;
mod documentation;
mod failures;
mod membership;
mod tls;
