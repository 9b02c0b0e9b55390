//! The bincode configuration: little-endian, fixed-size integers, a size limit, and no trailing
//! bytes.

use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use bincode::enc::write::SizeWriter;
use bincode::error::EncodeError;
use bytes::BufMut;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

/// The maximum size of a decoded value, in bytes. Lengths are checked against it before allocating.
pub const DECODE_MAX_BYTES: usize = 32 << 20;

const fn limited<const BYTES: usize>() -> Configuration<LittleEndian, Fixint, Limit<BYTES>> {
    bincode::config::standard().with_little_endian().with_fixed_int_encoding().with_limit::<BYTES>()
}

/// A value that could not be decoded or encoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CodecError {
    /// The bytes are not a value of the wanted type.
    #[error("undecodable {what}: {why}")]
    Malformed {
        /// The type that was wanted.
        what: &'static str,
        /// The bincode error.
        why: String,
    },
    /// The value ended before the bytes did.
    #[error("{extra} trailing bytes after the end of {what}")]
    Trailing {
        /// The type that was wanted.
        what: &'static str,
        /// Number of bytes left over.
        extra: usize,
    },
    /// The value is larger than [`DECODE_MAX_BYTES`] or cannot be represented.
    #[error("unencodable {what}: {why}")]
    Unencodable {
        /// The type.
        what: &'static str,
        /// The bincode error.
        why: String,
    },
}

/// Encodes a value. `what` names it in errors.
///
/// # Errors
/// [`CodecError::Unencodable`] if the value exceeds [`DECODE_MAX_BYTES`].
pub fn encode<T: Serialize>(what: &'static str, value: &T) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::with_capacity(encoded_len(what, value)?);
    append(what, value, &mut bytes)?;
    Ok(bytes)
}

/// The length of a value's encoding. It fails for a value that would be too large to decode.
pub(crate) fn encoded_len<T: Serialize>(
    what: &'static str,
    value: &T,
) -> Result<usize, CodecError> {
    let mut size = SizeWriter::default();
    bincode::serde::encode_into_writer(value, &mut size, limited::<DECODE_MAX_BYTES>())
        .map_err(|e| unencodable(what, &e))?;
    if size.bytes_written > DECODE_MAX_BYTES {
        let why = format!("{} bytes, at most {DECODE_MAX_BYTES}", size.bytes_written);
        return Err(CodecError::Unencodable { what, why });
    }
    Ok(size.bytes_written)
}

/// Appends the encoding of a value that [`encoded_len`] has accepted.
pub(crate) fn append<T: Serialize>(
    what: &'static str,
    value: &T,
    out: &mut impl BufMut,
) -> Result<(), CodecError> {
    bincode::serde::encode_into_std_write(value, &mut out.writer(), limited::<DECODE_MAX_BYTES>())
        .map(drop)
        .map_err(|e| unencodable(what, &e))
}

fn unencodable(what: &'static str, error: &EncodeError) -> CodecError {
    CodecError::Unencodable { what, why: error.to_string() }
}

/// Decodes a value and checks that every byte was consumed. `what` names it in errors.
///
/// # Errors
/// [`CodecError::Malformed`] or [`CodecError::Trailing`].
pub fn decode<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, CodecError> {
    let (value, used) = decode_prefix(what, bytes)?;
    match bytes.len() - used {
        0 => Ok(value),
        extra => Err(CodecError::Trailing { what, extra }),
    }
}

/// Decodes a value from the start of `bytes` and also returns the number of bytes consumed.
///
/// # Errors
/// [`CodecError::Malformed`].
pub fn decode_prefix<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<(T, usize), CodecError> {
    // bincode allocates the claimed length of a string or byte vector before it checks the input,
    // and its limit is a constant. Choosing the limit by input size bounds an allocation to 32
    // times the input, or 1 KiB.
    let result = match bytes.len() {
        0..=0x400 => bincode::serde::decode_from_slice(bytes, limited::<0x400>()),
        0x401..=0x8000 => bincode::serde::decode_from_slice(bytes, limited::<0x8000>()),
        0x8001..=0x10_0000 => bincode::serde::decode_from_slice(bytes, limited::<0x10_0000>()),
        _ => bincode::serde::decode_from_slice(bytes, limited::<DECODE_MAX_BYTES>()),
    };
    result.map_err(|e| CodecError::Malformed { what, why: e.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn values_decode_at_every_limit_boundary() {
        for len in [0, 1, 0x3f8, 0x3f9, 0x7ff8, 0x7ff9, 0xf_fff8, 0xf_fff9, 0x20_0000] {
            let text = "x".repeat(len);
            let bytes = encode("text", &text).unwrap();
            assert_eq!(decode::<String>("text", &bytes), Ok(text), "{len}");
        }
    }

    #[test]
    fn false_length_is_rejected_before_allocation() {
        for (room, claim) in [(8, 0x401u64), (0x401, 0x8001), (0x8001, 0x10_0001), (8, u64::MAX)] {
            let mut bytes = claim.to_le_bytes().to_vec();
            bytes.resize(room, 0);
            let rejected = decode::<String>("text", &bytes).expect_err("the text is not there");
            let CodecError::Malformed { why, .. } = rejected else { panic!("{rejected}") };
            assert!(why.contains("LimitExceeded"), "{claim} in {room} bytes: {why}");
        }
    }

    #[test]
    fn trailing_bytes_are_counted() {
        let trailing = decode::<u16>("number", &[1, 0, 9, 9]);
        assert_eq!(trailing, Err(CodecError::Trailing { what: "number", extra: 2 }));
        assert_eq!(decode_prefix::<u16>("number", &[1, 0, 9, 9]), Ok((1, 2)));
    }

    #[test]
    fn oversized_value_is_not_encoded() {
        let rejected = encode("text", &"x".repeat(DECODE_MAX_BYTES));
        assert_matches!(rejected, Err(CodecError::Unencodable { what: "text", .. }));
    }
}
