//! Backups, restores and recoveries of the metadata. None of them touches the records in partitions.

use super::{Builder, Node};
use crate::{Error, ErrorKind, LogPosition};
use futures_util::StreamExt;
use holdfast_env::{self as env, Runtime};
use holdfast_host::clock;
use holdfast_host::internal::FrontEnd;
use holdfast_node::restore::recover::{Consent, recover};
use holdfast_node::restore::{self, RestoreError, ReturningAccess, offline};
use holdfast_service::{Consistency, ExportScope, Service};
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A backup fails if its file accepts nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

impl Node {
    /// Writes an image of the metadata and the streams, as `holdfast export` does. It lacks the records in partitions.
    /// The file is replaced only once the image is verified and durable.
    ///
    /// # Errors
    /// [`ErrorKind::Unavailable`] without a quorum, and [`ErrorKind::Storage`] if the file cannot be written.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<(), Error> {
        let (path, runtime) = (path.as_ref().to_owned(), Runtime::current());
        let name = path.file_name().and_then(|it| it.to_str()).map(str::to_owned);
        let name =
            name.ok_or_else(|| Error::new(ErrorKind::Invalid, "give a file name in UTF-8"))?;
        let export = |it: Service, cx, _| async move {
            it.export(&cx, Consistency::Linearizable, ExportScope::WHOLE, STALL_TIMEOUT).await
        };
        let mut parts = Box::pin(self.command(Some("export"), export).await?.value);
        blocking(move || {
            let failed = |why| {
                RestoreError::Environment(
                    format!("cannot write the backup {}: {why}", path.display()).into(),
                )
            };
            let parent = path.parent().filter(|parent| !parent.is_empty());
            let disk = env::open_disk(parent.unwrap_or(Path::new("."))).map_err(failed)?;
            let partial = format!("{name}.{:016x}.tmp", clock::random_u64().map_err(failed)?);
            let parts = std::iter::from_fn(|| runtime.block_on(parts.next()));
            restore::recover::write_image(
                &disk,
                [&partial, &name],
                parts.map(|it| it.map_err(failed)),
                failed,
            )
        })
        .await
    }
}

/// These work on the directory of a stopped node. Call them once, and never at every start. If one is interrupted, repeat
/// it. They fail with [`ErrorKind::Storage`] if the disk fails or the directory does not allow the step.
#[allow(clippy::missing_errors_doc, reason = "they are the same for all methods")]
impl Builder {
    /// Moves the Raft state into a folder of the data directory, and returns that folder unless there was no state. The
    /// node can then [join](Node::join) a cluster with its records, [replace](Node::replace) a member, or be restored.
    pub async fn set_aside(&self) -> Result<Option<PathBuf>, Error> {
        let (_, dir) = self.home()?;
        blocking(move || Ok(restore::set_aside(&dir)?.map(|folder| dir.join(folder)))).await
    }

    /// Makes this node the only member of a new cluster with the state of a [backup](Node::backup). Stop the old cluster
    /// and call [`Builder::set_aside`] on every node first. Then restore one of them, and let the others join it.
    ///
    /// A backup that may bring back revoked access needs [`Builder::accept_returning_access`].
    pub async fn restore(&self, backup: impl AsRef<Path>) -> Result<(), Error> {
        let ((name, dir), path) = (self.home()?, backup.as_ref().to_owned());
        let unreadable = |path: &Path, why| {
            RestoreError::Environment(format!("cannot read {}: {why}", path.display()).into())
        };
        let access = self.returning_access;
        blocking(move || {
            let file = File::open(&path).map_err(|why| unreadable(&path, why))?;
            let mut image = BufReader::new(file);
            restore::import_named(&mut image, "the backup", &dir, &name, access).map(drop)
        })
        .await
    }

    /// Lets [`Builder::restore`] bring back users, tokens, passwords or rights that may have been revoked since the
    /// backup. Without it, the error lists them. **Repeat those revocations before clients can connect.**
    pub fn accept_returning_access(mut self, accept: bool) -> Self {
        self.returning_access =
            if accept { ReturningAccess::Accept } else { ReturningAccess::Reject };
        self
    }

    /// Lets [`Builder::last_entry`] and [`Builder::recover`] use a member that is fenced, has corrupt entries, was
    /// removed or has lost its streams. **It may lack acknowledged changes that another member or a backup has.**
    pub fn accept_loss(mut self, accept_loss: bool) -> Self {
        self.accept_loss = accept_loss;
        self
    }

    /// Returns the last entry of the metadata, without changing the directory.
    pub async fn last_entry(&self) -> Result<LogPosition, Error> {
        let (_, dir) = self.home()?;
        let accept_loss = self.accept_loss;
        let read = move || offline::state(&dir, 0, accept_loss, false);
        blocking(move || read().map(|state| LogPosition::of(state.last))).await
    }

    /// Makes this member the only voter, after a majority was permanently lost. **Changes that it had not received are
    /// lost**, so choose the survivor with the greatest [last entry](Builder::last_entry). The others join it after
    /// [`Builder::set_aside`]. A fenced or corrupt member needs [`Builder::accept_loss`].
    pub async fn recover(&self) -> Result<(), Error> {
        let (_, dir) = self.home()?;
        let consent = Consent { others_are_lost: true, accept_loss: self.accept_loss };
        blocking(move || recover(&dir, consent, &mut |_, _| {}).map(drop)).await
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, RestoreError> + Send + 'static,
) -> Result<T, Error> {
    let done = env::blocking(work).await.map_err(|why| Error::new(ErrorKind::Stopped, why))?;
    done.map_err(|why| Error::of_fault(ErrorKind::Storage, FrontEnd::Broker, &why))
}
