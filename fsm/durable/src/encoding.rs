//! The positional encoding, for this crate's own records and for the values of releases up to 0.1.3.
//!
//! The codec of `holdfast-consensus` is limited to 32 MiB. A state that grew past such a limit
//! would stop every replica at once, so this crate uses postcard, which has none.

use holdfast_consensus::codec::CodecError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, Write};

/// Appends the encoding of `value` to `prefix`. `what` names the value in errors.
pub(crate) fn append<T: Serialize>(
    what: &'static str,
    prefix: Vec<u8>,
    value: &T,
) -> Result<Vec<u8>, CodecError> {
    postcard::to_extend(value, prefix).map_err(|error| unencodable(what, error))
}

pub(crate) fn unencodable(what: &'static str, error: impl std::fmt::Display) -> CodecError {
    CodecError::Unencodable { what, why: error.to_string() }
}

/// Writes the encoding of a part of the state, and returns its length.
pub(crate) fn write<T: Serialize>(writer: &mut impl Write, value: &T) -> io::Result<u64> {
    let mut output = Output { writer, len: 0, result: Ok(()) };
    let encoded = postcard::serialize_with_flavor(value, &mut output);
    output.result?;
    encoded.map(|()| output.len).map_err(invalid)
}

/// Marks an error as one of the state's type rather than of the disk.
pub(crate) fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("the state does not survive its round trip: {error}"),
    )
}

/// Keeps the I/O error, which postcard's own writer discards.
struct Output<W> {
    writer: W,
    len: u64,
    result: io::Result<()>,
}

impl<W: Write> postcard::ser_flavors::Flavor for &mut Output<W> {
    type Output = ();

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        self.len += bytes.len() as u64;
        self.writer.write_all(bytes).map_err(|error| {
            self.result = Err(error);
            postcard::Error::SerializeBufferFull
        })
    }

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.try_extend(&[byte])
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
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
