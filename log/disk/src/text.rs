//! Turns the bytes that a user provides into text, so that every command accepts the same files.
//!
//! Text is UTF-8, with or without a byte order mark, or UTF-16 with one. The mark is not part of the text. This module
//! is here because the node and the simulator both depend on this crate.

use encoding_rs_io::DecodeReaderBytesBuilder;
use std::borrow::Cow;
use std::fmt;
use std::io::Read;

/// The bytes are not valid in their encoding. The message follows the name of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotText;

impl fmt::Display for NotText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("is not UTF-8 text; save it as UTF-8")
    }
}

impl std::error::Error for NotText {}

/// Decodes a whole input.
///
/// # Errors
/// [`NotText`]. No byte is replaced, and no legacy code page is guessed.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed { Err(NotText) } else { Ok(text) }
}

/// Like [`decode`], for JSON that may not fit in memory.
///
/// Invalid UTF-8 is left for the parser to reject. Invalid UTF-16 becomes U+FFFD, so use this only if no string is
/// stored as it was read.
pub fn decode_stream(input: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input)
}
