//! What the binary protocol reads, out of one view.

use crate::auth::caller::Caller;
use crate::auth::grants::{Access, Subject};
use crate::http::guard::{scan, topics};
use crate::node::Node;
use holdfast_client::protocol::{Found, Member, Partition, Query, Topic, Value};
use holdfast_fsm::view::WholeTopic;
use holdfast_fsm::{ReadError, View, records};

/// Rows of a listing unless the client asks for fewer.
const PAGE: usize = 1000;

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

fn value(held: records::KvValue) -> Value {
    Value { bytes: held.value, modified: held.modified }
}

/// The owners of the first partitions of exactly this topic.
fn owners(view: &View, topic: &records::Topic) -> Result<Vec<Partition>, ReadError> {
    let rows = view.assignments(&topic.stamp.name, None, PAGE)?.value.into_iter();
    let mine = rows.filter(|row| row.topic.incarnation == topic.stamp.incarnation);
    let shown = mine.map(|row| Partition {
        partition: row.partition,
        node: row.owner.node,
        placed: row.stamp.incarnation,
        moving_to: row.target.map(|target| target.owner.node),
    });
    Ok(shown.collect())
}

/// Reads what the caller may see; the number is that of the last entry applied in the state that was read.
pub(super) fn read(view: &View, caller: &Caller, query: &Query) -> Result<(u64, Found), ReadError> {
    Ok(match query {
        Query::Key(key) => {
            let found = view.kv_get(key)?;
            (found.applied.0, Found::Key(found.value.map(value)))
        }
        Query::Keys { prefix, after, limit } => {
            let hidden = crate::http::kv::omitted(caller, prefix);
            let found = scan(view, hidden, prefix, after.as_deref(), page(*limit))?;
            let keys = found.value.into_iter().map(|(key, held)| (key, value(held)));
            (found.applied.0, Found::Keys(keys.collect()))
        }
        Query::Topic(name) => {
            let found = view.topic(name)?;
            let shown = match found.value {
                Some(held) => Some((owners(view, &held)?, held)),
                None => None,
            };
            let shown = shown.map(|(owners, held)| (topic(held), owners));
            (found.applied.0, Found::Topic(shown))
        }
        Query::Topics { after, limit } => {
            let may = |whole: &WholeTopic| {
                caller.may(Access::Read, Subject::Topic(&whole.topic.stamp.name))
            };
            let found = topics(view, after.as_deref(), page(*limit), may)?;
            let shown = found.value.into_iter().map(|whole| topic(whole.topic));
            (found.applied.0, Found::Topics(shown.collect()))
        }
        // Not of the state: the connection answers it.
        Query::Members => (view.applied()?.0.index.0, Found::Members(Vec::new())),
    })
}

/// This node and those that it has met, with the places where they serve clients.
pub(super) fn members(node: &Node) -> Found {
    let me = node.peers().me();
    let others = node.peers().seen().into_iter().map(|(name, seen)| Member {
        member: seen.hello.member,
        name,
        endpoint: seen.hello.http,
    });
    let me = Member { member: me.member, name: me.name, endpoint: me.http };
    Found::Members(std::iter::once(me).chain(others).collect())
}

/// About how many bytes an answer takes.
pub(super) fn weight(found: &Found) -> usize {
    match found {
        Found::Key(value) => value.as_ref().map_or(0, |value| value.bytes.len()),
        Found::Keys(keys) => keys.iter().map(|(key, value)| key.len() + value.bytes.len()).sum(),
        Found::Topic(topic) => topic.as_ref().map_or(0, |(_, partitions)| 64 * partitions.len()),
        Found::Topics(topics) => 128 * topics.len(),
        Found::Members(members) => 128 * members.len(),
    }
}
