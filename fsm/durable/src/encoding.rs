//! The serde encoding of states, commands and replies.
//!
//! The codec of `holdfast-consensus` is limited to 32 MiB. A state that grew past such a limit
//! would stop every replica at once, so this crate uses postcard, which has none.

use holdfast_consensus::codec::CodecError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, Write};

const UNSUPPORTED: &str = "the serde attributes `untagged`, `tag`, `flatten` and \
                           `skip_serializing_if` are not supported";

/// Appends the encoding of `value` to `prefix`. `what` names the value in errors.
pub(crate) fn append<T: Serialize>(
    what: &'static str,
    prefix: Vec<u8>,
    value: &T,
) -> Result<Vec<u8>, CodecError> {
    postcard::to_extend(value, prefix).map_err(|error| unencodable(what, &error))
}

fn unencodable(what: &'static str, error: &postcard::Error) -> CodecError {
    CodecError::Unencodable { what, why: format!("{error}; {UNSUPPORTED}") }
}

/// Writes the encoding of a part of the state.
pub(crate) fn write<T: Serialize>(writer: &mut impl Write, value: &T) -> io::Result<()> {
    let mut output = Output { writer, result: Ok(()) };
    let encoded = postcard::serialize_with_flavor(value, &mut output);
    output.result?;
    encoded.map_err(|error| invalid(unencodable("state", &error)))
}

/// Marks an error as one of the state's type rather than of the disk.
pub(crate) fn invalid(error: CodecError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Keeps the I/O error, which postcard's own writer discards.
struct Output<W> {
    writer: W,
    result: io::Result<()>,
}

impl<W: Write> postcard::ser_flavors::Flavor for &mut Output<W> {
    type Output = ();

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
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

/// Checks that bytes which were just encoded can be decoded again.
pub(crate) fn read_back<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<(), CodecError> {
    decode::<T>(what, bytes).map(drop).map_err(|error| unreadable(what, &error))
}

pub(crate) fn unreadable(what: &'static str, error: &CodecError) -> CodecError {
    CodecError::Unencodable {
        what,
        why: format!("it cannot be read back ({error}); {UNSUPPORTED}"),
    }
}
