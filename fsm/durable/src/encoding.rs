//! The serde encoding of states, commands and replies.
//!
//! The codec of `holdfast-consensus` is limited to 32 MiB. A state that grew past such a limit
//! would stop every replica at once, so this crate uses postcard, which has none.

use holdfast_consensus::codec::CodecError;
use serde::Serialize;
use serde::de::DeserializeOwned;

const UNSUPPORTED: &str = "the serde attributes `untagged`, `tag`, `flatten` and \
                           `skip_serializing_if` are not supported";

/// Appends the encoding of `value` to `prefix`. `what` names the value in errors.
pub(crate) fn append<T: Serialize>(
    what: &'static str,
    prefix: Vec<u8>,
    value: &T,
) -> Result<Vec<u8>, CodecError> {
    postcard::to_extend(value, prefix)
        .map_err(|error| CodecError::Unencodable { what, why: format!("{error}; {UNSUPPORTED}") })
}

/// Decodes a value that must fill `bytes`.
pub(crate) fn decode<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, CodecError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => Err(CodecError::Trailing { what, extra: rest.len() }),
        Err(error) => Err(CodecError::Malformed { what, why: error.to_string() }),
    }
}

/// Checks that bytes which were just encoded can be decoded again.
pub(crate) fn read_back<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<(), CodecError> {
    decode::<T>(what, bytes).map(drop).map_err(|error| CodecError::Unencodable {
        what,
        why: format!("it cannot be read back ({error}); {UNSUPPORTED}"),
    })
}
