//! A state in your own database. The `holdfast` crate exports these items.
//!
//! A store uses the same entries and results as an application in memory. Its initial state is the
//! value `{"holdfast_store": "Database"}`.

pub(crate) mod backup;
mod check;
mod failure;
mod folders;
mod hash;
mod hosting;
pub(crate) mod machine;
mod notes;
mod scratch;
pub(crate) mod settings;
mod space;
mod stream;
mod transaction;

pub use check::check;
pub use holdfast_disk::{Disk, DiskFile, Mode, RealDisk, RealFile};

use crate::application::Context;
use folders::Folders;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use settings::StoreSettings;
use std::any::Any;
use std::io::{Read, Write};
use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

/// A failure of the database on this member. It may have any type. The member reports a full disk if that has almost
/// no free space, or if the error is caused by an [`std::io::Error`] of the kind `StorageFull`.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// The result of a [`Store`]'s method.
pub type Result<T> = std::result::Result<T, Error>;

/// The key and the value of a row that Holdfast keeps in your database. A key has at most 32 bytes.
pub type Note = (Vec<u8>, Vec<u8>);

/// A database that Holdfast replicates. Start it as [`OnDisk<Self>`](OnDisk).
///
/// Holdfast applies each batch of commands in one transaction. It also writes its *notes* there: rows that say which
/// entries and requests the database holds. Data and notes commit together, so a command takes effect once, whatever
/// crashes. Keep the notes in a table of their own, and do not interpret them.
///
/// An `Err` means that this member's database has failed. Holdfast drops the store, opens it again and retries, and the
/// member is not ready meanwhile. So reject an invalid command with a reply: an `Err` that the command itself causes
/// blocks every member until you deploy a fix.
///
/// [`check`] tests an implementation.
pub trait Store: Sized + Send + Sync + 'static {
    /// A request to change the data.
    type Command: Serialize + DeserializeOwned;
    /// The response to a command.
    type Reply: Serialize + DeserializeOwned;
    /// A write transaction. Dropping it must roll it back.
    type Transaction<'a>;
    /// A view that later transactions do not change, such as a read transaction. It must not block them.
    type Reader: Send + 'static;

    /// Identifies the application, so that no other one opens its data or joins its cluster. Never change it.
    const NAME: &'static str;
    /// The version of this build, at most 254. Raise it when you change a type, a table or the behavior. Once every member
    /// runs it, the cluster [migrates](Store::migrate), and older builds can neither join nor restart.
    const VERSION: u16 = 0;
    /// How long the cluster remembers a request id and its reply, in log time.
    const RETRY_WINDOW: Duration = Duration::from_secs(600);
    /// Makes every backup prove that it can be restored: the member imports it into a temporary database, and compares
    /// that one's export with it. This takes the time and the space of an import. If you turn it off, a backup that
    /// succeeds may be unusable.
    const VERIFY_BACKUPS: bool = true;

    /// The oldest version that can apply this command. The command is rejected while a member is older.
    fn needs(command: &Self::Command) -> u16 {
        let _ = command;
        0
    }

    /// Opens the database in `directory`, or creates it there with only the table for the notes.
    ///
    /// Keep every file in that directory, and store no absolute path: Holdfast renames and copies it while the store is
    /// closed. A member may have several stores open, in different directories. After a crash or an error, the database
    /// must open at a committed transaction that is not older than the last [sync](Store::sync).
    fn open(directory: &Directory) -> Result<Self>;

    /// Starts a transaction.
    fn begin(&mut self) -> Result<Self::Transaction<'_>>;

    /// Creates or changes the tables for [`Context::version`]. It runs once for each version from 0 on, in ascending
    /// order, and at the same log index on all members. A new cluster runs all of them, so keep the old ones.
    ///
    /// Before an upgrade, each member runs and commits it on a copy of its database, which it makes by an export and an
    /// import. An error or a panic there keeps the cluster at its version.
    fn migrate(transaction: &mut Self::Transaction<'_>, context: &Context) -> Result<()>;

    /// Applies a committed command.
    ///
    /// It must be deterministic: no clock, no randomness, and no I/O besides the transaction. Later versions must apply
    /// it in the same way until [`Context::version`] reaches them. The transaction may hold other commands too, so a
    /// command that is rejected must undo its own changes.
    fn apply(
        transaction: &mut Self::Transaction<'_>,
        command: Self::Command,
        context: &Context,
    ) -> Result<Self::Reply>;

    /// The next [log time](Context::time) at which the data needs [`Store::deadline_command`], such as the end of the
    /// earliest lease. The tables are those of `version`, which is the [cluster's version](Context::version).
    ///
    /// The leader commits that command once the deadline has passed. Every member calls this method again at that entry,
    /// and applies the command only if a deadline is still due. So the command never runs early, twice, or for a deadline
    /// that another command has removed. A restart of all members delays it by at most five seconds plus the outage.
    /// That outage includes any time in which the cluster rejects commands, as it does while its state is in dispute.
    ///
    /// The rules of [`Store::apply`] hold here too, and it must not write. It runs at the end of every transaction, so
    /// give it an index.
    fn deadline(transaction: &Self::Transaction<'_>, version: u16) -> Result<Option<Duration>> {
        let _ = (transaction, version);
        Ok(None)
    }

    /// The command for a [deadline](Store::deadline). It must handle what is due at [`Context::time`], so that the
    /// deadline moves or disappears. Otherwise the leader keeps committing it.
    ///
    /// In the upgrade that adds this method, deadlines start once the cluster has moved to the new version. Later
    /// versions must return the same command.
    fn deadline_command() -> Option<Self::Command> {
        None
    }

    /// Writes a note in the transaction. With `None`, it removes the note if that exists.
    fn set_note(
        transaction: &mut Self::Transaction<'_>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()>;

    /// Commits the data and the notes atomically. It need not sync, because the Raft log has the commands.
    ///
    /// It may sync, so an error counts as a failed sync. A command could cause it on every member, so Holdfast
    /// keeps the files and rewrites them.
    fn commit(transaction: Self::Transaction<'_>) -> Result<()>;

    /// Makes every committed transaction durable. This member applies no commands meanwhile.
    ///
    /// If it fails while the disk is not full, Holdfast never opens these files again. It rebuilds the database from the
    /// snapshot and the log.
    fn sync(&self) -> Result<()>;

    /// Returns all notes, in any order.
    fn notes(&self) -> Result<Vec<Note>>;

    /// Returns a view of all committed transactions.
    fn reader(&self) -> Result<Self::Reader>;

    /// Writes all data except the notes, for a snapshot, a backup or a comparison. Commands continue meanwhile.
    ///
    /// Members compare their exports, so equal data must give equal bytes. Write the rows in order; do not copy the
    /// database's files.
    ///
    /// A write fails once the export is cancelled, for example because the member stops. Return that error.
    fn export(reader: Self::Reader, to: &mut dyn Write) -> Result<()>;

    /// Fills a store that was just created from an export, including its tables. It may use several transactions.
    ///
    /// The export may be of an earlier version, and must then stay at that version. During a rolling upgrade, it may
    /// also come from the next build.
    fn import(&mut self, from: &mut dyn Read) -> Result<()>;
}

/// The directory of one database.
#[derive(Clone, Debug)]
pub struct Directory {
    disk: RealDisk,
    settings: StoreSettings,
}

impl Directory {
    /// Its path.
    ///
    /// # Panics
    /// In a simulation, which has no real files. Use [`Directory::disk`] there.
    #[must_use]
    pub fn path(&self) -> &Path {
        assert!(
            !self.disk.is_simulated(),
            "a simulated store has no path; let it use `Directory::disk`, or test it with `store::check`"
        );
        self.disk.root()
    }

    /// Its files through the [`Disk`] trait. A store that uses only this also runs in the simulator.
    #[must_use]
    pub const fn disk(&self) -> &RealDisk {
        &self.disk
    }

    /// The value that the program has passed to `Builder::store_settings`. It is `None` without one, and in [`check`].
    ///
    /// # Panics
    /// If that value has another type.
    #[must_use]
    pub fn settings<T: Any>(&self) -> Option<&T> {
        self.settings.get()
    }
}

#[derive(Serialize, Deserialize)]
enum Kind {
    Database,
}

/// The state of a host that replicates the [`Store`] `S`. A reader gets a reference to it, which dereferences to `S`.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct OnDisk<S> {
    /// The first entry of a cluster records this, so that no application in memory takes the cluster for its own.
    holdfast_store: Kind,
    /// `None` during a batch, after an error, and after the member has stopped.
    #[serde(skip)]
    store: Option<S>,
    /// Where it may be copied to. `None` until a database has been opened.
    #[serde(skip)]
    folders: Option<Folders>,
}

impl<S> Default for OnDisk<S> {
    /// A value without a database. Only a host provides one.
    fn default() -> Self {
        Self { holdfast_store: Kind::Database, store: None, folders: None }
    }
}

impl<S> Deref for OnDisk<S> {
    type Target = S;

    fn deref(&self) -> &S {
        self.store.as_ref().expect("a host calls readers only while the database is open")
    }
}

impl<S> std::fmt::Debug for OnDisk<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OnDisk").finish_non_exhaustive()
    }
}
