//! Drives the [`Watchers`] of one stream. The connection pulls each notification when it has room for it.

use super::rights::must_access;
use super::{
    Failure, Head, KeyRange, Notification, Rejection, Skips, WatchRejection, WatchRequest, Watchers,
};
use crate::watch::{PROGRESS_EVERY, confirm_current};
use crate::{Context, Need, Service};
use futures_util::FutureExt;
use futures_util::stream::{Fuse, Stream, StreamExt, unfold};
use holdfast_env::{timeout_at, yield_now};
use holdfast_host::clock;
use holdfast_node::auth::grants::Access;
use holdfast_node::error::{Error, Kind};
use holdfast_node::node::{History, Sleeper};
use holdfast_node::store::{open_view, scanning};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, watch};

/// What a stream without watchers takes from the node's memory for watchers, in bytes.
const STREAM_BYTES: usize = 8 << 10;

/// A message from the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchCommand {
    Create(WatchRequest),
    Cancel(i64),
    Progress,
}

impl Service {
    /// Serves a stream of watchers. It continues after the last command, and ends only with an error, such as this
    /// node's loss of contact with its cluster.
    pub fn watch_revisions<C: Stream<Item = WatchCommand> + Unpin>(
        &self,
        cx: Context,
        commands: C,
    ) -> Result<impl Stream<Item = Result<Notification, Failure>> + use<C>, Failure> {
        let (session, service) = (Session::open(self, cx)?, self.clone());
        let lost =
            Box::pin(async move { service.contact_lost(service.stream_contact_timeout()).await });
        Ok(unfold(Some(Box::new((session, commands.fuse(), lost))), |state| async move {
            let mut state = state?;
            let (session, commands, lost) = &mut *state;
            let next = tokio::select! {
                biased;
                next = session.next(commands) => next,
                why = lost => Err(Failure::Service(why)),
            };
            let state = next.is_ok().then_some(state);
            Some((next, state))
        }))
    }
}

struct Session {
    service: Service,
    history: Arc<History>,
    cx: Context,
    watchers: Watchers,
    /// Has the keys of all watchers whose creation was reported.
    sleeper: Sleeper,
    /// The newest head that this stream has seen.
    head: Head,
    /// The translation with which the watchers got their positions.
    skips: Skips,
    published: watch::Receiver<Head>,
    next_tick: Instant,
    memory: OwnedSemaphorePermit,
}

fn may_read(cx: &Context, keys: &KeyRange) -> bool {
    must_access(cx.caller(), Access::Read, keys).is_ok()
}

/// This ends the whole stream, because a client would not retry a single rejected watcher at another node.
fn out_of_memory() -> Error {
    Error::new(Kind::Busy, "busy", "this node has no memory left for watchers; try another node")
}

impl Session {
    fn open(service: &Service, cx: Context) -> Result<Self, Failure> {
        cx.client(Need::LocalRead)?;
        open_view(&service.node, false)?;
        let history = service.node.history().cloned();
        let history = history.ok_or_else(|| Error::not_ready("the store is not open"))?;
        let memory = history.reserve(STREAM_BYTES).ok_or_else(out_of_memory)?;
        Ok(Self {
            service: service.clone(),
            skips: service.revision_skips()?,
            published: history.follow_revisions(),
            head: service.history(&cx)?,
            sleeper: history.sleeper(),
            history,
            cx,
            watchers: Watchers::with_gaps(service.history_gaps()?),
            next_tick: clock::instant() + PROGRESS_EVERY,
            memory,
        })
    }

    async fn next(
        &mut self,
        commands: &mut Fuse<impl Stream<Item = WatchCommand> + Unpin>,
    ) -> Result<Notification, Failure> {
        let notification = self.produce(commands).await?;
        // A stream sends all its notifications before it sleeps, so the sleeper knows every watcher by then.
        match notification {
            Notification::Created { id, .. }
            | Notification::Canceled { id, .. }
            | Notification::Compacted { id, .. }
            | Notification::Revoked { id, .. } => self.sleeper.set(id, self.watchers.keys(id)),
            Notification::Rejected { .. }
            | Notification::Events { .. }
            | Notification::Progress { .. } => {}
        }
        Ok(notification)
    }

    async fn produce(
        &mut self,
        commands: &mut Fuse<impl Stream<Item = WatchCommand> + Unpin>,
    ) -> Result<Notification, Failure> {
        loop {
            let published = *self.published.borrow_and_update();
            self.advance(published);
            if self.service.revision_skips().is_ok_and(|skips| skips != self.skips) {
                return Err(Error::unavailable(
                    "an import has skipped revisions; resume the watch",
                )
                .into());
            }
            if let Some(notification) = self.watchers.poll(&self.head) {
                let unused = self.memory.num_permits() - STREAM_BYTES - self.watchers.bytes();
                drop(self.memory.split(unused));
                return Ok(notification);
            }
            if let Some(Some(command)) = commands.next().now_or_never() {
                self.execute(command).await?;
            } else if let Some(from) = self.watchers.wanted(&self.head)
                && clock::instant() < self.next_tick
            {
                match self.deliver(from).await? {
                    Some(notification) => return Ok(notification),
                    None if self.watchers.wanted(&self.head).is_some() => yield_now().await,
                    None => {}
                }
            } else if clock::instant() >= self.next_tick {
                Box::pin(self.tick()).await?;
            } else if let Some(command) = self.sleep(commands).await? {
                self.execute(command).await?;
            }
        }
    }

    /// Waits for a command, a change of a watched key, or the next tick. All watchers must be up to date.
    async fn sleep(
        &mut self,
        commands: &mut Fuse<impl Stream<Item = WatchCommand> + Unpin>,
    ) -> Result<Option<WatchCommand>, Error> {
        let revision = self.head.revision;
        let sleep = if self.watchers.owes_progress() { None } else { self.sleeper.sleep(revision) };
        // Checked once the stream is asleep, because a stopping node wakes its sleepers only once.
        let stopping = |_| Error::not_ready("this node is stopping; resume at another node");
        self.published.has_changed().map_err(stopping)?;
        let woken = async {
            let Some(sleep) = &sleep else { return self.published.changed().await };
            sleep.woken().await;
            Ok(())
        };
        let command = tokio::select! {
            biased;
            Some(command) = commands.next() => Some(command),
            woken = timeout_at(self.next_tick, woken) => {
                woken.unwrap_or(Ok(())).map_err(stopping)?;
                None
            }
        };
        if let Some(sleep) = sleep {
            self.head.revision = sleep.end();
            self.watchers.skip(revision + 1, self.head.revision);
        }
        Ok(command)
    }

    /// The published head can be older than one that was read from the store.
    fn advance(&mut self, head: Head) {
        let age = |head: &Head| (head.revision, head.floor, head.trimmed);
        self.head = std::cmp::max_by_key(self.head, head, age);
    }

    async fn execute(&mut self, command: WatchCommand) -> Result<(), Failure> {
        self.advance(self.service.history(&self.cx)?);
        match command {
            WatchCommand::Create(request) => {
                self.authorize().await?;
                let check = |caller: &_| must_access(caller, Access::Read, &request.keys);
                if self.service.authorize(&self.cx, Need::LocalRead, "watch keys", check).is_err() {
                    self.watchers.reject(WatchRejection::Forbidden, &self.head);
                } else {
                    let memory = self.history.reserve(request.bytes());
                    self.memory.merge(memory.ok_or_else(out_of_memory)?);
                    let request = Box::pin(self.resume(request)).await?;
                    self.watchers.create(request, &self.head);
                }
            }
            WatchCommand::Cancel(id) => self.watchers.cancel(id, &self.head),
            WatchCommand::Progress => self.watchers.request_progress(&self.head),
        }
        Ok(())
    }

    async fn resume(&self, request: WatchRequest) -> Result<WatchRequest, Failure> {
        if request.start.is_none_or(|start| start >= self.head.floor) {
            return Ok(request);
        }
        let view = open_view(&self.service.node, true)?;
        Ok(scanning(&view, move |view| view.resume_watch(request)).await??.value?)
    }

    async fn deliver(&mut self, from: u64) -> Result<Option<Notification>, Failure> {
        let page = match self.history.events(from).await? {
            Ok(page) => page,
            Err(Rejection::Compacted) => {
                self.advance(self.service.history(&self.cx)?);
                return Ok(None);
            }
            Err(why) => return Err(why.into()),
        };
        self.head.revision = self.head.revision.max(page.through);
        // Checked after the read, so that the rights are at least as new as the events.
        self.authorize().await?;
        Ok(self.watchers.deliver(&page))
    }

    async fn authorize(&mut self) -> Result<(), Error> {
        let before = Arc::clone(self.cx.caller());
        self.cx.renew(&self.service.node).await?;
        if !self.cx.caller().has_all_rights_of(&before) {
            self.watchers.authorize(|keys| may_read(&self.cx, keys), &self.head);
        }
        Ok(())
    }

    async fn tick(&mut self) -> Result<(), Failure> {
        self.authorize().await?;
        // Without a quorum there is no periodic progress, and the stream ends unless contact returns soon.
        if confirm_current(&self.service.node).await.is_ok() {
            self.watchers.tick(&self.head);
        }
        self.next_tick = clock::instant() + PROGRESS_EVERY;
        Ok(())
    }
}
