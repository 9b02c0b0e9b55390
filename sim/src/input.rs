//! Reads a user's file in bounded memory. This module is internal.

use holdfast_log::disk::text::{NotText, decode};
use std::io::{self, ErrorKind, Read};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// A kind of text file, with its limit.
pub struct Input {
    name: &'static str,
    bytes_max: u64,
    remedy: &'static str,
    /// The kind of error for another encoding, which decides the exit status.
    wrong_encoding: ErrorKind,
}

impl Input {
    /// The file of an experiment.
    pub const EXPERIMENT: Self = Self {
        name: "an experiment",
        bytes_max: 64 * KIB,
        remedy: "split it",
        wrong_encoding: ErrorKind::InvalidInput,
    };
    /// The decisions of a run.
    pub const TAPE: Self = Self {
        name: "a tape",
        bytes_max: 64 * MIB,
        remedy: "check the path, or use its seed",
        wrong_encoding: ErrorKind::InvalidData,
    };
    /// The operations of clients.
    pub const HISTORY: Self = Self {
        name: "a history",
        bytes_max: 256 * MIB,
        remedy: "split it by key",
        wrong_encoding: ErrorKind::InvalidData,
    };

    /// Reads all of the text. The error is `InvalidInput` if it is too long or has a null character.
    pub fn read(&self, source: impl Read) -> io::Result<String> {
        let Self { name, bytes_max, remedy, wrong_encoding } = *self;
        let invalid = |why: &str| io::Error::new(ErrorKind::InvalidInput, why);
        let mut bytes = Vec::new();
        if source.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
            let limit = match bytes_max {
                ..MIB => format!("{} KiB", bytes_max / KIB),
                _ => format!("{} MiB", bytes_max / MIB),
            };
            return Err(invalid(&format!("{name} has at most {limit}; {remedy}")));
        }
        let not_text = |kind| io::Error::new(kind, format!("the file {NotText}"));
        let text = decode(&bytes).map_err(|NotText| not_text(wrong_encoding))?;
        if text.contains('\0') {
            return Err(not_text(ErrorKind::InvalidInput));
        }
        Ok(text.into_owned())
    }
}
