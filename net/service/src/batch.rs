//! Batches: many writes in one request, each with the result that it would have had alone.
//!
//! A batch is not a transaction. Its writes are proposed concurrently, so they share the log's rounds. Only writes to
//! the same key or topic wait for each other.

use super::context::Deadline;
use super::idempotency::Committed;
use super::idempotency::final_attempt;
use super::keys::{self, Written};
use super::topics::{self, TopicCreated, TopicDeleted};
use super::{Context, Service};
use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_fsm::{Command, CreateTopic, DeleteTopic};
use holdfast_host::clock;
use holdfast_node::error::{Error, Kind};
use serde::Serialize;
use std::collections::BTreeMap;

/// The most writes in a batch, which is as many as the event loop takes in one step.
const WRITES_MAX: usize = 256;

pub enum Write {
    /// With `expected`, the key must hold that value, or no value.
    Put {
        key: String,
        value: Bytes,
        expected: Option<Option<Bytes>>,
    },
    Delete {
        key: String,
    },
    CreateTopic {
        name: String,
        partitions: u32,
        retention_ms: Option<u64>,
    },
    DeleteTopic(DeleteTopic),
}

/// The response to one write.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Done {
    Key(Written),
    TopicCreated(TopicCreated),
    TopicDeleted(TopicDeleted),
}

/// A validated write, with its position in the batch.
struct Item {
    position: usize,
    target: Target,
    command: Command,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Key(String),
    Topic(String),
}

impl Item {
    fn new(position: usize, write: Write) -> Result<Self, Error> {
        let (target, command) = match write {
            Write::Put { key, value, expected: None } => {
                (Target::Key(key.clone()), Command::KvPut { key: key.into(), value })
            }
            Write::Put { key, value, expected: Some(expected) } => {
                (Target::Key(key.clone()), Command::KvCas { key: key.into(), expected, value })
            }
            Write::Delete { key } => {
                (Target::Key(key.clone()), Command::KvDelete { key: key.into() })
            }
            Write::CreateTopic { name, partitions, retention_ms } => {
                let created_at_ms = clock::wall_millis();
                let topic = CreateTopic { name, partitions, retention_ms, created_at_ms };
                (Target::Topic(topic.name.clone()), Command::CreateTopic(topic))
            }
            Write::DeleteTopic(delete) => {
                (Target::Topic(delete.name.clone()), Command::DeleteTopic(delete))
            }
        };
        command.validate().map_err(Error::broken)?;
        Ok(Self { position, target, command })
    }

    fn response(self, committed: Committed) -> Result<Done, Error> {
        match (self.target, self.command) {
            (_, Command::CreateTopic(topic)) => {
                topics::created(topic, committed).map(Done::TopicCreated)
            }
            (Target::Topic(name), _) => topics::deleted(name, committed).map(Done::TopicDeleted),
            (Target::Key(key), Command::KvDelete { .. }) => {
                keys::deleted(key, committed).map(Done::Key)
            }
            (Target::Key(key), _) => keys::stored(key, committed).map(Done::Key),
        }
    }
}

impl Service {
    /// Runs a batch, and returns one result for each write in request order. If a write is invalid or could not be
    /// decoded, the whole batch is rejected.
    pub async fn batch(
        &self,
        cx: &Context,
        writes: impl ExactSizeIterator<Item = Result<Write, Error>>,
    ) -> Result<impl Iterator<Item = Result<Done, Error>>, Error> {
        if writes.len() > WRITES_MAX {
            let count = writes.len();
            return Err(Error::too_large(format!(
                "a batch can have at most {WRITES_MAX} writes, and this one has {count}"
            )));
        }
        let (queues, deadline) = (by_target(writes)?, cx.deadline(&self.node));
        let results = join_all(queues.into_iter().map(|queue| self.in_order(cx, queue, deadline)));
        let mut results: Vec<_> = results.await.into_iter().flatten().collect();
        results.sort_by_key(|(position, _)| *position);
        Ok(results.into_iter().map(|(_, result)| result))
    }

    /// Submits the writes of one target one after the other.
    ///
    /// Invariant: they take effect in request order, however often the batch is retried with its idempotency key.
    async fn in_order(
        &self,
        cx: &Context,
        queue: Vec<Item>,
        deadline: Deadline,
    ) -> Vec<(usize, Result<Done, Error>)> {
        let (mut results, mut blocked) = (Vec::with_capacity(queue.len()), None::<Error>);
        for item in queue {
            let position = item.position;
            if let Some(why) = &blocked {
                results.push((position, Err(why.clone())));
                continue;
            }
            let result = self.submit_item(cx, &item, deadline.left_ms()).await;
            blocked = result.as_ref().err().and_then(|e| blocks(position, e, cx.key.is_given()));
            results.push((position, result.and_then(|committed| item.response(committed))));
        }
        results
    }

    /// Submits a write like a separate request. An error means that the state machine did not respond to it.
    async fn submit_item(
        &self,
        cx: &Context,
        item: &Item,
        timeout_ms: Option<u64>,
    ) -> Result<Committed, Error> {
        let ticket = cx.key.ticket(item.position, &item.command, b"")?;
        let result = match &item.command {
            Command::DeleteTopic(delete) => self.write_delete(cx, delete, ticket, timeout_ms).await,
            other => self.write(cx, other, ticket.map(final_attempt), timeout_ms).await,
        };
        // The batch as a whole succeeds, so the protocol counts no rejection.
        result.inspect_err(|why| self.count_rejection(why))
    }
}

/// Groups the writes by target, in the order of each target's first write.
fn by_target(writes: impl Iterator<Item = Result<Write, Error>>) -> Result<Vec<Vec<Item>>, Error> {
    let (mut queues, mut by_target) = (Vec::<Vec<Item>>::new(), BTreeMap::new());
    for (position, write) in writes.enumerate() {
        let item = write.and_then(|write| Item::new(position, write));
        let item = item.map_err(|e| e.of_part("writes", position))?;
        let queue = *by_target.entry(item.target.clone()).or_insert(queues.len());
        match queues.get_mut(queue) {
            Some(queue) => queue.push(item),
            None => queues.push(vec![item]),
        }
    }
    Ok(queues)
}

/// The result of later writes to the same target, if the failed write at `position` could overtake them.
///
/// It can if it is still in flight. With an idempotency key it also can if it was rejected before it reached the
/// log: no response is stored for it, so a retry would execute it and only replay the responses of the later writes.
fn blocks(position: usize, failure: &Error, has_key: bool) -> Option<Error> {
    let (kind, code, state) = match failure.code {
        _ if failure.is_in_doubt() => (
            Kind::Unavailable,
            "unavailable",
            "may still commit; repeat it only if it is idempotent",
        ),
        // The response to another request is stored under this key, so a retry is rejected too.
        "idempotency_key_reused" => return None,
        _ if !has_key => return None,
        "unavailable" | "not_ready" | "busy" | "disk_full" => {
            (Kind::Unavailable, "unavailable", "was rejected; send the batch again")
        }
        _ => (Kind::Conflict, "refused", "was rejected; correct or remove it"),
    };
    let why = format!("nothing was written: writes[{position}] has the same target and {state}");
    Some(Error::new(kind, code, why).not_committed())
}
