//! The life of a broker's node, and its access to partitions.

use super::{Events, Metadata, Partition, Records, State, TopicId, error};
use crate::host::RETRY_DELAY;
use crate::{Error, ErrorKind, Status};
use holdfast_env as env;
use holdfast_host::clock;
use holdfast_host::internal::spawn_critical;
use holdfast_node::broker::{Copies, kept};
use holdfast_node::error::{Error as NodeError, Kind};
use holdfast_node::node::Phase;
use holdfast_node::node::disk_work::in_directory;
use holdfast_node::node::report::missing_advice;
use holdfast_node::startup::Running;
use holdfast_node::store;
use holdfast_partitions::guard::Claim;
use holdfast_partitions::plane::DISCARD_MAX;
use holdfast_server::Server;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};

/// How long open HTTP requests may take to end once the node has stopped.
const DRAIN: Duration = Duration::from_secs(2);

/// A running node of the metadata store. Every method works on any node.
///
/// A clone is another handle. The node runs until [`Node::stop`] is called, even if every handle is dropped.
#[derive(Clone)]
pub struct Node {
    pub(super) inner: Arc<holdfast_node::node::Node>,
    copies: Copies,
    end: watch::Receiver<Option<Result<(), Error>>>,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Node").field(&self.name()).finish()
    }
}

impl Node {
    /// Serves the API and the partitions of a node that has been started.
    pub(super) async fn run(
        running: Running,
        http: TcpListener,
        records: impl Records,
    ) -> Result<Self, Error> {
        let inner = Arc::clone(&running.node);
        let copies = Copies::start(&inner, records, |_| true);
        let (stop_server, server_stopped) = oneshot::channel();
        let server = Server::of(http, &inner, inner.config().http_connections);
        let server = spawn_critical("HTTP server", server.run(server_stopped));
        let ((ended, end), mut listing) = (watch::channel(None), copies.listing());
        env::spawn(async move {
            let result =
                running.join().await.map_err(|why| super::failure(ErrorKind::Stopped, why));
            drop(stop_server);
            while listing.changed().await.is_ok() {}
            if env::timeout(DRAIN, server).await.is_err() {
                tracing::debug!("some HTTP connections were still open");
            }
            ended.send_replace(Some(result));
        });
        let (mut listing, node) = (copies.listing(), Self { inner, copies, end });
        let mut unclaimed = StopOnDrop(Some(Arc::clone(&node.inner)));
        // A node that waits for other members has not opened its store yet.
        tokio::select! {
            biased;
            scanned = listing.changed() => if scanned.is_err() {
                let why = node.ended().await;
                let (error, remedy) = (Error::new(ErrorKind::Storage, &why), why.remedy());
                return Err(error.caused_by(why).with_remedy(remedy));
            },
            _ = node.state().wait_for(|it| matches!(it.phase, Phase::Waiting(_))) => {}
        }
        unclaimed.0 = None;
        Ok(node)
    }

    fn state(&self) -> &holdfast_host::internal::State {
        &self.inner.host().primary.state
    }

    /// The name of this node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.inner.config().name
    }

    /// The URL of this node's HTTP API.
    #[must_use]
    pub fn http_url(&self) -> &str {
        &self.inner.config().http_advertise
    }

    /// The latest status. It needs no quorum.
    #[must_use]
    pub fn status(&self) -> Status {
        Status::of(self.inner.host())
    }

    /// Waits, without a timeout, until this node belongs to a cluster and has caught up with its leader. Meanwhile
    /// [`Node::status`] says what it is waiting for.
    ///
    /// # Errors
    /// The node has stopped or is fenced.
    pub async fn ready(&self) -> Result<(), Error> {
        let status = self.state().decided().await;
        match status.not_ready() {
            None => Ok(()),
            Some(_) if status.is_ending() => Err(self.ended().await),
            Some(why) => Err(Error::new(ErrorKind::Stopped, why)),
        }
    }

    /// Stops this node. It returns when the writes in progress have ended and the directory is released.
    ///
    /// # Errors
    /// As [`Node::stopped`].
    pub async fn stop(&self) -> Result<(), Error> {
        self.inner.stop();
        self.stopped().await
    }

    /// Waits until this node has stopped. Returns `Ok` after [`Node::stop`], or after its removal from the cluster.
    ///
    /// # Errors
    /// Why it stopped itself.
    pub async fn stopped(&self) -> Result<(), Error> {
        let end = self.end.clone().wait_for(Option::is_some).await.ok().and_then(|end| end.clone());
        end.unwrap_or_else(|| {
            Err(Error::new(ErrorKind::Stopped, "the node's runtime has shut down"))
        })
    }

    async fn ended(&self) -> Error {
        self.stopped().await.err().unwrap_or_else(|| self.has_stopped())
    }

    fn has_stopped(&self) -> Error {
        Error::new(ErrorKind::Stopped, format!("{} has stopped", self.name()))
    }

    /// Repeats an attempt that had no effect, until the timeout. Each attempt gets the time that is left.
    pub(super) async fn retry<T, F: Future<Output = Result<T, NodeError>>>(
        &self,
        attempt: impl Fn(Duration) -> F,
    ) -> Result<T, Error> {
        let deadline = clock::instant() + store::timeout(&self.inner, None);
        loop {
            let why = match attempt(clock::until(deadline)).await {
                Ok(result) => return Ok(result),
                Err(why) => why,
            };
            let is_transient = matches!(why.kind, Kind::Busy | Kind::Unavailable);
            let why = error(why);
            if !is_transient || why.kind() != ErrorKind::Unavailable {
                return Err(why);
            } else if self.inner.published().is_ending() {
                return Err(self.has_stopped());
            } else if clock::until(deadline) <= 2 * RETRY_DELAY {
                return Err(why);
            }
            env::sleep(RETRY_DELAY).await;
        }
    }

    /// The metadata, once it includes every change that was committed before the call.
    ///
    /// # Errors
    /// No quorum confirmed the read in time.
    pub async fn read(&self) -> Result<Metadata, Error> {
        let read = |within| store::newest_view(&self.inner, Some(super::metadata::millis(within)));
        self.retry(read).await.map(Metadata)
    }

    /// Like [`Node::read`], but needs no quorum. The metadata may be arbitrarily old, so never destroy data because of it.
    ///
    /// # Errors
    /// The node does not belong to a cluster yet.
    pub fn read_stale(&self) -> Result<Metadata, Error> {
        store::open_view(&self.inner, true).map(Metadata).map_err(error)
    }

    /// The changes of this node's partitions. The first events report the partitions that it has now.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::new(self.copies.listing())
    }

    /// The partitions that this node owns, according to its local metadata.
    #[must_use]
    pub fn partitions(&self) -> Vec<Partition> {
        let all = Vec::from_iter(self.copies.listing().borrow().values().cloned());
        all.into_iter().map(Partition::new).filter(is_owned).collect()
    }

    /// The partitions, such as `orders/0`, that this node owns but whose directories have disappeared. They accept no
    /// records until the directory is back, or until [`Node::move_lost_partition`].
    #[must_use]
    pub fn missing(&self) -> Vec<String> {
        self.inner.partition_alarms().missing
    }

    /// The directories in `data/topics` that the node neither serves nor removes, such as those that are newer than a
    /// restored backup.
    #[must_use]
    pub fn quarantined(&self) -> Vec<String> {
        self.inner.partition_alarms().quarantined
    }

    /// One of [`Node::partitions`].
    ///
    /// # Errors
    /// This node does not own it, or not yet. [`ErrorKind::Storage`] if it is [missing](Node::missing).
    pub fn partition(&self, topic: &TopicId, number: u32) -> Result<Partition, Error> {
        let mut copies = self.copies.of(topic.name(), number).into_iter().map(Partition::new);
        copies.rfind(|it| it.topic() == topic && is_owned(it)).ok_or_else(|| {
            let (name, node) = (topic.name(), self.name());
            if self.inner.published().is_ending() {
                return self.has_stopped();
            }
            let partition = format!("{name}/{number}");
            if self.missing().contains(&partition) {
                return Error::new(ErrorKind::Storage, missing_advice(&partition));
            }
            Error::new(
                ErrorKind::Unavailable,
                format!("{name}/{number} is not on {node}, or not yet; check that it exists, and look up its owner"),
            )
        })
    }

    /// Stores a batch that [`Records::send`] has sent from another node. Return the result to that node.
    ///
    /// `append` runs on a blocking thread, and must append the batch to the copy in the given directory. It runs only if
    /// the batch continues that copy, so duplicated and delayed batches are harmless. Accept batches only from your own
    /// brokers: a ticket is not a secret.
    ///
    /// # Errors
    /// This node does not expect the batch, or `append` failed. The sender tries again.
    pub async fn receive(
        &self,
        ticket: &str,
        append: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Result<u64, Error> {
        self.copies.receive(ticket, append).await.map_err(error)
    }

    /// Asks the deletion guard whether `count` records that the broker has accepted for a topic may be dropped. If the
    /// topic was deleted, it durably moves their bytes, at most 16 MiB, to the trash. Forget them only after that.
    ///
    /// # Errors
    /// [`ErrorKind::Kept`] if the deletion is not proven. The topic may exist although the local metadata lacks it.
    /// [`ErrorKind::Conflict`] if it never can be, for example after a restore from a backup.
    pub async fn discard(
        &self,
        topic: &TopicId,
        count: u64,
        records: Vec<u8>,
    ) -> Result<(), Error> {
        if records.len() > DISCARD_MAX {
            return Err(Error::new(
                ErrorKind::Invalid,
                "the records exceed 16 MiB; discard them in parts",
            ));
        }
        let (view, topic) = (self.read_stale()?.0, topic.0.clone());
        let partitions = self.inner.partitions();
        let discard = move || {
            let partitions =
                partitions.ok_or_else(|| NodeError::not_ready("the store is not open"))?;
            let permit = partitions.permit(Claim::Gone(topic.clone()));
            let done = permit
                .and_then(|it| partitions.plane().discard(it, &view, &topic, count, &records));
            done.map(drop).map_err(|why| kept(&format!("accepted records of {}", topic.name), &why))
        };
        in_directory(&self.inner, discard).await.map_err(error)
    }
}

/// Stops a node whose handle has not reached the caller.
struct StopOnDrop(Option<Arc<holdfast_node::node::Node>>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.iter().for_each(|node| node.stop());
    }
}

fn is_owned(partition: &Partition) -> bool {
    !matches!(partition.state(), State::Arriving | State::Gone)
}
