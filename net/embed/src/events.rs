//! Waits for changes of the state, without polling.

use crate::Context;
use crate::error::{Error, ErrorKind};
use crate::host::Host;
use bytes::Bytes;
use holdfast_durable::decode_reply;
use holdfast_durable::internal::{Observer, decode_command};
use holdfast_durable::replicated::Replicated;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// How far a subscriber may fall behind.
const BACKLOG_BYTES: usize = 16 << 20;

impl<A: Replicated> Host<A> {
    /// Waits, without a timeout, until this member's state satisfies the predicate.
    ///
    /// The predicate runs like [`Host::read_stale`], and again after commands are applied. It may miss a state that lasts
    /// only briefly, and the state may have changed again on return.
    ///
    #[doc = example!("wait_for")]
    ///
    /// # Errors
    /// This member has stopped.
    pub async fn wait_for(
        &self,
        mut predicate: impl FnMut(&A) -> bool + Send + 'static,
    ) -> Result<(), Error> {
        let patient = self.with_timeout(Duration::MAX);
        loop {
            let ((sender, changed), view) = (oneshot::channel(), self.inner.view().clone());
            let check = patient.read_stale(move |state| {
                view.observe(Waiter(sender));
                (!predicate(state)).then_some(predicate)
            });
            let Some(unsatisfied) = check.await? else { return Ok(()) };
            predicate = unsatisfied;
            tokio::select! {
                biased;
                _ = changed => {}
                error = self.ended() => return Err(error),
            }
        }
    }

    /// Reads the state like [`Host::read`], and follows exactly the commands that are applied after that state.
    ///
    #[doc = example!("subscribe")]
    ///
    /// # Errors
    /// As [`Host::read`].
    pub async fn subscribe<R: Send + 'static>(
        &self,
        reader: impl FnOnce(&A) -> R + Send + 'static,
    ) -> Result<(R, Subscription<A>), Error> {
        let ((sender, backlog), view) = (mpsc::unbounded_channel(), self.inner.view().clone());
        let read = self.read(move |state| {
            view.observe(Subscriber { sender, room: Arc::new(Semaphore::new(BACKLOG_BYTES)) });
            reader(state)
        });
        Ok((read.await?, Subscription { host: self.clone(), backlog }))
    }
}

/// A command that was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Applied<Command, Reply> {
    /// Its index and log time.
    pub context: Context,
    /// The command.
    pub command: Command,
    /// Its reply.
    pub reply: Reply,
}

/// The commands that a member applies, in order. A retry that is not executed again does not appear.
#[derive(Debug)]
pub struct Subscription<A: Replicated> {
    host: Host<A>,
    backlog: mpsc::UnboundedReceiver<Encoded>,
}

impl<A: Replicated> Subscription<A> {
    /// Waits for the next command. Cancelling the call loses nothing.
    ///
    /// # Errors
    /// [`ErrorKind::Lagged`] if the subscriber fell 16 MiB behind, or the member installed a snapshot or moved to a new version. The subscription
    /// has then ended; [subscribe](Host::subscribe) again to continue from the current state.
    pub async fn next(&mut self) -> Result<Applied<A::Command, A::Reply>, Error> {
        let next = tokio::select! {
            biased;
            next = self.backlog.recv() => next,
            error = self.host.ended() => return Err(error),
        };
        let lagged = || {
            Error::new(ErrorKind::Lagged, "the subscription has missed commands; subscribe again")
        };
        let Encoded { context, entry, result, .. } = next.ok_or_else(lagged)?;
        let command = decode_command::<A>(&entry).ok_or_else(lagged)?;
        let reply = decode_reply::<A>(&result)
            .map_err(|e| Error::new(ErrorKind::Reply, &e).caused_by(e))?;
        Ok(Applied { context, command, reply })
    }
}

struct Encoded {
    context: Context,
    entry: Vec<u8>,
    result: Bytes,
    _room: OwnedSemaphorePermit,
}

struct Subscriber {
    sender: mpsc::UnboundedSender<Encoded>,
    room: Arc<Semaphore>,
}

impl Observer for Subscriber {
    fn executed(&mut self, context: Context, entry: &[u8], result: &Bytes) -> bool {
        let bytes = u32::try_from(size_of::<Encoded>() + entry.len() + result.len());
        let room = Arc::clone(&self.room).try_acquire_many_owned(bytes.unwrap_or(u32::MAX));
        room.is_ok_and(|_room| {
            let (entry, result) = (entry.to_vec(), result.clone());
            self.sender.send(Encoded { context, entry, result, _room }).is_ok()
        })
    }

    fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

/// Wakes its receiver when it is dropped, which every change of the state causes.
struct Waiter(oneshot::Sender<()>);

impl Observer for Waiter {
    fn executed(&mut self, _: Context, _: &[u8], _: &Bytes) -> bool {
        false
    }

    fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}
