//! The serialized form of a state in checkpoints, snapshots and backups.
//!
//! It is the magic, the version (`u32`), the [`Metadata`], in version 2 the [`Extension`], the application's state and a
//! CRC-32C of everything before it (`u32`). Both integers are little-endian. Version 1 is written until the log holds an
//! entry that 0.1.2 cannot apply, so that its members can install snapshots during an upgrade.

use crate::application::Application;
use crate::state::{Extension, Metadata, State};
use crate::version::{VERSIONED, supported, version_of};
use crate::{encoding, skim};
use holdfast_consensus::codec::CodecError;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use thiserror::Error;

pub(crate) const MAGIC: [u8; 8] = *b"HFAPPSTA";
const VERSION: u32 = 2;
const HEADER_BYTES: usize = MAGIC.len() + size_of::<u32>();
const CHECKSUM_BYTES: usize = size_of::<u32>();
const BUFFER_BYTES: usize = 64 << 10;

/// Why a serialized state cannot be loaded.
#[derive(Debug, Error)]
pub(crate) enum LoadError {
    #[error("is corrupt: {0}")]
    Corrupt(&'static str),
    #[error(
        "has format version {0}, but this build reads version {VERSION}; install a newer build"
    )]
    Version(u32),
    #[error(
        "needs version {0} of the application; run that version or a later one, or check that the file \
         belongs to this application"
    )]
    Application(u16),
    #[error(
        "is intact, but does not match this build's state type ({0}); run a build with the type \
         that wrote it"
    )]
    Type(CodecError),
}

impl<A: Application> State<A> {
    /// Serializes the state. The result must pass [`State::verify`] or [`State::verify_stream`] before it is stored.
    pub(crate) fn write(&self, output: &mut dyn Write) -> io::Result<()> {
        let mut content = BufWriter::with_capacity(BUFFER_BYTES, crc32c::Crc32cWriter::new(output));
        let is_extended = self.metadata.newest_type >= VERSIONED;
        content.write_all(&MAGIC)?;
        content.write_all(&if is_extended { VERSION } else { 1 }.to_le_bytes())?;
        encoding::write(&mut content, &self.metadata)?;
        if is_extended {
            encoding::write(&mut content, &self.extension)?;
        }
        encoding::write(&mut content, &self.app)?;
        let content = content.into_inner()?;
        let checksum = content.crc32c();
        content.into_inner().write_all(&checksum.to_le_bytes())
    }

    /// Serializes the state in memory, and verifies the result.
    pub(crate) fn serialize(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.write(&mut bytes)?;
        Self::verify(&bytes).map(|()| bytes)
    }

    /// Checks that the output of [`State::write`] can be loaded. That can depend on the values
    /// in the state, so it is checked every time.
    pub(crate) fn verify(bytes: &[u8]) -> io::Result<()> {
        Self::load(bytes).map(drop).map_err(|error| match error {
            LoadError::Type(error) => encoding::invalid(encoding::unreadable("state", &error)),
            other => io::Error::other(format!("the state {other}")),
        })
    }

    /// Like [`State::verify`] for `len` bytes, in little memory where the type allows it.
    pub(crate) fn verify_stream<R: Read>(open: impl Fn() -> R, len: u64) -> io::Result<()> {
        let buffered = || BufReader::with_capacity(BUFFER_BYTES, open());
        if !A::VERIFY_IN_FULL && Self::skim(&mut buffered(), len)? {
            return Ok(());
        }
        let mut bytes = Vec::new();
        open().read_to_end(&mut bytes)?;
        Self::verify(&bytes)
    }

    /// False means that only a full decode can tell.
    fn skim(input: &mut dyn BufRead, len: u64) -> io::Result<bool> {
        let mut content = input.take(len.saturating_sub(CHECKSUM_BYTES as u64));
        let mut header = [0; HEADER_BYTES];
        content.read_exact(&mut header)?;
        Ok(match header.ends_with(&VERSION.to_le_bytes()) {
            true => skim::decodes::<(Metadata, Extension, A)>(&mut content),
            false => skim::decodes::<(Metadata, A)>(&mut content),
        })
    }

    pub(crate) fn load(bytes: &[u8]) -> Result<Self, LoadError> {
        let truncated = || LoadError::Corrupt("it is truncated");
        let (content, checksum) = bytes.split_last_chunk().ok_or_else(truncated)?;
        if crc32c::crc32c(content) != u32::from_le_bytes(*checksum) {
            return Err(LoadError::Corrupt("its checksum does not match"));
        }
        let content = content.strip_prefix(&MAGIC).ok_or(LoadError::Corrupt("wrong magic"))?;
        let (version, body) = content.split_first_chunk().ok_or_else(truncated)?;
        let version = u32::from_le_bytes(*version);
        if !(1..=VERSION).contains(&version) {
            return Err(LoadError::Version(version));
        }
        let (metadata, rest) = postcard::take_from_bytes::<Metadata>(body)
            .map_err(|_| LoadError::Corrupt("its metadata is malformed"))?;
        if metadata.newest_type > supported::<A>() {
            return Err(LoadError::Application(version_of(metadata.newest_type).unwrap_or(0)));
        }
        let decoded = match version {
            VERSION => encoding::decode("state", rest),
            _ => encoding::decode("state", rest).map(|app| (Extension::default(), app)),
        };
        let (extension, app) = decoded.map_err(LoadError::Type)?;
        Ok(Self { metadata, extension, app })
    }
}
