//! Sizes with a unit.

use serde::{Deserialize, Deserializer};

const EXPECTED: &str = "expected a number of bytes, or a size with a unit such as 512MiB";

/// Reads a number of bytes, such as `4096`, `256MiB` or `1 GB`.
#[must_use]
pub fn parse(text: &str) -> Option<u64> {
    let text = text.trim().to_lowercase();
    // A bare `k`, `m` or `g` is a binary unit here, and a decimal one in the library.
    let binary = if text.ends_with(['k', 'm', 'g', 't']) { "ib" } else { "" };
    parse_size::parse_size(format!("{text}{binary}")).ok()
}

/// As [`parse`], with an error for the user.
pub(super) fn bytes(text: &str) -> Result<u64, &'static str> {
    parse(text).ok_or(EXPECTED)
}

/// Reads a key of the configuration with [`bytes`].
pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    let text = match toml::Value::deserialize(from)? {
        toml::Value::String(text) => text,
        other => other.to_string(),
    };
    bytes(&text).map(Some).map_err(serde::de::Error::custom)
}
