//! The positional encoding, for this crate's own records and for the values of releases up to 0.1.3.
//!
//! The codec of `holdfast-consensus` is limited to 32 MiB. A state that grew past such a limit
//! would stop every replica at once, so this crate uses postcard, which has none.

use holdfast_consensus::codec::CodecError;
use postcard::{DecodeError, DeserializerError, SerializerError, UnexpectedEnd};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::io::{self, Write};

/// The error of decoding a slice.
pub(crate) type SliceError = DeserializerError<UnexpectedEnd, Infallible>;

/// Appends the encoding of `value` to `prefix`. `what` names the value in errors.
pub(crate) fn append<T: Serialize>(
    what: &'static str,
    mut prefix: Vec<u8>,
    value: &T,
) -> Result<Vec<u8>, CodecError> {
    postcard::to_extend(value, &mut prefix).map_err(|error| unencodable(what, error))?;
    Ok(prefix)
}

pub(crate) fn unencodable(what: &'static str, error: impl std::fmt::Display) -> CodecError {
    CodecError::Unencodable { what, why: error.to_string() }
}

/// Writes the encoding of a part of the state, and returns its length.
pub(crate) fn write<T: Serialize>(writer: &mut impl Write, value: &T) -> io::Result<u64> {
    postcard::serialize_with_flavor(value, Output { writer, len: 0 }).map_err(|error| match error {
        SerializerError::PushError(error) => error,
        error => invalid(error),
    })
}

/// Marks an error as one of the state's type rather than of the disk.
pub(crate) fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("the state does not survive its round trip: {error}"),
    )
}

/// Passes the encoding on to a writer, and counts its bytes.
struct Output<W> {
    writer: W,
    len: u64,
}

impl<W: Write> postcard::ser_flavors::Flavor for Output<W> {
    type Output = u64;
    type PushError = io::Error;
    type FinalizeError = Infallible;

    fn try_extend(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.len += bytes.len() as u64;
        self.writer.write_all(bytes)
    }

    fn try_push(&mut self, byte: u8) -> io::Result<()> {
        self.try_extend(&[byte])
    }

    fn finalize(self) -> Result<u64, Infallible> {
        Ok(self.len)
    }
}

/// Decodes a value from the start of `bytes`, and returns it with the rest.
pub(crate) fn take<'a, T: DeserializeOwned>(
    what: &'static str,
    bytes: &'a [u8],
) -> Result<(T, &'a [u8]), CodecError> {
    postcard::take_from_bytes(bytes)
        .map_err(|error| CodecError::Malformed { what, why: describe(&error) })
}

/// Postcard's own messages are only the names of its variants.
fn describe(error: &SliceError) -> String {
    match error {
        SliceError::Decode(DecodeError::Pop(UnexpectedEnd)) => "it ends too early".to_owned(),
        error => format!("it does not match its type ({error})"),
    }
}

/// Decodes a value that must fill `bytes`.
pub(crate) fn decode<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, CodecError> {
    match take(what, bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(CodecError::Trailing { what, extra: rest.len() }),
    }
}
