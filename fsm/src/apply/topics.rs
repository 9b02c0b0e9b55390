//! Applies the commands for topic settings and schemas.
//!
//! An alteration or a deletion names the incarnation and the version that its proposer read. It has
//! no effect if that state was stale, which also covers a stale permission check.

use super::{ApplyContext, create_topic, delete_topic};
use crate::answer::Answer;
use crate::command::{DeleteTopic, kind};
use crate::records::details::{
    self, count_key, details_key, grown_key, policy_key, row, schema_key, topic_prefix, total_key,
};
use crate::records::{self, KvValue, Link, SchemaCount, Stamp, TableId, Topic, TopicDetails};
use crate::versions::Family;
use bytes::Bytes;
use holdfast_command::checked::TopicState;
use holdfast_command::policy::{PolicyChange, TopicPolicy};
use holdfast_command::topics::{
    AddSchema, AlterTopic, CreateWhole, DeleteUnaltered, LABELS_MAX, SCHEMA_VERSIONS_MAX,
    SCHEMAS_BYTES_MAX, SCHEMAS_TOTAL_MAX, TopicAnswer, TopicChange, TopicCommand, TopicRule,
};
use holdfast_consensus::fault::StoreFault;

/// Executes a valid command.
pub(super) fn run(
    context: &mut ApplyContext<'_, '_>,
    command: TopicCommand,
    policy: PolicyChange,
) -> Result<TopicAnswer, StoreFault> {
    match command {
        TopicCommand::Alter(c) => alter(context, c, policy),
        TopicCommand::AddSchema(c) => add_schema(context, c),
        TopicCommand::Create(c) => create(context, c, policy),
        TopicCommand::Delete(c) => delete(context, c),
    }
}

fn delete(
    context: &mut ApplyContext<'_, '_>,
    c: DeleteUnaltered,
) -> Result<TopicAnswer, StoreFault> {
    let topic = match live_topic(context, &c.name, c.incarnation)? {
        Ok(topic) => topic,
        Err(rejection) => return Ok(rejection),
    };
    let current = state(context, topic.stamp)?.version;
    if current != c.version {
        return Ok(TopicAnswer::WrongVersion { current });
    }
    delete_topic(context, &DeleteTopic { name: c.name, incarnation: None })?;
    Ok(TopicAnswer::Deleted { incarnation: c.incarnation })
}

fn alter(
    context: &mut ApplyContext<'_, '_>,
    c: AlterTopic,
    policy: PolicyChange,
) -> Result<TopicAnswer, StoreFault> {
    let mut topic = match live_topic(context, &c.name, c.incarnation)? {
        Ok(topic) => topic,
        Err(rejection) => return Ok(rejection),
    };
    let found = context.rows.get::<KvValue>(&details_key(&topic.stamp))?;
    let (mut details, version) =
        details::read(found).unwrap_or_else(|| (TopicDetails::default(), topic.stamp.incarnation));
    if version != c.version {
        return Ok(TopicAnswer::WrongVersion { current: version });
    }
    let before = (topic.clone(), details.clone());
    if let Some(partitions) = c.change.partitions {
        // Removing a partition would lose its records.
        if partitions < topic.partitions {
            return Ok(TopicAnswer::FewerPartitions { partitions: topic.partitions });
        }
        topic.partitions = partitions;
    }
    if let Some(retention_ms) = c.change.retention_ms {
        topic.retention_ms = retention_ms;
    }
    apply_change(&mut details, c.change);
    if details.labels.len() > LABELS_MAX {
        return Ok(TopicAnswer::Invalid(TopicRule::Labels));
    }
    let incarnation = topic.stamp.incarnation;
    let has_new_policy = change_policy(context, &topic.stamp, policy)?;
    if !has_new_policy && before == (topic.clone(), details.clone()) {
        return Ok(TopicAnswer::Altered { incarnation, version });
    }
    let version = context.entry.id.index.0;
    if topic.partitions > before.0.partitions {
        // No duty reads this row any more, but it is in the digest, so every release must write it.
        context.rows.put(&grown_key(), &row(&(), version))?;
    }
    context.rows.put(&records::key(TableId::Topics, c.name.as_bytes()), &topic)?;
    context.rows.put(&details_key(&topic.stamp), &row(&details, version))?;
    Ok(TopicAnswer::Altered { incarnation, version })
}

fn apply_change(details: &mut TopicDetails, change: TopicChange) {
    let TopicChange { max_record_bytes, visibility, owner, labels, partitions: _, retention_ms: _ } =
        change;
    details.max_record_bytes = max_record_bytes.unwrap_or(details.max_record_bytes);
    details.visibility = visibility.unwrap_or(details.visibility);
    if let Some(owner) = owner {
        details.owner = owner;
    }
    for (key, value) in labels {
        match value {
            Some(value) => details.labels.insert(key, value),
            None => details.labels.remove(&key),
        };
    }
}

/// Returns true if the policy has changed.
fn change_policy(
    context: &mut ApplyContext<'_, '_>,
    topic: &Stamp,
    change: PolicyChange,
) -> Result<bool, StoreFault> {
    let before = policy(context, topic)?;
    let after = before.changed(change);
    if after != before {
        context.rows.put(&policy_key(topic), &row(&after, context.entry.id.index.0))?;
    }
    Ok(after != before)
}

pub(super) fn policy(
    context: &ApplyContext<'_, '_>,
    topic: &Stamp,
) -> Result<TopicPolicy, StoreFault> {
    let found = context.rows.get::<KvValue>(&policy_key(topic))?;
    Ok(details::read(found).map(|(policy, _)| policy).unwrap_or_default())
}

pub(super) fn state(
    context: &ApplyContext<'_, '_>,
    topic: Stamp,
) -> Result<TopicState, StoreFault> {
    let found = details::read::<TopicDetails>(context.rows.get(&details_key(&topic))?);
    let version = found.map_or(topic.incarnation, |(_, version)| version);
    let schema = schema_count(context, &count_key(&topic))?.latest;
    let link = context.rows.get::<Link>(&records::key(TableId::Links, topic.name.as_bytes()))?;
    let attachment = link.map_or(0, |link| link.stamp.incarnation);
    Ok(TopicState { name: topic.name, incarnation: topic.incarnation, version, schema, attachment })
}

pub(super) fn create(
    context: &mut ApplyContext<'_, '_>,
    c: CreateWhole,
    policy: PolicyChange,
) -> Result<TopicAnswer, StoreFault> {
    let key = records::key(TableId::Topics, c.topic.name.as_bytes());
    if let Some(live) = context.rows.get::<Topic>(&key)? {
        return Ok(TopicAnswer::Exists { incarnation: live.stamp.incarnation });
    }
    let mut details = TopicDetails::default();
    apply_change(&mut details, c.with);
    if details.labels.len() > LABELS_MAX {
        return Ok(TopicAnswer::Invalid(TopicRule::Labels));
    }
    let index = context.entry.id.index.0;
    let stamp = context.stamp(records::ResourceKind::Topic, c.topic.name.clone());
    // Add the schema first, so that the topic is not created if the schema is rejected.
    if let Some(document) = c.schema
        && let Err(rule) = append_schema(context, &stamp, document)?
    {
        return Ok(TopicAnswer::Invalid(rule));
    }
    if details != TopicDetails::default() {
        context.rows.put(&details_key(&stamp), &row(&details, index))?;
    }
    change_policy(context, &stamp, policy)?;
    Ok(match create_topic(context, c.topic)? {
        Answer::TopicExists { incarnation } => TopicAnswer::Exists { incarnation },
        _ => TopicAnswer::Created { incarnation: index },
    })
}

fn add_schema(context: &mut ApplyContext<'_, '_>, c: AddSchema) -> Result<TopicAnswer, StoreFault> {
    let topic = match live_topic(context, &c.name, c.incarnation)? {
        Ok(topic) => topic,
        Err(rejection) => return Ok(rejection),
    };
    let incarnation = topic.stamp.incarnation;
    Ok(match append_schema(context, &topic.stamp, c.document)? {
        Ok(schema) => TopicAnswer::SchemaAdded { incarnation, schema },
        Err(rule) => TopicAnswer::Invalid(rule),
    })
}

/// Appends a schema version if the limits allow it. Existing versions never change.
fn append_schema(
    context: &mut ApplyContext<'_, '_>,
    topic: &Stamp,
    document: Bytes,
) -> Result<Result<u32, TopicRule>, StoreFault> {
    let (of_topic, total) =
        (schema_count(context, &count_key(topic))?, schema_count(context, &total_key())?);
    let length = document.len() as u64;
    let after = |count: SchemaCount| count.bytes.saturating_add(length);
    if of_topic.latest >= SCHEMA_VERSIONS_MAX {
        return Ok(Err(TopicRule::SchemaVersions));
    }
    if after(of_topic) > SCHEMAS_BYTES_MAX {
        return Ok(Err(TopicRule::SchemaBytes));
    }
    if after(total) > SCHEMAS_TOTAL_MAX {
        return Ok(Err(TopicRule::SchemasTotal));
    }
    let (index, version) = (context.entry.id.index.0, of_topic.latest + 1);
    let counts = [
        (count_key(topic), SchemaCount { latest: version, bytes: after(of_topic) }),
        (total_key(), SchemaCount { latest: 0, bytes: after(total) }),
    ];
    for (key, count) in counts {
        context.rows.put(&key, &row(&count, index))?;
    }
    let value = KvValue { modified: index, value: document };
    context.rows.put(&schema_key(topic, version), &value)?;
    // Invalidate cached reads explicitly. The topic's row is unchanged, and the schema keys do not
    // contain its name.
    context.rows.touched.add(Family::Topics, topic.name.as_bytes());
    Ok(Ok(version))
}

fn schema_count(context: &ApplyContext<'_, '_>, key: &[u8]) -> Result<SchemaCount, StoreFault> {
    let found = context.rows.get::<KvValue>(key)?;
    Ok(details::read(found).map(|(count, _)| count).unwrap_or_default())
}

/// Removes the details and schemas of a deleted topic.
pub(super) fn remove_for_topic(
    context: &mut ApplyContext<'_, '_>,
    topic: &Stamp,
) -> Result<(), StoreFault> {
    // No such rows exist before the first command of this type, and a member that runs an older
    // build would not remove them.
    if context.header.newest_type < kind::ALTER_TOPIC {
        return Ok(());
    }
    let freed = schema_count(context, &count_key(topic))?.bytes;
    if freed > 0 {
        let bytes = schema_count(context, &total_key())?.bytes.saturating_sub(freed);
        let total = row(&SchemaCount { latest: 0, bytes }, context.entry.id.index.0);
        context.rows.put(&total_key(), &total)?;
    }
    for (key, _) in context.rows.with_prefix::<KvValue>(&topic_prefix(topic))? {
        context.rows.remove::<KvValue>(&key)?;
    }
    Ok(())
}

/// Returns the topic if this incarnation exists.
fn live_topic(
    context: &ApplyContext<'_, '_>,
    name: &str,
    incarnation: u64,
) -> Result<Result<Topic, TopicAnswer>, StoreFault> {
    let found = context.rows.get::<Topic>(&records::key(TableId::Topics, name.as_bytes()))?;
    Ok(match found {
        None => Err(TopicAnswer::NotFound),
        Some(live) if live.stamp.incarnation != incarnation => {
            Err(TopicAnswer::WrongIncarnation { current: live.stamp.incarnation })
        }
        Some(live) => Ok(live),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::Rows;
    use crate::store::{Store, StoreOptions};
    use holdfast_consensus::{Body, ClusterId, Entry, LogId};

    /// Only the stored total is checked, so the test sets it instead of adding 256 MiB of schemas.
    #[test]
    fn total_schema_limit_is_exact() {
        let options = StoreOptions::small(ClusterId(1), 1);
        let (store, header) = Store::in_memory(&options).expect("a store");
        let before = store.read();
        let mut rows = Rows::new(&before, Default::default());
        let entry = Entry { id: LogId::new(1, 7), time: 5, body: Body::Blank };
        let context = &mut ApplyContext { rows: &mut rows, header: &header, entry: &entry };
        let topic = context.stamp(records::ResourceKind::Topic, "a".to_owned());
        let bytes = SCHEMAS_TOTAL_MAX - 3;
        context.rows.put(&total_key(), &row(&SchemaCount { latest: 0, bytes }, 1)).expect("put");
        let mut add =
            |text: &'static str| append_schema(context, &topic, text.into()).expect("read");
        assert_eq!(add("null"), Err(TopicRule::SchemasTotal), "one byte over the limit");
        assert_eq!(add("{}"), Ok(1), "one byte under the limit");
        assert_eq!(add("0"), Ok(2), "exactly at the limit");
        assert_eq!(add("0"), Err(TopicRule::SchemasTotal));
    }
}
