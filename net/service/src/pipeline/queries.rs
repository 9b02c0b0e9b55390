//! The reads of a pipeline.

use crate::read::PAGE;
use crate::{Context, Need, Service, keys, topics};
use holdfast_client::protocol::{Found, Member, Partition, Query, Topic, Value};
use holdfast_fsm::view::WholeTopic;
use holdfast_fsm::{ReadError, View, records};
use holdfast_node::auth::caller::Caller;
use holdfast_node::auth::grants::{Access, Subject};
use holdfast_node::auth::topics::may;
use holdfast_node::error::Error;

fn page(limit: u32) -> usize {
    PAGE.min(limit as usize).max(1)
}

fn topic(topic: records::Topic) -> Topic {
    Topic {
        name: topic.stamp.name,
        incarnation: topic.stamp.incarnation,
        partitions: topic.partitions,
        retention_ms: topic.retention_ms,
        created_at_ms: topic.created_at_ms,
    }
}

fn value(stored: records::KvValue) -> Value {
    Value { bytes: stored.value, modified: stored.modified }
}

/// Validates and authorizes a query. Listings are also filtered when they run.
pub(super) fn admit(service: &Service, cx: &Context, query: &Query) -> Result<(), Error> {
    // This bounds the size of the reads that wait in a queue.
    query.validate().map_err(Error::broken)?;
    let caller = cx.client(Need::LocalRead)?;
    match query {
        Query::Key(key) => service.admit_get(caller, key),
        Query::Keys { prefix, .. } => keys::admit_list(caller, prefix),
        // A topic itself may grant the right, so the caller is authorized after the read.
        Query::Topic(_) | Query::Topics { .. } => Ok(()),
        // Every client must be able to find the members.
        Query::Members => Ok(()),
    }
}

/// What the audit log calls a query that is denied.
pub(super) const fn action(query: &Query) -> &'static str {
    match query {
        Query::Key(_) | Query::Keys { .. } => "read keys",
        Query::Topic(_) | Query::Topics { .. } => "read topics",
        Query::Members => "list members",
    }
}

fn owners(view: &View, topic: &records::Topic) -> Result<Vec<Partition>, ReadError> {
    let rows = topics::assignments(view, &topic.stamp.name, topic.stamp.incarnation)?;
    let shown = rows.map(|row| Partition {
        partition: row.partition,
        node: row.owner.node,
        placed: row.stamp.incarnation,
        moving_to: row.target.map(|target| target.owner.node),
    });
    Ok(shown.collect())
}

/// Runs an admitted query. Returns the applied index and the result.
pub(super) fn run(view: &View, caller: &Caller, query: &Query) -> Result<(u64, Found), Error> {
    Ok(match query {
        Query::Key(key) => {
            let found = view.kv_get(key)?;
            (found.applied.0, Found::Key(found.value.map(value)))
        }
        Query::Keys { prefix, after, limit } => {
            let hidden = keys::hidden(caller, prefix);
            let found = keys::scan(view, hidden, prefix, after.as_deref(), page(*limit))?;
            let keys = found.value.into_iter().map(|(key, stored)| (key, value(stored)));
            (found.applied.0, Found::Keys(keys.collect()))
        }
        Query::Topic(name) => {
            let found = view.whole_topic(name)?;
            let shown = match found.value.filter(|whole| may(whole, caller, Access::Read)) {
                Some(whole) => Some((owners(view, &whole.topic)?, whole.topic)),
                // A caller without the right to the name does not learn whether the topic exists.
                None => caller.must(Access::Read, Subject::Topic(name)).map(|()| None)?,
            };
            let shown = shown.map(|(owners, stored)| (topic(stored), owners));
            (found.applied.0, Found::Topic(shown))
        }
        Query::Topics { after, limit } => {
            let is_visible = |whole: &WholeTopic| may(whole, caller, Access::Read);
            let found = topics::page(view, after.as_deref(), page(*limit), is_visible)?;
            let shown = found.value.into_iter().map(|(whole, _)| topic(whole.topic));
            (found.applied.0, Found::Topics(shown.collect()))
        }
        // The pipeline answers this without a view.
        Query::Members => (view.applied()?.0.index.0, Found::Members(Vec::new())),
    })
}

/// This node and its peers.
pub(super) fn members(service: &Service) -> Found {
    let (me, others) = (service.identity(), service.peers());
    let me = Member { member: me.member, name: me.name, endpoint: me.http };
    Found::Members(std::iter::once(me).chain(others).collect())
}

/// The approximate size of a result, in bytes.
pub fn weight(found: &Found) -> usize {
    match found {
        Found::Key(value) => value.as_ref().map_or(0, |value| value.bytes.len()),
        Found::Keys(keys) => keys.iter().map(|(key, value)| key.len() + value.bytes.len()).sum(),
        Found::Topic(topic) => topic.as_ref().map_or(0, |(_, partitions)| 64 * partitions.len()),
        Found::Topics(topics) => 128 * topics.len(),
        Found::Members(members) => 128 * members.len(),
    }
}
