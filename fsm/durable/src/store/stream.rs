//! The content of a database's snapshots and backups.
//!
//! It is the magic, the version (`u32`), the length of the [`Header`] (`u64`), the header, the store's export and a
//! CRC-32C of everything before it (`u32`). The integers are little-endian.

use super::failure::io_error;
use super::{OnDisk, Store};
use crate::encoding;
use crate::format::{BUFFER_BYTES, DATABASE_MAGIC, LoadError, MAGIC, check_build};
use crate::requests::Requests;
use crate::spool::CRC_RESIDUE;
use crate::state::{Extension, Metadata, State, Types};
use crc32c::{Crc32cReader, Crc32cWriter};
use serde::{Deserialize, Serialize};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::ops::Range;

const VERSION: u32 = 1;
const PREFIX_BYTES: u64 = 8 + 4 + 8;
const CHECKSUM_BYTES: u64 = 4;
const TRUNCATED: LoadError = LoadError::Corrupt("it is truncated");
const MISMATCH: LoadError = LoadError::Corrupt("its checksum does not match");

/// Fails once the work that calls it must end.
pub(super) type Check<'a> = &'a dyn Fn() -> io::Result<()>;

/// Everything that is replicated besides the rows.
///
/// It omits a hash that is being computed, so that nothing waits for that. A member that restarts or installs a snapshot
/// during a comparison abstains.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) metadata: Metadata,
    pub(super) types: Types,
    pub(super) is_hashed: bool,
    pub(super) requests: Requests,
}

fn read_array<const N: usize>(from: &mut dyn Read) -> Result<[u8; N], LoadError> {
    let mut bytes = [0; N];
    match from.read_exact(&mut bytes) {
        Ok(()) => Ok(bytes),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(TRUNCATED),
        Err(error) => Err(error.into()),
    }
}

impl Header {
    pub(super) fn of<S>(state: &State<OnDisk<S>>) -> Self {
        Self {
            metadata: state.metadata.clone(),
            types: state.types.clone(),
            is_hashed: state.extension.is_hashed,
            requests: state.extension.requests.clone(),
        }
    }

    /// The state without its database.
    pub(super) fn into_state<S: Store>(self) -> Result<State<OnDisk<S>>, LoadError> {
        let Self { metadata, types, is_hashed, mut requests } = self;
        check_build::<OnDisk<S>>(&metadata, &types)?;
        requests.changed = Some(Vec::new());
        let extension = Extension { requests, captured: None, is_hashed };
        Ok(State { metadata, extension, types, ..State::new(OnDisk::default()) })
    }

    /// Reads the start of a stream. Also returns the offset of the export.
    pub(super) fn read(from: &mut dyn Read) -> Result<(Self, u64), LoadError> {
        match read_array(from) {
            Ok(DATABASE_MAGIC) => {}
            Ok(MAGIC) => return Err(LoadError::Type("it is the state of an `App`".to_owned())),
            Err(LoadError::Io(error)) => return Err(error.into()),
            _ => return Err(LoadError::Foreign),
        }
        let version = u32::from_le_bytes(read_array(from)?);
        if version != VERSION {
            return Err(LoadError::Version(version, VERSION));
        }
        let len = u64::from_le_bytes(read_array(from)?);
        let mut bytes = Vec::new();
        if len > HEADER_BYTES_MAX || (from.take(len).read_to_end(&mut bytes)? as u64) < len {
            return Err(TRUNCATED);
        }
        let header = encoding::decode("header", &bytes);
        Ok((header.map_err(|_| LoadError::Corrupt("its header is malformed"))?, PREFIX_BYTES + len))
    }
}

/// Four times the capacity of the remembered requests. It bounds the memory that a corrupt length can take.
const HEADER_BYTES_MAX: u64 = 1 << 30;

/// Reads a whole stream. Returns its header, and where its export is.
pub(super) fn verify(from: &mut dyn Read) -> Result<(Header, Range<u64>), LoadError> {
    let mut content = BufReader::with_capacity(BUFFER_BYTES, Crc32cReader::new(from));
    let read = Header::read(&mut content);
    if let Err(LoadError::Io(_) | LoadError::Foreign | LoadError::Type(_)) = read {
        return read.map(|(header, _)| (header, 0..0));
    }
    // An unknown version counts only in an intact stream.
    let rest = io::copy(&mut content, &mut io::sink())?;
    if content.get_ref().crc32c() != CRC_RESIDUE {
        return Err(MISMATCH);
    }
    let (header, start) = read?;
    Ok((header, start..start + rest.checked_sub(CHECKSUM_BYTES).ok_or(TRUNCATED)?))
}

fn write(
    header: &Header,
    output: &mut dyn Write,
    export: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let header = encoding::append("header", Vec::new(), header).map_err(io::Error::other)?;
    let mut content = BufWriter::with_capacity(BUFFER_BYTES, Crc32cWriter::new(&mut *output));
    content.write_all(&DATABASE_MAGIC)?;
    content.write_all(&VERSION.to_le_bytes())?;
    content.write_all(&(header.len() as u64).to_le_bytes())?;
    content.write_all(&header)?;
    export(&mut content)?;
    let checksum = content.into_inner()?.crc32c();
    output.write_all(&checksum.to_le_bytes())
}

pub(super) fn write_export<S: Store>(
    header: &Header,
    reader: S::Reader,
    output: &mut dyn Write,
    check: Check<'_>,
) -> io::Result<()> {
    write(header, output, |to| export::<S>(reader, to, check))
}

/// Calls [`Store::export`]. It fails if a write has failed, even if the store has wrapped or dropped that error.
pub(super) fn export<S: Store>(
    reader: S::Reader,
    to: &mut dyn Write,
    check: Check<'_>,
) -> io::Result<()> {
    check()?;
    let mut watched = Watched { to, check, failure: None };
    let exported = S::export(reader, &mut watched).map_err(|error| {
        let error = io_error(error);
        io::Error::new(error.kind(), format!("`Store::export` has failed: {error}"))
    });
    watched.failure.map_or(exported, Err)
}

/// Remembers the first failed write. It precedes any buffer, so that a slow export ends at its next row.
struct Watched<'a> {
    to: &'a mut dyn Write,
    check: Check<'a>,
    failure: Option<io::Error>,
}

impl Write for Watched<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = (self.check)().and_then(|()| self.to.write_all(bytes));
        written.map(|()| bytes.len()).inspect_err(|error| {
            self.failure.get_or_insert_with(|| io::Error::new(error.kind(), error.to_string()));
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Copies a stream whose export is at this range, with another header. It fails if the stream is no longer intact.
pub(super) fn copy_with_header(
    from: &mut dyn Read,
    export: &Range<u64>,
    header: &Header,
    output: &mut dyn Write,
) -> io::Result<()> {
    write(header, output, |to| {
        let mut from = Crc32cReader::new(from);
        io::copy(&mut from.by_ref().take(export.start), &mut io::sink())?;
        io::copy(&mut from.by_ref().take(export.end - export.start), to)?;
        let rest = io::copy(&mut from, &mut io::sink())?;
        match (rest, from.crc32c()) {
            (CHECKSUM_BYTES, CRC_RESIDUE) => Ok(()),
            _ => Err(io::Error::other("the backup has changed while it was read")),
        }
    })
}
