//! TLS of a node.

#[cfg_attr(not(feature = "dev-tls"), path = "no_authority.rs")]
pub(crate) mod authority;

pub use holdfast_host::tls::*;

/// How long a generated certificate authority is valid.
pub(crate) const AUTHORITY_SECONDS: u64 = 3650 * 24 * 3600;
