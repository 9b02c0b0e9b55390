//! A key on the command line that may be binary.

use super::super::Failure;
use bytes::Bytes;
use holdfast_node::client::escape_bytes;
use holdfast_node::hex::unhex;

#[derive(clap::Args)]
pub(in super::super) struct KeyArgs {
    /// The key
    pub(super) key: String,
    /// KEY is in hexadecimal, like `key_hex` in the output of `kv list --json`
    #[arg(long)]
    hex: bool,
}

impl KeyArgs {
    pub(super) fn bytes(self) -> Result<Bytes, Failure> {
        let bytes = if self.hex { unhex(&self.key) } else { Some(self.key.into()) };
        bytes.ok_or_else(|| Failure::usage("with --hex, KEY must be pairs of hexadecimal digits"))
    }
}

/// The path of a key in the HTTP API.
pub(super) fn path(key: &[u8]) -> String {
    format!("/v1/kv/{}", escape_bytes(key))
}
