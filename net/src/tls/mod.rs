//! TLS of a node.

#[cfg_attr(not(feature = "dev-tls"), path = "no_authority.rs")]
pub(crate) mod authority;

pub use holdfast_host::tls::*;
