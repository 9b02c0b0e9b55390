//! The serialized form of a state in checkpoints, snapshots and backups.
//!
//! It is the magic, the version (`u32`), the [`Metadata`], from version 2 the [`Extension`], in version 3 the [`Types`],
//! the application's state and a CRC-32C of everything before it (`u32`). Both integers are little-endian. An older
//! version is written for as long as a member of an older release may need to install a snapshot.
//!
//! The checkpoint is `store/checkpoint` in the group's directory. A member writes
//! `store/checkpoint.tmp`, syncs it, renames it and syncs the directory. Variable-size fields use
//! postcard.
//!
//! | bytes | field |
//! |---|---|
//! | 8 | magic `HFAPPSTA` |
//! | 4 | format version: 3 with names; otherwise 1 while the newest entry type is below 256, and then 2 |
//! | variable | term and index of the last applied entry, its log time, the digest, the newest entry type |
//! | variable | the applied configuration (voters, outgoing voters, learners, names) and its index |
//! | variable | the records of additional Raft groups, by group, and the index of their last change |
//! | variable | from version 2: the remembered requests (id, expiry, hash of the command, result), the captured hash (optional), and whether the state is unchanged since it was hashed |
//! | variable | in version 3: the schema (optional), the last entry that must not be replayed, and the index of the last capture |
//! | variable | the application's state; in version 3, a *value* |
//! | 4 | CRC-32C of all preceding bytes |
//!
//! A *schema* has the application's name, whether `App::NAME` set that name, a *fingerprint* (a
//! hash of `VERSION` and of the types), and the checksums of the names in the command type. A
//! *capture* is an entry at which every member hashes its state, for a later comparison.

use crate::application::App;
use crate::cbor::{self, Encoder, Excerpts, inspect};
use crate::encoding::{self, invalid};
use crate::hash::named_hash;
use crate::protocol::Protocol;
use crate::schema::Schema;
use crate::state::{Extension, Metadata, State, Types};
use crate::version::{VERSIONED, supported, version_of};
use crate::{fields, trial, value};
use holdfast_consensus::LogId;
use holdfast_consensus::fault::{Problem, Remedy, StoreFault};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use thiserror::Error;

pub(crate) const MAGIC: [u8; 8] = *b"HFAPPSTA";
/// Starts the snapshot or backup of a database instead.
pub(crate) const DATABASE_MAGIC: [u8; 8] = *b"HFAPPDAT";
const VERSION: u32 = 3;
pub(crate) const BUFFER_BYTES: usize = 64 << 10;
/// A state up to this size is verified before it is written, and a larger one afterwards, while commands continue.
const SMALL_BYTES: usize = 64 << 10;
/// A state above this size is verified in parts of [`PART_BYTES`], to save memory.
const LARGE_BYTES: u64 = 2 << 20;
const PART_BYTES: u64 = 512 << 10;

/// The remedy for data that is intact, but that this build cannot read.
pub(crate) const RUN_COMPATIBLE: &str = "run the build that wrote it, or a compatible later one";

/// Why a serialized state cannot be loaded.
#[derive(Debug, Error)]
pub(crate) enum LoadError {
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    #[error("is corrupt: wrong magic")]
    Foreign,
    #[error("is corrupt: {0}")]
    Corrupt(&'static str),
    #[error("has format version {0}, but this build reads version {1}; install a newer build")]
    Version(u32, u32),
    #[error("needs version {0} of the application, or belongs to another one; {RUN_COMPATIBLE}")]
    Application(u16),
    #[error("is intact, but does not match this build's state type ({0}); {RUN_COMPATIBLE}")]
    Type(String),
    /// Another build wrote it, while the cluster still had this build's types.
    #[error("is from an unfinished upgrade, and this build cannot read it ({0}); {RUN_COMPATIBLE}")]
    RolledBack(String),
}

impl LoadError {
    /// Describes the error, with the remedy that it names.
    pub(crate) fn problem(self, describe: impl FnOnce(&Self) -> String) -> Problem {
        match self {
            Self::Io(_) | Self::Foreign | Self::Corrupt(_) | Self::Version(..) => {
                describe(&self).into()
            }
            Self::Application(_) | Self::Type(_) | Self::RolledBack(_) => {
                incompatible(describe(&self))
            }
        }
    }

    /// Like [`Self::problem`], for the state that a store holds.
    pub(crate) fn fault(self, describe: impl FnOnce(&Self) -> String) -> StoreFault {
        match self.problem(describe) {
            Problem { message, remedy: None } => StoreFault::Untrusted(message),
            problem => StoreFault::NeedsOperator(problem),
        }
    }
}

/// The problem of data that is intact, but that this build cannot read.
pub(crate) fn incompatible(message: String) -> Problem {
    Problem::new(message, Remedy::RunCompatibleBuild)
}

/// How a state that was written must still be verified.
enum Check {
    Done,
    Positional { hash: u64 },
    Named { types: u64, for_older: bool },
}

/// A state that was written without its end. Invariant: only a verified state gets its checksum.
#[must_use]
pub(crate) struct Unverified<A> {
    /// Its last entry.
    pub(crate) last: LogId,
    check: Check,
    /// Where the application's state starts.
    offset: u64,
    checksum: u32,
    is_suspect: Arc<AtomicBool>,
    application: PhantomData<fn() -> A>,
}

impl<A: App> Unverified<A> {
    /// Verifies the `len` bytes that were written, and returns those to append. `open` reads them from an offset.
    pub(crate) fn finish<R: Read>(self, open: impl Fn(u64) -> R, len: u64) -> io::Result<Vec<u8>> {
        let open = |at| BufReader::with_capacity(BUFFER_BYTES, open(self.offset + at));
        let too_short = || io::Error::other("the file is shorter than what was written to it");
        let len = len.checked_sub(self.offset).ok_or_else(too_short)?;
        let all = || -> io::Result<_> {
            let mut bytes = Vec::new();
            open(0).read_to_end(&mut bytes).map(|_| bytes)
        };
        // After any failure, the whole state is read and decides.
        let is_stable = |excerpt: io::Result<Vec<u8>>| {
            let excerpt = excerpt.unwrap_or_default();
            inspect::hash(&excerpt)
                .is_ok_and(|hash| fields::rewritten_hash::<A>(excerpt) == Some(hash))
        };
        let has_parts = !A::VERIFY_IN_FULL && len > LARGE_BYTES;
        let end = match self.check {
            Check::Done => Some(Vec::new()),
            Check::Positional { hash } => encoding::decode::<A>("state", &all()?)
                .is_ok_and(|copy| named_hash(&copy) == hash)
                .then(Vec::new),
            Check::Named { for_older: false, .. }
                if has_parts && Excerpts::new(&open, len, PART_BYTES).all(is_stable) =>
            {
                Some(Vec::new())
            }
            Check::Named { types, for_older } => Self::verify_named(&all()?, types, for_older),
        };
        self.is_suspect.fetch_or(end.is_none(), Relaxed);
        let mut end =
            end.ok_or_else(|| invalid("try again, which either succeeds or names the cause"))?;
        end.extend(crc32c::crc32c_append(self.checksum, &end).to_le_bytes());
        Ok(end)
    }

    fn verify_named(item: &[u8], types: u64, for_older: bool) -> Option<Vec<u8>> {
        let copy =
            cbor::encode(&cbor::decode::<A>(item).ok().filter(|it| it.1.is_empty())?.0).ok()?;
        (copy.types == types && inspect::hash(&copy.bytes).ok()? == inspect::hash(item).ok()?)
            .then_some(())?;
        drop(copy);
        match for_older {
            true => value::encode_defaults::<A>(item, !A::VERIFY_IN_FULL).ok(),
            false => Some(Vec::new()),
        }
    }
}

impl<A: App> State<A> {
    /// Serializes the state. Whether it can be loaded depends on its values, so that is verified every time.
    pub(crate) fn write(&self, output: &mut dyn Write) -> io::Result<Unverified<A>> {
        let recorded = self.types.recorded.as_ref();
        let for_older = self.is_upgrading();
        let is_small = || {
            Encoder::stream(&mut &mut vec![0; SMALL_BYTES][..], &self.app, self.depth_max).is_ok()
        };
        let (has_names, verified) = match self.is_suspect.load(Relaxed) || is_small() {
            true if recorded.is_none()
                && let Ok(bytes) = value::encode_positional(&self.app) =>
            {
                (false, Some(bytes))
            }
            // An older release stops at this format. That is better than a value which it would misread.
            true => (true, Some(self.encode_app().map_err(invalid)?)),
            false => (recorded.is_some(), None),
        };
        let version =
            if has_names { VERSION } else { 1 + u32::from(self.metadata.newest_type >= VERSIONED) };
        let mut content = BufWriter::with_capacity(BUFFER_BYTES, crc32c::Crc32cWriter::new(output));
        let mut offset =
            encoding::write(&mut content, &(MAGIC, version.to_le_bytes(), &self.metadata))?;
        offset += if version >= 2 { encoding::write(&mut content, &self.extension)? } else { 0 };
        offset += if has_names { encoding::write(&mut content, &self.types)? } else { 0 };
        let check = match verified {
            Some(bytes) => content.write_all(&bytes).map(|()| Check::Done)?,
            None if has_names => {
                offset += encoding::write(&mut content, &value::NAMED)?;
                Check::Named {
                    types: Encoder::stream(&mut content, &self.app, self.depth_max)?
                        .map_err(invalid)?,
                    for_older,
                }
            }
            None => match encoding::write(&mut content, &self.app) {
                // The verification then fails, and the next attempt uses names.
                Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
                _ => Check::Positional { hash: named_hash(&self.app) },
            },
        };
        let (checksum, is_suspect) = (content.into_inner()?.crc32c(), Arc::clone(&self.is_suspect));
        Ok(Unverified {
            last: self.metadata.applied,
            check,
            offset,
            checksum,
            is_suspect,
            application: PhantomData,
        })
    }

    fn encode_app(&self) -> cbor::Result<Vec<u8>> {
        let mut bytes = value::encode_within(&self.app, false, self.depth_max)?;
        if let ([value::NAMED, item @ ..], true) = (&bytes[..], self.is_upgrading()) {
            bytes.extend(value::encode_defaults::<A>(item, !A::VERIFY_IN_FULL)?);
        }
        Ok(bytes)
    }

    /// Serializes and verifies the state in memory.
    pub(crate) fn serialize(&self) -> io::Result<Vec<u8>> {
        let attempt = || {
            let mut bytes = Vec::new();
            let unverified = self.write(&mut bytes)?;
            let from = |offset| &bytes[usize::try_from(offset).unwrap_or(bytes.len())..];
            let end = unverified.finish(from, bytes.len() as u64)?;
            bytes.extend(end);
            Ok(bytes)
        };
        attempt().or_else(|_: io::Error| attempt())
    }

    pub(crate) fn load(bytes: &[u8]) -> Result<Self, LoadError> {
        if bytes.starts_with(&DATABASE_MAGIC) {
            return Err(LoadError::Type("it is the database of a `Store`".to_owned()));
        } else if !bytes.starts_with(&MAGIC) {
            return Err(LoadError::Foreign);
        }
        let truncated = || LoadError::Corrupt("it is truncated");
        let (content, checksum) = bytes.split_last_chunk().ok_or_else(truncated)?;
        if crc32c::crc32c(content) != u32::from_le_bytes(*checksum) {
            return Err(LoadError::Corrupt("its checksum does not match"));
        }
        let content = content.get(MAGIC.len()..).ok_or_else(truncated)?;
        let (version, body) = content.split_first_chunk().ok_or_else(truncated)?;
        let version = u32::from_le_bytes(*version);
        if !(1..=VERSION).contains(&version) {
            return Err(LoadError::Version(version, VERSION));
        }
        let malformed = |_| LoadError::Corrupt("its metadata is malformed");
        let (metadata, mut rest) =
            postcard::take_from_bytes::<Metadata>(body).map_err(malformed)?;
        let (mut extension, mut types) = (Extension::default(), Types::default());
        if version >= 2 {
            (extension, rest) = postcard::take_from_bytes(rest).map_err(malformed)?;
        }
        if version >= 3 {
            (types, rest) = postcard::take_from_bytes(rest).map_err(malformed)?;
        }
        check_build::<A>(&metadata, &types)?;
        let app = if version >= 3 {
            decode_state(rest, &metadata).map_err(|error| error.to_string())
        } else {
            let why = "it has no field names, because it is from an additional group or from before Holdfast 0.1.4";
            encoding::decode("state", rest).map_err(|error| format!("{error}; {why}"))
        };
        let app = app.map_err(|why| {
            let is_for_other = value::item(rest).is_ok_and(|(_, defaults)| defaults.is_some());
            match is_for_other && types.recorded == Some(Schema::of::<A>()) {
                true => LoadError::RolledBack(why),
                false => LoadError::Type(why),
            }
        })?;
        let depth_max = depth_max(&app);
        Ok(Self { metadata, extension, types, depth_max, ..Self::new(app) })
    }
}

/// Checks that a stored state belongs to this application, and does not need a later version.
pub(crate) fn check_build<A: Protocol>(
    metadata: &Metadata,
    types: &Types,
) -> Result<(), LoadError> {
    if let Some(recorded) = &types.recorded {
        Schema::of::<A>().check_application(recorded).map_err(LoadError::Type)?;
    }
    if metadata.newest_type > supported::<A>() {
        return Err(LoadError::Application(version_of(metadata.newest_type).unwrap_or(0)));
    }
    Ok(())
}

/// The limit of nesting for a state that was loaded.
fn depth_max<A: App>(app: &A) -> usize {
    match Encoder::stream(&mut io::sink(), app, cbor::DEPTH_MAX) {
        Ok(Ok(_)) => cbor::DEPTH_MAX,
        _ => usize::MAX,
    }
}

/// Invariant: a checkpoint before a pending migration keeps everything that this migration reads. With
/// `skip_serializing`, a build may discard a field only from the version before it. Older data may need a migration
/// that the build no longer has.
fn decode_state<A: App>(bytes: &[u8], metadata: &Metadata) -> cbor::Result<A> {
    let (app, changed) = value::read::<A>(bytes)?;
    let pending = trial::pending::<A>(metadata);
    let Some(item) = changed.as_deref().filter(|_| !pending.is_empty()) else { return Ok(app) };
    let unwritten = fields::check_complete(&app, item)?;
    let migrate = |copy: A| trial::migrate(copy, metadata, usize::MAX);
    let written = value::encode_within(&app, false, usize::MAX)?;
    if migrate(cbor::decode(item)?.0) != migrate(value::decode(&written)?) {
        let names = Vec::from_iter(unwritten.iter().map(|path| fields::show(path)));
        return Err(cbor::Error::new(format_args!(
            "a pending migration needs a field that this build no longer writes, among {names:?}; first move the \
             cluster to a version that both writes and migrates it"
        )));
    }
    for path in unwritten.iter().filter(|_| pending.len() > 1) {
        if fields::is_discarded(&app, item, path)? {
            return Err(cbor::Error::new(format_args!(
                "this build would discard the field `{}` of version {}; first upgrade this data with the version \
                 that migrates and empties it",
                fields::show(path),
                pending.start() - 1
            )));
        }
    }
    Ok(app)
}
