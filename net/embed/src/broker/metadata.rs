//! Reads of topics, owners, links and schemas.

use super::{Node, error};
use crate::Error;
use holdfast_fsm::policy::TopicPolicy;
use holdfast_fsm::records::{self, Stamp};
use holdfast_fsm::view::{Cache, Family, WholeTopic};
use holdfast_fsm::{ReadError, View};
use holdfast_node::node::disk_work::blocking;
use holdfast_node::store::{Reader, reading};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The number of topics whose schemas a [`Schemas`] keeps.
const SCHEMAS_MAX: usize = 4096;

/// One incarnation of a topic. A topic that is deleted and created again has another id, so store the id with any record
/// that waits outside its partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TopicId(pub(super) Stamp);

impl TopicId {
    /// The name of the topic.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The index of the log entry that created it.
    #[must_use]
    pub const fn incarnation(&self) -> u64 {
        self.0.incarnation
    }
}

/// The settings of a topic. The broker enforces all but the number of partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicSettings {
    /// The number of partitions, which cannot decrease.
    pub partitions: u32,
    /// How long records are kept; `None` keeps them forever.
    pub retention: Option<Duration>,
    /// The size of the largest record.
    pub max_record_bytes: Option<u64>,
    /// How long a delivered record is hidden from other consumers.
    pub visibility_timeout: Option<Duration>,
}

impl TopicSettings {
    /// Settings without limits.
    #[must_use]
    pub const fn new(partitions: u32) -> Self {
        Self { partitions, retention: None, max_record_bytes: None, visibility_timeout: None }
    }
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Topic {
    /// Its name and incarnation.
    pub id: TopicId,
    /// Its settings.
    pub settings: TopicSettings,
}

impl Topic {
    fn new((whole, policy): (WholeTopic, TopicPolicy)) -> Self {
        let settings = TopicSettings {
            partitions: whole.topic.partitions,
            retention: whole.topic.retention_ms.map(Duration::from_millis),
            max_record_bytes: whole.details.max_record_bytes,
            visibility_timeout: policy.visibility_timeout_ms.map(Duration::from_millis),
        };
        Self { id: TopicId(whole.topic.stamp), settings }
    }
}

/// A link, along which the brokers forward a topic's records to a child topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The topic that receives the records.
    pub child: TopicId,
    /// How long a record waits before it is forwarded.
    pub delay: Duration,
    pub(super) record: records::Link,
}

impl Link {
    /// The index of the log entry that created the link. A later link of the same child has a higher one.
    #[must_use]
    pub const fn attachment(&self) -> u64 {
        self.record.stamp.incarnation
    }
}

/// This node's replica of the metadata, from [`Node::read`] or [`Node::read_stale`]. It is not a snapshot: each call
/// sees the latest local state. The calls fail only while the store is closed.
#[derive(Clone, Debug)]
pub struct Metadata(pub(super) Reader);

impl Metadata {
    pub(super) async fn get<T: Send + 'static>(
        &self,
        read: impl Fn(&View) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, Error> {
        reading(&self.0, read).await.and_then(|result| Ok(result?)).map_err(error)
    }

    /// The topic that has this name.
    pub async fn topic(&self, name: &str) -> Result<Option<Topic>, Error> {
        let name = name.to_owned();
        self.get(move |view| Ok(view.topic_policy(&name)?.value.map(Topic::new))).await
    }

    /// The current id of a topic, unless this replica lacks that incarnation. A restore from a backup changes the ids, so
    /// pass each stored id through this.
    pub async fn resolve(&self, stored: &TopicId) -> Result<Option<TopicId>, Error> {
        let state = self.get(View::held).await?;
        let id = TopicId(stored.0.clone().restored_in(state.cluster, state.state_epoch));
        Ok(self.topic(id.name()).await?.map(|it| it.id).filter(|it| *it == id))
    }

    /// The next page of topics, sorted by name. The page after the last is empty.
    pub async fn topics(&self, after: Option<&str>) -> Result<Vec<Topic>, Error> {
        let after = after.map(str::to_owned);
        let page = self.get(move |view| view.topic_policies(after.as_deref(), usize::MAX)).await?;
        Ok(page.value.into_iter().map(Topic::new).collect())
    }

    /// The name of the node that owns a partition. `None` if the partition is unknown or not assigned yet.
    pub async fn owner(&self, topic: &TopicId, partition: u32) -> Result<Option<String>, Error> {
        let name = topic.name().to_owned();
        let row = self.get(move |view| view.assignment(&name, partition)).await?.value;
        Ok(row.filter(|row| row.topic == topic.0).map(|row| row.owner.node))
    }

    /// The links from a topic to its children.
    pub async fn children(&self, parent: &TopicId) -> Result<Vec<Link>, Error> {
        let parent = parent.0.clone();
        let links = self.get(move |view| view.children(&parent)).await?.value.into_iter();
        let link = |record: records::Link| Link {
            child: TopicId(record.child.clone()),
            delay: Duration::from_millis(record.delay_ms),
            record,
        };
        Ok(links.map(link).collect())
    }
}

/// The latest schema of each topic in the form that the broker validates with, from [`Node::schemas`].
pub struct Schemas<T> {
    node: Node,
    compile: Arc<Compile<T>>,
    cache: Arc<Mutex<Option<Cache<Compiled<T>>>>>,
}

type Compile<T> = dyn Fn(&[u8]) -> T + Send + Sync;
type Compiled<T> = Option<(Stamp, Arc<T>)>;

impl<T> fmt::Debug for Schemas<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Schemas").field(&self.node).finish()
    }
}

impl Node {
    /// A cache of schemas. `compile` gets a JSON Schema document on a blocking thread, and runs again only after the topic
    /// may have changed.
    pub fn schemas<T>(&self, compile: impl Fn(&[u8]) -> T + Send + Sync + 'static) -> Schemas<T> {
        Schemas { node: self.clone(), compile: Arc::new(compile), cache: Arc::default() }
    }
}

impl<T: Send + Sync + 'static> Schemas<T> {
    /// The latest schema of a topic in the local metadata, if it has one. After [`Node::read`], it reflects every version
    /// that was added before.
    ///
    /// # Errors
    /// The store is closed, or `compile` panicked.
    pub async fn latest(&self, topic: &TopicId) -> Result<Option<Arc<T>>, Error> {
        let (view, topic) = (View::clone(&self.node.read_stale()?.0), topic.0.clone());
        let (cache, compile) = (Arc::clone(&self.cache), Arc::clone(&self.compile));
        let look_up = move || {
            let mut cache = cache.lock().unwrap_or_else(PoisonError::into_inner);
            let cache = cache.get_or_insert_with(|| Cache::new(view, Family::Topics, SCHEMAS_MAX));
            let found = cache.get(topic.name.as_bytes(), |view| {
                let found = view.schema(&topic.name, None)?.value;
                Ok(found.and_then(|(of, schema)| {
                    Some((of.topic.stamp, Arc::new(compile(&schema?.document))))
                }))
            })?;
            Ok(found.filter(|(stamp, _)| *stamp == topic).map(|(_, schema)| schema))
        };
        blocking(look_up).await.map_err(error)
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
