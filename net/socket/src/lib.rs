//! Addresses, TLS and streams that Holdfast hosts and clients share.
//!
//! `holdfast-client` re-exports these modules.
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
pub mod tls;
