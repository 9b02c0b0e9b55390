//! Committed changes of keys and topics, in log order.

mod filter;
mod watcher;

pub use filter::Only;

use super::{Context, Need, Service};
use filter::Filter;
use futures_util::Stream;
use holdfast_client::watch::Position;
use holdfast_consensus::Index;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::{Change, Node, Page};
use holdfast_node::store::{newest_view, open_view};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use watcher::Watcher;

/// Encodes the events of a watch for one protocol, and tracks how far it has got.
pub trait Encoder {
    /// The first entry that is not completely encoded.
    fn next(&self) -> Index;
    /// The position of the last entry that is completely encoded.
    fn position(&self) -> Position;
    /// True if the last chunk ended in the middle of an event.
    fn is_within_event(&self) -> bool;
    /// The next chunk from a page that includes the entry [`Self::next`]. It is empty if no change is `wanted`.
    fn changes(&mut self, page: &Page, wanted: impl Fn(&Change) -> bool) -> String;
    /// Reports the current position. `is_partial` means that the caller may read only some of what it watches.
    fn progress(&self, is_partial: bool) -> String;
    /// Reports why the watch ends.
    fn end(&self, why: &Error) -> String;
}

impl Service {
    /// Watches the names that start with `prefix`. `encoder` receives the first entry to report and the id of the
    /// cluster's history.
    pub async fn watch<E: Encoder, F: FnOnce(Index, u64) -> E>(
        &self,
        cx: Context,
        prefix: String,
        only: Option<Only>,
        start: Start,
        encoder: F,
    ) -> Result<impl Stream<Item = io::Result<String>> + use<E, F>, Error> {
        let node = &self.node;
        let view = open_view(node, false)?;
        let history = node.history().ok_or_else(|| Error::not_ready("the store is not open"))?;
        let filter = Filter::new(prefix, only, cx.client(Need::LocalRead)?)?;
        confirm_current(node).await?;
        let current =
            Position { index: view.applied()?.0.index.0, history: Some(node.history_id()) };
        start.check(node, current).await?;
        let encoder = encoder(start.next(current.index), node.history_id());
        Watcher::new(Arc::clone(node), history, cx, filter, encoder).start().await
    }
}

/// How often an idle watcher receives `progress`.
pub(super) const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// How long a node may take to confirm with a quorum that it is up to date. This outlasts an election.
pub(super) const CONFIRM_WITHIN_MS: u64 = 3000;

/// The longest time for which a read waits for a change.
pub(super) const WAIT_MAX_MS: u64 = 60_000;

/// A confirmation is reused for this long.
const CONFIRMED_FOR: Duration = Duration::from_secs(1);

/// Fails unless this node has recently confirmed with a quorum that it has applied all committed entries.
///
/// Invariant: a node reports `progress` only while it is in contact with a quorum. Otherwise a partition would look
/// like a period without changes.
pub(crate) async fn confirm_current(node: &Node) -> Result<(), Error> {
    // This also keeps the node's periodic barrier running, which all watchers share.
    if node.age_for_local_read().is_some_and(|age| age <= CONFIRMED_FOR) {
        return Ok(());
    }
    newest_view(node, Some(CONFIRM_WITHIN_MS)).await.map(drop)
}

/// Where a request asks to start. `Last-Event-ID` takes precedence, because `EventSource` reconnects to the same URL.
pub struct Start {
    pub last_event: Option<Position>,
    pub after: Option<Position>,
    pub from: Option<u64>,
}

impl Start {
    /// The first entry to report.
    fn next(&self, applied: u64) -> Index {
        Index(match (self.last_event.or(self.after), self.from) {
            (Some(seen), _) => seen.index.saturating_add(1),
            (None, Some(from)) => from.max(1),
            (None, None) => applied + 1,
        })
    }

    /// Rejects a position from another history than `current`.
    async fn check(&self, node: &Node, current: Position) -> Result<(), Error> {
        let mut given = self.last_event.into_iter().chain(self.after);
        if let Some(foreign) = given.find(|given| !given.shares_history(current)) {
            return Err(history_changed(foreign));
        }
        // A bare index names no history, but no event of this history has an index beyond the commit index. Only the
        // first `progress` of a watch that starts in the future does.
        let start = self.after.map(|after| after.index).or(self.from).unwrap_or(0);
        if let Some(seen) = self.last_event
            && seen.history.is_none()
            && seen.index > current.index.max(start)
            && seen.index > newest_view(node, Some(CONFIRM_WITHIN_MS)).await?.applied()?.0.index.0
        {
            return Err(history_changed(seen));
        }
        Ok(())
    }
}

fn history_changed(position: Position) -> Error {
    let why = format!(
        "position {position} is not in the history of this cluster: it was recovered or imported, or the position is \
         from another cluster; list the keys again and watch after the `applied` index of the list"
    );
    Error::new(Kind::Gone, "history_changed", why)
}
