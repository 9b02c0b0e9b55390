//! Backups, restores, and recovery after a lost quorum.

use crate::builder::Builder;
use crate::error::{Error, ErrorKind};
use crate::host::Host;
use holdfast_consensus::LogId;
use holdfast_durable::internal::{BackupCall, write_first_backup};
use holdfast_durable::replicated::Replicated;
use holdfast_durable::store::{RealDisk, Store};
use holdfast_env::{self as env, clock};
use holdfast_host::{HostError, restore};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, io};

/// The position of an entry in the log. Of two members of a cluster, the one with the greater last position is more up
/// to date.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    /// The term of the leader that wrote the entry. It is compared first.
    pub term: u64,
    /// The entry's [index](crate::Context::index).
    pub index: u64,
}

impl LogPosition {
    pub(crate) const fn of(id: LogId) -> Self {
        Self { term: id.term.0, index: id.index.0 }
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "term {}, index {}", self.term, self.index)
    }
}

impl<A: Replicated> Host<A> {
    /// Writes the state to a file for [`Builder::restore_from`], and returns its last entry. It works on any member, and
    /// includes every command that was committed before the call. The timeout applies only until the writing starts.
    ///
    /// The file is checksummed, readable only by its owner, and replaced atomically. A crash can leave a `.tmp` file
    /// beside it. Without [`App::cheap_clone`](crate::App::cheap_clone), this member applies no commands while a state in memory is written.
    ///
    /// # Errors
    /// [`ErrorKind::Unavailable`] without a quorum, and [`ErrorKind::Storage`] if the file cannot be written.
    /// [`ErrorKind::Invalid`] if the cluster has additional Raft groups, which a backup would omit, or if
    /// [its import](Store::VERIFY_BACKUPS) fails.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<LogPosition, Error> {
        let path = path.as_ref().to_owned();
        let view = self.inner.view().clone();
        self.catch_up().await?;
        let call = BackupCall::default();
        let _abandon = AbandonOnDrop(Arc::clone(&call.is_abandoned));
        let written = blocking(move || {
            write_to(&path, |disk, name, nonce| {
                restore::export(&view, disk, name, &BackupCall { nonce, ..call })
            })
        });
        tokio::select! {
            biased;
            written = written => written,
            error = self.ended(), if A::IS_DATABASE => Err(error),
        }
    }
}

/// Ends the export for a call that was cancelled.
struct AbandonOnDrop(Arc<AtomicBool>);

impl Drop for AbandonOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// `write` gets the directory, the name of the file, and a random number.
fn write_to(
    path: &Path,
    write: impl FnOnce(&RealDisk, &str, u64) -> io::Result<LogId>,
) -> Result<LogId, Error> {
    let failed =
        |kind, why| Error::new(kind, format!("cannot write the backup {}: {why}", path.display()));
    let name = path.file_name().and_then(OsStr::to_str);
    let name =
        name.ok_or_else(|| failed(ErrorKind::Invalid, "give a file name in UTF-8".to_owned()))?;
    let parent = path.parent().filter(|parent| !parent.is_empty());
    env::open_disk(parent.unwrap_or(Path::new(".")))
        .and_then(|disk| write(&disk, name, clock::random_u64()?))
        .map_err(|error| match error.kind() {
            io::ErrorKind::Unsupported | io::ErrorKind::InvalidData => {
                failed(ErrorKind::Invalid, error.to_string()).caused_by(error)
            }
            io::ErrorKind::WouldBlock => failed(ErrorKind::Unavailable, error.to_string()),
            _ => failed(
                ErrorKind::Storage,
                format!("{error}; if the disk is the cause, choose a file in a writable directory with free space"),
            )
            .caused_by(error),
        })
}

impl Builder {
    /// Bootstraps a new cluster with the state in a file from [`Host::backup`]. Stop the old cluster first.
    ///
    /// Give every [initial member](Builder::initial_members) an empty directory and a copy of the same file. While one
    /// has another backup or none, they wait and report that. The file is not read by a member that already belongs to
    /// a cluster, or that lists only other members, so the setting can stay. It does take effect again if every member
    /// loses its directory.
    ///
    /// Log time and remembered request ids continue from the backup. The [index](crate::Context::index) jumps ahead
    /// with the time, so with a correct clock it also exceeds the indexes that were lost.
    ///
    #[doc = example!("restore_from")]
    pub fn restore_from(self, path: impl Into<PathBuf>) -> Self {
        Self { inner: self.inner.restore_from(path.into()), ..self }
    }

    /// Writes a backup of a database that is not replicated yet, so that a new cluster can start from it with
    /// [`Builder::restore_from`]. It calls [`Store::export`] with the reader, and does not use the data directory.
    ///
    /// The data must have the layout of [`Store::VERSION`], because the cluster starts at that version and runs no
    /// migration. Every initial member needs a copy of the same file.
    ///
    /// # Errors
    /// [`ErrorKind::Storage`] if the export fails, or the file cannot be written. [`ErrorKind::Invalid`] if
    /// [its import](Store::VERIFY_BACKUPS) fails, which is tried in a temporary folder beside the file.
    pub async fn create_backup<S: Store>(
        &self,
        reader: S::Reader,
        path: impl AsRef<Path>,
    ) -> Result<(), Error> {
        let path = path.as_ref().to_owned();
        let settings = self.inner.given_store_settings().clone();
        let write = move |disk: &RealDisk, name: &str, nonce| {
            restore::replace_with(disk, name, nonce, |file| {
                write_first_backup::<S>(reader, &settings, disk, file, nonce)
            })
        };
        blocking(move || write_to(&path, write)).await.map(drop)
    }

    /// Lets [`Builder::last_entry`] and [`Builder::recover`] use a member that is fenced, has corrupt entries in its
    /// log, or was removed. Its state then ends before the first entry that cannot be read, and **may lack acknowledged
    /// commands that another member or a backup has.** Compare those first. It has no effect on a start.
    pub fn accept_loss(self, accept_loss: bool) -> Self {
        Self { accept_loss, ..self }
    }

    /// Returns the last entry of this stopped member, without changing its directory. Compare the survivors of a cluster
    /// before you [recover](Builder::recover) one. For a [`Store`](crate::Store), both need room for a temporary copy of
    /// the database.
    ///
    /// # Errors
    /// As [`Builder::recover`].
    pub async fn last_entry<A: Replicated>(&self) -> Result<LogPosition, Error> {
        let builder = self.inner.clone();
        let accept_loss = self.accept_loss;
        let read = move || {
            let (disk, options) = builder.directory(accept_loss)?;
            restore::last_entry::<A>(&disk, &options)
        };
        blocking(move || read().map_err(|error| Error::of_host(&error))).await
    }

    /// Makes this stopped member the only voter, after a majority was permanently lost. Returns its last entry.
    ///
    /// Call it once, on the survivor with the greatest [last entry](Builder::last_entry), and never at every start. Then
    /// start this member, and [join](Host::join) the others after [`Builder::set_aside`]. Members with their old state are rejected, but a
    /// majority of them would continue the old cluster on their own, so keep them stopped.
    ///
    /// Every command in this member's log takes effect, committed or not. **Commands that it had not received are
    /// lost.** Indexes jump as in [`Builder::restore_from`]. The old files are kept in `before-recovery-N` in the data
    /// directory. If the call is interrupted, repeat it.
    ///
    #[doc = example!("recover")]
    ///
    /// # Errors
    /// [`ErrorKind::Storage`] if the disk fails. Also, with the directory unchanged, if the member is running, its
    /// state cannot be opened, it was stopped because a majority had another state, or its cluster has additional Raft
    /// groups. Without [`Builder::accept_loss`], the same applies if it is fenced, has corrupt entries or was removed.
    pub async fn recover<A: Replicated>(&self) -> Result<LogPosition, Error> {
        let builder = self.inner.clone();
        let accept_loss = self.accept_loss;
        let recover = move || {
            let (disk, options) = builder.directory(accept_loss)?;
            let epoch = clock::random_u64().map_err(HostError::Random)?;
            restore::recover::<A>(&disk, &options, epoch, clock::wall_millis())
        };
        blocking(move || recover().map_err(|error| Error::of_host(&error))).await
    }

    /// Makes this stopped member empty, so that it can [join](Host::join), [replace](Host::replace) itself or
    /// [restore](Builder::restore_from) a backup, also under another name. Never call it at every start.
    ///
    /// The Raft state of all its groups moves into `before-recovery-N` in the data directory, even if it is corrupt.
    /// Nothing is removed, and other files stay in place. Returns that folder, or `None` if there was no state. If the
    /// call is interrupted, repeat it.
    ///
    #[doc = example!("set_aside")]
    ///
    /// # Errors
    /// [`ErrorKind::Storage`] if the member is running, or the disk fails.
    pub async fn set_aside(&self) -> Result<Option<PathBuf>, Error> {
        let builder = self.inner.clone();
        let moved = env::blocking(move || {
            let (disk, _) = builder.directory(false)?;
            Ok(restore::files::set_aside(&disk)?.map(|folder| disk.root().join(folder)))
        });
        let moved = moved.await.map_err(|why| Error::new(ErrorKind::Stopped, why))?;
        moved.map_err(|error: HostError| Error::of_host(&error))
    }
}

async fn blocking(
    work: impl FnOnce() -> Result<LogId, Error> + Send + 'static,
) -> Result<LogPosition, Error> {
    let done = env::blocking(work).await.map_err(|why| Error::new(ErrorKind::Stopped, why))?;
    done.map(LogPosition::of)
}
