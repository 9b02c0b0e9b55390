//! Watching keys: every committed change once and in log order, across node failures.
//!
//! ```no_run
//! # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
//! let mut watch = client.watch("app/", None).await?;
//! loop {
//!     let event = watch.next().await?;
//!     println!("{}: {:?}", event.position, event.changes);
//! }
//! # }
//! ```
//!
//! A [`Watch`] reads `GET /v1/watch` from one node. If that node stops, hangs or loses its quorum, the watch
//! resumes at another node after the last event. It never skips a change: if it cannot resume, it returns an error.

pub(crate) mod connection;
pub(crate) mod events;
mod follower;
mod position;

pub use connection::Endpoint;
pub use position::Position;

use crate::{Client, Error};
use bytes::Bytes;
use follower::Follower;
use holdfast_env::TaskSet;
use std::time::Duration;
use tokio::sync::mpsc;

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// The key was written.
    Put {
        /// The key.
        key: Bytes,
        /// Its new value.
        value: Bytes,
    },
    /// The key was deleted, or it expired.
    Delete {
        /// The key.
        key: Bytes,
    },
}

/// The changes that one log entry made to the watched keys. A transaction is one event.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The position of the entry. Store it to resume after this event.
    pub position: Position,
    /// The changes, in the order in which they were applied.
    pub changes: Vec<Change>,
    /// The event as the HTTP API sends it.
    pub json: String,
}

/// What [`Watch::update`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// Watched keys changed.
    Changed(Event),
    /// All changes up to this position were delivered.
    Progress(Position),
    /// The connection was lost for this reason, and the watch is reconnecting.
    Reconnecting(String),
}

/// A running watch. Dropping it closes its connection.
///
/// It buffers only a few events. If the program reads too slowly, later events stay in the log of the cluster until
/// they are compacted.
#[derive(Debug)]
pub struct Watch {
    updates: mpsc::Receiver<Update>,
    /// The task that reads from the nodes. It returns the error that ended the watch.
    task: TaskSet<Error>,
    failure: Option<Error>,
    position: Position,
    partial: bool,
}

impl Client {
    /// Watches the keys that start with `prefix`. The first event is the first change after `after`, or after this
    /// call if that is `None`.
    ///
    /// To keep a copy of some keys, [list](Client::list) them and watch after the position of the listing.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn watch(&self, prefix: &str, after: Option<Position>) -> Result<Watch, Error> {
        let (targets, token) = self.targets();
        let endpoints = targets.into_iter().map(|to| Endpoint::of(to, token.clone()));
        Watch::open(endpoints.collect(), prefix, after, self.timeout()).await
    }
}

impl Watch {
    /// Like [`Client::watch`], without a [`Client`]. These endpoints may be HTTP proxies. The watch fails if none of
    /// them accepts it within `timeout`, at the start or after a lost connection.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there is no endpoint; otherwise as [`Watch::next`].
    pub async fn open(
        endpoints: Vec<Endpoint>,
        prefix: &str,
        after: Option<Position>,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let mut follower = Follower::new(endpoints, prefix, after, timeout)?;
        let connection = follower.connect().await?;
        let (position, partial) = (connection.position, connection.partial);
        let (sender, updates) = mpsc::channel(1);
        let task = TaskSet::of(follower.run(connection, sender));
        Ok(Self { updates, task, failure: None, position, partial })
    }

    /// Waits for the next change. This method is cancel safe.
    ///
    /// # Errors
    /// Every error ends the watch, and later calls return it again.
    ///
    /// - [`Error::Unreachable`]: no node accepted the watch within the timeout. Open a new watch after
    ///   [`Watch::position`]; no change is lost.
    /// - [`Error::Refused`] with the code `compacted`: the nodes no longer have the next changes. List the keys again.
    /// - [`Error::Refused`] with `history_changed`: the cluster was recovered or imported, so changes that were
    ///   delivered may be undone. List the keys again.
    /// - [`Error::Refused`] with `forbidden` or `unauthorized`: the user may not read the keys, or lost that right.
    pub async fn next(&mut self) -> Result<Event, Error> {
        loop {
            if let Update::Changed(event) = self.update().await? {
                return Ok(event);
            }
        }
    }

    /// Like [`Watch::next`], but also reports progress and lost connections.
    ///
    /// # Errors
    /// As [`Watch::next`].
    pub async fn update(&mut self) -> Result<Update, Error> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let Some(update) = self.updates.recv().await else {
            let failure = match self.task.join_next().await {
                Some(Ok(failure)) => failure,
                _ => Error::Unreachable("the task of the watch was aborted".to_owned()),
            };
            return Err(self.failure.insert(failure).clone());
        };
        if let Update::Changed(Event { position, .. }) | Update::Progress(position) = &update {
            self.position = *position;
        }
        Ok(update)
    }

    /// The position up to which all changes were returned.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.position
    }

    /// True if the user could read only some keys of the prefix when the watch was opened. The others are left out.
    #[must_use]
    pub const fn is_partial(&self) -> bool {
        self.partial
    }
}
