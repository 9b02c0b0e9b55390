//! A partition copy on this node, and the gate through which the broker's writes pass.

use super::storage;
use crate::error::{Error, Kind};
use crate::node::copy::has_file;
use crate::node::disk_work::in_directory;
use crate::node::{Node, Partitions};
use holdfast_env as env;
use holdfast_fsm::records::{CopyStamp, Link};
use holdfast_log::{Disk, disk::atomic_file};
use holdfast_partitions::guard::{Claim, Keep};
use holdfast_partitions::plane::{Cursor, Lease};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::RwLock;

/// The empty file that shows that a broker uses a copy. Nodes move a copy without files by themselves.
const IN_USE: &str = "in-use";

/// What a node may do with its copy of a partition.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// The partition is moving to this node, and its owner is sending the records.
    Arriving,
    /// It rejects writes. Either a leader has yet to confirm that this node owns it, or its last records are moving away.
    Paused,
    /// It accepts writes.
    Open,
    /// It accepts writes while its records are copied to another node.
    Leaving,
    /// It has moved or was deleted. Release its files, but do not delete them: the node does that when it is safe.
    Gone,
}

impl State {
    /// True if the copy accepts writes.
    #[must_use]
    pub const fn is_writable(self) -> bool {
        matches!(self, Self::Open | Self::Leaving)
    }
}

/// A partition copy on this node.
pub struct LocalCopy {
    node: Arc<Node>,
    partitions: Partitions,
    stamp: CopyStamp,
    directory: PathBuf,
    lease: Lease,
    /// Each write holds this shared. Invariant: the state changes only while it is held exclusively.
    gate: Arc<RwLock<()>>,
    state: Mutex<State>,
}

impl LocalCopy {
    /// Marks the directory as used.
    ///
    /// Invariant: the mark is durable before the barrier that opens the copy. So either a node that would move it as
    /// empty sees the mark, or that barrier shows the move.
    pub(super) fn open(
        node: &Arc<Node>,
        partitions: &Partitions,
        stamp: CopyStamp,
        lease: Lease,
        state: State,
    ) -> Result<Self, Error> {
        let (directory, _pin) = (partitions.directory(&stamp), lease.enter().map_err(storage)?);
        let disk = env::open_disk(&directory).map_err(storage)?;
        match has_file(&node.config().data_dir, lease.place(), IN_USE) {
            // An earlier process may have been killed before this sync.
            true => disk.sync_dir(""),
            false => atomic_file::replace(&disk, IN_USE, &[]),
        }
        .map_err(storage)?;
        let (node, partitions) = (Arc::clone(node), partitions.clone());
        let (gate, state) = (Arc::default(), Mutex::new(state));
        Ok(Self { node, partitions, stamp, directory, lease, gate, state })
    }

    /// Its identity.
    #[must_use]
    pub const fn stamp(&self) -> &CopyStamp {
        &self.stamp
    }

    /// Its state, which may change at any time.
    #[must_use]
    pub fn state(&self) -> State {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Its directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Changes the state once the writes in progress have ended.
    pub(super) async fn set_state(&self, state: State) {
        let _exclusive = self.gate.write().await;
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }

    /// Runs `work` on a blocking thread. The directory stays in place meanwhile.
    ///
    /// # Errors
    /// The copy is gone, or `work` panicked.
    pub async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let copy = Arc::clone(self);
        in_directory(&self.node, move || {
            let pin = copy.lease.enter().ok().filter(|_| copy.state() != State::Gone);
            let _pin = pin.ok_or_else(|| copy.rejection(State::Gone))?;
            Ok(work(&copy.directory))
        })
        .await
    }

    /// Like [`LocalCopy::read`], if the copy accepts writes. A move includes everything that `work` appends.
    ///
    /// # Errors
    /// The copy accepts no writes, or `work` panicked.
    pub async fn write<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let shared = Arc::clone(&self.gate).read_owned().await;
        if !self.state().is_writable() || self.node.published().is_ending() {
            return Err(self.rejection(self.state()));
        }
        // The job owns the lock, because it continues if this future is dropped.
        self.read(move |directory| (work(directory), shared).0).await
    }

    /// Appends a batch that starts at `first`, unless it is a duplicate or leaves a gap. Returns the new length.
    pub(super) async fn receive(
        self: &Arc<Self>,
        first: u64,
        length: impl Fn(&Path) -> io::Result<u64> + Send + 'static,
        append: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<u64, Error> {
        let exclusive = Arc::clone(&self.gate).write_owned().await;
        if self.state() != State::Arriving {
            return Err(Error::unavailable(format!("{} is not arriving", self.stamp.placed.name)));
        }
        let work = move |directory: &Path| {
            let _exclusive = exclusive;
            if length(directory)? == first {
                append(directory)?;
            }
            length(directory)
        };
        self.read(work).await?.map_err(storage)
    }

    fn rejection(&self, state: State) -> Error {
        let why = match state {
            _ if self.node.published().is_ending() => "is on a node that is stopping",
            State::Arriving => "has not arrived on this node yet; write to its owner",
            State::Gone => "is no longer on this node; look up its owner",
            _ => "is paused until its move ends or a leader confirms its owner; try again",
        };
        Error::unavailable(format!("{} {why}", self.stamp.placed.name))
    }

    /// Returns the next record for the child of a link. The cursor of a new link is created, and replaces that of an
    /// earlier link, only with a permit.
    ///
    /// # Errors
    /// The guard keeps the cursor, or the copy is gone.
    pub async fn cursor(self: &Arc<Self>, link: &Link) -> Result<u64, Error> {
        self.with_cursor(link, |copy, link| {
            let (plane, stamp) = (copy.partitions.plane(), &copy.stamp);
            let seen = plane.cursor(stamp, &link.child)?;
            if let Some(seen) = seen.as_ref().filter(|seen| seen.cursor.attachment == link.stamp) {
                return Ok(seen.cursor.next);
            }
            let file = seen.as_ref().map(|seen| seen.cursor.attachment.clone());
            let claim = Claim::Current { attachment: link.stamp.clone(), file };
            let (permit, view) =
                (copy.partitions.permit(claim)?, copy.partitions.reconciler.metadata());
            let start = cursor(link, link.tail(stamp.partition));
            plane.replace_cursor(permit, view, stamp, &link.child, seen.as_ref(), &start)?;
            Ok(start.next)
        })
        .await
    }

    /// Records that the child of a link has all records before `next`.
    ///
    /// # Errors
    /// The cursor is ahead or belongs to another link, or the copy is gone.
    pub async fn advance(self: &Arc<Self>, link: &Link, next: u64) -> Result<(), Error> {
        let advance = move |copy: &Self, link: &Link| match copy.partitions.plane().advance_cursor(
            &copy.stamp,
            &link.child,
            &cursor(link, next),
        ) {
            Err(Keep::Changed) => Ok(false),
            advanced => advanced.map(|()| true),
        };
        let why =
            || format!("the cursor of {} is ahead, or belongs to another link", link.child.name);
        self.with_cursor(link, advance).await?.ok_or_else(|| Error::conflict(why()))
    }

    /// The current links that have a cursor here, each with its next record.
    pub(super) async fn cursors(self: &Arc<Self>) -> Result<Vec<(Link, u64)>, Error> {
        let copy = Arc::clone(self);
        self.read(move |_| {
            let mut all = Vec::new();
            for link in copy.partitions.reconciler.metadata().children(&copy.stamp.topic)?.value {
                match copy.partitions.plane().cursor(&copy.stamp, &link.child) {
                    Ok(Some(it)) if it.cursor.attachment == link.stamp => {
                        all.push((link, it.cursor.next))
                    }
                    // Without its cursor the child gets records again, but misses none.
                    Ok(_) | Err(Keep::BadStamp(_)) => {}
                    Err(why) => return Err(storage(why)),
                }
            }
            Ok(all)
        })
        .await?
    }

    /// Stores one of the owner's [`LocalCopy::cursors`].
    pub(super) async fn receive_cursor(
        self: &Arc<Self>,
        child: String,
        attachment: u64,
        next: u64,
    ) -> Result<(), Error> {
        let copy = Arc::clone(self);
        self.read(move |_| {
            let link = copy.partitions.reconciler.metadata().link(&child)?.value;
            let link = link.filter(|it| it.stamp.incarnation == attachment);
            let link =
                link.ok_or_else(|| Error::unavailable(format!("the link of {child} has changed")))?;
            let plane = copy.partitions.plane();
            plane.receive_cursor(&copy.stamp, &link.child, &cursor(&link, next)).map_err(storage)
        })
        .await?
    }

    async fn with_cursor<T: Send + 'static>(
        self: &Arc<Self>,
        link: &Link,
        work: impl FnOnce(&Self, &Link) -> Result<T, Keep> + Send + 'static,
    ) -> Result<T, Error> {
        let (copy, owned) = (Arc::clone(self), link.clone());
        let result = self.read(move |_| work(&copy, &owned)).await?;
        result.map_err(|why| kept(&format!("the cursor of {}", link.child.name), &why))
    }
}

fn cursor(link: &Link, next: u64) -> Cursor {
    Cursor { attachment: link.stamp.clone(), parent: link.parent.clone(), next }
}

/// The error for data that the deletion guard keeps. Its code is [`KEPT`] if a later attempt may succeed.
#[must_use]
pub fn kept(what: &str, why: &Keep) -> Error {
    let message = format!("the guard keeps {what}: {why}");
    match why {
        Keep::Disk(_) => storage(message),
        _ if why.is_quarantine() => Error::conflict(message),
        _ => Error::new(Kind::Conflict, KEPT, message).not_committed(),
    }
}

/// The code of an error from [`kept`].
pub const KEPT: &str = "kept";
