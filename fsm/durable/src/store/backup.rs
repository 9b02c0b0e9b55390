//! Writes the backup of a database.

use super::failure::io_error;
use super::folders::{Folders, Temporary};
use super::hash::Hashed;
use super::scratch::Scratch;
use super::settings::StoreSettings;
use super::stream::{self, Check, Header};
use super::{OnDisk, Store};
use crate::backup::BackupCall;
use crate::cursor::Cursor;
use crate::lease::cancelled;
use crate::schema::Schema;
use crate::state::{Metadata, Types};
use crate::version::supported;
use crate::view::View;
use holdfast_consensus::LogId;
use holdfast_disk::{RealDisk, RealFile};
use std::io::{self, Read};
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

/// Returns where the export is in the file, after it has read all of that back.
fn write_file<S: Store>(
    header: &Header,
    reader: S::Reader,
    file: &RealFile,
    check: Check<'_>,
) -> io::Result<Range<u64>> {
    stream::write_export::<S>(header, reader, &mut Cursor::new(file, 0), check)?;
    let verified = stream::verify(&mut Cursor::new(file, 0));
    Ok(verified.map_err(|error| io::Error::other(format!("the file {error}")))?.1)
}

/// Imports the export in a file, and checks that the result has the same export.
fn try_import<S: Store>(
    folders: &Folders,
    name: &str,
    (file, export): (&RealFile, Range<u64>),
    check: Check<'_>,
) -> io::Result<()> {
    let len = export.end - export.start;
    let rows = || Cursor::new(file, export.start).take(len);
    let mut expected = Hashed::default();
    io::copy(&mut rows(), &mut expected)?;
    let scratch = Scratch::new(folders, name)?;
    let store: S = scratch.import(rows(), len, check)?;
    match scratch.hash(&store, check)? == expected {
        true => Ok(()),
        false => Err(io::Error::other("the imported database has another export")),
    }
}

/// See [`Store::VERIFY_BACKUPS`]. `InvalidData` means that the store is at fault.
fn verify<S: Store>(
    folders: &Folders,
    name: &str,
    export: (&RealFile, Range<u64>),
    check: Check<'_>,
) -> io::Result<()> {
    try_import::<S>(folders, name, export, check).map_err(|error| match error.kind() {
        io::ErrorKind::Other => {
            let why = format!("it could not be restored: {error}; fix `export` or `import`");
            io::Error::new(io::ErrorKind::InvalidData, why)
        }
        kind => {
            let place = folders.disk.root().display();
            io::Error::new(kind, format!("it cannot be verified in {place}: {error}"))
        }
    })
}

/// See [`Replicated::write_backup`](crate::replicated::Replicated::write_backup).
pub(super) fn write<S: Store>(
    view: &View<OnDisk<S>>,
    file: &RealFile,
    call: &BackupCall,
) -> io::Result<LogId> {
    let state = view.lock().map_err(io::Error::other)?;
    let Some(folders) = state.app.folders.clone().filter(|_| view.can_serve(&state)) else {
        let why = "the database has failed, and is being reopened";
        return Err(io::Error::new(io::ErrorKind::WouldBlock, why));
    };
    let lease = view.examiner().leases.take();
    let check = &|| if call.is_abandoned.load(Relaxed) { Err(cancelled()) } else { lease.check() };
    let header = Header::of(&state);
    let reader = state.app.reader().map_err(io_error)?;
    drop(state);
    let export = write_file::<S>(&header, reader, file, check)?;
    lease.release();
    if S::VERIFY_BACKUPS {
        verify::<S>(&folders, &format!("{:016x}", call.nonce), (file, export), check)?;
    }
    Ok(header.metadata.applied)
}

/// Writes the backup of a database that no cluster has replicated, as if one had just created it at [`Store::VERSION`].
/// The random `nonce` tells it from the backups of other databases. Any temporary database is created on `disk`.
///
/// # Errors
/// The export fails, or the file cannot be written.
pub fn write_first_backup<S: Store>(
    reader: S::Reader,
    settings: &StoreSettings,
    disk: &RealDisk,
    file: &RealFile,
    nonce: u64,
) -> io::Result<LogId> {
    let metadata = Metadata {
        applied: LogId::new(1, 1),
        digest: nonce.into(),
        newest_type: supported::<OnDisk<S>>(),
        ..Metadata::default()
    };
    let types = Types { recorded: Some(Schema::of::<OnDisk<S>>()), ..Types::default() };
    let header = Header { metadata, types, ..Header::default() };
    let export = write_file::<S>(&header, reader, file, &|| Ok(()))?;
    if S::VERIFY_BACKUPS {
        let folder = Temporary::create(disk, format!("holdfast.{nonce:016x}.tmp"))?;
        let folders = Folders::open(&disk.subdirectory(&folder.path)?, settings)?;
        verify::<S>(&folders, "backup", (file, export), &|| Ok(()))?;
    }
    Ok(header.metadata.applied)
}
