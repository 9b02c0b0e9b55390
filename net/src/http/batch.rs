//! `/v1/batch`: many writes in one request, each with the outcome that it would have had alone.
//!
//! They are no transaction. All are proposed at once, so they share the log's rounds; only those of the
//! same key or topic wait for each other, and so take effect in the order in which they stand.

use super::intake::{unmarked, whole};
use super::kv::{self, DeleteQuery};
use super::once::{IdempotencyKey, write_once};
use super::topic_entry::delete_once;
use super::{ApiError, deadline, topics};
use crate::node::Node;
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use bytes::Bytes;
use futures_util::future::join_all;
use holdfast_consensus::LogId;
use holdfast_fsm::{Answer, Command, DeleteTopic};
use hyper::body::Body as _;
use schemars::JsonSchema;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Most writes of one request: as many as the core loop takes in one step.
const WRITES_MAX: usize = 256;
/// Largest body. A compare-and-set of the largest values fits, however they are escaped.
const BATCH_MAX: usize = 1 << 20;
/// What the bodies of all such requests under way may have together, in KiB.
const ROOM: usize = 64 << 10;
static BODIES: Semaphore = Semaphore::const_new(ROOM);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Batch {
    #[serde(deserialize_with = "numbered")]
    writes: Vec<Write>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Write {
    Put(Put),
    Delete(Delete),
    CreateTopic(topics::CreateBody),
    DeleteTopic(Named),
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Put {
    key: String,
    value: Option<String>,
    value_hex: Option<String>,
    expected: Option<String>,
    expected_hex: Option<String>,
    #[serde(default)]
    absent: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Delete {
    key: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Named {
    name: String,
    /// Delete only this one.
    incarnation: Option<u64>,
}

/// Reads the writes, and names the one that cannot be read.
fn numbered<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Write>, D::Error> {
    struct Writes;
    impl<'de> Visitor<'de> for Writes {
        type Value = Vec<Write>;

        fn expecting(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
            to.write_str("a list of writes")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            let mut writes = Vec::new();
            loop {
                let next = list.next_element();
                match next
                    .map_err(|e| A::Error::custom(format!("writes[{}]: {e}", writes.len())))?
                {
                    Some(write) => writes.push(write),
                    None => return Ok(writes),
                }
            }
        }
    }
    from.deserialize_seq(Writes)
}

/// One write on its way.
struct Change {
    /// Where it stands in the request.
    position: usize,
    /// The key, or the topic.
    target: Target,
    command: Command,
}

/// What a write changes: keys and topics have names of their own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Key(String),
    Topic(String),
}

impl Write {
    fn change(self, position: usize) -> Result<Change, ApiError> {
        let (target, command) = match self {
            Self::Put(put) => (Target::Key(put.key.clone()), put.command()?),
            Self::Delete(Delete { key }) => {
                (Target::Key(key.clone()), Command::KvDelete { key: Bytes::from(key) })
            }
            Self::CreateTopic(body) => {
                let topic = body.command();
                (Target::Topic(topic.name.clone()), Command::CreateTopic(topic))
            }
            Self::DeleteTopic(Named { name, incarnation }) => {
                let command = DeleteTopic { name: name.clone(), incarnation };
                (Target::Topic(name), Command::DeleteTopic(command))
            }
        };
        command.validate().map_err(ApiError::broken)?;
        Ok(Change { position, target, command })
    }
}

impl Put {
    fn command(self) -> Result<Command, ApiError> {
        let value = kv::value_of(self.value, self.value_hex)?;
        let key = Bytes::from(self.key);
        Ok(match kv::condition(self.expected, self.expected_hex, self.absent)? {
            Some(expected) => Command::KvCas { key, expected, value },
            None => Command::KvPut { key, value },
        })
    }
}

impl Change {
    /// Submits the write as a request of its own would. An error means that the state machine gave no answer.
    async fn run(
        &self,
        node: &Node,
        once: &IdempotencyKey,
        timeout_ms: u64,
    ) -> Result<(LogId, Answer), ApiError> {
        let ticket = once.ticket(self.position, &self.command, b"")?;
        match &self.command {
            Command::DeleteTopic(c) => delete_once(node, ticket, c.clone(), Some(timeout_ms)).await,
            other => write_once(node, ticket, other, Some(timeout_ms)).await,
        }
    }

    fn answered(&self, at: LogId, answer: &Answer) -> Result<(StatusCode, Value), ApiError> {
        let body = match (&self.target, &self.command) {
            (_, Command::CreateTopic(topic)) => {
                return Ok((StatusCode::CREATED, topics::created(topic, at, answer)?));
            }
            (Target::Topic(name), _) => topics::deleted(name, at, answer)?,
            (Target::Key(key), Command::KvDelete { .. }) => kv::deleted(key, at, answer)?,
            (Target::Key(key), _) => kv::stored(key, "", at, answer)?,
        };
        Ok((StatusCode::OK, body))
    }

    fn outcome(&self, result: Result<(StatusCode, Value), ApiError>) -> (usize, Value) {
        let (status, mut body) = result.unwrap_or_else(ApiError::into_parts);
        body["status"] = status.as_u16().into();
        (self.position, body)
    }
}

/// The writes, those of one target together, in the order of the first of each.
fn by_target(writes: Vec<Write>) -> Result<Vec<Vec<Change>>, ApiError> {
    let (mut turns, mut places) = (Vec::<Vec<Change>>::new(), BTreeMap::new());
    for (position, write) in writes.into_iter().enumerate() {
        let change = write.change(position).map_err(|e| e.of_part("writes", position))?;
        let place = *places.entry(change.target.clone()).or_insert(turns.len());
        match turns.get_mut(place) {
            Some(turn) => turn.push(change),
            None => turns.push(vec![change]),
        }
    }
    Ok(turns)
}

/// Submits the writes of one target one after the other.
///
/// Invariant: they take effect in the order of the request, however often it is retried with its idempotency key.
async fn in_turn(
    node: &Node,
    once: &IdempotencyKey,
    turn: Vec<Change>,
    until: Instant,
) -> Vec<(usize, Value)> {
    let (mut outcomes, mut blocked) = (Vec::with_capacity(turn.len()), None::<ApiError>);
    for change in turn {
        if let Some(why) = &blocked {
            outcomes.push(change.outcome(Err(why.clone())));
            continue;
        }
        let left = until.saturating_duration_since(Instant::now()).as_millis();
        let result = change.run(node, once, u64::try_from(left).unwrap_or(u64::MAX)).await;
        blocked = result.as_ref().err().and_then(|e| blocks(change.position, e, once.is_given()));
        outcomes.push(change.outcome(result.and_then(|(at, answer)| change.answered(at, &answer))));
    }
    outcomes
}

/// The outcome of later writes to the same target, if the failed write at `position` could overtake them.
///
/// It can if it is still in flight. With an idempotency key it also can if it was rejected before it reached the
/// log: no answer is stored for it, so a retry would execute it and only replay the answers of the later writes.
fn blocks(position: usize, failure: &ApiError, has_key: bool) -> Option<ApiError> {
    let (code, _, may_commit) = failure.said();
    let (status, code, state) = match code {
        _ if may_commit => (
            StatusCode::SERVICE_UNAVAILABLE,
            "unavailable",
            "may still commit; read before trying again",
        ),
        // The answer of another request is stored under this key, so a retry is rejected too.
        "idempotency_key_reused" => return None,
        _ if !has_key => return None,
        "unavailable" | "not_ready" | "busy" | "disk_full" => {
            (StatusCode::SERVICE_UNAVAILABLE, "unavailable", "was rejected; send the batch again")
        }
        _ => (StatusCode::CONFLICT, "refused", "was rejected; correct or remove it"),
    };
    let why = format!("nothing was written: writes[{position}] has the same target and {state}");
    Some(ApiError::new(status, code, why).with("may_commit", false))
}

/// The body of a request in JSON that may be this long, with its part of the memory that all such bodies share.
pub(super) async fn large_json(
    body: Body,
    most: usize,
) -> Result<(Option<SemaphorePermit<'static>>, Bytes), ApiError> {
    let size = body.size_hint();
    let expected = size.upper().map_or(most as u64, |upper| upper.min(most as u64));
    let room = u32::try_from(expected >> 10).unwrap_or(u32::MAX).saturating_add(1);
    // Whoever sends too much is told so, and not to come again later.
    let fits = size.lower() <= most as u64;
    let room = fits.then(|| BODIES.try_acquire_many(room).map_err(|_| ApiError::busy()));
    let room = room.transpose()?;
    let body = whole(body, most, ApiError::too_large(most)).await?;
    Ok((room, unmarked(body)))
}

pub(super) async fn batch(
    State(node): State<Arc<Node>>,
    query: Result<Query<DeleteQuery>, QueryRejection>,
    once: IdempotencyKey,
    body: Body,
) -> Result<Json<Value>, ApiError> {
    let Query(query) = query?;
    let (_room, body) = large_json(body, BATCH_MAX).await?;
    let Batch { writes } = serde_json::from_slice(&body)
        .map_err(|e| ApiError::invalid(format!("the body must be {{\"writes\": [...]}}: {e}")))?;
    if writes.len() > WRITES_MAX {
        let why = format!(
            "a batch can have at most {WRITES_MAX} writes, and this one has {}",
            writes.len()
        );
        return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", why));
    }
    let turns = by_target(writes)?;
    let until = Instant::now() + deadline(&node, query.timeout_ms);
    let outcomes = join_all(turns.into_iter().map(|turn| in_turn(&node, &once, turn, until))).await;
    let mut outcomes = outcomes.concat();
    outcomes.sort_by_key(|(position, _)| *position);
    let outcomes: Vec<Value> = outcomes.into_iter().map(|(_, outcome)| outcome).collect();
    Ok(Json(json!({ "outcomes": outcomes })))
}
