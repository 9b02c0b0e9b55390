//! TLS of a node.

pub(crate) mod authority;

pub use holdfast_host::tls::*;
