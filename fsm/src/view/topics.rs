//! Reads of topic settings and schemas.

use super::{At, ReadError, View, list};
use crate::reader::Reader;
use crate::records::details::{
    self, count_key, details_key, grown_key, policy_key, schema_key, schemas_prefix,
};
use crate::records::{self, KvValue, SchemaCount, TableId, Topic, TopicDetails};
use bytes::Bytes;
use holdfast_command::policy::TopicPolicy;
use holdfast_consensus::Index;
use holdfast_consensus::fault::StoreFault;

/// A topic with all of its details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WholeTopic {
    /// Its row.
    pub topic: Topic,
    /// The index of the entry that changed it last: its incarnation until it is altered.
    pub version: u64,
    /// Its other settings.
    pub details: TopicDetails,
    /// Its schemas.
    pub schemas: SchemaCount,
}

/// A schema of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schema {
    /// Its version, from 1 on.
    pub version: u32,
    /// The index of the entry that added it.
    pub added: u64,
    /// The document.
    pub document: Bytes,
}

/// A topic with something that belongs to it; `None` if there is no such topic.
pub type OfTopic<T> = Option<(WholeTopic, T)>;

impl View {
    /// Returns a topic with all of its details.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn whole_topic(&self, name: &str) -> Result<At<Option<WholeTopic>>, ReadError> {
        self.read(|reader, _| {
            let topic = reader.get(&records::key(TableId::Topics, name.as_bytes()))?;
            topic.map(|topic| with_details(reader, topic)).transpose()
        })
    }

    /// Like [`View::topics`], with all details.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn whole_topics(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<At<Vec<WholeTopic>>, ReadError> {
        self.read(|reader, _| {
            let rows = list::<Topic>(reader, &[], after.map(str::as_bytes), limit)?;
            rows.into_iter().map(|(_, topic)| with_details(reader, topic)).collect()
        })
    }

    /// Like [`View::whole_topic`], with the topic's policy.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn topic_policy(&self, name: &str) -> Result<At<OfTopic<TopicPolicy>>, ReadError> {
        self.read(|reader, _| {
            let topic = reader.get(&records::key(TableId::Topics, name.as_bytes()))?;
            topic.map(|topic| with_policy(reader, topic)).transpose()
        })
    }

    /// Like [`View::whole_topics`], with each topic's policy.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn topic_policies(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<At<Vec<(WholeTopic, TopicPolicy)>>, ReadError> {
        self.read(|reader, _| {
            let rows = list::<Topic>(reader, &[], after.map(str::as_bytes), limit)?;
            rows.into_iter().map(|(_, topic)| with_policy(reader, topic)).collect()
        })
    }

    /// Returns the last entry that added partitions to a topic, or zero. The simulator checks this row.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn grown(&self) -> Result<Index, ReadError> {
        let found = self.read(|reader, _| reader.get::<KvValue>(&grown_key()))?;
        Ok(Index(found.value.map_or(0, |row| row.modified)))
    }

    /// A version of the schemas of a topic, or the latest one; with the topic, if there is one.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn schema(
        &self,
        name: &str,
        version: Option<u32>,
    ) -> Result<At<OfTopic<Option<Schema>>>, ReadError> {
        self.read(|reader, _| {
            let topic = reader.get(&records::key(TableId::Topics, name.as_bytes()))?;
            let Some(topic) = topic else { return Ok(None) };
            let topic = with_details(reader, topic)?;
            let version = version.unwrap_or(topic.schemas.latest);
            let found = reader.get::<KvValue>(&schema_key(&topic.topic.stamp, version))?;
            let schema =
                found.map(|row| Schema { version, added: row.modified, document: row.value });
            Ok(Some((topic, schema)))
        })
    }

    /// The schemas of a topic in the order of their versions, starting after `after`, at most
    /// `limit` (and [`LIST_MAX`](super::LIST_MAX), [`LIST_BYTES_MAX`](super::LIST_BYTES_MAX)); with
    /// the topic, if there is one.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn schemas(
        &self,
        name: &str,
        after: u32,
        limit: usize,
    ) -> Result<At<OfTopic<Vec<Schema>>>, ReadError> {
        self.read(|reader, _| {
            let topic = reader.get(&records::key(TableId::Topics, name.as_bytes()))?;
            let Some(topic) = topic else { return Ok(None) };
            let topic = with_details(reader, topic)?;
            // Keys of the `kv` table, without the number of the table.
            let (prefix, after_key) =
                (schemas_prefix(&topic.topic.stamp), schema_key(&topic.topic.stamp, after));
            let rows = list::<KvValue>(reader, &prefix[1..], Some(&after_key[1..]), limit)?;
            // Versions are consecutive, because schemas are only appended and are deleted together.
            let schemas =
                rows.into_iter().zip(after.saturating_add(1)..).map(|((_, row), version)| Schema {
                    version,
                    added: row.modified,
                    document: row.value,
                });
            Ok(Some((topic, schemas.collect())))
        })
    }
}

fn with_policy(reader: &Reader, topic: Topic) -> Result<(WholeTopic, TopicPolicy), StoreFault> {
    let found = details::read(reader.get::<KvValue>(&policy_key(&topic.stamp))?);
    Ok((with_details(reader, topic)?, found.map(|(policy, _)| policy).unwrap_or_default()))
}

fn with_details(reader: &Reader, topic: Topic) -> Result<WholeTopic, StoreFault> {
    let found = reader.get::<KvValue>(&details_key(&topic.stamp))?;
    let (details, version) =
        details::read(found).unwrap_or_else(|| (TopicDetails::default(), topic.stamp.incarnation));
    let schemas = details::read(reader.get::<KvValue>(&count_key(&topic.stamp))?);
    let schemas = schemas.map(|(count, _)| count).unwrap_or_default();
    Ok(WholeTopic { topic, version, details, schemas })
}
