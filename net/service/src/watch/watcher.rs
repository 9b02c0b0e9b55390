//! One watch.
//!
//! The connection pulls each chunk when it has room for it. Between chunks a watcher holds only its cursor, and the
//! log is its queue. So a slow watcher uses little memory and delays no other watcher.

use super::filter::Filter;
use super::{Encoder, PROGRESS_EVERY, confirm_current};
use crate::Context;
use futures_util::stream::{Stream, StreamExt, iter, unfold};
use holdfast_consensus::Index;
use holdfast_env::{sleep, timeout_at};
use holdfast_host::clock;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::{History, Missing, Node, Page};
use holdfast_node::store::open_view;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The pause before a failed read of the log is retried, and the number of retries.
const RETRY: (Duration, usize) = (Duration::from_millis(50), 40);

/// How soon `progress` reports entries that the watcher has skipped. A client resumes from the last position that it
/// received, which must not fall behind the compaction of a busy log.
const REPORT_SKIPPED_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Watcher<E> {
    node: Arc<Node>,
    history: Arc<History>,
    /// The last entry that can be read.
    readable: watch::Receiver<Index>,
    /// The applied index at the last check of the log, and the time of that check.
    applied: (Index, Instant),
    cx: Context,
    filter: Filter,
    cursor: E,
}

impl<E: Encoder> Watcher<E> {
    pub(super) fn new(
        node: Arc<Node>,
        history: &Arc<History>,
        cx: Context,
        filter: Filter,
        cursor: E,
    ) -> Self {
        let (readable, history) = (history.follow(), Arc::clone(history));
        let applied = (history.applied(), clock::instant());
        Self { node, history, readable, applied, cx, filter, cursor }
    }

    /// Returns the chunks of the response. Fails if the first entry is already compacted or unreadable, so that the
    /// client gets an error status.
    pub(super) async fn start(self) -> Result<impl Stream<Item = io::Result<String>>, Error> {
        if self.cursor.next() <= self.history.readable() {
            self.page().await?;
        }
        Ok(iter([Ok(self.progress())]).chain(unfold(Some(self), |watcher| async move {
            let mut watcher = watcher?;
            Some(match watcher.chunk().await {
                Ok(chunk) => (Ok(chunk), Some(watcher)),
                Err(why) => (watcher.end(&why), None),
            })
        })))
    }

    /// Waits for the next changes, or reports progress if there are none for a while.
    async fn chunk(&mut self) -> Result<String, Error> {
        let begun = clock::instant();
        let mut progress_at = begun + PROGRESS_EVERY;
        while clock::instant() < progress_at {
            let next = self.cursor.next();
            let wait = async { self.readable.wait_for(|readable| *readable >= next).await.is_ok() };
            match timeout_at(progress_at, wait).await {
                Ok(true) => {}
                Ok(false) => {
                    return Err(Error::not_ready("this node is stopping; resume at another node"));
                }
                Err(_) => break,
            }
            let page = self.page().await?;
            // Checked after the read, so that the rights are at least as new as the changes.
            if !self.cursor.is_within_event() {
                self.authorize().await?;
            }
            let (filter, caller) = (&self.filter, self.cx.caller());
            let chunk = self.cursor.changes(&page, |change| filter.shows(caller, change));
            if !chunk.is_empty() {
                return Ok(chunk);
            }
            progress_at = begun + REPORT_SKIPPED_AFTER;
        }
        if self.is_log_stalled() || self.cursor.is_within_event() {
            let why =
                "the log of this node is not keeping up with the cluster; resume at another node";
            return Err(Error::not_ready(why));
        }
        confirm_current(&self.node).await.map_err(|why| {
            let Error { code, message: why, .. } = why;
            let why = format!(
                "this node cannot confirm that it is up to date ({why}); resume at another node"
            );
            Error::new(Kind::Unavailable, code, why)
        })?;
        self.authorize().await?;
        Ok(self.progress())
    }

    /// A follower applies entries from memory even while its disk hangs, but watchers can only read the disk.
    fn is_log_stalled(&mut self) -> bool {
        let (applied, checked_at) = self.applied;
        if clock::since(checked_at) < PROGRESS_EVERY {
            return false;
        }
        self.applied = (self.history.applied(), clock::instant());
        self.history.readable() < applied
    }

    /// It also ends the watch once the state is in dispute.
    async fn authorize(&mut self) -> Result<(), Error> {
        open_view(&self.node, true)?;
        self.cx.renew(&self.node).await?;
        self.filter.authorize(self.cx.caller())
    }

    /// A page that includes the next entry.
    async fn page(&self) -> Result<Arc<Page>, Error> {
        let mut retries = 0;
        loop {
            match self.history.page(self.cursor.next()).await {
                Ok(page) => return Ok(page),
                Err(Missing::Compacted) => return Err(self.compacted()),
                Err(Missing::Now(why)) if retries == RETRY.1 => {
                    let why = format!("the log cannot be read now ({why}); resume at another node");
                    return Err(Error::not_ready(why));
                }
                Err(Missing::Now(_)) => retries += 1,
            }
            sleep(RETRY.0).await;
        }
    }

    fn compacted(&self) -> Error {
        let why = "this node has compacted the requested changes; try another node, or list the keys again and watch \
                   after the `applied` index of the list";
        Error::new(Kind::Gone, "compacted", why)
            .with("index", self.cursor.next().0)
            .with("position", self.cursor.position().to_string())
    }

    fn progress(&self) -> String {
        self.cursor.progress(self.filter.is_partial())
    }

    /// The last chunk. Within an event the response can only be aborted, and clients discard the incomplete event.
    fn end(&self, why: &Error) -> io::Result<String> {
        if self.cursor.is_within_event() {
            return Err(io::Error::other(why.message.clone()));
        }
        Ok(self.cursor.end(why))
    }
}
