//! The protocol that opens a copy for writes and moves it to another node. The owner runs all of it.
//!
//! Invariant: the new owner has every record that the old owner acknowledged.
//!
//! 1. A copy starts paused. It opens only if the state after a read barrier shows that this node owns it, and no move.
//! 2. During a move, the owner sends its records while it continues to accept writes.
//! 3. It pauses, waits for the writes in progress, and sends the rest with its cursors.
//! 4. It proposes to complete the move, once the target reports a durable copy of the same length.
//! 5. After that proposal, only step 1 can open the copy again. A completion names its move, so it has no effect after
//!    an abort. A restarted owner may have proposed one, so it aborts a move that keeps failing.
//! 6. Once the partition has a newer placement, the node compares the two copies. The guard permits the removal of the
//!    old one only if the new one has every byte of it.

use super::copy::{LocalCopy, State};
use super::{Batch, Listing, Records, copy_name, storage};
use crate::error::{Error, Kind};
use crate::node::copy::wanted;
use crate::node::{Node, Partitions};
use crate::store;
use holdfast_controller::moves::{abort, complete};
use holdfast_env::{self as env, Interrupted};
use holdfast_fsm::records::{Assignment, CopyStamp};
use holdfast_fsm::{Answer, View};
use holdfast_host::clock;
use holdfast_host::internal::{LogLimiter, spawn_critical};
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The first and the longest pause after a failed step.
const RETRY: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The timeout of a read barrier or a proposal, in milliseconds.
const CALL_TIMEOUT_MS: Option<u64> = Some(2_000);
/// The timeout of one batch.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// A paused owner aborts a move that fails after this long. It is also the timeout of an empty batch.
const ABORT_AFTER: Duration = Duration::from_secs(15);
/// How often the owner sends its new records before it pauses. Each round shortens the pause.
const OPEN_ROUNDS: usize = 3;

/// What the tasks of all copies share.
pub(super) struct Protocol<R> {
    pub(super) node: Arc<Node>,
    pub(super) partitions: Partitions,
    pub(super) view: store::Reader,
    pub(super) records: Arc<R>,
    pub(super) listing: watch::Sender<Listing>,
    pub(super) log: LogLimiter,
}

impl<R: Records> Protocol<R> {
    /// Lists a copy and starts its task. The task ends when the returned sender is dropped.
    pub(super) fn start(
        self: &Arc<Self>,
        copy: LocalCopy,
        row: Assignment,
    ) -> watch::Sender<Assignment> {
        let (protocol, copy) = (Arc::clone(self), Arc::new(copy));
        let stamp = copy.stamp();
        let key = (stamp.topic.name.clone(), stamp.partition, stamp.placed.incarnation);
        self.listing.send_modify(|all| drop(all.insert(key.clone(), Arc::clone(&copy))));
        let (sender, mut rows) = watch::channel(row);
        spawn_critical("partition copy", async move {
            loop {
                let row = rows.borrow_and_update().clone();
                tokio::select! {
                    biased;
                    changed = rows.changed() => if changed.is_err() { break },
                    () = protocol.follow(&copy, &row) => {}
                }
            }
            copy.set_state(State::Gone).await;
            protocol.listing.send_modify(|all| drop(all.remove(&key)));
        });
        sender
    }

    /// Brings a copy into the state that its placement asks for, and then waits forever. It may be cancelled anywhere.
    async fn follow(&self, copy: &Arc<LocalCopy>, row: &Assignment) {
        let (mut pause, mut paused_since, mut may_abort) = (RETRY, clock::instant(), true);
        loop {
            let (what, result) = match &row.target {
                _ if row.stamp != copy.stamp().placed => break,
                None => ("open", self.open(copy).await),
                Some(_) => ("move", self.hand_over(copy, row).await),
            };
            let Err(why) = result else { break };
            // The first attempts often fail only because another node has not applied the same entry yet.
            if pause == RETRY_MAX {
                self.report(&format!("cannot {what} {}", row.stamp.name), &why);
            }
            // A target with more records than its owner needs an operator.
            may_abort &= why.kind != Kind::Conflict;
            if copy.state().is_writable() {
                paused_since = clock::instant();
            } else if may_abort && clock::since(paused_since) >= ABORT_AFTER {
                self.give_up(row).await;
            }
            env::sleep(pause).await;
            pause = RETRY_MAX.min(2 * pause);
        }
        pending().await
    }

    /// Aborts the move of a paused copy, so that it can accept writes again.
    async fn give_up(&self, row: &Assignment) {
        let Some(target) = &row.target else { return };
        let what = format!("the failing move of {} to {}", row.stamp.name, target.owner.node);
        if self.log.is_due(&what, "") {
            tracing::warn!("aborting {what}, which blocks its writes");
        }
        if let Err(why) =
            store::propose(&self.node, &abort(row, target.stamp.incarnation), CALL_TIMEOUT_MS).await
        {
            self.report(&format!("cannot abort {what}"), &why);
        }
    }

    async fn set(&self, copy: &LocalCopy, state: State) {
        if copy.state() != state {
            copy.set_state(state).await;
            self.listing.send_modify(|_| {});
        }
    }

    /// Step 1.
    async fn open(&self, copy: &Arc<LocalCopy>) -> Result<(), Error> {
        if !copy.state().is_writable() {
            self.set(copy, State::Paused).await;
            store::newest_view(&self.node, CALL_TIMEOUT_MS).await?;
            let row = self.placement(copy.stamp()).await?;
            if !row.is_some_and(|row| row.stamp == copy.stamp().placed && row.target.is_none()) {
                // The scanner cancels this step when it sees the same change. A move that is aborted first is a retry.
                return Err(Error::unavailable("its placement has changed"));
            }
        }
        self.set(copy, State::Open).await;
        Ok(())
    }

    /// Steps 2 to 4.
    async fn hand_over(&self, copy: &Arc<LocalCopy>, row: &Assignment) -> Result<(), Error> {
        let target = row.target.as_ref().map(|it| &it.owner);
        let Some((to, destination)) = target.and_then(|it| Some((it, wanted(row, it).last()?)))
        else {
            return Ok(());
        };
        let was_writable = copy.state().is_writable();
        self.set(copy, if was_writable { State::Leaving } else { State::Paused }).await;
        let mut batch = Batch {
            to: to.node.clone(),
            ticket: String::new(),
            directory: copy.directory().to_owned(),
            records: 0..0,
        };
        // The empty batch asks how many records the target has from earlier attempts.
        batch.records.start = self.send(&mut batch, &destination, "").await?;
        for _ in 0..OPEN_ROUNDS {
            self.send_rest(copy, &mut batch, &destination).await?;
        }
        self.set(copy, State::Paused).await;
        let sent = self.send_last(copy, &mut batch, &destination).await;
        // No completion was proposed since the copy was opened, so it need not wait for a target that has failed.
        if sent.is_err() && was_writable {
            self.set(copy, State::Leaving).await;
        }
        let completion = complete(row, destination.placed.incarnation, sent?, false);
        match store::propose(&self.node, &completion, CALL_TIMEOUT_MS).await?.1 {
            Answer::MoveCompleted { .. } => Ok(()),
            _ => Err(Error::conflict("the move has ended")),
        }
    }

    /// Step 3. Each cursor travels in the ticket of an empty batch.
    async fn send_last(
        &self,
        copy: &Arc<LocalCopy>,
        batch: &mut Batch,
        destination: &CopyStamp,
    ) -> Result<u64, Error> {
        let length = self.send_rest(copy, batch, destination).await?;
        for (link, next) in copy.cursors().await? {
            let cursor = format!("/{}:{}:{next}", link.child.name, link.stamp.incarnation);
            self.send(batch, destination, &cursor).await?;
        }
        Ok(length)
    }

    /// Sends batches until the target has the records that the copy has now. Returns their number.
    async fn send_rest(
        &self,
        copy: &Arc<LocalCopy>,
        batch: &mut Batch,
        destination: &CopyStamp,
    ) -> Result<u64, Error> {
        let records = Arc::clone(&self.records);
        let length =
            copy.read(move |directory| records.length(directory)).await?.map_err(storage)?;
        batch.records.end = length;
        while batch.records.start < length {
            let (first, received) = (batch.records.start, self.send(batch, destination, "").await?);
            if received <= first {
                return Err(storage(format!("{} has not stored record {first}", batch.to)));
            }
            batch.records.start = received;
        }
        if batch.records.start > length {
            return Err(Error::conflict(format!(
                "{} reports {} records, but this copy has only {length}, so this node has lost records. Abort the \
                 move; the target then keeps its copy, and `holdfast health` shows how to continue from it",
                batch.to, batch.records.start
            )));
        }
        Ok(length)
    }

    /// Sends one batch, and returns the length of the target's copy.
    async fn send(
        &self,
        batch: &mut Batch,
        destination: &CopyStamp,
        cursor: &str,
    ) -> Result<u64, Error> {
        batch.ticket = format!("{}:{}{cursor}", copy_name(destination), batch.records.start);
        let batch = &*batch;
        let send = pin!(async { self.records.send(batch).await });
        let limit = if batch.records.is_empty() { ABORT_AFTER } else { SEND_TIMEOUT };
        let why = match env::timeout(limit, env::catch_panic(send)).await {
            Ok(Ok(Ok(length))) => return Ok(length),
            Ok(Ok(Err(why))) => why.to_string(),
            Ok(Err(panic)) => Interrupted::Panicked(panic).to_string(),
            Err(_) => format!("no response within {limit:?}"),
        };
        Err(Error::unavailable(format!("sending records to {} failed: {why}", batch.to)))
    }

    /// The current placement of a copy's partition, in the local state.
    async fn placement(&self, copy: &CopyStamp) -> Result<Option<Assignment>, Error> {
        let (topic, partition) = (copy.topic.clone(), copy.partition);
        let read = move |view: &View| {
            Ok(view.assignment(&topic.name, partition)?.value.filter(|row| row.topic == topic))
        };
        store::reading(&self.view, read).await?
    }

    /// Logs a failed step, unless it was logged recently or the node is stopping.
    pub(super) fn report(&self, what: &str, why: &Error) {
        if !self.node.published().is_ending() && self.log.is_due(what, &why.message) {
            tracing::warn!("{what}: {}; retrying", why.message);
        }
    }
}
