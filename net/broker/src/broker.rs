//! Everything that a broker does with Holdfast.

use crate::lanes::Lanes;
use crate::outbox::{Accepted, Outbox};
use crate::records::{Files, blocking, split_time};
use crate::schema::Schema;
use crate::wire::{Peers, Refused, Reply, Request, Target};
use crate::{Args, Failed};
use holdfast::ErrorKind;
use holdfast::broker::{
    Batch, Builder, Link, Node, Partition, Records, Schemas, State, Topic, TopicId,
};
use std::{io, path::Path, time::Duration};

const HEARTBEAT: Duration = Duration::from_millis(50);

pub(crate) struct Broker {
    pub(crate) node: Node,
    pub(crate) files: Files,
    pub(crate) outbox: Outbox,
    peers: Peers,
    schemas: Schemas<Schema>,
}

// ANCHOR: records
struct Mover(Files, Peers);

impl Records for Mover {
    fn length(&self, directory: &Path) -> io::Result<u64> {
        self.0.count(directory)
    }

    async fn send(&self, batch: &Batch) -> io::Result<u64> {
        let (files, wanted) = (self.0.clone(), batch.clone());
        let records = blocking(move || files.read(&wanted.directory, wanted.records)).await?;
        self.1.ask(&batch.to, format!("receive {}", batch.ticket), records).await
    }
}
// ANCHOR_END: records

impl Broker {
    pub(crate) async fn start(args: &Args) -> Result<Self, Failed> {
        let (files, peers) = (Files::default(), Peers::new(&args.brokers));
        // ANCHOR: start
        let node = Builder::new(&args.name, &args.data_dir)
            .initial_members(args.initial_members.clone())
            .bootstrap(args.cluster_state == "new")
            .http_addr(&args.http_addr)
            .insecure_loopback(args.insecure_loopback)
            .timing(HEARTBEAT, Duration::from_millis(args.election_min_ms))
            .timeout(Duration::from_secs(2))
            .start(Mover(files.clone(), peers.clone()))
            .await?;
        // ANCHOR_END: start
        let schemas = node.schemas(Schema::compile);
        let outbox = Outbox::open(args.data_dir.clone()).await?;
        Ok(Self { node, files, outbox, peers, schemas })
    }

    /// Returns when the node has stopped.
    pub(crate) async fn follow_events(&self) {
        // ANCHOR: events
        let mut events = self.node.events();
        while let Some(event) = events.next().await {
            tracing::info!("{} is {:?}", event.partition, event.state);
            if event.state == State::Gone {
                let files = self.files.clone();
                tokio::task::spawn_blocking(move || files.release(event.partition.directory()));
            }
        }
        // ANCHOR_END: events
    }

    pub(crate) async fn answer(&self, request: Request) -> Result<Reply, Refused> {
        let files = self.files.clone();
        match request {
            Request::Append(to, text) => {
                let topic = self.topic(&to, Some(&text)).await?;
                // ANCHOR: write
                let partition = self.node.partition(&topic, to.partition)?;
                let offset =
                    partition.write(move |directory| files.append(directory, &text)).await??;
                // ANCHOR_END: write
                Ok((offset, Vec::new()))
            }
            Request::Send(to, text) => {
                let topic = self.topic(&to, Some(&text)).await?;
                let accepted = Accepted { topic, partition: to.partition, text };
                Ok((self.outbox.accept(accepted).await?, Vec::new()))
            }
            Request::Read(from, first) => {
                let topic = self.topic(&from, None).await?;
                Ok(self.node.partition(&topic, from.partition)?.read(files.page(first)).await??)
            }
            Request::Receive(ticket, records) => {
                // ANCHOR: receive
                let append = move |directory: &Path| files.extend(directory, records);
                let length = self.node.receive(&ticket, append).await?;
                // ANCHOR_END: receive
                Ok((length, Vec::new()))
            }
        }
    }

    /// The topic that a client means, if it accepts the client's record.
    async fn topic(&self, target: &Target, record: Option<&str>) -> Result<TopicId, Refused> {
        // ANCHOR: resolve
        let fits = |topic: &Topic| target.fits(topic.id.incarnation(), topic.settings.partitions);
        let topic = match self.node.read_stale()?.topic(&target.topic).await?.filter(fits) {
            Some(topic) => Some(topic),
            // Only a miss needs a quorum, because the topic may have just been created.
            None => self.node.read().await?.topic(&target.topic).await?.filter(fits),
        };
        // ANCHOR_END: resolve
        let topic = topic.ok_or_else(|| Refused::no("this node knows no such partition"))?.id;
        // A record from another broker was checked there.
        if let Some(record) = record.filter(|_| target.incarnation.is_none())
            && let Some(schema) = self.schemas.latest(&topic).await?
        {
            schema.check(record).map_err(Refused::no)?;
        }
        Ok(topic)
    }

    /// Starts to forward the accepted records and to feed the children. The next pass repeats what fails.
    pub(crate) async fn pass<'a>(&'a self, lanes: &mut Lanes<'a>) {
        for queue in self.outbox.queues() {
            lanes.start(queue.clone(), self.outbox.drain(queue, |record| self.dispatch(record)));
        }
        for (lane, partition, link) in self.links(lanes).await {
            lanes.start(lane, async move { self.feed(&partition, &link).await });
        }
    }

    // ANCHOR: discard
    async fn dispatch(&self, record: Accepted) -> Result<(), Failed> {
        let Accepted { topic, partition, text } = &record;
        if let Some(topic) = self.node.read_stale()?.resolve(topic).await? {
            return self.deliver(&topic, *partition, text).await;
        }
        // The replica may be stale. The record stays in the outbox unless the guard has a proof.
        match self.node.discard(topic, 1, text.clone().into_bytes()).await {
            // The topic is newer than a restored backup, so there never will be one.
            Err(why) if why.kind() == ErrorKind::Conflict => {
                return self.outbox.quarantine(record).await;
            }
            result => result?,
        }
        tracing::info!("discarded a record of {}, which was deleted", topic.name());
        Ok(())
    }
    // ANCHOR_END: discard

    // ANCHOR: feed
    async fn feed(&self, partition: &Partition, link: &Link) -> Result<(), Failed> {
        let first = partition.cursor(link).await?;
        self.forward(partition, link, first, async |next| Ok(partition.advance(link, next).await?))
            .await
    }
    // ANCHOR_END: feed

    /// The links of the partitions that this node owns, each with the name of a lane.
    pub(crate) async fn links(&self, lanes: &mut Lanes<'_>) -> Vec<(String, Partition, Link)> {
        let mut all = Vec::new();
        for partition in self.node.partitions() {
            let links = async { self.node.read_stale()?.children(partition.topic()).await }.await;
            let add = |link: Link| {
                (format!("{partition} {}", link.child.name()), partition.clone(), link)
            };
            let added = links.map(|links| all.extend(links.into_iter().map(add)));
            lanes.report(&partition.to_string(), added.map_err(Failed::from));
        }
        all
    }

    /// Gives a child the records from `first` on whose delay has passed, and reports the progress.
    pub(crate) async fn forward(
        &self,
        partition: &Partition,
        link: &Link,
        first: u64,
        progress: impl AsyncFn(u64) -> Result<(), Failed>,
    ) -> Result<(), Failed> {
        let child = self.node.read_stale()?.topic(link.child.name()).await?;
        let to = partition.number() % child.ok_or("a child was deleted")?.settings.partitions;
        let (_, records) = partition.read(self.files.page(first)).await??;
        let due = records.iter().map(|it| split_time(it)).take_while(|(age, _)| *age >= link.delay);
        for ((_, text), number) in due.zip(first..) {
            self.deliver(&link.child, to, text).await?;
            progress(number + 1).await?;
        }
        Ok(())
    }

    /// True if the local replica has this topic. False proves nothing.
    pub(crate) async fn knows(&self, topic: &TopicId) -> Result<bool, Failed> {
        Ok(self.node.read_stale()?.topic(topic.name()).await?.is_some_and(|it| it.id == *topic))
    }

    /// Gives a record to the owner of its partition. After an error, it may have arrived.
    pub(crate) async fn deliver(
        &self,
        topic: &TopicId,
        partition: u32,
        text: &str,
    ) -> Result<(), Failed> {
        let to = format!("{}/{partition}@{}", topic.name(), topic.incarnation());
        let owner = self.node.read_stale()?.owner(topic, partition).await?;
        let owner = owner.ok_or_else(|| format!("{to} has no owner"))?;
        let sent = self.peers.ask(&owner, format!("append {to} {text}"), Vec::new()).await;
        Ok(sent.map(drop).map_err(|why| format!("records for {to} are delayed: {why}"))?)
    }
}

impl From<holdfast::Error> for Refused {
    fn from(why: holdfast::Error) -> Self {
        if why.kind() == ErrorKind::Unknown { Self::unknown(why) } else { Self::no(why) }
    }
}
