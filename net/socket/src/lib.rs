//! Addresses, TLS and streams that Holdfast hosts and clients share.
//!
//! This crate is internal, and may change in any release. Use it only through the crates that re-export its items.
//!
//! `holdfast-client` re-exports these modules. TLS needs the feature `tls`, which is on by default.
//!
//! # Example
//!
//! ```
//! use holdfast_socket::address::HostPort;
//!
//! let address = HostPort::parse("[::1]:7700").expect("a valid address");
//! assert_eq!(address.port, 7700);
//! ```
#![forbid(unsafe_code)]

pub mod address;
pub mod stream;
#[cfg(feature = "tls")]
pub mod tls;
pub mod transport;
