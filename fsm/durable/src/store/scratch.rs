//! Imports an export into a temporary database, to try a migration or to verify a backup.
//!
//! Invariant: this never changes the live database, and stops before it fills the disk.

use super::failure::Failure;
use super::folders::{Folders, Temporary};
use super::hash::{self, Hashed};
use super::space::check_room;
use super::stream::{self, Check};
use super::{Error, OnDisk, Store, notes};
use crate::cursor::Cursor;
use crate::format::BUFFER_BYTES;
use crate::lease::Lease;
use crate::state::{Metadata, State};
use crate::trial::{TrialError, pending, run_pending, try_deadline};
use holdfast_disk::{DiskFile, is_full};
use std::io::{self, BufReader, BufWriter, Read, Write};

const EXPORT: &str = "export";
const DATABASE: &str = "database";

/// Checks before each read or write whether the work may go on.
struct Checked<'a, F> {
    file: F,
    check: Check<'a>,
}

impl<W: Write> Write for Checked<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.check)()?;
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl<R: Read> Read for Checked<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        (self.check)()?;
        self.file.read(into)
    }
}

/// A folder that is removed with this value.
pub(super) struct Scratch<'a> {
    folders: &'a Folders,
    folder: Temporary,
}

impl<'a> Scratch<'a> {
    /// Concurrent work needs different names.
    pub(super) fn new(folders: &'a Folders, name: &str) -> io::Result<Self> {
        check_room(&folders.disk, 0)?;
        Ok(Self { folders, folder: folders.scratch(name)? })
    }

    fn failed(&self, method: &'static str) -> impl FnOnce(Error) -> io::Error {
        move |error| {
            let failure = Failure::new(&self.folders.disk, method, &error);
            let kind =
                if failure.is_full() { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
            io::Error::new(kind, failure.detail)
        }
    }

    /// Imports an export of `len` bytes. Drop the store before this value.
    pub(super) fn import<S: Store>(
        &self,
        from: impl Read,
        len: u64,
        check: Check<'_>,
    ) -> io::Result<S> {
        let disk = &self.folders.disk;
        check_room(disk, len)?;
        let check = &|| check().and_then(|()| check_room(disk, 0));
        let path = format!("{}/{DATABASE}", self.folder.path);
        disk.make_private_dir(&path)?;
        let mut store = S::open(&self.folders.directory(&path)?).map_err(self.failed("open"))?;
        let imported = store
            .import(&mut BufReader::with_capacity(BUFFER_BYTES, Checked { file: from, check }));
        // The store may have wrapped the error of a read.
        imported.map_err(|error| check().err().unwrap_or_else(|| self.failed("import")(error)))?;
        Ok(store)
    }

    fn copy<S: Store>(&self, reader: S::Reader, lease: &Lease) -> io::Result<S> {
        let disk = &self.folders.disk;
        let file = disk.create_private(&format!("{}/{EXPORT}", self.folder.path))?;
        let output = Checked { file: Cursor::new(&file, 0), check: &|| check_room(disk, 0) };
        let mut output = BufWriter::with_capacity(BUFFER_BYTES, output);
        stream::export::<S>(reader, &mut output, &|| lease.check())?;
        lease.release();
        output.flush()?;
        let store = self.import(Cursor::new(&file, 0), file.len()?, &|| lease.check())?;
        // The migration may need the space.
        file.set_len(0).map(|()| store)
    }

    pub(super) fn hash<S: Store>(&self, store: &S, check: Check<'_>) -> io::Result<Hashed> {
        hash::of_export::<S>(store.reader().map_err(self.failed("reader"))?, check)
    }

    /// Takes the same steps as the entry that upgrades the cluster.
    fn migrate<S: Store>(&self, store: &mut S, metadata: &Metadata) -> io::Result<()> {
        let mut transaction = store.begin().map_err(self.failed("begin"))?;
        let mut kind = io::ErrorKind::Other;
        let mut describe = |method: &'static str, error: super::Error| {
            let why = error.to_string();
            kind = self.failed(method)(error).kind();
            why
        };
        let migrated = run_pending::<OnDisk<S>>(metadata, |at| {
            S::migrate(&mut transaction, at).map_err(|error| describe("migrate", error))
        });
        let migrated = migrated.and_then(|()| {
            try_deadline::<OnDisk<S>>(|| {
                S::deadline(&transaction, S::VERSION).map_err(|error| describe("deadline", error))
            })
        });
        migrated.map_err(|why| io::Error::new(kind, why))?;
        let mut state = State { metadata: metadata.clone(), ..State::new(OnDisk::<S>::default()) };
        notes::write_all(&mut transaction, &mut state).map_err(self.failed("set_note"))?;
        S::commit(transaction).map_err(self.failed("commit")).map_err(|error| {
            io::Error::new(error.kind(), format!("its migration does not commit: {error}"))
        })
    }
}

fn uncopied(error: io::Error) -> TrialError {
    TrialError::Unavailable(match is_full(&error) {
        true => format!(
            "its disk has no room to try the migration on a copy ({error}); free some space for the next trial"
        ),
        false => format!("its database cannot be copied to try the migration: {error}"),
    })
}

/// Migrates a copy of the database that `reader` shows, and returns the hash of the result. The copy's folder has this
/// `name`.
pub(super) fn trial<S: Store>(
    folders: &Folders,
    name: &str,
    metadata: &Metadata,
    reader: S::Reader,
    lease: &Lease,
) -> Result<u64, TrialError> {
    // Only the commands or the replies have changed.
    if pending::<OnDisk<S>>(metadata).is_empty() {
        let hashed = hash::of_export::<S>(reader, &|| lease.check());
        return hashed.map(Hashed::hash).map_err(|it| TrialError::Unavailable(it.to_string()));
    }
    let scratch = Scratch::new(folders, name).map_err(uncopied)?;
    let mut store = scratch.copy::<S>(reader, lease).map_err(uncopied)?;
    let hashed = lease.check().and_then(|()| {
        scratch.migrate(&mut store, metadata)?;
        scratch.hash(&store, &|| lease.check())
    });
    hashed.map(Hashed::hash).map_err(|error| match is_full(&error) {
        true => uncopied(error),
        false => TrialError::Failed(error.to_string()),
    })
}
