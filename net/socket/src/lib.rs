//! Addresses, TLS and streams that Holdfast hosts and clients share.
#![forbid(unsafe_code)]
